//! One connection to another proxy.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::clocks::PeerClock;
use super::flood::Meter;
use super::tally::Tally;
use crate::Mono;
use crate::ring::driver::{ConnId, Now};
use homing_wire::identity::BackendId;
use homing_wire::line::Splitter;
use homing_wire::ring::{
    Command, Context, DoesNotFit, MemberId, ProcessToken, Role, Stage, Versions,
};

/// What a connection has instead of a socket if other proxies forward its bytes.
#[derive(Debug)]
pub(super) struct Tunnel {
    /// The connection over which its segments leave.
    pub carrier: ConnId,
    pub peer: MemberId,
    /// The dialler's number for it.
    pub number: u32,
    /// Bytes that were sent.
    pub sent: u64,
    /// Bytes that the peer has acknowledged.
    pub acked: u64,
    /// Bytes that were read.
    pub received: u64,
    /// Bytes that we have acknowledged.
    pub confirmed: u64,
}

impl Tunnel {
    pub fn new(carrier: ConnId, peer: MemberId, number: u32) -> Tunnel {
        Tunnel {
            carrier,
            peer,
            number,
            sent: 0,
            acked: 0,
            received: 0,
            confirmed: 0,
        }
    }

    /// Unacknowledged bytes count as not written, so that a handshake does not fill the buffers of the proxies in
    /// between.
    pub fn unacked(&self) -> usize {
        usize::try_from(self.sent - self.acked).unwrap_or(usize::MAX)
    }
}

/// What a peer has said in its VERSION line. All is zero before that line.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeerVersion {
    pub minor: u32,
    /// The level of Homing's extensions that it knows.
    pub homing: u32,
    /// It was in no complete ring. It has what it remembers and, if it has served alone, sessions.
    pub is_joining: bool,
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
    /// The digest of the peer's `standby` settings, once it has sent it.
    pub standbys: Option<u32>,
    /// ASK-FIRST has gone one way or the other.
    pub asks_first: bool,
    /// The peer's block of backends does not count here.
    pub ignores_backends: bool,
    /// During a block of backends that replaces ours: those of ours that it has not named yet.
    pub unnamed_backends: Option<BTreeSet<BackendId>>,
    /// The peer's backends have replaced ours.
    pub has_replaced_backends: bool,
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

/// One connection. Only the mesh changes it.
#[derive(Debug)]
pub(crate) struct PeerConnection {
    pub role: Role,
    /// Where it comes from or goes to.
    pub address: IpAddr,
    /// The proxy at the other end: the one that was dialled, or the one that ME names.
    pub member: Option<MemberId>,
    pub version: PeerVersion,
    pub exchange: Exchange,
    pub clock: PeerClock,
    pub tally: Tally,
    pub meter: Meter,
    /// When it was dialled or accepted.
    pub since: Mono,
    pub last_input: Mono,
    /// TCP is through.
    pub is_connected: bool,
    /// It is inside TLS.
    pub is_secure: bool,
    /// The ring is synced as far as this neighbour is concerned.
    pub is_synced: bool,
    /// What a named dialler has said in PROCESS.
    pub(super) token: Option<ProcessToken>,
    /// `None`: it has a socket.
    pub(super) tunnel: Option<Tunnel>,
    /// The named members that the peer may claim to be.
    pub(super) proven: Vec<MemberId>,
    /// TCP took so long that a tunnel was tried.
    pub(super) has_tried_tunnel: bool,
    pub(super) stage: Stage,
    /// TLS is about to begin, so lines outside of it are ignored.
    pub(super) is_securing: bool,
    /// Our VERSION and ME are out, and TLS has begun or will not, so that other lines may follow.
    pub(super) is_greeted: bool,
    pub(super) splitter: Splitter,
    /// Bytes that the driver has not taken yet.
    pub(super) out: Vec<u8>,
    /// Bytes that the driver has taken and not written yet.
    pub(super) unsent: usize,
    /// When its handshake was complete.
    pub(super) established: Option<Mono>,
    /// How many bytes had been queued for the peer at its last input.
    pub(super) queued_at_input: u64,
    /// It is dialled, and its member was a Homing proxy when it was met last.
    pub(super) expects_homing: bool,
    /// The last time that something came in or, of our users, went out.
    pub(super) progress: Mono,
    /// Since when a PONG is due.
    pub(super) ping: Option<Mono>,
    /// When its member was last dialled again because of its silence.
    pub(super) probed: Option<Mono>,
    /// This connection only finds out whether the host of that neighbour answers.
    pub(super) knocks_for: Option<ConnId>,
    /// It is being pinged because another proxy wants its place.
    pub(super) is_verifying: bool,
    /// When it was sent CONNECT. What it sends is discarded from then on.
    pub(super) sent_away: Option<Mono>,
    /// It has sent CONNECT, and is closed at this time.
    pub(super) close_at: Option<Mono>,
    /// Since when a better left waits for its place.
    pub(super) displaced: Option<Mono>,
    /// When the last of all our users was written.
    pub(super) all_users_sent: Option<Mono>,
}

