//! The warnings for parts of a proxy's configuration that it has accepted, and that have no effect or do not fit its
//! host.

use std::collections::BTreeMap;

use super::evidence::ProxyWarning;
use homing_core::findings;
use homing_core::health::Row;
use homing_wire::identity::BackendId;
use homing_wire::words::first_few;

impl ProxyWarning {
    /// One warning for each check among the `rows` that is not made.
    pub fn of_unusable_checks(rows: &[Row]) -> impl Iterator<Item = ProxyWarning> {
        let unusable = rows.iter().filter(|row| row.is_unusable);
        let errors =
            BTreeMap::from_iter(unusable.filter_map(|row| Some((&row.check, row.error.as_ref()?))));
        errors
            .into_iter()
            .map(|(check, error)| findings::check_unusable(check, error).into())
    }

    /// The warning for `backends` in use that have an IPv6 address, on a host without IPv6.
    pub fn of_missing_ipv6(backends: &[BackendId]) -> Option<ProxyWarning> {
        (!backends.is_empty()).then(|| findings::ipv6_off(first_few(backends, ", ")).into())
    }

    /// The note for the `settings` that the last reload could not apply. It changes no verdict.
    pub fn of_pending_settings(settings: &[&str]) -> Option<ProxyWarning> {
        (!settings.is_empty()).then(|| findings::settings_pending(first_few(settings, ", ")).into())
    }
}
