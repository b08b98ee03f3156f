//! The arguments of commands, and how each kind is read and written.

use std::net::IpAddr;
use std::num::{NonZeroU16, NonZeroU32};
use std::ops::Deref;
use std::str::FromStr;

use memchr::memchr;
use serde::{Deserialize, Deserializer, Serialize};

use super::field::{address, bytes_json, number};
use super::{AdminError, Command, Network, parse};
use crate::dns_name::DnsName;
use crate::identity::BackendId;
use crate::ip_text::ip_text;
use crate::line::{escape_into, shown, split_word, unescape};
use crate::name_text::{PREFIX, prefixed_name};

/// In HOST-SET and HOST-UPDATE this weight is none.
const NOT_GIVEN: u32 = u32::MAX;

/// A name, tag or other text, without escapes. It ends before its first NUL byte, as it does for Dovecot's directors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TextArg(#[serde(with = "bytes_json")] Vec<u8>);

impl<'de> Deserialize<'de> for TextArg {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TextArg, D::Error> {
        bytes_json::deserialize(deserializer).map(|bytes| TextArg::from(&bytes))
    }
}

impl<T: AsRef<[u8]> + ?Sized> From<&T> for TextArg {
    fn from(text: &T) -> TextArg {
        let text = text.as_ref();
        TextArg(text[..memchr(0, text).unwrap_or(text.len())].to_vec())
    }
}

impl Deref for TextArg {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

/// Whom an operator means.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum User {
    /// A number is a user hash, even 0, which no user has; nobody can be called by one.
    Hash(u32),
    /// A name, to be hashed.
    Name(TextArg),
}

/// Selects the sessions to count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Whose {
    /// The sessions of all with the user's hash.
    User {
        /// The user.
        user: User,
        /// Sessions at this backend do not count.
        except: Option<BackendId>,
    },
    /// The sessions of this login name.
    Name(TextArg),
    /// The sessions at this backend, or all.
    Backend(Option<BackendId>),
}

/// A backend and its weight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Weight {
    /// The backend's id.
    #[serde(rename = "ip")]
    pub backend: BackendId,
    /// The name that `backend` stands for. Without it a named backend cannot be added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<DnsName>,
    /// The backend's tag; `None`: not said. Never empty.
    pub tag: Option<TextArg>,
    /// The backend's weight, however large; `None`: the one that it has, or the default.
    #[serde(rename = "vhosts")]
    pub weight: Option<u32>,
}

impl Weight {
    /// The backend as a command gives it: `name:HOST`, or its address.
    pub fn backend_text(&self) -> String {
        match &self.name {
            Some(name) => format!("{PREFIX}{}", name.written()),
            None => self.backend.wire_text(),
        }
    }
}

impl User {
    fn of(text: TextArg) -> User {
        number(&text).map_or(User::Name(text), User::Hash)
    }
}

type Read<T> = Result<T, AdminError>;

/// The arguments that are left of a line.
pub(super) struct ArgumentReader<'a> {
    /// The command's name, for errors.
    pub(super) command: &'static str,
    /// `None`: no argument; empty: one empty argument.
    rest: Option<&'a [u8]>,
}

impl<'a> ArgumentReader<'a> {
    /// The first word of a line, and its arguments.
    pub(super) fn after_word(line: &'a [u8]) -> (&'a [u8], ArgumentReader<'a>) {
        let ((word, rest), command) = (split_word(line), "");
        (word, ArgumentReader { command, rest })
    }

    fn next(&mut self) -> Option<TextArg> {
        let (field, rest) = split_word(self.rest?);
        self.rest = rest;
        Some(TextArg::from(&unescape(field)))
    }

    fn bad(&self, argument: &'static str, value: &[u8]) -> AdminError {
        AdminError::BadArgument {
            command: self.command,
            argument,
            value: shown(value),
        }
    }

    pub(super) fn text(&mut self, argument: &'static str) -> Read<TextArg> {
        let command = self.command;
        self.next().ok_or(AdminError::Missing { command, argument })
    }

    pub(super) fn text_or_empty(&mut self) -> Read<TextArg> {
        Ok(self.next().unwrap_or_default())
    }

    /// An empty text is none.
    pub(super) fn optional_text(&mut self) -> Read<Option<TextArg>> {
        Ok(self.next().filter(|text| !text.is_empty()))
    }

    fn parsed<T>(&mut self, argument: &'static str, parse: fn(&[u8]) -> Option<T>) -> Read<T> {
        let value = self.text(argument)?;
        parse(&value).ok_or_else(|| self.bad(argument, &value))
    }

