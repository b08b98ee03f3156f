//! One connection to another proxy. Only the mesh can borrow one mutably.
//!
//! | module | what it is about |
//! |---|---|
//! | `handshake` | its steps from TCP to DONE, and what the peer has proved |
//! | `traffic`, `tally` | its bytes in both directions; what is counted of them |
//! | `timeouts`, `keepalive` | when it is pinged, probed or given up; when it says that it still reads |
//! | `segments` | its end of a tunnel |

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::clocks::{Correction, PeerClock};
use super::flood::Meter;
use crate::Mono;
use crate::ring::driver::ConnId;
use homing_wire::identity::BackendId;
use homing_wire::line::Splitter;
use homing_wire::ring::{
    Context, JoinKind, MemberId, ProcessToken, RingLevel, Role, Settings, Stage,
};

mod handshake;
mod keepalive;
mod segments;
mod tally;
mod timeouts;
mod traffic;

pub(super) use handshake::TlsStep;
use keepalive::Keepalive;
pub(super) use segments::{Arrival, MAX_HOPS, Tunnel};
use tally::Tally;
pub(super) use timeouts::{ANSWER, Due};

/// What a peer has said in its VERSION line. All is zero before that line.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeerVersion {
    pub minor: u32,
    pub level: RingLevel,
    /// The peer was in no complete ring. It has what it remembers and, if it has served alone, sessions.
    pub is_joining: bool,
    /// The peer began alone, and has been in no ring with others since.
    pub began_alone: bool,
    /// How the peer joins. `None`: it does not, or it is Dovecot's director.
    pub join_kind: Option<JoinKind>,
}

/// The home records that a peer has asked for.
#[derive(Debug, Default)]
pub(crate) struct HomeTransfer {
    /// The lowest is sent first, so the mark of an initialised set comes last.
    pub groups: BTreeSet<usize>,
    /// The group that is sent in part, and its last name.
    pub position: Option<(usize, Vec<u8>)>,
}

/// What the parts above the mesh have exchanged over a connection. It ends with the connection.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    /// The peer's settings of the whole ring, once it has sent them.
    pub settings: Option<Settings>,
    /// ASK-FIRST has gone one way or the other.
    pub asks_first: bool,
    /// The peer's block of backends does not count here.
    pub ignores_backends: bool,
    /// During a block of backends that replaces ours: those of ours that it has not named yet.
    pub unnamed_backends: Option<BTreeSet<BackendId>>,
    /// The peer's backends have replaced ours.
    pub has_replaced_backends: bool,
    /// The backends that have replaced ours had no stamps.
    pub has_sent_unstamped_list: bool,
    /// This proxy was in no complete ring when it sent its backends.
    pub has_offered_as_joiner: bool,
    /// The commands that the peer has sent while this proxy was joining: for each backend, each issuer's last number.
    pub commands: BTreeMap<BackendId, BTreeMap<MemberId, u32>>,
    /// Only at the left, in a ring with Dovecot's director: each issuer's last number about each backend.
    pub command_numbers: BTreeMap<(BackendId, MemberId), u32>,
    /// The issuers and numbers of commands that count only when this peer sends them.
    pub awaited_commands: BTreeSet<(MemberId, u32)>,
    /// A SYNC of the peer has had our hosts hash.
    pub has_agreed: bool,
    /// The peer joins with a clock that differs from a complete ring's, and no SYNC of it has agreed yet.
    pub is_distrusted: bool,
    /// How many outdated lines about each backend were rejected while one side was joining.
    pub rejections: BTreeMap<BackendId, u8>,
    /// The peer has been sent our backends, so that users follow.
    pub has_our_backends: bool,
    /// The next shard whose users the peer is sent. `None`: all were, or none are.
    pub next_shard: Option<usize>,
    /// The peer is sent our users once more, after DONE. SYNCs wait for the last of them.
    pub repeats_users: bool,
    /// The home records that the peer has asked for.
    pub homes: HomeTransfer,
    /// The digest of the map whose checksums the peer was sent.
    pub map_digest: Option<u64>,
}

