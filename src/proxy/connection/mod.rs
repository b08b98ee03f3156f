//! One client, its backend, and the relay between them.

mod backend;
mod backend_queue;
mod banned;
mod buffers;
mod checked;
mod client;
mod closing;
mod delivery;
mod ending;
mod graceful;
mod handshake;
mod hold;
mod home;
mod moving;
mod relay;
mod report;
mod splice;
mod successor;
mod timer;

use std::io;
use std::mem::take;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use homing_mail::Secret;
use homing_mail::check::Request;
use homing_mail::log::elements;
use homing_mail::login_slots::WaitsFor;
use homing_mail::penalty::Penalties;
use homing_mail::session::{Action, Session};

use self::backend_queue::BackendQueue;
use self::buffers::Buffers;
pub(crate) use self::checked::{routed, tls as backend_tls};
pub(crate) use self::closing::{Closing, untaken};
use self::delivery::DeliveryWatch;
use self::ending::ClientFlow;
pub(crate) use self::graceful::GracefulStep;
use self::handshake::{Handshake, HandshakeFailure};
pub(crate) use self::moving::Departing;
use self::relay::Relay;
use self::successor::Asked;
pub(crate) use self::timer::FOUND_BY_SWEEP;
use crate::auth::checks::Ticket;
use crate::auth::penalties::PasswordTurn;
use crate::backend::link::BackendLink;
use crate::config::Service;
use crate::limits::budget::Budget;
use crate::limits::login_turns::Turn;
use crate::listen::origin::{Peer, origin};
use crate::metrics::counts::TurnedAway;
use crate::metrics::waiting_logins::WaitingLoginGuard;
use crate::placement::home_gate::HomeGate;
use crate::registry::SessionGuard;
use crate::worker::context::SessionContext;
use crate::worker::timers::Timer;
use crate::worker::token::Token;
use homing_core::Mono;
use homing_net::driver::Driver;
use homing_net::{Stream, tcp};
use homing_shared::backend::Upstream;

/// A backend that does not answer at all by then is tried again, or another one in its place: three of TCP's own tries.
pub(crate) const CONNECT_TIMEOUT: u64 = 10 * Mono::SECOND;
/// Why a proxy with `director_fencing` serves nobody.
pub(crate) const FENCED: &str =
    "this proxy is fenced: no majority of the directors grants its lease";
/// Why a login fails whose backend has closed the connection.
const GONE: &str = "connection closed by the backend";

/// Which end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Backend,
}

/// A client that is not logged in.
struct Login {
    session: Session,
    /// TLS that is being made, by [`Side`].
    handshakes: [Option<Handshake>; 2],
    /// The turn at the password check, and for which of [`Session::attempts`].
    password: Option<(u32, PasswordTurn)>,
    /// The answer to a challenge, until it has that turn.
    answer: Option<Secret>,
    /// An answer for the auth service that has named an account under attack, until it has that turn.
    held_request: Option<Request>,
    /// Bytes that have come from the client.
    received: usize,
    /// The search for the user's home, and for which of [`Session::attempts`].
    home: (u32, HomeGate),
    /// The backend that has accepted a user who cannot be entered yet.
    claim: Option<IpAddr>,
    /// From its granted claim until the relay begins, in the same event. Also while the next process decides the claim.
    entered: Option<SessionGuard>,
    /// A question to the process that has taken over.
    asked: Option<Box<Asked>>,
    /// How the backend that was dialled last is reached, if its tag has settings of its own.
    link: Option<Arc<BackendLink>>,
    /// When it may ask a backend.
    turn: Turn,
    /// When its backend has room for it.
    queue: BackendQueue,
    /// Its turn has not come, or the user is being moved: where it is placed is asked again.
    is_waiting: bool,
    /// Counts it for the status while it has waited for its user's place for long.
    stalled: Option<WaitingLoginGuard>,
    /// A question to who checks passwords.
    ticket: Option<Ticket>,
    /// The newest version of TLS that the client knows.
    offered: Option<&'static str>,
}

impl Login {
    /// Whether placement could not decide the last time.
    fn waits_for_placement(&self) -> bool {
        self.claim.is_some() || self.is_waiting
    }

