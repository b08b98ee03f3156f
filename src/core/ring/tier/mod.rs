//! What this proxy knows of its tier, and shows to logins in snapshots.
//!
//! [`TierState`] holds the parts that a snapshot is made of. Users, moves and commands build on it, and it knows none
//! of them.
//!
//! | module | what it is about |
//! |---|---|
//! | `content` | changes of backends, records and all else that a snapshot shows |
//! | `closures` | tags and named backends whose logins wait for a change |
//! | `agreement` | what a change of the ring means for SYNC and for the lease |
//! | `halves` | what the other proxy of two means for the snapshot |
//! | `entries` | changes of the user table |
//! | `rounds` | SYNC: whether all proxies agree |
//! | `questions` | the table of questions that are on their way round the ring |
//! | `recent_lines` | lines about users that came a moment ago |
//! | `settings` | settings that must be the same everywhere |

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::drains::Drains;
use super::driver::{CommandError, Kick, Limits, Now, Output, Table, check_role};
use super::leases::{BarrierStart, Leases};
use super::locators::LocatorChanges;
use super::mesh::Mesh;
use super::standbys::Switches;
use crate::backends::Backend;
use crate::pairs::PairRole;
use crate::placement_rules::RulesGate;
use crate::snapshot::{RingState, Snapshot};
use crate::snapshot_builder::SnapshotBuilder;
use crate::{BackendSlot, Mono, TagId};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

mod agreement;
mod closures;
mod content;
mod entries;
mod halves;
pub(crate) mod questions;
mod recent_lines;
mod rounds;
pub(crate) mod settings;

use halves::Unconfirmed;
use questions::OpenQuestions;
use recent_lines::RecentLines;
use rounds::Rounds;

/// The state that all parts of the ring share.
///
/// All that a snapshot shows is private, and changes only by methods: no change is missing in the next snapshot, and no
/// cached line outlives its user's entry. `mesh` and `questions` are how each part talks to other proxies. Both guard
/// their own state.
#[derive(Debug)]
pub(crate) struct TierState {
    pub mesh: Mesh,
    pub questions: OpenQuestions,
    drains: Drains,
    switches: Switches,
    locators: LocatorChanges,
    builder: SnapshotBuilder,
    rounds: Rounds,
    leases: Leases,
    unconfirmed: Unconfirmed,
    rules_gate: RulesGate,
    /// Users leave a backend only on evidence that their processes there have ended.
    requires_evidence: bool,
    /// The proxies that have placed users. An entry has only two bytes for that, so it has the position here.
    deciders: Vec<MemberId>,
    recent_lines: RecentLines,
    /// The kicks that belong to no move, and that the driver is carrying out.
    kicks: usize,
    snapshot: Arc<Snapshot>,
    /// The snapshot may no longer show what is.
    is_stale: bool,
    /// The drains may differ from those of the next snapshot.
    has_changed_drains: bool,
    /// In the snapshot some backend is down or has no weight.
    has_idle_backend: bool,
    /// Users were forgotten with their backend, perhaps in the middle of a move.
    has_lost_users: bool,
}

impl TierState {
    /// `first_number` should be random: lines of the process before may still be under way.
    pub fn new(mesh: Mesh, mut builder: SnapshotBuilder, first_number: u32) -> TierState {
        let now = mesh.now();
        builder.follow_lost_rings();
        let has_others = mesh.members().iter().len() > 1;
        let questions = OpenQuestions::new(first_number);
        let locators = LocatorChanges::new(questions.barrier_start(now.mono), &mut builder);
        TierState {
            snapshot: Arc::new(builder.snapshot(RingState::at_start(has_others, now.wall))),
            mesh,
            builder,
            rounds: Rounds::new(now),
            questions,
            leases: Leases::default(),
            unconfirmed: Unconfirmed::default(),
            rules_gate: RulesGate::Open,
            requires_evidence: false,
            drains: Drains::default(),
            switches: Switches::default(),
            locators,
            kicks: 0,
            deciders: Vec::new(),
            recent_lines: RecentLines::default(),
            is_stale: false,
            has_changed_drains: false,
            has_idle_backend: false,
            has_lost_users: false,
        }
    }

