//! What operators ask for, and the answers (docs/protocol/admin.md, waiting).

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::time::Duration;

use thiserror::Error;

use super::command::{CommandError, TierCommand};
use super::event::Asker;
use crate::UserHash;
use crate::evidence::{MoveRules, Sign};
use crate::home_records::{HomeChange, HomeRecordError};
use crate::homes::Unsupported;
use crate::placement_rules::StandbyDispute;
use crate::records::{RecordChange, RecordError};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// How long a synced ring is waited for: before a request runs, and once more after it.
pub(crate) const SYNC_LIMIT: Duration = Duration::from_secs(30);

/// A request, as its asker calls it: unique among those that are not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

impl Ticket {
    /// Tickets from here on belong to the health of backends.
    pub const FIRST_OF_HEALTH: Ticket = Ticket(0b11 << 62);

    /// Tickets from here on belong to the host names of backends, or to health.
    pub const FIRST_OF_HOST_NAMES: Ticket = Ticket(1 << 63);

    /// The ticket of all requests whose answer nobody waits for. The tickets of operators never get so high.
    pub const UNAWAITED: Ticket = Ticket(Ticket::FIRST_OF_HOST_NAMES.0 - 1);

    /// The mark of [`Ticket::of_director`]. The tickets of operators count nanoseconds since the boot, and stay below it.
    const DIRECTOR: u64 = 1 << 61;

    /// Marks an operator's ticket as that of `doveadm director` or a script of that protocol.
    #[must_use]
    pub fn of_director(self) -> Ticket {
        Ticket(self.0 | Ticket::DIRECTOR)
    }

    /// An operator's ticket without that mark, for the order in which tickets were issued.
    #[must_use]
    pub fn unmarked(self) -> Ticket {
        Ticket(self.0 & !Ticket::DIRECTOR)
    }

    pub(crate) fn rules(self) -> MoveRules {
        match (Ticket::DIRECTOR..2 * Ticket::DIRECTOR).contains(&self.0) {
            true => MoveRules::Director,
            false => MoveRules::Homing,
        }
    }

    pub(crate) fn asker(self) -> Asker {
        match self >= Ticket::FIRST_OF_HEALTH {
            true => Asker::Health,
            false => Asker::Operator,
        }
    }
}

/// What can be asked for. Each is answered once, unless the process ends before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A command. A kick runs when fewer than [`crate::ring::Limits::max_parallel_kicks`] are under way; a move
    /// when the user's deliveries and commands have ended; all others when the ring is synced.
    Command(TierCommand),
    /// The users of a backend, or of all, are moved to where they belong. Answered when all were looked
    /// at; some may be moving still.
    ResetUsers {
        /// The backend; `None`: all.
        backend: Option<BackendId>,
        /// Most users that move at a time, those of others included; `None`:
        /// [`crate::ring::Limits::max_parallel_moves`].
        max: Option<usize>,
    },
    /// [`Request::ResetUsers`] for all backends in a range of addresses, as one flush.
    ResetRange {
        /// The addresses.
        backends: RangeInclusive<BackendId>,
        /// As in [`Request::ResetUsers`].
        max: Option<usize>,
    },
    /// The users of all backends are forgotten. Ends no sessions.
    ForgetAll,
    /// A kick that does not wait for others; any other command as [`Request::Command`] has it.
    KickNoWait(TierCommand),
    /// A request that waits for quiet sessions. It is answered when it is carried out; a drain when it has begun.
    Graceful(Graceful),
    /// Which proxies have not ended the sessions of the moves and kicks before? [`Answer::Unconfirmed`] comes when all
    /// that can be reached have, or after `move_timeout`.
    Confirmations,
    /// How fast can the tier move users? [`Answer::MoveRates`] comes within seconds.
    MoveRates,
    /// Sets or lifts a record. It is answered at once, before the disk and the other proxies have it.
    Record(RecordChange),
    /// Sets or removes home records. It is answered as [`Request::Record`] is.
    Homes(HomeChange),
    /// Gives a tag that has failed over back to its primaries. It is answered when they serve.
    Failback(Vec<u8>),
    /// Gives a tag to its standby. It is answered when that serves.
    Failover(FailoverRequest),
    /// DNS has answered at this proxy. It is answered at once, whether or not the locator changes.
    Resolved(Resolved),
    /// Drops health's commands for this backend that still wait for a synced ring. It is answered at once.
    Withdraw(BackendId),
    /// What health now says of the processes at each backend. It is answered at once.
    Signs(Vec<(BackendId, Sign)>),
    /// An operator says that no process at this backend has outlived its connection, or that the backend is switched
    /// off. It is answered as [`Request::Record`] is.
    Overrule(BackendId),
}

