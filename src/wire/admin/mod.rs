//! What `doveadm director`, poolmon and their like say to a director, and what it answers
//! (docs/protocol/admin.md).
//!
//! Lines are cut by [`super::line::Splitter`] with [`MAX_LINE`]. The first one must be a
//! [`handshake`], each other one a command for [`parse`]. There is no reply that says "bad command":
//! after an [`AdminError`] the connection is closed.

use std::borrow::Cow;
use std::net::IpAddr;
use std::num::NonZeroU32;

mod bans;
mod error;
pub mod histograms;
mod logins;
mod parse;
pub mod read;
mod request;
mod write;

pub use bans::{BanCommand, BanRow, Network, network};
pub use error::AdminError;
pub use logins::{FailureRow, LoginsRow, TrustRow};
pub use parse::{handshake, parse};
pub use write::{
    Astray, ConnKind, ConnStatus, DirectorRow, DrainRow, Fact, HealthRow, LookupRow,
    MailSessionRow, RingStatus, Traffic, UserRow, write_astray, write_count, write_end_of_list,
    write_removed_host, write_unconfirmed,
};

/// What makes HOMING-SESSIONS-LEFT count only sessions that should have ended.
const ASTRAY: &[u8] = b"astray";
/// The argument of [`Command::DirectorListTls`].
const TLS: &[u8] = b"tls";

/// Said before anything is read. poolmon compares it with exactly this.
pub const GREETING: &[u8] = b"VERSION\tdirector-doveadm\t1\t0\n";

/// Most bytes of a line, LF included. A longer one ends the connection.
pub const MAX_LINE: usize = 1024;

/// Most virtual nodes that an operator may give to a backend; above it [`Reply::TooManyVhosts`].
pub const MAX_VHOSTS: u32 = 1000;

