//! Whether a backend has SMTPUTF8. It is the one extension that the proxy cannot make up for.

use super::SYNTAX;
use crate::backend_dialogue::{BackendDialogue, DialogueError, Inquiry, Progress, Purpose, Step};
use crate::dialogue::backend::StartTls;

/// Reads a backend's answer to LHLO.
#[derive(Debug)]
pub struct Utf8Probe(BackendDialogue);

impl Default for Utf8Probe {
    fn default() -> Utf8Probe {
        let purpose = Purpose::CapabilityProbe;
        Utf8Probe(BackendDialogue::new(&SYNTAX, purpose, StartTls::Never))
    }
}

impl Inquiry for Utf8Probe {
    type Answer = bool;

    fn receive(&mut self, bytes: &[u8]) -> Result<Progress<bool>, DialogueError> {
        self.0.input.push(bytes);
        Ok(match self.0.next_step()? {
            Some(Step::Listed) => {
                self.0.log_out();
                Progress::Done(self.0.capabilities.has("SMTPUTF8"))
            }
            _ => Progress::Pending,
        })
    }

    fn dialogue(&mut self) -> Option<&mut BackendDialogue> {
        Some(&mut self.0)
    }
}