/// Why a member is dialled.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Dial {
    /// To become our right. A Homing proxy must answer sooner than a Dovecot.
    Right { expects_homing: bool },
    /// Only to find out whether the host of this silent neighbour is there.
    Knock(ConnId),
    /// Only to tell a removed proxy of that.
    Notice,
}

/// One connection, over a socket or through a tunnel.
#[derive(Debug)]
pub(crate) struct PeerConnection {
    role: Role,
    /// Where the connection comes from or goes to.
    address: IpAddr,
    /// The proxy at the other end: the one that was dialled, or the one that ME names.
    member: Option<MemberId>,
    version: PeerVersion,
    exchange: Exchange,
    clock: PeerClock,
    tally: Tally,
    meter: Meter,
    keepalive: Keepalive,
    /// When the connection was dialled or accepted.
    since: Mono,
    last_input: Mono,
    /// The TCP connection is established.
    is_connected: bool,
    /// TLS protects the lines.
    is_secure: bool,
    /// The ring is synced as far as this neighbour is concerned.
    is_synced: bool,
    /// What a named dialler has said in PROCESS.
    token: Option<ProcessToken>,
    /// The tunnel that carries the connection; `None`: it has a socket.
    tunnel: Option<Tunnel>,
    /// The named members that the peer may claim to be.
    proven: Vec<MemberId>,
    /// TCP took so long that a tunnel was tried.
    has_tried_tunnel: bool,
    stage: Stage,
    /// TLS is about to begin, so lines outside of it are ignored.
    is_securing: bool,
    /// Our VERSION and ME are out, and TLS has begun or will not, so that other lines may follow.
    is_greeted: bool,
    splitter: Splitter,
    /// Bytes that the driver has not taken yet.
    out: Vec<u8>,
    /// Bytes that the driver has taken and not written yet.
    unsent: usize,
    /// When the connection's handshake was complete.
    established: Option<Mono>,
    /// The dialled member was a Homing proxy when it was met last.
    expects_homing: bool,
    /// The last time that something came in or, of our users, went out.
    progress: Mono,
    /// Since when a PONG is due.
    ping: Option<Mono>,
    /// When its member was last dialled again because of its silence.
    probed: Option<Mono>,
    /// This connection only finds out whether the host of that neighbour answers.
    knocks_for: Option<ConnId>,
    /// This connection only tells a removed proxy of that.
    is_notice: bool,
    /// The peer is being pinged because another proxy wants its place.
    is_challenged: bool,
    /// When the peer was sent CONNECT. What it sends is discarded from then on.
    sent_away: Option<Mono>,
    /// When the connection is closed because the peer has sent CONNECT.
    close_at: Option<Mono>,
    /// Since when a better left waits for its place.
    displaced: Option<Mono>,
    /// When the last of all our users was written.
    all_users_sent: Option<Mono>,
    /// Since when our side of the handshake is complete but for DONE.
    owes_done: Option<Mono>,
    /// What the last PING took that was sent since then.
    round_trip: Option<Duration>,
    /// The dialler has sent the last of its users.
    has_sent_table: bool,
}

impl PeerConnection {
    fn new(role: Role, address: IpAddr, member: Option<MemberId>, now: Mono) -> PeerConnection {
        PeerConnection {
            role,
            address,
            member,
            version: PeerVersion::default(),
            exchange: Exchange::default(),
            clock: PeerClock::default(),
            tally: Tally::default(),
            meter: Meter::new(now),
            keepalive: Keepalive::default(),
            since: now,
            last_input: now,
            is_connected: role == Role::Acceptor,
            is_secure: false,
            is_synced: false,
            token: None,
            tunnel: None,
            proven: Vec::new(),
            has_tried_tunnel: false,
            stage: Stage::Version,
            is_securing: false,
            is_greeted: false,
            splitter: Splitter::default(),
            out: Vec::new(),
            unsent: 0,
            established: None,
            expects_homing: false,
            progress: now,
            ping: None,
            probed: None,
            knocks_for: None,
            is_notice: false,
            is_challenged: false,
            sent_away: None,
            close_at: None,
            displaced: None,
            all_users_sent: None,
            owes_done: None,
            round_trip: None,
            has_sent_table: false,
        }
    }

