//! Runs an operator's program with a time limit: a flush script, or the fence command. The callers decide when.
//!
//! | module | what it does |
//! |---|---|
//! | `running` | how another thread ends a program early |
//! | `watchdog` | kills a program when this process stalls or dies |

pub mod running;
#[cfg(test)]
mod tests;
mod watchdog;

use std::io::{self, PipeReader, PipeWriter, Read};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use nix::poll::PollFlags;
use nix::sys::signal::SigSet;
use nix::unistd::Pid;

use crate::clock;
use crate::io::wait;
use homing_wire::script::Answer;
use homing_wire::time::Mono;
use running::{Handle, Program, Running, register};
use watchdog::Watchdog;

/// The `PATH` that systemd gives a service.
pub const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// How often it is looked at whether a program has ended that has closed its output, or whose
/// children keep it open.
const LOOK_MS: u16 = 20;
/// A pipe holds 64 KiB.
const READS_OF_FULL_PIPE: usize = 16;

/// Why a program has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// The program or its watchdog could not be started.
    #[error("cannot run {0}: {1}")]
    Spawn(PathBuf, io::Error),
    /// The program has ended by itself, with a failure.
    #[error("{path}: {status}{}", after_colon(output))]
    Exited {
        /// The executable.
        path: PathBuf,
        /// The exit code or the signal.
        status: ExitStatus,
        /// The beginning of what the program has printed, in one line.
        output: String,
    },
    /// The program was killed, or its time was over before its start.
    #[error("{path}: killed at its time limit{}", after_colon(output))]
    TimedOut {
        /// The executable.
        path: PathBuf,
        /// The beginning of what the program has printed, in one line.
        output: String,
    },
    /// Another thread has cancelled the run.
    #[error("aborted")]
    Aborted,
}

fn after_colon(output: &str) -> String {
    match output.is_empty() {
        true => String::new(),
        false => format!(": {output}"),
    }
}

/// Adds up to 4 KiB to `answer`, and returns their number: 0 at the end of the output, `None` after the timeout.
fn read_some(output: &mut PipeReader, answer: &mut Answer, timeout_ms: u16) -> Option<usize> {
    if !wait(&*output, PollFlags::POLLIN, timeout_ms).unwrap_or(false) {
        return None;
    }
    let mut buffer = [0; 4096];
    let count = output.read(&mut buffer).unwrap_or(0);
    answer.push(&buffer[..count]);
    Some(count)
}

/// One run of a program.
pub struct Invocation {
    /// The executable.
    pub path: PathBuf,
    /// Passed as they are, without a shell.
    pub arguments: Vec<String>,
    /// All variables that the program gets.
    pub environment: Vec<(&'static str, String)>,
    /// When the program and its children are killed.
    pub until: Mono,
}

impl Invocation {
    /// Runs the program, and waits for it. The calling thread must be outside the sandbox.
    pub fn run(&self, handle: &Handle) -> Result<(), ProgramError> {
        self.run_in_group(None, handle)
    }

    /// As [`Invocation::run`], but no process of the program's group outlives the call, the time limit, or Homing.
    pub fn run_with_watchdog(&self, handle: &Handle) -> Result<(), ProgramError> {
        let left = Duration::from_nanos(self.until.since(clock::mono()));
        if left.is_zero() {
            return Err(self.timed_out(String::new()));
        }
        let watchdog = Watchdog::start(left)
            .map_err(|error| ProgramError::Spawn(watchdog::SHELL.into(), error))?;
        self.run_in_group(Some(watchdog.group()), handle)
    }

    /// Without `group` the program leads a process group of its own.
    fn run_in_group(&self, group: Option<Pid>, handle: &Handle) -> Result<(), ProgramError> {
        let fault = |error| ProgramError::Spawn(self.path.clone(), error);
        let (reader, writer) = io::pipe().map_err(fault)?;
        let child = self.spawn(group, writer).map_err(fault)?;
        register(handle, Running::Program(Program::new(child, group)))?;
        self.wait(reader, handle)
    }

    fn spawn(&self, group: Option<Pid>, output: PipeWriter) -> io::Result<Child> {
        let mut command = Command::new(&self.path);
        command
            .args(&self.arguments)
            .env_clear()
            .envs(self.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(group.map_or(0, Pid::as_raw));
        // SAFETY: between fork and exec only pthread_sigmask is called, which may be called there.
        unsafe {
            command.pre_exec(|| Ok(SigSet::empty().thread_set_mask()?));
        }
        command.spawn()
    }

    fn wait(&self, mut output: PipeReader, handle: &Handle) -> Result<(), ProgramError> {
        let mut answer = Answer::default();
        let (status, killed) = loop {
            if read_some(&mut output, &mut answer, LOOK_MS) == Some(0) {
                clock::sleep_until(clock::mono().after(u64::from(LOOK_MS) * 1_000_000));
            }
            let mut state = handle.lock();
            if self.until <= clock::mono() {
                state.end();
            }
            let Running::Program(program) = &mut *state else {
                return Err(ProgramError::Aborted);
            };
            if let Some(status) = program.status() {
                let killed = program.killed;
                *state = Running::Nothing;
                break (status, killed);
            }
        };
        if status.success() {
            return Ok(());
        }
        // The program may have written and ended since the last read. A child that writes on must not hold this up.
        for _ in 0..READS_OF_FULL_PIPE {
            if read_some(&mut output, &mut answer, 0).unwrap_or(0) == 0 {
                break;
            }
        }
        let output = answer.text();
        Err(match killed {
            true => self.timed_out(output),
            false => ProgramError::Exited {
                path: self.path.clone(),
                status,
                output,
            },
        })
    }

    fn timed_out(&self, output: String) -> ProgramError {
        let path = self.path.clone();
        ProgramError::TimedOut { path, output }
    }
}
