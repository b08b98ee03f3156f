//! The verdict on the whole tier.

use std::collections::BTreeSet;

use crate::verdict::{Answer, Cause, Condition, Verdict};
use homing_wire::metrics::Kind::Gauge;
use homing_wire::metrics::{BACKENDS_MAX, Exposition};

/// Writes the answer and its faults. Without a verdict the families have no samples, which no alert takes for yes.
pub fn write_metrics(verdict: Option<&Verdict>, out: &mut Exposition) {
    let help = "Whether the users of the tier can log in and get mail: 1 for the answer, 0 for the others.";
    out.family("homing_tier_verdict", Gauge, help);
    for answer in Answer::ALL {
        let is_given = verdict.map(|verdict| verdict.answer == answer);
        out.sample(&[("answer", answer.word())], is_given);
    }
    let help = "Distinct users of the tier who suffer from a fault.";
    let users = verdict.map(|verdict| verdict.affected_users);
    out.gauge("homing_tier_affected_users", help, users);
    let help = "Proxies that the verdict knows nothing about, since they are silent or older.";
    let unknown = verdict.map(|verdict| verdict.unknown_proxies.len());
    out.gauge("homing_tier_unknown_proxies", help, unknown);
    let help = "1 for the worst fault of each backend and proxy, and for each fault of the tier as a whole.";
    out.family("homing_tier_fault", Gauge, help);
    if let Some(verdict) = verdict {
        write_conditions("backend", &verdict.backends, out);
        write_conditions("proxy", &verdict.proxies, out);
        write_faults_without_culprit(verdict, out);
    }
    // A proxy has one series above, so its full disk would hide its void fencing from an alert.
    let help = "1 for the code of each finding of the verdict, whether or not it is the worst. Transient ones are left out.";
    out.family("homing_tier_finding", Gauge, help);
    let findings = verdict.iter().flat_map(|verdict| &verdict.findings);
    let lasting = findings.filter(|finding| finding.cause != Cause::Transient);
    for code in BTreeSet::from_iter(lasting.map(|finding| &finding.code)) {
        out.sample(&[("code", code)], true);
    }
}

/// `kind`: the label that has the name of the backend or proxy.
fn write_conditions(kind: &'static str, conditions: &[Condition], out: &mut Exposition) {
    for condition in conditions.iter().take(BACKENDS_MAX) {
        let labels = [
            ("answer", condition.answer.word()),
            ("code", condition.code.as_str()),
            ("cause", condition.cause.word()),
            (kind, condition.name.as_str()),
        ];
        out.sample(&labels, true);
    }
}

fn write_faults_without_culprit(verdict: &Verdict, out: &mut Exposition) {
    // Two findings may have the same labels, and a series must not appear twice.
    let faults: BTreeSet<_> = verdict
        .findings
        .iter()
        .filter(|finding| finding.culprits.is_empty() && finding.answer != Answer::Yes)
        .map(|finding| (finding.answer, finding.cause, &finding.code))
        .collect();
    for (answer, cause, code) in faults {
        out.sample(
            &[
                ("answer", answer.word()),
                ("code", code),
                ("cause", cause.word()),
            ],
            true,
        );
    }
}
