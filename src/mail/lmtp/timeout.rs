//! How long a backend may take.

use std::time::Duration;

/// How long the client is kept waiting for an answer to its message by default. It gives up after 10 minutes (RFC 5321,
/// section 4.5.3.2.6), and then sends the message again, also for recipients whose answers wait behind the missing one.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(570);

/// The timeout of a backend. Once the backend has the whole message, a 451 does not stop it from saving that: each
/// further attempt of the client adds a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackendTimeout {
    /// The default of `lmtp_backend_timeout`. It applies to the envelope and to the transfer. Each answer to the message
    /// may take nearly as long as the client waits for it.
    Default(Duration),
    /// The settings or the passdb have it. It also applies to all answers to the message together.
    Configured(Duration),
}

impl BackendTimeout {
    /// The time for the envelope, and that for the transfer.
    pub(super) fn of_step(self) -> Duration {
        match self {
            BackendTimeout::Default(limit) | BackendTimeout::Configured(limit) => limit,
        }
    }

    /// The time for the next answer to the message, or for all answers if it is configured.
    pub(super) fn of_answer(self) -> Duration {
        match self {
            BackendTimeout::Default(_) => ANSWER_TIMEOUT,
            BackendTimeout::Configured(limit) => limit,
        }
    }

    /// Whether the time for an answer runs as the client's does: from the end of its message, or from the answer before.
    pub(super) fn follows_client(self) -> bool {
        matches!(self, BackendTimeout::Default(_))
    }
}
