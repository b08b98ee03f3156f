//! Both ends of the mock backends' control socket. A connection carries one request and its reply, in JSON.

use std::fmt;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use loadgen::Error;
use mio::net::UnixListener;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::listen::Addresses;

/// The backends stand still while they read a request, so its sender gets little time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Enough to close a million connections.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// Room for several of the longest ranges of addresses.
const MAX_MESSAGE_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, Deserialize, PartialEq, Eq, Serialize, ValueEnum)]
pub(super) enum ControlAction {
    /// Close all connections and refuse new ones, as after a crash.
    Kill,
    /// Keep the connections and answer nothing, as with hung storage.
    Freeze,
    /// Serve again.
    Resume,
    /// Change nothing. Exit with 1 if a user was on two backends at once.
    Status,
}

#[derive(Args)]
pub(crate) struct ControlArgs {
    /// The socket of mock-backends --control.
    socket: PathBuf,
    /// What the backends do.
    action: ControlAction,
    /// Which backends: addresses, or ranges such as 10.2.1.1-10.2.1.100.
    #[arg(required_if_eq_any = [("action", "kill"), ("action", "freeze"), ("action", "resume")])]
    backends: Vec<Addresses>,
}

impl ControlArgs {
    /// Whether the exit status is 1.
    pub(crate) fn has_failed(&self, status: &MockStatus) -> bool {
        self.action == ControlAction::Status && status.conflicts > 0
    }
}

#[derive(Deserialize, Serialize)]
pub(super) struct ControlRequest {
    pub(super) action: ControlAction,
    pub(super) backends: Vec<IpAddr>,
}

/// What the backends have seen since their start.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct MockStatus {
    pub(super) logins: u64,
    pub(super) sessions: u64,
    /// Logins of users who had an open session at another backend.
    pub(super) conflicts: u64,
    pub(super) first_conflict: Option<String>,
}

impl fmt::Display for MockStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "logins={} sessions={} on_two_backends={}",
            self.logins, self.sessions, self.conflicts
        )?;
        match &self.first_conflict {
            Some(conflict) => write!(f, "\nthe first: {conflict}"),
            None => Ok(()),
        }
    }
}

/// The listening socket. Its file is removed with it.
pub(super) struct ControlSocket {
    pub(super) listener: UnixListener,
    path: PathBuf,
}

impl ControlSocket {
    pub(super) fn bind(path: &Path) -> Result<Self, Error> {
        let listener = UnixListener::bind(path).map_err(|error| Error::Plan {
            setting: "--control",
            problem: format!("cannot listen at {}: {error}", path.display()),
            right: "a path that does not exist yet, in a directory that can be written",
        })?;
        Ok(Self {
            listener,
            path: path.to_owned(),
        })
    }

    /// The next client that waits.
    pub(super) fn accept(&self) -> Option<UnixStream> {
        let (stream, _) = self.listener.accept().ok()?;
        Some(stream.into())
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

fn send(mut stream: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?)?;
    stream.shutdown(Shutdown::Write)
}

fn receive<T: DeserializeOwned>(stream: &UnixStream, timeout: Duration) -> io::Result<T> {
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(timeout))?;
    Ok(serde_json::from_reader(io::BufReader::new(
        stream.take(MAX_MESSAGE_BYTES),
    ))?)
}

/// Reads the request of a client, and sends the reply of `handler`.
pub(super) fn answer(
    client: &UnixStream,
    handler: impl FnOnce(&ControlRequest) -> Result<MockStatus, String>,
) -> io::Result<()> {
    send(client, &handler(&receive(client, REQUEST_TIMEOUT)?))
}

/// Sends a command to running mock backends, and returns when they have carried it out.
pub(crate) fn control(arguments: &ControlArgs) -> Result<MockStatus, Error> {
    let backends = arguments.backends.iter().flat_map(|range| range.0.clone());
    let request = ControlRequest {
        action: arguments.action,
        backends: backends.collect(),
    };
    let reply = UnixStream::connect(&arguments.socket).and_then(|stream| {
        send(&stream, &request)?;
        receive::<Result<MockStatus, String>>(&stream, REPLY_TIMEOUT)
    });
    let wrong = |problem, right| Error::Plan {
        setting: "mock-control",
        problem,
        right,
    };
    match reply {
        Ok(reply) => reply.map_err(|problem| wrong(problem, "addresses of mock-backends --listen")),
        Err(error) => Err(wrong(
            format!("{}: {error}", arguments.socket.display()),
            "the socket of running mock-backends --control",
        )),
    }
}
