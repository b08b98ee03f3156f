//! What was decided about a backend, and its words in the log and in `homing health`.

use std::fmt;

use super::FenceStatus;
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
    /// A proxy of the ring is no Homing, or has no vote.
    Mixed(MemberId),
    /// This many proxies' votes count here, and this many are needed.
    NoQuorum(u32, u32),
    /// Another proxy decides.
    Other(MemberId),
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
    Kept(Obstacle),
    /// The backend should be taken down, but too few of its tag would be left.
    Floor {
        /// Backends of the tag that are in service.
        serving: u32,
        /// The number of backends that must be left.
        needed: u32,
    },
    /// The backend should be taken down, but too many of its tag fail at about the same time.
    Together {
        /// Backends in service that fail.
        failing: u32,
        /// Backends of the tag that are in service.
        serving: u32,
        /// The number of backends that must be left.
        needed: u32,
    },
    /// The backend has failed, and keeps its users until the fence command has succeeded.
    Unfenced(FenceStatus),
    /// The backend is being taken down.
    Falling,
    /// Health has taken it down.
    Down,
    /// Health has taken it down, and does not bring it back though it is good, or nobody knows any more.
    Stays(Obstacle),
    /// Health has taken it down too often. It is good, and comes back if it stays so for this many seconds.
    Waits(u64),
    /// The backend is a standby that was down when its primaries failed. It is good, and stays down.
    Behind,
    /// The backend is in slow start, at this percentage of its weight.
    Rising(u32),
    /// An operator has set its state, and has not released it.
    Held,
    /// The backend was taken down, and not by health.
    DownByHand,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::OnlyReports => f.write_str("health_act is off"),
            Obstacle::Unchecked => f.write_str("there are no checks"),
            Obstacle::NotJoined => f.write_str("the ring is not complete yet"),
            Obstacle::Mixed(id) => write!(f, "proxy {id} has no vote"),
            Obstacle::NoQuorum(have, need) => {
                write!(
                    f,
                    "only {have} heard, {need} must agree",
                    have = counted(have, "proxy")
                )
            }
            Obstacle::Other(id) => write!(f, "proxy {id} decides"),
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
            Decision::Kept(why) => write!(f, "should be down: {why}"),
            Decision::Floor { serving, needed } => write!(
                f,
                "should be down: {serving} serve, {needed} must (health_floor)"
            ),
            Decision::Together {
                failing,
                serving,
                needed,
            } => write!(
                f,
                "should be down: {failing} of {serving} fail together, {needed} must serve (health_floor)"
            ),
            Decision::Unfenced(status) => write!(f, "not fenced: {status}"),
            Decision::Falling => f.write_str("being taken down"),
            Decision::Down => f.write_str("down by health"),
            Decision::Stays(Obstacle::Unchecked) => f.write_str(
                "down by health, and no check concerns it any more: homing backend enable brings it back",
            ),
            Decision::Stays(Obstacle::OnlyReports) => {
                f.write_str("down by health, and good: health_act is off, homing backend enable brings it back")
            }
            Decision::Stays(why) => write!(f, "down by health, and good: {why}"),
            Decision::Waits(seconds) => write!(
                f,
                "down by health, and good: it has failed again and again, and waits {seconds} s"
            ),
            Decision::Behind => f.write_str(
                "down by health, and good: this standby is behind, and comes back with a primary",
            ),
            Decision::Rising(percent) => write!(f, "slow start at {percent} %"),
            Decision::Held => f.write_str("manual override"),
            Decision::DownByHand => f.write_str("down by manual override"),
        }
    }
}

impl Decision {
    /// Whether the log is to say it after the other.
    pub(super) fn is_news_after(&self, before: Option<&Decision>) -> bool {
        let stays = |it: &Decision| matches!(it, Decision::Stays(_) | Decision::Behind);
        before.is_none_or(|before| before.word() != self.word() || stays(self) != stays(before))
    }

    /// The decision in one word, for metrics and scripts.
    pub fn word(&self) -> &'static str {
        match self {
            Decision::InService => "in-service",
            Decision::NotAccepting { .. } => "not-accepting",
            Decision::Kept(_) => "kept",
            Decision::Floor { .. } | Decision::Together { .. } => "floor",
            Decision::Unfenced(status) if status.is_failure() => "fence-failed",
            Decision::Unfenced(_) => "fence-pending",
            Decision::Falling => "falling",
            Decision::Down | Decision::Stays(_) | Decision::Waits(_) | Decision::Behind => "down",
            Decision::Rising(_) => "rising",
            Decision::Held => "held",
            Decision::DownByHand => "down-by-hand",
        }
    }
}
