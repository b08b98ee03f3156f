//! Operators' commands that change backends, users or members, and why one is rejected.

use std::fmt;
use std::net::IpAddr;
use std::num::NonZeroU32;

use thiserror::Error;

use crate::UserHash;
use crate::backends::BackendError;
use crate::evidence::{HeldUsers, proxy_in_words};
use crate::pairs::PairRole;
use crate::placement_rules::StandbyDispute;
use homing_wire::admin::MAX_WEIGHT;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::name_text::host_text;
use homing_wire::ring::{MemberId, Task};

/// An operator's command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TierCommand {
    /// Adds a backend, or gives a known one another weight.
    SetBackend {
        /// The backend's id.
        backend: BackendId,
        /// Tag of a new one; a known one keeps its tag, which must be this one if it is given.
        tag: Option<Vec<u8>>,
        /// Weight; `None`: as it is, 100 for a new one.
        weight: Option<u32>,
    },
    /// Adds a backend of a host name; nothing happens if it is known.
    AddNamed {
        /// The backend's id.
        backend: BackendId,
        /// The host name.
        name: String,
        /// The backend's tag; empty for none.
        tag: Vec<u8>,
        /// The backend's weight.
        weight: u32,
    },
    /// [`TierCommand::SetBackend`] for a backend that is known by its DNS name.
    SetNamed {
        /// The backend's name.
        name: DnsName,
        /// Tag of a new one; a known one keeps its tag, which must be this one if it is given.
        tag: Option<Vec<u8>>,
        /// Weight; `None`: as it is, 100 for a new one.
        weight: Option<u32>,
    },
    /// Adds the targets of an SRV set, except those that are known or were removed.
    Discover {
        /// The targets.
        names: Vec<DnsName>,
        /// The targets' tag; empty for none.
        tag: Vec<u8>,
    },
    /// Gives a known backend another weight.
    UpdateBackend {
        /// The backend's id.
        backend: BackendId,
        /// A tag that the backend must have, if one is given.
        tag: Option<Vec<u8>>,
        /// Weight; `None`: as it is, but the others are told about it.
        weight: Option<u32>,
    },
    /// Puts a backend into service.
    Up(BackendId),
    /// Takes a backend out of service; its users stay.
    Down(BackendId),
    /// Removes a backend, and forgets its users.
    Remove(BackendId),
    /// Forgets the users of a backend. Ends no sessions.
    ForgetUsers(BackendId),
    /// Gives a backend no new users, and has its users leave it. Of a backend that is being drained, only the pace
    /// changes.
    Drain(BackendId, DrainPace),
    /// Ends a drain, and gives the backend the weight that it had before.
    CancelDrain(BackendId),
    /// Sends a user to another backend.
    Move(UserHash, BackendId),
    /// Ends the sessions of a login name.
    KickUser(Vec<u8>),
    /// Ends the sessions whose passdb field has a value.
    KickAlt(Vec<u8>, Vec<u8>),
    /// Ends the sessions of a user hash on all backends but one.
    KickHash(UserHash, BackendId),
    /// Adds a proxy to the ring, if it is not there. It is not dialled.
    AddProxy(MemberId),
    /// Removes a proxy from the ring.
    RemoveProxy(MemberId),
    /// Removes the first proxy in the list that has this address.
    RemoveProxyAt(IpAddr),
    /// Removes a proxy without a majority, and saves that. The operator says that it reaches no backend.
    ForceRemoveProxy {
        /// The proxy's address.
        ip: IpAddr,
        /// The proxy's port. `None`: the first other proxy at that address is meant.
        port: Option<u16>,
    },
}

/// How fast the users of a drain leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainPace {
    /// Users a second, [`crate::ring::MAX_RATE`] at most.
    pub rate: NonZeroU32,
    /// The operator has set the pace, so the rate may exceed what the limit on parallel moves allows.
    pub is_paced: bool,
    /// The users stay until the command is repeated, for a minute at most. Meanwhile the rest of a rack loses its weight.
    pub is_deferred: bool,
}

impl From<NonZeroU32> for DrainPace {
    fn from(rate: NonZeroU32) -> DrainPace {
        DrainPace {
            rate,
            is_paced: false,
            is_deferred: false,
        }
    }
}

impl TierCommand {
    /// The backend to which it gives another weight or state. Such changes can cross; that a backend
    /// goes, or its users, cannot.
    pub(crate) fn changes_backend(&self) -> Option<BackendId> {
        match self {
            TierCommand::SetBackend { backend, .. }
            | TierCommand::UpdateBackend { backend, .. }
            | TierCommand::Up(backend)
            | TierCommand::Down(backend) => Some(*backend),
            TierCommand::SetNamed { name, .. } => Some(BackendId::of_name(name)),
            _ => None,
        }
    }

