//! Rounds of synchronisation (docs/protocol/ring.md, SYNC lines).
//!
//! A SYNC goes from right to right behind all that its proxy has sent. When it is home unchanged, all proxies have
//! the same backends. A proxy next to a gap says so by RING-OPEN, and further rounds find out when it is closed.

use std::time::Duration;

use crate::backends::{Backend, Backends};
use crate::members::{OwnRound, OwnSync, SyncVerdict};
use crate::ring::driver::{ConnId, Event, Now, Table};
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::ring::timers::Timer;
use crate::{Mono, Wall};
use homing_wire::ring::{Broadcast, Command, MINOR, MemberId, Origin, Sync};

/// How long our SYNC may be under way before it is sent again.
const RESEND: Duration = Duration::from_secs(5);
/// Replaces [`RESEND`] between Homing proxies, in the first seconds of a round. In a slow ring more SYNCs would only
/// be in each other's way.
const RESEND_HOMING: Duration = Duration::from_secs(2);
/// Within this time after a repair another one would say the same, behind lines that are still on their way. It would
/// only make a slow ring slower.
const REPAIR_PAUSE: Duration = Duration::from_secs(5);
/// The longest time that the others may need for their rounds after a change.
const OTHERS_ROUNDS: Duration = Duration::from_secs(10);
/// After this many rounds of ours, all rounds that others had begun before are over. The first one may be ahead of
/// them, and the second one comes behind.
const FURTHER_ROUNDS: u8 = 2;
/// The longest wait for further rounds, whether one of them was lost or changes of others made them begin again and
/// again.
const FURTHER_LIMIT: Duration = Duration::from_secs(5);

/// Rounds of a synced ring, for a change that must not cross the one before.
#[derive(Clone, Copy, Debug)]
struct FurtherRounds {
    /// Number of the SYNC that is under way.
    seq: u32,
    /// How many must still come home, this one included.
    left: u8,
    /// Changes of backends up to this one are then known to be over everywhere.
    upto: u64,
    /// The deadline of the wait for these rounds.
    until: Mono,
}

/// A repair that was sent.
#[derive(Clone, Copy, Debug)]
struct LastRepair {
    at: Mono,
    hosts_hash: u32,
}

/// All backends must be sent to everybody.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repair {
    First,
    /// Identical backends were sent before, in vain.
    Repeated,
}

/// What follows from another proxy's SYNC.
pub(super) struct PassedSync {
    pub repair: Option<Repair>,
    /// The SYNC shows that the ring is closed, so a SYNC of ours that was lost may be sent again.
    pub lets_resend: bool,
}

/// This proxy's rounds.
#[derive(Debug)]
pub(crate) struct Rounds {
    /// Number of our newest SYNC.
    seq: u32,
    /// The first number that was sent for the present state.
    since: u32,
    /// When the present round began.
    begun: Mono,
    /// How long the last round took that came home.
    took: Duration,
    /// Changes are being made that get one SYNC behind the last of them.
    is_in_batch: bool,
    /// The batch has had a change.
    is_pending: bool,
    /// When our SYNC was sent last.
    sent: Option<Wall>,
    /// [`Mesh::rewirings`] when our SYNC was sent last.
    rewirings_sent: u64,
    /// Our SYNC is home, and counts as soon as the ring is known to be a majority.
    awaits_majority: bool,
    /// The ring is not synced, and only because operators have changed backends here.
    is_for_commands: bool,
    further: Option<FurtherRounds>,
    /// The latest end of the wait for further rounds.
    further_deadline: Option<Mono>,
    /// Changes of backends up to this one are over everywhere ([`Backends::changes`]).
    changes_over: u64,
    /// A gap is known to be closed when a SYNC with this number, or a later one, is home.
    closed_from: u32,
    last_repair: Option<LastRepair>,
    /// SYNCs of others wait for a right, or for what they must not overtake.
    has_parked: bool,
    /// After an upgrade: the highest number that the process before is known to have used.
    predecessor_seq: Option<u32>,
}

impl Rounds {
    /// The first number is the clock's, so that a process that restarts goes on above the numbers of the one before. A
    /// proxy that has missed the restart would take lower ones for old news.
    pub(super) fn new(now: Now) -> Rounds {
        Rounds {
            seq: short(now.wall),
            since: short(now.wall),
            begun: now.mono,
            took: Duration::ZERO,
            is_in_batch: false,
            is_pending: false,
            sent: None,
            rewirings_sent: 0,
            awaits_majority: false,
            is_for_commands: false,
            further: None,
            further_deadline: None,
            changes_over: 0,
            closed_from: 0,
            last_repair: None,
            has_parked: false,
            predecessor_seq: None,
        }
    }

