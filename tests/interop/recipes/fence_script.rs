//! Runs the fence command of docs/guides/nfs.md with Debian's fence agents, and a mock of `ipmitool`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use homing_kit::e2e::PATIENCE;
use homing_kit::manual::{block, read};

/// Notes each request. The power goes off only after one more question, as a real controller takes its time.
/// Without a cipher suite no call ends in time.
const IPMITOOL: &str = r#"#!/bin/sh
case " $* " in *" -C 17 "* | *" -C 3 "*) ;; *) exit 1 ;; esac
for request; do :; done
echo "$request" >> requests
[ "$request" != "$FAILS" ] || exit 1
[ "$request" != "$HANGS" ] || exec sleep 20
case $request/$(cat power) in
status/falling) echo "Chassis Power is on"; echo off > power ;;
status/*) echo "Chassis Power is $(cat power)" ;;
off/*) echo falling > power ;;
on/*) echo on > power ;;
esac
"#;

const PAGE: &str = "docs/guides/nfs.md";
const FIRST_FAILURE: (&str, &str) = ("HOMING_RELAPSE", "0");
const LEFT_OFF: &str = "off: fenced";
const RESTARTED: &str = "off on: fenced";

fn script() -> String {
    block(PAGE, "bash", "fence_ipmilan")
}

/// The file of options that the manual's table shows for an agent.
pub fn options(agent: &str) -> String {
    let text = read(PAGE);
    let (_, row) = text.split_once(&format!("| `{agent}` | ")).expect(agent);
    let words = row.split(" |").next().unwrap().split(' ');
    Vec::from_iter(words.map(|word| word.trim_matches('`'))).join("\n") + "\n"
}

/// Runs a script for a host whose power is "on" or "off". Returns the controller's switching requests, and the script's
/// result.
fn fence(script: &str, power: &str, environment: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().unwrap();
    let mock = folder.path().join("ipmitool");
    fs::write(&mock, IPMITOOL).unwrap();
    fs::set_permissions(&mock, Permissions::from_mode(0o755)).unwrap();
    fs::write(folder.path().join("power"), power).unwrap();
    let own = format!(
        "ipmitool_path={}\npower_wait=0\npower_timeout=3\n",
        mock.display()
    );
    fs::write(
        folder.path().join("10.2.0.12"),
        options("fence_ipmilan") + &own,
    )
    .unwrap();
    let script = script.replace("/etc/homing/fence/", "");
    let status = Command::new("timeout")
        .arg(PATIENCE.as_secs().to_string())
        .args(["sh", "-c", &script, "fence-backend", "10.2.0.12"])
        .current_dir(folder.path())
        .env_clear()
        .env("PATH", homing_os::program::SEARCH_PATH)
        .envs(environment.iter().copied())
        .status()
        .unwrap();
    let requests = fs::read_to_string(folder.path().join("requests")).unwrap();
    let mut switches = Vec::from_iter(requests.lines().filter(|request| *request != "status"));
    // The agent repeats a request that has failed.
    switches.dedup();
    let result = if status.success() { "fenced" } else { "failed" };
    format!("{}: {result}", switches.join(" "))
}

#[test]
fn a_running_host_is_switched_on_after_off_is_confirmed() {
    assert_eq!(fence(&script(), "on", &[FIRST_FAILURE]), RESTARTED);
}

#[test]
fn a_host_that_is_found_off_stays_off() {
    assert_eq!(fence(&script(), "off", &[FIRST_FAILURE]), ": fenced");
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
    for (request, expected) in [("status", ": failed"), ("off", "off: failed")] {
        let outcome = fence(&script(), "on", &[FIRST_FAILURE, ("FAILS", request)]);
        assert_eq!(outcome, expected);
    }
}

#[test]
fn each_agent_accepts_the_options_of_the_manual() {
    let key = tempfile::NamedTempFile::new().unwrap();
    for agent in ["fence_pve", "fence_vmware_rest", "fence_virsh"] {
        let options = options(agent).replace("/etc/homing/fence/key", key.path().to_str().unwrap());
        let output = Command::new("sh")
            .args([
                "-c",
                r#"printf '%saction=validate-all\n' "$1" | "$0""#,
                agent,
                &options,
            ])
            .env("PATH", homing_os::program::SEARCH_PATH)
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && errors.is_empty(),
            "{agent}: {errors}"
        );
    }
}
