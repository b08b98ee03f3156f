//! The lease of a proxy that may serve without others: the only one of its list, or one of two
//! (docs/protocol/ring-extensions.md, halves).

use super::lease::{Lease, Leases};
use super::partner::{Partner, Partnership, other_of_two};
use super::terms::LEASE;
use crate::Mono;
use crate::expiry::Horizon;
use crate::ring::mesh::Mesh;
use homing_wire::ring::{MemberId, RollCall};
use homing_wire::upgrade_state::PartnerKnowledge;

impl Lease {
    /// Whether no majority can do without this proxy, so that its lease has no end.
    pub(super) fn is_permanent(&self) -> bool {
        self.decides_alone || self.partner.may_be_half()
    }

    /// Changes what is known of the partner, and follows the list. A lease that is no longer permanent has its full time.
    pub(super) fn change_partner<R>(
        &mut self,
        mesh: &mut Mesh,
        change: impl FnOnce(&mut Partner, &Mesh) -> R,
    ) -> R {
        let was_permanent = self.is_permanent();
        let result = change(&mut self.partner, mesh);
        self.partner.follow_list(mesh);
        self.decides_alone = self.partner.is_absent(mesh);
        mesh.standing_mut().set_decides_alone(self.decides_alone);
        if was_permanent && !self.is_permanent() {
            let until = mesh.now().mono + LEASE;
            self.restored = self.restored.map(|_| until);
            if mesh.standing().is_handshaked() {
                self.granted = Some(until);
            }
        }
        result
    }
}

impl Leases {
    fn partnership(&self) -> Option<&Partnership> {
        self.lease()?.partner.running()
    }

    fn change_partner(&mut self, mesh: &mut Mesh, change: impl FnOnce(&mut Partner, &Mesh)) {
        if let Some(lease) = self.lease_mut() {
            lease.change_partner(mesh, change);
        }
    }

    /// The other proxy of two, if it may be serving as a half. It need not be listed any more.
    pub fn partner(&self) -> Option<MemberId> {
        Some(self.partnership()?.other)
    }

    /// The missing proxy, while this one is a half.
    pub fn half_of(&self) -> Option<MemberId> {
        self.lease()?.partner.half_of()
    }

    pub fn is_half(&self) -> bool {
        self.half_of().is_some()
    }

    /// Whether fencing is on, and no other proxy can serve: the list has none, or the other of two has stopped.
    pub fn decides_alone(&self) -> bool {
        self.lease().is_some_and(|lease| lease.decides_alone)
    }

    /// Up to when users expire here.
    pub fn horizon(&self) -> Horizon {
        self.lease()
            .map_or(Horizon::NONE, |lease| lease.partner.horizon())
    }

    /// The list of proxies has changed.
    pub fn follow_list(&mut self, mesh: &mut Mesh) {
        self.change_partner(mesh, |_, _| {});
    }

    /// An operator adds a proxy. If it is the second one, it has no lease before it has met this one.
    pub fn expect(&mut self, added: MemberId, mesh: &mut Mesh) {
        self.change_partner(mesh, |partner, mesh| {
            if partner.is_absent(mesh) && mesh.listed().count() == 1 {
                *partner = Partner::Stopped(added);
            }
        });
    }

    /// Whether this proxy counts in a caller's majority. It does in no third proxy's while the partner may be a half.
    pub fn may_grant(&self, caller: MemberId, mesh: &Mesh) -> bool {
        caller == mesh.me() || self.partner().is_none_or(|partner| partner == caller)
    }

    /// Whether this proxy passes a roll call on. That of a third proxy may be on its way to the partner, which can give
    /// it a lease.
    pub fn passes_on(&self, call: &RollCall, mesh: &Mesh) -> bool {
        let is_in_ring = |partner| mesh.is_listed(partner) && !mesh.unreached().contains(&partner);
        self.may_grant(call.caller, mesh)
            || !call.flags.is_reverse && self.partner().is_some_and(is_in_ring)
    }

