//! What a backend has made of a recipient: its answer, or why there is none.

use std::time::Duration;

use crate::backend_dialogue::DialogueError;
use crate::routed::{FailureSource, HoldId, UpstreamFailure};
use crate::text::shown;

/// The codes with which a backend also answers a malformed address or parameter.
const SYNTAX_ERRORS: [&[u8]; 2] = [b"500", b"555"];
/// How Dovecot's text ends at `lmtp_user_concurrency_limit`. Its code is that of an internal error.
const USER_CONCURRENCY: &[u8] = b"Too many concurrent deliveries for user";

/// Why a backend gives no more answers.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Upstream(#[from] UpstreamFailure),
    #[error("connection closed by the backend")]
    Closed,
    #[error("no response within {} s; see lmtp_backend_timeout", .0.as_secs())]
    Timeout(Duration),
    #[error("the backend offers no STARTTLS, which is required; see mail_backends_without_tls")]
    NoTls,
    #[error("unexpected response: {0}")]
    Protocol(String),
    #[error("the backend has no SMTPUTF8, which the address needs")]
    NoUtf8,
    #[error(transparent)]
    Spool(#[from] crate::routed::SpoolError),
    #[error("the client has gone")]
    ClientLost,
    #[error("the process is shutting down")]
    Stopped,
}

impl Failure {
    /// The source of the failure. `None`: the backend or the user's place has caused it.
    pub fn source(&self) -> Option<FailureSource> {
        match self {
            Failure::NoUtf8 | Failure::ClientLost => Some(FailureSource::Request),
            Failure::Spool(_) => Some(FailureSource::Spool),
            Failure::NoTls => Some(FailureSource::Tls),
            _ => None,
        }
    }

    /// Whether an established connection has broken, so that another one might succeed.
    pub fn is_of_connection(&self) -> bool {
        matches!(
            self,
            Failure::Upstream(UpstreamFailure::Lost(_)) | Failure::Closed | Failure::Protocol(_)
        )
    }

    /// The failure's text for the client, which must not see addresses and settings.
    pub fn word(&self) -> &'static str {
        match self {
            Failure::Upstream(UpstreamFailure::Busy | UpstreamFailure::Hung) => "backend busy",
            Failure::Upstream(UpstreamFailure::Connect(_)) | Failure::NoTls => "connect",
            Failure::Upstream(UpstreamFailure::Lost(_)) | Failure::Closed => "connection lost",
            Failure::Upstream(UpstreamFailure::Aborted(_)) | Failure::ClientLost => "aborted",
            Failure::Timeout(_) => "timed out",
            Failure::Protocol(_) => "bad reply",
            Failure::NoUtf8 => "no SMTPUTF8",
            Failure::Spool(_) => "spool",
            Failure::Stopped => "shutting down",
        }
    }
}

impl From<DialogueError> for Failure {
    fn from(error: DialogueError) -> Failure {
        match error {
            DialogueError::NoTls => Failure::NoTls,
            error => Failure::Protocol(error.to_string()),
        }
    }
}

/// A whole reply of a backend.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub code: [u8; 3],
    /// The enhanced status code. Empty: the answer has none.
    pub enhanced: Vec<u8>,
    /// The text of all lines of the answer, without control characters.
    pub text: Vec<u8>,
}

impl Answer {
    pub fn is_positive(&self) -> bool {
        self.code[0] == b'2'
    }

    /// Who has caused a deferral or a syntax error. `None`: the answer is neither.
    ///
    /// Dovecot says 4.2.2 for a quota, also for that of the file system, and 4.2.0 or 4.3.0 for a full disk.
    pub fn source(&self) -> Option<FailureSource> {
        Some(match &self.enhanced[..] {
            _ if SYNTAX_ERRORS.contains(&&self.code[..]) => FailureSource::Request,
            _ if self.code[0] != b'4' => return None,
            // The mailbox is disabled or full, or the message is too large for it (RFC 3463).
            b"4.2.1" | b"4.2.2" | b"4.2.3" => FailureSource::Mailbox,
            _ if self.text.ends_with(USER_CONCURRENCY) => FailureSource::Mailbox,
            // An address, the number of recipients, or the content.
            [b'4', b'.', b'1' | b'5' | b'6', b'.', ..] => FailureSource::Request,
            _ => FailureSource::Backend,
        })
    }

    pub fn shown(&self) -> String {
        let parts = [&self.code[..], &self.enhanced, &self.text];
        let parts: Vec<_> = parts.into_iter().filter(|it| !it.is_empty()).collect();
        shown(&parts.join(&b' '))
    }
}

/// What a backend has made of a recipient.
#[derive(Debug)]
pub(super) enum Verdict {
    /// RCPT has succeeded.
    Accepted,
    /// The answer to the message, or a refusal before it.
    Answered(Answer),
    /// There will be no answer. True: the backend has had the whole message.
    Failed(Failure, bool),
    /// The backend has the whole message, and its time is over. Another verdict follows when it is done.
    Overdue(Failure),
}

/// What backends have said since their owner last looked.
pub(super) type Verdicts = Vec<(HoldId, Verdict)>;
