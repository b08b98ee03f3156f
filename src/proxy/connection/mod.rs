//! One mail reader, its backend, and the relay between them.

use std::io;
use std::mem::take;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use homing_mail::Secret;
use homing_mail::check::Request;
use homing_mail::log::elements;
use homing_mail::session::{Action, Session};
use rustls::ServerConnection;

use self::closing::{Closing, untaken};
use self::ending::Upstream;
use self::relay::Relay;
use super::Service;
use super::backend_link::keep_alive;
use super::checks::Ticket;
use super::context::SessionContext;
use super::login_turns::Turn;
use super::origin::{Peer, origin};
use super::placement::PlaceCheck;
use super::report::report;
use homing_core::{Mono, UserKey};
use homing_net::driver::Driver;
use homing_net::{Stream, Tls};

/// While this many bytes wait for one side, nothing more is read from the other.
const MAX_WAITING: usize = 64 * 1024;
/// A backend that does not answer at all by then is tried again, or another one in its place: three of TCP's own tries.
const CONNECT_TIMEOUT: u64 = 10 * Mono::SECOND;
/// From this age on the kernel looks whether a session's backend is still there.
const LASTING: u64 = 10 * Mono::SECOND;

mod backend;
mod banned;
mod checked;
mod closing;
mod ending;
mod reader;
mod relay;

/// Which end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Backend,
}

impl Side {
    /// The side that an owner of a socket stands for.
    pub fn of(owner: u32) -> Side {
        if owner.is_multiple_of(2) {
            Side::Client
        } else {
            Side::Backend
        }
    }
}

/// A reader that is not logged in.
struct Login {
    session: Session,
    /// TLS with the reader, or the backend, is being made.
    handshakes: (bool, bool),
    /// A user whom a backend has accepted, and who cannot be entered yet.
    claim: Option<(UserKey, IpAddr)>,
    /// When it may ask a backend.
    turn: Turn,
    /// Its turn has not come, or the user is being moved: where it is placed is asked again.
    is_waiting: bool,
    /// A question to who checks passwords.
    ticket: Option<Ticket>,
    /// The newest version of TLS that the reader knows.
    offered: Option<&'static str>,
}

impl Login {
    /// Whether placement could not decide the last time.
    fn waits_for_placement(&self) -> bool {
        self.claim.is_some() || self.is_waiting
    }
}

enum Stage {
    Login(Box<Login>),
    Relay(Box<Relay>),
    /// Closed once the reader has all that was sent, or takes no more.
    Closing(Box<Closing>),
    Over,
}

/// See the module. Thousands of these wait: what only a login needs is in its stage.
pub(super) struct Conn {
    service: Arc<Service>,
    /// The owner of the reader's socket; the next number is the backend's.
    owner: u32,
    client: Stream,
    /// Nothing more comes from the reader.
    has_finished: bool,
    backend: Option<Stream>,
    stage: Stage,
}

impl Conn {
    /// A reader has connected. Says hello.
    ///
    /// # Errors
    /// Out of memory or random numbers.
    pub fn begin(
        fd: OwnedFd,
        owner: u32,
        service: Arc<Service>,
        peer: Peer,
        context: &mut SessionContext<'_>,
    ) -> io::Result<Conn> {
        let implicit = service.implicit_tls;
        let tls = implicit.then(|| server(&service)).transpose()?;
        let protection = service.rights.protection(&peer, implicit);
        let origin = origin(peer, &service.rights);
        let policy = Arc::clone(&service.policy);
        let timestamp = context.checks.timestamp(&service);
        let login = Login {
            session: Session::new(policy, origin, protection, timestamp, since(context.now)),
            handshakes: (implicit, false),
            claim: None,
            turn: Turn::default(),
            is_waiting: false,
            ticket: None,
            offered: None,
        };
        let mut client = Stream::new(context.io.adopt(fd, owner)?);
        if let Some(tls) = tls {
            client.begin_tls(tls, context.io);
        }
        let mut conn = Conn {
            service,
            owner,
            client,
            has_finished: false,
            backend: None,
            stage: Stage::Login(Box::new(login)),
        };
        conn.drive(context);
        Ok(conn)
    }

    pub fn is_over(&self, io: &dyn Driver) -> bool {
        match &self.stage {
            Stage::Over => true,
            Stage::Closing(_) if self.has_finished => io.waiting(self.client.sock) == 0,
            Stage::Closing(closing) => closing.is_over(&self.client, io),
            _ => false,
        }
    }

