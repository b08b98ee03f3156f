//! Which proxies may have connections to backends, and which were lost with them.
//!
//! A proxy sets a record with its first lease, and lifts it at a clean stop. So a proxy is lost if its record is in
//! force although it has no lease any more, or gets a new one. That needs no line at the moment of a crash, and holds
//! for a proxy without a ring too.

use std::net::SocketAddr;

use super::give_up_everywhere;
use super::lost_rings::{self, Weights, present_weights};
use super::missed_changes::MissedChanges;
use crate::evidence::{Doubt, proxy_in_words};
use crate::records::{RecordChange, RecordKind};
use crate::ring::driver::{BackendConnections, Clientele, LocalProxy, Notice, Table};
use crate::ring::leases::{RollOutcome, fingerprint, predecessor_fingerprint};
use crate::ring::records::RecordKeeper;
use crate::ring::tier::TierState;
use homing_wire::ring::MemberId;

/// This proxy's part in the records of [`RecordKind::Serving`].
#[derive(Debug, Default)]
pub(crate) struct Serving {
    /// Each connection that was made under this proxy's record is still known here, or has a record of its own.
    is_announced: bool,
    /// This proxy has left its tier.
    has_left: bool,
    /// Dovecot's login processes have sessions that outlive this process.
    leaves_sessions: bool,
    /// Whether the record was wanted at the last look, and the version of the records then.
    last_state: Option<(bool, u64)>,
    /// The weights that all proxies with a record have last had, or those of the state file. A proxy that is missing
    /// still places by these.
    shared_weights: Option<Weights>,
    pub(super) missed_changes: MissedChanges,
}

fn key(proxy: MemberId) -> Vec<u8> {
    proxy.wire_form().to_string().into_bytes()
}

pub(super) fn has_record(proxy: MemberId, tier: &TierState) -> bool {
    let records = tier.records();
    records.get(RecordKind::Serving, &key(proxy)).is_some()
}

/// The proxies whose record is in force.
pub(super) fn serving_proxies(tier: &TierState) -> impl Iterator<Item = MemberId> {
    let keys = tier.records().all(RecordKind::Serving);
    keys.filter_map(|(key, _)| Some(str::from_utf8(key).ok()?.parse::<SocketAddr>().ok()?.into()))
}

impl Serving {
    pub fn is_announced(&self) -> bool {
        self.is_announced
    }

    /// Whether another proxy may have connections.
    pub(super) fn others_serve(tier: &TierState) -> bool {
        serving_proxies(tier).any(|proxy| proxy != tier.mesh.me())
    }

    /// Whether this proxy is the lowest of those that may have connections.
    pub fn is_lowest(tier: &TierState) -> bool {
        serving_proxies(tier).min() == Some(tier.mesh.me())
    }

    /// The process before this one has handed over its sessions. Or, with `false`, the lease has expired.
    pub fn set_announced(&mut self, is_announced: bool) {
        self.is_announced = is_announced;
    }

    pub fn set_has_left(&mut self, has_left: bool) {
        self.has_left = has_left;
    }

    pub fn note_remaining_sessions(&mut self) {
        self.leaves_sessions = true;
    }

    /// What this proxy adds to the signatures of a MAY-LEAVE. `None`: it has a loss to record first.
    pub fn signature(&self, tier: &TierState) -> Option<u32> {
        let me = tier.mesh.me();
        if has_record(me, tier) {
            self.is_announced.then(|| fingerprint(me).0)
        } else {
            Some(0)
        }
    }

    /// The signatures of a MAY-LEAVE that has passed every proxy with connections.
    pub fn all_signatures(tier: &TierState) -> u32 {
        let fingerprints = serving_proxies(tier).map(|proxy| fingerprint(proxy).0);
        fingerprints.fold(0, u32::wrapping_add)
    }

