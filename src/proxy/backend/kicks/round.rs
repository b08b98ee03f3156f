//! One connection to a backend's doveadm port: a `who`, and the kicks that follow from it.

use std::io;
use std::time::Duration;

use homing_core::Mono;
use homing_mail::doveadm::{DoveadmClient, DoveadmError, DoveadmReply};
use homing_os::clock::{self, nanos};
use homing_os::driver::{Driver, Event};
use homing_os::tcp;
use homing_tls::TlsPeer;

use super::access::DoveadmAccess;
use super::places::Places;
use super::queue::KickQueue;
use homing_dial::backend::{RunningInquiry, UpstreamError};

/// The timeout from the dial to the end of the list. Dovecot lists 100,000 users in about a second.
pub(super) const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// No kick begins later than this after the list, and none is awaited for longer. Users who leave meanwhile need a new
/// list, and Dovecot 2.4 waits for a stuck process that serves several sessions.
const KICK_TIME: Duration = Duration::from_secs(1);

/// Why a round has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RoundError {
    #[error("cannot connect: {0}")]
    Connect(#[from] io::Error),
    #[error("no response within {} s", LIST_TIMEOUT.as_secs())]
    Silent,
    #[error("it has closed the connection; doveadm_allowed_commands must allow who and kick")]
    Closed,
    #[error("{0}")]
    Connection(String),
    #[error(transparent)]
    Doveadm(#[from] DoveadmError),
}

impl RoundError {
    /// Whether the next round is likely to take its whole time too.
    pub fn is_silence(&self) -> bool {
        match self {
            RoundError::Connect(error) => crate::backend::unreachable::is_silence(error),
            other => matches!(other, RoundError::Silent),
        }
    }
}

impl From<UpstreamError> for RoundError {
    fn from(error: UpstreamError) -> RoundError {
        match error {
            UpstreamError::Connect(error) => RoundError::Connect(error),
            UpstreamError::Closed => RoundError::Closed,
            UpstreamError::Tls(error) => RoundError::Connection(error.explain(TlsPeer::Backend)),
            other => RoundError::Connection(other.to_string()),
        }
    }
}

/// A round that is under way.
pub(super) struct Round {
    running: RunningInquiry<DoveadmClient>,
    began: Mono,
    /// No kick begins after this time.
    kicks_until: Mono,
}

impl Round {
    /// Connects to the backend. The events of `token` belong to [`Round::handle`]. `attempt`: see
    /// [`DoveadmClient::at_attempt`].
    pub fn start(
        access: &DoveadmAccess,
        attempt: usize,
        places: &Places<'_>,
        token: u32,
        io: &mut dyn Driver,
        now: Mono,
    ) -> Result<Round, RoundError> {
        let dial = access.dial(places.backend, places.tag, &places.snapshot)?;
        let deadline = now.after(nanos(LIST_TIMEOUT));
        Ok(Round {
            running: RunningInquiry::start(
                dial.client.at_attempt(attempt),
                dial.dialer,
                dial.plan,
                deadline,
                token,
                io,
            )?,
            began: now,
            kicks_until: now,
        })
    }

    /// When the round's owner must end it, with [`Round::overdue_result`].
    pub fn deadline(&self) -> Mono {
        self.running.deadline
    }

    /// Takes an event of its socket. `None`: the round goes on.
    pub fn handle(
        &mut self,
        event: Event,
        queue: &mut KickQueue,
        places: &Places<'_>,
        io: &mut dyn Driver,
    ) -> Option<Result<(), RoundError>> {
        match self.running.handle(event, io)? {
            Err(error) => return Some(Err(error.into())),
            Ok(Err(error)) => return Some(Err(error.into())),
            Ok(Ok(DoveadmReply::Kicked | DoveadmReply::LoggedIn | DoveadmReply::Answer(_))) => {}
            Ok(Ok(DoveadmReply::Users(list))) => {
                queue.listed(&list, self.began, places, clock::mono());
                // A long list has taken its time.
                self.kicks_until = clock::mono().after(nanos(KICK_TIME));
            }
        }
        let now = clock::mono();
        let has_time = now < self.kicks_until;
        let Some(user) = has_time.then(|| queue.next_kick(places, now)).flatten() else {
            return Some(Ok(()));
        };
        self.running.inquiry.kick(&user);
        self.running.deadline = now.after(nanos(KICK_TIME));
        self.running.resume(io);
        None
    }

    /// The result at the deadline. A kick without an answer is no failure: the next list shows its effect.
    pub fn overdue_result(&self) -> Result<(), RoundError> {
        match self.running.inquiry.is_kicking() {
            true => Ok(()),
            false => Err(RoundError::Silent),
        }
    }

    /// Closes the connection, at any point of the round.
    pub fn close(self, io: &mut dyn Driver) {
        // A reset takes back a kick that the kernel could still deliver when the user lives there again.
        if self.running.inquiry.is_kicking() {
            tcp::abort(io.fd(self.running.upstream.sock));
        }
        io.close(self.running.upstream.sock);
    }
}
