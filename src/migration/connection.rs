//! A blocking connection to a backend, which keeps the user's place while it waits.

use std::os::fd::AsFd;
use std::time::Duration;

use homing_core::Mono;
use homing_dial::backend::{DialPlan, Dialer, RunningInquiry, UpstreamError};
use homing_mail::backend_dialogue::Inquiry;
use homing_os::wake::Wake;
use homing_os::{clock, driver};
use homing_tls::TlsPeer;

use super::CopyError;
use super::backends::Caller;

/// The time between two renewals of the holds.
const RENEWAL: Duration = Duration::from_millis(100);
/// The timeout from the dial to the end of a login. A server may delay a rejection by 15 s.
const LOGIN_LIMIT: Duration = Duration::from_secs(45);

/// Why an answer has not come.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    /// The step must not go on.
    #[error(transparent)]
    Stopped(#[from] CopyError),
    #[error("{}", explain(.0))]
    Backend(#[from] UpstreamError),
}

fn explain(error: &UpstreamError) -> String {
    match error {
        UpstreamError::Connect(error) => format!("cannot connect: {error}"),
        UpstreamError::TimedOut => "the exchange has not ended within the time limit".to_owned(),
        UpstreamError::Tls(error) => error.explain(TlsPeer::Backend),
        other => other.to_string(),
    }
}

/// One connection, with the dialogue `T`.
pub(super) struct Connection<'c, T> {
    caller: &'c Caller<'c>,
    running: RunningInquiry<T>,
    /// Epoll needs no locked memory, which the serving threads may be short of.
    io: driver::Any,
    _wake: Wake,
    next_renewal: Mono,
}

impl<'c, T: Inquiry> Connection<'c, T> {
    /// Dials, and waits for the first answer of the dialogue, which is that to its login.
    pub fn open(
        caller: &'c Caller<'c>,
        dialogue: T,
        dialer: Dialer<'_>,
        plan: DialPlan,
    ) -> Result<(Connection<'c, T>, T::Answer), ConnectionError> {
        caller.check()?;
        let wake = Wake::new().map_err(UpstreamError::Connect)?;
        let mut io = driver::by_epoll(wake.as_fd()).map_err(UpstreamError::Connect)?;
        let deadline = caller.deadline().min(clock::mono() + LOGIN_LIMIT);
        let running = RunningInquiry::start(dialogue, dialer, plan, deadline, 0, &mut *io);
        let mut connection = Connection {
            caller,
            running: running.map_err(UpstreamError::Connect)?,
            io,
            _wake: wake,
            next_renewal: clock::mono() + RENEWAL,
        };
        let answer = connection.wait(&mut || {})?;
        connection.running.deadline = caller.deadline();
        Ok((connection, answer))
    }

    /// The dialogue, which takes the next command.
    pub fn dialogue(&mut self) -> &mut T {
        &mut self.running.inquiry
    }

    /// Sends the command that the dialogue was given. `meanwhile` is called ten times a second.
    pub fn exchange(&mut self, meanwhile: &mut dyn FnMut()) -> Result<T::Answer, ConnectionError> {
        self.caller.check()?;
        self.running.resume(&mut *self.io);
        self.wait(meanwhile)
    }

    fn wait(&mut self, meanwhile: &mut dyn FnMut()) -> Result<T::Answer, ConnectionError> {
        while clock::mono() < self.running.deadline {
            while let Some(event) = self.io.next() {
                if let Some(answer) = self.running.handle(event, &mut *self.io) {
                    self.caller.check()?;
                    return Ok(answer?);
                }
            }
            if clock::mono() >= self.next_renewal {
                self.caller.check()?;
                meanwhile();
                self.next_renewal = clock::mono() + RENEWAL;
            }
            self.io.wait(RENEWAL).map_err(UpstreamError::Connect)?;
        }
        Err(UpstreamError::TimedOut.into())
    }
}
