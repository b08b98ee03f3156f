//! Outages of a known length, for a known share of the users.

use serde_json::Value;

use crate::mocks::{Mocks, fault, group, seconds};

/// Watches 12 users, who are spread evenly over the first `backends`.
fn watch(mocks: &Mocks, backends: u8, status: i32, options: &str) -> (Value, String) {
    let targets = Vec::from_iter(
        (1..=backends).map(|backend| format!("--target imap:{}", mocks.address(backend))),
    )
    .join(" ");
    let load = "--connections 12 --storm 0 --watch 0.4 --command-every 0.02 --backoff 0.02 --backoff-max 0.02";
    let table = mocks.loadgen(
        status,
        &format!("run {targets} {load} --backend-mark backend= --json a.json {options}"),
    );
    (mocks.json("a.json"), table)
}

/// Waits until all users are logged in at the backends, and leaves the generator time to read that.
const UNTIL_ALL_ARE_BACK: &str = "for _ in $(seq 300); do \
    \"$LOADGEN\" mock-control control status | grep -q sessions=12 && break; sleep 0.1; done; sleep 0.5";

fn in_service(result: &Value) -> Vec<u64> {
    let points = result["recovery"]["in_service"].as_array().unwrap();
    points
        .iter()
        .map(|point| point["users"].as_u64().unwrap())
        .collect()
}

#[test]
fn a_frozen_backend_is_an_outage_of_its_users_for_its_time() {
    let mocks = Mocks::start("imap", 4, "");
    let exec = format!(
        "{}; sleep 3; {}; sleep 0.5",
        fault("freeze"),
        fault("resume")
    );
    let limits =
        "--fail-if 'outage-p50>2s' --fail-if 'hit>2' --fail-if 'hit>3' --fail-if 'never-back>0'";
    let (result, table) = watch(
        &mocks,
        4,
        1,
        &format!("--recovery --threads 2 --exec '{exec}' {limits} --picture a.svg"),
    );
    let recovery = &result["recovery"];
    assert!(table.contains("3, of whom 0 never got back"), "{table}");
    assert_eq!(table.matches("FAILED").count(), 2, "{table}");
    assert_eq!(result["passed"], true, "{table}");
    let exec_seconds = result["sessions"]["exec"]["seconds"].as_f64().unwrap();
    assert!(
        seconds(recovery, "p50") > 2.5 && seconds(recovery, "max") < exec_seconds,
        "{table}"
    );
    let curve = in_service(&result);
    assert_eq!(
        [curve.first(), curve.iter().min(), curve.last()],
        [Some(&12), Some(&9), Some(&12)]
    );
    let picture = std::fs::read_to_string(mocks.path("a.svg")).unwrap();
    assert!(
        picture.contains("Users in service over time") && picture.contains("3 hit, 0 never back")
    );

    let mut other = mocks.json("a.json");
    other["machine"] = "another".into();
    std::fs::write(mocks.path("b.json"), other.to_string()).unwrap();
    let table = mocks.loadgen(0, "merge a.json b.json --json sum.json");
    assert!(table.contains("6, of whom 0 never got back"), "{table}");
    assert_eq!(in_service(&mocks.json("sum.json")).iter().min(), Some(&18));
}

#[test]
fn clients_of_a_killed_backend_come_back_and_may_change_their_backend() {
    let mocks = Mocks::start("imap", 4, "--login-delay 0.2");
    let (result, table) = watch(
        &mocks,
        4,
        0,
        &format!(
            "--recovery --slow-after 60 --exec '{}; {UNTIL_ALL_ARE_BACK}'",
            fault("kill")
        ),
    );
    assert!(table.contains("3, of whom 0 never got back"), "{table}");
    assert!(table.contains("changed their backend: 3 of 12"), "{table}");
    assert!(seconds(&result["recovery"], "p50") >= 0.2, "{table}");
    assert_eq!(group(&result, "login")["latency"]["count"], 12);
}

#[test]
fn clients_without_an_answer_come_back_and_their_wait_counts() {
    let mocks = Mocks::start("imap", 4, "");
    // The frozen backend still counts its three sessions.
    let exec = format!(
        "{}; {}",
        fault("freeze"),
        UNTIL_ALL_ARE_BACK.replace("=12", "=15")
    );
    let (result, table) = watch(
        &mocks,
        4,
        0,
        &format!("--recovery --slow-after 60 --login-timeout 1.5 --exec '{exec}'"),
    );
    assert!(table.contains("3, of whom 0 never got back"), "{table}");
    // One timeout in the session, and one at the next login there.
    assert!(seconds(&result["recovery"], "p50") > 2.5, "{table}");
}

#[test]
fn users_who_never_get_back_stay_in_the_percentiles() {
    for action in ["kill", "freeze"] {
        let mocks = Mocks::start("imap", 1, "");
        let (result, table) = watch(
            &mocks,
            1,
            1,
            &format!(
                "--recovery --slow-after 0.3 --exec '{}; sleep 1'",
                fault(action)
            ),
        );
        assert!(table.contains("12, of whom 12 never got back"), "{table}");
        assert!(seconds(&result["recovery"], "p50") > 0.5, "{table}");
        assert_eq!(result["complete"], true);
        assert_eq!(in_service(&result).last(), Some(&0));
    }
}

#[test]
fn without_a_watch_a_user_counts_once_for_logins_that_overlap() {
    let mocks = Mocks::start("imap", 1, "--login-delay 0.3");
    let load = "--users 2 --rate 1000 --lookups 16 --warm-up 0 --threads 2";
    let table = mocks.loadgen(
        0,
        &format!("run --target imap:$NET.1:$PORT {load} --recovery --slow-after 0.1 --json a.json"),
    );
    let result = mocks.json("a.json");
    assert_eq!(result["recovery"]["hit"], 2, "{table}");
    let whole_run = result["seconds"].as_f64().unwrap() * 1.002;
    assert!(
        (0.3..whole_run).contains(&seconds(&result["recovery"], "max")),
        "{table}"
    );
}

#[test]
fn a_stall_is_in_the_latency_of_every_command_that_it_delayed() {
    let mocks = Mocks::start("imap", 1, "");
    let exec = format!(
        "sleep 0.5; {}; sleep 1; {}",
        fault("freeze"),
        fault("resume")
    );
    let (result, table) = watch(&mocks, 1, 0, &format!("--chatty 12 --exec '{exec}'"));
    assert!(seconds(group(&result, "NOOP"), "p90") > 0.4, "{table}");
}
