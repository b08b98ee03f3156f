use super::*;
use crate::ring_report::{MAX_ROW_BYTES, NoAnswer, Unanswered};
use homing_wire::traffic::{BackendTraffic, ConsumerTraffic, TrafficCounts};

fn proxy(state: &str, connections: u64) -> ProxyReport {
    let state = ProxyState {
        state: state.to_owned(),
        serves_mail: true,
        connections,
        connection_limit: 100,
        ..ProxyState::default()
    };
    ProxyReport {
        state,
        ..ProxyReport::default()
    }
}

/// The proxies are called 0, 1 and so on, those without an answer last.
fn tier(reports: Vec<ProxyReport>, silent: &[NoAnswer]) -> TierReport {
    let missing = (reports.len()..).zip(silent);
    let missing = missing
        .map(|(number, &reason)| Unanswered {
            proxy: number.to_string(),
            reason,
        })
        .collect();
    let named = reports
        .into_iter()
        .enumerate()
        .map(|(number, report)| (number.to_string(), report));
    TierReport::join(
        &ShowTier::default(),
        "0".to_owned(),
        named.collect(),
        missing,
    )
}

fn obstacles(reports: Vec<ProxyReport>, silent: &[NoAnswer]) -> String {
    tier(reports, silent)
        .own_proxy()
        .unwrap()
        .stop_obstacles
        .clone()
        .unwrap()
        .join("; ")
}

#[test]
fn a_proxy_that_reaches_no_backend_has_no_room() {
    let mut reports = [60, 50, 0].map(|clients| proxy(ProxyState::SERVING, clients));
    assert_eq!(obstacles(reports.to_vec(), &[]), "");
    reports[2].state.reaches_no_backend = true;
    assert_eq!(
        obstacles(reports.to_vec(), &[]),
        "it has 60 clients, and the other proxies have room for 50"
    );
}

#[test]
fn a_proxy_may_stop_if_the_rest_has_a_majority_and_room() {
    let serving = |connections| proxy("serving", connections);
    assert_eq!(
        obstacles(vec![serving(60), serving(70), serving(70)], &[]),
        ""
    );
    assert_eq!(
        obstacles(vec![serving(61), serving(70), serving(70)], &[]),
        "it has 61 clients, and the other proxies have room for 60"
    );
    assert_eq!(
        obstacles(vec![serving(0), serving(0)], &[NoAnswer::Timeout]),
        "1 of 3 proxies would be left, which is no majority"
    );
    assert_eq!(
        obstacles(vec![serving(0), serving(0)], &[NoAnswer::Unsupported]),
        ""
    );
    assert_eq!(
        obstacles(
            vec![serving(0), proxy("drained", 0), proxy("fenced", 0)],
            &[]
        ),
        "no other proxy is known to accept clients"
    );
}

#[test]
fn one_of_two_may_stop_if_the_other_takes_its_goodbye() {
    let mut fenced = proxy(ProxyState::SERVING, 10);
    fenced.state.says_goodbye = true;
    assert_eq!(obstacles(vec![fenced.clone(); 2], &[]), "");
    let other = proxy(ProxyState::SERVING, 10);
    assert_eq!(
        obstacles(vec![fenced.clone(), other], &[]),
        "1 of 2 proxies would be left, which is no majority"
    );
    assert!(obstacles(vec![fenced], &[NoAnswer::Timeout]).starts_with("0 of 2 proxies"));
}

fn logins_at(backend: u32, logins: u64) -> BackendTraffic {
    let counts = TrafficCounts {
        logins,
        ..TrafficCounts::default()
    };
    BackendTraffic {
        backend: Some(homing_wire::identity::BackendId::from(
            backend.to_be_bytes(),
        )),
        protocol: "imap".to_owned(),
        sessions: 1,
        total: counts,
        recent: counts,
    }
}

#[test]
fn rates_add_up_over_the_periods_of_their_proxies() {
    let report = |seconds, logins| {
        let mut report = proxy("serving", 1);
        let row = logins_at(7, logins);
        report.traffic.seconds = seconds;
        report.traffic.users = vec![ConsumerTraffic {
            name: "ann".to_owned(),
            sessions: 1,
            recent: row.recent,
        }];
        report.traffic.backends = vec![row];
        report
    };
    let tier = tier(vec![report(20.0, 40), report(30.0, 90)], &[]);
    let backend = &tier.backends[0].traffic;
    assert_eq!(
        (
            backend.sessions,
            backend.total.logins,
            backend.per_second.logins
        ),
        (2, 130, 5.0)
    );
    assert_eq!(
        (tier.users[0].sessions, tier.users[0].per_second.logins),
        (2, 5.0)
    );
    assert_eq!(tier.traffic, *backend);
}

#[test]
fn the_earliest_notice_says_since_when_a_proxy_is_unreachable() {
    let noticed = |since| ProxyReport {
        unreachable: vec![("2".to_owned(), since)],
        ..proxy("serving", 0)
    };
    let tier = tier(vec![noticed(500), noticed(400)], &[NoAnswer::Timeout]);
    assert_eq!(tier.unanswered[0].unreachable_since, Some(400));
}

#[test]
fn the_newest_command_says_who_has_disabled_a_backend() {
    let backend = [10, 2, 0, 11].into();
    let heard = |by: &str, at| {
        let by = by.to_owned();
        ProxyReport {
            disabled: vec![(backend, crate::disabled::Disabled { by, at })],
            ..proxy("serving", 0)
        }
    };
    let reports = vec![heard("ann", 400), heard("bob", 500), heard("ann", 400)];
    let disabled = tier(reports, &[]).backend(backend).disabled;
    assert_eq!(disabled.expect("a command").by, "bob");
}

#[test]
fn a_report_holds_two_thousand_rows_and_says_when_it_cannot() {
    for (rows, is_truncated) in [(2000, false), (20_000, true)] {
        let mut report = proxy("serving", 0);
        report.traffic.backends = (0..rows)
            .map(|number| logins_at(0x0a0a_6400 + number, 1_000_000_000))
            .collect();
        let report = report.fit();
        assert_eq!(report.is_truncated, is_truncated);
        assert!(serde_json::to_vec(&report).unwrap().len() <= MAX_ROW_BYTES);
    }
}

#[test]
fn an_event_that_all_proxies_have_seen_stands_once() {
    let event = |at, text: &str| TierEvent {
        at,
        until: at,
        count: 1,
        level: "info".to_owned(),
        cause: "order".to_owned(),
        text: text.to_owned(),
        proxies: Vec::new(),
    };
    let answers = vec![
        (
            "a".to_owned(),
            vec![event(100, "drain"), event(200, "reload")],
        ),
        (
            "b".to_owned(),
            vec![event(101, "drain"), event(150, "reload")],
        ),
    ];
    let joined = TierEvents::join(answers, Vec::new()).items;
    let seen = Vec::from_iter(
        joined
            .iter()
            .map(|event| format!("{} {}", event.text, event.proxies.join(" "))),
    );
    assert_eq!(seen, ["drain a b", "reload b", "reload a"]);

    let in_one_second = |texts: &[&str]| Vec::from_iter(texts.iter().map(|text| event(100, text)));
    let answers = vec![
        ("a".to_owned(), in_one_second(&["1", "3"])),
        ("b".to_owned(), in_one_second(&["1", "2", "3"])),
    ];
    let joined = TierEvents::join(answers, Vec::new()).items;
    assert_eq!(
        String::from_iter(joined.into_iter().map(|event| event.text)),
        "123"
    );
}
