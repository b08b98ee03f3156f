//! The operator's command for one user.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};

use nix::sys::signal::{SigSet, Signal, killpg};
use nix::unistd::{Pid, setsid};

use homing_os::known_names;
use homing_wire::admin::Host;
use homing_wire::identity::BackendId;

/// Runs the command after a line on standard input. Without one, as when `migrate` is killed, nothing is run.
const GATE: &str = r#"read -r _ && exec sh -c "$0" < /dev/null"#;

/// A user's way from one backend to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) old_tag: String,
    pub(super) old_backend: BackendId,
    pub(super) new_backend: BackendId,
}

impl Route {
    /// Whether two users who have one backend would get two.
    pub(super) fn parts_from(&self, other: &Route) -> bool {
        self.old_backend == other.old_backend && self.new_backend != other.new_backend
    }
}

/// The process exists before the user is suspended, so that the suspension can name it.
#[derive(Debug)]
pub(super) struct CopyCommand(Child);

impl CopyCommand {
    /// The command waits for [`CopyCommand::release`]. Names reach it only through its environment.
    /// `backends` has the present addresses of named backends.
    pub(super) fn prepare(
        text: &str,
        account: &str,
        mailbox: &str,
        new_tag: &str,
        route: &Route,
        backends: &[Host],
    ) -> io::Result<CopyCommand> {
        let [old, new] = [route.old_backend, route.new_backend].map(|backend| {
            let listed = backends.iter().find(|row| row.id == backend);
            known_names::for_script(backend, listed.and_then(|row| row.locator))
        });
        let mut command = Command::new("sh");
        command
            .args(["-c", GATE, text])
            .env("HOMING_USER", account)
            .env("HOMING_MAILBOX", mailbox)
            .env("HOMING_OLD_TAG", &route.old_tag)
            .env("HOMING_NEW_TAG", new_tag)
            .env("HOMING_OLD_BACKEND", old.address)
            .env(
                "HOMING_OLD_BACKEND_NAME",
                old.name.map(String::from).unwrap_or_default(),
            )
            .env("HOMING_NEW_BACKEND", new.address)
            .env(
                "HOMING_NEW_BACKEND_NAME",
                new.name.map(String::from).unwrap_or_default(),
            )
            .stdin(Stdio::piped())
            // Standard output is for results.
            .stdout(io::stderr());
        // In a session of its own it gets no Ctrl-C, cannot stop at a prompt, and can be found by a later run.
        let detach = || Ok(setsid().and(SigSet::empty().thread_set_mask())?);
        // SAFETY: both calls are async-signal-safe, and allocate nothing.
        unsafe { command.pre_exec(detach) };
        command.spawn().map(CopyCommand)
    }

    pub(super) fn session(&self) -> i32 {
        self.0.id().cast_signed()
    }

    /// Lets the command run.
    pub(super) fn release(&mut self) {
        if let Some(mut gate) = self.0.stdin.take() {
            // If the shell was killed, its exit status says so.
            let _ = gate.write_all(b"\n");
        }
    }

    /// Kills the command with its children. [`CopyCommand::status`] shows the end.
    pub(super) fn kill(&self) {
        // It may have ended just now.
        let _ = killpg(Pid::from_raw(self.session()), Signal::SIGKILL);
    }

    /// The command's exit status. `None`: it still runs.
    pub(super) fn status(&mut self) -> Option<io::Result<ExitStatus>> {
        self.0.try_wait().transpose()
    }
}

impl Drop for CopyCommand {
    /// A command that was never released ends at once.
    fn drop(&mut self) {
        if self.0.stdin.take().is_some() {
            let _ = self.0.wait();
        }
    }
}
