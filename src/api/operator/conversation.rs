//! How the steps of an operation reach their handlers.

use std::fmt::Display;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::restore::RestoredStep;
use crate::features::Features;
use crate::plan::{Census, ListTooLarge};
use crate::request_line;
use crate::requests::{ApiError, TypedRequest};
use crate::response::{Response, Row};
use homing_core::Mono;
use homing_wire::admin::{Command, Host, UserRow};

/// The way to a proxy's handlers, from inside its process or over a socket. An implementation may wait by blocking.
pub trait Conversation: Send {
    /// Why the proxy cannot be asked, or does not answer.
    type Fault: Send;
    /// How often sessions are counted before a command, while others count too. The command waits for that.
    const COUNTS_BEFORE: u32 = 12;
    /// Most commands for [`Conversation::ask_batch`].
    const MAX_BATCH: usize = 32;
    /// Most commands of a batch for a range of backends. Each batch rebuilds the hash ring, at a cost for every backend.
    const MAX_RANGE_BATCH: usize = Self::MAX_BATCH;

    /// Sends a command and waits for its response.
    fn ask(
        &mut self,
        command: &Command,
    ) -> impl Future<Output = Result<Response, Self::Fault>> + Send;

    /// Sends independent commands at once, so that the ring agrees on them in one round. The responses have their
    /// order. The commands must be idempotent: a batch that an upgrade interrupts is sent again.
    fn ask_batch(
        &mut self,
        commands: &[Command],
    ) -> impl Future<Output = Result<Vec<Response>, Self::Fault>> + Send;

    /// The size of a batch at this proxy: `most`, but Dovecot's director takes one command at a time.
    fn batch_size(&mut self, most: usize) -> Result<usize, Self::Fault> {
        let is_homing = self.features()?.is_homing;
        Ok(if is_homing { most } else { 1 })
    }

    /// What the proxy may be asked. A proxy hangs up on a command that it does not know.
    fn features(&mut self) -> Result<Features, Self::Fault>;

    /// The time, for a deadline that ends the operation. A resumed operation repeats its steps at once, so no other
    /// decision may depend on the time.
    fn now(&self) -> Mono;

    /// Lets time pass.
    fn pause(&mut self, time: Duration) -> impl Future<Output = ()> + Send;

    /// The fault for a response that no proxy should give.
    fn unexpected(&self, what: &dyn Display) -> Self::Fault;

    /// Tells the operator something that does not end the operation.
    fn remark(&mut self, _text: &str) {}

    /// Tells the client of a change of a batch at once, since the operation may be interrupted.
    fn restored(&mut self, _step: &RestoredStep) -> Result<(), Self::Fault> {
        Ok(())
    }

    /// Sets what the operator must know if the operation fails from here on, even by the end of the daemon.
    fn caveat(&mut self, _text: Option<String>) {}

    /// A typed request, to a Homing. The inner error is the handler's.
    fn typed<R: TypedRequest>(
        &mut self,
        request: R,
    ) -> impl Future<Output = Result<Result<R::Reply, ApiError>, Self::Fault>> + Send {
        let command = request.into().command();
        async move {
            request_line::typed(self.ask(&command).await?).map_err(|error| self.unexpected(&error))
        }
    }

    /// One command that has a list of rows.
    fn rows<T: Row>(
        &mut self,
        command: &Command,
    ) -> impl Future<Output = Result<Vec<T>, Self::Fault>> + Send {
        async { T::list_of(self.ask(command).await?).map_err(|error| self.unexpected(&error)) }
    }

    /// Counts the users for a plan. The daemon reads its table instead of a list, which may have millions of rows.
    fn census(
        &mut self,
        now: Vec<Host>,
        then: Vec<Host>,
    ) -> impl Future<Output = Result<Result<Census, ListTooLarge>, Self::Fault>> + Send {
        async {
            let users = self.rows::<UserRow>(&Command::UserList(None)).await?;
            Ok(Census::take(now, then, |count| {
                users.iter().for_each(|user| count(user.backend, user.hash));
            }))
        }
    }

    /// The backends.
    fn hosts(&mut self) -> impl Future<Output = Result<Vec<Host>, Self::Fault>> + Send {
        self.rows(&Command::HostList)
    }
}

/// The result of steps whose [`Conversation`] waits by blocking.
///
/// # Panics
/// The conversation needs an executor.
pub fn block_on<T>(steps: impl Future<Output = T>) -> T {
    match pin!(steps).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("a blocking conversation is never pending"),
    }
}

/// For how many seconds the response to a command may wait for idle sessions. A drain is answered when it has begun.
pub fn graceful_wait(command: &Command) -> Option<u32> {
    match command {
        Command::Graceful { seconds, command }
            if !matches!(**command, Command::DrainBegin { .. }) =>
        {
            Some(*seconds)
        }
        _ => None,
    }
}
