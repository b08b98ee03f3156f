//! What follows for all parts when the mesh changes, the ring is synced, or a roll call is home.

use crate::ring::Ring;
use crate::ring::driver::{CommandError, Table};
use crate::ring::mesh::MeshEvent;
use homing_wire::ring::RollCall;

impl Ring {
    /// Follows the changes of the mesh. It must be called after anything that may close a connection or find a neighbour,
    /// before another part acts.
    pub(in crate::ring) fn follow_mesh<T: Table>(&mut self, table: &T) {
        while let Some(event) = self.tier.mesh.next_event() {
            match event {
                MeshEvent::NeighbourLost => self.tier.neighbour_lost(),
                MeshEvent::LeftFound => self.tier.neighbour_found(),
                MeshEvent::RightFound => {
                    self.tier.release_parked_syncs(table);
                    self.tier.neighbour_found();
                }
                MeshEvent::MembersChanged => {
                    self.tier.follow_list();
                    if !self.tier.has_fencing() {
                        self.votes.forget_if_unlike_list(&self.tier.mesh);
                    }
                }
                MeshEvent::Alone => {
                    // With fencing no proxy that comes later can have served, so its state file counts for nothing.
                    if !self.tier.has_fencing() {
                        self.backend_lines.begin_alone(&mut self.tier);
                    }
                    self.become_synced(table);
                }
                MeshEvent::NobodyReached => self.tier.nobody_is_reached(),
                MeshEvent::CannotBeHalf(member) => self.tier.release_partner(member),
            }
        }
    }

    /// All proxies agree, or there are no others. Commands that wait to run do so at the end of the input.
    pub(super) fn become_synced<T: Table>(&mut self, table: &T) {
        let tier = &mut self.tier;
        let was_handshaked = tier.is_handshaked();
        tier.complete_round();
        self.backend_lines.ring_synced();
        for (ticket, backend) in self.queue.take_crossed(tier) {
            let error = CommandError::Updating(backend).into();
            self.replies.send(ticket, Err(error), &mut tier.mesh);
        }
        for ticket in self.queue.take_pending() {
            self.replies.send(ticket, Ok(()), &mut tier.mesh);
        }
        self.flushes.wake(&mut tier.mesh);
        if !was_handshaked {
            tier.begin_lease();
            self.follow_mesh(table);
        }
    }

    /// A roll call of ours has passed all proxies that it could reach. The lease comes first: the others go by it.
    pub(super) fn roll_call_is_home<T: Table>(&mut self, call: RollCall, table: &mut T) {
        let tier = &mut self.tier;
        // A lease must not prolong sessions that a record of the same read has outdated.
        tier.follow_locator_records();
        let ending = self.moves.ending_sessions(tier, table);
        let Some(outcome) = self.roll_calls.close(call, &ending, &self.votes, tier) else {
            return;
        };
        let partner = tier.leases().partner();
        let renewal = tier.renew_lease(&outcome, &ending);
        if let Some(former) = partner.filter(|_| tier.leases().partner().is_none()) {
            self.roll_calls.grants_mut().limit(former, outcome.home);
        }
        if let Some(rules) = &mut self.rules
            && renewal.has_fencing
            && renewal.is_majority
        {
            rules.roll_call_is_home(&outcome);
        }
        if tier.leases().is_backed() && self.evidence.serving.is_announced() {
            self.evidence
                .serving
                .roll_call_is_home(&outcome, &mut self.records, tier);
        }
        if tier.leases().is_backed() && tier.rounds().awaits_majority() && tier.may_be_synced() {
            self.become_synced(table);
        } else if !renewal.is_majority && tier.is_synced() {
            tier.begin_round();
        }
        let tier = &mut self.tier;
        self.moves.roll_call_is_home(&outcome, renewal, tier, table);
        self.receipts
            .roll_call_is_home(&outcome, renewal, &tier.mesh);
        self.flushes
            .roll_call_is_home(&outcome, renewal, &tier.mesh);
        self.pace.roll_call_is_home(&outcome);
        tier.confirm_closures(&outcome, renewal, !ending.is_empty());
    }
}
