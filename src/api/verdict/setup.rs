//! The warnings for parts of a proxy's configuration that it has accepted, and that have no effect.

use std::collections::BTreeMap;

use super::document::Answer;
use super::evidence::ProxyWarning;
use super::symptom::HEALTH;
use homing_core::health::Row;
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
