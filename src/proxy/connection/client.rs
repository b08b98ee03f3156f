//! What a client says before its login, and its turn at the password check.

use std::sync::Arc;
use std::time::Duration;

use homing_mail::Secret;
use homing_mail::check::Request;
use homing_net::TlsError;

use super::handshake::{Handshake, HandshakeFailure};
use super::{Conn, Login, SessionContext, Side, Stage, since};
use crate::auth::penalties::{PasswordTurn, TurnAnswer};
use crate::worker::link::ThreadCommand;

impl Conn {
    /// The client has sent something, and this is what TLS has made of it.
    pub(super) fn client_says(
        &mut self,
        opened: Result<Secret, TlsError>,
        context: &mut SessionContext<'_>,
    ) {
        let key = self.key();
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        match opened {
            Ok(plain) if plain.is_empty() => {}
            // The answer to a challenge may be the proof.
            Ok(plain) if login.session.is_challenged() && !login.has_turn(key, context) => {
                login.answer = Some(plain);
            }
            Ok(plain) => self.feed_session(&plain, context),
            Err(why) => {
                self.handshake_failed(&why.into(), context);
                self.client_lost(context);
            }
        }
    }

    fn feed_session(&mut self, plain: &[u8], context: &SessionContext<'_>) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        let proxy = login.session.origin().client.ip();
        login.session.from_client(plain, since(context.now));
        let client = login.session.origin().client.ip();
        // A proxy has named its client, who is turned away as if nobody stood between.
        if client != proxy && context.link.is_banned(client) {
            self.stage = Stage::Over;
        }
    }

    /// Lets a login go on that has waited for its turn, if that has come.
    pub(super) fn ask_for_turn(&mut self, context: &mut SessionContext<'_>) {
        let key = self.key();
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        if !login.waits_for_turn() || !login.has_turn(key, context) {
            return;
        }
        if let Some(request) = login.held_request.take() {
            login.session.leave_queue(since(context.now));
            return self.authenticate(request, context);
        }
        match login.answer.take() {
            Some(answer) => self.feed_session(&answer, context),
            None => login.session.release(since(context.now)),
        }
    }

    /// The client has gone.
    pub(super) fn client_lost(&mut self, context: &mut SessionContext<'_>) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        let handshake = login.handshakes[Side::Client as usize].take();
        login.session.client_lost(since(context.now));
        // Some clients close without an alert if they dislike the certificate.
        if handshake.is_some() && login.offered.is_some() {
            self.handshake_failed(&HandshakeFailure::Closed, context);
        }
        if handshake.as_ref().is_some_and(Handshake::awaits_hello) {
            self.end_before_tls(context);
        }
    }
}

impl Login {
    pub(super) fn waits_for_turn(&self) -> bool {
        let password = self.password.as_ref();
        password.is_some_and(|(_, turn)| turn.is_waiting())
    }

    /// Whether the password may be checked now. If not, the session is held, and connection `key` is woken for its turn.
    pub(super) fn has_turn(&mut self, key: usize, context: &SessionContext<'_>) -> bool {
        let session = &mut self.session;
        let Some(credentials) = session.credentials() else {
            return true;
        };
        // The turn of a refused login is not that of the next one, which may have come in the same packet.
        self.password
            .take_if(|(attempt, _)| *attempt != session.attempts());
        let (_, turn) = self.password.get_or_insert_with(|| {
            let client = session.origin().client.ip();
            (
                session.attempts(),
                context
                    .link
                    .penalties
                    .check(client, credentials, session.names()),
            )
        });
        let answer = ask(turn, key, context);
        if let TurnAnswer::Waits { is_penalty } = answer
            && self.held_request.is_none()
        {
            session.hold(is_penalty, since(context.now));
        }
        answer == TurnAnswer::Granted
    }

    /// Whether a request may go to the auth service now. An answer may name its user and prove the password at once.
    pub(super) fn may_answer(
        &mut self,
        request: &Request,
        key: usize,
        context: &SessionContext<'_>,
    ) -> bool {
        let (Request::Answer(message), Some(credentials), Some((_, turn))) =
            (request, self.session.credentials(), &mut self.password)
        else {
            return true;
        };
        let names = self.session.names();
        turn.read_name(credentials.mechanism, message, names, since(context.now));
        ask(turn, key, context) == TurnAnswer::Granted
    }

    /// The password stays here for now, so other logins of the address go first.
    pub(super) fn step_aside(&mut self) {
        self.password.iter_mut().for_each(|(_, it)| it.leave());
    }

    /// Ends a login whose unanswered challenge keeps the other logins of its address out.
    pub(super) fn end_if_in_the_way(&mut self, now: Duration) {
        let mut turn = self.password.iter();
        if self.session.is_challenged() && turn.any(|(_, it)| it.is_in_the_way(now)) {
            self.session.dismiss(now);
        }
    }

    /// Gives up the turns that the session does not need now.
    pub(super) fn return_turns(&mut self, now: Duration) {
        self.return_backend_turn();
        if !self.session.waits_for_backend() {
            self.turn.end();
        }
        if !self.waits_for_placement() {
            self.asked = None;
        }
        match &mut self.password {
            _ if !self.session.needs_turn() => (self.password, self.answer) = (None, None),
            Some((_, turn)) if self.session.is_challenged() => turn.challenged(now),
            Some((_, turn)) => turn.yield_if_overdue(now),
            None => {}
        }
    }
}

/// Connection `key` is woken for its turn.
fn ask(turn: &mut PasswordTurn, key: usize, context: &SessionContext<'_>) -> TurnAnswer {
    turn.ask(since(context.now), || {
        let mailbox = Arc::clone(&context.link.commands);
        Box::new(move || mailbox.send(ThreadCommand::Wake(key)))
    })
}
