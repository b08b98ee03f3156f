//! The warnings for parts of a proxy's configuration that it has accepted, and that have no effect or do not fit its
//! host.

use std::collections::BTreeMap;

use super::document::Answer;
use super::evidence::ProxyWarning;
use super::symptom::{FAILURES, HEALTH};
use homing_core::health::Row;
use homing_wire::identity::{BackendId, BackendService};
use homing_wire::words::first_few;

const CHECK: &str = "homing check";

impl ProxyWarning {
    /// The warning for a program that Homing would need in an outage or a move. The `fault` names its setting.
    pub fn of_program(fault: String) -> ProxyWarning {
        ProxyWarning {
            answer: Answer::AtRisk,
            cause: None,
            text: fault,
            next_command: CHECK.to_owned(),
        }
    }

    /// One warning for each check among the `rows` that is not made.
    pub fn of_unusable_checks(rows: &[Row]) -> impl Iterator<Item = ProxyWarning> {
        let unusable = rows.iter().filter(|row| row.is_unusable);
        let errors =
            BTreeMap::from_iter(unusable.filter_map(|row| Some((&row.check, row.error.as_ref()?))));
        errors.into_iter().map(|(check, error)| ProxyWarning {
            answer: Answer::AtRisk,
            cause: None,
            text: format!("health check {check} is {error}; repair that, and reload"),
            next_command: HEALTH.to_owned(),
        })
    }

    /// The warning for a connect to `backend` that has failed with EADDRNOTAVAIL. The failing users decide on a page.
    pub fn of_missing_source(backend: BackendService) -> ProxyWarning {
        ProxyWarning {
            answer: Answer::AtRisk,
            cause: None,
            text: format!(
                "the source ports to {backend} are exhausted, or the source address is missing: widen \
                 net.ipv4.ip_local_port_range, or check login_source_ips and this host's addresses"
            ),
            next_command: FAILURES.to_owned(),
        }
    }

    /// The warning for `backends` in use that have an IPv6 address, on a host without IPv6. No check can vote on them.
    pub fn of_missing_ipv6(backends: &[BackendId]) -> Option<ProxyWarning> {
        (!backends.is_empty()).then(|| ProxyWarning {
            answer: Answer::Partly,
            cause: None,
            text: format!(
                "IPv6 is switched off, so the users of {} cannot log in: switch it on, or disable and remove these \
                 backends",
                first_few(backends, ", ")
            ),
            next_command: CHECK.to_owned(),
        })
    }

    /// The note for the `settings` that the last reload could not apply. It changes no verdict.
    pub fn of_pending_settings(settings: &[&str]) -> Option<ProxyWarning> {
        (!settings.is_empty()).then(|| ProxyWarning {
            answer: Answer::Yes,
            cause: None,
            text: format!(
                "changed settings are not in force until an upgrade or a restart: {}",
                first_few(settings, ", ")
            ),
            next_command: "homing upgrade".to_owned(),
        })
    }
}