    /// This process takes over from another one, whose SYNCs may still be on their way.
    pub fn follow_predecessor(&mut self) {
        self.predecessor_seq = Some(0);
    }

    /// The number of our newest SYNC.
    #[cfg(test)]
    pub fn seq_mut(&mut self) -> &mut u32 {
        &mut self.seq
    }

    /// How long the last round took that came home.
    pub fn took(&self) -> Duration {
        self.took
    }

    pub(super) fn note_duration(&mut self, now: Mono) {
        self.took = now.duration_since(self.begun);
    }

    /// Whether the ring is not synced only because operators have changed backends here.
    pub fn is_for_commands(&self) -> bool {
        self.is_for_commands
    }

    pub(super) fn set_for_commands(&mut self, is_for_commands: bool) {
        self.is_for_commands = is_for_commands;
    }

    /// Whether our SYNC is home, and only a majority is missing.
    pub fn awaits_majority(&self) -> bool {
        self.awaits_majority
    }

    pub(super) fn set_awaits_majority(&mut self, awaits: bool) {
        self.awaits_majority = awaits;
    }

    pub fn is_in_batch(&self) -> bool {
        self.is_in_batch
    }

    pub(super) fn begin_batch(&mut self) {
        self.is_in_batch = true;
    }

    /// Returns whether the batch needs a SYNC.
    pub(super) fn end_batch(&mut self) -> bool {
        self.is_in_batch = false;
        std::mem::take(&mut self.is_pending)
    }

    /// All proxies agree, or there are no others.
    pub fn complete(&mut self, mesh: &mut Mesh) {
        mesh.timers_mut().stop(Timer::ResendSync);
        if !mesh.standing().is_synced() {
            mesh.log(Event::Synced(mesh.now().mono.since(self.begun)));
        }
        mesh.become_synced();
    }

    /// SYNCs that were sent so far count no more.
    fn outdate(&mut self) {
        self.awaits_majority = false;
        self.is_for_commands = false;
        self.further = None;
        self.seq = self.seq.wrapping_add(1);
        self.since = self.seq;
    }

    /// The ring has broken. The next round begins when it is closed again.
    pub fn interrupt(&mut self, mesh: &mut Mesh) {
        self.outdate();
        mesh.become_unsynced();
        let at = mesh.now().mono + RESEND;
        mesh.timers_mut().set(Timer::ResendSync, at);
    }

    /// Begins a round in a ring that has other members than before.
    pub fn begin(&mut self, backends: &Backends, mesh: &mut Mesh) {
        self.last_repair = None;
        self.outdate();
        self.begun = mesh.now().mono;
        mesh.become_unsynced();
        self.arm_resend(mesh);
        self.send(backends, mesh);
    }

    /// Begins a round after a change of a backend or of the list of proxies.
    pub(super) fn begin_for_change(&mut self, backends: &Backends, mesh: &mut Mesh) {
        self.outdate();
        self.begun = mesh.now().mono;
        if !mesh.has_neighbour() {
            return;
        }
        mesh.become_unsynced();
        self.arm_resend(mesh);
        if self.is_in_batch {
            self.is_pending = true;
        } else if mesh.right().is_some() {
            mesh.set_neighbours_synced(false);
            self.send(backends, mesh);
            mesh.note_missing_left();
        }
    }

    fn arm_resend(&self, mesh: &mut Mesh) {
        let now = mesh.now().mono;
        let is_young = now.duration_since(self.begun) < RESEND;
        let pause = match is_young && is_between_homing(mesh) {
            true => RESEND_HOMING,
            false => RESEND,
        };
        mesh.timers_mut().set(Timer::ResendSync, now + pause);
    }

    fn send(&mut self, backends: &Backends, mesh: &mut Mesh) {
        let Some(right) = mesh.right() else {
            return;
        };
        let now = mesh.now().wall;
        let sync = Sync {
            proxy: mesh.me(),
            seq: self.seq,
            minor: MINOR,
            time: Some(short(now)),
            hosts_hash: backends.hosts_hash(),
        };
        mesh.send(right, &Command::Sync(sync));
        self.sent = Some(now);
        self.rewirings_sent = mesh.rewirings();
        self.arm_resend(mesh);
        mesh.ping_neighbours();
    }

    /// After a SYNC that was lost. Another process of our name may have used higher numbers, and others drop ours then.
    fn raise_number(&mut self, mesh: &Mesh) {
        if is_between_homing(mesh) {
            self.seq = self.seq.max(short(mesh.now().wall));
        }
        // Each command takes a number, so that process may have been far ahead of the clock.
        if let Some(used) = self.predecessor_seq.filter(|used| *used > self.seq) {
            self.seq = used.wrapping_add(1);
            self.since = self.seq;
        }
    }

