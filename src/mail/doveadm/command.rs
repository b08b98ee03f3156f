//! A client's line, and the line that a backend gets for it.

use homing_wire::line::{escape_into, fields, unescape};

use super::catalog::{self, Entry, Scope};
use super::options::{self, OptionError, has_wildcard};
use crate::routed::OwnCommand;
use crate::text::shown;

/// The first minor version of Dovecot 2.4. From it on the client adds the column with the user's name, and a server
/// reads `-A` as all of its users.
pub(super) const MINOR_OF_24: u32 = 3;

/// Most fields of a line. Each takes memory of its own, and real commands have a few dozen.
pub(super) const MAX_FIELDS: usize = 10_000;
/// Longest name of a user: an address has at most 320 bytes.
const MAX_USER: usize = 1024;

/// The line is no command. Data may follow it, so the connection must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum LineError {
    #[error("a command needs flags, a user and a name, separated by TABs")]
    TooFewFields,
    #[error("a command may have {MAX_FIELDS} arguments at most")]
    TooManyFields,
    #[error("only the flags v and D are known")]
    UnknownFlag,
    /// Dovecot would cut the field there.
    #[error("a command must not contain NUL")]
    Nul,
}

/// Why the proxy refuses a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CommandRefusal {
    #[error("this command is for one machine: run it on a backend")]
    OneMachine,
    #[error(
        "Homing has its own commands for this: use homing user sessions, homing user kick or homing status"
    )]
    OwnCommand,
    #[error(
        "proxy kick accepts names of users, and neither it nor proxy list accepts options here"
    )]
    ProxyArguments,
    #[error("this command needs a user in the second field of its line")]
    NoUser,
    #[error("the user must be one name, without wildcards or control characters")]
    BadUser,
    #[error("an option stands between the words of the command")]
    SplitName,
    #[error(transparent)]
    Options(#[from] OptionError),
    #[error(
        "a Dovecot 2.4 backend cannot print user names for doveadm 2.3: use doveadm 2.4, or -u with one user"
    )]
    NoUserColumn,
    #[error("Dovecot could take the first line of the data for a command: remove its TABs")]
    DataLikeCommand,
}

impl CommandRefusal {
    /// The status for the client.
    pub fn status(self) -> &'static [u8] {
        match self {
            Self::OneMachine | Self::OwnCommand => b"-NOPERM",
            _ => b"-USAGE",
        }
    }
}

/// One command of a client.
#[derive(Debug)]
pub(super) struct Command {
    flags: Vec<u8>,
    pub user: Vec<u8>,
    /// The name and the arguments, unescaped. They may hold passwords, and are never logged.
    words: Vec<Vec<u8>>,
    /// The bytes of memory that `words` take.
    memory: usize,
    entry: &'static Entry,
    /// Where in `words` a Dovecot 2.3 wants `-A`, if the client expects a column with the user's name.
    column_at: Option<usize>,
}

fn memory_of(words: &[Vec<u8>]) -> usize {
    size_of_val(words) + words.iter().map(Vec::capacity).sum::<usize>()
}

impl Command {
    /// Reads a line without its end.
    pub fn parse(line: &[u8]) -> Result<Command, LineError> {
        let mut all = fields(line).map(|field| unescape(field).into_owned());
        let (flags, user) = all.next().zip(all.next()).ok_or(LineError::TooFewFields)?;
        let words: Vec<_> = all.by_ref().take(MAX_FIELDS).collect();
        if all.next().is_some() {
            return Err(LineError::TooManyFields);
        }
        if words.is_empty() {
            return Err(LineError::TooFewFields);
        }
        if !flags.iter().all(|flag| b"vD".contains(flag)) {
            return Err(LineError::UnknownFlag);
        }
        if words.iter().chain([&user]).any(|it| it.contains(&0)) {
            return Err(LineError::Nul);
        }
        Ok(Command {
            flags,
            user,
            entry: catalog::find(&words),
            memory: memory_of(&words),
            words,
            column_at: None,
        })
    }

    /// The command's name, for logs and the list of sessions.
    pub fn name(&self) -> String {
        match self.entry.name {
            "" => shown(&self.words[0]),
            name => name.to_owned(),
        }
    }

