//! The weights of proxies that have missed a change of the backends.
//!
//! Such a proxy may crash, and return before the others count it as lost. It then records its own loss, and without a
//! state file it knows only the weights of its handshake. So the others record the former ones, under a lower number.

use std::collections::{BTreeMap, BTreeSet};

use super::lost_rings::{self, Weights, present_weights};
use super::serving::{has_record, serving_proxies};
use crate::evidence::{Doubt, GivenUp, proxy_in_words};
use crate::ring::leases::{RollOutcome, fingerprint};
use crate::ring::records::RecordKeeper;
use crate::ring::tier::TierState;
use homing_wire::ring::{Fingerprint, MemberId, Remark};

/// Weights that a roll call has found at all proxies.
#[derive(Clone, Debug)]
struct Confirmed {
    /// The highest stamp of the records then.
    stamp: u64,
    weights: Weights,
}

/// See the module's page.
#[derive(Debug, Default)]
pub(super) struct MissedChanges {
    confirmed: Option<Confirmed>,
    /// The proxies that were new in that roll call.
    new: BTreeSet<Fingerprint>,
    /// What was confirmed before, for each new process that may still record a loss.
    before_restart: BTreeMap<MemberId, Confirmed>,
}

fn with_remark(outcome: &RollOutcome, remark: Remark) -> BTreeSet<Fingerprint> {
    let entries = outcome.call.proxies.iter();
    let meant = entries.filter(|entry| entry.remark == Some(remark));
    meant.map(|entry| entry.proxy).collect()
}

impl MissedChanges {
    /// A roll call has found the present weights at all proxies with a record.
    pub fn confirm(&mut self, outcome: &RollOutcome, tier: &TierState) {
        let new = with_remark(outcome, Remark::New);
        let restarted = with_remark(outcome, Remark::Restarted);
        self.before_restart.retain(|&proxy, _| {
            let number = fingerprint(proxy);
            has_record(proxy, tier) && (new.contains(&number) || restarted.contains(&number))
        });
        let latest = Confirmed {
            stamp: tier.records().highest_stamp(),
            weights: present_weights(tier),
        };
        if let Some(before) = self
            .confirmed
            .take()
            .filter(|it| it.weights != latest.weights)
        {
            for proxy in serving_proxies(tier) {
                let number = fingerprint(proxy);
                if new.contains(&number) && !self.new.contains(&number) {
                    self.before_restart.insert(proxy, before.clone());
                }
            }
        }
        self.confirmed = Some(latest);
        self.new = new;
    }

    /// Records the former weights of the proxies that have since recorded their own loss.
    pub fn review(&mut self, given_up: &GivenUp, records: &mut RecordKeeper, tier: &mut TierState) {
        let me = tier.mesh.me();
        let losses = given_up.iter().filter(|it| it.0.doubt == Doubt::LostProxy);
        let losses = BTreeMap::from_iter(losses.map(|(_, record)| (&*record.text, record.stamp)));
        if losses.is_empty() {
            return;
        }
        for proxy in Vec::from_iter(serving_proxies(tier).filter(|&proxy| proxy != me)) {
            let lost = losses.get(&*proxy_in_words(proxy)).copied();
            let former = self.before_restart.get(&proxy).or(self.confirmed.as_ref());
            let is_missed =
                |it: &&Confirmed| lost > Some(it.stamp) && it.weights != present_weights(tier);
            let Some(former) = former.filter(is_missed).cloned() else {
                continue;
            };
            lost_rings::record(former.stamp, former.weights, records, tier);
            // Each loss is followed once.
            self.before_restart.remove(&proxy);
            if let Some(confirmed) = &mut self.confirmed {
                confirmed.stamp = tier.records().highest_stamp();
            }
        }
    }
}
