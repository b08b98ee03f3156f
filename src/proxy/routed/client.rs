//! One client of a routed service: its socket, and the actions of its dialogue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::ops::ControlFlow;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use homing_core::{Mono, UserKey};
use homing_mail::Secret;
use homing_mail::hello::{HelloProgress, HelloScanner};
use homing_mail::log::{Level, Who};
use homing_mail::outbound::Word;
use homing_mail::routed::{
    Action, Context, Dialogue, Event, HoldId, Peer, Reading, RecipientRoom, RoutedProtocol,
    UpstreamId,
};
use homing_os::driver::{self, Driver};
use homing_os::{clock, tcp};
use homing_tls::{Stream, Tls, TlsError, TlsPeer};
use rustls::ServerConnection;

use super::context::RoutedContext;
use super::hold::Hold;
use super::link::RoutedLink;
use super::own_sessions::PAGES_A_TURN;
use super::pending_dials::PendingDial;
use super::spool::Message;
use super::stall::{STALL_SECONDS, Stall};
use crate::config::routed_service::RoutedService;
use crate::limits::budget::{Charge, HOLD_COST, NARROW_COST};
use crate::origin::{self, origin};
use crate::registry::ListPosition;
use crate::sockets::lingering::{Lingering, untaken};
use crate::timers::{Timer, since};
use crate::token::Token;
use homing_certificates::keys::{KeyRequest, take_missing};

/// While this many bytes wait for a peer, nothing more is read for it.
pub(super) const MAX_WAITING: usize = 48 * 1024;
/// Room for actions that a client keeps. One packet of short commands makes tens of thousands, a usual message a dozen.
const MAX_IDLE_ACTIONS: usize = 64;
/// How long a TLS handshake with a client may take.
const HANDSHAKE_TIMEOUT: u64 = 30 * Mono::SECOND;

enum State {
    Open,
    /// TLS is being made, until then at most. `is_first`: the dialogue begins behind it.
    Handshake {
        until: Mono,
        is_first: bool,
        /// `None`: the ClientHello is answered.
        hello: Option<Box<PendingHello>>,
    },
    /// The dialogue has closed it, and its last bytes are on their way.
    Closing(Lingering),
}

/// A ClientHello that is incomplete, or waits for its key.
#[derive(Default)]
struct PendingHello {
    bytes: Vec<u8>,
    scanner: HelloScanner,
    key: Option<Arc<KeyRequest>>,
}

/// A client with all its users and backends.
pub(super) struct Client {
    /// The client's index in the thread's table.
    pub key: usize,
    pub service: Arc<RoutedService>,
    dialogue: Box<dyn Dialogue>,
    pub context: Context,
    /// The client's connection. `None`: it is closed.
    pub stream: Option<Stream>,
    state: State,
    /// What is sent when all actions are done, in one write.
    out: Vec<u8>,
    /// Nothing more comes from it.
    has_finished: bool,
    /// The connection's sending side is closed once all is sent.
    is_finishing: bool,
    /// `Some` while [`MAX_WAITING`] bytes wait for it.
    stall: Option<Stall>,
    pub holds: BTreeMap<HoldId, Hold>,
    /// The holds that have a place, by their user. Without it each recipient of a message would search all others.
    pub holds_by_user: BTreeSet<(UserKey, HoldId)>,
    pub links: BTreeMap<UpstreamId, RoutedLink>,
    pub pending_dials: Vec<PendingDial>,
    pub message: Option<Message>,
    /// `proxy list` has come this far.
    pub listing: Option<ListPosition>,
    pub timer: Timer,
    charge: Charge,
    /// The bytes that an LMTP client's recipients count as, in addition to `charge`.
    recipient_charge: usize,
    /// The client counts in `RoutedResources::reserved_links`.
    reserves_link: bool,
}

impl Client {
    /// Makes the state of a new client. `None`: out of memory.
    pub fn new(
        fd: OwnedFd,
        key: usize,
        service: Arc<RoutedService>,
        peer: origin::Peer,
        io: &mut dyn Driver,
    ) -> Option<Client> {
        let dialogue = service.dialogue(&peer);
        let sock = io.adopt(fd, Token::RoutedClient(key).into()).ok()?;
        Some(Client {
            key,
            dialogue,
            context: Context {
                now: std::time::Duration::ZERO,
                wall: 0,
                origin: origin(peer, &service.config),
                recipient_room: RecipientRoom::Ample,
                actions: VecDeque::new(),
            },
            service,
            stream: Some(Stream::new(sock)),
            state: State::Open,
            out: Vec::new(),
            has_finished: false,
            is_finishing: false,
            stall: None,
            holds: BTreeMap::new(),
            holds_by_user: BTreeSet::new(),
            links: BTreeMap::new(),
            pending_dials: Vec::new(),
            message: None,
            listing: None,
            timer: Timer::OFF,
            charge: Charge::default(),
            recipient_charge: 0,
            reserves_link: false,
        })
    }

