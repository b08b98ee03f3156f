//! A conversation with a proxy (docs/protocol/admin.md).

use std::fmt::Display;
use std::time::Duration;

use crate::released;
use crate::requests::{ApiError, TypedRequest};
use crate::response::{Response, Row};
use homing_wire::admin::{Command, Fact, Host, TextArg, User};

/// A connection to a proxy that has greeted. It may wait by blocking: its futures are ready at once then.
pub trait Conversation: Send {
    /// Why the proxy cannot be asked, or does not answer.
    type Fault;
    /// How often sessions are counted before a command, while others count too. The command waits for that.
    const COUNTS_BEFORE: u32;
    /// Most connections by which a restore sends commands at a time.
    const RESTORES_BY: usize;

    /// Sends a command. Its reply must be read before the next one is said.
    fn say(&mut self, command: &Command) -> impl Future<Output = Result<(), Self::Fault>> + Send;

    /// The response to the command that was sent last.
    fn reply(
        &mut self,
        command: &Command,
    ) -> impl Future<Output = Result<Response, Self::Fault>> + Send;

    /// A command that may take long. `graceful`: it ends each session when nothing is under way in it, and all after this
    /// many seconds.
    fn long_command(
        &mut self,
        command: Command,
        graceful: Option<u32>,
    ) -> impl Future<Output = Result<Response, Self::Fault>> + Send;

    /// Whether the proxy is a Homing.
    fn is_homing(&mut self) -> impl Future<Output = Result<bool, Self::Fault>> + Send;

    /// Lets time pass.
    fn pause(&mut self, time: Duration) -> impl Future<Output = ()> + Send;

    /// The proxy said something that no proxy should.
    fn unexpected(&self, what: &dyn Display) -> Self::Fault;

    /// Something that people may want to know; the command goes on.
    fn remark(&mut self, _text: &str) {}

    /// Sends a command and waits for its response.
    fn ask(
        &mut self,
        command: &Command,
    ) -> impl Future<Output = Result<Response, Self::Fault>> + Send {
        async {
            self.say(command).await?;
            self.reply(command).await
        }
    }

    /// A typed request, to a proxy that is known to read them. The inner error is the handler's.
    fn typed<R: TypedRequest>(
        &mut self,
        request: R,
    ) -> impl Future<Output = Result<Result<R::Reply, ApiError>, Self::Fault>> + Send {
        let command = request.into().generic_command();
        async move {
            match released::result(self.ask(&command).await?) {
                Ok(reply) => serde_json::from_value(reply)
                    .map(Ok)
                    .map_err(|error| self.unexpected(&error)),
                Err(error) => Ok(Err(error)),
            }
        }
    }

    /// One command that has a list of rows.
    fn rows<T: Row>(
        &mut self,
        command: &Command,
    ) -> impl Future<Output = Result<Vec<T>, Self::Fault>> + Send {
        async { T::list_of(self.ask(command).await?).map_err(|error| self.unexpected(&error)) }
    }

    /// What Homing adds to the lookup of a user; Dovecot adds nothing. Those of user hash 0 name the commands that
    /// the proxy knows (docs/protocol/admin.md, questions to homing only).
    fn facts(&mut self, user: User) -> impl Future<Output = Result<Vec<Fact>, Self::Fault>> + Send {
        async {
            let (tag, why) = (TextArg::default(), true);
            match self.ask(&Command::UserLookup { user, tag, why }).await? {
                Response::Lookup(_, facts) => Ok(facts),
                _ => Ok(Vec::new()),
            }
        }
    }

    /// The backends.
    fn hosts(&mut self) -> impl Future<Output = Result<Vec<Host>, Self::Fault>> + Send {
        self.rows(&Command::HostList)
    }
}
