//! Traffic in the cells of a table. No cell has a blank, so that `awk` finds the columns.

use homing_api::tier::{TrafficRates, TrafficSummary};

/// The titles for [`cells`]. "in" comes from clients, as in the log.
pub(super) const TITLES: [&str; 6] = [
    "sessions#",
    "logins/s#",
    "failed/s#",
    "mails/s#",
    "in/s#",
    "out/s#",
];

pub(super) fn cells(sessions: u64, rates: &TrafficRates) -> [String; 6] {
    [
        sessions.to_string(),
        rate(rates.logins),
        rate(rates.failures),
        rate(rates.deliveries),
        bytes(rates.bytes_to_backend),
        bytes(rates.bytes_to_client),
    ]
}

pub(super) fn summary_cells(traffic: &TrafficSummary) -> [String; 6] {
    cells(traffic.sessions, &traffic.per_second)
}

/// As [`summary_cells`]. Where Dovecot's login processes may have sessions, a count of 0 is left out.
pub(super) fn known_cells(traffic: &TrafficSummary, serves_dovecot: bool) -> [String; 6] {
    let mut cells = summary_cells(traffic);
    if serves_dovecot && traffic.sessions == 0 {
        cells[0] = "-".to_owned();
    }
    cells
}

/// One login in half a minute must not look like none.
pub(super) fn rate(value: f64) -> String {
    let digits = match value {
        0.0 => 0,
        ..1.0 => 2,
        ..10.0 => 1,
        _ => 0,
    };
    format!("{value:.digits$}")
}

/// `870B`, `1.2kB`, `34MB`.
pub(super) fn bytes(value: f64) -> String {
    let units = [(1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    match units.into_iter().find(|(size, _)| value >= size * 0.9995) {
        Some((size, unit)) if value < size * 9.95 => format!("{:.1}{unit}", value / size),
        Some((size, unit)) => format!("{:.0}{unit}", value / size),
        None => format!("{value:.0}B"),
    }
}

#[test]
fn figures_are_short() {
    assert_eq!(
        [0.0, 1.0 / 30.0, 2.26, 1234.5].map(rate),
        ["0", "0.03", "2.3", "1234"]
    );
    assert_eq!(
        [0.0, 999.0, 999.6, 34e6, 2.5e9].map(bytes),
        ["0B", "999B", "1.0kB", "34MB", "2.5GB"]
    );
}
