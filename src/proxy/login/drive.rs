//! Carries out the actions of a login's dialogue, and handles what its thread tells it.

use std::io;
use std::mem::take;
use std::ops::ControlFlow::{self, Break, Continue};

use homing_dial::backend::FENCED;
use homing_mail::Secret;
use homing_mail::check::{Request, Verdict};
use homing_mail::log::{BackendFailureKind, elements};
use homing_mail::session::Action;
use homing_os::driver::Driver;
use homing_os::tcp;
use homing_tls::Stream;

use super::handshake::{Handshake, HandshakeFailure};
use super::password::Resumed;
use super::state::{Login, LoginEnd};
use crate::metrics::counts::TurnedAway;
use crate::relay::{AcceptedLogin, IdWatch};
use crate::sockets::buffers::Side;
use crate::thread::auth_checks::Ticket;
use crate::thread::context::SessionContext;

impl Login {
    /// Does all that is possible now. Every handler ends with it, and a wake-up needs nothing else.
    pub fn drive(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        self.resume_after_turn(context)?;
        let was_undecided = self.undecided.is_some();
        // First, since a dialogue that has given up lets go of its claim.
        self.carry_out(context)?;
        if was_undecided || self.is_in_backend_queue() {
            self.ask_placement_again(context);
            if let Some(place) = self
                .queue
                .waits_for(&self.session)
                .filter(|_| self.undecided.is_none())
            {
                self.connect(place, context);
            }
            self.carry_out(context)?;
        }
        self.release_unneeded(context);
        self.report_wait(context);
        Continue(())
    }

    /// Plain text or TLS records have come from a side whose handshake, if any, is complete.
    pub fn received(
        &mut self,
        side: Side,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        match side {
            Side::Client => {
                self.received += context.io.received().len();
                let opened = self.client.stream.open(context.io);
                self.read_client(opened, context)?;
            }
            Side::Backend => self.read_backend(None, context),
        }
        self.drive(context)
    }

    /// One side has closed its sending side, or its connection has failed with `error`.
    pub fn ended(
        &mut self,
        side: Side,
        error: Option<&io::Error>,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        match side {
            Side::Client => {
                let may_read = self.client.note_end(error, context.io);
                match may_read && !self.is_handshaking(Side::Client) {
                    true => self.session.client_finished(context.time()),
                    false => self.client_lost(context)?,
                }
            }
            Side::Backend => self.backend_ended(error, context),
        }
        self.drive(context)
    }

    /// Handles the expiry of the login's timer. The waits that the dialogue does not know of end first, so that the log
    /// names the cause.
    pub fn tick(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        // A failover sends no kick for a user who is not in the table yet.
        if self.session.is_parked() && self.is_misplaced(context) {
            return self.follow_user(context);
        }
        self.record_wait(context);
        let now = context.time();
        let is_overdue = self
            .session
            .deadline()
            .is_some_and(|deadline| now >= deadline);
        if is_overdue && self.is_in_backend_queue() && !self.session.is_parked() {
            let limit = context.link.proxy.backend_turns.limit();
            let why = format!(
                "timed out in the queue for this backend: it is too slow for mail_backend_max_logins = {limit}"
            );
            self.session.fail(&why, BackendFailureKind::Other, now);
        } else if is_overdue && let Some(gate) = self.search.pending_gate(&self.session) {
            let failure = gate.timeout_failure();
            self.session.refuse_home(failure, now);
        }
        self.session.tick(now);
        if self.backend.is_some() {
            self.password.give_way_if_ungreeted(&self.session, now);
            self.look_for_greeting(context);
        }
        if self.session.is_challenged() && self.password.is_in_the_way(now) {
            self.session.dismiss(now);
        }
        self.drive(context)
    }

    /// The auth service has answered a question of this connection.
    pub fn handle_verdict(
        &mut self,
        ticket: Ticket,
        verdict: Verdict,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        if !self.password.awaits(ticket) {
            return Continue(());
        }
        if matches!(verdict, Verdict::Accepted(_)) {
            self.record_grant(context);
        }
        self.password.apply_verdict(
            verdict,
            &mut self.session,
            &self.client.service,
            context.time(),
        );
        self.drive(context)
    }

    /// The lease has lapsed: nothing more may reach a backend.
    pub fn fence(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        if let Some(backend) = &self.backend {
            tcp::abort(context.io.fd(backend.sock));
        }
        match self.session.is_challenged() {
            true => self.session.dismiss(context.time()),
            false => self
                .session
                .fail(FENCED, BackendFailureKind::Placement, context.time()),
        }
        self.drive(context)
    }

    /// Ends the login, because the process ends. A client that waits for an answer gets a temporary failure.
    pub fn dismiss(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        self.session.dismiss(context.time());
        self.drive(context)
    }

    /// Ends the login, because its slot is needed for another client.
    pub fn evict(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        context.link.counts().turn_away(TurnedAway::Evicted);
        let name = self.client.service.policy.protocol.process_name();
        let who = elements(self.session.credentials(), self.session.origin());
        tracing::info!(
            "{name}: Login aborted: too many connections before their login (no_room): {who}"
        );
        Break(LoginEnd::Close)
    }

