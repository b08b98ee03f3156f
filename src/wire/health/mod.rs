//! What Homing proxies tell each other of the health of backends (docs/protocol/health.md).
//!
//! Lines are cut by [`super::line::Splitter`] with [`MAX_LINE`]. The first one in each direction is
//! [`Line::Hello`]. A word that is not known is of a later version, and no error.
//!
//! | module | what it is about |
//! |---|---|
//! | `default_check` | the checks that a witness takes from a proxy |
//! | `exception` | why health does not restore the service at a backend |
//! | `fence` | the lines of the fence command |

mod default_check;
mod exception;
mod fence;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::ip_text::{ip_text, parse_lenient};
use super::line::{escape_into, fields, number, push_number, unescape};
use super::ring::MemberId;
use crate::identity::BackendId;

pub use default_check::{CheckTls, DefaultCheck};
pub use exception::RecoveryException;
pub use fence::{DelayReason, FenceDelay, FenceLock, FenceOutcome, FenceResult};

/// Major version; another one is refused.
pub const MAJOR: u32 = 1;
/// Minor version; a later one is understood.
pub const MINOR: u32 = 7;
/// The minor version of the previous release. A proxy with a lower one is refused: its votes mean something else.
pub const OLDEST_MINOR: u32 = 7;
/// Most bytes of a line, LF included.
pub const MAX_LINE: usize = 1024;
/// Most bytes of an error's text; the rest is cut off.
pub const MAX_TEXT: usize = 256;
/// Most neighbours of a proxy.
pub const MAX_NEIGHBOURS: usize = 2;
/// Into this many steps a slow start is cut; [`Kind::Rising`] counts them from 0.
pub const STEPS: u8 = 5;

/// What a proxy says of a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verdict {
    /// No verdict yet.
    #[default]
    Unknown,
    /// All of the backend's checks are good.
    Good,
    /// One of the backend's checks is bad.
    Failed,
    /// The backend greets no new client, but is known to work otherwise.
    NotAccepting,
}

/// Who has set the state of a backend, and what is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Health may take the backend down.
    Auto,
    /// The backend stays as it is until it is released.
    Held,
    /// Health has ordered the backend down.
    Falling,
    /// Health has taken the backend down.
    Down,
    /// Health brings it back, and is at this step of the slow start.
    Rising(u8),
}

/// What all proxies remember of a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Who, and what.
    pub kind: Kind,
    /// The weight that it is to have, where health has given it another one.
    pub weight: Option<u32>,
    /// Since when the backend is up or down by health, as the ring has it, seconds since 1970; 0: not said.
    pub at: u64,
}

impl Mark {
    /// The mark of a backend of which nothing is remembered.
    pub const AUTO: Mark = Mark {
        kind: Kind::Auto,
        weight: None,
        at: 0,
    };

    /// The operator's weight of a backend to which health gives weight 0, because it is not accepting.
    pub fn withdrawn_weight(self) -> Option<u32> {
        self.weight.filter(|_| self.kind == Kind::Auto)
    }

    /// Whether health has taken the backend down, or is about to.
    pub fn is_down_by_health(self) -> bool {
        matches!(self.kind, Kind::Falling | Kind::Down | Kind::Rising(_))
    }
}

/// A mark as it is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkLine {
    /// The backend.
    pub backend: BackendId,
    /// Counts up with each change.
    pub version: u64,
    /// Who has made the change.
    pub by: MemberId,
    /// What is remembered.
    pub mark: Mark,
}

/// One line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// The first line of a connection.
    Hello {
        /// [`MINOR`] of the sender.
        minor: u32,
        /// Who the sender is in the proxy ring.
        me: MemberId,
    },
    /// What the sender says of a backend.
    Vote {
        /// The backend.
        backend: BackendId,
        /// The sender's verdict on the backend.
        verdict: Verdict,
        /// Since when the verdict holds, seconds since 1970.
        since: u64,
        /// Why it failed; empty otherwise.
        why: String,
    },
    /// Whether a backend that does not greet the sender completes its sessions' commands, or greets it at another port.
    Alive(BackendId, bool),
    /// The protocols in which the sender has sessions at a backend.
    Sessions(BackendId, BTreeSet<String>),
    /// Whether the sender's check fails at the login of a backend, and the sender probes its sessions there.
    Probing(BackendId, bool),
    /// Why the sender does not yet agree to the fence command for a backend that fails. `None`: it does.
    FenceDelay(BackendId, Option<FenceDelay>),
    /// The sender says nothing of a backend any more.
    Gone(BackendId),
    /// What is remembered of a backend.
    Mark(MarkLine),
    /// Where the sender stands in the proxy ring.
    Ring {
        /// The sender can be the leader: it has its place in the ring, a quorum, and a route to the backends.
        joined: bool,
        /// The sender's neighbours, and whether they have said that they are Homing: [`MAX_NEIGHBOURS`] at most.
        neighbours: Vec<(MemberId, bool)>,
    },
    /// The sender has checks, and orders what follows from them.
    Acts(bool),
    /// Whether the sender has listeners for clients. A witness has none.
    HasClients(bool),
    /// Whether the sender acts and has a fence command.
    HasFenceCommand(bool),
    /// Which proxy may run the fence command.
    FenceLock(FenceLock),
    /// How the latest attempt to fence a backend has ended.
    FenceResult(FenceResult),
    /// The sender's default checks follow, up to the next beat. They replace those that it has told before.
    Checks,
    /// One of the sender's default checks.
    Check(DefaultCheck),
    /// Everything that the sender has to say was said; to be answered by [`Line::Heard`].
    Beat(u64),
    /// The beat of this number has come.
    Heard(u64),
}