    pub(super) fn number<T: FromStr>(&mut self, argument: &'static str) -> Read<T> {
        self.parsed(argument, number)
    }

    /// Reads a number that may be absent, but not empty.
    pub(super) fn optional_number<T: FromStr>(&mut self, name: &'static str) -> Read<Option<T>> {
        self.rest.map(|_| self.number(name)).transpose()
    }

    /// As [`Self::optional_number`], but it may be empty before a [`Rate`].
    pub(super) fn number_before_rate<T: FromStr>(&mut self, name: &'static str) -> Read<Option<T>> {
        let behind = self.rest.and_then(|rest| rest.strip_prefix(b"\t"));
        if behind.is_some_and(|rest| rest.starts_with(Rate::PREFIX.as_bytes())) {
            self.next();
            return Ok(None);
        }
        self.optional_number(name)
    }

    /// Takes an argument only if it is a [`RangeEnd`].
    pub(super) fn range_end(&mut self) -> Read<RangeEnd> {
        let prefix = RangeEnd::PREFIX.as_bytes();
        let Some(rest) = self.rest.and_then(|rest| rest.strip_prefix(prefix)) else {
            return Ok(RangeEnd(None));
        };
        self.rest = Some(rest);
        Ok(RangeEnd(Some(self.host()?)))
    }

    /// Any other argument in its place is ignored.
    pub(super) fn rate(&mut self) -> Read<Option<Rate>> {
        let value = self.next().unwrap_or_default();
        let digits = value.strip_prefix(Rate::PREFIX.as_bytes());
        let rate = digits.map(|digits| {
            number(digits)
                .map(Rate)
                .ok_or_else(|| self.bad("rate", digits))
        });
        rate.transpose()
    }

    pub(super) fn port(&mut self) -> Read<Option<u16>> {
        Ok(self.optional_number("port")?.map(NonZeroU16::get))
    }

    /// As [`Self::port`], but the port may be empty before the flag `word`.
    pub(super) fn port_before_flag(&mut self, word: &str) -> Read<Option<u16>> {
        if self.rest.and_then(|rest| rest.strip_prefix(b"\t")) == Some(word.as_bytes()) {
            self.next();
            return Ok(None);
        }
        self.port()
    }

    pub(super) fn address(&mut self) -> Read<IpAddr> {
        self.parsed("address", address)
    }

    pub(super) fn host(&mut self) -> Read<BackendId> {
        self.parsed("address", backend)
    }

    /// An address that may be absent or empty.
    pub(super) fn host_or_all(&mut self) -> Read<Option<BackendId>> {
        let value = self.optional_text()?;
        let id = value.map(|value| backend(&value).ok_or_else(|| self.bad("address", &value)));
        id.transpose()
    }

    pub(super) fn network(&mut self) -> Read<Network> {
        self.parsed("network", |text| str::from_utf8(text).ok()?.parse().ok())
    }

    /// Reads a flag that `word` switches on. Any other word switches it off.
    pub(super) fn flag(&mut self, word: &str) -> Read<bool> {
        Ok(self.next().is_some_and(|value| *value == *word.as_bytes()))
    }

    /// A flag that counts only as the last argument.
    pub(super) fn sole_flag(&self, word: &str) -> Read<bool> {
        Ok(self.rest == Some(word.as_bytes()))
    }

    pub(super) fn user(&mut self) -> Read<User> {
        self.text("user").map(User::of)
    }

    pub(super) fn user_or_empty(&mut self) -> Read<User> {
        self.text_or_empty().map(User::of)
    }

    pub(super) fn optional_user(&mut self) -> Read<Option<User>> {
        Ok(self.optional_text()?.map(User::of))
    }

    pub(super) fn weight(&mut self, is_needed: bool) -> Read<Weight> {
        let host = self.text("address")?;
        let at = memchr(b'@', &host).unwrap_or(host.len());
        let tag = host.get(at + 1..).filter(|tag| !tag.is_empty());
        let id = backend(&host[..at]).ok_or_else(|| self.bad("address", &host))?;
        let weight = match is_needed {
            true => Some(self.number("weight")?),
            false => self.optional_number("weight")?,
        };
        Ok(Weight {
            backend: id,
            name: backend_name(&host[..at]),
            tag: tag.map(TextArg::from),
            weight: weight.filter(|weight| *weight != NOT_GIVEN),
        })
    }

