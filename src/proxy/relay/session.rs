//! The state of a session, and what its thread asks of it between events.

use std::fmt;
use std::net::IpAddr;
use std::ops::ControlFlow::{self, Continue};
use std::time::Duration;

use homing_core::{Mono, UserKey};
use homing_mail::Secret;
use homing_mail::log::Who;
use homing_mail::sasl::Mechanism;
use homing_mail::scanner::{Scanner, SessionProbe};
use homing_os::clock::{self, nanos};
use homing_os::driver::Driver;
use homing_tls::Stream;

use super::delivery::{DeliveryWatch, LASTING};
use super::download::DownloadWatch;
use super::id_watch::IdWatch;
use crate::limits::budget::Budget;
use crate::registry::SessionGuard;
use crate::sockets::buffers::{Side, Sockets};
use crate::sockets::keepalive::SEND_LIMIT;
use crate::thread::client_end::{BUSY_CHECK_INTERVAL, ClientEnd};
use crate::thread::context::SessionContext;
use crate::trace::SessionTrace;

/// How long the rest of a TLS record may take. A phone in a tunnel has the same time to acknowledge what it is sent.
const PARTIAL_RECORD_LIMIT: Duration = SEND_LIMIT;

/// What a login hands to its session.
pub(crate) struct AcceptedLogin {
    pub backend: Stream,
    pub entered: SessionGuard,
    /// The user's key in the user table. `None`: the user is not placed, since the auth service or the listener has
    /// named the backend.
    pub user: Option<UserKey>,
    /// The name that has logged in, if it is not the mailbox's.
    pub typed: Option<Box<[u8]>>,
    pub mechanism: Mechanism,
    /// Where the client has connected to.
    pub local: IpAddr,
    pub scanner: Scanner,
    pub id_watch: Option<Box<IdWatch>>,
    /// What the client has sent behind its login.
    pub pipelined: Secret,
}

/// How the backend's connection of a session is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BackendClose {
    /// The backend gets the last commands, and the session stays registered until the backend has closed too.
    InOrder,
    /// In order, but no further command reaches the backend: the user may be logged in at another one already.
    Superseded,
    /// Close without waiting: the backend has closed, or the connection is reset.
    AtOnce,
}

/// How a session ends. The log has the reason by then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RelayEnd {
    pub(super) backend: BackendClose,
    /// The backend's TLS has ended without close_notify, and before the client's. The client gets none either.
    pub(super) is_truncated: bool,
}

impl RelayEnd {
    /// The usual end, by [`BackendClose::InOrder`].
    pub const IN_ORDER: RelayEnd = RelayEnd::by(BackendClose::InOrder);

    pub(super) const fn by(backend: BackendClose) -> RelayEnd {
        RelayEnd {
            backend,
            is_truncated: false,
        }
    }
}

/// What goes from the client of a session to its backend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientFlow {
    /// Nothing since the login, so the backend owes no answer.
    Unused,
    Open,
    /// The client has closed its sending side. The backend sees that behind the bytes that wait.
    Finishing,
    /// The backend answers the last commands, and then closes.
    Closed,
}

/// What is known of a session's place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlaceState {
    /// The session's user lives at its backend.
    Settled,
    /// The last check could not decide, or a graceful end is on its way. Each round checks again.
    Open,
    /// The sweep has found its user elsewhere. The kick has one round to arrive.
    Overdue,
}

/// What few sessions have. It takes one word of the others.
#[derive(Debug, Default)]
pub(super) struct RelayExtras {
    /// The name that has logged in, if it is not the mailbox's.
    typed: Option<Box<[u8]>>,
    pub probe: Option<SessionProbe>,
    /// When `probe` began.
    pub probe_began: Mono,
    pub id_watch: Option<Box<IdWatch>>,
}

impl RelayExtras {
    /// The extras of a session that has logged in by another name than its mailbox's.
    pub fn with_typed(name: Box<[u8]>) -> Box<RelayExtras> {
        Box::new(RelayExtras {
            typed: Some(name),
            ..RelayExtras::default()
        })
    }

    pub fn is_empty(&self) -> bool {
        self.typed.is_none() && self.probe.is_none() && self.id_watch.is_none()
    }

    /// Whether the bytes of `side` must take the slower way, by a copy.
    #[inline]
    pub fn needs_copy(&self, side: Side) -> bool {
        self.probe.is_some() || side == Side::Client && self.id_watch.is_some()
    }
}

/// A client that is logged in. It is this one value: it points into no other connection and no task, and its timer and
/// its sockets are numbers.
pub(crate) struct Relay {
    pub(super) client: ClientEnd,
    pub(super) backend: Stream,
    /// Lets operators see the session, and kicks find it.
    pub(super) entered: SessionGuard,
    /// Sees all bytes before they pass.
    pub(super) scanner: Scanner,
    pub(super) client_flow: ClientFlow,
    pub(super) delivery: DeliveryWatch,
    pub(super) download: DownloadWatch,
    /// The user's key in the user table. `None`: the user is not placed.
    pub(super) user: Option<UserKey>,
    pub(super) place: PlaceState,
    /// When the session's user was last refreshed, in seconds of the system clock, by which users expire.
    pub(super) refreshed: u32,
    /// The version of the rules for names that it was last checked against.
    pub(super) names_seen: u32,
    /// The session ends when nothing is under way, and its thread looks after that.
    pub(super) ends_gracefully: bool,
    pub(super) extras: Option<Box<RelayExtras>>,
    pub(super) mechanism: Mechanism,
    /// Where the client has connected to.
    pub(super) local: IpAddr,
    /// [`Relay::sent`], when the bytes were last added to the proxy's traffic.
    pub(super) counted: [u32; 2],
    pub(super) trace: Option<Box<SessionTrace>>,
}

