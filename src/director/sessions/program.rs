//! A program that is run when a user has been moved, with all of its children.

use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use nix::poll::PollFlags;
use nix::sys::signal::SigSet;

use super::flush::FlushError;
use super::running::{Handle, Program, Running, register};
use homing_core::Mono;
use homing_net::clock;
use homing_net::io::wait;
use homing_wire::script::{Answer, Arguments};

/// How often it is looked at whether a program has ended that has closed its output, or whose
/// children keep it open.
const LOOK_MS: u16 = 20;

/// Runs a program.
pub(super) fn run(
    path: &str,
    arguments: &Arguments,
    handle: &Handle,
    until: Mono,
) -> Result<(), FlushError> {
    let fault = |error| FlushError::Spawn(path.to_owned(), error);
    let (mut output, input) = std::io::pipe().map_err(fault)?;
    let mut command = Command::new(path);
    command
        .args(arguments)
        .env_clear()
        .stdin(Stdio::null())
        .stdout(input.try_clone().map_err(fault)?)
        .stderr(input)
        .process_group(0);
    // SAFETY: between fork and exec only pthread_sigmask is called, which may be called there.
    unsafe {
        command.pre_exec(|| Ok(SigSet::empty().thread_set_mask()?));
    }
    let child = command.spawn().map_err(fault)?;
    // It has our end of the pipe too.
    drop(command);
    let program = Program {
        child,
        reaped: false,
        killed: false,
    };
    register(handle, Running::Program(program))?;
    let mut answer = Answer::default();
    let (status, killed) = loop {
        let mut ready = false;
        if wait(&output, PollFlags::POLLIN, LOOK_MS).unwrap_or(false) {
            let mut buffer = [0; 4096];
            let count = output.read(&mut buffer).unwrap_or(0);
            answer.push(&buffer[..count]);
            ready = count > 0;
            if count == 0 {
                clock::sleep_until(clock::mono().after(u64::from(LOOK_MS) * 1_000_000));
            }
        }
        let mut state = handle.lock();
        let Running::Program(program) = &mut *state else {
            return Err(FlushError::Aborted);
        };
        if !ready && let Some(status) = program.status() {
            let killed = program.killed;
            *state = Running::Nothing;
            break (status, killed);
        }
        if until <= clock::mono() {
            state.end();
        }
    };
    if status.success() {
        return Ok(());
    }
    let (path, output) = (path.to_owned(), answer.text());
    Err(match killed {
        true => FlushError::TimedOut { path, output },
        false => FlushError::Exited {
            path,
            status,
            output,
        },
    })
}
