//! A conversation with a director (docs/protocol/admin.md).

use std::fmt::Display;
use std::time::Duration;

use serde::Serialize;

use homing_wire::admin::read::{self, Host, Unexpected};
use homing_wire::admin::{Command, Reply};

/// Most rows of a list: more users than fit into the memory of a director.
const MAX_ROWS: usize = 100_000_000;

/// What a director says to an order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "Option<String>")]
pub enum Answer {
    /// A reply of the protocol.
    Known(Reply),
    /// Other words.
    Other(String),
    /// Nothing yet: the order goes on, and its end is not waited for.
    UnderWay,
}

impl Answer {
    /// It is done.
    pub const OK: Answer = Answer::Known(Reply::Ok);

    /// From a line.
    pub fn of(line: &[u8]) -> Answer {
        match read::reply(line) {
            Some(reply) => Answer::Known(reply),
            None => Answer::Other(String::from_utf8_lossy(line).into_owned()),
        }
    }

    /// The director's words.
    pub fn text(&self) -> &str {
        match self {
            Answer::Known(reply) => reply.text(),
            Answer::Other(text) => text,
            Answer::UnderWay => "under way",
        }
    }
}

impl From<Answer> for Option<String> {
    fn from(answer: Answer) -> Option<String> {
        (answer != Answer::UnderWay).then(|| answer.text().to_owned())
    }
}

/// A connection to a director that has greeted. It may wait by blocking: its futures are ready at once then.
pub trait Conversation: Send {
    /// Why the director cannot be asked, or does not answer.
    type Fault;
    /// How often sessions are counted before an order, while others count too. The order waits for that.
    const COUNTS_BEFORE: u32;
    /// Most connections by which a restore gives orders at a time.
    const RESTORES_BY: usize;

    /// Sends a command. Its reply must be read before the next one is said.
    fn say(
        &mut self,
        command: &Command<'_>,
    ) -> impl Future<Output = Result<(), Self::Fault>> + Send;

    /// The next line of what comes back for a command that was said.
    fn reply(
        &mut self,
        command: &Command<'_>,
    ) -> impl Future<Output = Result<Vec<u8>, Self::Fault>> + Send;

    /// An order that may take long. `gentle`: it ends each session when nothing is under way in it, and all after this
    /// many seconds.
    fn long_order(
        &mut self,
        order: Command<'_>,
        gentle: Option<u32>,
    ) -> impl Future<Output = Result<Answer, Self::Fault>> + Send;

    /// Whether the director is a Homing.
    fn is_homing(&mut self) -> impl Future<Output = Result<bool, Self::Fault>> + Send;

    /// Lets time pass.
    fn pause(&mut self, time: Duration) -> impl Future<Output = ()> + Send;

    /// The director said something that no director should.
    fn unexpected(&self, what: &dyn Display) -> Self::Fault;

    /// Something that people may want to know; the order goes on.
    fn remark(&mut self, _text: &str) {}

    /// One command, and the first line of what comes back.
    fn ask(
        &mut self,
        command: &Command<'_>,
    ) -> impl Future<Output = Result<Vec<u8>, Self::Fault>> + Send {
        async {
            self.say(command).await?;
            self.reply(command).await
        }
    }

    /// One command that has a list of rows.
    fn rows<T: Send>(
        &mut self,
        command: &Command<'_>,
        read: fn(&[u8]) -> Result<T, Unexpected>,
    ) -> impl Future<Output = Result<Vec<T>, Self::Fault>> + Send {
        async move {
            let mut line = self.ask(command).await?;
            let mut rows = Vec::new();
            while !line.is_empty() {
                if rows.len() == MAX_ROWS {
                    let what = format!("more than {MAX_ROWS} rows of {}", command.word());
                    return Err(self.unexpected(&what));
                }
                rows.push(read(&line).map_err(|error| self.unexpected(&error))?);
                line = self.reply(command).await?;
            }
            Ok(rows)
        }
    }

    /// The backends.
    fn hosts(&mut self) -> impl Future<Output = Result<Vec<Host>, Self::Fault>> + Send {
        self.rows(&Command::HostList, read::host)
    }
}
