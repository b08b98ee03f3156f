//! The steps in which one connection to a backend is closed.
//!
//! Without TLS the backend's process has the socket itself, so its close shows that it has ended. With TLS Dovecot's
//! login process stands between them. It answers a close at once, whatever the process behind it does, and passes it on
//! as abruptly as a reset. So on such a connection the open commands are answered first, and IDLE is ended.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use homing_core::evidence::{BackendEnd, Doubt, LastWords};
use homing_core::log_limit::left_out;
use homing_core::{Mono, UserKey};
use homing_mail::Secret;
use homing_mail::log::shown;
use homing_mail::scanner::{Activity, END_OF_IDLE, Outstanding, Scanner};
use homing_os::driver::{Driver, Event};
use homing_os::tcp;
use homing_tls::Stream;
use homing_wire::identity::BackendService;

use super::ClosingContext;
use crate::backend::resets::{ResetReason, reset};
use crate::backend::unclosed::OverdueGuard;
use crate::backend::unreachable::is_silence;
use crate::placement::PlaceCheck;
use crate::registry::SessionGuard;
use crate::sockets::lingering::untaken;

/// A backend that has sent this many bytes more is in a long response. Its next write fails, and ends its process.
const MAX_AWAITED_BYTES: usize = 1 << 20;

/// A connection that its owner has done with.
pub(crate) struct EndedConnection {
    pub stream: Stream,
    pub backend: BackendService,
    /// A time at which the connection was already established. The time of the dial would be too early.
    pub connected: Mono,
    /// The sessions that have used it. They stay in the registry until it is closed.
    pub sessions: Vec<Arc<SessionGuard>>,
    /// What follows its commands. `None`: it has no login, or its sending side is being closed already.
    pub scanner: Option<Scanner>,
    /// Whether to send close_notify. False: TLS has had its close_notify, or must end without one as the client's has.
    pub sends_close_notify: bool,
    /// The connection's user may be logged in at another backend already.
    pub is_superseded: bool,
    /// The state of the dialogue. `None`: it is that of a task, whose final reply counts and not its close.
    pub last_words: Option<LastWords>,
}

/// What the end of a backend's stream is. A broken pipe has followed a close.
pub(crate) fn backend_end(error: Option<&io::Error>) -> BackendEnd {
    match error {
        Some(error) if is_silence(error) => BackendEnd::Silence,
        Some(error) if error.kind() == io::ErrorKind::ConnectionReset => BackendEnd::Reset,
        _ => BackendEnd::Closed,
    }
}

/// The state of a dialogue in which nothing has passed for `silence`.
pub(crate) fn last_words(scanner: &Scanner, has_tls: bool, silence: Duration) -> LastWords {
    LastWords {
        has_said_bye: scanner.has_said_bye(),
        is_cut_short: has_tls && scanner.lacks_response(),
        since_response: (scanner.activity() != Activity::Busy).then_some(silence),
    }
}

/// What has become of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Open,
    /// The backend has closed it. With a doubt that does not show that its process has ended.
    Closed(Option<Doubt>),
    /// The connection must be reset.
    Reset(ResetReason),
}

enum Step {
    /// No response is awaited, and the last bytes are still to be sent.
    Finishing,
    /// The backend has TLS, and may still owe responses. It has sent `received` bytes since the end of the session.
    Responses {
        scanner: Scanner,
        received: usize,
    },
    /// The driver still has bytes for the backend. The sending side is closed behind them.
    Flushing,
    HalfClosed,
}

pub(super) struct ClosingConnection {
    stream: Stream,
    backend: BackendService,
    /// Empty once the connection is overdue.
    sessions: Vec<Arc<SessionGuard>>,
    overdue: Vec<(UserKey, OverdueGuard)>,
    last_words: Option<LastWords>,
    /// When `last_words` were so.
    last_heard: Mono,
    step: Step,
    sends_close_notify: bool,
    /// No further command may reach the backend.
    is_superseded: bool,
    /// The backend has acknowledged every command.
    is_delivered: bool,
    /// The backend's close will not show that its process has ended.
    is_end_in_doubt: bool,
    /// The backend has ended TLS before its last response.
    is_dropped: bool,
}

impl ClosingConnection {
    pub fn new(ended: EndedConnection, io: &dyn Driver, now: Mono) -> ClosingConnection {
        let step = match ended.scanner.filter(|_| ended.stream.has_tls()) {
            Some(scanner) => Step::Responses {
                scanner,
                received: 0,
            },
            None => Step::Finishing,
        };
        ClosingConnection {
            is_delivered: untaken(&ended.stream, io) == 0,
            stream: ended.stream,
            backend: ended.backend,
            sessions: ended.sessions,
            overdue: Vec::new(),
            last_words: ended.last_words,
            last_heard: now,
            step,
            sends_close_notify: ended.sends_close_notify,
            is_superseded: ended.is_superseded,
            is_end_in_doubt: false,
            is_dropped: false,
        }
    }

    pub fn backend(&self) -> BackendService {
        self.backend
    }