/// One command. Fields without their escapes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command<'a> {
    /// The backends: [`read::Host`]s, in the order of addresses.
    HostList,
    /// Backends of the settings that are not in the list.
    HostListRemoved,
    /// The directors: [`DirectorRow`]s.
    DirectorList,
    /// The same, and what is encrypted. Dovecot does not look at the argument.
    DirectorListTls,
    /// Another director.
    DirectorAdd {
        /// Its address.
        ip: IpAddr,
        /// Its port; `None`: the same as ours.
        port: Option<u16>,
    },
    /// One director less.
    DirectorRemove {
        /// Its address.
        ip: IpAddr,
        /// Its port; `None`: the first with that address.
        port: Option<u16>,
    },
    /// A new backend, or another weight.
    HostSet(Weight<'a>),
    /// Another weight of a known backend.
    HostUpdate(Weight<'a>),
    /// A backend gets new users again.
    HostUp(IpAddr),
    /// A backend gets no new users.
    HostDown(IpAddr),
    /// A backend goes away.
    HostRemove(IpAddr),
    /// The users of a backend are forgotten; `None`: those of all.
    HostFlush(Option<IpAddr>),
    /// Users are moved to where they belong.
    HostResetUsers {
        /// Those of this backend; `None`: of all.
        host: Option<IpAddr>,
        /// Most users that move at a time; `None`: `director_max_parallel_moves`.
        max_parallel: Option<NonZeroU32>,
    },
    /// Where a user is: a [`LookupRow`].
    UserLookup {
        /// The user.
        user: User<'a>,
        /// Its tag, empty for none.
        tag: Cow<'a, [u8]>,
        /// Homing only: [`Fact`]s follow in the row. Dovecot does not look at the argument.
        why: bool,
    },
    /// Homing only: a backend's users leave it gradually.
    DrainBegin {
        /// The backend.
        ip: IpAddr,
        /// Users a second.
        rate: NonZeroU32,
    },
    /// Homing only: they stay, and the backend gets its weight back.
    DrainCancel(IpAddr),
    /// Homing only: [`DrainRow`]s.
    DrainList,
    /// Homing only: an order that ends sessions does so when nothing is under way in them.
    Gently {
        /// Then it is carried out in any case, in seconds from now.
        seconds: u32,
        /// One of those that [`Command::can_be_gentle`].
        order: Box<Command<'a>>,
    },
    /// Homing only: [`MailSessionRow`]s, of this login name or hash, at this backend, or all.
    MailSessions {
        /// Whose; `None`: everybody's.
        user: Option<Cow<'a, [u8]>>,
        /// Where; `None`: anywhere.
        host: Option<IpAddr>,
    },
    /// Homing only: whether backends take readers' addresses from its own proxy: [`TrustRow`]s.
    MailTrust,
    /// Homing only: which directors have not confirmed that the sessions of earlier commands are gone
    /// ([`write_unconfirmed`]).
    Confirmations,
    /// Homing only: whom its own proxy turns away.
    Bans(BanCommand<'a>),
    /// Homing only: whether its own proxy accepts connections.
    Presence(Presence),
    /// Homing only: a typed request as JSON. The reply is one line of JSON. New requests need no other variant.
    Request(Cow<'a, [u8]>),
    /// Homing only: whether everybody can log in: [`LoginsRow`]s.
    Logins,
    /// Homing only: the last logins that have failed, of this user or of all: [`FailureRow`]s.
    Failures(Option<User<'a>>),
    /// Homing only: [`HealthRow`]s.
    HealthList,
    /// Homing only: a backend stays as it is, whatever its health.
    HealthHold(IpAddr),
    /// Homing only: it is left to health again.
    HealthRelease(IpAddr),
    /// Homing only: how long lookups took at this serving core, or at all:
    /// [`histograms::HistogramRow`]s.
    Histograms(Option<u32>),
    /// Homing only: how many sessions somebody has. They are remembered.
    Sessions(Whose<'a>),
    /// Homing only: how many of the sessions that were remembered last are still there.
    SessionsLeft,
    /// Homing only: how many of these should have ended ([`write_astray`]).
    SessionsAstray,
    /// The users of a backend, or of all: [`UserRow`]s.
    UserList(Option<IpAddr>),
    /// A user moves.
    UserMove {
        /// The user, under the backend's tag.
        user: User<'a>,
        /// Where to.
        host: IpAddr,
    },
    /// A user's sessions end everywhere.
    UserKick {
        /// The login name.
        user: Cow<'a, [u8]>,
        /// Do not wait for other kicks: [`Reply::TryAgain`].
        nowait: bool,
    },
    /// The same for those whose passdb field has a value.
    UserKickAlt {
        /// The field.
        field: Cow<'a, [u8]>,
        /// Its value.
        value: Cow<'a, [u8]>,
        /// Do not wait for other kicks.
        nowait: bool,
    },
}

/// The fact of how many logins of a user have failed. A director that tells it knows [`Command::Logins`] and
/// [`Command::Failures`]: others would hang up.
pub const FAILED: &str = "failed logins";

/// A fact of user hash 0. A director that tells it knows [`Command::Confirmations`].
pub const CONFIRMS: &str = "confirms";

/// A fact of user hash 0. A director that tells it knows [`Command::Request`].
pub const REQUESTS: &str = "requests";

/// The last argument of a USER-LOOKUP that asks for more than Dovecot tells.
const WHY: &[u8] = b"why";

/// Whose sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Whose<'a> {
    /// Of all with the user's hash.
    User {
        /// The user.
        user: User<'a>,
        /// Sessions at this backend do not count.
        except: Option<IpAddr>,
    },
    /// Of this login name.
    Name(Cow<'a, [u8]>),
    /// At this backend, or all.
    Backend(Option<IpAddr>),
}

/// A backend and its weight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weight<'a> {
    /// Its address.
    pub ip: IpAddr,
    /// Its tag; `None`: not said. Never empty.
    pub tag: Option<Cow<'a, [u8]>>,
    /// Its weight, however large; `None`: the one that it has, or the default.
    pub vhosts: Option<u32>,
}

impl<'a> Command<'a> {
    /// The same order, or one that waits for quiet sessions: this many seconds at most.
    #[must_use]
    pub fn gently(self, seconds: Option<u32>) -> Command<'a> {
        match seconds {
            None => self,
            Some(seconds) => Command::Gently {
                seconds,
                order: Box::new(self),
            },
        }
    }
}

impl Command<'_> {
    /// Whether it can be an order of [`Command::Gently`].
    pub fn can_be_gentle(&self) -> bool {
        matches!(
            self,
            Command::UserMove { .. }
                | Command::UserKick { .. }
                | Command::DrainBegin { .. }
                | Command::HostResetUsers { .. }
        )
    }

    /// Whether it waits for a synced ring before anything else, [`Reply::TooManyVhosts`] included.
    pub fn waits_for_sync(&self) -> bool {
        match self {
            Command::Gently { order, .. } => order.waits_for_sync(),
            Command::DirectorAdd { .. }
            | Command::DirectorRemove { .. }
            | Command::HostSet(_)
            | Command::HostUpdate(_)
            | Command::HostUp(_)
            | Command::HostDown(_)
            | Command::HostRemove(_)
            | Command::HostFlush(_)
            | Command::DrainBegin { .. }
            | Command::DrainCancel(_) => true,
            Command::HostList
            | Command::HostListRemoved
            | Command::DirectorList
            | Command::DirectorListTls
            | Command::HostResetUsers { .. }
            | Command::UserLookup { .. }
            | Command::DrainList
            | Command::MailSessions { .. }
            | Command::MailTrust
            | Command::Confirmations
            | Command::Bans(_)
            | Command::Presence(_)
            | Command::Request(_)
            | Command::Logins
            | Command::Failures(_)
            | Command::HealthList
            | Command::HealthHold(_)
            | Command::HealthRelease(_)
            | Command::Histograms(_)
            | Command::Sessions(_)
            | Command::SessionsLeft
            | Command::SessionsAstray
            | Command::UserList(_)
            | Command::UserMove { .. }
            | Command::UserKick { .. }
            | Command::UserKickAlt { .. } => false,
        }
    }

    /// Whether its OK waits until the ring is synced again.
    pub fn answers_after_sync(&self) -> bool {
        self.waits_for_sync()
            && !matches!(self, Command::DirectorAdd { .. } | Command::HostFlush(None))
    }
}

/// What an operator wants of the mail proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// Accept no more connections. Sessions end within this many seconds; `None`: they go on.
    Leave(Option<u32>),
    /// Accept them again.
    Join,
}

impl Presence {
    fn word(self) -> &'static str {
        match self {
            Presence::Leave(_) => "HOMING-LEAVE",
            Presence::Join => "HOMING-JOIN",
        }
    }

    fn within(self) -> Option<u32> {
        match self {
            Presence::Leave(within) => within,
            Presence::Join => None,
        }
    }
}

