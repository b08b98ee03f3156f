//! What this proxy knows of its tier, and shows to logins in snapshots.
//!
//! [`TierState`] holds the parts that a snapshot is made of. Users, moves and commands build on it, and it knows none of
//! them. Its own methods are the few steps that involve several of its parts.
//!
//! | module | what it is about |
//! |---|---|
//! | `rounds` | SYNC: whether all proxies agree |
//! | `questions` | the table of questions that are on their way round the ring |
//! | `kicks` | kicks that belong to no move |
//! | `deciders` | which proxy has placed a user |
//! | `recent_lines` | lines about users that came a moment ago |
//! | `settings` | settings that must be the same everywhere |

use std::sync::Arc;
use std::time::Duration;

use super::drains::Drains;
use super::driver::{CommandError, Event, Kick, Limits, Now, Table};
use super::leases::{BarrierStart, Leases};
use super::locators::LocatorChanges;
use super::mesh::{Mesh, News};
use super::standbys::Switches;
use super::voters::Votes;
use crate::backends::{Backend, Backends};
use crate::pairs::PairRole;
use crate::snapshot::{RingState, Snapshot};
use crate::snapshot_builder::SnapshotBuilder;
use crate::users::{Entry, SHARDS, Shard, shard_of};
use crate::{BackendSlot, Mono, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Broadcast, Command, Hash, Host, MemberId, Origin, Stamps, Sync};

mod deciders;
mod kicks;
pub(crate) mod questions;
mod recent_lines;
mod rounds;
pub(crate) mod settings;

use deciders::Deciders;
use kicks::Kicks;
use questions::OpenQuestions;
use recent_lines::RecentLines;
use rounds::{Repair, Rounds};

/// See the module's page.
#[derive(Debug)]
pub(crate) struct TierState {
    pub mesh: Mesh,
    /// Backends, records and settings. After a change that logins must see, call [`TierState::mark_stale`].
    pub builder: SnapshotBuilder,
    pub rounds: Rounds,
    pub questions: OpenQuestions,
    pub leases: Leases,
    pub votes: Votes,
    pub drains: Drains,
    pub switches: Switches,
    pub locators: LocatorChanges,
    pub kicks: Kicks,
    pub deciders: Deciders,
    /// Whatever changes users by other means than a line must make it forget.
    pub recent_lines: RecentLines,
    snapshot: Arc<Snapshot>,
    /// The snapshot may no longer show what is.
    is_stale: bool,
    /// In the snapshot some backend is down or has no weight.
    has_idle_backend: bool,
    /// Users were forgotten with their backend, perhaps in the middle of a move.
    has_lost_users: bool,
}