    /// Our SYNC has not come home yet, or came home with old news.
    fn resend(&mut self, backends: &Backends, mesh: &mut Mesh) {
        if mesh.standing().is_synced() {
            mesh.timers_mut().stop(Timer::ResendSync);
        } else if mesh.has_both_neighbours() {
            self.raise_number(mesh);
            self.send(backends, mesh);
        } else {
            self.arm_resend(mesh);
        }
    }

    /// Sends our SYNC again if proxies have come or gone since the last one, at most once a second.
    pub(super) fn resend_if_rewired(&mut self, backends: &Backends, mesh: &mut Mesh) {
        if mesh.rewirings() != self.rewirings_sent && self.sent != Some(mesh.now().wall) {
            self.resend(backends, mesh);
        }
    }

    /// A SYNC of ours has come back. Returns whether it completes the round of a ring that is not synced.
    pub(super) fn is_home(&mut self, sync: &Sync, backends: &Backends, mesh: &mut Mesh) -> bool {
        if !mesh.standing().is_handshaked() {
            self.predecessor_seq = self.predecessor_seq.map(|used| used.max(sync.seq));
        }
        let own = OwnRound {
            seq: self.seq,
            since: self.since,
            hosts_hash: backends.hosts_hash(),
            has_neighbours: mesh.has_both_neighbours(),
        };
        let minor = match own.receive(sync, MINOR) {
            OwnSync::Ignore => return false,
            OwnSync::SendAgain => {
                self.resend(backends, mesh);
                return false;
            }
            OwnSync::Complete(minor) => minor,
        };
        let standing = mesh.standing_mut();
        standing.set_min_version(minor);
        // However long it was under way, and whatever was sent after it.
        if standing.is_open() && sync.seq >= self.closed_from {
            standing.set_open(false);
        }
        let is_news = !standing.is_synced() || !standing.is_handshaked();
        match self.further.filter(|further| further.seq == sync.seq) {
            Some(further) if further.left > 1 => {
                self.send_further(further.left - 1, further.upto, backends, mesh)
            }
            Some(_) => self.end_further(backends, mesh),
            None => {}
        }
        is_news
    }

    /// Passes the SYNC of another proxy on, unless it is outdated or differs. `None`: that proxy is unknown.
    pub(super) fn pass_on<T: Table>(
        &mut self,
        sync: Sync,
        backends: &Backends,
        mesh: &mut Mesh,
        table: &T,
    ) -> Option<PassedSync> {
        let now = mesh.now();
        let hosts_hash = backends.hosts_hash();
        let member = mesh.members_mut().get_mut(sync.proxy)?;
        let verdict = member.receive_sync(&sync, hosts_hash, now.wall.0);
        let mut repair = None;
        match verdict {
            SyncVerdict::Forward => {
                if sync.hosts_hash == hosts_hash {
                    member.agreed = backends.changes();
                    member.last_contact = now.wall;
                    mesh.note_agreement(sync.proxy);
                }
                let onward = Sync {
                    minor: sync.minor.min(MINOR),
                    time: sync.time.or(Some(short(now.wall))),
                    ..sync
                };
                self.forward(onward, mesh, table);
            }
            SyncVerdict::Repair => repair = self.begin_repair(hosts_hash, now.mono),
            SyncVerdict::Stale | SyncVerdict::TooOften | SyncVerdict::Differs => {}
        }
        Some(PassedSync {
            repair,
            lets_resend: verdict.lets_resend(),
        })
    }

    /// Begins a repair. `None`: the same backends were sent a moment ago.
    fn begin_repair(&mut self, hosts_hash: u32, now: Mono) -> Option<Repair> {
        let repair = match self
            .last_repair
            .filter(|last| last.hosts_hash == hosts_hash)
        {
            Some(last) if now.duration_since(last.at) < REPAIR_PAUSE => return None,
            Some(_) => Repair::Repeated,
            None => Repair::First,
        };
        self.last_repair = Some(LastRepair {
            at: now,
            hosts_hash,
        });
        Some(repair)
    }

    fn forward<T: Table>(&mut self, sync: Sync, mesh: &mut Mesh, table: &T) {
        if let Some(right) = mesh.caught_up_right(table) {
            mesh.send(right, &Command::Sync(sync));
            return mesh.ping_neighbours();
        }
        self.has_parked = true;
        if let Some(member) = mesh.members_mut().get_mut(sync.proxy) {
            member.parked = Some(sync);
        }
    }

