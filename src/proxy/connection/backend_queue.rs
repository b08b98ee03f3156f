//! A login's turn at its backend. Its session counts as connecting while it waits: it follows a move, and is not evicted.

use std::sync::Arc;

use homing_mail::log::BackendFailureKind;
use homing_mail::session::Destination;

use super::{Conn, Login, SessionContext, Stage, since};
use crate::limits::backend_turns::BackendTurn;
use crate::worker::link::ThreadCommand;

/// Where a login stands with `mail_backend_max_logins`.
#[derive(Default)]
pub(super) struct BackendQueue {
    turn: Option<BackendTurn>,
    /// Where it goes when its turn has come. `None`: it has not had to wait.
    waits_for: Option<Destination>,
    /// When it first asked. It keeps that rank after a move, a failed try, or a wait for the password check.
    since: Option<u64>,
    /// It has waited, and its turn has come once.
    has_had_turn: bool,
}

impl BackendQueue {
    /// The login has left its backend, or that backend's queue.
    pub fn leave(&mut self) {
        self.turn = None;
    }
}

impl Conn {
    /// Whether the login may connect to `place` now. If not, [`Conn::leave_backend_queue`] does so later.
    pub(super) fn may_dial(&mut self, place: Destination, context: &SessionContext<'_>) -> bool {
        let key = self.key();
        let Stage::Login(login) = &mut self.stage else {
            return false;
        };
        let queue = &mut login.queue;
        if queue.turn.is_none() {
            let turns = &context.link.registry.backend_turns;
            let first_asked = *queue.since.get_or_insert(context.now.0);
            queue.turn = BackendTurn::take(turns, place.address, first_asked, || {
                let mailbox = Arc::clone(&context.link.commands);
                Box::new(move || mailbox.send(ThreadCommand::Wake(key)))
            });
        }
        if queue.turn.as_mut().is_some_and(BackendTurn::is_waiting) {
            queue.waits_for = Some(place);
            // Other logins of its address may be for other backends. A second time it would lose each turn for the other.
            if !queue.has_had_turn {
                login.step_aside();
            }
            return false;
        }
        if queue.waits_for.take().is_none() {
            return true;
        }
        queue.has_had_turn = true;
        login.session.leave_queue(since(context.now));
        login.has_turn(key, context)
    }

    /// Connects a login whose turn has come.
    pub(super) fn leave_backend_queue(&mut self, context: &mut SessionContext<'_>) {
        if let Stage::Login(login) = &self.stage
            && let Some(place) = login.queued_for()
        {
            self.dial(place, context);
        }
    }

    /// Whether it is a login that waits for its turn at a backend.
    pub fn is_in_backend_queue(&self) -> bool {
        matches!(&self.stage, Stage::Login(login) if login.queued_for().is_some())
    }
}

impl Login {
    fn queued_for(&self) -> Option<Destination> {
        let waits_for = self.queue.waits_for;
        waits_for.filter(|_| self.session.is_connecting())
    }

    /// Fails a login whose time is over while it waits for its turn.
    pub(super) fn expire_in_backend_queue(&mut self, context: &SessionContext<'_>) {
        let now = since(context.now);
        if self.queued_for().is_some() && self.session.deadline().is_some_and(|it| now >= it) {
            let limit = context.link.registry.backend_turns.limit();
            let why = format!(
                "timed out in the queue for this backend: it is too slow for mail_backend_max_logins = {limit}"
            );
            self.session.fail(&why, BackendFailureKind::Other, now);
        }
    }

    /// Gives up the turn at the backend, unless the session is there or waits for it.
    pub(super) fn return_backend_turn(&mut self) {
        if !self.session.needs_turn() {
            self.queue = BackendQueue::default();
        } else if !self.session.is_at_backend() {
            (self.queue.turn, self.queue.waits_for) = (None, None);
        }
    }
}
