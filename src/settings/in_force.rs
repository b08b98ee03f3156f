//! A configuration as rows, for `homing config show`.

use std::collections::BTreeMap;

use super::schema::table::TABLE;
use super::{Config, HealthCheck, ListenAddress, Listener};

/// A setting and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InForce {
    /// The key. That of a table has the table's name in front, as in `listener.imap`.
    pub name: String,
    /// The value as it would be written; empty for none.
    pub value: String,
    /// Whether that is the default.
    pub is_default: bool,
}

/// All settings in the order of the reference, then listeners, health checks and tags.
pub fn in_force(config: &Config) -> Vec<InForce> {
    let defaults = Config::default();
    let mut rows = Vec::from_iter(TABLE.iter().map(|spec| {
        let value = spec.show(config);
        InForce {
            name: spec.preferred_name.to_owned(),
            is_default: value == spec.show(&defaults),
            value,
        }
    }));
    let mut positions = BTreeMap::new();
    let mut add = |name: String, value: String| {
        let position = *positions.entry(name.clone()).or_insert(rows.len());
        match rows.get_mut(position) {
            Some(row) => row.value += &format!(", {value}"),
            None => rows.push(InForce {
                name,
                value,
                is_default: false,
            }),
        }
    };
    for listener in &config.listeners {
        add(
            format!("listener.{}", listener.kind.name()),
            listener_text(listener),
        );
    }
    for check in &config.health_checks {
        add(format!("health_check.{}", check.name), check_text(check));
    }
    let general = config.without_backends();
    for tag in &config.tags {
        for (key, value) in tag.pair_values() {
            if !value.is_empty() {
                add(format!("tag.{}.{key}", tag.name), value);
            }
        }
        let own = general.with_settings_of(tag);
        for spec in TABLE.iter().filter(|spec| tag.sets(spec.name)) {
            add(
                format!("tag.{}.{}", tag.name, spec.preferred_name),
                spec.show(&own),
            );
        }
    }
    rows
}

/// Without the IP address, in which the proxies of a tier differ anyway.
fn listener_text(listener: &Listener) -> String {
    let place = match &listener.place {
        ListenAddress::Tcp(address) => format!("port {}", address.port()),
        ListenAddress::Unix(path) | ListenAddress::Fifo(path) => path.display().to_string(),
    };
    let allowed = listener.allow.iter().map(|network| format!(" {network}"));
    match String::from_iter(allowed).as_str() {
        "" => place,
        networks => format!("{place} for{networks}"),
    }
}

fn check_text(check: &HealthCheck) -> String {
    format!(
        "{} port {}, every {} s, timeout {} s, rise {}, fall {}, failover {}",
        check.protocol.name(),
        check.port,
        check.interval.as_secs(),
        check.timeout.as_secs(),
        check.rise,
        check.fall,
        check.failover
    )
}
