//! Health of backends, as it is told.

use schemars::JsonSchema;
use serde::Serialize;

use homing_wire::admin::HealthRow;
use homing_wire::identity::BackendId;

/// What all checks say of a backend together.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct BackendHealth {
    /// `down` if one check says so, `up` if all do, otherwise `unknown`.
    pub state: &'static str,
    /// Checks that do not say `up`, each with its last error.
    pub failing: Vec<String>,
    /// The decision of the health checks, as in [`HealthRow`].
    pub decision: String,
    /// The decision, in words.
    pub reason: String,
    /// Who decides about the backend's state: `auto`, `health` or `hand`.
    pub set_by: String,
    /// The weight that an operator has given the backend.
    pub weight: u32,
    /// How long the last probe of the slowest check took, in microseconds.
    pub took_us: Option<u64>,
    /// 99th percentile of that check's probes.
    pub took_p99_us: Option<u64>,
}

impl BackendHealth {
    /// The health of this backend; `None`: no check concerns it.
    pub fn of(backend: BackendId, rows: &[HealthRow]) -> Option<BackendHealth> {
        let mut own = rows.iter().filter(|row| row.backend == backend).peekable();
        let first = *own.peek()?;
        let mut health = BackendHealth {
            state: "up",
            failing: Vec::new(),
            decision: first.decision.clone(),
            reason: first.reason.clone(),
            set_by: first.set_by.clone(),
            weight: first.full_weight,
            took_us: None,
            took_p99_us: None,
        };
        for row in own {
            if row.took_us > health.took_us {
                (health.took_us, health.took_p99_us) = (row.took_us, row.took_p99_us);
            }
            health.state = match (health.state, row.state.as_str()) {
                ("down", _) | (_, "down") => "down",
                ("up", "up") => "up",
                _ => "unknown",
            };
            if row.state != "up" && !row.check.is_empty() {
                let why = row
                    .error
                    .as_ref()
                    .map_or_else(String::new, |error| format!(": {error}"));
                health.failing.push(format!("{}{why}", row.check));
            }
        }
        Some(health)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A check of backend 10.0.0.0 plus `number`. All tests of the crate start from this row.
    pub(crate) fn health_row(number: usize, check: &str, state: &str) -> HealthRow {
        HealthRow {
            backend: [10, 0, (number / 256) as u8, number as u8].into(),
            tag: "t".to_owned(),
            check: check.to_owned(),
            state: state.to_owned(),
            since: 1,
            votes_failed: 2,
            votes_good: 1,
            quorum: 2,
            decision: "down".to_owned(),
            reason: "down by health".to_owned(),
            set_by: "health".to_owned(),
            current_weight: 40,
            full_weight: 100,
            error: None,
            took_us: Some(2000),
            took_p99_us: Some(30_000),
            login_us: None,
            login_p99_us: None,
            order: None,
            ordered_by: None,
            ordered_at: None,
            probe_age_us: None,
        }
    }

    #[test]
    fn one_failed_check_is_enough_and_nothing_is_good_before_it_is_known() {
        let row = |number, check, state, error: &str| HealthRow {
            error: Some(error.to_owned()).filter(|it| !it.is_empty()),
            took_us: Some(number as u64),
            ..health_row(number, check, state)
        };
        let rows = [
            row(1, "imap", "up", ""),
            row(1, "login", "down", "refused"),
            row(1, "tcp", "unknown", ""),
            row(2, "imap", "up", ""),
            row(2, "tcp", "unknown", "not made: no password"),
            row(3, "imap", "up", ""),
        ];
        let of = |last| BackendHealth::of([10, 0, 0, last].into(), &rows);
        let bad = of(1).expect("checks");
        assert_eq!(bad.state, "down");
        assert_eq!((bad.took_us, bad.took_p99_us), (Some(1), Some(30_000)));
        assert_eq!(bad.failing, ["login: refused", "tcp"]);
        let unknown = of(2).expect("checks");
        assert_eq!(unknown.state, "unknown");
        assert_eq!(unknown.failing, ["tcp: not made: no password"]);
        let good = of(3).expect("checks");
        assert_eq!((good.state, good.failing.len()), ("up", 0));
        assert_eq!(of(4), None);
    }
}