/// An operator's failover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailoverRequest {
    /// The tag.
    pub tag: Vec<u8>,
    /// Also if the tag's standby is down, and so behind.
    pub force: bool,
}

/// What DNS says of a named backend. Each answer is reported, also an unchanged one: it is this proxy's vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// The backend. It need not be in the list yet.
    pub backend: BackendId,
    /// All addresses of its name, the preferred one first. Empty: the name has none.
    pub addresses: Vec<IpAddr>,
}

/// A command that waits for quiet sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Graceful {
    /// A move or kick of one user, a drain, or a bulk reset.
    pub request: Box<Request>,
    /// The user, if it is about one.
    pub user: UserHash,
    /// The timeout in seconds from now, after which the request is carried out in any case.
    pub seconds: u32,
    /// For a bulk reset whose operator has set its pace: users a second.
    pub rate: Option<NonZeroU32>,
}

/// How many users the whole tier can move in a second, if their sessions end at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveRates {
    /// [`crate::ring::Limits::max_parallel_moves`].
    pub max_parallel_moves: usize,
    /// Within that limit.
    pub limited: u64,
    /// For commands whose operator has set their pace.
    pub paced: u64,
}

/// What came of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The request was carried out.
    Done,
    /// Answers [`Request::Confirmations`]: these proxies have not confirmed.
    Unconfirmed(Vec<MemberId>),
    /// Answers [`Request::MoveRates`].
    MoveRates(MoveRates),
    /// The request was not carried out, or its result is unknown.
    Failed(RequestError),
}

impl From<Result<(), RequestError>> for Answer {
    fn from(result: Result<(), RequestError>) -> Answer {
        result.map_or_else(Answer::Failed, |()| Answer::Done)
    }
}

/// Why a request is not done.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RequestError {
    /// The request was not carried out, and nothing was changed.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The ring was not synced in time. Either it was not carried out, or it was and others may not have
    /// heard about it yet.
    #[error("the ring was not synced within {} s", SYNC_LIMIT.as_secs())]
    TimedOut,
    /// Too much is under way. Nothing was changed.
    #[error("too many kicks or requests are under way: try again later")]
    Busy,
    /// The record was not set.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The home was not recorded.
    #[error(transparent)]
    HomeRecord(#[from] HomeRecordError),
    /// The tag has not changed sides.
    #[error(transparent)]
    Failback(#[from] FailbackError),
}

/// Why a failback, or an operator's failover, is not done.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FailbackError {
    /// The tag has not failed over.
    #[error("it has not failed over: `homing status` shows the role of each backend")]
    NotFailedOver,
    /// The tag would fail over again at once, or have no backend.
    #[error(
        "no primary is up with a weight: repair one, and wait until `homing status` shows it as up. After `homing \
         backend disable` run `homing backend enable`"
    )]
    NoPrimary,
    /// Both sides would have users.
    #[error(
        "the proxies differ on backend {0}: {1}. Give all proxies the same [[tag]] tables first"
    )]
    DisputedStandby(BackendId, StandbyDispute),
    /// Some proxy could not keep the change.
    #[error("{0}")]
    Unsupported(Unsupported),
    /// The record was set again before the switch was over.
    #[error("it has failed over again, because its primaries went down")]
    FailedOverAgain,
    /// The tag has failed over already.
    #[error("it has failed over already")]
    HasFailedOver,
    /// The settings name no standby, or it is no backend.
    #[error("it has no standby: `homing status` shows the role of each backend")]
    NoStandby,
    /// The standby may lack mail.
    #[error(
        "its standby is down or has no weight, and lacks the mail since then. Repair the primary if you can. With \
         --force the standby serves all the same"
    )]
    StandbyIsDown,
    /// The record was lifted again before the switch was over.
    #[error("an operator has given it back to its primaries meanwhile")]
    FailedBack,
    /// The tag stays closed, and the command is repeated.
    #[error(
        "promote_command has failed, so nobody is let in. It is repeated until it succeeds: {0}"
    )]
    PromotionFailed(String),
    /// The command takes longer than the answer may.
    #[error("promote_command is still running. The tag's logins wait for it: see `homing status`")]
    Promoting,
    /// The record is changed here.
    #[error(
        "the switch has begun, but not all proxies have confirmed it. The tag's logins wait until they have: check \
         `homing proxy list`"
    )]
    Unconfirmed,
}

