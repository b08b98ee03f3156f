//! The supervisor: a small process that makes the demo's directory, starts the proxies, and removes both at the end.
//!
//! The demo cannot do that itself, since it may be killed. Nor can the kernel by a parent's death signal, which the new
//! process of an upgrade does not inherit. The two talk over the supervisor's standard input and output:
//!
//! 1. The supervisor replies with the [`Directory`].
//! 2. The demo writes the configuration files, and sends a line.
//! 3. The supervisor starts the proxies, and replies with their process IDs.
//! 4. When its input ends, at any step, the supervisor cleans up.
//!
//! A reply is a line of JSON, with a [`Reply`]. This file has the demo's side, and [`process`] the other.

pub(super) mod process;

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdout, Command, Stdio};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::directory::Directory;
use super::error::{DemoError, cannot};

/// A value, or the text of an error.
type Reply<T> = Result<T, String>;

/// The demo's handle on its supervisor.
pub(super) struct Supervisor {
    directory: Directory,
    link: Mutex<Link>,
}

struct Link {
    child: Child,
    replies: BufReader<ChildStdout>,
    /// The process group of the proxies, once they run.
    group: Option<Pid>,
}

impl Supervisor {
    /// Starts the process, and waits for the directory. Call it before the demo leaves root: the program may be
    /// executable for root alone.
    pub(super) fn start() -> Result<Supervisor, DemoError> {
        let mut child = Command::new("/proc/self/exe")
            .arg0("homing")
            .arg("supervise-demo")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // A signal for the demo's process group must not reach it.
            .process_group(0)
            .spawn()
            .map_err(cannot("start this program again from /proc/self/exe"))?;
        let replies = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut link = Link {
            child,
            replies,
            group: None,
        };
        Ok(Supervisor {
            directory: link.reply()?,
            link: Mutex::new(link),
        })
    }

    pub(super) fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Starts a proxy for each configuration file, and returns their process IDs. Call it once.
    pub(super) fn start_proxies(&self) -> Result<Vec<Pid>, DemoError> {
        let mut link = self.link.lock();
        if let Some(input) = &mut link.child.stdin {
            // A failure shows as a missing reply.
            let _ = input.write_all(b"\n");
        }
        let numbers: Vec<i32> = link.reply()?;
        let pids = Vec::from_iter(numbers.into_iter().map(Pid::from_raw));
        link.group = pids.first().copied();
        Ok(pids)
    }

    /// Ends the proxies and removes the directory. Waits for that.
    pub(super) fn stop(&self) {
        let mut link = self.link.lock();
        // `wait` closes the supervisor's input.
        if link.child.wait().is_ok_and(|status| status.success()) {
            return;
        }
        // The supervisor has been killed.
        if let Some(group) = link.group {
            // The proxies may be gone too.
            let _ = killpg(group, Signal::SIGKILL);
        }
        self.directory.remove();
    }
}

impl Link {
    fn reply<T: DeserializeOwned>(&mut self) -> Result<T, DemoError> {
        let mut line = String::new();
        let read = self.replies.read_line(&mut line);
        read.map_err(cannot("read from the demo's supervisor process"))?;
        let reply: Reply<T> = serde_json::from_str(&line)
            .unwrap_or_else(|_| Err("the demo's supervisor process has ended".to_owned()));
        if reply.is_err() {
            // The supervisor cleans up and ends. The reply says more than its status.
            let _ = self.child.wait();
        }
        reply.map_err(DemoError::Supervisor)
    }
}
