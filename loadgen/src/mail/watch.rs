//! The time in which sessions are only watched, and the operator's command in the middle of it.

use std::io::{self, Write};
use std::process::{Child, Command, Stdio};

use super::log::SessionLog;
use crate::error::Error;
use crate::plan::Session;
use crate::team::Share;
use crate::workload::nanos;

/// Runs its argument when a line comes, and nothing if the generator ends before.
const ON_CUE: &str = r#"read -r _ && exec sh -c "$0" < /dev/null"#;

pub(super) struct Watch {
    length: u64,
    began: Option<u64>,
    /// The command's shell, until the command has ended. A run that is cut short leaves it running: half an upgrade
    /// helps nobody.
    shell: Option<Child>,
    is_over: bool,
}

impl Watch {
    /// Starts the command's shell at once. With thousands of sockets open that would itself pause the sessions.
    pub(super) fn new(session: &Session, share: Share) -> Result<Option<Self>, Error> {
        let Some(length) = session.watch else {
            return Ok(None);
        };
        let shell = session
            .exec
            .as_ref()
            .filter(|_| share.is_first())
            .map(|command| {
                let mut shell = Command::new("sh");
                shell.args(["-c", ON_CUE, command]);
                shell.stdin(Stdio::piped()).stdout(io::stderr()).spawn()
            });
        Ok(Some(Self {
            length: nanos(length),
            began: None,
            shell: shell.transpose().map_err(failed)?,
            is_over: false,
        }))
    }

    /// The first call begins the watch. That of a mixed day ends when its mail does, and not by its length.
    pub(super) fn tick(
        &mut self,
        log: &mut SessionLog,
        is_mail_over: Option<bool>,
        now: u64,
    ) -> Result<(), Error> {
        let began = *self.began.get_or_insert_with(|| {
            log.watch(now);
            now
        });
        let passed = now.saturating_sub(began);
        if let Some(shell) = self.shell.as_mut().filter(|_| passed >= self.length / 2) {
            if let Some(mut cue) = shell.stdin.take() {
                log.exec_began(now);
                cue.write_all(b"\n").map_err(failed)?;
            }
            if let Some(status) = shell.try_wait().map_err(failed)? {
                log.exec_ended(status, now);
                self.shell = None;
            }
        }
        // A command that has not begun is given up.
        let is_running = self
            .shell
            .as_ref()
            .is_some_and(|shell| shell.stdin.is_none());
        self.is_over = is_mail_over.unwrap_or(passed >= self.length) && !is_running;
        Ok(())
    }

    /// The watch's time has passed, and the command has ended.
    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }
}

fn failed(error: io::Error) -> Error {
    Error::kernel("cannot run the command of --exec")(error)
}