    pub(crate) fn removes_proxy(&self) -> bool {
        matches!(
            self,
            TierCommand::RemoveProxy(_) | TierCommand::RemoveProxyAt(_)
        )
    }

    pub(crate) fn is_forced_removal(&self) -> bool {
        matches!(self, TierCommand::ForceRemoveProxy { .. })
    }

    /// Whether it is one of those that end sessions and change nothing.
    pub fn is_kick(&self) -> bool {
        matches!(
            self,
            TierCommand::KickUser(_) | TierCommand::KickAlt(..) | TierCommand::KickHash(..)
        )
    }
}

/// Why a command was not carried out. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CommandError {
    /// The backend is not in the list, or does not fit.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// The weight is above [`MAX_WEIGHT`].
    #[error("weight {0} is above {MAX_WEIGHT}")]
    WeightTooHigh(u32),
    /// The last change of this backend is still on its way round the ring.
    #[error("backend {0} is being updated: try again later")]
    Updating(BackendId),
    /// A backend's tag cannot be changed.
    #[error("backend {0} has another tag")]
    OtherTag(BackendId),
    /// An address in the range of named backends' ids cannot be added.
    #[error("addresses in 100::/64 are reserved: add a named backend as name:HOST")]
    ReservedAddress,
    /// The server is in the list under this other spelling of its address. A disable of one would leave the other.
    #[error("this server is already listed as backend {0}: use that address")]
    OtherSpelling(BackendId),
    /// Another name has the same id.
    #[error("another backend's name has the same hash: choose another name")]
    NameCollision,
    /// The user is being moved.
    #[error("user is being moved: try again later")]
    Moving,
    /// There is no such proxy.
    #[error("proxy is not in the ring")]
    UnknownProxy,
    /// There would be more than [`crate::members::MAX_MEMBERS`] proxies.
    #[error("no room for another proxy")]
    TooManyProxies,
    /// An address cannot join a ring of named proxies.
    #[error("the proxies of this ring are known by name: give name:HOST[:PORT]")]
    NeedsName,
    /// A named proxy cannot join a ring of addresses.
    #[error(
        "the proxies of this ring are known by address, and a ring cannot mix both kinds: give an address"
    )]
    NeedsAddress,
    /// A backend cannot be drained.
    #[error("no other backend of its tag can accept the users of backend {0}")]
    NobodyElse(BackendId),
    /// A user cannot move to a standby.
    #[error(
        "backend {0} is a standby, and gets users only when all others of its tag are down: `homing backend disable \
         PRIMARY` switches the whole tag"
    )]
    IsStandby(BackendId),
    /// A user cannot move to a primary after a failover.
    #[error(
        "the tag of backend {0} has failed over to its standby: `homing failback TAG` switches the whole tag back"
    )]
    HasFailedOver(BackendId),
    /// Both sides of a pair would have users.
    #[error(
        "backend {0} cannot go into service: {1}. Give all proxies the same [[tag]] tables first"
    )]
    DisputedStandby(BackendId, StandbyDispute),
    /// There is no drain of this backend.
    #[error("backend {0} is not being drained")]
    NotDraining(BackendId),
    /// There would be more than [`crate::ring::MAX_DRAINS`] drains.
    #[error("too many backends are being drained")]
    TooManyDrains,
    /// A member of the ring is Dovecot's director, and does not know [`homing_wire::ring::Command::Quiet`].
    #[error(
        "proxy {}:{} cannot say which sessions are quiet, since it is Dovecot's director: replace it by Homing, or \
         repeat the command with --now or without a time",
        host_text(.0.wire_form().ip()), .0.wire_form().port()
    )]
    NotGraceful(MemberId),
    /// The question about quiet sessions has not come round the ring in time.
    #[error(
        "the other proxies do not say which sessions are quiet: look at `homing proxy list`, and try again"
    )]
    Unanswered,
    /// A graceful command was not carried out, since a later one is about the same user.
    #[error(
        "another command for this user came meanwhile: `homing user show USER` shows where the user is; repeat this \
         command if it is still wanted"
    )]
    Overtaken,
    /// A command has not failed, but its answer would come from a process that does not have the operator's connection.
    #[error(
        "not done yet: an upgrade has begun. The command goes on with its deadline, and the log will have its result"
    )]
    GoesOn,
    /// A delivery or command has outlasted the wait. Other users of a flush have moved.
    #[error(
        "{0}. Wait until it has ended, or end its process on the backend, and then repeat the command"
    )]
    Stays(Box<Staying>),
    /// Old processes may still have a mailbox open. Other users of a flush have moved.
    #[error("{0}")]
    Held(Box<HeldUsers>),
    /// As [`CommandError::Held`], with the number of users who stay at further backends.
    #[error("{0}. At other backends {1} more must stay: see `homing status`")]
    HeldAtSeveral(Box<HeldUsers>, usize),
    /// No question has come round the ring in time.
    #[error(
        "a user was not moved, because not all proxies have said whether a delivery or command is under way. Check \
         `homing proxy list`, and repeat the command"
    )]
    TasksUnknown,
    /// With fencing: a flush has kicked users who have no other backend, and some proxy has not confirmed that in time.
    #[error(
        "not all proxies have confirmed that the sessions at backend {0} have ended. Check `homing proxy list`, and \
         repeat the command"
    )]
    NotClosed(BackendId),
    /// For this reason a flush has left users at a backend that is down.
    #[error("{0}. Logins at the disabled backend fail meanwhile")]
    Disabling(Box<CommandError>),
    /// With fencing: this proxy is not in a ring with a majority, or does not know yet that it is.
    #[error(
        "this proxy is not part of a majority (director_fencing), or does not know it yet: try again in 10 s, or give \
         the command to a proxy whose `homing proxy list` shows a majority"
    )]
    NoMajority,
    /// This proxy is one of two, and serves without the other.
    #[error(
        "proxy {0} is missing and may still be serving, so no user can change its backend: start or reconnect it. If it \
         is switched off, run `homing proxy remove --force {0}`"
    )]
    Half(MemberId),
    /// This proxy was removed from the ring at that one.
    #[error(
        "this proxy was removed from the ring at proxy {0}: run `homing proxy add` for it there. If that proxy is gone \
         for good, run it here, and then remove that one"
    )]
    Removed(MemberId),
    /// With fencing: the proxies in the ring would be no majority of the changed list.
    #[error(
        "the proxies in the ring would be no majority afterwards (director_fencing): start or remove those that are \
         missing first"
    )]
    LosesMajority,
    /// In a fenced ring of names: another command to add or remove a proxy waits here.
    #[error("another proxy is being added or removed: wait until that command has returned")]
    VotersChanging,
    /// In a fenced ring of names: the ballot has not ended in time. It may still succeed.
    #[error(
        "no majority has confirmed the change yet: check the list in `homing proxy list`, and repeat the command"
    )]
    VotersUndecided,
    /// There would be more than [`homing_wire::ring::MAX_VOTERS`] voters.
    #[error(
        "a ring of names with director_fencing has {} proxies at most: remove one first",
        homing_wire::ring::MAX_VOTERS
    )]
    TooManyVoters,
    /// Names so long that some proxy could not read the line.
    #[error("the name is too long for the ring")]
    TooLong,
}

