//! The comparison of aliases in HOMES lines (docs/protocol/ring-extensions.md, homes).
//!
//! A name whose alias differs between two proxies would be on two backends. As with user maps no proxy knows the other
//! file, so while the digests differ each login asks all proxies for its name.

use crate::homes::{AliasAgreement, HomesState, LocalHomes, NO_ALIASES};
use crate::ring::tier::TierState;
use homing_wire::ring::{AliasComparison, HomesRound};

/// Whether this proxy must send rounds for its aliases. One that has any goes on, since others may come without them.
pub(super) fn are_compared(local: &LocalHomes, tier: &TierState) -> bool {
    let has_aliases = local.aliases.is_some_and(|digest| digest != NO_ALIASES);
    !local.has_common_aliases(&tier.homes()) || has_aliases && tier.mesh.listed().count() > 1
}

/// What a round without logins begins with.
pub(super) fn comparison(local: &LocalHomes, tier: &TierState) -> Option<AliasComparison> {
    let digest = local.aliases.filter(|_| are_compared(local, tier))?;
    let differs = false;
    Some(AliasComparison { digest, differs })
}

/// Compares this proxy's aliases with the asker's. Returns whether they differ, and logins here then ask too.
pub(super) fn compare(local: &LocalHomes, round: &mut HomesRound, tier: &mut TierState) -> bool {
    let is_other =
        |asked: &&mut AliasComparison| local.aliases.is_some_and(|own| own != asked.digest);
    let Some(asked) = round.aliases.as_mut().filter(is_other) else {
        return false;
    };
    asked.differs = true;
    show(AliasAgreement::Differ, tier);
    true
}

/// Takes the result of a round without logins. `is_current`: nothing has cast doubt on it since it was sent.
///
/// A round that has lost its comparison has passed a proxy of the last release, which cannot be asked for names. A
/// missing proxy goes by its old aliases until its lease expires. A half has [its own rules](HomesState::has_partner).
pub(super) fn conclude(
    local: &LocalHomes,
    round: &HomesRound,
    is_current: bool,
    tier: &mut TierState,
) {
    let leases = tier.leases();
    let has_met_all = leases.is_half() || leases.reaches_all_that_serve(tier.now().mono);
    if round.aliases.is_some_and(|asked| asked.differs) {
        show(AliasAgreement::Differ, tier);
    } else if let Some(digest) = local.aliases.filter(|_| is_current && has_met_all) {
        show(AliasAgreement::On(digest), tier);
    }
}

fn show(aliases: AliasAgreement, tier: &mut TierState) {
    let state = HomesState {
        aliases,
        ..tier.homes()
    };
    tier.show_homes(state);
}
