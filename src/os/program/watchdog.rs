//! A small process that kills a program when Homing cannot: when Homing stalls beyond the time limit, or dies.
//!
//! The thread that runs a program enforces its limit too. Other proxies need more: they take over when the time is
//! up, and cannot see whether this one still runs.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;

use super::SEARCH_PATH;

/// A shell costs far less than a fork of this process, and holds none of its secrets.
pub(super) const SHELL: &str = "/bin/sh";

/// Kills its own process group after `$1` seconds, or at the end of its input. It ignores the signals that scripts send
/// to their group when they clean up.
const SCRIPT: &str =
    r#"trap '' HUP INT TERM; { sleep "$1"; kill -KILL 0; } & read -r _; kill -KILL 0"#;

/// The leader of a process group. Dropping it kills the whole group.
pub(super) struct Watchdog(Child);

impl Watchdog {
    /// Starts a group that ends within a second after `limit`, or with this process.
    pub fn start(limit: Duration) -> io::Result<Watchdog> {
        let seconds = (limit.as_secs() + 1).to_string();
        Command::new(SHELL)
            .args(["-c", SCRIPT, "homing-watchdog", &seconds])
            .env_clear()
            .env("PATH", SEARCH_PATH)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .map(Watchdog)
    }

    /// The group that the program must join.
    pub fn group(&self) -> Pid {
        Pid::from_raw(self.0.id().cast_signed())
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // An error of either call means that the group has ended already.
        let _ = killpg(self.group(), Signal::SIGKILL);
        let _ = self.0.wait();
        // As the first process of a container, Homing inherits the orphans of the group.
        let members = Pid::from_raw(-self.group().as_raw());
        while waitpid(members, None).is_ok() {}
    }
}
