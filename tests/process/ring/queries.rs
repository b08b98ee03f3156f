//! One complaint, one command: any proxy answers for the whole ring, and each log says why a session has ended.

use std::net::TcpListener;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::process::rig::stage::{checked_port, http, list, metric};
use homing_kit::e2e::backend_address;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{wait_for, wait_until};
use homing_kit::tier::Tier;

/// With four, a stopped neighbour stands between the asker and another proxy.
const COUNT: usize = 4;
const CHECK_PORT: u16 = 10_999;

/// Returns the tier, and a listener for each backend. Without its listener a backend fails its health check, and keeps
/// its sessions.
fn start() -> (Tier, [Option<TcpListener>; COUNT]) {
    let builder = Tier::builder().proxies(COUNT).imap_backends(COUNT);
    let checked = std::array::from_fn(|backend| {
        let ip = backend_address(builder.site(), backend);
        Some(checked_port((ip, CHECK_PORT)))
    });
    let tier = builder
        .set("director_user_kick_delay", "\"0 s\"")
        .tcp_check(CHECK_PORT, "")
        .start();
    (tier, checked)
}

fn get(tier: &Tier, path: &str) -> Value {
    serde_json::from_str(&http(&tier.proxies[0].site, path)).unwrap()
}

/// A session at proxy 2, on this backend.
fn session_on(tier: &Tier, backend: usize, name: &str) -> Client {
    tier.answer(2, &["move", name, &tier.backend(backend)]);
    let client = tier.log_in(2, name);
    wait_until("proxy 0 knows the user", || {
        tier.backend_of(0, name) == Some(backend)
    });
    client
}

/// The cause in the log of a proxy for the end of a user's session.
fn logged_cause(tier: &Tier, proxy: usize, name: &str) -> String {
    let end = format!("): user=<{name}>");
    let is_kick = |line: &&str| {
        line.contains("): Disconnected by proxy: Kicked by admin (") && line.contains(&end)
    };
    let line = wait_for("the log has the end of the session", || {
        let log = tier.proxies[proxy].log();
        log.lines().find(is_kick).map(str::to_owned)
    });
    let cause = line.split_once(") (cause: ").expect(&line).1;
    cause.split_once(&end).unwrap().0.to_owned()
}

fn directors_of(rows: &Value) -> Vec<&str> {
    let rows = rows.as_array().expect("rows").iter();
    rows.map(|it| it["director"].as_str().unwrap()).collect()
}

#[test]
fn any_proxy_lists_sessions_and_failed_logins_of_all_and_names_a_stopped_one() {
    let (tier, _checked) = start();
    let all: Vec<String> = (0..COUNT).map(|it| tier.proxy(it)).collect();
    let mut anns =
        [(0, "ann"), (1, "Ann"), (2, "ann"), (3, "ANN")].map(|(at, name)| tier.log_in(at, name));
    let _ben = tier.log_in(3, "ben");
    let answer = Client::connect(tier.imap(2)).0.ask("a LOGIN ann guess");
    assert!(answer.starts_with("a NO"), "{answer}");
    wait_until("proxy 2 has the failed login", || {
        !list(&tier.proxies[2], &["why"]).is_empty()
    });

    let report = get(&tier, "/api/v1/ring/why?user=ann");
    assert_eq!(directors_of(&report["sessions"]), all);
    assert_eq!(directors_of(&report["failures"]), [&all[2]]);
    assert_eq!(
        (&report["answered"], &report["unanswered"]),
        (&json!(all), &json!([]))
    );
    let (status, text, error) = tier.run(0, &["why", "ann", "--ring"]);
    assert_eq!((status, &*error), (0, ""));
    assert!(
        all.iter().all(|it| text.contains(it)) && !text.contains("ben"),
        "{text}"
    );
    assert!(
        text.contains(&format!("last failed logins at {}:", all[2])),
        "{text}"
    );
    assert!(tier.run(0, &["why", "--ring"]).1.contains(&all[2]));
    assert_eq!(
        get(&tier, "/api/v1/ring/sessions?limit=1")["truncated"],
        json!([all[3]])
    );
    let (status, _, error) = tier.run(0, &["user", "sessions", &"x".repeat(900)]);
    assert!(
        status != 0 && error.contains("too long for the ring"),
        "{error}"
    );

    let names = |words: &[&str]| {
        let mut names: Vec<_> = list(&tier.proxies[0], words)
            .iter()
            .map(|it| it["user"].to_string())
            .collect();
        names.sort();
        names
    };
    assert_eq!(names(&["map", "--ring"]), ["\"ann\"", "\"ben\""]);
    assert_eq!(names(&["map"]), ["\"ann\"", "null"]);
    assert!(
        get(&tier, "/api/v1/users?names=true")
            .to_string()
            .contains("\"ann\"")
    );

    // More than an answer holds, from the proxy that is no neighbour of the asker.
    let long = "x".repeat(900);
    let _many: Vec<_> = (0..250)
        .map(|it| tier.log_in(2, &format!("{long}{it}")))
        .collect();
    tier.proxies[1].signal(Signal::SIGSTOP);
    let (status, json, error) = tier.run(0, &["user", "sessions", "--json"]);
    tier.proxies[1].signal(Signal::SIGCONT);
    let report: Value = serde_json::from_str(&json).expect(&error);
    assert_eq!(status, 75, "{error}");
    assert_eq!(report["answered"], json!([all[0], all[2], all[3]]));
    assert_eq!(
        report["unanswered"],
        json!([{"director": all[1], "reason": "timeout"}])
    );
    assert_eq!(report["truncated"], json!([all[2]]));
    assert!((200..250).contains(&directors_of(&report["sessions"]).len()));
    assert!(
        error.contains(&format!("no response from {}", all[1])),
        "{error}"
    );
    assert!(
        error.contains(&format!("response of {} is truncated", all[2])),
        "{error}"
    );
    assert_eq!(anns[2].say("b NOOP"), "b OK done NOOP");
    wait_until("the proxy answers again", || {
        tier.run(0, &["user", "sessions", "ann"]).0 == 0
    });
}

