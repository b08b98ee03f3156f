//! Removes the options that select users from a command, reading it as a backend's `getopt_long` does.
//!
//! Dovecot 2.4 runs a command with `-A` for all users of its userdb, wherever they live. The USER field alone must decide.

use std::borrow::Cow;

use super::catalog::{Entry, Rows};
use super::command::MAX_FIELDS;

/// Why the options of a command cannot be passed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum OptionError {
    /// `--all-users`, `--user-file`, or an abbreviation.
    #[error("long options that select users are rejected: send one command for each user")]
    LongSelector,
    /// `-S` or `--socket-path`.
    #[error("-S would make the backend pass the command on: remove it")]
    SocketPath,
    /// An earlier option is unknown, so it may or may not take a value.
    #[error(
        "an argument behind an unknown option could be -A, -F, -S or -u: put -u first, and use short options"
    )]
    Ambiguous,
    /// The line ends behind an option that takes a value.
    #[error("the last option lacks its value")]
    MissingValue,
    /// Each letter of a cluster becomes an argument, so the limit of arguments holds for the letters too.
    #[error("a command may have {MAX_FIELDS} options and arguments at most")]
    TooMany,
}

/// The arguments without `-A`, `-F` and `-u`.
#[derive(Debug, Default)]
pub(super) struct Cleaned<'a> {
    pub arguments: Vec<Cow<'a, [u8]>>,
    /// Where `-A`, `-F`, or `-u` with a wildcard stood among the arguments. `None`: there was none.
    pub many_users_at: Option<usize>,
    /// The short options that stay.
    letters: Vec<u8>,
    /// A long option or an unknown one stays too. It may mean anything.
    has_other_options: bool,
}

pub(super) fn has_wildcard(name: &[u8]) -> bool {
    memchr::memchr2(b'*', b'?', name).is_some()
}

/// The name and the attached value of a long option.
fn long_option(argument: &[u8]) -> Option<(&[u8], Option<&[u8]>)> {
    let option = argument.strip_prefix(b"--").filter(|it| !it.is_empty())?;
    let mut parts = option.splitn(2, |&byte| byte == b'=');
    Some((parts.next()?, parts.next()))
}

/// The fault of a long option with this name or abbreviation, if it may not reach a backend.
fn forbidden(name: &[u8]) -> Option<OptionError> {
    if b"all-users".starts_with(name) || b"user-file".starts_with(name) {
        return Some(OptionError::LongSelector);
    }
    b"socket-path"
        .starts_with(name)
        .then_some(OptionError::SocketPath)
}

/// Whether some command could read this argument as an option that selects users or a server.
fn may_select(argument: &[u8]) -> bool {
    match (long_option(argument), argument) {
        (Some((name, _)), _) => forbidden(name).is_some(),
        (None, [b'-', letters @ ..]) => letters.iter().any(|it| b"AFSu".contains(it)),
        _ => false,
    }
}

/// What follows an option.
enum Next {
    /// Another option, or an operand.
    Known,
    /// The next word may be the option's value.
    Unknown,
}

/// # Errors
/// An argument is forbidden, or could be read in two ways.
pub(super) fn clean<'a>(entry: &Entry, arguments: &[&'a [u8]]) -> Result<Cleaned<'a>, OptionError> {
    let mut cleaned = Cleaned::default();
    let mut rest = arguments.iter().copied();
    while let Some(argument) = rest.next() {
        let next = match (long_option(argument), argument) {
            (Some((name, value)), _) => cleaned.long(argument, name, value, &mut rest)?,
            (None, [b'-', letters @ ..]) if !matches!(letters, b"" | b"-") => {
                cleaned.cluster(entry, letters, &mut rest)?
            }
            _ => {
                cleaned.arguments.push(argument.into());
                if argument == b"--" || entry.options.starts_with('+') {
                    break;
                }
                Next::Known
            }
        };
        if let Next::Unknown = next {
            if rest.clone().any(may_select) {
                return Err(OptionError::Ambiguous);
            }
            break;
        }
    }
    cleaned.arguments.extend(rest.map(Into::into));
    Ok(cleaned)
}

impl<'a> Cleaned<'a> {
    /// Whether the command may print rows with these arguments.
    pub fn may_print(&self, entry: &Entry) -> bool {
        match entry.rows {
            Rows::Always => true,
            Rows::Never => false,
            Rows::WithOption(letter) => self.has_other_options || self.letters.contains(&letter),
        }
    }

    fn selected(&mut self, is_many: bool) {
        if is_many {
            self.many_users_at.get_or_insert(self.arguments.len());
        }
    }

    fn long(
        &mut self,
        argument: &'a [u8],
        name: &[u8],
        value: Option<&'a [u8]>,
        rest: &mut impl Iterator<Item = &'a [u8]>,
    ) -> Result<Next, OptionError> {
        if name == b"user" {
            let user = value.or_else(|| rest.next());
            self.selected(has_wildcard(user.ok_or(OptionError::MissingValue)?));
            return Ok(Next::Known);
        }
        if let Some(error) = forbidden(name) {
            return Err(error);
        }
        self.arguments.push(argument.into());
        self.has_other_options = true;
        Ok(value.map_or(Next::Unknown, |_| Next::Known))
    }

    /// Short options in one argument, as `-tA` or `-mINBOX`. Each that stays gets an argument of its own.
    fn cluster(
        &mut self,
        entry: &Entry,
        mut letters: &'a [u8],
        rest: &mut impl Iterator<Item = &'a [u8]>,
    ) -> Result<Next, OptionError> {
        let known = entry.options.as_bytes();
        while let [letter, attached @ ..] = letters {
            let mut value = || match attached {
                [] => rest.next().ok_or(OptionError::MissingValue),
                attached => Ok(attached),
            };
            let is_it = |it: &u8| it == letter && it.is_ascii_alphanumeric();
            match (*letter, known.iter().position(is_it)) {
                (b'S', _) => return Err(OptionError::SocketPath),
                (b'A', _) => self.selected(true),
                (b'F' | b'u', _) => {
                    self.selected(has_wildcard(value()?) || *letter == b'F');
                    break;
                }
                _ if self.arguments.len() >= MAX_FIELDS => return Err(OptionError::TooMany),
                (_, Some(at)) => {
                    self.arguments.push(vec![b'-', *letter].into());
                    self.letters.push(*letter);
                    if known.get(at + 1) == Some(&b':') {
                        self.arguments.push(value()?.into());
                        break;
                    }
                }
                (_, None) => {
                    let unknown = [b"-", letters].concat();
                    // A second dash would make it a long option, or the end of all options.
                    if *letter == b'-' || may_select(&unknown) {
                        return Err(OptionError::Ambiguous);
                    }
                    self.arguments.push(unknown.into());
                    self.has_other_options = true;
                    return Ok(Next::Unknown);
                }
            }
            letters = attached;
        }
        Ok(Next::Known)
    }
}