/// Whom an operator means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum User<'a> {
    /// A number is a user hash, even 0, which no user has; nobody can be called by one.
    Hash(u32),
    /// A name, to be hashed.
    Name(Cow<'a, [u8]>),
}

/// A reply of one line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Done, or begun.
    Ok,
    /// No such backend or director.
    NotFound,
    /// The user is being moved, too many kicks are under way, or the name cannot be hashed.
    TryAgain,
    /// The ring was not synced in 30 s. Says nothing of whether the change was made: not, if the
    /// command still waited to run.
    SyncTimedOut,
    /// [`MAX_VHOSTS`].
    TooManyVhosts,
    /// The backend has another tag.
    TagCannotChange,
    /// The backend has changed since the ring was synced.
    BeingUpdated,
    /// The network is one that is never banned.
    Trusted,
}

impl Reply {
    /// Its text, without LF.
    pub fn text(self) -> &'static str {
        match self {
            Reply::Ok => "OK",
            Reply::NotFound => "NOTFOUND",
            Reply::TryAgain => "TRYAGAIN",
            Reply::SyncTimedOut => "Ring sync timed out",
            Reply::TooManyVhosts => "vhost count too large",
            Reply::TagCannotChange => "host tag can't be changed",
            Reply::BeingUpdated => "host is already being updated - try again later",
            Reply::Trusted => "this network is never banned",
        }
    }

    /// Appends the line.
    pub fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.text().as_bytes());
        out.push(b'\n');
    }
}

#[cfg(test)]
mod tests;
