//! The beginning of a doveadm connection up to STARTTLS, for a check that has no password.

use super::handshake::{BackendLogin, DoveadmPasswords, LoginStep, STARTTLS};
use crate::Secret;
use crate::backend_dialogue::{DialogueError, Progress};
use crate::dialogue::backend::StartTls;

/// Exchanges versions with a doveadm server, and asks it for TLS.
pub(crate) struct DoveadmStartTls {
    login: BackendLogin,
    output: Vec<u8>,
}

impl DoveadmStartTls {
    pub fn new() -> DoveadmStartTls {
        DoveadmStartTls {
            login: BackendLogin::new(StartTls::Required, None),
            output: BackendLogin::VERSION.to_vec(),
        }
    }

    /// Takes the server's bytes until [`Progress::StartTls`].
    pub fn receive(&mut self, bytes: &[u8]) -> Result<Progress<()>, DialogueError> {
        match self.login.receive(bytes, &DoveadmPasswords::default()) {
            Ok(LoginStep::Pending) => Ok(Progress::Pending),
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