    /// Whether nobody has logged in yet.
    pub fn is_login(&self) -> bool {
        matches!(self.stage, Stage::Login(_))
    }

    /// Its place is needed for somebody else, before its login.
    pub fn make_way(&mut self, context: &mut SessionContext<'_>) {
        if let Stage::Login(login) = &self.stage {
            let name = self.service.policy.protocol.process_name();
            let who = elements(login.session.credentials(), login.session.origin());
            tracing::info!(
                "{name}: Login aborted: too many connections before their login (no_room): {who}"
            );
        }
        self.finish(context);
    }

    /// Whether [`Conn::tick`] has something to do.
    pub fn is_due(&self, now: Mono) -> bool {
        match &self.stage {
            Stage::Login(login) => {
                let deadline = login.session.deadline();
                login.waits_for_placement() || deadline.is_some_and(|at| since(now) >= at)
            }
            Stage::Closing(closing) => now >= closing.due,
            Stage::Relay(_) | Stage::Over => false,
        }
    }

    /// Asks for what is to come next. A side that does not take what it is sent holds back the other.
    pub fn listen(&mut self, io: &mut dyn Driver) {
        if let (Stage::Relay(relay), Some(backend)) = (&mut self.stage, &self.backend)
            && relay.upstream == Upstream::Finishing
            && backend.half_close(io)
        {
            relay.upstream = Upstream::Closed;
        }
        let has_room = |io: &dyn Driver, end: &Stream| io.has_room(end.sock, MAX_WAITING);
        let (client, backend) = match &self.stage {
            Stage::Login(login) => (
                login.session.wants_client() && has_room(io, &self.client),
                // What a backend says behind its OK is for the relay.
                login.claim.is_none(),
            ),
            Stage::Relay(_) => (
                self.backend.as_ref().is_some_and(|end| has_room(io, end)),
                has_room(io, &self.client),
            ),
            Stage::Closing(closing) => return closing.listen(&self.client, io),
            Stage::Over => return,
        };
        if client {
            io.read_ahead(self.client.sock);
        }
        if let Some(end) = self.backend.as_ref().filter(|_| backend) {
            io.read_ahead(end.sock);
        }
    }

    /// Closes both sides.
    pub fn close(mut self, io: &mut dyn Driver) {
        self.hang_up(io);
        io.close(self.client.sock);
    }

    fn hang_up(&mut self, io: &mut dyn Driver) {
        if let Some(backend) = self.backend.take() {
            io.close(backend.sock);
        }
    }

    /// Bytes came.
    pub fn received(&mut self, side: Side, context: &mut SessionContext<'_>) {
        match (&self.stage, side) {
            (Stage::Login(_), Side::Client) => self.client_says(context),
            (Stage::Login(_), Side::Backend) => self.backend_says(context),
            (Stage::Relay(_), side) => self.pass_on(side, context),
            (Stage::Closing(_) | Stage::Over, _) => return,
        }
        if self.is_login() {
            self.drive(context);
        }
        let from = match side {
            Side::Client => Some(&self.client),
            Side::Backend => self.backend.as_ref(),
        };
        if from.is_some_and(Stream::has_finished) {
            self.ended(side, None, context);
        }
    }

    /// Time has passed.
    pub fn tick(&mut self, context: &mut SessionContext<'_>) {
        let now = context.now;
        self.keep_backend_alive(context);
        self.pass_half_close(context);
        match &mut self.stage {
            Stage::Login(login) => {
                login.session.tick(since(now));
                if context.is_round {
                    self.follow_user(context);
                }
            }
            Stage::Relay(_) if self.service.pool.is_some() => {}
            Stage::Relay(relay) => {
                let refresh = now.since(relay.refreshed) >= context.placement.refresh_every();
                if refresh {
                    relay.refreshed = now;
                }
                let about = &relay.entered.live().about;
                if context.placement.is_renamed(about, &mut relay.names_seen) {
                    let why = "Disconnected by proxy: Its mailbox has another name since a reload";
                    self.end(why, context);
                    return self.drive(context);
                }
                let backend = relay.entered.backend();
                let standing = match relay.key {
                    Some(key) => context.placement.look_after(key, backend, refresh, now),
                    None => PlaceCheck::Here,
                };
                // The order for a gentle end may be on its way.
                let is_gentle = || relay.ends_gently || relay.entered.may_finish();
                if standing != PlaceCheck::Here && !is_gentle() {
                    self.end("Disconnected by proxy: Kicked by admin", context);
                }
            }
            Stage::Closing(closing) => {
                if closing.tick(&self.client, context.io, now) {
                    self.stage = Stage::Over;
                }
            }
            Stage::Over => {}
        }
        self.drive(context);
    }

