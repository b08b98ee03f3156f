//! One connection to a backend, for one command.

use std::time::Duration;

use super::frames::{AnswerReader, BadStatus, Channel, FrameReader, UnknownChannel};
use super::handshake::BackendLogin;
use super::output::ClientOutput;
use crate::routed::{Context, Peer, Target, UpstreamId};

/// The timeout from the dial to the end of the login, as for mail clients. The command itself has no limit: it may be
/// silent for hours.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The backend's output cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum OutputError {
    #[error(transparent)]
    Frame(#[from] UnknownChannel),
    #[error(transparent)]
    Status(#[from] BadStatus),
}

#[derive(Debug)]
pub(super) enum CallStage {
    /// The login at the backend is under way, with its deadline.
    LoggingIn(BackendLogin, Duration),
    /// The backend is asked only whether it knows the user, until this time at most.
    LookingUp(AnswerReader, Duration),
    /// The backend has the command's line.
    Answering(AnswerReader),
    /// Behind the status of `dsync-server`, until the backend closes.
    Dsync,
}

#[derive(Debug)]
pub(super) struct Call {
    pub id: UpstreamId,
    pub target: Target,
    pub stage: CallStage,
    /// The client has been sent values. The last may be cut.
    pub has_values: bool,
    frames: FrameReader,
}

impl Call {
    /// `attempt`: how many passwords the backend has rejected.
    pub fn new(id: UpstreamId, target: Target, attempt: usize, now: Duration) -> Call {
        let mut login = BackendLogin::new(target.starttls, target.tag.clone());
        login.attempt = attempt;
        Call {
            id,
            target,
            stage: CallStage::LoggingIn(login, now + LOGIN_TIMEOUT),
            has_values: false,
            frames: FrameReader::default(),
        }
    }

    pub fn peer(&self) -> Peer {
        Peer::Upstream(self.id)
    }

    /// Whether the backend may have read the command.
    pub fn has_command(&self) -> bool {
        matches!(self.stage, CallStage::Answering(_) | CallStage::Dsync)
    }

    /// Passes values and log lines on. Returns the status that ends the command; what follows it is dropped.
    pub fn relay(
        &mut self,
        mut bytes: &[u8],
        is_dsync: bool,
        client: &mut ClientOutput,
        context: &mut Context,
    ) -> Result<Option<Vec<u8>>, OutputError> {
        while let Some((channel, data)) = self.frames.next(&mut bytes)? {
            if let CallStage::LookingUp(answer, _) = &mut self.stage {
                if channel == Channel::Answers
                    && let Some((status, _)) = answer.read(data)?.end
                {
                    return Ok(Some(status));
                }
                continue;
            }
            let (Channel::Answers, CallStage::Answering(answer)) = (channel, &mut self.stage)
            else {
                client.send(channel, data, context);
                continue;
            };
            let piece = answer.read(data)?;
            self.has_values |= !piece.values.is_empty();
            client.send(channel, piece.values, context);
            match piece.end {
                Some((status, behind)) if is_dsync && status == b"+" => {
                    client.send(channel, &[b"\n+\n", behind].concat(), context);
                    self.has_values = true;
                    self.stage = CallStage::Dsync;
                }
                Some((status, _)) => return Ok(Some(status)),
                None => {}
            }
        }
        Ok(None)
    }
}
