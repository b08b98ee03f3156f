//! The rule for clocks that differ. The ring corrects the times of users, but not the dates of bans and certificates.
//!
//! The ring's own measurements would not do here. They are of the clock for stamps, which still differs for hours after
//! the operator has corrected the system's.

use super::evidence::TierEvidence;
use super::symptom::{Place, Symptom};
use homing_core::findings;
use homing_wire::words::rough_duration;

/// Clocks that differ by fewer seconds agree. The answers to one query are up to 3 s apart.
const TOLERANCE: u64 = 10;

/// The proxies whose clock does not agree with a majority. Of two proxies that is both.
pub(super) fn symptoms(tier: &TierEvidence) -> Vec<Symptom<'_>> {
    let proxies = tier.proxies.iter();
    let dates =
        Vec::from_iter(proxies.filter_map(|(name, evidence)| Some((name, evidence.watched.date?))));
    let mut found = Vec::new();
    for &(name, date) in &dates {
        let differing = Vec::from_iter(
            dates
                .iter()
                .filter(|(_, other)| other.abs_diff(date) >= TOLERANCE),
        );
        if 2 * differing.len() < dates.len() {
            continue;
        }
        let &(other, other_date) = differing[0];
        let side = if date > other_date {
            "ahead of"
        } else {
            "behind"
        };
        let difference = rough_duration(date.abs_diff(other_date));
        let statement = findings::clocks_differ(difference, side, other);
        found.push(Symptom::new(Place::Proxy(name), statement));
    }
    found
}
