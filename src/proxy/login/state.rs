//! The state of a login, and what its thread asks of it between events.

use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use homing_core::{Mono, UserHash};
use homing_dial::backend::Upstream;
use homing_mail::login_slots::WaitsFor;
use homing_mail::session::{Destination, Session};
use homing_os::clock::nanos;
use homing_os::driver::Driver;
use homing_tls::Stream;

use super::backend_queue::BackendQueue;
use super::backend_time::BackendTime;
use super::handshake::{Handshake, before_handshake};
use super::password::PasswordState;
use super::stopwatch::Stopwatch;
use crate::config::Service;
use crate::limits::budget::Budget;
use crate::metrics::waiting_logins::WaitingLoginGuard;
use crate::origin::{Peer, origin, protection};
use crate::placement::Placement;
use crate::placement::search::PlaceSearch;
use crate::registry::login_turns::Turn;
use crate::registry::{LoginGuard, SessionGuard};
use crate::relay::AcceptedLogin;
use crate::sockets::buffers::{Buffers, Side, Sockets, Width};
use crate::sockets::lingering::close_at_once;
use crate::thread::client_end::{BUSY_CHECK_INTERVAL, ClientEnd};
use crate::thread::context::SessionContext;
use crate::token::Token;
use crate::trace::LoginTrace;

/// While this many bytes wait for the client, nothing more is read from it. Answers before the login are short.
const MAX_WAITING: usize = 4 * 1024;

/// How often a login that waits for an absent backend looks whether a probe is due, or its user has another backend.
const PARKED_INTERVAL: u64 = Mono::SECOND / 2;

/// How a login ends.
pub(crate) enum LoginEnd {
    /// The backend has accepted the user, whose place is claimed: the relay begins.
    Accepted(Box<AcceptedLogin>),
    /// The client still gets what was sent to it.
    Close,
    /// The client's socket is closed without another word.
    Drop,
}

/// What placement could not decide. It is asked again in each tick, and when the login is woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Undecided {
    /// Which backend the user has: the login's turn has not come, or the user is being moved.
    Place,
    /// Whether this is still the user's backend, now that a move would find the login.
    Confirmation(Destination),
    /// Whether the user, whom the backend has accepted, may stay there, or whether that backend checks passwords.
    Claim,
}

/// A client that is not logged in.
pub(crate) struct Login {
    pub(super) client: ClientEnd,
    pub(super) session: Session,
    pub(super) backend: Option<Upstream>,
    /// TLS that is being made, by [`Side`].
    pub(super) handshakes: [Option<Box<Handshake>>; 2],
    /// The newest version of TLS that the client knows.
    pub(super) offered_tls: Option<&'static str>,
    /// Bytes that have come from the client.
    pub(super) received: usize,
    pub(super) password: PasswordState,
    pub search: PlaceSearch,
    /// When the login may ask a backend, among the logins of its user.
    pub(super) user_turn: Turn,
    pub(super) queue: BackendQueue,
    /// Runs while the login is in any queue, so that waits which overlap count once.
    pub(super) queue_time: Stopwatch,
    pub(super) backend_time: BackendTime,
    pub(super) undecided: Option<Undecided>,
    /// Lets a move find it, from the choice of a backend until it leaves that. `None` too if the user is not placed.
    pub(super) pending: Option<LoginGuard>,
    /// The login's session, from the claim until the relay begins. That is one event, unless the next process decides
    /// the claim.
    pub(super) entered: Option<SessionGuard>,
    /// Counts it for the status while it has waited for its user's place for long.
    pub(super) stalled: Option<WaitingLoginGuard>,
    /// The client has waited for a move of its user, which the verdict allows for.
    pub(super) has_waited_for_move: bool,
    /// The backend has responded to the last try with a temporary failure, other than a user's own limit.
    pub(super) has_backend_error: bool,
    /// The last connect has failed for a lack of this host, such as of source ports.
    pub(super) lacks_socket: bool,
    /// `homing check --login` has announced the connection.
    pub(super) is_test: bool,
    /// `Some` if an operator traces any user: this may turn out to be that one.
    pub(super) trace: Option<Box<LoginTrace>>,
}

impl Login {
    /// A client has connected, and gets this `key`. `width`: that of its socket. [`Login::drive`] sends the greeting.
    ///
    /// # Errors
    /// Out of memory.
    pub fn new(
        socket: OwnedFd,
        key: usize,
        service: Arc<Service>,
        peer: Peer,
        width: Width,
        context: &mut SessionContext<'_>,
    ) -> io::Result<Box<Login>> {
        let has_tls = service.implicit_tls;
        let protection = protection(&service.config, &peer, has_tls);
        let is_test = peer.is_test;
        let mut origin = origin(peer, &service.config);
        origin.certificate = before_handshake(service.client_certificate);
        let policy = Arc::clone(&service.policy);
        let timestamp = context.checks.timestamp(&service);
        let stream = Stream::new(context.io.adopt(socket, Token::Client(key).into())?);
        let is_traced = context.link.proxy.traces.is_any_active(context.now);
        Ok(Box::new(Login {
            trace: is_traced.then(|| LoginTrace::new(policy.protocol)),
            client: ClientEnd::new(service, key, stream, Buffers::new(width, 0)),
            session: Session::new(policy, origin, protection, timestamp, context.time()),
            backend: None,
            handshakes: [has_tls.then(|| Box::new(Handshake::of_client())), None],
            offered_tls: None,
            received: 0,
            password: PasswordState::default(),
            search: PlaceSearch::default(),
            user_turn: Turn::default(),
            queue: BackendQueue::default(),
            queue_time: Stopwatch::default(),
            backend_time: BackendTime::default(),
            undecided: None,
            pending: None,
            entered: None,
            stalled: None,
            has_waited_for_move: false,
            has_backend_error: false,
            lacks_socket: false,
            is_test,
        }))
    }

