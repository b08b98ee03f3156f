//! The commands of the admin socket. One table gives their type, their parser and their writer.
//!
//! The table is closed: a new request travels in [`Command::Request`].

use std::net::IpAddr;
use std::num::NonZeroU32;

use memchr::memchr;
use serde::{Deserialize, Serialize};

use super::arguments::{
    Argument, ArgumentReader, ArgumentWriter, RangeEnd, Rate, TextArg, User, Weight, Whose,
};
use super::field::number;
use super::{AdminError, Network};
use crate::identity::BackendId;
use crate::line::shown;

/// A row has the first word of the line, the variant, and for each argument the method of [`ArgumentReader`] that
/// reads it. The type of an argument says how it is written.
macro_rules! commands {
    ($(
        $(#[$doc:meta])* $word:literal $name:ident
        $(($only:ident: $only_type:ty = $read_only:ident $only_args:tt))?
        $({ $($(#[$field_doc:meta])* $field:ident: $type:ty = $read:ident $args:tt,)* })?
    )*) => {
        /// One command, from the admin socket or from inside the process. In JSON its name is the first word of its line.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub enum Command {
            $($(#[$doc])* #[serde(rename = $word)] $name $(($only_type))? $({ $($(#[$field_doc])* $field: $type,)* })?,)*
        }

        impl Command {
            /// The first word of the command's line.
            pub fn word(&self) -> &'static str {
                match self {
                    $(Command::$name { .. } => $word,)*
                }
            }

            /// The command's line, without LF. The caller keeps it below [`super::MAX_LINE`].
            pub fn line(&self) -> Vec<u8> {
                let mut line = ArgumentWriter::new(self.word());
                match self {
                    $(Command::$name $(($only))? $({ $($field,)* })? => {
                        $($only.write(stringify!($only), &mut line);)?
                        $($($field.write(stringify!($field), &mut line);)*)?
                    })*
                }
                line.finish()
            }

            fn read(word: &[u8], mut reader: ArgumentReader<'_>) -> Result<Command, AdminError> {
                $(if word == $word.as_bytes() {
                    reader.command = $word;
                    return Ok(Command::$name $((reader.$read_only $only_args?))? $({ $($field: reader.$read $args?,)* })?);
                })*
                Err(AdminError::Unknown(shown(word)))
            }
        }
    };
}

commands! {
    /// The backends: [`super::Host`]s, in the order of addresses.
    "HOST-LIST" HostList
    /// Backends of the settings that are not in the list.
    "HOST-LIST-REMOVED" HostListRemoved
    /// The proxies: [`super::Peer`]s.
    "DIRECTOR-LIST" DirectorList {
        /// The rows also say what is encrypted. Dovecot ignores the argument.
        #[serde(default)]
        tls: bool = sole_flag("tls"),
    }
    /// Adds a proxy.
    "DIRECTOR-ADD" DirectorAdd {
        /// The proxy's address.
        ip: IpAddr = address(),
        /// The proxy's port; `None`: the same as ours.
        port: Option<u16> = port(),
    }
    /// Removes a proxy.
    "DIRECTOR-REMOVE" DirectorRemove {
        /// The proxy's address.
        ip: IpAddr = address(),
        /// The proxy's port; `None`: the first with that address.
        port: Option<u16> = port_before_flag("force"),
        /// Homing only: without a majority. The operator asserts that the proxy is switched off, or reaches no backend.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        force: bool = flag("force"),
    }
    /// Adds a backend, or changes its weight.
    "HOST-SET" HostSet(weight: Weight = weight(false))
    /// Changes the weight of a known backend.
    "HOST-UPDATE" HostUpdate(weight: Weight = weight(true))
    /// A backend gets new users again.
    "HOST-UP" HostUp(backend: BackendId = host())
    /// A backend gets no new users.
    "HOST-DOWN" HostDown(backend: BackendId = host())
    /// Removes a backend.
    "HOST-REMOVE" HostRemove(backend: BackendId = host())
    /// Forgets the users of a backend; `None`: those of all.
    "HOST-FLUSH" HostFlush(backend: Option<BackendId> = host_or_all())
    /// Moves users to where they belong.
    "HOST-RESET-USERS" HostResetUsers {
        /// The users of this backend; `None`: of all.
        #[serde(rename = "host")]
        backend: Option<BackendId> = host_or_all(),
        /// Homing only: also the users of all backends from `backend` up to this address.
        #[serde(rename = "to", default, skip_serializing_if = "RangeEnd::is_none")]
        last: RangeEnd = range_end(),
        /// Maximum number of concurrent moves; `None`: `director_max_parallel_moves`.
        max_parallel: Option<NonZeroU32> = number_before_rate("number of parallel moves"),
        /// Homing only, in a graceful command: the pace that its operator has set.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rate: Option<Rate> = rate(),
    }
    /// Where a user is: a [`super::LookupRow`].
    "USER-LOOKUP" UserLookup {
        /// The user.
        user: User = user_or_empty(),
        /// The user's tag, empty for none.
        #[serde(default)]
        tag: TextArg = text_or_empty(),
        /// Homing only: [`super::Fact`]s follow in the row. Dovecot ignores the argument.
        #[serde(default)]
        why: bool = flag("why"),
    }
    /// The users of a backend, or of all: [`super::UserRow`]s.
    "USER-LIST" UserList(backend: Option<BackendId> = host_or_all())
    /// Moves a user.
    "USER-MOVE" UserMove {
        /// The user, under the backend's tag.
        user: User = user(),
        /// The new backend.
        #[serde(rename = "host")]
        backend: BackendId = host(),
    }
    /// Ends a user's sessions at all proxies.
    "USER-KICK" UserKick {
        /// The login name.
        user: TextArg = text("user"),
        /// Do not wait for other kicks: [`super::Reply::TryAgain`].
        #[serde(default)]
        nowait: bool = flag("nowait"),
    }
    /// Kicks the users whose passdb field has a value.
    "USER-KICK-ALT" UserKickAlt {
        /// The field.
        field: TextArg = text("field"),
        /// The field's value.
        value: TextArg = text("value"),
        /// Do not wait for other kicks.
        #[serde(default)]
        nowait: bool = flag("nowait"),
    }

    // Only Homing knows the rest.

    /// A backend's users leave it gradually.
    "HOMING-DRAIN" DrainBegin {
        /// The backend.
        #[serde(rename = "ip")]
        backend: BackendId = host(),
        /// Users a second.
        rate: NonZeroU32 = number("number of users a second"),
        /// The operator has set the pace, so the rate may exceed what the limit on parallel moves allows.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        paced: bool = flag("paced"),
        /// The backend loses its weight, but its users stay until the command is repeated, for a minute at most.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        deferred: bool = flag("deferred"),
    }
    /// Cancels a drain: the remaining users stay, and the backend gets its weight back.
    "HOMING-DRAIN-CANCEL" DrainCancel(backend: BackendId = host())
    /// The drains: [`super::DrainRow`]s.
    "HOMING-DRAIN-LIST" DrainList
    /// A command that ends sessions waits until nothing is under way in them.
    "HOMING-GENTLY" Graceful {
        /// The longest wait.
        seconds: u32 = number("number of seconds"),
        /// A command that [`Command::can_be_graceful`].
        command: Box<Command> = graceful_command(),
    }
    /// Which proxies have not confirmed that the sessions of earlier commands are gone.
    "HOMING-CONFIRMED" Confirmations
    /// Counts somebody's sessions, and remembers them.
    "HOMING-SESSIONS" Sessions(whose: Whose = whose())
    /// How many of the sessions that were remembered last are still there.
    "HOMING-SESSIONS-LEFT" SessionsLeft {
        /// Counts only sessions that should have ended: a [`super::Misplaced`].
        #[serde(default)]
        astray: bool = sole_flag("astray"),
    }
    /// The sessions of the mail proxy: [`super::MailSessionRow`]s.
    "HOMING-MAIL-SESSIONS" MailSessions {
        /// The sessions of this login name; `None`: of all.
        user: Option<TextArg> = optional_text(),
        /// The sessions at this backend; `None`: at any.
        #[serde(rename = "host")]
        backend: Option<BackendId> = host_or_all(),
    }
    /// Whether backends take clients' addresses from the mail proxy: [`super::TrustRow`]s.
    "HOMING-MAIL-TRUST" MailTrust
    /// The last failed logins, of this user or of all: [`super::FailureRow`]s.
    "HOMING-FAILURES" Failures(user: Option<User> = optional_user())
    /// The checks of backends: [`super::HealthRow`]s.
    "HOMING-HEALTH" HealthList
    /// A backend stays as it is, whatever its health.
    "HOMING-HEALTH-HOLD" HealthHold(backend: BackendId = host())
    /// Leaves a backend to its health checks again.
    "HOMING-HEALTH-RELEASE" HealthRelease(backend: BackendId = host())
    /// How long lookups took at this serving core, or at all: [`super::histograms::HistogramRow`]s.
    "HOMING-HISTOGRAMS" Histograms(core: Option<u32> = optional_number("number of a core"))
    /// A typed request as JSON. The reply is one line of JSON.
    "HOMING-REQUEST" Request(json: TextArg = text("request"))

    // The rest are the words of typed requests in the log and the audit trail. No client may send them.

    /// The mail proxy turns clients away.
    "HOMING-BAN" Ban {
        /// The banned network.
        network: Network = network(),
        /// The duration of the ban, in seconds.
        seconds: u32 = number("number of seconds"),
        /// The reason, for the list of bans.
        #[serde(default)]
        why: TextArg = text_or_empty(),
    }
    /// Ends a ban.
    "HOMING-BAN-END" BanEnd(network: Network = network())
    /// Closes the mail listeners. Sessions end within this many seconds; `None`: they go on.
    "HOMING-LEAVE" Leave(within: Option<u32> = optional_number("number of seconds"))
    /// Opens the mail listeners again.
    "HOMING-JOIN" Join
}

impl Command {
    /// The same command. With `seconds` it waits for quiet sessions, that long at most.
    #[must_use]
    pub fn gracefully(self, seconds: Option<u32>) -> Command {
        match seconds {
            None => self,
            Some(seconds) => {
                let command = Box::new(self);
                Command::Graceful { seconds, command }
            }
        }
    }

    /// Whether the command can stand in [`Command::Graceful`].
    pub fn can_be_graceful(&self) -> bool {
        matches!(
            self,
            Command::UserMove { .. }
                | Command::UserKick { .. }
                | Command::DrainBegin { .. }
                | Command::HostResetUsers {
                    last: RangeEnd(None),
                    ..
                }
        )
    }

    /// Whether the command is a flush that covers this backend.
    pub fn flushes(&self, id: BackendId) -> bool {
        match *self {
            Command::HostResetUsers { backend, last, .. } => {
                backend.is_none_or(|first| (first..=last.0.unwrap_or(first)).contains(&id))
            }
            Command::HostFlush(only) => only.is_none_or(|only| only == id),
            _ => false,
        }
    }
}

/// The client's first line, without LF and CR. Any minor version will do; it is not used.
///
/// # Errors
/// [`AdminError::WrongProtocol`].
pub fn handshake(line: &[u8]) -> Result<(), AdminError> {
    let minor = line.strip_prefix(b"VERSION\tdirector-doveadm\t1\t");
    match minor {
        Some(minor) if number::<u32>(minor).is_some() => Ok(()),
        _ => Err(AdminError::WrongProtocol(shown(line))),
    }
}

/// A line after the first, without LF and CR. Further arguments are ignored. A NUL byte ends the line, as it does in C.
///
/// # Errors
/// `Empty`, `Unknown`, `Missing`, `BadArgument`.
pub fn parse(line: &[u8]) -> Result<Command, AdminError> {
    match parse_logged(line)? {
        logged @ (Command::Ban { .. } | Command::BanEnd(_) | Command::Leave(_) | Command::Join) => {
            Err(AdminError::Unknown(shown(logged.word().as_bytes())))
        }
        command => Ok(command),
    }
}

/// As [`parse`], for a line of the audit trail, where some typed requests have words of their own.
pub(crate) fn parse_logged(line: &[u8]) -> Result<Command, AdminError> {
    let line = &line[..memchr(0, line).unwrap_or(line.len())];
    if line.is_empty() {
        return Err(AdminError::Empty);
    }
    let (word, reader) = ArgumentReader::after_word(line);
    Command::read(word, reader)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn weight(needed: bool) -> impl Strategy<Value = Weight> {
        let tag = prop::option::of("[a-z@\t]{1,5}".prop_map(|t| TextArg::from(&*t)));
        let weight = prop_oneof![Just(None), (0..u32::MAX).prop_map(Some)];
        (any::<BackendId>(), tag, weight).prop_map(move |(backend, tag, weight)| {
            let weight = if needed { weight.or(Some(7)) } else { weight };
            Weight {
                backend,
                name: None,
                tag,
                weight,
            }
        })
    }

    fn any_ban() -> impl Strategy<Value = Command> {
        let why = "[a-z\t]{0,9}".prop_map(|why| TextArg::from(&*why));
        let add = (any::<IpAddr>(), any::<u32>(), why);
        prop_oneof![
            add.prop_map(|(ip, seconds, why)| Command::Ban {
                network: Network(ip.to_canonical().into()),
                seconds,
                why,
            }),
            any::<IpAddr>().prop_map(|ip| Command::BanEnd(Network(ip.to_canonical().into()))),
        ]
    }

    fn any_command() -> impl Strategy<Value = Command> {
        (any::<Option<u32>>(), any_plain_command()).prop_map(|(seconds, command)| match seconds {
            Some(seconds) if command.can_be_graceful() => Command::Graceful {
                seconds,
                command: Box::new(command),
            },
            _ => command,
        })
    }

    fn any_plain_command() -> impl Strategy<Value = Command> {
        let bytes = || prop::collection::vec(1..=u8::MAX, 0..20).prop_map(|it| TextArg::from(&*it));
        let user = || {
            let name = "[a-z@\t.]{1,12}".prop_map(|name| User::Name(TextArg::from(&*name)));
            prop_oneof![any::<u32>().prop_map(User::Hash), name]
        };
        let port = || prop::option::of(1..=u16::MAX);
        let max = prop::option::of(1..=u32::MAX).prop_map(|max| max.and_then(NonZeroU32::new));
        prop_oneof![
            Just(Command::HostList),
            Just(Command::HostListRemoved),
            any::<bool>().prop_map(|tls| Command::DirectorList { tls }),
            (any::<IpAddr>(), port()).prop_map(|(ip, port)| Command::DirectorAdd { ip, port }),
            (any::<(IpAddr, bool)>(), port())
                .prop_map(|((ip, force), port)| Command::DirectorRemove { ip, port, force }),
            weight(false).prop_map(Command::HostSet),
            weight(true).prop_map(Command::HostUpdate),
            any::<BackendId>().prop_map(Command::HostUp),
            any::<BackendId>().prop_map(Command::HostDown),
            any::<BackendId>().prop_map(Command::HostRemove),
            any::<Option<BackendId>>().prop_map(Command::HostFlush),
            (any::<[Option<BackendId>; 2]>(), max.clone(), max).prop_map(
                |([backend, last], max_parallel, rate)| {
                    Command::HostResetUsers {
                        backend,
                        last: RangeEnd(last),
                        max_parallel,
                        rate: rate.map(Rate),
                    }
                }
            ),
            (user(), bytes(), any::<bool>()).prop_map(|(user, tag, why)| Command::UserLookup {
                user,
                tag,
                why
            }),
            (any::<(BackendId, bool, bool)>(), 1..=u32::MAX).prop_map(
                |((backend, paced, deferred), rate)| {
                    let rate = NonZeroU32::new(rate).expect("from 1 on");
                    Command::DrainBegin {
                        backend,
                        rate,
                        paced,
                        deferred,
                    }
                }
            ),
            any::<BackendId>().prop_map(Command::DrainCancel),
            Just(Command::DrainList),
            prop::option::of(user()).prop_map(Command::Failures),
            Just(Command::HealthList),
            Just(Command::MailTrust),
            Just(Command::Confirmations),
            (
                prop::option::of("[a-z@	]{1,9}".prop_map(|name| TextArg::from(&*name))),
                any::<Option<BackendId>>()
            )
                .prop_map(|(user, backend)| Command::MailSessions { user, backend }),
            any_ban(),
            any::<Option<u32>>().prop_map(Command::Leave),
            Just(Command::Join),
            any::<BackendId>().prop_map(Command::HealthHold),
            any::<BackendId>().prop_map(Command::HealthRelease),
            any::<Option<u32>>().prop_map(Command::Histograms),
            (user(), any::<Option<BackendId>>())
                .prop_map(|(user, except)| Command::Sessions(Whose::User { user, except })),
            bytes().prop_map(|name| Command::Sessions(Whose::Name(name))),
            any::<Option<BackendId>>()
                .prop_map(|backend| Command::Sessions(Whose::Backend(backend))),
            any::<bool>().prop_map(|astray| Command::SessionsLeft { astray }),
            bytes().prop_map(Command::Request),
            any::<Option<BackendId>>().prop_map(Command::UserList),
            (user(), any::<BackendId>())
                .prop_map(|(user, backend)| Command::UserMove { user, backend }),
            (bytes(), any::<bool>()).prop_map(|(user, nowait)| Command::UserKick { user, nowait }),
            (bytes(), bytes(), any::<bool>()).prop_map(|(field, value, nowait)| {
                Command::UserKickAlt {
                    field,
                    value,
                    nowait,
                }
            }),
        ]
    }

    proptest! {
        #[test]
        fn a_proxy_reads_what_was_written(command in any_command()) {
            let line = command.line();
            prop_assert!(!line.contains(&b'\n') && !line.contains(&b'\r'));
            prop_assert_eq!(parse_logged(&line), Ok(command));
        }
    }
}