    pub fn begin(&mut self, env: &mut RoutedContext<'_>) {
        if let Some(stream) = self.stream.as_ref().filter(|_| env.budget.starts_narrow()) {
            tcp::narrow(env.io.fd(stream.sock));
        }
        match self.service.implicit_tls {
            true => self.await_tls(true, env.now),
            false => self.tell(Event::Begin, env),
        }
    }

    /// Gives the dialogue an event. [`Client::settle`] carries out what follows.
    pub fn tell(&mut self, event: Event<'_>, env: &mut RoutedContext<'_>) {
        match self.state {
            // The dialogue has not begun, so this is the end of the client or of the service.
            State::Handshake { is_first: true, .. } => self.close_socket(env.io),
            _ => {
                self.update_context(env);
                self.dialogue.handle(event, &mut self.context);
            }
        }
    }

    fn update_context(&mut self, env: &RoutedContext<'_>) {
        self.context.now = since(env.now);
        self.context.wall = clock::real().0;
        self.context.recipient_room = env.budget.recipient_room();
    }

    /// Something has happened to the client's socket.
    pub fn happened(&mut self, event: driver::Event, env: &mut RoutedContext<'_>) {
        let Some(stream) = &mut self.stream else {
            return;
        };
        match (event, &self.state) {
            (driver::Event::Received(_), State::Closing(_)) => {}
            (driver::Event::Received(_), State::Handshake { .. }) => {
                let bytes = env.io.received().to_vec();
                self.shake_hands(&bytes, env);
            }
            (driver::Event::Received(_), State::Open) if !stream.has_tls() => {
                self.update_context(env);
                let event = Event::Received(Peer::Client, env.io.received());
                self.dialogue.handle(event, &mut self.context);
            }
            (driver::Event::Received(_), State::Open) => {
                let opened = stream.open(env.io);
                self.opened(opened, env);
            }
            (driver::Event::Ended(_, None), State::Open | State::Closing(_))
                if !env.io.is_write_closed(stream.sock) =>
            {
                self.finished(env);
            }
            (driver::Event::Ended(..) | driver::Event::WriteClosed(_), _) => self.lost(env),
            _ => {}
        }
    }

    /// Takes what TLS has made of the client's bytes.
    fn opened(&mut self, opened: Result<Secret, TlsError>, env: &mut RoutedContext<'_>) {
        match opened {
            Ok(plain) if plain.is_empty() => {}
            Ok(plain) => self.tell(Event::Received(Peer::Client, &plain), env),
            Err(error) => {
                self.log(Level::Info, &error.explain(TlsPeer::Client));
                return self.lost(env);
            }
        }
        if let Some(fault) = self.stream.as_ref().and_then(Stream::fault) {
            self.opened(Err(fault), env);
        } else if self.stream.as_ref().is_some_and(Stream::has_finished) {
            self.finished(env);
        }
    }

    fn finished(&mut self, env: &mut RoutedContext<'_>) {
        if !std::mem::replace(&mut self.has_finished, true) && matches!(self.state, State::Open) {
            self.tell(Event::Finished(Peer::Client), env);
        }
    }

    fn lost(&mut self, env: &mut RoutedContext<'_>) {
        self.close_socket(env.io);
        if !matches!(self.state, State::Closing(_)) {
            self.tell(Event::ClientLost, env);
        }
    }

    fn close_socket(&mut self, io: &mut dyn Driver) {
        if let Some(stream) = self.stream.take() {
            io.close(stream.sock);
        }
    }

    fn await_tls(&mut self, is_first: bool, now: Mono) {
        self.state = State::Handshake {
            until: now.after(HANDSHAKE_TIMEOUT),
            is_first,
            hello: Some(Box::default()),
        };
    }

    /// Only clients of `allow` come here, so their handshakes wait in no queue.
    fn shake_hands(&mut self, bytes: &[u8], env: &mut RoutedContext<'_>) {
        let (
            Some(stream),
            State::Handshake {
                is_first, hello, ..
            },
        ) = (&mut self.stream, &mut self.state)
        else {
            return;
        };
        if let Some(pending) = hello {
            pending.bytes.extend_from_slice(bytes);
            if pending.key.is_none()
                && pending.scanner.scan(&pending.bytes) != HelloProgress::Partial
            {
                self.answer_hello(env);
            }
            return;
        }
        let opened = stream.open_kept(bytes, env.io);
        if opened.is_ok() && stream.is_ready() {
            let origin = &mut self.context.origin;
            (origin.tls, origin.suite) = (true, stream.suite());
            origin.name = stream
                .server_name()
                .and_then(|it| Word::host(it.as_bytes()));
            let event = match is_first {
                true => Event::Begin,
                false => Event::Secured(Peer::Client),
            };
            self.state = State::Open;
            self.tell(event, env);
        }
        self.opened(opened, env);
    }