impl Request {
    pub(crate) fn is_kick(&self) -> bool {
        matches!(self, Request::Command(command) | Request::KickNoWait(command) if command.is_kick())
    }

    /// Whether the request runs in a synced ring only. That a proxy is removed may be what the ring waits for.
    pub(crate) fn needs_sync(&self) -> bool {
        match self {
            Request::Command(command) | Request::KickNoWait(command) => {
                !command.is_kick()
                    && !command.removes_proxy()
                    && !command.is_forced_removal()
                    && !matches!(command, TierCommand::Move(..))
            }
            Request::ForgetAll | Request::Failback(_) | Request::Failover(_) => true,
            Request::ResetUsers { .. }
            | Request::ResetRange { .. }
            | Request::Confirmations
            | Request::MoveRates
            | Request::Withdraw(_)
            | Request::Signs(_)
            | Request::Overrule(_)
            | Request::Homes(_)
            | Request::Record(_)
            | Request::Resolved(_) => false,
            Request::Graceful(graceful) => graceful.request.needs_sync(),
        }
    }

    /// Whether the request may change where a user is, which a half must not do.
    pub(crate) fn needs_majority(&self) -> bool {
        match self {
            Request::Command(command) | Request::KickNoWait(command) => {
                !command.is_kick() && !command.is_forced_removal()
            }
            Request::ForgetAll
            | Request::ResetUsers { .. }
            | Request::ResetRange { .. }
            | Request::Failback(_)
            | Request::Failover(_)
            | Request::Overrule(_)
            | Request::Homes(_) => true,
            Request::Confirmations
            | Request::MoveRates
            | Request::Withdraw(_)
            | Request::Signs(_)
            | Request::Record(_)
            | Request::Resolved(_) => false,
            Request::Graceful(graceful) => graceful.request.needs_majority(),
        }
    }

    pub(crate) fn changes_backend(&self) -> Option<BackendId> {
        match self {
            Request::Command(command) | Request::KickNoWait(command) => command.changes_backend(),
            Request::ForgetAll
            | Request::ResetRange { .. }
            | Request::ResetUsers { .. }
            | Request::Graceful(_)
            | Request::Confirmations
            | Request::MoveRates
            | Request::Withdraw(_)
            | Request::Signs(_)
            | Request::Overrule(_)
            | Request::Failback(_)
            | Request::Failover(_)
            | Request::Resolved(_)
            | Request::Homes(_)
            | Request::Record(_) => None,
        }
    }

    /// Whether its answer waits until the others agree to what it has changed.
    pub(crate) fn needs_sync_after(&self) -> bool {
        match self {
            Request::Command(TierCommand::AddProxy(_))
            | Request::KickNoWait(TierCommand::AddProxy(_)) => false,
            Request::Command(command) | Request::KickNoWait(command) => {
                self.needs_sync() || command.removes_proxy()
            }
            Request::ForgetAll
            | Request::ResetRange { .. }
            | Request::ResetUsers { .. }
            | Request::Graceful(_)
            | Request::Confirmations
            | Request::MoveRates
            | Request::Withdraw(_)
            | Request::Signs(_)
            | Request::Overrule(_)
            | Request::Failback(_)
            | Request::Failover(_)
            | Request::Resolved(_)
            | Request::Homes(_)
            | Request::Record(_) => false,
        }
    }
}
