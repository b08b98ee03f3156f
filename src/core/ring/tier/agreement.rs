//! What a change of the ring means for SYNC and for the lease. Each depends on the other: with fencing a ring is synced
//! only as a majority, and new users wait until a roll call has confirmed the backends.

use std::time::Duration;

use super::TierState;
use super::rounds::{Repair, Rounds};
use crate::Mono;
use crate::ring::driver::{CommandError, ConnId, Event, Notice, Table};
use crate::ring::leases::{EndingSessions, Leases, Renewal, RollOutcome};
use crate::ring::voters::Votes;
use crate::users::Shard;
use homing_wire::identity::BackendId;
use homing_wire::ring::{MemberId, Origin, Sync};

impl TierState {
    pub fn rounds(&self) -> &Rounds {
        &self.rounds
    }

    /// The ring has broken. The next round begins when it is closed again.
    pub fn neighbour_lost(&mut self) {
        self.doubt_majority();
        self.rounds.interrupt(&mut self.mesh);
    }

    pub fn neighbour_found(&mut self) {
        self.doubt_majority();
        if self.mesh.has_both_neighbours() {
            self.begin_round();
        }
    }

    /// This proxy has closed all connections, and looks for its ring as after a start. It may have missed any switch.
    pub fn begin_rejoining(&mut self) {
        let now = self.now().mono;
        self.rounds.interrupt(&mut self.mesh);
        self.mesh.standing_mut().begin_rejoining();
        self.forbid_half();
        self.doubt_new_users();
        self.mesh.members_mut().begin_grace(now);
        self.mesh.members_mut().begin_search();
        self.close_pairs();
        self.locators.close_all(self.barrier_start());
    }

    /// This process continues one whose SYNCs may still be on their way.
    pub fn follow_predecessor(&mut self) {
        self.rounds.follow_predecessor();
        self.mesh.follow_predecessor();
    }

    /// The ring has other members than before. Asks them whether they agree.
    pub fn begin_round(&mut self) {
        self.rounds.begin(self.builder.backends(), &mut self.mesh);
    }

    /// A backend has changed. Asks the others whether they agree.
    pub fn sync_ring(&mut self) {
        self.doubt_backends();
        self.sync_change();
    }

    /// Asks the others whether they agree with a change, and lets new users wait for no missing proxy. That is enough
    /// for the removal of a proxy, which has our backends for the rest of its lease.
    pub fn sync_change(&mut self) {
        self.rounds
            .begin_for_change(self.builder.backends(), &mut self.mesh);
    }

