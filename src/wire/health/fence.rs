//! The lines by which proxies share the work of the fence command (docs/protocol/health.md, the fence command).

use super::{Fields, HealthError, address, cut, proxy, push, text};
use crate::identity::BackendId;
use crate::ip_text::parse_lenient;
use crate::ring::MemberId;

/// Which proxy may run the fence command. A tier has one such lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FenceLock {
    /// Counts up with each change. Of two equal versions that of the higher proxy wins.
    pub version: u64,
    /// The proxy that has taken or released the lock.
    pub by: MemberId,
    /// The backend that is being fenced; `None`: the lock is free.
    pub backend: Option<BackendId>,
    /// The time limit of the holder's command.
    pub limit_seconds: u32,
}

/// How an attempt to fence a backend has ended. Of two simultaneous outcomes the greater one wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FenceOutcome {
    /// The command has failed, for this reason.
    Failed(String),
    /// The command has succeeded.
    Succeeded,
    /// An operator has said that the backend cannot write any more.
    Overruled,
}

/// The latest attempt to fence a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceResult {
    /// The backend.
    pub backend: BackendId,
    /// The version of the backend's mark. It tells this failure of the backend from earlier ones.
    pub mark_version: u64,
    /// The number of the attempt, from 1.
    pub attempt: u32,
    /// The proxy that has made the attempt.
    pub by: MemberId,
    /// How the fence command has ended.
    pub outcome: FenceOutcome,
}

impl FenceOutcome {
    /// A failure, with as much of the reason as a line carries.
    pub fn failed(reason: &str) -> FenceOutcome {
        FenceOutcome::Failed(cut(reason).to_owned())
    }
}

impl FenceLock {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"FENCE-LOCK");
        push(self.version, out);
        proxy(self.by, out);
        match self.backend {
            Some(backend) => address(backend.wire_form(), out),
            None => text("", out),
        }
        push(self.limit_seconds.into(), out);
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<FenceLock, HealthError> {
        let version = fields.number()?;
        let by = fields.proxy()?;
        let backend = match fields.text()?.as_str() {
            "" => None,
            backend => Some(parse_lenient(backend).ok_or_else(|| fields.wrong())?),
        };
        Ok(FenceLock {
            version,
            by,
            backend: backend.map(BackendId::new),
            limit_seconds: fields.short()?,
        })
    }
}

impl FenceResult {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"FENCE-RESULT");
        address(self.backend.wire_form(), out);
        push(self.mark_version, out);
        push(self.attempt.into(), out);
        proxy(self.by, out);
        match &self.outcome {
            FenceOutcome::Failed(reason) => {
                text("failed", out);
                text(cut(reason), out);
            }
            FenceOutcome::Succeeded => text("succeeded", out),
            FenceOutcome::Overruled => text("overruled", out),
        }
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<FenceResult, HealthError> {
        Ok(FenceResult {
            backend: BackendId::new(fields.address()?),
            mark_version: fields.number()?,
            attempt: fields.short()?,
            by: fields.proxy()?,
            outcome: match fields.text()?.as_str() {
                "failed" => FenceOutcome::failed(&fields.text()?),
                "succeeded" => FenceOutcome::Succeeded,
                "overruled" => FenceOutcome::Overruled,
                _ => return Err(fields.wrong()),
            },
        })
    }
}

/// Why a failed backend may come back by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DelayReason {
    /// The host refuses connections, as while its mail server restarts.
    Restart,
    /// The backend has not passed since a shared failure, as while it boots after a power cut.
    SharedFailure,
}

/// The time that a failed backend still has before the fence command. Delays are ordered by that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FenceDelay {
    /// 0: only the result of a probe is still awaited.
    pub seconds: u32,
    /// Why the backend gets that time.
    pub reason: DelayReason,
}

impl FenceDelay {
    pub(super) fn write(delay: Option<FenceDelay>, out: &mut Vec<u8>) {
        let word = match delay.map(|delay| delay.reason) {
            None => "none",
            Some(DelayReason::Restart) => "restart",
            Some(DelayReason::SharedFailure) => "shared",
        };
        text(word, out);
        push(delay.map_or(0, |delay| delay.seconds.into()), out);
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Option<FenceDelay>, HealthError> {
        let reason = match fields.next()? {
            b"none" => None,
            b"restart" => Some(DelayReason::Restart),
            b"shared" => Some(DelayReason::SharedFailure),
            _ => return Err(fields.wrong()),
        };
        let seconds = fields.short()?;
        Ok(reason.map(|reason| FenceDelay { seconds, reason }))
    }
}