impl PeerConnection {
    pub(super) fn new(
        role: Role,
        address: IpAddr,
        member: Option<MemberId>,
        now: Mono,
    ) -> PeerConnection {
        PeerConnection {
            role,
            address,
            member,
            version: PeerVersion::default(),
            exchange: Exchange::default(),
            clock: PeerClock::default(),
            tally: Tally::default(),
            meter: Meter::new(now),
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
            queued_at_input: 0,
            expects_homing: false,
            progress: now,
            ping: None,
            probed: None,
            knocks_for: None,
            is_verifying: false,
            sent_away: None,
            close_at: None,
            displaced: None,
            all_users_sent: None,
        }
    }

    /// What the parser needs to know of the connection.
    pub fn context(&self) -> Context {
        Context {
            stage: self.stage,
            role: self.role,
            peer_minor: self.version.minor,
        }
    }

    /// Bytes on their way to the other end, as far as this machine knows.
    pub fn waiting(&self) -> usize {
        self.out.len() + self.unsent
    }

    /// Whether ME has come, so that ordinary commands may come and go.
    pub(super) fn is_introduced(&self) -> bool {
        !matches!(self.stage, Stage::Version | Stage::Me)
    }

    /// Whether its handshake is complete.
    pub fn is_established(&self) -> bool {
        self.established.is_some()
    }

    /// Whether its lines are followed: it was not told to leave, and is not about to begin TLS.
    pub fn is_heard(&self) -> bool {
        self.sent_away.is_none() && !self.is_securing
    }

    /// Whether this proxy has dialled it.
    pub fn is_dialler(&self) -> bool {
        self.role == Role::Dialler
    }

    pub fn is_homing(&self) -> bool {
        self.version.homing > 0
    }

    /// Whether a line for all members but `except` goes to it.
    pub fn is_other_than(&self, except: Option<MemberId>) -> bool {
        except.is_none() || self.member != except
    }

    /// Whether it is a tunnel that we have opened to this proxy.
    pub(super) fn is_tunnel_to(&self, member: MemberId) -> bool {
        self.is_dialler()
            && self
                .tunnel
                .as_ref()
                .is_some_and(|tunnel| tunnel.peer == member)
    }

    /// Whether a command may be written: the peer understands it, and has our first lines.
    pub fn takes(&self, min_minor: u32, min_homing: u32) -> bool {
        let is_understood = self.version.minor >= min_minor && self.version.homing >= min_homing;
        self.is_connected && self.is_greeted && is_understood
    }

    /// What decides the form of a line for this peer. `ring_minor`: the lowest version in the ring.
    pub(super) fn versions(&self, ring_minor: u32) -> Versions {
        Versions {
            peer: self.version.minor,
            ring: ring_minor,
            homing: self.version.homing,
        }
    }

    /// Appends a line, if the peer understands it.
    pub(super) fn write(
        &mut self,
        command: &Command<'_>,
        ring_minor: u32,
    ) -> Result<(), DoesNotFit> {
        if !self.takes(command.min_minor(), command.min_homing()) {
            return Ok(());
        }
        let before = self.out.len();
        let written = command.write(self.versions(ring_minor), &mut self.out);
        self.tally.added(self.out.len() - before, self.waiting());
        written
    }

    /// Appends a line that is already in this peer's form.
    pub(super) fn write_bytes(&mut self, line: &[u8]) {
        self.out.extend_from_slice(line);
        self.tally.added(line.len(), self.waiting());
    }

    /// The driver has read this many bytes.
    pub(super) fn read(&mut self, bytes: usize, now: Now) {
        self.last_input = now.mono;
        self.progress = now.mono;
        self.tally.read(bytes, now.wall);
        self.queued_at_input = self.tally.queued();
        self.probed = None;
    }

    /// The driver has written, and `unsent` bytes still wait.
    pub(super) fn written(&mut self, unsent: usize, now: Now) {
        if self.unsent > 0 && self.all_users_sent.is_some() {
            // Perhaps these were the last users.
            self.all_users_sent = Some(now.mono);
        }
        if unsent < self.unsent {
            // The other end takes it in, however slowly.
            self.progress = now.mono;
        }
        self.unsent = unsent;
        self.tally.written(self.waiting(), now.wall);
    }
}