    /// A connection that the ring listener has accepted.
    pub fn accepted(source: IpAddr, now: Mono) -> PeerConnection {
        PeerConnection::new(Role::Acceptor, source, None, now)
    }

    /// A connection that the driver is told to open.
    pub fn dialled(to: MemberId, address: IpAddr, purpose: Dial, now: Mono) -> PeerConnection {
        let mut peer = PeerConnection::new(Role::Dialler, address, Some(to), now);
        match purpose {
            Dial::Right { expects_homing } => peer.expects_homing = expects_homing,
            Dial::Knock(neighbour) => peer.knocks_for = Some(neighbour),
            Dial::Notice => peer.is_notice = true,
        }
        peer
    }

    /// What the parser needs to know of the connection.
    pub fn context(&self) -> Context {
        Context {
            stage: self.stage,
            role: self.role,
            peer_minor: self.version.minor,
        }
    }

    /// Whether ME has come, so that ordinary commands may come and go.
    pub fn is_introduced(&self) -> bool {
        !matches!(self.stage, Stage::Version | Stage::Me)
    }

    /// Whether the connection's handshake is complete.
    pub fn is_established(&self) -> bool {
        self.established.is_some()
    }

    /// Whether the connection's lines are followed: it was not told to leave, and is not about to begin TLS.
    pub fn is_heard(&self) -> bool {
        self.sent_away.is_none() && !self.is_securing
    }

    /// Whether this proxy has dialled the connection.
    pub fn is_dialler(&self) -> bool {
        self.role == Role::Dialler
    }

    /// See [`Dial::Notice`].
    pub fn is_notice(&self) -> bool {
        self.is_notice
    }

    /// False: the peer is Dovecot's director, or has not said VERSION yet.
    pub fn is_homing(&self) -> bool {
        self.version.level > RingLevel::Dovecot
    }

    /// Whether the peer lacks some of this release's extensions, or has not said VERSION yet.
    pub fn is_older(&self) -> bool {
        self.version.level < RingLevel::OWN
    }

    /// Whether a line for all members but `except` goes to it.
    pub fn is_other_than(&self, except: Option<MemberId>) -> bool {
        except.is_none() || self.member != except
    }

    /// Whether the peer has announced a level that is refused.
    pub fn is_too_old(&self) -> bool {
        self.version.level == RingLevel::TooOld
    }

    /// Whether the peer was in no complete ring when it sent VERSION.
    pub fn is_joining(&self) -> bool {
        self.version.is_joining
    }

    /// As in [`PeerVersion`].
    pub fn began_alone(&self) -> bool {
        self.version.began_alone
    }

    /// As in [`PeerVersion`].
    pub fn join_kind(&self) -> Option<JoinKind> {
        self.version.join_kind
    }

    /// The proxy that was dialled, or that ME has named.
    pub fn member(&self) -> Option<MemberId> {
        self.member
    }

    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// The time since the connection was dialled or accepted.
    pub fn age(&self, now: Mono) -> Duration {
        now.duration_since(self.since)
    }

    /// What is added to the times that the peer says.
    pub fn correction(&self) -> Correction {
        self.clock.correction()
    }

    /// By how many seconds the peer's clock is ahead of ours. Negative: it is behind. `None`: it has not shown it.
    pub fn clock_lead(&self) -> Option<i64> {
        self.clock.lead()
    }

    /// As [`PeerConnection::clock_lead`], if the peer's answer took no time.
    pub(super) fn least_clock_lead(&self) -> Option<i64> {
        self.clock.least_lead()
    }

    /// The notes of the parts above the mesh. No rule of the connection depends on them.
    pub fn exchange(&self) -> &Exchange {
        &self.exchange
    }

    pub fn exchange_mut(&mut self) -> &mut Exchange {
        &mut self.exchange
    }
}

#[cfg(test)]
impl PeerConnection {
    pub fn pretend_level(&mut self, level: RingLevel) {
        self.version.level = level;
    }

    pub fn pretend_queued(&mut self, bytes: usize) {
        self.tally.added(bytes, bytes);
    }

    pub fn points_spent(&self) -> u64 {
        self.meter.spent()
    }
}
