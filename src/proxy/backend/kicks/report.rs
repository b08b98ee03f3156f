//! What the log and the metrics say of kicks at backends.

use std::fmt::Display;

use homing_core::log_limit::{LogLimit, left_out};
use homing_mail::shown;
use homing_os::clock;
use homing_os::metrics::Counter;
use homing_wire::identity::BackendId;
use homing_wire::words::counted;

static KICKS: Counter = Counter::new(
    "homing_backend_kicks",
    "Users that were kicked at a backend through its doveadm port.",
);
static FAILURES: Counter = Counter::new(
    "homing_backend_kick_failures",
    "Users whose old processes may still run at a backend, and returning backends whose doveadm has failed.",
);

/// What an old process can do, for the log.
pub(super) const RISK: &str = "can damage mailboxes that other backends have open";

/// Logs and counts the outcomes at one backend. A backend's flood of lines does not hide those of another.
pub(super) struct KickReport {
    backend: BackendId,
    successes: LogLimit,
    failures: LogLimit,
}

impl KickReport {
    /// Makes scrapes show the counters before their first event.
    pub fn publish_metrics() {
        KICKS.publish();
        FAILURES.publish();
    }

    pub fn new(backend: BackendId) -> KickReport {
        KickReport {
            backend,
            successes: LogLimit::default(),
            failures: LogLimit::default(),
        }
    }

    /// A user's first kick is sent.
    pub fn kick_sent(&self) {
        KICKS.add(1);
    }

    /// A leaving user needs no more waiting: `outcome` says why.
    pub fn user_settled(&mut self, mailbox: &[u8], outcome: &str) {
        if let Some(more) = self.successes.allow(clock::mono()) {
            let user = shown(mailbox);
            let more = left_out(more);
            tracing::info!("backend {}: user <{user}> {outcome}{more}", self.backend);
        }
    }

    /// Nobody waits for a user's processes any longer, though they may still run.
    pub fn user_failed(&mut self, mailbox: &[u8], why: &dyn Display) {
        FAILURES.add(1);
        if let Some(more) = self.failures.allow(clock::mono()) {
            tracing::warn!(
                "backend {}: processes of user <{}> may still run there and damage the mailbox: {why}{}",
                self.backend,
                shown(mailbox),
                left_out(more)
            );
        }
    }

    /// The backend has no process of a user who lives elsewhere, or only those of `remaining` users.
    pub fn sweep_ended(&self, kicked: usize, remaining: usize) {
        let backend = self.backend;
        let kicked = counted(kicked, "user");
        if remaining == 0 {
            tracing::info!(
                "backend {backend}: doveadm has kicked {kicked} in this check, and lists no user who lives elsewhere"
            );
            return;
        }
        FAILURES.add(remaining as u64);
        tracing::warn!(
            "backend {backend}: doveadm has kicked {kicked} in this check, and still lists {} of other backends: \
             their processes {RISK}; end them at the backend",
            counted(remaining, "user")
        );
    }

    /// The users of a returning backend cannot be listed or kicked now.
    pub fn return_failed(&self, why: &dyn Display) {
        FAILURES.add(1);
        tracing::warn!(
            "backend {} returns unchecked, and old processes there {RISK}: {why}; Homing tries again",
            self.backend
        );
    }
}