impl TierState {
    /// `first_number` should be random: lines of the process before may still be under way.
    pub fn new(mesh: Mesh, mut builder: SnapshotBuilder, first_number: u32) -> TierState {
        let now = mesh.now();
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
            votes: Votes::default(),
            drains: Drains::default(),
            switches: Switches::default(),
            locators,
            kicks: Kicks::default(),
            deciders: Deciders::default(),
            recent_lines: RecentLines::default(),
            is_stale: false,
            has_idle_backend: false,
            has_lost_users: false,
        }
    }

    /// Switches fencing on, before the first snapshot is used.
    pub fn enable_fencing(&mut self) {
        self.leases.enable(&mut self.mesh);
        self.builder.confirm_earlier();
        self.snapshot = Arc::new(self.builder.snapshot(self.ring_state()));
    }

    /// When a timer, a connection, a question or the lease expires next.
    pub fn next_deadline(&self) -> Option<Mono> {
        let deadlines = [
            self.mesh.next_deadline(),
            self.rounds.next_deadline(),
            self.questions.next_deadline(),
            self.leases.until(&self.mesh),
        ];
        deadlines.into_iter().flatten().min()
    }

    pub fn now(&self) -> Now {
        self.mesh.now()
    }

    pub fn limits(&self) -> &Limits {
        self.mesh.limits()
    }

    pub fn backends(&self) -> &Backends {
        self.builder.backends()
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
        let synced = standing.is_synced() && self.leases.may_place_users();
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
            min_version: standing.min_version(),
        }
    }

    /// Has the next [`TierState::refresh`] look for changes.
    pub fn mark_stale(&mut self) {
        self.is_stale = true;
    }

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
        let start = self.barrier_start();
        let has_switched = self
            .switches
            .begin(start, &mut self.builder, &mut self.mesh);
        self.is_stale = false;
        self.mesh.standing_mut().mark_published();
        self.end_void_drains();
        let state = self.ring_state();
        if RingState::of(&self.snapshot) == state && !self.builder.has_changed() {
            return;
        }
        self.snapshot = Arc::new(self.builder.snapshot(state));
        self.has_idle_backend = self.backends().iter().any(|backend| !takes_users(backend));
        self.recent_lines.forget();
        if has_switched {
            self.switches.publish(&self.snapshot, table);
            self.has_lost_users = true;
        } else {
            table.publish(&self.snapshot);
        }
    }

    /// Ends the drains whose backend has gone, or has a weight again.
    pub fn end_void_drains(&mut self) {
        self.drains
            .end_void(self.builder.backends(), &mut self.mesh);
    }

    /// Closes all tags that have a standby. A proxy that starts or rejoins may have missed the beginning of a switch.
    pub fn close_pairs(&mut self) {
        let start = self.barrier_start();
        self.is_stale |= self.switches.close_all(start, &mut self.builder);
    }

    /// Whether some backend of the snapshot is down or has no weight.
    pub fn has_idle_backend(&self) -> bool {
        self.has_idle_backend
    }

    /// The users of a backend are forgotten, because it was removed or flushed.
    pub fn note_lost_users(&mut self) {
        self.doubt_backends();
        self.has_lost_users = true;
        self.mark_stale();
    }

    /// Whether users were forgotten with their backend since the last call.
    pub fn take_lost_users(&mut self) -> bool {
        std::mem::take(&mut self.has_lost_users)
    }

    /// Closes the named backends to which the records and the list give another address by now.
    pub fn follow_locators(&mut self) {
        let start = self.barrier_start();
        self.locators.begin(start, &self.builder, &mut self.mesh);
    }

    /// As [`TierState::follow_locators`], if the records of locators have changed.
    pub fn follow_locator_records(&mut self) {
        if self.locators.is_outdated(&self.builder) {
            self.follow_locators();
        }
    }

    /// The address of the backend that the snapshot has in a slot.
    pub fn address_of(&self, slot: BackendSlot) -> Option<BackendId> {
        self.snapshot.backend(slot).map(|backend| backend.id)
    }

    /// Rejects a backend on the side of its tag that gets no users.
    pub fn must_serve(&self, backend: &Backend) -> Result<(), CommandError> {
        match self.builder.role(backend) {
            Some(PairRole::Standby) => Err(CommandError::IsStandby(backend.id)),
            Some(PairRole::InactivePrimary) => Err(CommandError::HasFailedOver(backend.id)),
            Some(PairRole::Primary | PairRole::ActiveStandby) | None => Ok(()),
        }
    }

    /// With fencing: fails unless this proxy is known to be in a ring with a majority.
    pub fn require_majority(&self) -> Result<(), CommandError> {
        self.leases.require_majority(0, None, &self.mesh)
    }

    /// A user's entry, by the snapshot that was published last.
    pub fn peek<T: Table>(&self, key: UserKey, table: &mut T) -> Option<Entry> {
        table.with(shard_of(key.hash), |shard| {
            shard.peek(key, self.now().wall, &self.snapshot).copied()
        })
    }

    /// A user's entry, by the present state.
    pub fn entry_of<T: Table>(&mut self, key: UserKey, table: &mut T) -> Option<Entry> {
        self.refresh(table);
        self.peek(key, table)
    }

    /// Changes every shard of the user table.
    pub fn change_all_users<T: Table>(
        &mut self,
        table: &mut T,
        mut change: impl FnMut(&mut Shard),
    ) {
        self.recent_lines.forget();
        for shard in 0..SHARDS {
            table.with(shard, &mut change);
        }
    }

    /// Tells all proxies but one where a user lives.
    pub fn announce_user(&mut self, entry: &Entry, except: Option<MemberId>) {
        if let Some(backend) = self.address_of(entry.backend())
            && let Some(hash) = Hash::new(entry.key().hash.0)
        {
            self.mesh.announce(News {
                hash,
                backend,
                time: entry.stamp(),
                except,
            });
        }
    }

    /// Tells all proxies but one of a backend as it is stored. Without an origin the command is ours.
    pub fn announce_backend(
        &mut self,
        id: BackendId,
        origin: Option<Origin>,
        except: Option<MemberId>,
    ) {
        let origin = origin.unwrap_or_else(|| self.mesh.own_origin());
        let backends = self.builder.backends();
        if let Some(backend) = backends.find(id) {
            let line = Command::Broadcast(origin, Broadcast::Host(host_line(backends, backend)));
            self.mesh.broadcast(&line, except);
        }
    }

    /// Has the driver end sessions that no move waits for.
    pub fn begin_kick(&mut self, kick: Kick) {
        self.kicks.begin(kick, &mut self.mesh);
    }

    /// Whether another operator's kick may begin.
    pub fn may_kick(&self) -> bool {
        self.kicks.under_way() < self.limits().max_parallel_kicks
    }

    /// A neighbour or the list of proxies has changed, so a roll call must confirm the majority.
    pub fn doubt_majority(&mut self) {
        self.leases.doubt_majority(&mut self.questions);
    }

    fn doubt_backends(&mut self) {
        self.leases.doubt_backends(&mut self.questions);
        self.is_stale |= self.has_fencing();
    }

    /// The ring has other members than before. Asks them whether they agree.
    pub fn begin_round(&mut self) {
        self.rounds.begin(self.builder.backends(), &mut self.mesh);
    }

    /// A backend or the list of proxies has changed. Asks the others whether they agree.
    pub fn sync_ring(&mut self) {
        self.doubt_backends();
        self.rounds
            .begin_for_change(self.builder.backends(), &mut self.mesh);
    }

    /// As [`TierState::sync_ring`], for an operator's change of a backend. Changes of other backends need not wait for it.
    pub fn sync_for_command(&mut self) {
        let has_only_commands = self.is_synced() || self.rounds.is_for_commands();
        self.sync_ring();
        self.rounds
            .set_for_commands(has_only_commands && !self.is_synced());
    }

    /// The changes until [`TierState::end_batch`] get one SYNC together.
    pub fn begin_batch(&mut self) {
        self.rounds.begin_batch();
    }

    /// Sends the SYNC for the changes since [`TierState::begin_batch`], if there are any.
    pub fn end_batch(&mut self) {
        if self.rounds.end_batch() {
            let has_only_commands = self.rounds.is_for_commands();
            self.sync_ring();
            self.rounds
                .set_for_commands(has_only_commands && !self.is_synced());
        }
    }

    /// Sends further SYNCs round a synced ring, behind which the rounds of all other proxies are over.
    pub fn begin_further_rounds(&mut self) {
        self.rounds
            .begin_further(self.builder.backends(), &mut self.mesh);
    }

    /// Whether a change of this backend can cross no other one.
    pub fn may_change(&self, backend: BackendId) -> bool {
        self.rounds
            .may_change(self.backends().find(backend), &self.mesh)
    }

    /// SYNC. Returns whether the ring has become synced by it.
    #[must_use]
    pub fn sync_received<T: Table>(&mut self, sync: Sync, table: &mut T) -> bool {
        // Logins go by what it is about before it goes on.
        self.refresh(table);
        let backends = self.builder.backends();
        if sync.proxy == self.mesh.me() {
            let is_synced =
                self.rounds.is_home(&sync, backends, &mut self.mesh) && self.may_be_synced();
            if is_synced {
                self.rounds.note_duration(self.mesh.now().mono);
            }
            return is_synced;
        }
        let Some(passed) = self.rounds.pass_on(sync, backends, &mut self.mesh, table) else {
            return false;
        };
        if let Some(repair) = passed.repair {
            self.repair(sync.proxy, repair);
        }
        if passed.lets_resend {
            self.rounds
                .resend_if_rewired(self.builder.backends(), &mut self.mesh);
        }
        false
    }

    /// Another proxy has other backends. Tells all of ours to everybody.
    fn repair(&mut self, differing: MemberId, repair: Repair) {
        self.mesh.log(Event::Repair(differing));
        let all: Vec<BackendId> = self.backends().iter().map(|backend| backend.id).collect();
        for id in all {
            self.announce_backend(id, None, None);
        }
        // We may lack a backend. Others send theirs only when a SYNC of ours differs.
        if repair == Repair::Repeated && self.is_synced() {
            self.sync_ring();
        }
    }

    /// Our SYNC is home. Returns false if the ring may be a minority: a roll call decides then.
    pub fn may_be_synced(&mut self) -> bool {
        if !self.has_fencing() {
            return true;
        }
        let is_majority = self.leases.backs_ring(self.now().mono);
        self.rounds.set_awaits_majority(!is_majority);
        // The ring is closed now, and may not have been for our last roll call.
        if !is_majority || !self.leases.may_place_users() {
            self.questions.urge_roll_call();
        }
        // Two minorities may be a majority together.
        self.mesh.arm_preferred();
        is_majority
    }
}

/// Whether a backend is up and has a weight.
pub(crate) fn takes_users(backend: &Backend) -> bool {
    !backend.down && backend.weight > 0
}

/// A backend as lines have it.
pub(crate) fn host_line<'a>(backends: &'a Backends, backend: &'a Backend) -> Host<'a> {
    Host {
        id: backend.id,
        weight: backend.weight,
        tag: backends.tag_name(backend.tag).into(),
        down: backend.down,
        changed: backend.last_updown_change.0,
        name: backend.name.as_deref().map(|name| name.as_bytes().into()),
        stamps: Some(Stamps {
            ordered: backend.ordered.0,
            emptied: backend.emptied.0,
        }),
    }
}
