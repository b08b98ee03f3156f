//! A login's turn at its backend. Its dialogue counts as connecting while it waits, so it follows a move.

use std::sync::Arc;

use homing_core::Mono;
use homing_mail::session::{Destination, Session};

use crate::limits::absence::Absence;
use crate::limits::backend_turns::{BackendTurn, Contact, TurnState};
use crate::limits::greetings::Ungreeted;
use crate::messages::ThreadCommand;
use crate::thread::context::SessionContext;
use crate::token::Token;

/// Whether a login may connect to its backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BackendAdmission {
    /// The login may connect, and has not had to wait.
    AtOnce,
    /// The login may connect, after a wait.
    AfterWait,
    /// The login waits. `is_first`: no wait of this login has ended with its turn before.
    Waits { is_first: bool },
    /// The login waits, since the backend is absent.
    Parked,
}

/// Where a login stands with `mail_backend_max_logins`.
#[derive(Default)]
pub(super) struct BackendQueue {
    turn: Option<BackendTurn>,
    /// Where the login goes when its turn has come. `None`: it has not had to wait.
    waits_for: Option<Destination>,
    /// When the login first asked. It keeps that rank after a move, a failed try, or a wait for the password check.
    since: Option<u64>,
    /// The login has waited, and its turn has come once.
    has_had_turn: bool,
}

impl BackendQueue {
    /// Asks for the turn at `place`. If the login has to wait, `client` is woken for it.
    pub fn ask(
        &mut self,
        place: Destination,
        client: Token,
        context: &SessionContext<'_>,
    ) -> BackendAdmission {
        let turn = self.turn.get_or_insert_with(|| {
            let turns = &context.link.proxy.backend_turns;
            let first_asked = *self.since.get_or_insert(context.now.0);
            BackendTurn::take(turns, place.address, first_asked, context.now, || {
                let mailbox = Arc::clone(&context.link.commands);
                Box::new(move || mailbox.send(ThreadCommand::Wake(client)))
            })
        });
        let state = turn.poll(context.now);
        if state != TurnState::Running {
            self.waits_for = Some(place);
            let is_first = !self.has_had_turn;
            return match state {
                TurnState::Parked => BackendAdmission::Parked,
                _ => BackendAdmission::Waits { is_first },
            };
        }
        if self.waits_for.take().is_none() {
            return BackendAdmission::AtOnce;
        }
        self.has_had_turn = true;
        BackendAdmission::AfterWait
    }

    /// The backend for whose turn `session` waits.
    pub fn waits_for(&self, session: &Session) -> Option<Destination> {
        self.waits_for.filter(|_| session.is_connecting())
    }

    /// The backend's absence when the login asked for its present turn.
    pub fn absence(&self) -> Option<Absence> {
        self.turn.as_ref()?.absence()
    }

    /// Tells the other logins of the backend what this one has met there.
    pub fn note(&mut self, contact: Contact) {
        if let Some(turn) = &mut self.turn {
            turn.note(contact);
        }
    }

    /// The backend's kernel has accepted the login's connection.
    pub fn note_connected(&mut self, now: Mono) {
        if let Some(turn) = &mut self.turn {
            turn.note_connected(now);
        }
    }

    /// What has become of that connection, while it has no greeting.
    pub fn ungreeted(&self, now: Mono) -> Option<Ungreeted> {
        Some(self.turn.as_ref()?.ungreeted(now))
    }

    /// The login has left its backend, or that backend's queue.
    pub fn leave(&mut self) {
        self.turn = None;
    }

    /// Gives up the turn, unless `session` is at the backend or waits for it.
    pub fn return_turn(&mut self, session: &Session) {
        if !session.needs_turn() {
            *self = BackendQueue::default();
        } else if !session.is_at_backend() {
            self.turn = None;
            self.waits_for = None;
        }
    }
}
