//! The beginning of a doveadm connection up to STARTTLS, for a check that has no password.

use super::handshake::{BackendLogin, DoveadmPasswords, LoginStep, STARTTLS};
use crate::Secret;
use crate::backend_dialogue::{DialogueError, Progress};
use crate::dialogue::backend::StartTls;

/// Exchanges versions with a doveadm server, and asks it for TLS. Dovecot logs an error for a client that leaves
/// without its version, so a port with TLS from the first byte gets that too.
pub(crate) struct DoveadmStartTls {
    login: BackendLogin,
    output: Vec<u8>,
    has_tls: bool,
}

impl DoveadmStartTls {
    pub fn new(has_tls: bool) -> DoveadmStartTls {
        DoveadmStartTls {
            login: BackendLogin::new(StartTls::Required, None),
            output: BackendLogin::VERSION.to_vec(),
            has_tls,
        }
    }

    /// Takes the server's bytes up to its prompt for the password.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<Progress<()>, DialogueError> {
        match self.login.receive(bytes, &DoveadmPasswords::default()) {
            Ok(LoginStep::Pending) => Ok(Progress::Pending),
            Ok(LoginStep::StartTls(_)) if self.has_tls => Ok(Progress::Done(())),
            Ok(LoginStep::StartTls(_)) => {
                self.output.extend_from_slice(STARTTLS);
                Ok(Progress::StartTls)
            }
            _ => Err(DialogueError::NoTls),
        }
    }

    pub fn take_output(&mut self) -> Secret {
        Secret::new(std::mem::take(&mut self.output))
    }
}
