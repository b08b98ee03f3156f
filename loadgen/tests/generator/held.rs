//! Mail sessions after their login, against fake servers: commands, pauses, losses, and resumed TLS.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use loadgen::{Amount, FailIf, Handshakes, Load, MailProtocol, Plan, Report, Security, Users};

use crate::command::loadgen;
use crate::mailserver::{Fault, MESSAGE_BYTES, STALL, Server, Verdict, plan, right, start};

const CLIENTS: u32 = 6;

/// All come at once and are watched: two idle, two chatty, two fetching.
fn watched(server: &Server) -> Plan {
    let mut plan = plan(&[server]);
    plan.connections = CLIENTS;
    plan.users = Users::Known {
        count: CLIENTS,
        preload: false,
    };
    plan.load = Load::Storm {
        within: Duration::ZERO,
    };
    let session = &mut plan.session;
    (session.backend_mark, session.tls_any) = (None, true);
    (session.chatty, session.fetching) = (2, 2);
    session.command_every = Duration::from_millis(10);
    session.watch = Some(Duration::from_secs(1));
    plan
}

fn run(plan: &Plan) -> Report {
    loadgen::run(plan, |_| {}).unwrap()
}

fn fails(report: &Report, condition: &str) -> bool {
    let condition: FailIf = condition.parse().unwrap();
    condition.failure(report).is_some()
}

/// Runs a test for IMAP and POP3 at the same time.
fn for_both(test: impl Fn(MailProtocol) + Sync) {
    std::thread::scope(|scope| {
        scope.spawn(|| test(MailProtocol::Imap));
        test(MailProtocol::Pop3);
    });
}

#[test]
fn a_stall_within_a_message_is_a_pause_and_no_loss() {
    for_both(|protocol| {
        let server = start(protocol, Security::Tls, |_, _, _| {
            Verdict::Faulty(Fault::Stalled)
        });
        let report = run(&watched(&server));
        let sessions = report.sessions.as_ref().unwrap();
        assert!(report.passed(), "{report}");
        assert_eq!((sessions.most, sessions.lost), (6, 0), "{report}");
        assert_eq!(server.seen.goodbyes.load(SeqCst), 6);
        let group = |name| report.groups.iter().find(|it| it.name == name).unwrap();
        let fetches = sessions.fetches;
        assert!(group("fetch").latency.count > fetches, "{report}");
        assert_eq!(sessions.fetched_bytes / MESSAGE_BYTES as u64, fetches);
        assert!(group("NOOP").latency.count > 0, "{report}");
        // The generator may read the first half late.
        let stalled = format!("pause>{}ms", STALL.as_millis() / 2);
        assert!(fails(&report, &stalled), "{report}");
        assert!(!fails(&report, "lost>0"));
        assert!(report.pause_hgrm().contains("Percentile"));
    });
}

#[test]
fn closed_and_mute_sessions_are_lost_and_idle_ones_too() {
    let server = start(MailProtocol::Imap, Security::Plain, |number, _, _| {
        Verdict::Faulty([Fault::Closed, Fault::Mute][number as usize % 2])
    });
    let mut plan = watched(&server);
    plan.session.login_timeout = Duration::from_secs(3);
    let report = run(&plan);
    assert_eq!(report.sessions.as_ref().unwrap().lost, 6, "{report}");
    let errors = report.errors;
    assert_eq!((errors.disconnected, errors.timed_out), (3, 3), "{report}");
    assert!(!report.passed() && report.complete && fails(&report, "lost>5"));
}

#[test]
fn an_empty_mailbox_fails_the_run() {
    for_both(|protocol| {
        let server = start(protocol, Security::Plain, |_, _, _| {
            Verdict::Faulty(Fault::Empty)
        });
        let mut plan = watched(&server);
        (plan.session.watch, plan.session.hold) = (None, Duration::from_secs(1));
        (plan.load, plan.amount) = (Load::Closed, Amount::Lookups(u64::from(CLIENTS) + 1));
        let report = run(&plan);
        let is_said = report.to_string().contains("needs a message in its INBOX");
        assert!(!report.passed() && is_said, "{report}");
    });
}

#[test]
fn resumed_handshakes_are_those_that_the_server_has_resumed() {
    for is_wanted in [false, true] {
        let server = start(MailProtocol::Imap, Security::Tls, right);
        let mut plan = plan(&[&server]);
        (plan.session.tls_any, plan.session.tls_resume) = (true, is_wanted);
        plan.amount = Amount::Lookups(20);
        let report = run(&plan);
        let resumed = server.seen.resumed.load(SeqCst);
        assert_eq!(resumed, if is_wanted { 20 } else { 0 });
        let full = 20 - resumed;
        let found = report.sessions.unwrap().handshakes;
        assert_eq!(found, Handshakes { full, resumed });
    }
}

#[cfg(feature = "pictures")]
#[test]
fn a_command_runs_during_the_watch_and_results_are_drawn_and_merged() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    let server = start(MailProtocol::Imap, Security::Plain, right);
    let options = format!(
        "--target imap:{} --connections 4 --storm 0 --watch 0.6 --chatty 2 --command-every 0.01",
        server.target.address()
    );
    let files = "--json a.json --picture a.svg --pause-hgrm a.hgrm";
    let output = loadgen(directory.path(), &format!("{options} {files} --exec >ran"));
    let table = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && path("ran").exists(),
        "{output:?}"
    );
    for part in ["4 clients in after", "4 at a time, 0 lost", " before it, "] {
        assert!(table.contains(part), "no {part:?} in {table}");
    }
    let read = |name| std::fs::read_to_string(path(name)).unwrap();
    for part in ["Sessions over time", "0 lost", "Pauses over time"] {
        assert!(read("a.svg").contains(part), "no {part:?}");
    }
    assert!(read("a.hgrm").contains("Percentile"));

    let one = loadgen::Saved::read(&path("a.json")).unwrap();
    let mut other = one.clone();
    other.json["machine"] = "another".into();
    let (sum, _) = loadgen::merge(&[one.clone(), other]).unwrap();
    for count in ["/sessions/most", "/sessions/pauses/latency/count"] {
        let of = |json: &serde_json::Value| json.pointer(count).unwrap().as_u64().unwrap();
        assert_eq!(of(&sum), 2 * of(&one.json), "{count}");
    }

    let output = loadgen(directory.path(), &format!("{options} --exec false"));
    let table = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{table}");
    assert!(table.contains("--exec exited with 1"), "{table}");
}

#[test]
fn options_that_would_do_nothing_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(MailProtocol::Imap, Security::Plain, right);
    for (options, text) in [
        ("--chatty 1", "no mail session is held"),
        ("--hold 1 --chatty 9 --fetching 8", "17 of 16 connections"),
        ("--hold 1 --chatty 1 --command-every 0", "at least 0.001"),
        ("--watch 1", "with --storm"),
        ("--storm 0 --watch 1 --users 17", "17 users for 16"),
        ("--storm 0 --watch 600", "--time-limit"),
        ("--exec true", "with --watch"),
        ("--tls-resume", "no target has TLS"),
    ] {
        let options = format!("--target imap:{} {options}", server.target.address());
        let output = loadgen(directory.path(), &options);
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{options}: {said}");
        assert!(said.contains(text), "{options}: {said}");
    }
}
