//! A login's turn at the password check, and its question to the service that checks passwords.

use std::sync::Arc;
use std::time::Duration;

use homing_mail::Secret;
use homing_mail::check::{About, Request, Verdict};
use homing_mail::penalty::Penalties;
use homing_mail::session::{Session, may_be_guess};
use jiff::Timestamp;

use crate::auth::penalties::{PasswordTurn, TurnAnswer};
use crate::config::Service;
use crate::messages::ThreadCommand;
use crate::thread::auth_checks::Ticket;
use crate::thread::client_end::ClientEnd;
use crate::thread::context::SessionContext;
use crate::token::Token;

/// What goes on now that the turn has come.
pub(super) enum Resumed {
    /// This request goes to the auth service.
    Request(Request),
    /// The dialogue gets this answer of the client to a challenge.
    Answer(Secret),
    /// The dialogue was held before it asked anybody.
    Dialogue,
}

/// A login that has waited this long for its backend's greeting gives up its turn, at its next tick. Healthy backends
/// greet sooner, so their logins ask for the turn only once.
const GREETING_PATIENCE: Duration = Duration::from_millis(500);

/// What a late greeting has done to a login's turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LateGreeting {
    #[default]
    None,
    /// The login has given up its turn, and must send nothing before it has another one.
    GaveWay,
    /// The login has got another turn at this time. The delay of a wrong password counts from here.
    Resumed(Duration),
    /// The greeting has come while others had the turn, and the connection was closed. The login keeps its next turn,
    /// or all logins at a backend that always greets late would take it from each other for ever.
    Missed,
}

/// Where a login stands with the penalties and with the auth service.
#[derive(Default)]
pub(super) struct PasswordState {
    turn: Option<PasswordTurn>,
    /// For which of [`Session::attempts`] the turn is.
    attempt: u32,
    /// The answer to a challenge, until the turn has come.
    held_answer: Option<Secret>,
    /// An answer for the auth service that has named an account under attack, until the turn has come.
    held_request: Option<Request>,
    /// The open question to the auth service.
    ticket: Option<Ticket>,
    greeting: LateGreeting,
}

impl PasswordState {
    pub fn waits_for_turn(&self) -> bool {
        self.turn.as_ref().is_some_and(PasswordTurn::is_waiting)
    }

    pub fn holds_answer(&self) -> bool {
        self.held_answer.is_some()
    }

    pub fn holds_request(&self) -> bool {
        self.held_request.is_some()
    }

    /// Keeps the client's answer to a challenge until the turn has come. It may be the proof.
    pub fn hold_answer(&mut self, answer: Secret) {
        self.held_answer = Some(answer);
    }

    /// Whether the password may be checked now. If not, `session` is held, and `client` is woken for its turn.
    pub fn has_turn(
        &mut self,
        session: &mut Session,
        client: Token,
        context: &SessionContext<'_>,
    ) -> bool {
        let Some(credentials) = session.credentials() else {
            return true;
        };
        // The turn of a refused login is not that of the next one, which may have come in the same packet.
        if self.attempt != session.attempts() {
            self.attempt = session.attempts();
            self.turn = None;
            self.greeting = LateGreeting::None;
        }
        let turn = self.turn.get_or_insert_with(|| {
            let address = session.origin().client.ip();
            context
                .link
                .penalties
                .check(address, credentials, session.names())
        });
        let answer = ask(turn, client, context);
        if let TurnAnswer::Waits { is_penalty } = answer
            && self.held_request.is_none()
        {
            session.hold(is_penalty, context.time());
        }
        answer == TurnAnswer::Granted
    }

    /// Lets other logins of the address go first if the backend's greeting is late. The backend has no password yet.
    pub fn give_way_if_ungreeted(&mut self, session: &Session, now: Duration) {
        let is_late = |asked| now >= asked + GREETING_PATIENCE;
        if self.greeting != LateGreeting::Missed
            && session.awaits_greeting()
            && session.asked().is_some_and(is_late)
        {
            self.greeting = LateGreeting::GaveWay;
            self.step_aside();
        }
    }

    /// Whether the dialogue may read what its backend has sent, and so send the password. If not, `session` has left
    /// the backend and is held, as by [`PasswordState::has_turn`].
    pub fn may_read_backend(
        &mut self,
        session: &mut Session,
        client: Token,
        context: &SessionContext<'_>,
    ) -> bool {
        if self.greeting != LateGreeting::GaveWay {
            return true;
        }
        let has_turn = self.has_turn(session, client, context);
        self.greeting = if has_turn {
            LateGreeting::Resumed(context.time())
        } else {
            LateGreeting::Missed
        };
        has_turn
    }

    /// What has waited for the turn. `None`: nothing has, or the turn has not come.
    pub fn resume(
        &mut self,
        session: &mut Session,
        client: Token,
        context: &SessionContext<'_>,
    ) -> Option<Resumed> {
        if !self.waits_for_turn() || !self.has_turn(session, client, context) {
            return None;
        }
        Some(match self.held_request.take() {
            Some(request) => Resumed::Request(request),
            None => self
                .held_answer
                .take()
                .map_or(Resumed::Dialogue, Resumed::Answer),
        })
    }