#[test]
fn the_log_of_another_proxy_names_the_cause_of_each_kick() {
    let (tier, mut checked) = start();
    let _sessions = [
        (0, "ann"),
        (0, "jörg"),
        (1, "cleo"),
        (2, "dora"),
        (3, "eve"),
    ]
    .map(|(backend, name)| session_on(&tier, backend, name));
    let _local = tier.log_in(0, "ann");
    let at = format!(" at proxy {}", tier.proxy(0));
    let has_cause = |name, what: &str, rest: &str| {
        let cause = logged_cause(&tier, 2, name);
        let is_right =
            cause.starts_with(&format!("{what} by pid ")) && cause.contains(&format!("{at}{rest}"));
        assert!(is_right, "{name}: {cause}");
    };

    tier.answer(0, &["kick", "jörg"]);
    has_cause("jörg", "kick", "");
    tier.answer(0, &["move", "ann", &tier.backend(3)]);
    has_cause("ann", "move", &format!(", new backend {}", tier.backend(3)));
    let local = logged_cause(&tier, 0, "ann");
    assert!(
        local.starts_with("move by pid ") && !local.contains(&at),
        "{local}"
    );

    checked[1] = None;
    let cause = logged_cause(&tier, 2, "cleo");
    assert!(
        cause.starts_with("failover: the backend is down, new backend "),
        "{cause}"
    );

    tier.answer(
        0,
        &[
            "backend",
            "drain",
            &tier.backend(2),
            "--now",
            "--rate",
            "100",
        ],
    );
    has_cause("dora", "drain", ", new backend ");
    tier.answer(0, &["down", &tier.backend(3)]);
    tier.answer(0, &["flush", &tier.backend(3)]);
    has_cause(
        "eve",
        "flush",
        &format!(", new backend {}", tier.backend(0)),
    );
}

/// As plain JSON the answer has 70 bytes for each backend.
#[test]
fn a_verdict_costs_the_ring_a_few_bytes_for_each_backend() {
    let builder = Tier::builder().proxies(2).imap_backends(1);
    let [first, last] = [11, 210].map(|host| builder.site().address(host));
    let tier = builder
        .set("director_mail_servers", &format!("\"{first}-{last}\""))
        .start();
    tier.wait_for_neighbours();
    let site = &tier.proxies[0].site;
    let received = || metric(site, "homing_ring_connection_received_bytes_total");
    wait_until("a new verdict costs less than 20 bytes a backend", || {
        let before = received();
        // A younger verdict is used again.
        std::thread::sleep(std::time::Duration::from_millis(1100));
        let verdict = get(&tier, "/api/v1/verdict");
        verdict["unknown_proxies"] == json!([]) && (1.0..4000.0).contains(&(received() - before))
    });
}
