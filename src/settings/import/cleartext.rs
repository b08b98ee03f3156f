//! Where Dovecot accepts passwords without TLS.
//!
//! | client | Dovecot 2.3 | Dovecot 2.4 |
//! |---|---|---|
//! | in `login_trusted_networks` | always | unless `ssl = required` |
//! | behind a PROXY header that reports no TLS | as any other | unless `ssl = required` |
//! | any other | with `disable_plaintext_auth = no`, unless `ssl = required` | with `auth_allow_cleartext = yes` |
//!
//! Homing's rights hold for all protocols and addresses. So a filter that demands TLS counts as if it were global.

use super::Import;
use super::conf::{Section, Set, is_yes};

/// Mechanisms that Dovecot marks as plaintext, so that Homing offers them only where it accepts passwords; and
/// EXTERNAL, which Homing never offers.
const NEEDING_TLS: [&str; 5] = ["plain", "login", "xoauth2", "oauthbearer", "external"];

/// The setting by which this very section allows or rejects passwords without TLS, and whether it allows them.
pub(super) fn permission(section: &Section) -> Option<(Set, bool)> {
    let read = |name, when_yes| {
        let set = section.inspect(name)?;
        let allows = is_yes(&set.value) == when_yes;
        Some((set, allows))
    };
    read("auth_allow_cleartext", true).or_else(|| read("disable_plaintext_auth", false))
}

/// Whether this very section has a setting that demands TLS.
pub(super) fn is_rejected_by(section: &Section) -> bool {
    section.peek("ssl") == Some("required") || matches!(permission(section), Some((_, false)))
}

/// The first `ssl = required`, global or in a filter.
pub(super) fn tls_requirement(root: &Section) -> Option<Set> {
    let mut all = root.everywhere("ssl").into_iter();
    all.find(|set| set.value == "required")
}

/// Whether clients of `login_trusted_networks` need no TLS.
pub(super) fn is_accepted_from_trusted(import: &Import<'_>) -> bool {
    !import.is_of_24() || tls_requirement(import.root).is_none()
}

/// Whether all clients behind a load balancer need no TLS.
pub(super) fn is_accepted_from_balancers(import: &Import<'_>) -> bool {
    let root = import.root;
    let is_open = is_allowed_globally(root) && !root.scopes().into_iter().any(is_rejected_by);
    (import.is_of_24() || is_open) && tls_requirement(root).is_none()
}

/// Whether Dovecot has no TLS and yet demands it, so that only this machine and single networks can log in.
pub(super) fn keeps_others_out(root: &Section) -> bool {
    root.peek("ssl") == Some("no") && !is_allowed_globally(root)
}

/// An `auth_mechanisms` with a mechanism that Homing would offer without TLS, although Dovecot requires TLS for all.
pub(super) fn exposed_mechanisms(root: &Section) -> Option<Set> {
    tls_requirement(root)?;
    let is_exposed = |mechanism: &str| {
        !mechanism.is_empty() && !NEEDING_TLS.contains(&mechanism.to_ascii_lowercase().as_str())
    };
    let mut all = root.everywhere("auth_mechanisms").into_iter();
    all.find(|set| set.value.split([' ', ',', '\t']).any(is_exposed))
}

fn is_allowed_globally(root: &Section) -> bool {
    matches!(permission(root), Some((_, true)))
}