    /// As [`TierState::sync_ring`], for an operator's change of a backend. Changes of others need not wait for it.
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
            self.sync_change();
            self.rounds
                .set_for_commands(has_only_commands && !self.is_synced());
        }
    }

    /// Sends further SYNCs round a synced ring, behind which the rounds of all other proxies are over.
    pub fn begin_further_rounds(&mut self) {
        self.rounds
            .begin_further(self.builder.backends(), &mut self.mesh);
    }

    /// Gives the next command that waits for further rounds its full time.
    pub fn reset_further_deadline(&mut self) {
        self.rounds.reset_further_deadline();
    }

    /// Whether a change of this backend can cross no other one.
    pub fn may_change(&self, backend: BackendId) -> bool {
        self.rounds
            .may_change(self.backends().find(backend), &self.mesh)
    }

    /// Handles a received SYNC line. Returns whether the ring has become synced by it.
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

    /// All proxies agree, or there are no others. No change of a backend is on its way any more.
    pub fn complete_round(&mut self) {
        let was_synced = self.is_synced();
        self.rounds.complete(&mut self.mesh);
        if !was_synced {
            let (drains, mesh) = self.change_drains();
            drains.check_drained_again(mesh);
        }
        self.builder.mark_backends().all_synced();
    }

    /// Passes on the SYNCs of others that were held back, if they may go now.
    pub fn release_parked_syncs<T: Table>(&mut self, table: &T) {
        self.rounds.release_parked(&mut self.mesh, table);
    }

    /// Sends a SYNC again that is overdue.
    pub fn tick_rounds(&mut self) {
        self.rounds.tick(self.builder.backends(), &mut self.mesh);
    }

    /// Sends RING-OPEN if a neighbour is missing.
    pub fn announce_gap(&mut self) {
        self.rounds.announce_gap(&mut self.mesh);
    }

    /// RING-OPEN.
    pub fn gap_announced(&mut self, id: ConnId, origin: Option<Origin>, round: u32) {
        self.rounds
            .gap_announced(id, origin, round, self.builder.backends(), &mut self.mesh);
    }

    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// With fencing: fails unless this proxy is known to be in a ring with a majority.
    pub fn require_majority(&self) -> Result<(), CommandError> {
        self.leases.require_majority(0, None, &self.mesh)
    }

    /// A neighbour or the list of proxies has changed, so a roll call must confirm the majority.
    pub fn doubt_majority(&mut self) {
        self.leases.doubt_majority(&mut self.questions);
    }

    pub(super) fn doubt_backends(&mut self) {
        self.leases.doubt_backends(&mut self.questions);
        self.is_stale |= self.has_fencing();
    }

    /// Enters a roll call of ours, and returns its number. `has_untold_users`: it overtakes users that we have placed.
    pub fn open_roll_call(&mut self, has_untold_users: bool) -> u32 {
        if has_untold_users {
            self.leases
                .note_untold_users(self.questions.roll_calls.next_serial());
        }
        self.questions.open_roll_call(self.now().mono)
    }

    /// A roll call of ours is home. It may extend the lease, and let new users in.
    pub fn renew_lease(&mut self, outcome: &RollOutcome, ending: &EndingSessions) -> Renewal {
        let placed_users = self.leases.may_place_users();
        let half_of = self.leases.half_of();
        let renewal = self.leases.renew(outcome, ending, &mut self.mesh);
        self.is_stale |= self.leases.may_place_users() != placed_users;
        self.confirm_hash_ring(outcome, renewal);
        if let Some(missing) = half_of.filter(|_| !self.leases.is_half()) {
            self.mesh.log(Event::Notice(Notice::PartnerIsBack(missing)));
        }
        self.show_partner();
        renewal
    }

    /// A reverse roll call of ours that was sent at this time has passed a majority.
    pub fn extend_lease(&mut self, sent: Mono) {
        self.leases.extend(sent);
    }

    /// An extended lease places no new user: the entry may have expired here while its refresh could not arrive. As
    /// after a change of backends, a roll call must first pass every proxy that may serve.
    pub fn hold_new_users_if_outdated(&mut self) {
        if self.leases.take_outdated(self.now().mono) {
            self.doubt_backends();
        }
    }

    /// This proxy has joined a ring, and with fencing has its first lease.
    pub fn begin_lease(&mut self) {
        self.leases.begin(&mut self.mesh);
    }

    /// Ends the lease. Roll calls under way cannot renew it, unless it was inherited and this process is still joining.
    pub fn expire_lease(&mut self) {
        self.leases.expire(&mut self.mesh);
        if self.is_handshaked() {
            self.questions.roll_calls.abandon(|()| true);
        }
    }

    /// The machine was suspended. Our clock has missed that time, so the roll calls under way are older than they seem.
    pub fn suspended(&mut self, time: Duration) {
        self.questions.roll_calls.abandon(|()| true);
        self.leases.suspended(time);
    }

    /// The process before an upgrade has passed on its sessions, and its lease with them.
    pub fn restore_lease(&mut self, until: Mono) {
        self.leases.restore(until);
    }

    /// Takes what the process before an upgrade knew of writers without a lease.
    pub fn restore_writers(
        &mut self,
        leftovers_until: Mono,
        unfenced: impl Iterator<Item = MemberId>,
    ) {
        self.leases.restore_knowledge(leftovers_until, unfenced);
    }

    /// This process has got the seat of its name, or has lost it. Returns whether it follows another holder.
    ///
    /// However long it has run, it then knows neither what that holder has granted nor what it was told.
    pub fn own_seat_changed(&mut self, votes: &Votes) -> bool {
        if let Some(obstacle) = votes.obstacle(&self.mesh) {
            self.mesh.log(Event::Notice(Notice::NoVote(obstacle)));
        }
        let is_successor = votes.own_wait(&self.mesh).is_some();
        if is_successor {
            self.leases.count_as_new(self.now().mono);
        }
        is_successor
    }

    /// With fencing: what a proxy with a lease has told one without is outdated once it is gone. Returns whether this
    /// proxy has neither a lease nor such an informant.
    pub fn watch_informant<T: Table>(&mut self, table: &mut T) -> bool {
        if !self.has_fencing() {
            return false;
        }
        let has_informant = self.mesh.informant().is_some();
        let had_informant = self.leases.set_has_informant(has_informant);
        let is_uninformed = !has_informant && !self.is_handshaked();
        if is_uninformed && had_informant {
            self.change_all_users(table, Shard::remember_all);
        }
        is_uninformed
    }
}