/// Why a line cannot be read; the sender is at fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HealthError {
    /// The first line is no greeting of this protocol.
    #[error("not the health port of a Homing: {0}")]
    NoHello(String),
    /// Another major version.
    #[error("version {0} of the health protocol, and not {MAJOR}")]
    OtherVersion(u32),
    /// A minor version below [`OLDEST_MINOR`].
    #[error(
        "Homing 1.3 and earlier cannot exchange votes with this release: upgrade to 1.4.0 first"
    )]
    TooOld,
    /// A known word with wrong fields.
    #[error("wrong {0} line: {1}")]
    Wrong(&'static str, String),
}

const HELLO: &[u8] = b"HOMING-HEALTH";

impl Line {
    /// Appends the line, LF included. It is never longer than [`MAX_LINE`].
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Line::Hello { minor, me } => {
                out.extend_from_slice(HELLO);
                push(MAJOR.into(), out);
                push((*minor).into(), out);
                proxy(*me, out);
            }
            Line::Vote {
                backend,
                verdict,
                since,
                why,
            } => {
                out.extend_from_slice(b"VOTE");
                address(backend.wire_form(), out);
                text(verdict.word(), out);
                push(*since, out);
                text(cut(why), out);
            }
            Line::Alive(backend, is_alive) => {
                out.extend_from_slice(b"ALIVE");
                address(backend.wire_form(), out);
                push(u64::from(*is_alive), out);
            }
            Line::Sessions(backend, protocols) => {
                out.extend_from_slice(b"SESSIONS");
                address(backend.wire_form(), out);
                let names = Vec::from_iter(protocols.iter().map(String::as_str));
                text(cut(&names.join(" ")), out);
            }
            Line::Probing(backend, is_probing) => {
                out.extend_from_slice(b"PROBING");
                address(backend.wire_form(), out);
                push(u64::from(*is_probing), out);
            }
            Line::FenceDelay(backend, delay) => {
                out.extend_from_slice(b"FENCE-DELAY");
                address(backend.wire_form(), out);
                FenceDelay::write(*delay, out);
            }
            Line::Gone(backend) => {
                out.extend_from_slice(b"GONE");
                address(backend.wire_form(), out);
            }
            Line::Mark(line) => {
                out.extend_from_slice(b"MARK");
                address(line.backend.wire_form(), out);
                push(line.version, out);
                proxy(line.by, out);
                let (word, step) = line.mark.kind.words();
                text(word, out);
                push(step.into(), out);
                match line.mark.weight {
                    Some(weight) => push(weight.into(), out),
                    None => text("", out),
                }
                push(line.mark.at, out);
            }
            Line::Ring { joined, neighbours } => {
                out.extend_from_slice(b"RING");
                push(u64::from(*joined), out);
                for (id, homing) in neighbours.iter().take(MAX_NEIGHBOURS) {
                    proxy(*id, out);
                    push(u64::from(*homing), out);
                }
            }
            Line::Acts(acts) => {
                out.extend_from_slice(b"ACTS");
                push(u64::from(*acts), out);
            }
            Line::HasClients(has_clients) => {
                out.extend_from_slice(b"CLIENTS");
                push(u64::from(*has_clients), out);
            }
            Line::HasFenceCommand(has_command) => {
                out.extend_from_slice(b"FENCE-COMMAND");
                push(u64::from(*has_command), out);
            }
            Line::FenceLock(lock) => lock.write(out),
            Line::FenceResult(result) => result.write(out),
            Line::Checks => out.extend_from_slice(b"CHECKS"),
            Line::Check(check) => check.write(out),
            Line::Beat(number) => {
                out.extend_from_slice(b"BEAT");
                push(*number, out);
            }
            Line::Heard(number) => {
                out.extend_from_slice(b"HEARD");
                push(*number, out);
            }
        }
        out.push(b'\n');
    }

    /// Reads a line without LF and CR. `None`: a word of a later version. Fields behind those that are known
    /// are not looked at.
    ///
    /// # Errors
    /// [`HealthError`].
    pub fn parse(line: &[u8]) -> Result<Option<Line>, HealthError> {
        let mut fields = Fields {
            word: "",
            line,
            rest: Box::new(fields(line)),
        };
        let word = fields.rest.next().unwrap_or_default();
        let known = WORDS.iter().find(|known| known.as_bytes() == word);
        let Some(&known) = known else {
            return Ok(None);
        };
        fields.word = known;
        Ok(Some(match known {
            "HOMING-HEALTH" => return fields.hello().map(Some),
            "VOTE" => Line::Vote {
                backend: BackendId::new(fields.address()?),
                verdict: fields.verdict()?,
                since: fields.number()?,
                why: cut(&fields.text()?).to_owned(),
            },
            "ALIVE" => Line::Alive(BackendId::new(fields.address()?), fields.flag()?),
            "SESSIONS" => Line::Sessions(BackendId::new(fields.address()?), fields.words()?),
            "PROBING" => Line::Probing(BackendId::new(fields.address()?), fields.flag()?),
            "FENCE-DELAY" => Line::FenceDelay(
                BackendId::new(fields.address()?),
                FenceDelay::read(&mut fields)?,
            ),
            "GONE" => Line::Gone(BackendId::new(fields.address()?)),
            "MARK" => Line::Mark(fields.mark()?),
            "RING" => fields.ring()?,
            "ACTS" => Line::Acts(fields.flag()?),
            "CLIENTS" => Line::HasClients(fields.flag()?),
            "FENCE-COMMAND" => Line::HasFenceCommand(fields.flag()?),
            "FENCE-LOCK" => Line::FenceLock(FenceLock::read(&mut fields)?),
            "FENCE-RESULT" => Line::FenceResult(FenceResult::read(&mut fields)?),
            "CHECKS" => Line::Checks,
            "CHECK" => Line::Check(DefaultCheck::read(&mut fields)?),
            "BEAT" => Line::Beat(fields.number()?),
            _ => Line::Heard(fields.number()?),
        }))
    }

    /// Reads the first line of a connection.
    ///
    /// # Errors
    /// [`HealthError`].
    pub fn parse_hello(line: &[u8]) -> Result<(u32, MemberId), HealthError> {
        match Line::parse(line) {
            Ok(Some(Line::Hello { minor, me })) => Ok((minor, me)),
            Err(error) => Err(error),
            Ok(_) => Err(HealthError::NoHello(shown(line))),
        }
    }
}

