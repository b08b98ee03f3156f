//! An operator's command, run as a process of its own.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ExitStatus, Stdio};

use nix::sys::prctl;
use nix::sys::signal::Signal;

use super::check::{check, eventually};
use super::directory::Directory;
use super::error::{DemoError, cannot};

/// A command that runs. Dropping this kills it.
pub(super) struct RunningCommand {
    /// The command line as an operator would type it.
    line: String,
    child: Child,
}

impl RunningCommand {
    /// Starts `homing` with `arguments`, which are separated by spaces, at the proxy that has the file `config`. The
    /// command must print less than a pipe holds. The kernel kills it when the calling thread ends.
    pub(super) fn start(
        directory: &Directory,
        config: &Path,
        arguments: &str,
    ) -> Result<RunningCommand, DemoError> {
        let line = format!("homing {arguments}");
        let mut command = directory.homing();
        command
            .args(arguments.split(' '))
            .arg("--config")
            .arg(config)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Its end by Ctrl-C would look like a failed check.
            .process_group(0);
        let end_with_parent = || Ok(prctl::set_pdeathsig(Signal::SIGKILL)?);
        // SAFETY: the closure makes one system call, and neither allocates nor locks.
        unsafe { command.pre_exec(end_with_parent) };
        let child = command.spawn().map_err(cannot(format!("run `{line}`")))?;
        Ok(RunningCommand { line, child })
    }

    /// Waits for the command's success, and returns its standard output.
    pub(super) fn finish(self) -> Result<String, DemoError> {
        self.finish_with(0)
    }

    /// As [`RunningCommand::finish`], for a command that must exit with `code`.
    pub(super) fn finish_with(mut self, code: i32) -> Result<String, DemoError> {
        let status = eventually(|| {
            let status = self.status()?;
            status.ok_or_else(|| self.failure("it does not end".to_owned()))
        })?;
        if status.code() != Some(code) {
            let message = read_all(self.child.stderr.take())?;
            return Err(self.failure(format!("{status}: {}", message.trim_end())));
        }
        read_all(self.child.stdout.take())
    }

    /// Fails if the command has ended.
    pub(super) fn check_running(&mut self) -> Result<(), DemoError> {
        let status = self.status()?;
        check(status.is_none(), || {
            format!("`{}` has ended too early", self.line)
        })
    }

    fn status(&mut self) -> Result<Option<ExitStatus>, DemoError> {
        self.child.try_wait().map_err(cannot("wait for a command"))
    }

    fn failure(&self, why: String) -> DemoError {
        let line = self.line.clone();
        DemoError::Command { line, why }
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // Neither does anything to a command that has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn read_all(pipe: Option<impl io::Read>) -> Result<String, DemoError> {
    io::read_to_string(pipe.expect("it is piped")).map_err(cannot("read a command's output"))
}
