//! Runs the fence command of docs/guides/nfs.md against a mock of `ipmitool`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use homing_kit::e2e::PATIENCE;
use homing_kit::manual::block;

/// Notes each request. The power goes off only after one more question, as a real controller takes its time.
/// Without a cipher suite no call ends in time.
const IPMITOOL: &str = r#"#!/bin/sh
case " $* " in *" -C 17 "* | *" -C 3 "*) ;; *) exit 1 ;; esac
for request; do :; done
echo "$request" >> requests
[ "$(wc -l < requests)" != "$DROPS" ] || { echo "Chassis Power is off"; exit 1; }
[ "$request" != "$FAILS" ] || exit 1
[ "$request" != "$HANGS" ] || exec sleep 600
case $request/$(tail -n 2 requests | head -n 1) in
status/off) echo "Chassis Power is on"; echo off > power ;;
status/*) echo "Chassis Power is $(cat power)" ;;
esac
"#;

const FIRST_FAILURE: (&str, &str) = ("HOMING_RELAPSE", "0");
const LEFT_OFF: &str = "status off status status: fenced";
const RESTARTED: &str = "status off status status on: fenced";

fn script() -> String {
    block("docs/guides/nfs.md", "bash", "ipmitool")
}

/// Runs a script for a host whose power is "on" or "off". Returns the controller's requests, and the script's result.
fn fence(script: &str, power: &str, environment: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().unwrap();
    let mock = folder.path().join("ipmitool");
    fs::write(&mock, IPMITOOL).unwrap();
    fs::set_permissions(&mock, Permissions::from_mode(0o755)).unwrap();
    fs::write(folder.path().join("power"), power).unwrap();
    let status = Command::new("timeout")
        .arg(PATIENCE.as_secs().to_string())
        .args(["sh", "-c", script, "fence-backend", "10.2.0.12"])
        .current_dir(folder.path())
        .env_clear()
        .env("PATH", format!("{}:/usr/bin:/bin", folder.path().display()))
        .envs(environment.iter().copied())
        .status()
        .unwrap();
    let requests = fs::read_to_string(folder.path().join("requests")).unwrap();
    let result = if status.success() { "fenced" } else { "failed" };
    format!("{}: {result}", requests.trim().replace('\n', " "))
}

#[test]
fn a_running_host_is_switched_on_after_off_is_confirmed() {
    assert_eq!(fence(&script(), "on", &[FIRST_FAILURE]), RESTARTED);
}

#[test]
fn a_host_that_is_found_off_stays_off() {
    assert_eq!(fence(&script(), "off", &[FIRST_FAILURE]), "status: fenced");
}

#[test]
fn a_host_stays_off_unless_homing_rules_a_relapse_out() {
    assert_eq!(fence(&script(), "on", &[("HOMING_RELAPSE", "1")]), LEFT_OFF);
    assert_eq!(fence(&script(), "on", &[]), LEFT_OFF);
}

#[test]
fn a_host_of_a_pair_or_of_two_sites_stays_off() {
    let script = script().replace("restart=yes", "restart=no");
    assert_eq!(fence(&script, "on", &[FIRST_FAILURE]), LEFT_OFF);
}

#[test]
fn a_host_is_fenced_even_if_on_fails_or_hangs() {
    for fault in ["FAILS", "HANGS"] {
        let outcome = fence(&script(), "on", &[FIRST_FAILURE, (fault, "on")]);
        assert_eq!(outcome, RESTARTED, "{fault}");
    }
}

#[test]
fn a_host_is_not_fenced_if_status_or_off_fails() {
    for (request, expected) in [("status", "status: failed"), ("off", "status off: failed")] {
        let outcome = fence(&script(), "on", &[FIRST_FAILURE, ("FAILS", request)]);
        assert_eq!(outcome, expected);
    }
}

#[test]
fn a_failed_status_after_off_is_repeated_and_confirms_nothing() {
    let outcome = fence(&script(), "on", &[FIRST_FAILURE, ("DROPS", "4")]);
    assert_eq!(outcome, "status off status status status on: fenced");
}