    /// Has the kernel look after the backend of a session that lasts. Short ones are spared the calls.
    fn keep_backend_alive(&mut self, context: &SessionContext<'_>) {
        let (Stage::Relay(relay), Some(backend)) = (&mut self.stage, &self.backend) else {
            return;
        };
        let has_lasted = || context.now.since(relay.entered.live().since) >= LASTING;
        if !relay.is_kept_alive && has_lasted() {
            relay.is_kept_alive = true;
            keep_alive(&context.io.fd(backend.sock));
        }
    }

    /// Whether nothing is under way in a session. `is_gentle`: there is time to be sure.
    pub fn is_quiet(&self, io: &dyn Driver, now: Mono, is_gentle: bool) -> bool {
        let (Stage::Relay(relay), Some(backend)) = (&self.stage, &self.backend) else {
            return false;
        };
        relay.entered.live().is_quiet(now, is_gentle)
            && untaken(&self.client, io) + untaken(backend, io) == 0
    }

    /// It is to end when nothing is under way. Until then it stays where it is, though its user has moved.
    pub fn end_gently(&mut self) {
        if let Stage::Relay(relay) = &mut self.stage {
            relay.ends_gently = true;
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
    fn drive(&mut self, context: &mut SessionContext<'_>) {
        let waits = matches!(&self.stage, Stage::Login(login) if login.waits_for_placement());
        // A session that has given up lets go of its claim.
        self.carry_out(context);
        if waits {
            self.place_again(context);
            self.carry_out(context);
        }
        if let Stage::Login(login) = &mut self.stage
            && !login.session.waits_for_backend()
        {
            login.turn.end();
        }
    }

    fn carry_out(&mut self, context: &mut SessionContext<'_>) {
        while let Stage::Login(login) = &mut self.stage {
            let session = &mut login.session;
            // Counted before the answer is sent: a reader that has the answer finds it in the counters.
            report(session, &self.service, context);
            say(&mut self.client, session.client_out(), context.io);
            if let (Some(out), Some(backend)) = (session.backend_out(), &mut self.backend) {
                say(backend, out, context.io);
            }
            let Some(action) = session.next_action() else {
                break;
            };
            self.act(action, context);
        }
    }

    fn act(&mut self, action: Action, context: &mut SessionContext<'_>) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        let now = context.now;
        let begins = matches!(
            action,
            Action::Place(_) | Action::Authenticate(Request::Begin(..))
        );
        let client = login.session.origin().client.ip();
        if begins
            && let Some(until) = context.placement.penalties.held(client, since(now))
            && login.session.hold(until)
        {
            return;
        }
        match action {
            // What came behind STARTTLS in one packet came in clear text: no reader of good will does that.
            Action::ClientTls(behind) if !behind.is_empty() => {
                self.handshake_failed("commands in clear text behind STARTTLS", context);
                self.stage = Stage::Over;
            }
            Action::ClientTls(_) => match server(&self.service) {
                Ok(tls) => {
                    self.client.begin_tls(tls, context.io);
                    login.handshakes.0 = true;
                }
                Err(_) => self.stage = Stage::Over,
            },
            Action::Authenticate(request) => self.authenticate(request, context),
            Action::Place(_) => self.place(context),
            Action::Dial(place) => self.dial(place, context),
            Action::BackendTls => self.backend_tls(context),
            Action::HangUp => {
                login.handshakes.1 = false;
                login.claim = None;
                self.hang_up(context.io);
            }
            Action::Claim(_, backend) => self.accepted(backend, context),
            Action::Delay(client) => {
                let asked = login.session.asked().unwrap_or(since(now));
                let delay = context.placement.penalties.refused(client, asked);
                login.session.delayed(delay, since(now));
            }
            Action::Relay(behind) => {
                let user = context.placement.key(login.session.mailbox()).hash;
                context.placement.penalties.accepted(client, user);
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

fn server(service: &Service) -> io::Result<Tls> {
    ServerConnection::new(Arc::clone(&service.server))
        .map(Tls::new)
        .map_err(io::Error::other)
}

fn since(now: Mono) -> Duration {
    Duration::from_nanos(now.0)
}