    /// Whether a command may still reach the backend. Until none can, [`ClosingConnection::advance`] must run in every
    /// tick, to see a move that has not waited.
    pub fn may_send_commands(&self) -> bool {
        !self.is_delivered || matches!(self.step, Step::Responses { .. })
    }

    pub fn is_overdue(&self) -> bool {
        !self.overdue.is_empty()
    }

    /// Whether the next move of some user waits for the close. A command that has not arrived by now must never do so,
    /// and only a reset takes it back.
    pub fn is_awaited(&self, context: &mut ClosingContext<'_>) -> bool {
        let mut sessions = self.sessions.iter();
        self.is_delivered && sessions.any(|session| context.awaited_user(session.live()).is_some())
    }

    /// Releases the sessions, and keeps their users at the backend until the close.
    pub fn become_overdue(&mut self, context: &mut ClosingContext<'_>) {
        self.suspect_backend(context);
        self.kick_leaving_users(context);
        for session in std::mem::take(&mut self.sessions) {
            if let Some(user) = context.awaited_user(session.live()) {
                let guard = context.unclosed.enter(session.live(), context.now);
                self.overdue.push((user, guard));
            }
        }
    }

    /// The user may be logged in at another backend. [`ClosingConnection::advance`] must follow.
    pub fn forbid_commands(&mut self) {
        self.is_superseded = true;
    }

    pub fn happened(&mut self, event: Event, context: &mut ClosingContext<'_>) -> Progress {
        match event {
            Event::Ended(_, error) => return self.ended(backend_end(error.as_ref()), context.now),
            Event::Received(_) => {
                self.follow_responses(context.io);
                self.last_heard = context.now;
                if let Some(last) = &mut self.last_words {
                    last.since_response = Some(Duration::ZERO);
                }
            }
            _ => {}
        }
        self.advance(context)
    }

    fn ended(&self, end: BackendEnd, now: Mono) -> Progress {
        if end == BackendEnd::Silence {
            return Progress::Reset(ResetReason::Timeout);
        }
        let silence = now.duration_since(self.last_heard);
        Progress::Closed(self.last_words.and_then(|last| {
            end.doubt(LastWords {
                is_cut_short: self.is_dropped || matches!(self.step, Step::Responses { .. }),
                since_response: last.since_response.map(|before| before + silence),
                ..last
            })
        }))
    }

    /// Takes each step that is possible now.
    pub fn advance(&mut self, context: &mut ClosingContext<'_>) -> Progress {
        self.is_delivered = self.is_delivered || untaken(&self.stream, context.io) == 0;
        if self.has_lost_its_user(context) {
            return Progress::Reset(ResetReason::Moved);
        }
        if self.may_send_commands() {
            let mut sessions = self.sessions.iter();
            self.is_superseded |= sessions.any(|session| is_served_elsewhere(session, context));
        }
        if self.is_superseded && !self.is_delivered {
            return Progress::Reset(ResetReason::Moved);
        }
        self.await_responses(context.io);
        if matches!(self.step, Step::Finishing) {
            if self.sends_close_notify && self.stream.is_ready() {
                self.stream.finish(context.io);
            }
            self.step = Step::Flushing;
        }
        if matches!(self.step, Step::Flushing) && self.stream.half_close(context.io) {
            self.step = Step::HalfClosed;
        }
        context.io.read(self.stream.sock);
        Progress::Open
    }

    /// Keeps the users of an overdue connection from expiring. Returns whether one lives elsewhere all the same, as after
    /// a forced flush.
    fn has_lost_its_user(&self, context: &mut ClosingContext<'_>) -> bool {
        let (backend, now) = (self.backend.id(), context.now);
        self.overdue.iter().any(|&(user, _)| {
            context.placement.look_after(user, backend, true, now) == PlaceCheck::Elsewhere
        })
    }

    /// Shows the received bytes to the scanner, while a response is awaited.
    fn follow_responses(&mut self, io: &mut dyn Driver) {
        let Step::Responses { scanner, received } = &mut self.step else {
            return;
        };
        let is_followed = self.stream.open(io).is_ok_and(|plain| {
            *received += plain.len();
            scanner.scan_backend(&plain).is_ok()
        });
        let has_ended = self.stream.has_finished() || self.stream.fault().is_some();
        if let Some(last) = &mut self.last_words {
            last.has_said_bye = scanner.has_said_bye();
            last.is_cut_short = scanner.lacks_response();
            self.is_dropped |= has_ended && BackendEnd::Closed.doubt(*last).is_some();
        }
        if !is_followed || has_ended || *received > MAX_AWAITED_BYTES {
            self.step = Step::Finishing;
        }
    }

