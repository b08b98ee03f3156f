//! Each line is read as it was written, and nothing that is read panics.

use super::*;
use crate::identity::BackendId;
use proptest::prelude::*;

fn any_proxy() -> impl Strategy<Value = MemberId> {
    (any::<IpAddr>(), 1..=u16::MAX).prop_map(|(ip, port)| MemberId::new(ip, port))
}

fn any_fence_line() -> impl Strategy<Value = Line> {
    let outcome = prop_oneof![
        "[ -~é]{0,300}".prop_map(|reason| FenceOutcome::failed(&reason)),
        Just(FenceOutcome::Succeeded),
        Just(FenceOutcome::Overruled),
    ];
    let lock = (any::<(u64, Option<BackendId>, u32)>(), any_proxy());
    let result = (any::<(BackendId, u64, u32)>(), any_proxy(), outcome);
    prop_oneof![
        any::<bool>().prop_map(Line::HasFenceCommand),
        lock.prop_map(|((version, backend, limit_seconds), by)| {
            Line::FenceLock(FenceLock {
                version,
                by,
                backend,
                limit_seconds,
            })
        }),
        result.prop_map(|((id, mark_version, attempt), by, outcome)| {
            Line::FenceResult(FenceResult {
                backend: id,
                mark_version,
                attempt,
                by,
                outcome,
            })
        }),
    ]
}

fn any_check_line() -> impl Strategy<Value = Line> {
    let tls = prop::sample::select(CheckTls::ALL.to_vec());
    let tag = prop::option::of("[ -~]{0,255}");
    let check = ("[a-z3]{1,12}", 1..=u16::MAX, tls, any::<bool>(), tag);
    prop_oneof![
        Just(Line::Checks),
        check.prop_map(|(protocol, port, tls, haproxy, tag)| {
            Line::Check(DefaultCheck {
                protocol,
                port,
                tls,
                haproxy,
                tag,
            })
        }),
    ]
}

fn any_line() -> impl Strategy<Value = Line> {
    let verdict = prop::sample::select(Verdict::ALL.to_vec());
    let kind = prop_oneof![
        Just(Kind::Auto),
        Just(Kind::Held),
        Just(Kind::Falling),
        Just(Kind::Down),
        (0..STEPS).prop_map(Kind::Rising),
    ];
    let neighbours = prop::collection::vec((any_proxy(), any::<bool>()), 0..=MAX_NEIGHBOURS);
    prop_oneof![
        (any::<u32>(), any_proxy()).prop_map(|(minor, me)| Line::Hello { minor, me }),
        (any::<BackendId>(), verdict, any::<u64>(), "[ -~é]{0,60}").prop_map(
            |(backend, verdict, since, why)| Line::Vote {
                backend,
                verdict,
                since,
                why
            }
        ),
        prop_oneof![
            any::<BackendId>().prop_map(Line::Gone),
            (
                any::<BackendId>(),
                prop::collection::btree_set("[a-z3]{1,12}", 0..5)
            )
                .prop_map(|(backend, protocols)| Line::Sessions(backend, protocols)),
            (
                any::<(BackendId, u32)>(),
                prop::option::of(prop_oneof![
                    Just(DelayReason::Restart),
                    Just(DelayReason::SharedFailure)
                ])
            )
                .prop_map(|((backend, seconds), reason)| Line::FenceDelay(
                    backend,
                    reason.map(|reason| FenceDelay { seconds, reason })
                )),
            any::<(BackendId, bool)>()
                .prop_map(|(backend, is_alive)| Line::Alive(backend, is_alive)),
            any::<(BackendId, bool)>()
                .prop_map(|(backend, is_probing)| Line::Probing(backend, is_probing)),
        ],
        (
            any::<BackendId>(),
            any::<u64>(),
            any_proxy(),
            kind,
            (any::<Option<u32>>(), any::<u64>())
        )
            .prop_map(|(backend, version, by, kind, (weight, at))| {
                let mark = Mark { kind, weight, at };
                Line::Mark(MarkLine {
                    backend,
                    version,
                    by,
                    mark,
                })
            }),
        (any::<bool>(), neighbours)
            .prop_map(|(joined, neighbours)| Line::Ring { joined, neighbours }),
        any::<bool>().prop_map(Line::Acts),
        any::<bool>().prop_map(Line::HasClients),
        any_fence_line(),
        any_check_line(),
        any::<u64>().prop_map(Line::Beat),
        any::<u64>().prop_map(Line::Heard),
    ]
}