impl Relay {
    /// The session of a login, and the bytes that [`Relay::begin`] must get next.
    pub fn of_login(client: ClientEnd, login: AcceptedLogin) -> (Relay, Secret) {
        let mut extras = login.typed.map(RelayExtras::with_typed);
        if let Some(watch) = login.id_watch {
            extras.get_or_insert_default().id_watch = Some(watch);
        }
        let relay = Relay {
            client,
            backend: login.backend,
            entered: login.entered,
            scanner: login.scanner,
            client_flow: ClientFlow::Unused,
            delivery: DeliveryWatch::default(),
            download: DownloadWatch::default(),
            user: login.user,
            place: PlaceState::Settled,
            refreshed: clock::wall().0 as u32,
            names_seen: 0,
            ends_gracefully: false,
            extras,
            mechanism: login.mechanism,
            local: login.local,
            counted: [0; 2],
            trace: None,
        };
        (relay, login.pipelined)
    }

    /// The name that has logged in, if it is not the mailbox's.
    pub(super) fn typed(&self) -> Option<&[u8]> {
        self.extras.as_ref()?.typed.as_deref()
    }

    pub fn client_mut(&mut self) -> &mut ClientEnd {
        &mut self.client
    }

    pub fn sockets(&self) -> Sockets<'_> {
        Sockets {
            client: &self.client.stream,
            backend: Some(&self.backend),
        }
    }

    /// Whether a kick with this number means it.
    pub fn has_number(&self, number: u64) -> bool {
        self.entered.number() == number
    }

    /// Brings its charge in the budget up to date after an event.
    pub fn account(&mut self, io: &dyn Driver, budget: &mut Budget) {
        let sockets = Sockets {
            client: &self.client.stream,
            backend: Some(&self.backend),
        };
        self.client.buffers.account_session(sockets, io, budget);
    }

    /// When [`Relay::tick`] has something to do. `None`: the session is idle.
    pub fn next_due(&self, now: Mono) -> Option<Mono> {
        let is_busy = self.client.has_finished()
            || self.place != PlaceState::Settled
            || self.may_download()
            || self.delivery.is_awaited(&self.backend)
            || self.scanner.held_until().is_some()
            || self.has_uncounted_bytes();
        match is_busy {
            true => Some(now.after(nanos(BUSY_CHECK_INTERVAL))),
            false if self.delivery.is_kept_alive() => None,
            false => Some(self.entered.live().since.after(nanos(LASTING))),
        }
    }

    /// Handles the expiry of the session's timer.
    pub fn tick(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        self.count_bytes(context);
        self.note_download(context);
        let sockets = Sockets {
            client: &self.client.stream,
            backend: Some(&self.backend),
        };
        self.client
            .buffers
            .measure(sockets, context.io, context.budget);
        if self.partial_record_age(context) >= PARTIAL_RECORD_LIMIT {
            return self.end_and_wake(
                "Disconnected by proxy: Timeout within a TLS record",
                context,
            );
        }
        if self.is_answered() {
            self.delivery.note_response(&self.backend);
        }
        let live = self.entered.live();
        self.delivery
            .keep_alive_if_lasting(&self.client, &self.backend, live, context);
        if self.delivery.has_timed_out(&self.backend, live, context) && !self.awaits_only_probe() {
            return self.end_for_silent_backend(context);
        }
        self.pass_half_close(context)?;
        match self.place {
            _ if !context.placement.is_local() => Continue(()),
            // Its login may have begun before a reload.
            PlaceState::Settled => self.end_if_renamed(context),
            PlaceState::Open | PlaceState::Overdue => self.check_place(context),
        }
    }

    /// Whether the backend has responded to each byte. The scanner does not see a probe, nor the DONE of a half-close.
    fn is_answered(&self) -> bool {
        self.scanner.is_answered() && self.probe().is_none() && !self.client.has_finished()
    }

    /// For how long the rest of a TLS record has not come. A side may be held back while anything waits for the other.
    fn partial_record_age(&mut self, context: &SessionContext<'_>) -> Duration {
        let age = |end: &mut Stream, other: &Stream| match end.buffered() {
            0 => 0,
            _ => end.partial_age(context.now, context.io.waiting(other.sock) == 0),
        };
        let of_client = age(&mut self.client.stream, &self.backend);
        let of_backend = age(&mut self.backend, &self.client.stream);
        Duration::from_nanos(of_client.max(of_backend))
    }

    /// For the log: what has happened, to whom, from where, and at which backend.
    pub(super) fn log_line(&self, event: fmt::Arguments<'_>) -> String {
        let live = self.entered.live();
        let who = Who {
            user: self.typed().unwrap_or(&live.about.user),
            mechanism: Some(self.mechanism),
            client: live.about.client,
            local: self.local,
            tls: live.about.tls,
            session: &live.position.id,
        };
        who.at(live.about.address(), event)
    }
}