    /// Goes on with what has waited for the turn at the password check, if that has come.
    fn resume_after_turn(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        match self
            .password
            .resume(&mut self.session, self.client.token(), context)
        {
            None => {}
            Some(Resumed::Request(request)) => {
                self.session.leave_queue(context.time());
                self.password
                    .send(&request, &self.session, &self.client, context);
            }
            Some(Resumed::Answer(answer)) => self.feed_session(&answer, context)?,
            Some(Resumed::Dialogue) => self.session.release(context.time()),
        }
        Continue(())
    }

    fn carry_out(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        loop {
            // Counted before the answer is sent: a client that has the answer finds it in the counters.
            self.report_events(context);
            let handshake = self.handshakes[Side::Client as usize].as_deref();
            if !handshake.is_some_and(Handshake::awaits_hello) {
                if let Some(trace) = &mut self.trace {
                    trace.proxy_sent(
                        self.session.client_out(),
                        &context.link.proxy.traces,
                        context.now,
                    );
                }
                send(
                    &mut self.client.stream,
                    self.session.client_out(),
                    context.io,
                );
            }
            if let Some(backend) = &mut self.backend
                && let Some(output) = self.session.backend_out()
            {
                send(backend, output, context.io);
            }
            match self.session.next_action() {
                Some(action) => self.act(action, context)?,
                None => return Continue(()),
            }
        }
    }

    fn act(&mut self, action: Action, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        let begins = matches!(
            action,
            Action::Place(_) | Action::Authenticate(Request::Begin(..))
        );
        if begins && !self.has_password_turn(context) {
            return Continue(());
        }
        match action {
            // What came behind STARTTLS in one packet came in clear text: no client of good will does that.
            Action::ClientTls(behind) if !behind.is_empty() => {
                self.report_handshake_failure(&HandshakeFailure::ClearText, context);
                return Break(LoginEnd::Drop);
            }
            Action::ClientTls(_) => {
                self.handshakes[Side::Client as usize] = Some(Box::new(Handshake::of_client()))
            }
            Action::Authenticate(request) => {
                self.password
                    .send_in_turn(request, &self.session, &self.client, context)
            }
            Action::Place(_) => self.place(context),
            Action::Dial(place) => self.enter_at(place, context),
            Action::BackendTls => self.start_backend_tls(context),
            Action::HangUp => self.hang_up(context.io),
            Action::Claim(..) => self.backend_accepted(context),
            Action::Delay(_) => {
                let now = context.time();
                let delay = self
                    .password
                    .refused(self.session.asked().unwrap_or(now), now);
                self.session.delayed(delay, now);
            }
            Action::Relay(pipelined) => {
                let accepted = self.succeed(pipelined, context);
                return Break(accepted.map_or(LoginEnd::Close, LoginEnd::Accepted));
            }
            Action::Close => return Break(LoginEnd::Close),
        }
        Continue(())
    }

    /// Takes all that the relay needs out of the login. `None`: the backend is gone.
    fn succeed(
        &mut self,
        pipelined: Secret,
        context: &mut SessionContext<'_>,
    ) -> Option<Box<AcceptedLogin>> {
        self.record_wait_at_address(context);
        self.password.accepted(context.time());
        let hash = self.user_hash(context.placement);
        context
            .link
            .penalties
            .note_login(context.link.thread, self.client_ip(), hash);
        let entered = self
            .entered
            .take()
            .or_else(|| self.enter_session(context))?;
        let credentials = self.session.credentials()?;
        let typed = credentials.user.as_slice();
        let service = &self.client.service;
        let id_watch = match service.config.login_log_client {
            true => IdWatch::of(service.policy.protocol, self.session.client_details()),
            false => None,
        };
        Some(Box::new(AcceptedLogin {
            backend: self.backend.take()?.into_stream(),
            user: context.placement.user_of(&entered.live().about),
            entered,
            typed: (typed != credentials.mailbox()).then(|| typed.into()),
            mechanism: credentials.mechanism,
            local: self.session.origin().local.ip(),
            scanner: self.session.scanner(),
            id_watch,
            pipelined,
        }))
    }

    /// Gives up the turns and entries that the dialogue does not need now.
    fn release_unneeded(&mut self, context: &SessionContext<'_>) {
        self.queue.return_turn(&self.session);
        if !self.session.waits_for_backend() {
            self.user_turn.end();
        }
        if self.undecided.is_none() {
            self.search.forget_question();
        }
        if self.backend.is_none() && !self.session.is_connecting() {
            self.pending = None;
        }
        self.password.return_turn(&self.session, context.time());
    }
}

/// Sends what a dialogue has written for one side.
fn send(to: &mut Stream, output: &mut Vec<u8>, io: &mut dyn Driver) {
    if !output.is_empty() {
        to.send(Secret::new(take(output)), io);
    }
}