    /// Answers the whole ClientHello, or has its key loaded.
    fn answer_hello(&mut self, env: &mut RoutedContext<'_>) {
        let (Some(stream), State::Handshake { hello, .. }) = (&mut self.stream, &mut self.state)
        else {
            return;
        };
        let Some(mut pending) = hello.take() else {
            return;
        };
        match ServerConnection::new(homing_certificates::for_hello(
            &self.service.server,
            &pending.bytes,
        )) {
            Ok(tls) => stream.begin_tls(Tls::new(tls), env.io),
            Err(error) => return self.opened(Err(TlsError::Setup(error.into())), env),
        }
        let key = match stream.open_hello(&pending.bytes, env.io, take_missing) {
            ControlFlow::Continue(opened) => return self.opened(opened, env),
            ControlFlow::Break(key) => key,
        };
        let wake = env.link.waker(Token::RoutedClient(self.key));
        pending.key = key.request(self.context.origin.client.ip(), wake);
        if pending.key.is_none() {
            self.log(Level::Info, "too many TLS handshakes wait for their keys");
            return self.lost(env);
        }
        *hello = Some(pending);
    }

    fn awaited_key(&self) -> Option<&KeyRequest> {
        match &self.state {
            State::Handshake { hello, .. } => hello.as_ref()?.key.as_deref(),
            State::Open | State::Closing(_) => None,
        }
    }

    /// Goes on after another thread has done something for this client.
    pub fn wake(&mut self, env: &mut RoutedContext<'_>) {
        if self.awaited_key().is_some_and(KeyRequest::is_done) {
            self.answer_hello(env);
        }
        self.tick_holds(env);
    }

    fn flush(&mut self, io: &mut dyn Driver) {
        let out = take(&mut self.out);
        // Nothing may go out in clear text once TLS is agreed.
        if let (Some(stream), State::Open, false) = (&mut self.stream, &self.state, out.is_empty())
        {
            stream.send(Secret::new(out), io);
        }
    }

    fn act(&mut self, action: Action, env: &mut RoutedContext<'_>) {
        match action {
            Action::Send(Peer::Client, bytes) if self.out.is_empty() => self.out = bytes,
            Action::Send(Peer::Client, bytes) => self.out.extend_from_slice(&bytes),
            Action::StartTls(Peer::Client, behind) => {
                self.flush(env.io);
                self.await_tls(false, env.now);
                if !behind.is_empty() {
                    self.shake_hands(&behind, env);
                }
            }
            Action::Finish(Peer::Client) => {
                self.flush(env.io);
                self.stream.iter_mut().for_each(|it| it.finish(env.io));
                self.is_finishing = true;
            }
            Action::Close(Peer::Client) => self.close(env),
            Action::Send(Peer::Upstream(id), bytes) => self.with_link(id, |it| it.queue(bytes)),
            Action::StartTls(Peer::Upstream(id), behind) => self.start_link_tls(id, &behind, env),
            Action::Finish(Peer::Upstream(id)) => self.with_link(id, |it| it.finish(env.io)),
            Action::Part(id) => self.part(id, env),
            Action::Close(Peer::Upstream(id)) => self.close_link(id, env),
            Action::Dial(id, hold) => self.dial_when_admitted(id, hold, None, env),
            Action::Reuse(id, hold, fields) => self.dial_when_admitted(id, hold, Some(fields), env),
            Action::Redial(id, hold) => self.redial(id, hold, env),
            Action::Cache(id, session) => self.cache_link(id, session, env),
            Action::DialBackend(id, target) => self.dial_backend(id, Ok(target), env),
            Action::ListBackends => self.list_backends(env),
            Action::RunOwn(command) => self.run_own(command, env),
            Action::Hold(id, wanted) => self.hold(id, wanted, env),
            Action::Keep(id) => self.keep(id, env),
            Action::Attribute(id, source) => self.attribute(id, source),
            Action::Release(id, outcome, words) => self.release(id, outcome, &words, env),
            Action::Store(bytes) => self.store(bytes, env),
            Action::Seal => self.seal(env),
            Action::Replay(id) => self.replay(id, env),
            Action::Discard => self.discard(env),
            Action::CountDuplicate => env.link.proxy.routed.count_duplicates(1),
            Action::Log(level, words) => self.log(level, &words),
        }
    }