    /// Passes on the SYNCs of others that were held back, if they may go now.
    pub fn release_parked<T: Table>(&mut self, mesh: &mut Mesh, table: &T) {
        if !self.has_parked || mesh.caught_up_right(table).is_none() {
            return;
        }
        self.has_parked = false;
        let proxies: Vec<MemberId> = mesh.members().iter().map(|member| member.id).collect();
        for proxy in proxies {
            let member = mesh.members_mut().get_mut(proxy);
            if let Some(sync) = member.and_then(|member| member.parked.take()) {
                self.forward(sync, mesh, table);
            }
        }
    }

    /// Whether a change of this backend can cross no other one. Homing proxies know by our SYNC what we have seen. A
    /// Dovecot takes every change for a crossing one until its own round is home.
    pub(super) fn may_change(&self, backend: Option<&Backend>, mesh: &Mesh) -> bool {
        let now = mesh.now().mono;
        backend.is_none_or(|backend| backend.changed <= self.changes_over)
            || !mesh.has_both_neighbours()
            || mesh.members().are_all_homing()
            || now.duration_since(self.begun) >= OTHERS_ROUNDS
            || self
                .further_deadline
                .is_some_and(|deadline| deadline <= now)
    }

    /// Whether rounds are under way although the ring is synced.
    pub fn has_further(&self) -> bool {
        self.further.is_some()
    }

    /// When the wait for further rounds ends.
    pub fn next_deadline(&self) -> Option<Mono> {
        let until = self.further?.until;
        Some(
            self.further_deadline
                .map_or(until, |deadline| deadline.min(until)),
        )
    }

    /// Gives the next one who waits for further rounds its full time.
    pub fn reset_further_deadline(&mut self) {
        self.further_deadline = None;
    }

    pub(super) fn begin_further(&mut self, backends: &Backends, mesh: &mut Mesh) {
        self.further_deadline
            .get_or_insert(mesh.now().mono + FURTHER_LIMIT);
        if self.further.is_none() {
            self.send_further(FURTHER_ROUNDS, backends.changes(), backends, mesh);
        }
    }

    fn send_further(&mut self, left: u8, upto: u64, backends: &Backends, mesh: &mut Mesh) {
        self.seq = self.seq.wrapping_add(1);
        self.further = Some(FurtherRounds {
            seq: self.seq,
            left,
            upto,
            until: mesh.now().mono + FURTHER_LIMIT,
        });
        self.send(backends, mesh);
        mesh.timers_mut().stop(Timer::ResendSync);
    }

    /// The further rounds are home, or did not come in time. They begin again while a gap may be open.
    fn end_further(&mut self, backends: &Backends, mesh: &mut Mesh) {
        if let Some(further) = self.further.take() {
            self.changes_over = further.upto;
        }
        if mesh.standing().is_open() && mesh.standing().is_synced() {
            self.raise_number(mesh);
            self.reset_further_deadline();
            self.begin_further(backends, mesh);
        }
    }

    pub fn tick(&mut self, backends: &Backends, mesh: &mut Mesh) {
        let now = mesh.now().mono;
        if mesh.timers().is_due(Timer::ResendSync, now) {
            self.resend(backends, mesh);
        }
        if self.next_deadline().is_some_and(|deadline| deadline <= now) {
            self.end_further(backends, mesh);
        }
    }

    /// Sends RING-OPEN if this proxy has lost a neighbour, and has no other one yet.
    pub fn announce_gap(&self, mesh: &mut Mesh) {
        if mesh.take_gap() {
            mesh.issue(Broadcast::RingOpen(self.seq));
        }
    }

    /// RING-OPEN, for the first time. The ring is closed again when a SYNC of ours that was sent later is home. A line
    /// that has come the long way round may be about a gap that is closed: a later SYNC of its proxy was faster.
    pub fn gap_announced(
        &mut self,
        id: ConnId,
        origin: Option<Origin>,
        round: u32,
        backends: &Backends,
        mesh: &mut Mesh,
    ) {
        let issuer = origin.and_then(|origin| mesh.members().get(origin.proxy));
        if issuer.is_some_and(|issuer| issuer.is_closed_since(round)) {
            return;
        }
        mesh.forward(Broadcast::RingOpen(round), origin, mesh.member_at(id));
        if mesh.standing().is_synced() && mesh.right().is_some() {
            mesh.standing_mut().set_open(true);
            // One that is under way may have passed the gap before it was there.
            self.closed_from = self.seq.wrapping_add(1);
            self.reset_further_deadline();
            self.begin_further(backends, mesh);
        }
    }
}

/// Whether both neighbours are Homing proxies.
fn is_between_homing(mesh: &Mesh) -> bool {
    mesh.has_both_neighbours() && mesh.neighbours().all(PeerConnection::is_homing)
}

/// The clock as the wire has it.
fn short(wall: Wall) -> u32 {
    u32::try_from(wall.0).unwrap_or(u32::MAX)
}