    /// The bytes of memory that it takes.
    pub fn memory(&self) -> usize {
        self.flags.len() + self.user.len() + self.memory
    }

    pub fn scope(&self) -> Scope {
        self.entry.scope
    }

    /// Whether data follow the line, up to a line with one dot.
    pub fn has_data(&self) -> bool {
        matches!(self.entry.name, "save" | "sieve put")
    }

    /// Whether both sides speak dsync's own protocol behind a good status.
    pub fn is_dsync(&self) -> bool {
        self.entry.name == "dsync-server"
    }

    /// Whether the command only sets an option of the connection, and has no answer.
    pub fn is_option(&self) -> bool {
        self.words[0] == b"OPTION"
    }

    /// Makes the command safe for a backend: the USER field alone says whose mail is opened.
    pub fn admit(&mut self, client_minor: u32) -> Result<(), CommandRefusal> {
        match (self.entry.scope, self.entry.name) {
            (Scope::OneMachine, "proxy" | "director") => return Err(CommandRefusal::OwnCommand),
            (Scope::OneMachine, _) => return Err(CommandRefusal::OneMachine),
            (Scope::AllBackends | Scope::AnyBackend | Scope::Proxy, _) => return Ok(()),
            (Scope::User, _) => {}
        }
        let user = &self.user;
        if user.is_empty() {
            return Err(CommandRefusal::NoUser);
        }
        if user.len() > MAX_USER || has_wildcard(user) || !crate::sasl::is_name(user) {
            return Err(CommandRefusal::BadUser);
        }
        let arguments: Vec<&[u8]> = self.words[1..].iter().map(Vec::as_slice).collect();
        let cleaned = options::clean(self.entry, &arguments)?;
        let wants_column = client_minor < MINOR_OF_24 && cleaned.may_print(self.entry);
        self.column_at = cleaned
            .many_users_at
            .filter(|_| wants_column)
            .map(|at| at + 1);
        let arguments = cleaned.arguments.into_iter().map(|it| it.into_owned());
        self.words = [self.words[0].clone()]
            .into_iter()
            .chain(arguments)
            .collect();
        self.memory = memory_of(&self.words);
        match catalog::find(&self.words) == self.entry {
            true => Ok(()),
            false => Err(CommandRefusal::SplitName),
        }
    }

    /// What a command of [`Scope::Proxy`] asks for.
    pub fn own(&self) -> Result<OwnCommand, CommandRefusal> {
        let name_fields = if self.words[0] == b"proxy" { 2 } else { 1 };
        let users = match &self.words[name_fields..] {
            [first, rest @ ..] if first == b"--" => rest,
            all if all.iter().any(|it| it.starts_with(b"-")) => {
                return Err(CommandRefusal::ProxyArguments);
            }
            all => all,
        };
        match (self.entry.name, users) {
            ("proxy list", []) => Ok(OwnCommand::List),
            ("proxy kick", [_, ..]) => Ok(OwnCommand::Kick(users.to_vec())),
            _ => Err(CommandRefusal::ProxyArguments),
        }
    }

    /// A line that fails for an unknown user as the command would, and opens no mailbox. `user` would not do: it makes
    /// the doveadm server of Dovecot 2.4.1 crash.
    pub fn lookup_line(&self) -> Vec<u8> {
        let mut line = b"\t".to_vec();
        escape_into(&self.user, &mut line);
        line.extend_from_slice(b"\tmailbox path\tINBOX\n");
        line
    }

    /// The line of an admitted command, with its LF.
    pub fn line(&self, backend_minor: u32) -> Result<Vec<u8>, CommandRefusal> {
        if self.column_at.is_some() && backend_minor >= MINOR_OF_24 {
            return Err(CommandRefusal::NoUserColumn);
        }
        let mut words: Vec<&[u8]> = self.words.iter().map(Vec::as_slice).collect();
        if let Some(at) = self.column_at {
            // To Dovecot 2.3 it means the one user, with the column.
            words.insert(at, b"-A");
        }
        let mut line = self.flags.clone();
        for field in [self.user.as_slice()].into_iter().chain(words) {
            line.push(b'\t');
            escape_into(field, &mut line);
        }
        line.push(b'\n');
        Ok(line)
    }
}
