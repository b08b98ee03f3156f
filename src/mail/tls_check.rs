//! Begins TLS with a server as a login or a delivery does, and leaves before any password.

use crate::Secret;
use crate::backend_dialogue::{
    Awaited, BackendDialogue, DialogueError, Inquiry, Progress, Purpose, Step,
};
use crate::dialogue::backend::StartTls;
use crate::doveadm::DoveadmStartTls;
use crate::{Protocol, lmtp};

/// The dialogue of one TLS check. A mutable reference is the [`Inquiry`], so the owner can ask where it has failed.
pub struct TlsDialogue {
    talk: Talk,
    /// A rejection of STARTTLS is no failure, since deliveries go on without TLS then.
    tolerates_rejection: bool,
    /// STARTTLS is agreed on, and its handshake is not done.
    is_handshaking: bool,
}

enum Talk {
    Mail(Box<BackendDialogue>),
    Doveadm(DoveadmStartTls),
    /// Nothing is left to say once the handshake is done.
    Nothing,
}

impl TlsDialogue {
    /// Stands for a login. It asks for the capabilities within TLS, because a server of TLS 1.3 rejects a client
    /// certificate only after the handshake.
    pub fn of_login(protocol: Protocol, starttls: StartTls) -> TlsDialogue {
        let backend = BackendDialogue::new(protocol.syntax(), Purpose::CapabilityProbe, starttls);
        TlsDialogue::new(Talk::Mail(backend.into()))
    }

    /// Stands for a delivery by LMTP.
    pub fn of_delivery(starttls: StartTls) -> TlsDialogue {
        let backend = BackendDialogue::new(&lmtp::SYNTAX, Purpose::CapabilityProbe, starttls);
        TlsDialogue {
            tolerates_rejection: starttls == StartTls::IfOffered,
            ..TlsDialogue::new(Talk::Mail(backend.into()))
        }
    }

    /// Stands for a doveadm command. `has_tls`: the port has TLS from the first byte, and needs no STARTTLS.
    pub fn of_doveadm(has_tls: bool) -> TlsDialogue {
        TlsDialogue::new(Talk::Doveadm(DoveadmStartTls::new(has_tls)))
    }

    /// Only makes the handshake, at a port with TLS from the first byte.
    pub fn of_handshake() -> TlsDialogue {
        TlsDialogue::new(Talk::Nothing)
    }

    fn new(talk: Talk) -> TlsDialogue {
        TlsDialogue {
            talk,
            tolerates_rejection: false,
            is_handshaking: false,
        }
    }

    /// Whether the server has agreed on STARTTLS and not completed it. A close or a timeout is then a failure of TLS.
    pub fn is_handshaking(&self) -> bool {
        self.is_handshaking
    }

    fn advance(&mut self, bytes: &[u8]) -> Result<Progress<()>, DialogueError> {
        let backend = match &mut self.talk {
            Talk::Mail(backend) => backend,
            Talk::Doveadm(doveadm) => return doveadm.receive(bytes),
            Talk::Nothing => return Ok(Progress::Done(())),
        };
        backend.input.push(bytes);
        while let Some(step) = backend.next_step()? {
            match step {
                Step::StartTls => return Ok(Progress::StartTls),
                Step::Ready => {
                    backend.log_out();
                    return Ok(Progress::Done(()));
                }
                Step::Listed | Step::Line(_) => {}
            }
        }
        Ok(Progress::Pending)
    }
}

impl Inquiry for &mut TlsDialogue {
    type Answer = ();

    fn receive(&mut self, bytes: &[u8]) -> Result<Progress<()>, DialogueError> {
        let progress = match self.advance(bytes) {
            Err(DialogueError::Response {
                awaited: Awaited::StartTls,
                ..
            }) if self.tolerates_rejection => Progress::Done(()),
            result => result?,
        };
        self.is_handshaking = progress == Progress::StartTls;
        Ok(progress)
    }

    fn dialogue(&mut self) -> Option<&mut BackendDialogue> {
        match &mut self.talk {
            Talk::Mail(backend) => Some(backend),
            Talk::Doveadm(_) | Talk::Nothing => None,
        }
    }

    fn secured(&mut self) {
        if !std::mem::take(&mut self.is_handshaking) {
            return;
        }
        match &mut self.talk {
            Talk::Mail(backend) => backend.secured(),
            talk => *talk = Talk::Nothing,
        }
    }

    fn take_output(&mut self) -> Secret {
        match &mut self.talk {
            Talk::Mail(backend) => std::mem::take(&mut backend.output),
            Talk::Doveadm(doveadm) => doveadm.take_output(),
            Talk::Nothing => Secret::default(),
        }
    }
}
