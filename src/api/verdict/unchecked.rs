//! The rule for proxies behind Dovecot's login processes that have no health check.
//!
//! A lookup succeeds even if its backend is dead, so only a check can tell. Such a proxy has no default checks, since
//! the site may have poolmon.

use serde::{Deserialize, Serialize};

use super::evidence::TierEvidence;
use super::symptom::{Place, Symptom};
use homing_core::findings;

/// How a proxy without any health check is set up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unchecked {
    /// The proxy has a health listener, so its operator expects failovers.
    WithListener,
    /// Another program may watch the backends.
    WithoutListener,
}

/// A risk for each proxy with a health listener. Without any, one note if no proxy checks the backends.
pub(super) fn symptoms(tier: &TierEvidence) -> Vec<Symptom<'_>> {
    let proxies = |wanted| {
        let members = tier.members();
        members.filter(move |(_, evidence)| evidence.unchecked == Some(wanted))
    };
    let risk = |name| {
        Symptom::new(
            Place::Proxy(name),
            findings::health_listener_without_check(),
        )
    };
    let mut found = Vec::from_iter(proxies(Unchecked::WithListener).map(|(name, _)| risk(name)));
    let has_checks = tier
        .members()
        .any(|(_, evidence)| !evidence.checked_protocols.is_empty());
    if found.is_empty() && !has_checks && proxies(Unchecked::WithoutListener).next().is_some() {
        found.push(Symptom::new(Place::Tier, findings::backends_unchecked()));
    }
    found
}
