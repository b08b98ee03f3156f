//! The codes of findings, from the proxy that sends them to JSON and metrics.

use serde_json::{Value, json};

use homing_api::http::metrics::verdict::write_metrics;
use homing_api::verdict::{Answer, Cause, ProxyWarning, TierEvidence, Verdict, judge};
use homing_core::findings;
use homing_kit::situations::model::{backend, proxy};
use homing_wire::metrics::{Exposition, Format};

/// The verdict on proxies that have sent this JSON.
fn verdict_on(evidence: impl IntoIterator<Item = Value>) -> Verdict {
    let read = |json| serde_json::from_value(json).unwrap();
    let tier = TierEvidence {
        proxies: (0..)
            .map(proxy)
            .zip(evidence.into_iter().map(read))
            .collect(),
        ..TierEvidence::default()
    };
    judge(&tier, None).unwrap()
}

/// The samples of the verdict's metrics that have a code.
fn samples(verdict: &Verdict) -> Vec<String> {
    let mut out = Exposition::new(Format::Prometheus);
    write_metrics(Some(verdict), &mut out);
    let text = out.finish();
    let with_code = text.lines().filter(|line| line.contains("code="));
    with_code
        .map(|line| line.rsplit_once(' ').unwrap().0.to_owned())
        .collect()
}

#[test]
fn an_alert_can_tell_a_full_disk_from_void_fencing_at_the_same_proxy() {
    let warnings = [
        findings::state_unwritable("/var/lib/homing/state", "No space left on device"),
        findings::fencing_void(proxy(1)),
    ];
    let verdict = verdict_on([json!({ "warnings": warnings.map(ProxyWarning::from) })]);
    assert_eq!(
        samples(&verdict),
        [
            r#"homing_tier_fault{answer="at_risk",code="state_unwritable",cause="proxy_warning",proxy="198.51.100.1:9090"}"#,
            r#"homing_tier_finding{code="fencing_void"}"#,
            r#"homing_tier_finding{code="state_unwritable"}"#,
        ]
    );
}

#[test]
fn a_warning_of_a_later_release_keeps_its_code_and_its_words() {
    let warning = json!({
        "answer": "partly", "cause": "power", "code": "on_battery", "text": "the mains are off", "next_command": "upsc",
    });
    let verdict = verdict_on([json!({ "warnings": [warning] })]);
    assert_eq!(
        verdict.summary,
        "Partly: proxy 198.51.100.1:9090: the mains are off. Next: upsc"
    );
    let json = json!(verdict);
    for list in ["findings", "proxies"] {
        assert_eq!(json[list][0]["code"], "on_battery");
        assert_eq!(json[list][0]["cause"], "proxy_warning");
    }
    assert_eq!(
        samples(&verdict)[1],
        r#"homing_tier_finding{code="on_battery"}"#
    );
}

#[test]
fn users_who_have_a_fault_of_a_later_release_count() {
    let row = json!({
        "backend": backend(0), "protocol": "imap", "outcome": { "failed": "eclipse" }, "duration": 9,
        "users": { "limit": u32::MAX, "ages": [[1, 0], [2, 0], [3, 0]] },
    });
    let verdict = verdict_on([json!({ "outcomes": [row] })]);
    assert_eq!((verdict.answer, verdict.affected_users), (Answer::No, 3));
    assert_eq!(verdict.findings[0].code, "unknown_failures");
}

#[test]
fn a_warning_of_1_4_0_has_its_cause_as_code_and_joins_the_same_one_of_today() {
    let today = json!(ProxyWarning::from(findings::link_down(proxy(2))));
    let mut released = today.clone();
    released.as_object_mut().unwrap().remove("code").unwrap();
    let verdict = verdict_on([today, released].map(|warning| json!({ "warnings": [warning] })));
    let [finding] = &verdict.findings[..] else {
        panic!("{verdict:?}");
    };
    assert_eq!(
        (finding.cause, finding.culprits.len()),
        (Cause::ProxyWarning, 2)
    );
    let codes = Vec::from_iter(verdict.proxies.iter().map(|condition| &condition.code));
    assert_eq!(codes, ["link_down", "proxy_warning"]);
}