    pub fn client_mut(&mut self) -> &mut ClientEnd {
        &mut self.client
    }

    pub fn sockets(&self) -> Sockets<'_> {
        Sockets {
            client: &self.client.stream,
            backend: self.backend.as_deref(),
        }
    }

    /// The client's address, as a proxy in front may have named it.
    pub fn client_ip(&self) -> IpAddr {
        self.session.origin().client.ip()
    }

    /// Whether a kick with this number means it.
    pub fn has_number(&self, number: u64) -> bool {
        self.pending
            .as_ref()
            .is_some_and(|pending| pending.live().position.number == number)
    }

    /// Whether TLS with this side is being made.
    pub fn is_handshaking(&self, side: Side) -> bool {
        self.handshakes[side as usize].is_some()
    }

    /// Whether this side has bytes of a handshake that wait for the CPU.
    pub fn is_queued(&self, side: Side) -> bool {
        self.handshakes[side as usize]
            .as_deref()
            .is_some_and(Handshake::is_queued)
    }

    /// Whether the login waits for its turn at a backend. It is not evicted meanwhile.
    pub fn is_in_backend_queue(&self) -> bool {
        self.queue.waits_for(&self.session).is_some()
    }

    /// Whether the login leaves its slot to others, since its backend is busy or absent.
    pub fn is_set_aside(&self) -> bool {
        self.is_in_backend_queue() || self.session.absence_since().is_some()
    }

    /// What the login waits for, which decides how soon it must make room.
    pub fn waits_for(&self) -> WaitsFor {
        if self.is_queued(Side::Client) || self.is_queued(Side::Backend) {
            // A client can make its own wait for a key long, and must not keep a slot from others by that.
            self.awaited_key()
                .map_or(WaitsFor::Server, |_| WaitsFor::Client)
        } else if self.password.holds_request() {
            WaitsFor::Penalty
        } else {
            self.session.waits_for()
        }
    }

    /// When [`Login::tick`] has something to do.
    pub fn next_due(&self, now: Mono) -> Mono {
        let soon = now.after(1);
        if self.undecided.is_some() || self.password.waits_for_turn() {
            return soon;
        }
        let latest = match self.session.is_parked() {
            true => now.after(PARKED_INTERVAL),
            false => now.after(nanos(BUSY_CHECK_INTERVAL)),
        };
        let deadline = self.session.deadline();
        deadline.map_or(latest, |deadline| Mono(nanos(deadline)).clamp(soon, latest))
    }

    /// Brings its charge in the budget up to date.
    pub fn account(&mut self, budget: &mut Budget) {
        let exchanged = self.received + self.client.stream.sent as usize;
        self.client.buffers.account_login(exchanged, budget);
    }

    /// Asks the driver for what is to come next.
    pub fn listen(&self, io: &mut dyn Driver, budget: &Budget) {
        let client = self.client.stream.sock;
        let reads_client = !self.is_queued(Side::Client)
            && self.session.wants_client()
            && !self.password.holds_answer()
            && io.has_room(client, MAX_WAITING);
        // What a backend says behind its OK is for the relay.
        let reads_backend =
            !self.is_queued(Side::Backend) && self.undecided != Some(Undecided::Claim);
        let backend = self
            .backend
            .as_ref()
            .filter(|_| reads_backend)
            .map(|backend| backend.sock);
        for sock in reads_client.then_some(client).into_iter().chain(backend) {
            match self.client.buffers.is_short(budget) {
                true => io.read(sock),
                false => io.read_ahead(sock),
            }
        }
    }

    /// After [`LoginEnd::Accepted`]: gives up the login's turns, and returns what the relay keeps.
    pub fn into_client(self) -> ClientEnd {
        self.client
    }

    /// Ends a login that has not succeeded: withdraws its question to the auth service, and leaves its backend.
    pub fn abandon(mut self, context: &mut SessionContext<'_>) -> ClientEnd {
        self.password.withdraw(context);
        self.hang_up(context.io);
        self.client
    }

    /// Closes the backend's connection, and gives up all that the login holds there.
    pub(super) fn hang_up(&mut self, io: &mut dyn Driver) {
        if let Some(backend) = self.backend.take() {
            close_at_once(&backend, io);
        }
        self.handshakes[Side::Backend as usize] = None;
        self.undecided
            .take_if(|undecided| *undecided != Undecided::Place);
        self.search.forget_question();
        self.entered = None;
        self.pending = None;
        self.queue.leave();
    }

    /// The hash of the mailbox that logs in. It is not computed again once the login has a backend.
    pub(super) fn user_hash(&self, placement: &mut Placement) -> UserHash {
        match &self.pending {
            Some(pending) => pending.live().about.hash,
            None => placement.key(self.session.mailbox()).hash,
        }
    }

    /// Whether the password may be checked now. If not, the dialogue is held, and the login is woken for its turn.
    pub(super) fn has_password_turn(&mut self, context: &SessionContext<'_>) -> bool {
        self.password
            .has_turn(&mut self.session, self.client.token(), context)
    }
}

/// Each login is copied once and wiped once. Above this size glibc takes `rep stosb`, which valgrind counts by the byte.
#[test]
fn a_login_does_not_grow() {
    assert!(size_of::<Login>() <= 2040, "{}", size_of::<Login>());
}
