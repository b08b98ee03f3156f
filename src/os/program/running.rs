//! A program or flush script that runs, and how it is ended when nobody waits for it any more.

use std::net::Shutdown;
use std::process::{Child, ExitStatus};
use std::sync::Arc;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use parking_lot::Mutex;
use socket2::Socket;

use super::ProgramError;

/// What ends a script early.
pub enum Running {
    /// Nothing can be ended yet, or any more.
    Nothing,
    /// The connection to a flush socket, which is shut down.
    Stream(Socket),
    /// A child process, which is killed with its group.
    Program(Program),
    /// The program must end at once.
    Aborted,
}

/// Shared by the thread that waits for a script and the thread that may end it.
pub type Handle = Arc<Mutex<Running>>;

impl Running {
    /// Ends the program, and whatever it becomes later.
    pub fn end(&mut self) {
        match std::mem::replace(self, Running::Aborted) {
            Running::Nothing | Running::Aborted => {}
            // Anyone who reads sees the end; an error means that it has come already.
            Running::Stream(stream) => drop(stream.shutdown(Shutdown::Both)),
            Running::Program(mut program) => {
                program.kill();
                *self = Running::Program(program);
            }
        }
    }
}

/// Lets the script be ended from now on, unless it has been already.
pub fn register(handle: &Handle, running: Running) -> Result<(), ProgramError> {
    let mut state = handle.lock();
    if matches!(*state, Running::Aborted) {
        return Err(ProgramError::Aborted);
    }
    *state = running;
    Ok(())
}

/// A running program. Until it is reaped its number stays its own.
pub struct Program {
    child: Child,
    /// The process group of the program and its children.
    group: Pid,
    reaped: bool,
    /// We have ended the program.
    pub(super) killed: bool,
}

impl Program {
    /// Without `group` the child leads its own. The leader of another group must not be reaped before the child.
    pub(super) fn new(child: Child, group: Option<Pid>) -> Program {
        Program {
            group: group.unwrap_or(Pid::from_raw(child.id().cast_signed())),
            child,
            reaped: false,
            killed: false,
        }
    }

    /// Ends the program and all that it has started.
    pub(super) fn kill(&mut self) {
        if self.reaped {
            return;
        }
        self.killed = true;
        // Nobody left is what was wanted.
        let _ = killpg(self.group, Signal::SIGKILL);
        // A program that does not lead its group can leave it.
        let _ = self.child.kill();
    }

    /// How the program has ended, if it has.
    pub(super) fn status(&mut self) -> Option<ExitStatus> {
        let status = self.child.try_wait().ok().flatten();
        self.reaped |= status.is_some();
        status
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.kill();
        // That it cannot be waited for means that it was reaped before.
        let _ = self.child.wait();
    }
}
