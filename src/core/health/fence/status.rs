//! Why a failed backend is not fenced yet, in the words that an operator is shown.

use std::fmt;

use crate::health::Obstacle;
use crate::words::counted;
use homing_wire::health::{DelayReason, FenceDelay};
use homing_wire::ring::MemberId;

/// The state of a backend that must be fenced before its users move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FenceStatus {
    /// The command has not run yet.
    Waiting,
    /// The backend may come back by itself.
    Delayed(FenceDelay),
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
        !matches!(
            self,
            FenceStatus::Waiting | FenceStatus::Delayed(_) | FenceStatus::Running(_)
        )
    }

    /// Whether the state may last for minutes, unless an operator overrules the command.
    pub fn is_lasting(&self) -> bool {
        match self {
            FenceStatus::Delayed(delay) => delay.reason == DelayReason::SharedFailure,
            _ => self.is_failure(),
        }
    }
}

impl fmt::Display for FenceStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FenceStatus::Waiting => f.write_str("the fence command is about to run"),
            FenceStatus::Delayed(FenceDelay { seconds, reason }) => {
                let reason = match reason {
                    DelayReason::Restart => "it refuses connections and may be restarting",
                    DelayReason::SharedFailure => "it may be booting after a shared failure",
                };
                write!(f, "{reason}, so the fence command waits {seconds} s")
            }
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
