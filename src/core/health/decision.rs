//! What was decided about a backend, and its words in the log and in `homing backend health`.

use std::fmt;

use super::{Capacity, FenceStatus};
use crate::placement_rules::StandbyDispute;
use crate::ring::Level;
use crate::words::counted;
use homing_wire::ring::MemberId;

/// Why nothing is ordered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// `health_act` is off.
    OnlyReports,
    /// There are no checks.
    Unchecked,
    /// The ring was not complete yet.
    NotJoined,
    /// This other of two proxies is lost, and may still serve.
    Half(MemberId),
    /// A proxy of the ring is no Homing, or has no vote.
    Mixed(MemberId),
    /// This many proxies' votes count here, and this many are needed.
    NoQuorum(u32, u32),
    /// Another proxy decides.
    Other(MemberId),
    /// The proxies differ on whether the backend is a standby.
    Standby(StandbyDispute),
}

/// What was decided about a backend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Decision {
    /// There is nothing to do: the backend is in service.
    #[default]
    InService,
    /// The backend serves its sessions, and greets no new client.
    NotAccepting {
        /// The backend has kept its weight, for the floor or because nothing is ordered.
        gets_new_users: bool,
    },
    /// The backend should be taken down, but for this obstacle.
    FailoverBlocked(Obstacle),
    /// The backend should be taken down, but too few of its tag would be left.
    Floor(Capacity),
    /// The backend should be taken down, but too many of its tag fail at about the same time.
    SharedFailure {
        /// Backends in service that fail.
        failing: u32,
        /// The backends of the tag.
        capacity: Capacity,
    },
    /// The backend has failed, and keeps its users until the fence command has succeeded.
    Unfenced(FenceStatus),
    /// The backend is being taken down.
    GoingDown,
    /// Health has taken it down.
    Down,
    /// Health has taken it down for this error, after the fence command has succeeded.
    Fenced(String),
    /// Health has taken it down, and does not bring it back though it is good, or nobody knows any more.
    ReturnBlocked(Obstacle),
    /// Health has taken it down, and it rejects the password or certificate of a check that another backend has passed.
    DownAndRejecting,
    /// Health has taken it down. It passes its checks, but would get no password, for this cause.
    DownAndUntrusted(String),
    /// Health has taken it down too often. It is good, and comes back if it stays so for this many seconds.
    HoldDown(u64),
    /// The backend is a standby that was down when its primaries failed. It is good, and stays down.
    StaleStandby,
    /// The backend is in slow start, at this percentage of its weight.
    SlowStart(u32),
    /// An operator has set its state, and has not released it.
    ManualOverride,
    /// The backend was taken down, and not by health.
    Disabled,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::OnlyReports => f.write_str("health_act is off"),
            Obstacle::Unchecked => f.write_str("there are no checks"),
            Obstacle::NotJoined => f.write_str("the ring is not complete yet"),
            Obstacle::Half(id) => write!(f, "proxy {id} is lost, and one of two moves nobody"),
            Obstacle::Mixed(id) => write!(f, "proxy {id} has no vote"),
            Obstacle::NoQuorum(have, need) => {
                write!(
                    f,
                    "only {have} heard, {need} must agree",
                    have = counted(have, "proxy")
                )
            }
            Obstacle::Other(id) => write!(f, "proxy {id} decides"),
            Obstacle::Standby(dispute) => dispute.fmt(f),
        }
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decision::InService => f.write_str("in service"),
            Decision::NotAccepting { gets_new_users } => {
                let users = match gets_new_users {
                    true => "still go there",
                    false => "go elsewhere",
                };
                write!(f, "not accepting: its sessions stay, new users {users}")
            }
            Decision::FailoverBlocked(why) => write!(f, "should be down: {why}"),
            Decision::Floor(Capacity { serving, needed, .. }) => write!(
                f,
                "should be down: {serving} serve, {needed} must (health_floor)"
            ),
            Decision::SharedFailure {
                failing,
capacity: Capacity { serving, needed, .. },
            } => write!(
                f,
                "should be down: {failing} of {serving} fail together, {needed} must serve (health_floor)"
            ),
            Decision::Unfenced(status) => write!(f, "not fenced: {status}"),
            Decision::GoingDown => f.write_str("being taken down"),
            Decision::Down => f.write_str("down by health"),
            Decision::Fenced(error) => write!(f, "down by health, and fenced: {error}"),
            Decision::ReturnBlocked(Obstacle::Unchecked) => f.write_str(
                "down by health, and no check concerns it any more: homing backend enable brings it back",
            ),
            Decision::ReturnBlocked(Obstacle::OnlyReports) => {
                f.write_str("down by health, and good: health_act is off, homing backend enable brings it back")
            }
            Decision::ReturnBlocked(why) => write!(f, "down by health, and good: {why}"),
            Decision::DownAndRejecting => {
                f.write_str("down by health, and rejects a check that another backend has passed")
            }
            Decision::DownAndUntrusted(why) => write!(f, "down by health, and not trusted: {why}"),
            Decision::HoldDown(seconds) => write!(
                f,
                "down by health, and good: it has failed again and again, and waits {seconds} s"
            ),
            Decision::StaleStandby => f.write_str(
                "down by health, and good: this standby is behind, and comes back with a primary",
            ),
            Decision::SlowStart(percent) => write!(f, "slow start at {percent} %"),
            Decision::ManualOverride => f.write_str("manual override"),
            Decision::Disabled => f.write_str("down by manual override"),
        }
    }
}

