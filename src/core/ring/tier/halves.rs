//! What the other proxy of two means for the snapshot: how far users expire, and whom a half serves
//! (docs/protocol/ring-extensions.md, halves).

use std::sync::Arc;

use super::TierState;
use crate::expiry::Horizon;
use crate::half::Half;
use crate::ring::driver::{Event, Notice, Table};
use crate::ring::leases::{Renewal, RollOutcome};
use crate::snapshot::Snapshot;
use homing_wire::ring::{MemberId, RollCall};
use homing_wire::upgrade_state::PartnerKnowledge;

/// The changes of the hash ring that no roll call has confirmed.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    pub half: Half,
    /// Roll calls from this serial on are sent behind all of them.
    first_roll_call: u64,
}

impl TierState {
    /// Gives a new snapshot its part for a half.
    pub(super) fn complete_snapshot(&mut self, next: &mut Snapshot) {
        let places_alike = Arc::ptr_eq(&self.snapshot.rings, &next.rings)
            && Arc::ptr_eq(&self.snapshot.earlier_rings, &next.earlier_rings);
        if self.has_fencing() && !places_alike {
            self.unconfirmed.half.add(&self.snapshot);
            self.unconfirmed.first_roll_call = self.barrier_start().first_roll_call;
        }
        next.half = self.leases.is_half().then(|| self.unconfirmed.half.clone());
    }

    /// Users were forgotten whom the other proxy may still serve.
    pub(super) fn doubt_new_users(&mut self) {
        self.unconfirmed = Unconfirmed {
            half: Half::default(),
            first_roll_call: self.barrier_start().first_roll_call,
        };
    }

    pub(super) fn confirm_hash_ring(&mut self, outcome: &RollOutcome, renewal: Renewal) {
        let is_current = outcome.serial >= self.unconfirmed.first_roll_call
            && !outcome.call.flags.backends_differ;
        if is_current && renewal.is_majority && self.leases.may_place_users() {
            self.unconfirmed.half = Half::confirmed();
        }
    }

    /// Whether this proxy is a half, and nothing was switching when it or its predecessor last had contact.
    pub fn is_settled_half(&self) -> bool {
        self.leases.is_half() && self.unconfirmed.half.places_users()
    }

    /// Puts the partner, the horizon, and whether this proxy is a half, into the next snapshot.
    pub fn show_partner(&mut self) {
        self.is_stale |= self.builder.set_partner(self.leases.partner());
        self.is_stale |= self.builder.set_horizon(self.leases.horizon());
        self.is_stale |= self.snapshot.half.is_some() != self.leases.is_half();
    }

    /// A roll call has come whose caller may get a lease, and expire users by it. Logins here must doubt those users
    /// first, so the signature waits for the notes of this snapshot.
    pub fn call_received<T: Table>(&mut self, call: &RollCall, table: &mut T) {
        self.leases.call_received(call, &mut self.mesh);
        self.show_partner();
        self.refresh(table);
    }

    /// Makes this proxy a half if that is due. Returns the missing proxy then.
    pub fn begin_half(&mut self) -> Option<MemberId> {
        let missing = self.leases.begin_half(self.now().mono)?;
        // A proxy that has just been removed confirms that in a moment.
        if self.mesh.is_listed(missing) {
            self.mesh.log(Event::Notice(Notice::Half(missing)));
        }
        if self.is_synced() {
            self.begin_round();
        }
        self.mesh.standing_mut().set_handshaked();
        Some(missing)
    }

    /// No other proxy answers.
    pub fn nobody_is_reached(&mut self) {
        self.leases.hurry_half(self.mesh.now().mono);
    }

    /// The list of proxies has changed.
    pub fn follow_list(&mut self) {
        self.leases.follow_list(&mut self.mesh);
        self.doubt_majority();
    }

    /// An operator adds this proxy.
    pub fn expect_proxy(&mut self, added: MemberId) {
        self.leases.expect(added, &mut self.mesh);
    }

    /// Handles GOODBYE. Returns whether the sender was the partner.
    pub fn goodbye_received(&mut self, sender: MemberId, next_call: u32) -> bool {
        let was_partner = self
            .leases
            .goodbye_received(sender, next_call, &mut self.mesh);
        if was_partner && self.leases.decides_alone() {
            self.mesh.log(Event::Notice(Notice::PartnerStopped(sender)));
        }
        was_partner
    }

    /// A proxy is known to serve no more, or an operator has said so.
    pub fn release_partner(&mut self, gone: MemberId) {
        if self.leases.partner() == Some(gone) {
            self.leases.release_partner(gone, &mut self.mesh);
            self.doubt_majority();
        }
    }

    /// The user table is being replaced by that of a ring.
    pub fn forbid_half(&mut self) {
        self.leases.forbid_half(&mut self.mesh);
    }

    /// Takes the partner of the state file.
    pub fn recall_partner(&mut self, other: MemberId) {
        self.leases.recall_partner(other, &mut self.mesh);
    }

    /// Returns what the next process needs. `has_held_moves`: its table will not show which users must wait.
    pub fn save_partner(&self, has_held_moves: bool) -> Option<PartnerKnowledge> {
        let is_confirmed = self.unconfirmed.half.is_confirmed()
            && !self.switches.is_under_way()
            && !self.locators.is_under_way();
        let hosts = is_confirmed.then(|| self.backends().hosts_hash());
        let mut knowledge = self.leases.save_partner(hosts)?;
        knowledge.may_be_half &= !has_held_moves;
        Some(knowledge)
    }

    /// Takes the horizon of the process before an upgrade, by which its users are not expired. Before they are recalled.
    pub fn restore_horizon<T: Table>(&mut self, horizon: Horizon, table: &mut T) {
        self.is_stale |= self.builder.set_horizon(horizon);
        self.refresh(table);
    }

    /// Goes on from the process before an upgrade. The settings may have changed the backends.
    pub fn restore_partner(&mut self, knowledge: &PartnerKnowledge) {
        self.leases.restore_partner(knowledge, &mut self.mesh);
        if knowledge.confirmed_hosts == Some(self.backends().hosts_hash()) {
            self.unconfirmed.half = Half::confirmed();
        }
        self.show_partner();
    }
}
