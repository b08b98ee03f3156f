//! Who copies a user's mail: the new backend at the proxy's command, or the operator's command.

use std::time::Duration;

use super::copy_command::CopyCommand;
use super::link::{LinkError, ReconnectingClient};
use crate::operator::connection::client::Client;
use crate::operator::failure::Failure;
use crate::operator::tier;
use homing_api::requests::{ApiError, TypedRequest};
use homing_core::Mono;
use homing_os::clock;
use homing_wire::copy::{CopyStarted, CopyState, CopyStatus, CopyStep, ShowCopy, StartCopy};

/// Between two questions about a check or a listing.
const PAUSE: Duration = Duration::from_millis(20);

/// A copy that has begun.
pub(super) enum RunningCopy {
    AtProxy(ProxyCopy),
    Command {
        command: CopyCommand,
        /// When the command is killed.
        deadline: Mono,
    },
}

/// How a copy has ended.
pub(super) enum CopyEnd {
    Done(Box<CopyStatus>),
    /// This user must not be copied, for this reason.
    Refused(String),
    Failed(String),
    /// The proxy has restarted, which has ended the copy.
    Forgotten(String),
    /// Nobody knows whether the command has succeeded, or still runs.
    Lost(String),
}

/// How far a first pass is.
#[derive(Clone, Copy, Default)]
pub(super) struct MessageCount {
    pub copied: u64,
    /// The total number of messages; 0: not known.
    pub total: u64,
}

/// A step at the proxy.
pub(super) struct ProxyCopy {
    id: String,
    pub(super) step: CopyStep,
    /// Since when the proxy cannot be asked.
    silent_since: Option<Mono>,
    /// How long that may last, in nanoseconds.
    patience: u64,
    /// How far the step was at the last question.
    pub(super) count: MessageCount,
}

impl ProxyCopy {
    pub(super) fn start(
        request: StartCopy,
        patience: u64,
        link: &mut ReconnectingClient<'_>,
    ) -> Result<ProxyCopy, LinkError> {
        Ok(ProxyCopy {
            step: request.step,
            id: link.call(request)?.id,
            silent_since: None,
            patience,
            count: MessageCount::default(),
        })
    }

    /// How the copy has ended. `None`: it still runs. The proxy ends it at its time limit.
    pub(super) fn poll(&mut self, link: &mut ReconnectingClient<'_>) -> Option<CopyEnd> {
        let question = ShowCopy {
            id: self.id.clone(),
            cursor: None,
        };
        let status = match link.call(question) {
            Ok(status) => status,
            Err(LinkError::Refused(ApiError::NotFound(why))) => {
                return Some(CopyEnd::Forgotten(why));
            }
            Err(LinkError::Refused(error)) => return Some(CopyEnd::Failed(error.to_string())),
            Err(error) => {
                let now = clock::mono();
                let is_over = now.since(*self.silent_since.get_or_insert(now)) >= self.patience;
                return is_over.then(|| CopyEnd::Failed(error.to_string()));
            }
        };
        self.silent_since = None;
        self.count = MessageCount {
            copied: status.messages,
            total: status.total_messages,
        };
        match status.state {
            CopyState::Running => None,
            CopyState::Done => Some(CopyEnd::Done(Box::new(status))),
            CopyState::Refused => Some(CopyEnd::Refused(status.detail)),
            CopyState::Failed => Some(CopyEnd::Failed(status.detail)),
        }
    }
}

impl RunningCopy {
    /// How the copy has ended. `None`: it still runs.
    pub(super) fn poll(&mut self, link: &mut ReconnectingClient<'_>) -> Option<CopyEnd> {
        let (command, is_late) = match self {
            RunningCopy::AtProxy(copy) => return copy.poll(link),
            RunningCopy::Command { command, deadline } => (command, clock::mono() >= *deadline),
        };
        let Some(status) = command.status() else {
            if is_late {
                command.kill();
            }
            return None;
        };
        Some(match status {
            Ok(status) if status.success() => CopyEnd::Done(Box::default()),
            Ok(_) if is_late => {
                CopyEnd::Failed("the command was killed at --copy-timeout".to_owned())
            }
            Ok(status) => CopyEnd::Failed(format!("the command has failed ({status})")),
            Err(error) => CopyEnd::Lost(format!("the command is lost ({error})")),
        })
    }
}

/// Has the proxy do a check or a listing, and waits for all of its result. The proxy ends either at a time limit.
pub(super) fn finish_at_proxy(
    client: &mut Client,
    request: impl TypedRequest<Reply = CopyStarted>,
) -> Result<CopyStatus, Failure> {
    let id = tier::call(client, request)?.id;
    let (mut users, mut cursor) = (Vec::new(), None);
    loop {
        let mut status = client.call(ShowCopy {
            id: id.clone(),
            cursor,
        })??;
        users.append(&mut status.users);
        cursor = status.next.take();
        match (status.state, &cursor) {
            (CopyState::Running, _) => std::thread::sleep(PAUSE),
            (_, Some(_)) => {}
            (_, None) => return Ok(CopyStatus { users, ..status }),
        }
    }
}
