//! Health of backends: checks by backend and name, decisions by backend.

use Kind::Gauge;
use homing_wire::admin::HealthRow;
use homing_wire::metrics::{BACKENDS_MAX, Exposition, Kind};

/// Checks that have metrics of their own: two or three for each backend.
const CHECKS_MAX: usize = 3 * BACKENDS_MAX;

/// `rows`: each check of each backend, backend after backend.
pub fn write_metrics(rows: &[HealthRow], out: &mut Exposition) {
    checks(rows, out);
    decisions(rows, out);
}

/// What this proxy's own checks say.
fn checks(rows: &[HealthRow], out: &mut Exposition) {
    let help = "1: the backend passes a check of this proxy, 0: it fails it. Absent while the state is unknown.";
    out.family("homing_backend_check_up", Gauge, help);
    let known = rows.iter().filter(|row| row.state != "unknown");
    for row in known.take(CHECKS_MAX) {
        let labels = [
            ("backend", &*row.backend.to_string()),
            ("tag", &row.tag),
            ("check", &row.check),
        ];
        out.sample(&labels, row.state == "up");
    }
    let help = "Duration of a health check: the last one, and the 99th percentile.";
    out.family("homing_backend_check_seconds", Gauge, help);
    let timed = rows
        .iter()
        .filter_map(|row| Some((row, row.took_us?, row.took_p99_us?)));
    for (row, last, p99) in timed.take(CHECKS_MAX) {
        for (of, micros) in [("last", last), ("p99", p99)] {
            let labels = [
                ("backend", &*row.backend.to_string()),
                ("tag", &row.tag),
                ("check", &row.check),
                ("of", of),
            ];
            out.sample(&labels, micros as f64 / 1e6);
        }
    }
    // A backend that health has taken down, and that none concerns any more, has a row without a check.
    let unknown = rows
        .iter()
        .filter(|row| row.state == "unknown" && !row.check.is_empty());
    let help = "Health checks that have no result yet, or cannot run.";
    out.gauge("homing_backend_checks_unknown", help, unknown.count());
}

/// What the proxies say and have decided. Nothing about backends without a check.
fn decisions(rows: &[HealthRow], out: &mut Exposition) {
    // A row for each check says the same of the backend.
    let mut backends: Vec<&HealthRow> = rows.iter().collect();
    backends.dedup_by(|row, before| row.backend == before.backend);
    backends.truncate(BACKENDS_MAX);
    let mut each = |name, help, value: fn(&HealthRow) -> u32| {
        out.family(name, Gauge, help);
        for row in &backends {
            out.sample(
                &[("backend", &row.backend.to_string()), ("tag", &row.tag)],
                value(row),
            );
        }
    };
    let help = "Proxies that vote that the backend has failed.";
    each("homing_backend_votes_failed", help, |it| it.votes_failed);
    let help = "Proxies that vote that the backend is healthy.";
    each("homing_backend_votes_good", help, |it| it.votes_good);
    let help = "1: health has taken the backend down, or is about to.";
    each("homing_backend_down_by_health", help, |it| {
        matches!(it.decision.as_str(), "falling" | "down").into()
    });
    let help = "1: the backend should be down, but stays in service: the floor, no quorum, a proxy without a vote.";
    each("homing_backend_kept", help, |it| {
        matches!(it.decision.as_str(), "kept" | "floor").into()
    });
    let help =
        "1: the backend serves its sessions, but greets no new client, as at its process limit.";
    each("homing_backend_not_accepting", help, |row| {
        (row.decision == "not-accepting").into()
    });
    let help = "1: the backend has failed and keeps its users, because the fence command fails or cannot run.";
    each("homing_backend_fence_failed", help, |row| {
        (row.decision == "fence-failed").into()
    });
    let help = "1: an operator has set the backend's state, and health leaves it alone.";
    each("homing_backend_held", help, |it| {
        (it.set_by == "hand").into()
    });
    let help =
        "The weight that an operator has given the backend; less is in force during a slow start.";
    each("homing_backend_operator_vhosts", help, |it| it.full_weight);
    if let Some(row) = rows.first() {
        let help = "Proxies that must agree before a backend is taken down or up.";
        out.gauge("homing_health_quorum", help, row.quorum);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::documents::health::tests::health_row;
    use homing_wire::metrics::Format;

    fn row(number: usize, check: &str, state: &str, decision: &str) -> HealthRow {
        HealthRow {
            decision: decision.to_owned(),
            ..health_row(number, check, state)
        }
    }

    fn text(rows: &[HealthRow]) -> String {
        let mut out = Exposition::new(Format::Prometheus);
        write_metrics(rows, &mut out);
        out.finish()
    }

    #[test]
    fn a_backend_has_one_decision_however_many_checks_it_has() {
        let text = text(&[
            row(1, "imap", "down", "down"),
            row(1, "tcp", "up", "down"),
            row(2, "imap", "unknown", "floor"),
        ]);
        for line in [
            "homing_backend_check_up{backend=\"10.0.0.1\",tag=\"t\",check=\"imap\"} 0.0\n",
            "homing_backend_check_up{backend=\"10.0.0.1\",tag=\"t\",check=\"tcp\"} 1.0\n",
            "homing_backend_checks_unknown 1.0\n",
            "homing_backend_check_seconds{backend=\"10.0.0.1\",tag=\"t\",check=\"tcp\",of=\"p99\"} 0.03\n",
            "homing_backend_votes_failed{backend=\"10.0.0.1\",tag=\"t\"} 2.0\n",
            "homing_backend_down_by_health{backend=\"10.0.0.1\",tag=\"t\"} 1.0\n",
            "homing_backend_kept{backend=\"10.0.0.1\",tag=\"t\"} 0.0\n",
            "homing_backend_kept{backend=\"10.0.0.2\",tag=\"t\"} 1.0\n",
            "homing_backend_operator_vhosts{backend=\"10.0.0.2\",tag=\"t\"} 100.0\n",
            "homing_health_quorum 2.0\n",
        ] {
            assert_eq!(text.matches(line).count(), 1, "{line} in\n{text}");
        }
        assert!(!text.contains("check_up{backend=\"10.0.0.2\""), "{text}");
    }

    #[test]
    fn however_many_checks_there_are_the_text_is_bounded() {
        let rows: Vec<_> = (0..5 * BACKENDS_MAX)
            .map(|number| row(number, "imap", "up", "in-service"))
            .collect();
        let text = text(&rows);
        let of = |name: &str| text.lines().filter(|it| it.starts_with(name)).count();
        assert_eq!(of("homing_backend_check_up{"), CHECKS_MAX);
        assert_eq!(of("homing_backend_kept{"), BACKENDS_MAX);
    }
}