/// Checks that a backend in this role may get users.
///
/// # Errors
/// The backend is on the side of a pair that does not serve.
pub fn check_role(backend: BackendId, role: Option<PairRole>) -> Result<(), CommandError> {
    match role {
        Some(PairRole::Standby) => Err(CommandError::IsStandby(backend)),
        Some(PairRole::InactivePrimary) => Err(CommandError::HasFailedOver(backend)),
        Some(PairRole::Primary | PairRole::ActiveStandby) | None => Ok(()),
    }
}

/// Checks that a backend may be drained. `others`: the other backends of its tag that are up and have a weight.
///
/// # Errors
/// None of them can take the users. If only a standby could, the error names the command that switches the tag.
pub fn check_drain(
    drained: BackendId,
    others: impl Iterator<Item = (BackendId, Option<PairRole>)>,
) -> Result<(), CommandError> {
    let result = others.map(|(other, role)| check_role(other, role));
    result
        .reduce(Result::or)
        .unwrap_or(Err(CommandError::NobodyElse(drained)))
}

/// Users who have not moved, because their tasks did not end in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Staying {
    /// The number of users who have not moved.
    pub count: usize,
    /// The task of one such user.
    pub task: Task,
}

impl fmt::Display for Staying {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let task = &self.task;
        let user = &task.user;
        match self.count {
            1 => write!(f, "user {user} was not moved")?,
            count => write!(f, "{count} users were not moved, among them {user}")?,
        }
        let proxy = proxy_in_words(task.proxy);
        write!(
            f,
            ": `{}` has run for {} s at {proxy}",
            task.activity, task.seconds
        )
    }
}