    fn with_link(&mut self, id: UpstreamId, act: impl FnOnce(&mut RoutedLink)) {
        if let Some(link) = self.links.get_mut(&id) {
            act(link);
        }
    }

    fn close(&mut self, env: &mut RoutedContext<'_>) {
        if !matches!(self.state, State::Closing(_)) {
            self.flush(env.io);
            self.stream.iter_mut().for_each(|it| it.finish(env.io));
            self.state = State::Closing(Lingering::new(true, env.now));
        }
    }

    /// See [`Dialogue::is_delivering`].
    pub fn is_delivering(&self) -> bool {
        self.dialogue.is_delivering()
    }

    /// The time for requests is over.
    pub fn stop(&mut self, env: &mut RoutedContext<'_>) {
        self.tell(Event::Stop, env);
        self.carry_out(env);
        self.close(env);
        for id in Vec::from_iter(self.links.keys().copied()) {
            self.close_link(id, env);
        }
    }

    fn carry_out(&mut self, env: &mut RoutedContext<'_>) {
        while let Some(action) = self.context.actions.pop_front() {
            self.act(action, env);
        }
        self.context.actions.shrink_to(MAX_IDLE_ACTIONS);
    }

    /// Carries out the dialogue's actions, and asks for what is to come next. True: it is over, and all is given back.
    pub fn settle(&mut self, env: &mut RoutedContext<'_>) -> bool {
        self.carry_out(env);
        self.go_on_listing(env);
        // After a stall the places are checked first, and that settles each client again.
        if !self.links.is_empty() && env.placement.permit().lapse().is_none() {
            while self.replay_next(env) {
                self.carry_out(env);
            }
            self.links.values_mut().for_each(|it| it.flush(env.io));
        }
        if !self.dialogue.may_delay(&self.out) {
            self.flush(env.io);
        }
        if let (Some(stream), State::Closing(closing)) = (&self.stream, &self.state)
            && closing.is_over(stream, self.has_finished, env.io)
        {
            self.close_socket(env.io);
        }
        let is_over = self.stream.is_none() && self.links.is_empty();
        if is_over {
            self.discard(env);
            self.release_all(env);
            self.end_own_idle_links(env);
        }
        self.account_memory(is_over, env);
        self.reserve_first_link(is_over, env);
        self.listen(env.io);
        let open = self
            .stream
            .as_ref()
            .filter(|_| matches!(self.state, State::Open));
        let is_stalled = open.is_some_and(|it| !env.io.has_room(it.sock, MAX_WAITING));
        let stall = self.stall.take();
        self.stall = is_stalled.then(|| stall.unwrap_or_else(|| Stall::new(env.now)));
        is_over
    }

    /// Brings the client's charges in the budget for buffers up to date.
    fn account_memory(&mut self, is_over: bool, env: &mut RoutedContext<'_>) {
        let sockets = usize::from(!is_over) + self.links.len();
        let message = self.message.as_ref();
        let mut bytes =
            sockets * NARROW_COST + message.map_or(0, |message| message.memory(sockets));
        let of_dialogue = if is_over { 0 } else { self.dialogue.memory() };
        let of_requests = of_dialogue + self.holds.len() * HOLD_COST;
        if self.is_lmtp() {
            env.budget
                .charge_recipients(&mut self.recipient_charge, of_requests);
        } else {
            bytes += of_requests;
        }
        let charge = Charge {
            bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
            is_login: false,
        };
        env.budget.charge(&mut self.charge, charge);
    }

    /// Keeps a descriptor for an LMTP client without a connection to a backend: even a full proxy allows it one.
    fn reserve_first_link(&mut self, is_over: bool, env: &mut RoutedContext<'_>) {
        env.common.reserved_links -= usize::from(self.reserves_link);
        self.reserves_link = self.is_lmtp() && self.links.is_empty() && !is_over;
        env.common.reserved_links += usize::from(self.reserves_link);
    }

    fn is_lmtp(&self) -> bool {
        self.service.spec.protocol == RoutedProtocol::Lmtp
    }

    fn go_on_listing(&mut self, env: &mut RoutedContext<'_>) {
        for _ in 0..PAGES_A_TURN {
            let has_room = |it: &Stream| env.io.has_room(it.sock, MAX_WAITING);
            if self.listing.is_none() || !self.stream.as_ref().is_some_and(has_room) {
                return;
            }
            self.list_next(env);
            self.carry_out(env);
            self.flush(env.io);
        }
    }

