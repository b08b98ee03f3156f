//! The exit status of `homing-upgrade`. After status 1 a caller may restart the proxy.

use std::process::{self, Command};

use homing_kit::standalone::upgrade_script::run_upgrade_script;

#[test]
fn the_script_exits_with_75_whenever_the_old_process_serves() {
    for (cases, expected, reason) in [
        (
            "*StatusText*) echo 'upgrade given up: 3 users are being moved' ;;",
            75,
            "users are being moved",
        ),
        (
            "kill*) echo 'Access denied' >&2; return 1 ;;",
            75,
            "Access denied",
        ),
        ("", 75, "does not say why"),
        ("*MainPID*) echo 0 ;;", 1, "does not run"),
        (
            "kill*) run=2 ;; *InvocationID*) echo ${run:-1} ;;",
            1,
            "has ended without a takeover",
        ),
    ] {
        let (status, errors) = run_upgrade_script(Command::new("env"), process::id(), cases);
        assert!(
            status == expected && errors.contains(reason),
            "{cases}: {status}: {errors}"
        );
    }
}
