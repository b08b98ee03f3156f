//! The part of a login's time for which its backend is to blame.

use std::time::Duration;

use homing_core::Mono;
use homing_wire::identity::BackendService;

use super::state::Login;
use super::stopwatch::Stopwatch;

/// The time at one backend, with its queue and the pauses between tries. A wait for the ring, for a move or for the user
/// map does not count, and neither does the time at an earlier backend.
#[derive(Default)]
pub(super) struct BackendTime {
    backend: Option<BackendService>,
    stopwatch: Stopwatch,
}

impl Login {
    /// Starts, stops or resets the stopwatch. The call must follow each handler.
    pub fn update_backend_time(&mut self, now: Mono) {
        let backend = self.session.backend();
        if backend != self.backend_time.backend {
            self.backend_time = BackendTime {
                backend,
                stopwatch: Stopwatch::default(),
            };
        }
        let is_placed = backend.is_some() && self.undecided.is_none();
        self.backend_time.stopwatch.set_running(is_placed, now);
    }

    /// How much of the time that the login has `waited` it has spent at its present backend.
    pub(super) fn time_at_backend(&self, waited: Duration, now: Mono) -> Duration {
        waited.min(self.backend_time.stopwatch.elapsed(now))
    }
}
