//! Carries out what [`homing_core::health`] has decided.

use super::Worker;
use crate::messages::ring;
use homing_core::health::Step;
use homing_core::ring::{Level, Request, Ticket, TierCommand};
use homing_core::say;
use homing_os::clock;
use homing_wire::words::first_few;

impl Worker {
    /// Carries out a step. Waits for nothing: results arrive as messages, or show in the list of backends.
    pub(super) fn carry_out(&mut self, step: Step) {
        match step {
            Step::Say(level, text) => self.log_decision(level, &text),
            Step::Ask(request) => {
                tracing::info!("health orders {}", in_words(&request));
                self.ask_ring(request);
            }
            Step::Withdraw(backend) => self.ask_ring(Request::Withdraw(backend)),
            Step::RunFence {
                backend,
                until,
                is_relapse,
            } => self.run_fence_command(backend, until, is_relapse),
            Step::Fenced { backend, began } => {
                self.setup.mail.fenced_backends.record(backend, began)
            }
            Step::Recovered(backend) => self.setup.user_table.outcomes.forget_failures(backend),
            Step::KillFence => self.kill_fence_command(),
        }
    }

    fn log_decision(&mut self, level: Level, text: &str) {
        // What concerns all backends is not lost among what is said of each.
        let (limit, cause) = match level {
            Level::Error => (&mut self.log_of_all, "outage"),
            _ => (&mut self.log, "health"),
        };
        self.setup
            .ring_history
            .lock()
            .say(level, cause, text, clock::real(), self.now);
        if let Some(more) = limit.allow(self.now) {
            say!(level, text, more);
        }
    }

    pub(super) fn ask_ring(&mut self, request: Request) {
        let ticket = Ticket(self.ticket);
        self.ticket += 1;
        if let Request::ResetUsers {
            backend: Some(backend),
            ..
        } = request
        {
            self.flushes.insert(ticket, backend);
        }
        self.setup
            .ring
            .send(ring::Message::Request(ticket, request));
    }
}

/// A request as an operator would type it.
fn in_words(request: &Request) -> String {
    match request {
        Request::Command(TierCommand::Down(backend)) => format!("down {backend}"),
        Request::Command(TierCommand::Up(backend)) => format!("up {backend}"),
        Request::Command(TierCommand::UpdateBackend {
            backend,
            weight: Some(weight),
            ..
        }) => format!("update {backend} {weight}"),
        Request::ResetUsers {
            backend: Some(backend),
            ..
        } => format!("flush {backend}"),
        Request::Command(
            TierCommand::SetBackend { backend, .. } | TierCommand::AddNamed { backend, .. },
        ) => format!("add {backend}"),
        Request::Command(TierCommand::Discover { names, .. }) => {
            format!("add {}", first_few(names, " "))
        }
        other => format!("{other:?}"),
    }
}