const WORDS: [&str; 18] = [
    "PROBING",
    "CLIENTS",
    "FENCE-DELAY",
    "HOMING-HEALTH",
    "VOTE",
    "ALIVE",
    "SESSIONS",
    "GONE",
    "MARK",
    "RING",
    "ACTS",
    "FENCE-COMMAND",
    "FENCE-LOCK",
    "FENCE-RESULT",
    "CHECKS",
    "CHECK",
    "BEAT",
    "HEARD",
];

impl Verdict {
    /// Every verdict.
    pub const ALL: [Verdict; 4] = [
        Verdict::Unknown,
        Verdict::Good,
        Verdict::Failed,
        Verdict::NotAccepting,
    ];

    /// The verdict's name in lines and in tables.
    pub fn word(self) -> &'static str {
        match self {
            Verdict::Unknown => "unknown",
            Verdict::Good => "good",
            Verdict::Failed => "failed",
            Verdict::NotAccepting => "not-accepting",
        }
    }
}

impl Kind {
    fn words(self) -> (&'static str, u8) {
        match self {
            Kind::Auto => ("auto", 0),
            Kind::Held => ("held", 0),
            Kind::Falling => ("falling", 0),
            Kind::Down => ("down", 0),
            Kind::Rising(step) => ("rising", step),
        }
    }
}

struct Fields<'a> {
    word: &'static str,
    line: &'a [u8],
    rest: Box<dyn Iterator<Item = &'a [u8]> + 'a>,
}