    /// Whether each [`Side`] has bytes of a handshake that wait for the CPU.
    fn are_queued(&self) -> [bool; 2] {
        let handshakes = self.handshakes.each_ref();
        handshakes.map(|it| it.as_ref().is_some_and(|it| it.is_queued))
    }

    /// Whether more is read from each [`Side`].
    fn reads(&self) -> [bool; 2] {
        let [client, backend] = self.are_queued();
        [
            !client && self.session.wants_client() && self.answer.is_none(),
            // What a backend says behind its OK is for the relay.
            !backend && self.claim.is_none(),
        ]
    }
}

enum Stage {
    Login(Box<Login>),
    Relay(Relay),
    /// Closed once the client has all that was sent, or takes no more.
    Closing(Box<Closing>),
    Over,
}

/// A client and its backend. A relayed session is this one value: it points into no other connection and no task, and
/// its timer and its sockets are numbers. A million of these may wait, so what only a login needs is boxed.
pub(super) struct Conn {
    service: Arc<Service>,
    /// Its index in the thread's table of connections.
    key: u32,
    client: Stream,
    /// Nothing more comes from the client.
    has_finished: bool,
    /// Nothing more reaches it either.
    is_gone: bool,
    /// The backend's TLS has ended without close_notify, and before the client's. The client gets none either.
    is_truncated: bool,
    backend: Option<Upstream>,
    buffers: Buffers,
    delivery: DeliveryWatch,
    pub timer: Timer,
    stage: Stage,
}

impl Conn {
    /// A client has connected. Says hello.
    ///
    /// # Errors
    /// Out of memory.
    pub fn begin(
        fd: OwnedFd,
        key: usize,
        service: Arc<Service>,
        peer: Peer,
        context: &mut SessionContext<'_>,
    ) -> io::Result<Conn> {
        let implicit = service.implicit_tls;
        let protection = crate::listen::origin::protection(&service.config, &peer, implicit);
        let mut origin = origin(peer, &service.config);
        origin.certificate = handshake::before_handshake(service.client_certificate);
        let policy = Arc::clone(&service.policy);
        let timestamp = context.checks.timestamp(&service);
        let login = Login {
            session: Session::new(policy, origin, protection, timestamp, since(context.now)),
            handshakes: [implicit.then(Handshake::of_client), None],
            password: None,
            answer: None,
            held_request: None,
            received: 0,
            home: Default::default(),
            claim: None,
            entered: None,
            asked: None,
            link: None,
            turn: Turn::default(),
            queue: BackendQueue::default(),
            is_waiting: false,
            stalled: None,
            ticket: None,
            offered: None,
        };
        let mut conn = Conn {
            service,
            key: key as u32,
            client: Stream::new(context.io.adopt(fd, Token::Client(key).into())?),
            has_finished: false,
            is_gone: false,
            is_truncated: false,
            backend: None,
            buffers: Buffers::default(),
            delivery: DeliveryWatch::default(),
            timer: Timer::OFF,
            stage: Stage::Login(Box::new(login)),
        };
        conn.drive(context);
        Ok(conn)
    }

    pub fn is_over(&self, io: &dyn Driver) -> bool {
        match &self.stage {
            Stage::Over => true,
            Stage::Closing(_) if self.has_finished => io.waiting(self.client.sock) == 0,
            Stage::Closing(closing) => closing.is_over(&self.client, false, io),
            _ => false,
        }
    }

    /// Whether nobody has logged in yet.
    pub fn is_login(&self) -> bool {
        matches!(self.stage, Stage::Login(_))
    }

    /// What it waits for; `None`: it is no login.
    pub fn waits_for(&self) -> Option<WaitsFor> {
        match &self.stage {
            Stage::Login(login) if login.are_queued() != [false; 2] => Some(WaitsFor::Server),
            Stage::Login(login) if login.held_request.is_some() => Some(WaitsFor::Penalty),
            Stage::Login(login) => Some(login.session.waits_for()),
            // It takes no last words.
            Stage::Closing(_) if self.was_login() => Some(WaitsFor::Client),
            _ => None,
        }
    }

    /// What its thread calls it.
    fn key(&self) -> usize {
        self.key as usize
    }

