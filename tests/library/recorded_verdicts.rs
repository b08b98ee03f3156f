//! The verdict on recorded evidence, and what a proxy says of its own states. `tests/golden/README.md` has the files.
//!
//! The records have no `code`, as 1.4.0 neither sends nor reads one.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use homing_api::answer_encoding::decode;
use homing_api::http::logins::Logins;
use homing_api::verdict::{ProxyEvidence, ProxyWarning, TierEvidence, UnknownProxy, judge};
use homing_core::availability::{
    CertificateDefect, CertificateWarning, Facts, FenceCommandFacts, MapOutage, NoQuorum, Ring,
    StateFault, Tag, UnreachableBackend, WaitingLogins,
};
use homing_core::delayed_logins::DelayedAddress;
use homing_core::failures::{Reason, Recent, Trouble};
use homing_core::homes::{MapAgreement, MissingRecords};
use homing_core::listener_faults::{Ends, ListenerFault};
use homing_core::members::Rejection;
use homing_core::ring::{FencingStatus, VoteObstacle};
use homing_core::{DelayReason, Wall};
use homing_kit::situations::model::{backend, proxy};
use homing_wire::ring::MemberId;

/// What one proxy has got for its query.
#[derive(Deserialize)]
struct RecordedTier {
    proxies: Vec<(String, ProxyEvidence)>,
    unknown: Vec<(UnknownProxy, Option<u64>)>,
    has_deaf_neighbour: bool,
    now: u64,
}

fn golden(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden/verdicts")
        .join(file)
}

fn without_codes(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(without_codes),
        Value::Object(fields) => {
            fields.remove("code");
            fields.values_mut().for_each(without_codes);
        }
        _ => {}
    }
}

/// Compares the `answers` with the lines of `file`. With `HOMING_RECORD=1` it writes the file.
fn assert_recorded(file: &str, answers: Vec<(&str, Value)>) {
    let lines = Vec::from_iter(answers.into_iter().map(|(name, mut answer)| {
        without_codes(&mut answer);
        format!("{name}\t{answer}\n")
    }));
    if std::env::var_os("HOMING_RECORD").is_some() {
        return fs::write(golden(file), lines.concat()).unwrap();
    }
    let recorded = fs::read_to_string(golden(file)).unwrap();
    let recorded = Vec::from_iter(recorded.split_inclusive('\n'));
    let differences = String::from_iter(
        (recorded.iter().zip(&lines))
            .filter(|(recorded, line)| *recorded != line)
            .map(|(recorded, line)| format!("- {recorded}+ {line}")),
    );
    assert!(
        differences.is_empty() && recorded.len() == lines.len(),
        "{differences}If that is intended, run HOMING_RECORD=1 cargo test --workspace --test integration recorded_verdicts"
    );
}

#[test]
fn recorded_evidence_gets_its_recorded_verdict() {
    let evidence = fs::read_to_string(golden("evidence.tsv")).unwrap();
    let verdicts = Vec::from_iter(evidence.lines().map(|row| {
        let (name, encoded) = row.split_once('\t').unwrap();
        let json = decode(encoded.into(), 1 << 20).unwrap();
        let recorded: RecordedTier = serde_json::from_slice(&json).unwrap();
        let tier = TierEvidence {
            proxies: recorded.proxies,
            unknown: recorded.unknown,
            has_deaf_neighbour: recorded.has_deaf_neighbour,
            now: recorded.now,
            ..TierEvidence::default()
        };
        // Some rules need a previous verdict.
        let first = judge(&tier, None).unwrap();
        let second = judge(&tier, Some(&first)).unwrap();
        let mut both = vec![first, second];
        both.dedup();
        (name, json!(both))
    }));
    assert!(verdicts.len() > 100, "only {} rows", verdicts.len());
    assert_recorded("verdicts.tsv", verdicts);
}

fn member(number: u8) -> MemberId {
    MemberId::new([198, 51, 100, number].into(), 9090)
}

fn tag(name: &str, [backends, taking, passing]: [u32; 3], stuck: u64) -> Tag {
    Tag {
        name: name.to_owned(),
        backends,
        is_wanted: true,
        taking,
        passing,
        users: 100,
        stuck,
    }
}

fn lease(lease_secs: u64, present: usize) -> FencingStatus {
    FencingStatus {
        lease_secs,
        present,
        proxies: 3,
        awaited: Vec::new(),
        held_moves: 7,
        unfenced: Vec::new(),
        directors: Vec::new(),
        half_of: None,
        stopped: None,
        is_unsettled: false,
    }
}