    /// Keeps this proxy's record in force while it has a lease and may have clients.
    pub(super) fn advance<T: Table>(
        &mut self,
        records: &mut RecordKeeper,
        tier: &mut TierState,
        table: &mut T,
    ) {
        // Without a state file. The weights may change again before the lease comes.
        if self.shared_weights.is_none() && tier.is_synced() && has_record(tier.mesh.me(), tier) {
            self.shared_weights = Some(present_weights(tier));
        }
        // The handshake has brought the ring's records by then.
        if !tier.is_handshaked() || tier.leases().is_fenced(&tier.mesh) {
            return;
        }
        let proxy = table.proxy();
        let is_idle = proxy.clientele() == Clientele::Nobody
            || self.has_left && proxy.clientele() == Clientele::Direct && !proxy.has_clients();
        let may_connect = tier.requires_evidence() && !is_idle;
        let state = (may_connect, tier.records().version_of(RecordKind::Serving));
        if self.last_state.replace(state) == Some(state) && self.is_announced {
            return;
        }
        let me = tier.mesh.me();
        let has_record = has_record(me, tier);
        if !std::mem::replace(&mut self.is_announced, true) {
            if has_record {
                self.record_loss(me, records, tier);
            }
            if tier.requires_evidence() && !tier.has_fencing() {
                // No roll call will ever tell of the proxies of a former ring.
                self.lose_all_but(|proxy| proxy == me, records, tier);
            } else if serving_proxies(tier).any(|proxy| !tier.mesh.is_listed(proxy)) {
                tier.questions.urge_roll_call();
            }
        }
        if may_connect && !has_record {
            let change = RecordChange {
                kind: RecordKind::Serving,
                key: key(me),
                text: Some(String::new()),
            };
            // There is room for far more than a ring has.
            let _ = records.change(&change, tier);
        } else if has_record && !may_connect {
            records.lift(RecordKind::Serving, &key(me), tier);
        }
    }

    /// A roll call of ours has passed a majority. A proxy with a record that it does not list is lost.
    pub fn roll_call_is_home(
        &mut self,
        outcome: &RollOutcome,
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) {
        let me = tier.mesh.me();
        let is_listed = |proxy: MemberId| {
            let processes = [fingerprint(proxy), predecessor_fingerprint(proxy)];
            let mut entries = outcome.call.proxies.iter();
            proxy == me || entries.any(|entry| processes.contains(&entry.proxy))
        };
        self.lose_all_but(is_listed, records, tier);
        if !outcome.call.flags.backends_differ {
            let present = outcome.present();
            if self.share_weights(|proxy| present.contains(&fingerprint(proxy)), tier) {
                self.missed_changes.confirm(outcome, tier);
            }
        }
    }

    /// Takes the weights of the state file, by which the process before has placed users.
    pub fn recall_weights(&mut self, weights: Weights) {
        self.shared_weights = Some(weights);
    }

    /// Notes the present weights, if all proxies with a record have them. Returns whether they do.
    pub(super) fn share_weights(
        &mut self,
        has_them: impl Fn(MemberId) -> bool,
        tier: &TierState,
    ) -> bool {
        let are_shared =
            self.is_announced && tier.is_synced() && serving_proxies(tier).all(has_them);
        if are_shared {
            self.shared_weights = Some(present_weights(tier));
        }
        are_shared
    }

    fn record_loss(&self, proxy: MemberId, records: &mut RecordKeeper, tier: &mut TierState) {
        let notice = Notice::ProxyLost(proxy);
        let words = proxy_in_words(proxy);
        give_up_everywhere(Doubt::LostProxy, &words, notice, records, tier);
        let shared = self.shared_weights.clone();
        let weights = shared.unwrap_or_else(|| present_weights(tier));
        lost_rings::record(tier.records().highest_stamp(), weights, records, tier);
    }

    fn lose_all_but(
        &self,
        is_alive: impl Fn(MemberId) -> bool,
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) {
        for lost in Vec::from_iter(serving_proxies(tier).filter(|&proxy| !is_alive(proxy))) {
            self.record_loss(lost, records, tier);
            records.lift(RecordKind::Serving, &key(lost), tier);
        }
    }

    /// The process before this one had another id, and has handed its sessions over.
    pub fn forget(former: MemberId, records: &mut RecordKeeper, tier: &mut TierState) {
        records.lift(RecordKind::Serving, &key(former), tier);
    }

    /// This process ends, and each of its connections is closed or has a record.
    pub(super) fn stop(&self, records: &mut RecordKeeper, tier: &mut TierState) {
        if !self.is_announced {
            return;
        }
        let me = tier.mesh.me();
        if self.leaves_sessions {
            let notice = Notice::SessionsRemain;
            give_up_everywhere(Doubt::Relayed(me), "", notice, records, tier);
        }
        records.lift(RecordKind::Serving, &key(me), tier);
    }
}