    /// Its place is needed for somebody else, before its login.
    pub fn make_way(&mut self, context: &mut SessionContext<'_>) {
        if let Stage::Login(login) = &self.stage {
            context.link.counts().turn_away(TurnedAway::Evicted);
            let name = self.service.policy.protocol.process_name();
            let who = elements(login.session.credentials(), login.session.origin());
            tracing::info!(
                "{name}: Login aborted: too many connections before their login (no_room): {who}"
            );
        }
        self.finish(context);
    }

    /// Passes a half-close on when all is sent, and asks for what is to come next.
    pub fn listen(&mut self, io: &mut dyn Driver, budget: &Budget) {
        if let (Stage::Relay(relay), Some(backend)) = (&mut self.stage, &self.backend)
            && relay.client_flow == ClientFlow::Finishing
            && backend.half_close(io)
        {
            relay.client_flow = ClientFlow::Closed;
        }
        self.read_on(io, budget);
    }

    /// Closes both sides.
    pub fn close(mut self, context: &mut SessionContext<'_>) {
        self.charge(0, false, context.budget);
        self.hang_up(context.io);
        context.io.close(self.client.sock);
    }

    /// Closes the backend's side of a login, or of a session whose backend has closed or is reset. What it has not
    /// acknowledged is dropped: the kernel would retransmit that for minutes, and the user may have another backend by then.
    fn hang_up(&mut self, io: &mut dyn Driver) {
        if let Some(backend) = self.backend.take() {
            if untaken(&backend, io) > 0 {
                tcp::abort(io.fd(backend.sock));
            }
            io.close(backend.sock);
        }
        if let Stage::Login(login) = &mut self.stage {
            login.handshakes[Side::Backend as usize] = None;
            (login.claim, login.entered) = (None, None);
            login.queue.leave();
        }
    }

    /// Bytes came.
    pub fn received(&mut self, side: Side, context: &mut SessionContext<'_>) {
        match &mut self.stage {
            Stage::Login(login) if side == Side::Client => {
                login.received += context.io.received().len()
            }
            Stage::Login(_) => {}
            Stage::Relay(_) => {
                self.pass_on(side, context);
                return self.after_bytes(side, context);
            }
            Stage::Closing(_) | Stage::Over => return,
        }
        if self.keep_handshake(side, context) {
            return;
        }
        match side {
            Side::Client => {
                let opened = self.client.open(context.io);
                self.client_says(opened, context);
            }
            Side::Backend => self.backend_says(None, context),
        }
        self.after_bytes(side, context);
    }

    /// Does what follows from the bytes of one side. They may have ended its TLS.
    fn after_bytes(&mut self, side: Side, context: &mut SessionContext<'_>) {
        if self.is_login() {
            self.drive(context);
        }
        let from = match side {
            Side::Client => Some(&self.client),
            Side::Backend => self.backend.as_deref(),
        };
        match from.and_then(Stream::fault) {
            Some(fault) if side == Side::Client && self.is_login() => {
                self.client_says(Err(fault), context);
                self.drive(context);
            }
            Some(fault) => self.ended(side, Some(std::io::Error::other(fault)), context),
            None if from.is_some_and(Stream::has_finished) => self.ended(side, None, context),
            None => {}
        }
    }

    /// Whether nothing is under way in a session. `is_graceful`: there is time to be sure.
    pub fn is_quiet(&self, io: &dyn Driver, now: Mono, is_graceful: bool) -> bool {
        let (Stage::Relay(relay), Some(backend)) = (&self.stage, &self.backend) else {
            return false;
        };
        relay.entered.live().is_quiet(now, is_graceful)
            && untaken(&self.client, io) + untaken(backend, io) == 0
    }

    /// It is to end when nothing is under way. Until then it stays where it is, though its user has moved.
    pub fn end_gracefully(&mut self) {
        if let Stage::Relay(relay) = &mut self.stage {
            relay.ends_gracefully = true;
        }
    }

    /// Whether its user is logged in.
    pub fn is_relay(&self) -> bool {
        matches!(self.stage, Stage::Relay(_))
    }

    /// Whether it is this session.
    pub fn is_session(&self, number: u64) -> bool {
        matches!(&self.stage, Stage::Relay(relay) if relay.entered.number() == number)
    }

