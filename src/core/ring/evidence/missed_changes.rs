//! The weights of proxies that have missed a change of the backends.
//!
//! Such a proxy may crash, and return before the others count it as lost. It then records its own loss, and without a
//! state file it knows only the present weights. So the others record the former ones, under a lower number.

use std::collections::BTreeMap;

use super::lost_rings::{self, Weights, present_weights};
use super::serving::{has_record, serving_proxies};
use crate::evidence::{Doubt, GivenUp, proxy_in_words};
use crate::ring::leases::{RollOutcome, fingerprint};
use crate::ring::records::RecordKeeper;
use crate::ring::tier::TierState;
use homing_wire::ring::{MemberId, Remark};

#[derive(Debug)]
struct MissedChange {
    /// The highest stamp of the records when a roll call first showed it.
    stamp: u64,
    former_weights: Weights,
}

/// See the module's page.
#[derive(Debug, Default)]
pub(super) struct MissedChanges(BTreeMap<MemberId, MissedChange>);

impl MissedChanges {
    /// Notes the absent proxies if the weights are no longer the `shared` ones. Forgets those whose old process is back,
    /// and those whose loss another proxy has recorded.
    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome, shared: &Weights, tier: &TierState) {
        let present = outcome.present();
        let is_absent = |proxy| !present.contains(&fingerprint(proxy));
        let has_restarted = |proxy| {
            let mut entries = outcome.call.proxies.iter();
            entries.any(|entry| {
                entry.proxy == fingerprint(proxy)
                    && matches!(entry.remark, Some(Remark::New | Remark::Restarted))
            })
        };
        self.0.retain(|&proxy, _| {
            has_record(proxy, tier) && (is_absent(proxy) || has_restarted(proxy))
        });
        for proxy in serving_proxies(tier).filter(|&proxy| is_absent(proxy)) {
            if !self.0.contains_key(&proxy) && *shared != present_weights(tier) {
                let missed = MissedChange {
                    stamp: tier.records().highest_stamp(),
                    former_weights: shared.clone(),
                };
                self.0.insert(proxy, missed);
            }
        }
    }

    /// Records the former weights of those that have since recorded their own loss.
    pub fn review(&mut self, given_up: &GivenUp, records: &mut RecordKeeper, tier: &mut TierState) {
        let is_lost = |&proxy: &MemberId, missed: &mut MissedChange| {
            let words = proxy_in_words(proxy);
            given_up.iter().any(|(connections, record)| {
                connections.doubt == Doubt::LostProxy
                    && record.stamp > missed.stamp
                    && *record.text == *words
            })
        };
        for (proxy, missed) in self.0.extract_if(.., is_lost) {
            if has_record(proxy, tier) {
                lost_rings::record(missed.stamp, missed.former_weights, records, tier);
            }
        }
    }
}