    /// Leaves [`Step::Responses`] if no response is to come.
    fn await_responses(&mut self, io: &mut dyn Driver) {
        let Step::Responses { scanner, .. } = &mut self.step else {
            return;
        };
        match scanner.outstanding() {
            Outstanding::Nothing => self.step = Step::Finishing,
            Outstanding::Response => {}
            Outstanding::Idle if !self.is_superseded => {
                let mut line = Secret::new(END_OF_IDLE.to_vec());
                // The scanner objects only to the names of commands.
                let _ = scanner.scan_client(&mut line);
                self.stream.send(line, io);
                self.is_delivered = false;
            }
            Outstanding::Idle | Outstanding::Unknown => {
                self.is_end_in_doubt = true;
                self.step = Step::Finishing;
            }
        }
    }

    /// Closes the socket after the backend has.
    pub fn close(self, doubt: Option<Doubt>, context: &mut ClosingContext<'_>) {
        // The kernel would retransmit for minutes, and the user may have another backend by then.
        if !self.is_delivered && untaken(&self.stream, context.io) > 0 {
            tcp::abort(context.io.fd(self.stream.sock));
        }
        context.io.close(self.stream.sock);
        if let Some(doubt) = doubt {
            self.give_up(doubt, context);
        }
        for session in self.sessions.iter().filter(|_| self.is_end_in_doubt) {
            // In a suspension the user's other sessions may still be finishing their commands.
            if is_leaving(session, context) && session.live().cause_by_name().is_none() {
                let snapshot = context.placement.snapshot();
                // Without doveadm a user who always compresses could never move, so the last response must do.
                if self.last_words.is_some_and(|last| last.is_cut_short)
                    || context
                        .backend_kicks
                        .can_kick_at(self.backend.id(), &snapshot)
                {
                    context.give_up(session.live(), Doubt::Reset);
                }
                context.backend_kicks.kick(session.share(), &snapshot);
            }
        }
    }

    fn give_up(&self, doubt: Doubt, context: &mut ClosingContext<'_>) {
        for session in &self.sessions {
            context.give_up(session.live(), doubt);
        }
        for (user, guard) in &self.overdue {
            if context.placement.awaits_evidence(*user, self.backend.id()) {
                guard.give_up(doubt);
            }
        }
    }

    /// Has the backend probed if its packets are missing.
    fn suspect_backend(&self, context: &mut ClosingContext<'_>) {
        let locators = &context.placement.snapshot().locators;
        let is_at_former_address = locators.is_changing(self.backend.id());
        if tcp::delivery(context.io.fd(self.stream.sock)).is_unanswered && !is_at_former_address {
            context.unreachable.suspect(self.backend);
        }
    }

    /// Where a move goes by timeouts, it waits for this kick.
    fn kick_leaving_users(&self, context: &mut ClosingContext<'_>) {
        for session in &self.sessions {
            if is_leaving(session, context) {
                let snapshot = context.placement.snapshot();
                context.backend_kicks.kick(session.share(), &snapshot);
            }
        }
    }

    /// Resets the connection. The backend's process may survive that, so a user who leaves is kicked there.
    pub fn reset(self, reason: ResetReason, context: &mut ClosingContext<'_>) {
        if reason == ResetReason::Timeout {
            self.suspect_backend(context);
        }
        reset(context.io.fd(self.stream.sock), reason);
        context.io.close(self.stream.sock);
        // A fenced proxy counts as lost, and sends nothing to any backend. A fenced backend has lost the process.
        if !matches!(reason, ResetReason::Lease | ResetReason::BackendFenced) {
            self.give_up(Doubt::Reset, context);
            self.kick_leaving_users(context);
        }
    }

    /// `suppressed`: how many such lines were left out before this one.
    pub fn log_reset(&self, reason: ResetReason, suppressed: u64) {
        let (backend, whose, more) = (self.backend, self.whose(), left_out(suppressed));
        tracing::warn!("reset the connection to {backend}: {reason}{whose}{more}");
    }

    /// As [`ClosingConnection::log_reset`].
    pub fn log_overdue(&self, suppressed: u64) {
        let (backend, whose, more) = (self.backend, self.whose(), left_out(suppressed));
        tracing::warn!(
            "{backend} has not closed a connection in time, so its user stays there until it does; check the backend \
             and its storage{whose}{more}"
        );
    }

    fn whose(&self) -> String {
        let live = self.sessions.first().map(|session| session.live());
        live.map_or_else(String::new, |live| {
            let user = shown(&live.about.user);
            format!(": user=<{user}>, session=<{}>", live.position.id)
        })
    }
}

/// Whether the user of a session may log in at another backend by now: it has moved, and no move waits for the session.
fn is_served_elsewhere(session: &SessionGuard, context: &mut ClosingContext<'_>) -> bool {
    let user = context.placement.user_of(&session.live().about);
    user.is_some_and(|user| {
        context.placement.has_left(user, session.backend()) && !context.placement.is_moving(user)
    })
}

/// Whether the user of a session is leaving its backend. An operator's `kick` leaves the user there.
fn is_leaving(session: &SessionGuard, context: &mut ClosingContext<'_>) -> bool {
    let live = session.live();
    let user = context.placement.user_of(&live.about);
    let has_moved = user.is_some_and(|user| context.placement.has_left(user, session.backend()));
    has_moved || live.is_kicked() && !live.is_unwanted()
}
