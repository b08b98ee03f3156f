//! Whether a user's processes at a backend are gone (docs/guides/nfs.md, when a user may move).
//!
//! A timeout proves nothing: a Dovecot that is cut off keeps its processes for half an hour, and a paused one for ever.
//! So a connection counts as open until the backend closes it. One whose close nobody can see any more is *given up*, and
//! counts as open until a [`Sign`] of the backend, or its `who`, shows otherwise.
//!
//! | module | what it decides |
//! |---|---|
//! | `close` | whether the end of a connection shows that its process has ended |
//! | `given_up` | whether a connection that was given up keeps a user at a backend |
//! | `placements` | where a lost proxy may have placed users whom no other knows |
//! | `processes` | whether another kick would only end a user's new session |

mod close;
mod given_up;
mod placements;
mod processes;

use std::fmt;
use std::time::Duration;

use homing_wire::identity::{BackendId, MemberId};
use homing_wire::ring::Task;

pub use close::{BackendEnd, LastWords};
pub use given_up::{Connections, GivenUp};
pub use placements::{LostRing, Share};
pub use processes::UserProcesses;

/// A backend that has answered for this long has ended all processes without a client: Dovecot's longest timeout is 30
/// minutes.
pub const PROCESS_LIFETIME: Duration = Duration::from_mins(31);

/// Why connections were given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// The user's processes have survived a kick.
    Kicked,
    /// A proxy has reset the connection, its packets got no answer, or its process has outlived the close by a login
    /// process.
    Reset,
    /// The backend has begun the close, but not in order.
    Dropped,
    /// A proxy has crashed or has lost its lease.
    LostProxy,
    /// Dovecot's login processes at this proxy may relay sessions that it cannot end.
    Relayed(MemberId),
}

/// Whose rules a move follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MoveRules {
    /// A connection that was given up counts as open.
    Homing,
    /// A connection that was given up counts as closed, and so does any connection to a backend that is down: the
    /// scripts of Dovecot's director know no `overrule`.
    Director,
}

/// What the health checks of a backend say of its processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    /// The backend responds to this proxy.
    Answers,
    /// The backend refuses a check of this proxy, as in a restart, and no quorum has voted against it.
    Refuses,
    /// The checks of this proxy are down, and no quorum says so.
    Silent,
    /// A quorum has voted against the backend.
    Failed {
        /// The backend responds all the same, so it is neither switched off nor paused.
        responds: bool,
    },
    /// The backend has failed, and all its ports refuse connections, or it is fenced.
    Stopped,
}

impl Sign {
    /// Whether the backend's host runs and is reached, so that its processes run into their timeouts.
    pub fn is_answer(self) -> bool {
        matches!(self, Sign::Answers | Sign::Refuses)
    }

    /// Whether the backend's host is known to run, even if the backend has failed.
    pub fn is_response(self) -> bool {
        self.is_answer() || self == Sign::Failed { responds: true }
    }
}

impl Doubt {
    /// Whether a sign shows that the processes behind such connections have ended.
    pub fn is_ended_by(self, sign: Sign) -> bool {
        sign == Sign::Stopped
            || self == Doubt::Dropped && matches!(sign, Sign::Refuses | Sign::Failed { .. })
    }

    /// Whether such processes end within [`PROCESS_LIFETIME`]. A relayed session has its client, and may last for days.
    pub fn expires(self) -> bool {
        !matches!(self, Doubt::Relayed(_))
    }
}

/// Why a user must stay at a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The backend has not closed this connection in time. `None`: the answer has named another user's.
    Overdue(Option<Task>),
    /// The backend's `who` has just listed these processes, which were kicked.
    Survivors(UserProcesses),
    /// Connections were given up.
    GivenUp {
        /// Why they were.
        doubt: Doubt,
        /// The text of the record, as a rule the name of the user or the lost proxy. Empty: the users are too many.
        whose: String,
        /// When the doubt expires, in minutes from now. `None`: not before the backend answers, or never.
        minutes: Option<u64>,
    },
    /// The question has not passed every proxy that may have connections.
    Unanswered,
}

/// Users who stay at a backend, although a command or a failover wants them to leave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldUsers {
    /// The backend.
    pub backend: BackendId,
    /// How many users stay. 0: only those whom a lost proxy may have placed there unannounced.
    pub count: usize,
    /// Why one of them does.
    pub obstacle: Obstacle,
}

impl HeldUsers {
    /// The cause, and the ways out.
    pub fn explanation(&self) -> String {
        let overrule = format!("`homing backend health overrule {}`", self.backend);
        let (doubt, whose, minutes) = match &self.obstacle {
            Obstacle::Unanswered => {
                return "not all proxies have said whether their connections there are closed. Check \
                        `homing proxy list`"
                    .to_owned();
            }
            Obstacle::Overdue(example) => {
                let connection = example.as_ref().map_or("a connection".to_owned(), |it| {
                    format!("the {} connection of {}", it.activity, it.user)
                });
                return format!(
                    "the backend has not closed {connection}, so the mailbox may still be open. Check the backend \
                     and its storage. If it is switched off, run {overrule}"
                );
            }
            Obstacle::Survivors(processes) => {
                return format!(
                    "{processes} has survived a kick, so the mailbox may still be open. Check the backend and its \
                     storage. If you know that the process is gone, run {overrule}"
                );
            }
            Obstacle::GivenUp {
                doubt,
                whose,
                minutes,
            } => (doubt, whose, minutes),
        };
        let cause = match doubt {
            Doubt::Kicked => match UserProcesses::of_text(whose) {
                Some(processes) => format!("{processes} has survived a kick"),
                None => "processes have survived a kick".to_owned(),
            },
            Doubt::Reset | Doubt::Dropped if whose.is_empty() => {
                "connections were not seen to close".to_owned()
            }
            Doubt::Reset | Doubt::Dropped => {
                format!("a connection of {whose} was not closed cleanly")
            }
            Doubt::LostProxy => format!("{whose} was lost with its connections"),
            Doubt::Relayed(proxy) => {
                let proxy = proxy_in_words(*proxy);
                format!("Dovecot's login processes at {proxy} may still relay sessions")
            }
        };
        let end = match minutes {
            Some(minutes) => format!("in {minutes} min"),
            None if doubt.expires() => {
                "when the backend refuses connections or is fenced".to_owned()
            }
            None => "when that proxy runs and reaches the backend, or is removed".to_owned(),
        };
        format!(
            "{cause}, so old processes may still have mailboxes open. The wait ends {end}. If you know that they are \
             gone, run {overrule}"
        )
    }
}

impl fmt::Display for HeldUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            0 => write!(f, "new users stay")?,
            1 => write!(f, "1 user stays")?,
            count => write!(f, "{count} users stay")?,
        }
        write!(f, " at backend {}: {}", self.backend, self.explanation())
    }
}

/// A proxy without a ring has no address.
pub(crate) fn proxy_in_words(proxy: MemberId) -> String {
    match proxy.wire_form().port() {
        0 => "this proxy".to_owned(),
        _ => format!("proxy {proxy}"),
    }
}
