//! `homing-upgrade` beside a mock of systemctl. `make package-test` runs it beside the real one.

use std::process::Command;

use super::homing::run;

const SCRIPT: &str = include_str!("../../../dist/homing-upgrade");

/// Runs the script for a unit with this main process, and returns its exit status and its errors. No signal is sent.
///
/// `launcher` is a command that runs its arguments. `cases` are further branches of a `case "$*"` in systemctl.
pub fn run_upgrade_script(mut launcher: Command, pid: u32, cases: &str) -> (i32, String) {
    let mocks = format!(
        "systemctl() {{ case \"$*\" in {cases} *MainPID*) echo {pid} ;; esac; }}\n\
         install() {{ :; }}\nsleep() {{ :; }}\n"
    );
    launcher.args(["sh", "-c", &(mocks + SCRIPT)]);
    let (status, _, errors) = run(launcher);
    (status, errors)
}