    /// Sends a request to the auth service, or holds it. An answer may name its user and prove the password at once, so
    /// it needs that user's turn.
    pub fn send_in_turn(
        &mut self,
        request: Request,
        session: &Session,
        client: &ClientEnd,
        context: &mut SessionContext<'_>,
    ) {
        if let Request::Answer(message) = &request
            && let Some(credentials) = session.credentials()
            && let Some(turn) = &mut self.turn
        {
            turn.read_name(
                credentials.mechanism,
                message,
                session.names(),
                context.time(),
            );
            if ask(turn, client.token(), context) != TurnAnswer::Granted {
                self.held_request = Some(request);
                return;
            }
        }
        self.send(&request, session, client, context);
    }

    /// Sends a request whose turn has come to the auth service.
    pub fn send(
        &mut self,
        request: &Request,
        session: &Session,
        client: &ClientEnd,
        context: &mut SessionContext<'_>,
    ) {
        if let Request::Begin(credentials, attempt) = request {
            let about = About {
                protocol: client.service.policy.protocol,
                origin: session.shared_origin(),
            };
            let asked = (&client.service, &about);
            let question = (credentials, *attempt);
            self.ticket =
                Some(
                    context
                        .checks
                        .begin(client.key(), asked, question, context.io, context.now),
                );
        } else if let Some(ticket) = self.ticket {
            context.checks.go_on(ticket, request, context.io);
        }
    }

    /// Whether a verdict with this ticket answers the open question.
    pub fn awaits(&self, ticket: Ticket) -> bool {
        self.ticket == Some(ticket)
    }

    /// Gives the auth service's verdict to the penalties and to `session`.
    pub fn apply_verdict(
        &mut self,
        verdict: Verdict,
        session: &mut Session,
        service: &Service,
        now: Duration,
    ) {
        // The service has decided without the answer that is held.
        self.held_request = None;
        if !matches!(verdict, Verdict::Challenge(_)) {
            self.ticket = None;
        }
        match (&verdict, &mut self.turn) {
            // Also if the client has gone, and whatever delay the service asks for.
            (Verdict::Refused(denial), Some(turn)) if may_be_guess(&denial.refusal) => {
                turn.name(&denial.user, session.names());
                turn.refused(session.asked().unwrap_or(now), now);
            }
            (Verdict::Accepted(grant), Some(turn)) => {
                turn.name(&grant.user, session.names());
            }
            _ => {}
        }
        let stamp = match &verdict {
            Verdict::Failed(_) => stamp(service),
            _ => String::new(),
        };
        session.authenticated(verdict, &stamp, now);
    }

    /// Takes the open question back, since its answer is of no use any more.
    pub fn withdraw(&mut self, context: &mut SessionContext<'_>) {
        if let Some(ticket) = self.ticket.take() {
            context.checks.go_on(ticket, &Request::Withdraw, context.io);
        }
    }

    /// Counts a wrong password that was sent at `asked`. Returns how long its refusal is delayed.
    pub fn refused(&mut self, asked: Duration, now: Duration) -> Duration {
        // Else the wait for a late greeting would count as a part of the penalty.
        let sent = match self.greeting {
            LateGreeting::Resumed(resumed) => resumed.max(asked),
            _ => asked,
        };
        let turn = self.turn.as_mut();
        let delay = turn.map_or(Penalties::least(), |turn| turn.refused(sent, now));
        sent.saturating_sub(asked) + delay
    }

    /// Whether the session's present login repeats a password that was refused before.
    pub fn is_repetition(&self, session: &Session) -> bool {
        self.attempt == session.attempts()
            && self.turn.as_ref().is_some_and(PasswordTurn::is_repetition)
    }

    /// As [`PasswordTurn::held_for`].
    pub fn held_for(&self) -> Duration {
        self.turn
            .as_ref()
            .map_or(Duration::ZERO, PasswordTurn::held_for)
    }

    /// The password was right.
    pub fn accepted(&mut self, now: Duration) {
        if let Some(turn) = self.turn.take() {
            turn.accepted(now);
        }
    }

    /// The password stays here for now, so other logins of the address go first.
    pub fn step_aside(&mut self) {
        if let Some(turn) = &mut self.turn {
            turn.leave();
        }
    }

    /// Whether an unanswered challenge has kept the other logins of the address out for too long.
    pub fn is_in_the_way(&self, now: Duration) -> bool {
        self.turn
            .as_ref()
            .is_some_and(|turn| turn.is_in_the_way(now))
    }

    /// Gives up the turn as far as `session` does not need it now.
    pub fn return_turn(&mut self, session: &Session, now: Duration) {
        match &mut self.turn {
            _ if !session.needs_turn() => {
                self.turn = None;
                self.held_answer = None;
            }
            Some(turn) if session.is_challenged() => turn.challenged(now),
            Some(turn) => turn.yield_if_overdue(now),
            None => {}
        }
    }
}

/// Asks for the turn. If it has to wait, `client` is woken for it.
fn ask(turn: &mut PasswordTurn, client: Token, context: &SessionContext<'_>) -> TurnAnswer {
    turn.ask(context.time(), || {
        let mailbox = Arc::clone(&context.link.commands);
        Box::new(move || mailbox.send(ThreadCommand::Wake(client)))
    })
}

/// For a client that reads of a failure, so that an operator finds it in the log: where, and when.
fn stamp(service: &Service) -> String {
    let name = nix::unistd::gethostname().unwrap_or_default();
    let now = Timestamp::now().to_zoned_datetime(service.time_zone.clone());
    let now = now.strftime("%F %T");
    format!("{}:{now}", name.to_string_lossy())
}