/// The name of a proxy's state, and how it differs from a good one.
type OwnState = (&'static str, fn(&mut Facts));

const OWN_STATES: &[OwnState] = &[
    ("good", |_| {}),
    ("ring thread hangs", |facts| facts.ring.answers = false),
    ("outside the ring", |facts| facts.ring.handshaked = false),
    ("not synced", |facts| facts.ring.unsynced = 4),
    ("fenced", |facts| facts.ring.fencing = Some(lease(0, 1))),
    ("no majority", |facts| {
        facts.ring.fencing = Some(lease(9, 1))
    }),
    ("lease awaited, fencing void", |facts| {
        facts.ring.fencing = Some(FencingStatus {
            awaited: vec![member(3)],
            unfenced: vec![member(2)],
            ..lease(19, 2)
        });
    }),
    ("half", |facts| {
        (facts.ring.proxies, facts.ring.missing) = (2, vec![member(2).to_string()]);
        facts.no_quorum = Some(NoQuorum {
            votes: 1,
            needed: 2,
        });
        facts.ring.fencing = Some(FencingStatus {
            proxies: 2,
            half_of: Some(member(2)),
            ..lease(20, 1)
        });
    }),
    ("partner stopped", |facts| {
        (facts.ring.proxies, facts.ring.missing) = (2, vec![member(2).to_string()]);
        facts.ring.fencing = Some(FencingStatus {
            proxies: 2,
            stopped: Some(member(2)),
            ..lease(20, 1)
        });
    }),
    ("start without a majority", |facts| {
        facts.ring.split.proxies = 3;
        facts.ring.split.unreached = [member(2), member(3)].into();
        facts.ring.fencing = Some(lease(0, 1));
    }),
    ("removed each other", |facts| {
        facts.ring.split.is_excluded = true;
        facts.ring.split.removed_by = Some(member(2));
        facts.ring.split.mutual_removal = Some(member(2));
    }),
    ("beside Dovecot's directors", |facts| {
        facts.ring.fencing = Some(FencingStatus {
            directors: vec![member(2), member(3)],
            ..lease(19, 3)
        });
    }),
    ("rejected", |facts| {
        facts.ring.split.is_excluded = true;
        facts.ring.split.rejections = BTreeMap::from([(member(2), Rejection::RefusesUs)]);
        facts.ring.vote_obstacle = Some(VoteObstacle::NotFounded);
    }),
    ("silent proxy", |facts| facts.ring.missing = vec![proxy(2)]),
    ("alone", |facts| {
        facts.ring.missing = vec![proxy(1), proxy(2)]
    }),
    ("tunnel", |facts| facts.ring.tunnel = Some(proxy(1))),
    ("drained beside another", |facts| {
        (facts.has_left, facts.ring.absent) = (true, vec![proxy(1)]);
    }),
    ("all drained", |facts| {
        (facts.has_left, facts.ring.absent) = (true, vec![proxy(1), proxy(2)]);
    }),
    ("votes", |facts| {
        facts.no_quorum = Some(NoQuorum {
            votes: 1,
            needed: 2,
        });
        facts.too_old_voters = vec![member(2)];
        facts.fence_command = FenceCommandFacts::of(&[], vec![member(3)]);
    }),
    ("isolated", |facts| {
        facts.reaches_no_backend = true;
        facts.unreachable = vec![UnreachableBackend {
            id: backend(0),
            passes_elsewhere: 2,
            fails_elsewhere: 0,
        }];
    }),
    ("no tags", |facts| facts.tags.clear()),
    ("all tags closed", |facts| {
        facts.tags = vec![tag("", [2, 0, 0], 0), tag("eu", [1, 1, 0], 100)];
    }),
    ("some tags closed", |facts| {
        facts
            .tags
            .extend([tag("a", [1, 0, 0], 0), tag("b", [3, 3, 0], 100)]);
    }),
    ("some backends fail", |facts| {
        facts.tags = vec![
            tag("", [4, 3, 3], 9),
            tag("a", [4, 4, 3], 9),
            tag("b", [4, 4, 2], 9),
        ];
    }),
    ("certificates", |facts| {
        let expired = CertificateDefect::Expired {
            on: "2027-01-01".to_owned(),
            issuer: None,
        };
        let defects = [CertificateDefect::UnreadableDates, expired]
            .into_iter()
            .cycle();
        facts.certificates = Vec::from_iter(defects.zip(0..5).map(|(defect, number)| {
            let file = format!("/etc/homing/{number}.pem");
            CertificateWarning { defect, file }
        }));
        facts.ring.has_expired_certificate = true;
    }),
    ("maps", |facts| {
        facts.map_refusal = Some("a typo".to_owned());
        facts.homes.state.maps = MapAgreement::Differ(member(2));
        facts.homes.state.awaits_records = true;
        facts.homes.state.has_uncompared_records = true;
    }),
    ("no records", |facts| {
        facts.homes.map_fault = Some(MapOutage::NoRecords(MissingRecords::Lost));
    }),
    ("socketmap", |facts| {
        let why = "192.0.2.9:25: connection refused".to_owned();
        facts.homes.map_fault = Some(MapOutage::Socketmap {
            why,
            has_cache: true,
        });
    }),
    ("unknown tag", |facts| {
        let [user, why] = ["ann", "192.0.2.9:25 has named tag eu"].map(str::to_owned);
        facts.homes.map_fault = Some(MapOutage::UnknownTag { user, why });
    }),
    ("suspensions", |facts| {
        facts.homes.suspended = 4;
        facts.homes.oldest = vec![(600, "ann".to_owned(), "repair".to_owned())];
    }),
    ("logins wait and fail", |facts| {
        let reasons = [
            Reason::TimedOut(DelayReason::Killing),
            Reason::TimedOut(DelayReason::Home),
            Reason::TimedOut(DelayReason::NotSynced),
            Reason::TimedOut(DelayReason::Weak),
            Reason::Backend(Trouble::Connection),
        ];
        facts.waiting = reasons
            .map(|reason| WaitingLogins { reason, count: 2 })
            .into();
        facts.failures = vec![Recent {
            reason: Reason::Auth,
            count: 1,
            ago: 2,
        }];
        facts.ring.overdue_moves = 2;
    }),
    ("full disk", |facts| {
        let [path, error] = ["/var/lib/homing/state", "No space left on device"].map(str::to_owned);
        facts.state_fault = Some(StateFault { path, error });
    }),
    ("wrong password accepted", |facts| {
        facts.open_backends = vec!["10.2.0.11".to_owned()];
    }),
];

/// The proxy's own answer, the warnings that it sends, and the verdict that it gives.
fn views_of(change: fn(&mut Facts)) -> Value {
    let mut facts = Facts {
        tags: vec![tag("", [3, 3, 3], 0)],
        ring: Ring {
            answers: true,
            handshaked: true,
            proxies: 3,
            ..Ring::default()
        },
        ..Facts::default()
    };
    change(&mut facts);
    let objections = facts.objections();
    let warnings = Vec::from_iter(objections.iter().cloned().filter_map(ProxyWarning::of));
    let evidence = ProxyEvidence {
        warnings: warnings.clone(),
        ..ProxyEvidence::default()
    };
    let tier = TierEvidence {
        proxies: vec![(proxy(0), evidence)],
        objections,
        ..TierEvidence::default()
    };
    let logins = Logins::of(&facts, Wall(0));
    json!({
        "own": [logins.summary, logins.only_maintenance, logins.reasons],
        "sent": warnings,
        "verdict": judge(&tier, None),
    })
}

#[test]
fn each_state_of_a_proxy_gets_its_recorded_answers() {
    let mut answers = Vec::from_iter(
        OWN_STATES
            .iter()
            .map(|&(name, change)| (name, views_of(change))),
    );
    let ends = Ends {
        peer: [198, 51, 100, 100].into(),
        listener: ([198, 51, 100, 1], 993).into(),
    };
    let of_listeners = [
        ListenerFault::HeadersStopped,
        ListenerFault::HeadersMissing,
        ListenerFault::CertificateRejected,
        ListenerFault::NotAllowed,
    ];
    let of_listeners = of_listeners.map(|fault| ProxyWarning::from((fault, ends)));
    answers.push(("listeners", json!(of_listeners)));
    let delayed = DelayedAddress {
        address: ends.peer,
        users: 12,
        longest: Duration::from_secs(8),
    };
    answers.push(("delayed address", json!(ProxyWarning::from(delayed))));
    let of_setup = [
        ProxyWarning::of_missing_ipv6(&[backend(0)]),
        ProxyWarning::of_pending_settings(&["threads"]),
    ];
    answers.push(("setup", json!(of_setup)));
    assert_recorded("own_states.tsv", answers);
}
