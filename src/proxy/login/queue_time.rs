//! The time that a login spends in the proxy's queues, for `homing_mail_login_queue_seconds`.

use std::mem::take;
use std::time::Duration;

use homing_core::Mono;
use homing_mail::login_slots::WaitsFor;

use super::state::Login;
use crate::sockets::buffers::Side;

/// A stopwatch that runs while the login is in any queue, so that waits which overlap count once.
#[derive(Default)]
pub(super) struct QueueTime {
    total: Duration,
    running_since: Option<Mono>,
}

impl QueueTime {
    fn stop(&mut self, now: Mono) {
        if let Some(since) = self.running_since.take() {
            self.total += now.duration_since(since);
        }
    }

    /// The time so far. The connection's next login begins at zero.
    pub fn take(&mut self, now: Mono) -> Duration {
        self.stop(now);
        take(&mut self.total)
    }
}

impl Login {
    /// The client has waited for its greeting since it `arrived`.
    pub fn queued_since(&mut self, arrived: Mono) {
        self.queue_time.running_since = Some(arrived);
    }

    /// Starts or stops the stopwatch. It must follow each handler.
    pub fn update_queue_time(&mut self, now: Mono) {
        if self.is_in_any_queue() {
            self.queue_time.running_since.get_or_insert(now);
        } else {
            self.queue_time.stop(now);
        }
    }

    /// A penalty for wrong passwords is no queue: it is intended, and anybody can cause it.
    fn is_in_any_queue(&self) -> bool {
        if self.password.waits_for_turn() {
            return self.waits_for() != WaitsFor::Penalty;
        }
        self.is_queued(Side::Client)
            || self.is_queued(Side::Backend)
            || self.undecided.is_some()
            || self.is_set_aside()
    }
}