    /// A roll call has come whose caller may get a lease. It must be signed only behind the next snapshot.
    pub fn call_received(&mut self, call: &RollCall, mesh: &mut Mesh) {
        self.change_partner(mesh, |partner, mesh| partner.call_received(call, mesh));
    }

    /// Whether this proxy's signature lets the caller be a half.
    pub(super) fn confirms_partner(&self, caller: MemberId, mesh: &Mesh) -> bool {
        self.partner() == Some(caller) && other_of_two(mesh) == Some(caller)
    }

    /// Handles GOODBYE. Returns whether the sender was the partner.
    pub fn goodbye_received(&mut self, sender: MemberId, next_call: u32, mesh: &mut Mesh) -> bool {
        self.lease_mut().is_some_and(|lease| {
            lease.change_partner(mesh, |partner, mesh| {
                partner.goodbye_received(sender, next_call, mesh)
            })
        })
    }

    /// A proxy is known to serve no more, or an operator has said so.
    pub fn release_partner(&mut self, gone: MemberId, mesh: &mut Mesh) {
        if self.partner() == Some(gone) {
            self.change_partner(mesh, |partner, _| *partner = Partner::None);
        }
    }

    /// This proxy may not serve alone before its next lease: its user table is being replaced, or is outdated.
    pub fn forbid_half(&mut self, mesh: &mut Mesh) {
        self.change_partner(mesh, |partner, _| {
            partner.forbid_half();
            if partner.stopped().is_some() {
                *partner = Partner::None;
            }
        });
    }

    /// No other proxy answers.
    pub fn hurry_half(&mut self, now: Mono) {
        if let Some(lease) = self.lease_mut() {
            lease.partner.hurry(now);
        }
    }

    /// When [`Leases::begin_half`] succeeds.
    pub fn half_from(&self) -> Option<Mono> {
        self.lease()?.partner.half_from()
    }

    /// Makes this proxy a half if that is due. Returns the missing proxy then.
    pub fn begin_half(&mut self, now: Mono) -> Option<MemberId> {
        self.half_from().filter(|&from| from <= now)?;
        let running = self.lease_mut()?.partner.running_mut()?;
        running.is_half = true;
        Some(running.other)
    }

    /// Takes the [`Leases::partner`] of the state file. No majority counts without it, whatever the list is now.
    pub fn recall_partner(&mut self, other: MemberId, mesh: &mut Mesh) {
        self.change_partner(mesh, |partner, mesh| {
            *partner = Partner::Running(Partnership::new(other, false, mesh.now()));
        });
        if let Some(lease) = self.lease_mut() {
            lease.begin(mesh.now().mono);
        }
    }

    /// What the next process needs. `confirmed_hosts`: the hosts hash, unless a change is unconfirmed.
    pub fn save_partner(&self, confirmed_hosts: Option<u32>) -> Option<PartnerKnowledge> {
        let partner = &self.lease()?.partner;
        Some(PartnerKnowledge {
            running: self.partner().map(MemberId::wire_form),
            stopped: partner.stopped().map(MemberId::wire_form),
            may_be_half: partner.may_be_half(),
            is_half: self.is_half(),
            horizon: partner.running().map(|running| running.horizon.into()),
            confirmed_hosts,
        })
    }

    /// Goes on from the process before an upgrade. Without a lease of that one this process has no rights.
    pub fn restore_partner(&mut self, knowledge: &PartnerKnowledge, mesh: &mut Mesh) {
        let has_table = !self.is_fenced(mesh);
        self.change_partner(mesh, |partner, mesh| {
            // The ring's listener is served before the start, so there may have been a joint lease already.
            if partner.may_be_half() {
                return;
            }
            if let Some(other) = knowledge.running {
                let may_be_half = has_table && knowledge.may_be_half;
                let mut running = Partnership::new(other.into(), may_be_half, mesh.now());
                running.horizon = knowledge.horizon.map_or(running.horizon, Horizon::from);
                *partner = Partner::Running(running);
            } else if let Some(other) = knowledge.stopped.filter(|_| has_table) {
                *partner = Partner::Stopped(other.into());
            }
        });
        if knowledge.is_half {
            self.hurry_half(mesh.now().mono);
        }
    }
}