    /// Whether the dialogue wants the bytes of a peer now.
    fn reads(&self, from: Peer, io: &dyn Driver) -> bool {
        let sock = match self.dialogue.reads(from) {
            Reading::No => return false,
            Reading::Yes => None,
            Reading::For(Peer::Client) => self.stream.as_ref().map(|it| it.sock),
            Reading::For(Peer::Upstream(id)) => self.links.get(&id).map(RoutedLink::sock),
        };
        sock.is_none_or(|sock| io.has_room(sock, MAX_WAITING))
    }

    fn listen(&mut self, io: &mut dyn Driver) {
        let streams = self.service.spec.protocol == RoutedProtocol::Doveadm;
        for (id, link) in &self.links {
            link.listen(self.reads(Peer::Upstream(*id), io), streams, io);
        }
        let Some(stream) = &self.stream else {
            return;
        };
        self.is_finishing = self.is_finishing && !stream.half_close(io);
        match &self.state {
            _ if self.has_finished => {}
            State::Closing(closing) => closing.listen(stream, io),
            State::Handshake { .. } if self.awaited_key().is_some() => {}
            State::Handshake { .. } => io.read(stream.sock),
            State::Open if self.message.as_ref().is_some_and(Message::is_behind) => {}
            State::Open if self.reads(Peer::Client, io) => io.read_ahead(stream.sock),
            State::Open => {}
        }
    }

    /// When [`Client::tick`] has something to do.
    pub fn next_due(&self, now: Mono) -> Option<Mono> {
        let own = self.stream.as_ref().and_then(|_| match &self.state {
            State::Open => self.stall.as_ref().map(|it| it.due),
            State::Handshake { until, .. } => Some(*until),
            State::Closing(closing) => Some(closing.due()),
        });
        let dialogue = self.dialogue_due().map(|at| at.max(now.after(1)));
        let holds = self.holds.values().filter_map(|it| it.next_due(now));
        let links = self.links.values().filter_map(|it| it.next_due(now));
        let listing = self.listing.as_ref().map(|_| now.after(1));
        let dials = self.pending_dials.first().map(|_| now.after(1));
        let delayed = self.out.first().map(|_| now.after(1));
        let others = [own, dialogue, listing, dials, delayed]
            .into_iter()
            .flatten();
        holds.chain(links).chain(others).min()
    }

    fn dialogue_due(&self) -> Option<Mono> {
        let has_begun = !matches!(self.state, State::Handshake { is_first: true, .. });
        self.dialogue
            .deadline()
            .filter(|_| has_begun)
            .map(|at| Mono(clock::nanos(at)))
    }

    /// Handles the expiry of the client's timer.
    pub fn tick(&mut self, env: &mut RoutedContext<'_>) {
        match (&mut self.state, &self.stream) {
            (State::Handshake { until, .. }, Some(_)) if env.now >= *until => {
                self.log(Level::Info, "the TLS handshake has timed out");
                self.lost(env);
            }
            (State::Closing(closing), Some(stream)) => {
                let is_over = closing.tick(stream, env.io, env.now);
                if is_over {
                    self.close_socket(env.io);
                }
            }
            (State::Open, Some(stream)) => {
                let stall = self.stall.as_mut().filter(|it| env.now >= it.due);
                if stall.is_some_and(|it| it.is_over(untaken(stream, env.io), env.now)) {
                    let why = format!("the client has read nothing for {STALL_SECONDS} s");
                    self.log(Level::Warning, &why);
                    self.lost(env);
                }
            }
            _ => {}
        }
        self.flush(env.io);
        self.tick_links(env);
        self.tick_holds(env);
        self.tick_dials(env);
        if self.dialogue_due().is_some_and(|at| at <= env.now) {
            self.tell(Event::Tick, env);
        }
    }

    /// The end of a line in the log.
    pub fn who<'a>(&'a self, user: &'a [u8]) -> Who<'a> {
        let origin = &self.context.origin;
        Who {
            user,
            mechanism: None,
            client: origin.client.ip(),
            local: origin.local.ip(),
            tls: origin.tls,
            session: &origin.session,
        }
    }

    fn log(&self, level: Level, words: &str) {
        self.log_line(level, format_args!("{words}: {}", self.who(b"")));
    }

    pub fn log_line(&self, level: Level, line: std::fmt::Arguments<'_>) {
        let name = self.service.spec.protocol.name();
        match level {
            Level::Error => tracing::error!("{name}: {line}"),
            Level::Warning => tracing::warn!("{name}: {line}"),
            Level::Info => tracing::info!("{name}: {line}"),
        }
    }
}
