//! `homing supervise-demo`: the supervisor's own process. One thread, which removes only what it has made.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::{OpenOptionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::process::{ExitCode, Stdio};

use nix::errno::Errno;
use nix::poll::PollFlags;
use nix::sys::prctl;
use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, wait, waitpid};
use nix::unistd::{AccessFlags, Pid, access};
use serde::Serialize;

use super::Reply;
use crate::demo::directory::{Directory, PROXIES};
use crate::demo::error::{DemoError, cannot};
use crate::demo::leave_root;
use homing_daemon::preflight::Exit;
use homing_daemon::signals;

/// How often ended processes are reaped, in milliseconds. The demo waits for that after an upgrade.
const REAP_INTERVAL: u16 = 100;

/// Runs until standard input ends. Errors go to the demo, as replies.
pub(crate) fn supervise() -> ExitCode {
    if io::stdin().is_terminal() {
        eprintln!("homing supervise-demo is started by homing demo, not by hand");
        return ExitCode::from(Exit::Config.code());
    }
    if let Err(error) = run() {
        reply::<()>(&Err(error.to_string()));
    }
    ExitCode::SUCCESS
}

fn run() -> Result<(), DemoError> {
    // `killall homing` must leave this process the time to clean up.
    signals::block().map_err(cannot("block signals"))?;
    // Lists of processes would show `exe`.
    prctl::set_name(c"homing").map_err(cannot("name the process"))?;
    // Keepers and the new processes of upgrades become its children when their parents end.
    prctl::set_child_subreaper(true).map_err(cannot("become a subreaper"))?;
    let program = File::open("/proc/self/exe");
    leave_root()?;
    let directory = Directory::make()?;
    let result = run_in(&directory, program);
    directory.remove();
    result
}

fn run_in(directory: &Directory, program: io::Result<File>) -> Result<(), DemoError> {
    let path = directory.program();
    install(directory, program).map_err(cannot(format!("make {}", path.display())))?;
    reply(&Ok(directory));
    if !matches!(io::stdin().lines().next(), Some(Ok(_))) {
        return Ok(());
    }
    let mut proxies = Proxies::default();
    let pids = PROXIES.iter().map(|name| proxies.start(directory, name));
    reply(&Ok(pids.collect::<Result<Vec<_>, _>>()?));
    while !has_input_ended() {
        proxies.reap();
    }
    Ok(())
}

fn reply<T: Serialize>(reply: &Reply<T>) {
    let line = serde_json::to_string(reply).expect("a reply has only text and numbers");
    // The demo may be gone. Standard input has ended then.
    let _ = writeln!(io::stdout(), "{line}");
}

/// Waits for [`REAP_INTERVAL`] at most. The demo sends nothing more, so any event is the end.
fn has_input_ended() -> bool {
    let event = homing_os::io::wait(io::stdin(), PollFlags::POLLIN, REAP_INTERVAL);
    !matches!(event, Ok(false) | Err(Errno::EINTR))
}

/// Makes [`Directory::program`]. An upgrade starts the program by its path, and `nobody` cannot reach one below `/root`.
/// Such a program is copied, from a descriptor that root has opened.
fn install(directory: &Directory, program: io::Result<File>) -> io::Result<()> {
    let path = std::env::current_exe()?;
    if access(&path, AccessFlags::X_OK).is_ok() {
        return symlink(path, directory.program());
    }
    let mut copy = File::options()
        .write(true)
        .create_new(true)
        .mode(0o700)
        .open(directory.program())?;
    io::copy(&mut program?, &mut copy).map(drop)
}

/// The proxies and all that they start, in one process group. Dropping this kills them, and waits for their end.
#[derive(Default)]
struct Proxies {
    /// `None` without children: the number may then be another group's.
    group: Option<Pid>,
}

impl Proxies {
    /// Returns the process ID.
    fn start(&mut self, directory: &Directory, name: &str) -> Result<i32, DemoError> {
        let log = File::create(directory.log(name)).map_err(cannot("make a log file"))?;
        let child = directory
            .homing()
            .args(["run", "--config"])
            .arg(directory.config(name))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .process_group(self.group.map_or(0, Pid::as_raw))
            .spawn()
            .map_err(cannot(format!(
                "start {} (on a noexec mount, set TMPDIR to another)",
                directory.program().display()
            )))?;
        let pid = child.id().cast_signed();
        self.group.get_or_insert(Pid::from_raw(pid));
        Ok(pid)
    }

    /// Reaps the children that have ended.
    fn reap(&mut self) {
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) => return,
                Ok(_) => {}
                Err(_) => {
                    self.group = None;
                    return;
                }
            }
        }
    }
}

impl Drop for Proxies {
    fn drop(&mut self) {
        // A graceful stop would wait for the clients, and save nothing that is needed.
        let killed = self.group.map(|group| killpg(group, Signal::SIGKILL));
        if killed == Some(Ok(())) {
            while wait().is_ok() {}
        }
    }
}