impl Fields<'_> {
    fn wrong(&self) -> HealthError {
        HealthError::Wrong(self.word, shown(self.line))
    }

    fn next(&mut self) -> Result<&[u8], HealthError> {
        match self.rest.next() {
            Some(field) => Ok(field),
            None => Err(HealthError::Wrong(self.word, shown(self.line))),
        }
    }

    fn number(&mut self) -> Result<u64, HealthError> {
        let parsed = wide(self.next()?);
        parsed.ok_or_else(|| self.wrong())
    }

    fn short(&mut self) -> Result<u32, HealthError> {
        let parsed = number(self.next()?);
        parsed.ok_or_else(|| self.wrong())
    }

    fn flag(&mut self) -> Result<bool, HealthError> {
        match self.next()? {
            b"0" => Ok(false),
            b"1" => Ok(true),
            _ => Err(self.wrong()),
        }
    }

    fn text(&mut self) -> Result<String, HealthError> {
        let bytes = unescape(self.next()?).into_owned();
        let text = String::from_utf8_lossy(&bytes);
        Ok(text
            .chars()
            .map(|c| if c.is_control() { '?' } else { c })
            .collect())
    }

    fn words(&mut self) -> Result<BTreeSet<String>, HealthError> {
        let text = self.text()?;
        Ok(cut(&text).split_whitespace().map(str::to_owned).collect())
    }

    fn address(&mut self) -> Result<IpAddr, HealthError> {
        let parsed = std::str::from_utf8(self.next()?)
            .ok()
            .and_then(parse_lenient);
        parsed.ok_or_else(|| self.wrong())
    }

    fn proxy(&mut self) -> Result<MemberId, HealthError> {
        let ip = self.address()?;
        let port = u16::try_from(self.short()?).ok().filter(|port| *port > 0);
        let port = port.ok_or_else(|| self.wrong())?;
        Ok(MemberId::new(ip, port))
    }

    fn hello(mut self) -> Result<Line, HealthError> {
        match self.short()? {
            MAJOR => {}
            other => return Err(HealthError::OtherVersion(other)),
        }
        Ok(Line::Hello {
            minor: self.short()?,
            me: self.proxy()?,
        })
    }

    fn verdict(&mut self) -> Result<Verdict, HealthError> {
        let word = self.next()?;
        let found = Verdict::ALL
            .into_iter()
            .find(|it| it.word().as_bytes() == word);
        found.ok_or_else(|| self.wrong())
    }

    fn mark(&mut self) -> Result<MarkLine, HealthError> {
        let (ip, version, by) = (self.address()?, self.number()?, self.proxy()?);
        let word = self.next()?.to_vec();
        let step = self.short()?;
        let kind = match word.as_slice() {
            b"auto" => Kind::Auto,
            b"held" => Kind::Held,
            b"falling" => Kind::Falling,
            b"down" => Kind::Down,
            b"rising" => match u8::try_from(step) {
                Ok(step) if step < STEPS => Kind::Rising(step),
                _ => return Err(self.wrong()),
            },
            _ => return Err(self.wrong()),
        };
        let field = self.next()?;
        let weight = if field.is_empty() {
            None
        } else {
            number(field)
        };
        if weight.is_none() && !field.is_empty() {
            return Err(self.wrong());
        }
        let at = self.number()?;
        let mark = Mark { kind, weight, at };
        Ok(MarkLine {
            backend: BackendId::new(ip),
            version,
            by,
            mark,
        })
    }

    fn ring(&mut self) -> Result<Line, HealthError> {
        let joined = self.flag()?;
        let mut neighbours = Vec::new();
        while let Some(field) = self.rest.next() {
            if neighbours.len() == MAX_NEIGHBOURS {
                return Err(self.wrong());
            }
            let ip = std::str::from_utf8(field).ok().and_then(parse_lenient);
            let ip = ip.ok_or_else(|| self.wrong())?;
            let port = u16::try_from(self.short()?).ok().filter(|port| *port > 0);
            let port = port.ok_or_else(|| self.wrong())?;
            neighbours.push((MemberId::new(ip, port), self.flag()?));
        }
        Ok(Line::Ring { joined, neighbours })
    }
}

fn wide(field: &[u8]) -> Option<u64> {
    let is_number = !field.is_empty() && field.iter().all(u8::is_ascii_digit);
    let text = std::str::from_utf8(field).ok().filter(|_| is_number)?;
    text.parse().ok()
}

fn push(number: u64, out: &mut Vec<u8>) {
    out.push(b'\t');
    push_number(number, out);
}

fn text(value: &str, out: &mut Vec<u8>) {
    out.push(b'\t');
    escape_into(value.as_bytes(), out);
}

fn address(ip: IpAddr, out: &mut Vec<u8>) {
    text(&ip_text(ip), out);
}

fn proxy(id: MemberId, out: &mut Vec<u8>) {
    address(id.wire_form().ip(), out);
    push(id.wire_form().port().into(), out);
}

/// What fits of a text.
fn cut(text: &str) -> &str {
    let mut end = text.len().min(MAX_TEXT);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

fn shown(line: &[u8]) -> String {
    line[..line.len().min(80)].escape_ascii().to_string()
}
