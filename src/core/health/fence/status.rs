//! Why a failed backend is not fenced yet, in the words that an operator is shown.

use std::fmt;

use crate::health::Obstacle;
use crate::words::counted;
use homing_wire::ring::MemberId;

/// The state of a backend that must be fenced before its users move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FenceStatus {
    /// The command has not run yet.
    Waiting,
    /// The first attempt runs at this proxy.
    Running(MemberId),
    /// The command has failed. This stays while it is repeated.
    Failed {
        /// How often the command has run.
        attempts: u32,
        /// Where the command has failed last.
        at: MemberId,
        /// The exit status and the output, or why it could not run.
        reason: String,
    },
    /// None of the proxies that have the command is heard.
    NoProxy,
    /// Health can change nothing at present.
    Blocked(Obstacle),
}

impl FenceStatus {
    /// Whether an operator may have to act.
    pub fn is_failure(&self) -> bool {
        !matches!(self, FenceStatus::Waiting | FenceStatus::Running(_))
    }
}

impl fmt::Display for FenceStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FenceStatus::Waiting => f.write_str("the fence command is about to run"),
            FenceStatus::Running(at) => write!(f, "the fence command runs at {at}"),
            FenceStatus::Failed {
                attempts,
                at,
                reason,
            } => write!(
                f,
                "the fence command has failed {}, last at {at}: {reason}",
                counted(attempts, "time")
            ),
            FenceStatus::NoProxy => f.write_str("no proxy with health_fence_command is heard"),
            FenceStatus::Blocked(obstacle) => write!(f, "the fence command cannot run: {obstacle}"),
        }
    }
}
