//! The result of a connection that only tests a backend's port.

use std::time::Duration;

use homing_dial::backend::UpstreamError;
use homing_mail::backend_dialogue::DialogueError;
use homing_tls::{TlsErrorKind, TlsPeer};
use homing_wire::identity::BackendService;

/// How long a backend may take.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// One port that was tried.
#[derive(Clone, Debug)]
pub struct Probed {
    /// The backend and its port.
    pub address: BackendService,
    /// What is spoken there.
    pub protocol: &'static str,
    /// Why it has failed.
    pub failure: Option<ProbeFailure>,
    /// Some users whom the backend's doveadm has listed, and whom no proxy has sent there.
    pub unassigned_users: Vec<String>,
}

/// Why a port is of no use.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProbeFailure {
    /// Nothing has reached the server.
    #[error("cannot connect: {0}")]
    Connect(String),
    /// The server has no TLS, or no certificate that is trusted.
    #[error("{0:.300}")]
    Untrusted(String),
    /// The server does not respond as it should.
    #[error("{0:.300}")]
    Response(String),
}

impl From<UpstreamError> for ProbeFailure {
    fn from(error: UpstreamError) -> ProbeFailure {
        match error {
            UpstreamError::Connect(error) => ProbeFailure::Connect(error.to_string()),
            UpstreamError::TimedOut => {
                ProbeFailure::Response(format!("no response within {} s", PROBE_TIMEOUT.as_secs()))
            }
            UpstreamError::Tls(error) if error.kind() == TlsErrorKind::UntrustedPeer => {
                ProbeFailure::Untrusted(error.explain(TlsPeer::Backend))
            }
            UpstreamError::Dialogue(error @ DialogueError::NoTls) => {
                ProbeFailure::Untrusted(error.to_string())
            }
            UpstreamError::Tls(error) => ProbeFailure::Response(error.explain(TlsPeer::Backend)),
            other => ProbeFailure::Response(other.to_string()),
        }
    }
}
