//! The outages that a configuration's health checks would miss.

use std::collections::BTreeSet;

use homing_mail::Protocol;
use homing_settings::health::served;
use homing_settings::{Config, ConfiguredBackend, HealthCheck};

/// Backends that one note names.
const MAX_NAMED: usize = 5;

/// One sentence for each gap, with its remedy.
pub(super) fn gaps(config: &Config) -> Vec<String> {
    let mut gaps = Vec::new();
    if config.serves_dovecot() && config.health_checks.is_empty() && config.expects_failover() {
        gaps.push(
            "there is a health listener but no health check, so a dead backend goes unnoticed. Add a [[health_check]] \
             table"
                .to_owned(),
        );
    }
    let serves_mailboxes =
        served(config).any(|protocol| matches!(protocol, Protocol::Imap | Protocol::Pop3));
    if serves_mailboxes && let Some(place) = unchecked(config, |check| check.user.is_some()) {
        gaps.push(format!(
            "no health check logs in{place}, so lost storage goes unnoticed. See docs/guides/health-checks.md"
        ));
    }
    for protocol in served(config) {
        let (name, port) = (protocol.name(), config.backend_port(protocol));
        let covers = |check: &HealthCheck| check.protocol.name() == name || check.port == port;
        if let Some(place) = unchecked(config, covers) {
            let mut keys = format!("protocol = \"{name}\"");
            if port != Config::default().backend_port(protocol) {
                keys += &format!(", port = {port}");
            }
            // As its default check: a stopped Postfix must not end IMAP sessions.
            if protocol == Protocol::Submission && serves_mailboxes {
                keys += ", failover = false";
            }
            gaps.push(format!(
                "{name} has no health check{place}, since [[health_check]] tables replace the default checks. Add a \
                 table with {keys}"
            ));
        }
    }
    gaps
}

/// Where no check that `is_wanted` runs, as words for a sentence. Empty: there is no such check. `None`: no gap.
fn unchecked(config: &Config, is_wanted: impl Fn(&HealthCheck) -> bool) -> Option<String> {
    let checks = Vec::from_iter(config.health_checks.iter().filter(|check| is_wanted(check)));
    if checks.is_empty() {
        return Some(String::new());
    }
    let left_out: BTreeSet<_> = (config.director_mail_servers.iter())
        .filter(|backend| !checks.iter().any(|check| applies(check, backend)))
        .map(|backend| backend.id)
        .collect();
    let named = Vec::from_iter(left_out.iter().take(MAX_NAMED).map(ToString::to_string)).join(" ");
    match left_out.len() {
        0 => None,
        1..=MAX_NAMED => Some(format!(" at {named}")),
        count => Some(format!(" at {named} and {} more", count - MAX_NAMED)),
    }
}

fn applies(check: &HealthCheck, backend: &ConfiguredBackend) -> bool {
    check.tag.as_ref().is_none_or(|tag| *tag == backend.tag)
        && !check.except_tags.contains(&backend.tag)
        && (check.backends.is_empty() || check.backends.contains(&backend.id))
}
