//! The time that a login spends in the proxy's queues, for `homing_mail_login_queue_seconds`.

use homing_core::Mono;
use homing_mail::login_slots::WaitsFor;

use super::state::Login;
use crate::sockets::buffers::Side;

impl Login {
    /// The client has waited for its greeting since it `arrived`.
    pub fn queued_since(&mut self, arrived: Mono) {
        self.queue_time.set_running(true, arrived);
    }

    /// Starts or stops the stopwatch. It must follow each handler.
    pub fn update_queue_time(&mut self, now: Mono) {
        self.queue_time.set_running(self.is_in_any_queue(), now);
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