    pub(super) fn whose(&mut self) -> Read<Whose> {
        let kind = self.text("kind")?;
        Ok(match &*kind {
            b"user" => Whose::User {
                user: self.user()?,
                except: self.host_or_all()?,
            },
            b"name" => Whose::Name(self.text("name")?),
            b"backend" => Whose::Backend(self.host_or_all()?),
            _ => return Err(self.bad("kind", &kind)),
        })
    }

    /// The rest of the line.
    pub(super) fn graceful_command(&self) -> Read<Box<Command>> {
        let line = self.rest.unwrap_or_default();
        let command = Some(Box::new(parse(line)?)).filter(|it| it.can_be_graceful());
        command.ok_or_else(|| self.bad("order", line))
    }
}

/// Users a second, written `rate=N`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate(pub NonZeroU32);

impl Rate {
    const PREFIX: &str = "rate=";
}

/// The last address of a range, written `to=ADDRESS`. Without one it takes no place in the line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeEnd(pub Option<BackendId>);

impl RangeEnd {
    const PREFIX: &str = "to=";

    /// Whether the command is about no range.
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }
}

/// An address, or `name:HOST`.
fn backend(field: &[u8]) -> Option<BackendId> {
    let named = backend_name(field).map(|name| BackendId::of_name(&name));
    named.or_else(|| address(field).map(BackendId::new))
}

fn backend_name(field: &[u8]) -> Option<DnsName> {
    prefixed_name(str::from_utf8(field).ok()?)?.ok()
}

/// A line that is being written. Absent arguments are empty, and are left out at its end.
pub(super) struct ArgumentWriter {
    line: Vec<u8>,
    absent: usize,
}

impl ArgumentWriter {
    pub(super) fn new(word: &str) -> ArgumentWriter {
        let (line, absent) = (word.into(), 0);
        ArgumentWriter { line, absent }
    }

    fn push(&mut self, value: &[u8]) {
        let tabs = std::mem::take(&mut self.absent) + 1;
        self.line.resize(self.line.len() + tabs, b'\t');
        escape_into(value, &mut self.line);
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.line
    }
}

/// A value that a command's line can hold.
pub(super) trait Argument {
    /// `name` is that of its field. It is also the word of a flag.
    fn write(&self, name: &str, line: &mut ArgumentWriter);
}

macro_rules! arguments {
    ($($($type:ty),+ => |$it:ident, $name:pat_param, $line:ident| $write:expr;)*) => {$($(
        impl Argument for $type {
            fn write(&self, $name: &str, $line: &mut ArgumentWriter) {
                let $it = self;
                $write
            }
        }
    )+)*};
}

arguments! {
    u16, u32, NonZeroU32, Network => |it, _, line| line.push(it.to_string().as_bytes());
    BackendId => |id, _, line| line.push(id.wire_text().as_bytes());
    IpAddr => |ip, _, line| line.push(ip_text(*ip).as_bytes());
    Rate => |rate, _, line| line.push(format!("{}{}", Rate::PREFIX, rate.0).as_bytes());
    RangeEnd => |end, _, line| if let Some(last) = end.0 {
        line.push(format!("{}{}", RangeEnd::PREFIX, last.wire_text()).as_bytes());
    };
    TextArg => |text, _, line| line.push(text);
    bool => |is_set, name, line| is_set.then(|| TextArg::from(name)).write(name, line);
    Box<Command> => |command, _, line| line.line.extend([&b"\t"[..], &command.line()].concat());
    User => |user, name, line| match user {
        User::Hash(hash) => hash.write(name, line),
        User::Name(text) => line.push(text),
    };
    Weight => |weight, name, line| {
        let tag = weight.tag.as_deref().map(|tag| [b"@", tag].concat());
        line.push(&[weight.backend_text().into_bytes(), tag.unwrap_or_default()].concat());
        weight.weight.write(name, line);
    };
    Whose => |whose, name, line| match whose {
        Whose::User { user, except } => {
            line.push(b"user");
            user.write(name, line);
            except.write(name, line);
        }
        Whose::Name(text) => [&b"name"[..], text].into_iter().for_each(|it| line.push(it)),
        Whose::Backend(backend) => {
            line.push(b"backend");
            line.push(backend.map(BackendId::wire_text).unwrap_or_default().as_bytes());
        }
    };
}

impl<T: Argument> Argument for Option<T> {
    fn write(&self, name: &str, line: &mut ArgumentWriter) {
        match self {
            Some(value) => value.write(name, line),
            None => line.absent += 1,
        }
    }
}