    /// Carries out what the session wants, and asks placement again if that could not decide.
    pub fn drive(&mut self, context: &mut SessionContext<'_>) {
        self.ask_for_turn(context);
        let waits = matches!(&self.stage, Stage::Login(login) if login.waits_for_placement());
        // A session that has given up lets go of its claim.
        self.carry_out(context);
        if waits || self.is_in_backend_queue() {
            self.place_again(context);
            self.leave_backend_queue(context);
            self.carry_out(context);
        }
        if let Stage::Login(login) = &mut self.stage {
            login.return_turns(since(context.now));
            login.report_wait(&self.service, context);
        }
    }

    fn carry_out(&mut self, context: &mut SessionContext<'_>) {
        while let Stage::Login(login) = &mut self.stage {
            // Counted before the answer is sent: a client that has the answer finds it in the counters.
            login.report(&self.service, context);
            let session = &mut login.session;
            let handshake = login.handshakes[Side::Client as usize].as_ref();
            if !handshake.is_some_and(Handshake::awaits_hello) {
                say(&mut self.client, session.client_out(), context.io);
            }
            if self.backend.is_some() && session.backend_out().is_some_and(|it| !it.is_empty()) {
                self.send_to_backend(context);
            } else if let Some(action) = session.next_action() {
                self.act(action, context);
            } else {
                break;
            }
        }
    }

    /// Sends the next part of a login, or drops the backend. The timer alone would see a move up to a second late.
    fn send_to_backend(&mut self, context: &mut SessionContext<'_>) {
        self.leave_old_backend(context);
        if let (Stage::Login(login), Some(backend)) = (&mut self.stage, &mut self.backend)
            && let Some(out) = login.session.backend_out()
        {
            say(backend, out, context.io);
        }
    }

    fn act(&mut self, action: Action, context: &mut SessionContext<'_>) {
        let key = self.key();
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        let now = context.now;
        let begins = matches!(
            action,
            Action::Place(_) | Action::Authenticate(Request::Begin(..))
        );
        if begins && !login.has_turn(key, context) {
            return;
        }
        match action {
            // What came behind STARTTLS in one packet came in clear text: no client of good will does that.
            Action::ClientTls(behind) if !behind.is_empty() => {
                self.handshake_failed(&HandshakeFailure::ClearText, context);
                self.stage = Stage::Over;
            }
            Action::ClientTls(_) => {
                login.handshakes[Side::Client as usize] = Some(Handshake::of_client())
            }
            Action::Authenticate(request) if !login.may_answer(&request, key, context) => {
                login.held_request = Some(request);
            }
            Action::Authenticate(request) => self.authenticate(request, context),
            Action::Place(_) => self.place(context),
            Action::Dial(place) => self.dial(place, context),
            Action::BackendTls => self.backend_tls(context),
            Action::HangUp => self.hang_up(context.io),
            Action::Claim(_, backend) => self.accepted(backend, context),
            Action::Delay(_) => {
                let asked = login.session.asked().unwrap_or(since(now));
                let turn = login.password.as_mut();
                let delay =
                    turn.map_or(Penalties::least(), |(_, it)| it.refused(asked, since(now)));
                login.session.delayed(delay, since(now));
            }
            Action::Relay(behind) => {
                if let Some((_, turn)) = login.password.take() {
                    turn.accepted(since(now));
                }
                let user = context.placement.key(login.session.mailbox()).hash;
                let client = login.session.origin().client.ip();
                context.link.penalties.note_login(client, user);
                self.relay(behind, context);
            }
            Action::Close => self.finish(context),
        }
    }
}

fn say(end: &mut Stream, out: &mut Vec<u8>, io: &mut dyn Driver) {
    if !out.is_empty() {
        end.send(Secret::new(take(out)), io);
    }
}

/// A time as sessions count it.
pub(super) fn since(now: Mono) -> Duration {
    Duration::from_nanos(now.0)
}

/// With the TLS state and the driver's slots, which have their own tests, these are most of an idle session.
#[test]
fn an_idle_session_does_not_grow() {
    let sizes = [size_of::<Conn>(), size_of::<crate::registry::LiveSession>()];
    assert!(sizes[0] <= 248 && sizes[1] <= 168, "{sizes:?}");
}
