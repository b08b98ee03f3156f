//! The rule for alias files that differ. They change daily, one proxy after the other, so only a lasting difference
//! is a finding.

use std::cmp::Reverse;

use super::evidence::TierEvidence;
use super::symptom::{Place, Symptom};
use super::watched::AliasesInForce;
use homing_core::findings;

/// Seconds in which a configuration tool reloads a few proxies.
const ROLLOUT: u64 = 30;

/// The proxies that have had other aliases than most for longer than a rollout. In a tie the newest aliases count.
pub(super) fn symptoms(tier: &TierEvidence) -> Vec<Symptom<'_>> {
    let serving = Vec::from_iter(tier.proxies.iter().filter_map(|(name, evidence)| {
        let aliases = evidence.watched.aliases?;
        (evidence.accepts_clients() && aliases.age >= ROLLOUT).then_some((name, aliases))
    }));
    let count = |aliases: &AliasesInForce| {
        let digests = serving.iter().map(|(_, other)| other.digest);
        digests.filter(|digest| *digest == aliases.digest).count()
    };
    let usual = serving
        .iter()
        .max_by_key(|(_, aliases)| (count(aliases), Reverse(aliases.age)));
    let Some((model, usual)) = usual else {
        return Vec::new();
    };
    let odd = serving
        .iter()
        .filter(|(_, aliases)| aliases.digest != usual.digest);
    odd.map(|(name, aliases)| Symptom {
        since: Some(tier.now.saturating_sub(aliases.age.min(usual.age))),
        ..Symptom::new(Place::Proxy(name), findings::aliases_differ(model))
    })
    .collect()
}