impl Decision {
    /// Whether the log is to say it after the other.
    pub(super) fn is_news_after(&self, before: Option<&Decision>) -> bool {
        let stays = |decision: &Decision| {
            matches!(
                decision,
                Decision::ReturnBlocked(_)
                    | Decision::StaleStandby
                    | Decision::DownAndRejecting
                    | Decision::DownAndUntrusted(_)
            )
        };
        before.is_none_or(|before| before.word() != self.word() || stays(self) != stays(before))
    }

    /// The level at which a change to this decision is logged.
    pub(super) fn log_level(&self) -> Level {
        match self {
            Decision::Floor(_)
            | Decision::NotAccepting { .. }
            | Decision::FailoverBlocked(_)
            | Decision::Unfenced(_)
            | Decision::GoingDown
            | Decision::StaleStandby
            | Decision::DownAndRejecting
            | Decision::DownAndUntrusted(_)
            | Decision::ReturnBlocked(_) => Level::Warning,
            Decision::Down
            | Decision::Fenced(_)
            | Decision::HoldDown(_)
            | Decision::SlowStart(_)
            | Decision::ManualOverride => Level::Info,
            // One line for all of them says it already.
            Decision::InService | Decision::Disabled | Decision::SharedFailure { .. } => {
                Level::Debug
            }
        }
    }

    /// The decision in one word, for metrics and scripts.
    pub fn word(&self) -> &'static str {
        match self {
            Decision::InService => "in-service",
            Decision::NotAccepting { .. } => "not-accepting",
            Decision::FailoverBlocked(_) => "kept",
            Decision::Floor(_) | Decision::SharedFailure { .. } => "floor",
            Decision::Unfenced(status) if status.is_failure() => "fence-failed",
            Decision::Unfenced(_) => "fence-pending",
            Decision::GoingDown => "falling",
            Decision::Down
            | Decision::Fenced(_)
            | Decision::ReturnBlocked(_)
            | Decision::DownAndRejecting
            | Decision::DownAndUntrusted(_)
            | Decision::HoldDown(_)
            | Decision::StaleStandby => "down",
            Decision::SlowStart(_) => "rising",
            Decision::ManualOverride => "held",
            Decision::Disabled => "down-by-hand",
        }
    }
}