    pub fn require_evidence(&mut self) {
        self.requires_evidence = true;
    }

    pub fn requires_evidence(&self) -> bool {
        self.requires_evidence
    }

    /// Switches fencing on, before the first snapshot is used.
    pub fn enable_fencing(&mut self) {
        self.require_evidence();
        self.leases.enable(&mut self.mesh);
        self.builder.confirm_earlier();
        self.rebuild_first_snapshot();
    }

    /// Replaces the snapshot, which nobody may have used yet.
    pub fn rebuild_first_snapshot(&mut self) {
        self.snapshot = Arc::new(self.builder.snapshot(self.ring_state()));
    }

    /// When a timer, a connection, a question or the lease expires next.
    pub fn next_deadline(&self) -> Option<Mono> {
        let deadlines = [
            self.mesh.next_deadline(),
            self.rounds.next_deadline(),
            self.questions.next_deadline(),
            self.leases.next_deadline(&self.mesh),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// The next input happens at this time.
    pub fn set_now(&mut self, now: Now) {
        self.mesh.set_now(now);
        self.recent_lines.at(now.wall);
    }

    /// Panics if an input has left something undone.
    pub fn check_invariants(&self) {
        self.mesh.check_invariants();
        self.drains.check_invariants();
        assert!(!self.rounds.is_in_batch() && !self.is_stale());
    }

    pub fn now(&self) -> Now {
        self.mesh.now()
    }

    pub fn limits(&self) -> &Limits {
        self.mesh.limits()
    }

    /// `director_user_expire`.
    pub fn user_expiry(&self) -> Duration {
        Duration::from_secs(self.builder.config().expire_secs.into())
    }

    pub fn is_synced(&self) -> bool {
        self.mesh.standing().is_synced()
    }

    pub fn is_handshaked(&self) -> bool {
        self.mesh.standing().is_handshaked()
    }

    pub fn has_fencing(&self) -> bool {
        self.leases.is_enabled()
    }

    /// The start of a barrier for a change that is made now.
    pub fn barrier_start(&self) -> BarrierStart {
        self.questions.barrier_start(self.now().mono)
    }

    /// The snapshot that was published last.
    pub fn snapshot(&self) -> &Arc<Snapshot> {
        &self.snapshot
    }

    /// What the next snapshot says of the ring.
    pub fn ring_state(&self) -> RingState {
        let standing = self.mesh.standing();
        let synced = standing.is_synced() && self.leases.may_place_users() || self.leases.is_half();
        RingState {
            handshaked: standing.is_handshaked(),
            synced,
            open: standing.is_open(),
            // With fencing new users also wait after a SYNC has returned, so its rounds do not say for how long.
            sync_since: match self.has_fencing() {
                false => standing.sync_since(),
                true if synced == self.snapshot.synced => self.snapshot.sync_since,
                true => Some(self.now().wall),
            },
            alone: self.mesh.right().is_none(),
            tell: self.mesh.has_connection(|peer| peer.is_connected()),
            // The users of a proxy that rejoins may be outdated until the handshake has named them.
            asks: !standing.is_rejoining() && self.mesh.informant().is_some(),
            rules_gate: self.rules_gate,
            min_version: standing.min_version(),
        }
    }

    /// Whether the snapshot may no longer show what is.
    pub fn is_stale(&self) -> bool {
        self.is_stale || self.mesh.standing().has_changed()
    }

    /// Publishes a new snapshot if something has changed. That wakes all serving cores.
    #[inline]
    pub fn refresh<T: Table>(&mut self, table: &mut T) {
        if self.is_stale() {
            self.publish(table);
        }
    }

    /// The snapshot of the present state, published if it is new.
    pub fn fresh<T: Table>(&mut self, table: &mut T) -> Arc<Snapshot> {
        self.refresh(table);
        Arc::clone(&self.snapshot)
    }

    fn publish<T: Table>(&mut self, table: &mut T) {
        self.follow_lost_rings();
        let start = self.barrier_start();
        let has_switched = self
            .switches
            .begin(start, &mut self.builder, &mut self.mesh);
        self.is_stale = false;
        self.mesh.standing_mut().mark_published();
        self.end_void_drains();
        let state = self.ring_state();
        if RingState::of(&self.snapshot) == state
            && self.snapshot.half.is_some() == self.leases.is_half()
            && !self.builder.has_changed()
        {
            return;
        }
        let mut snapshot = self.builder.snapshot(state);
        self.complete_snapshot(&mut snapshot);
        self.snapshot = Arc::new(snapshot);
        self.has_idle_backend = self.backends().iter().any(|backend| !takes_users(backend));
        self.recent_lines.forget();
        if has_switched {
            self.switches.publish(&self.snapshot, table);
            self.has_lost_users = true;
        } else {
            table.publish(&self.snapshot);
        }
    }

    /// Whether some backend of the snapshot is down or has no weight.
    pub fn has_idle_backend(&self) -> bool {
        self.has_idle_backend
    }

    /// The users of a backend are forgotten, because it was removed or flushed.
    pub fn note_lost_users(&mut self) {
        self.doubt_backends();
        self.doubt_new_users();
        self.has_lost_users = true;
        self.is_stale = true;
    }

    /// Whether users were forgotten with their backend since the last call.
    pub fn take_lost_users(&mut self) -> bool {
        std::mem::take(&mut self.has_lost_users)
    }

    /// The address of the backend that the snapshot has in a slot.
    pub fn address_of(&self, slot: BackendSlot) -> Option<BackendId> {
        self.snapshot.backend(slot).map(|backend| backend.id)
    }

    /// Rejects a backend on the side of its tag that gets no users.
    pub fn must_serve(&self, backend: &Backend) -> Result<(), CommandError> {
        check_role(backend.id, self.role(backend))
    }

    pub fn role(&self, backend: &Backend) -> Option<PairRole> {
        self.builder.role(backend)
    }

    /// Whether a backend of its tag can take the users of one that is down.
    pub fn has_substitute(&self, down: &Backend) -> bool {
        self.serving().any(|other| other.tag == down.tag)
    }

    /// The tags in which a backend takes users.
    pub fn served_tags(&self) -> BTreeSet<TagId> {
        self.serving().map(|backend| backend.tag).collect()
    }

    fn serving(&self) -> impl Iterator<Item = &Backend> {
        let backends = self.backends().iter();
        backends.filter(|backend| takes_users(backend) && self.must_serve(backend).is_ok())
    }

    /// Has the driver end sessions that no move waits for.
    pub fn begin_kick(&mut self, kick: Kick) {
        self.kicks += 1;
        self.mesh.emit(Output::Kick(kick));
    }

    /// The driver is done with a kick of [`TierState::begin_kick`].
    pub fn end_kick(&mut self) {
        self.kicks = self.kicks.saturating_sub(1);
    }

    /// Whether sessions are being ended that no move waits for.
    pub fn is_kicking(&self) -> bool {
        self.kicks > 0
    }

    /// Whether another operator's kick may begin.
    pub fn may_kick(&self) -> bool {
        self.kicks < self.limits().max_parallel_kicks
    }
}

#[cfg(test)]
impl TierState {
    pub fn builder_mut(&mut self) -> &mut SnapshotBuilder {
        &mut self.builder
    }

    pub fn sync_seq_mut(&mut self) -> &mut u32 {
        self.rounds.seq_mut()
    }
}

/// Whether a backend is up and has a weight.
pub(crate) fn takes_users(backend: &Backend) -> bool {
    !backend.down && backend.weight > 0
}