proptest! {
    #[test]
    fn what_is_written_is_read_again(line in any_line()) {
        let mut out = Vec::new();
        line.write(&mut out);
        prop_assert!(out.len() <= MAX_LINE);
        prop_assert_eq!(out.pop(), Some(b'\n'));
        prop_assert!(!out.contains(&b'\n'));
        prop_assert_eq!(Line::parse(&out), Ok(Some(line)));
    }

    #[test]
    fn anything_is_read_or_refused(line in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = Line::parse(&line);
        let _ = Line::parse_hello(&line);
    }
}

#[test]
fn the_lines_of_the_page() {
    let bytes = |line: &Line| {
        let mut out = Vec::new();
        line.write(&mut out);
        String::from_utf8(out).unwrap()
    };
    let me = MemberId::new([10, 1, 0, 2].into(), 9090);
    let hello = Line::Hello { minor: MINOR, me };
    assert_eq!(bytes(&hello), "HOMING-HEALTH\t1\t7\t10.1.0.2\t9090\n");
    assert_eq!(bytes(&Line::Acts(true)), "ACTS\t1\n");
    assert_eq!(bytes(&Line::HasClients(true)), "CLIENTS\t1\n");
    let mark = MarkLine {
        backend: [10, 2, 0, 11].into(),
        version: 7,
        by: me,
        mark: Mark {
            kind: Kind::Rising(2),
            weight: Some(100),
            at: 1_764_538_300,
        },
    };
    assert_eq!(
        bytes(&Line::Mark(mark)),
        "MARK\t10.2.0.11\t7\t10.1.0.2\t9090\trising\t2\t100\t1764538300\n"
    );
}

#[test]
fn versions_and_words() {
    assert_eq!(Line::parse(b"LATER\tx"), Ok(None));
    assert_eq!(
        Line::parse(b"BEAT\t5\tmore"),
        Ok(Some(Line::Beat(5))),
        "later versions may say more"
    );
    assert_eq!(
        Line::parse_hello(b"HOMING-HEALTH\t2\t0\t10.0.0.1\t1"),
        Err(HealthError::OtherVersion(2))
    );
    assert!(matches!(
        Line::parse_hello(b"VERSION\tdirector\t1\t9"),
        Err(HealthError::NoHello(_))
    ));
    for wrong in [
        "VOTE\t10.0.0.1\tbad\t0\t",
        "MARK\t10.0.0.1\t1\t10.0.0.2\t9090\trising\t5\t\t0",
        "RING\t2",
        "FENCE-LOCK\t1\t10.0.0.2\t9090\tnowhere\t60",
        "FENCE-RESULT\t10.0.0.1\t1\t1\t10.0.0.2\t9090\tperhaps",
        "RING\t1\t10.0.0.1\t9090",
        "BEAT\t",
    ] {
        assert!(Line::parse(wrong.as_bytes()).is_err(), "{wrong}");
    }
}

#[test]
fn a_long_text_is_cut() {
    let line = Line::Vote {
        backend: [10, 0, 0, 1].into(),
        verdict: Verdict::Failed,
        since: u64::MAX,
        why: "\t".repeat(5000),
    };
    let mut out = Vec::new();
    line.write(&mut out);
    assert!(out.len() <= MAX_LINE);
}
