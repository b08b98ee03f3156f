//! Why the demo fails.

use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;

use super::client::ClientError;
use crate::operator::Failure;
use homing_daemon::preflight::Exit;
use homing_os::privileges::PrivilegeError;

/// The exit status after a failed check.
const CHECK_FAILED: u8 = 1;

/// Why the demo ends before its last line.
#[derive(Debug, thiserror::Error)]
pub(super) enum DemoError {
    /// Clients, backends or proxies have seen something else than Homing promises.
    #[error("{0}")]
    Check(String),
    /// A client has got no answer, or a wrong one.
    #[error("the client of {user} at {proxy}: {source}")]
    Client {
        user: String,
        proxy: SocketAddr,
        source: ClientError,
    },
    /// An operator's command has not ended with status 0.
    #[error("`{line}` has failed: {why}")]
    Command { line: String, why: String },
    /// A proxy has not answered at its admin socket.
    #[error("{}", .0.text)]
    Admin(Failure),
    /// The process of the proxy with this name is gone.
    #[error("{0} has ended; its log says why")]
    ProxyEnded(String),
    /// The load generator or its auth server could not run.
    #[error("the load generator: {0}")]
    Load(#[from] loadgen::Error),
    /// The kernel has refused something.
    #[error("cannot {what}: {source}")]
    System { what: String, source: io::Error },
    /// Root could not become `nobody`.
    #[error("the demo does not run as root, so start it as another user: {0}")]
    Root(#[from] PrivilegeError),
    /// No candidate for the demo's directory could be used: the last one, and why.
    #[error(
        "cannot make a directory in {base}: {source}. Set TMPDIR to a writable directory with a short path"
    )]
    NoDirectory { base: String, source: io::Error },
    /// The text of an error in the supervisor's process.
    #[error("{0}")]
    Supervisor(String),
    /// A bug. The panic has printed its place.
    #[error("the demo has an internal error: please report it with this output")]
    Panicked,
}

impl DemoError {
    /// Prints the error, and returns the exit status: 1 for a failed check, 69 if the machine is at fault.
    pub(super) fn report(&self) -> ExitCode {
        match self {
            Self::Check(_) | Self::Client { .. } | Self::Command { .. } | Self::Admin(_) => {
                eprintln!("homing: check failed: {self}");
                eprintln!("If nothing else has disturbed the demo, please report this as a bug.");
                ExitCode::from(CHECK_FAILED)
            }
            _ => {
                eprintln!("homing: {self}");
                ExitCode::from(Exit::Environment.code())
            }
        }
    }
}

/// For `map_err`. `what` completes "cannot".
pub(super) fn cannot<E: Into<io::Error>>(what: impl Into<String>) -> impl FnOnce(E) -> DemoError {
    move |error| DemoError::System {
        what: what.into(),
        source: error.into(),
    }
}
