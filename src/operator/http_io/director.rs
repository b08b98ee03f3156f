//! The conversation with the director, in the words of the admin protocol (docs/protocol/admin.md), by a
//! connection inside the process.

use std::fmt::Display;
use std::io;
use std::os::unix::net::UnixStream as StdStream;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use crate::admin_io::admin_thread::Message;
use homing_api::http::problem::{Fault, Problem};
use homing_api::operator::{Answer, Conversation};
use homing_net::mailbox::Mailbox;
use homing_wire::admin::{Command, GREETING, MAX_LINE, Reply};

/// Conversations at a time; more wait.
const SESSIONS_MAX: usize = 32;
/// How long a place among them is waited for.
const PLACE_LIMIT: Duration = Duration::from_secs(5);
/// A command may wait 30 s to run and 30 s more for its OK (docs/protocol/admin.md, waiting).
const REPLY_LIMIT: Duration = Duration::from_secs(70);
/// How long a flush or a gentle order may take until the answer is that it is under way.
const LONG_LIMIT: Duration = Duration::from_secs(10);
/// Longest row.
const MAX_ROW: u64 = 8192;

/// How the director is reached.
pub(super) struct Line {
    admin: Arc<Mailbox<Message>>,
    places: Arc<Semaphore>,
}

/// One conversation.
pub(super) struct Session {
    stream: BufReader<UnixStream>,
    _place: OwnedSemaphorePermit,
}

fn broken(error: &io::Error) -> Problem {
    Problem::director(format!("the director cannot be asked: {error}"))
}

impl Line {
    pub(super) fn new(admin: Arc<Mailbox<Message>>) -> Line {
        Line {
            admin,
            places: Arc::new(Semaphore::new(SESSIONS_MAX)),
        }
    }

    /// Begins a conversation on behalf of somebody.
    pub(super) async fn open(&self, whom: &str) -> Result<Session, Problem> {
        let place = timeout(PLACE_LIMIT, Arc::clone(&self.places).acquire_owned()).await;
        let Ok(Ok(place)) = place else {
            let what = format!("{SESSIONS_MAX} orders are under way already; try again in a while");
            return Err(Problem::new(503, Fault::State, what));
        };
        let stream = self.connect(whom).map_err(|error| broken(&error))?;
        let mut session = Session {
            stream: BufReader::new(stream),
            _place: place,
        };
        session.send(GREETING).await?;
        let greeting = session.line_within(REPLY_LIMIT).await?;
        greeting
            .ok_or_else(|| Problem::new(504, Fault::Director, "the director does not answer"))?;
        Ok(session)
    }

    fn connect(&self, whom: &str) -> io::Result<UnixStream> {
        let (ours, theirs) = StdStream::pair()?;
        ours.set_nonblocking(true)?;
        theirs.set_nonblocking(true)?;
        let stream = UnixStream::from_std(ours)?;
        self.admin
            .send(Message::Join(theirs.into(), whom.to_owned()));
        Ok(stream)
    }
}

impl Conversation for Session {
    type Fault = Problem;
    /// Clients hang up after some seconds, and an order that was not given by then never is.
    const COUNTS_BEFORE: u32 = 1;
    /// A quarter of all that there may be.
    const RESTORES_BY: usize = SESSIONS_MAX / 4;

    async fn say(&mut self, command: &Command<'_>) -> Result<(), Problem> {
        let mut line = Vec::new();
        command.write(&mut line);
        if line.len() > MAX_LINE {
            let what = format!(
                "a name is too long: the order would have {} bytes",
                line.len()
            );
            return Err(Problem::new(422, Fault::Client, what));
        }
        self.send(&line).await
    }

    async fn reply(&mut self, command: &Command<'_>) -> Result<Vec<u8>, Problem> {
        self.line_within(REPLY_LIMIT).await?.ok_or_else(|| {
            let what = format!("{} was not answered in time", command.word());
            Problem::new(504, Fault::Director, what)
        })
    }

    async fn long_order(
        &mut self,
        order: Command<'_>,
        gentle: Option<u32>,
    ) -> Result<Answer, Problem> {
        let is_flush = matches!(
            order,
            Command::HostFlush(_) | Command::HostResetUsers { .. }
        );
        let order = order.gently(gentle);
        if !is_flush && gentle.is_none() {
            return Ok(Answer::of(&self.ask(&order).await?));
        }
        self.say(&order).await?;
        let line = self.line_within(LONG_LIMIT).await?;
        Ok(line.map_or(Answer::UnderWay, |line| Answer::of(&line)))
    }

    async fn is_homing(&mut self) -> Result<bool, Problem> {
        Ok(true)
    }

    async fn pause(&mut self, time: Duration) {
        sleep(time).await;
    }

    fn unexpected(&self, what: &dyn Display) -> Problem {
        Problem::director(what.to_string())
    }
}

impl Session {
    async fn send(&mut self, bytes: &[u8]) -> Result<(), Problem> {
        let sent = self.stream.get_mut().write_all(bytes).await;
        sent.map_err(|error| broken(&error))
    }

    /// The next line without its end; `None`: it has not come by then.
    async fn line_within(&mut self, limit: Duration) -> Result<Option<Vec<u8>>, Problem> {
        let mut line = Vec::new();
        let mut stream = (&mut self.stream).take(MAX_ROW);
        let Ok(read) = timeout(limit, stream.read_until(b'\n', &mut line)).await else {
            return Ok(None);
        };
        read.map_err(|error| broken(&error))?;
        match line.pop() {
            Some(b'\n') => Ok(Some(line)),
            _ => Err(Problem::new(
                503,
                Fault::Director,
                "the director hung up: it ends, or does not take the order; its log says why",
            )),
        }
    }
}

/// Whether the director did what it was told, or does it. `what`: what the order was about.
pub(super) fn judge(reply: &Answer, what: &str) -> Result<StatusCode, Problem> {
    match reply {
        Answer::Known(Reply::Ok) => Ok(StatusCode::OK),
        Answer::UnderWay => Ok(StatusCode::ACCEPTED),
        Answer::Known(reply) => Err(Problem::of_reply(*reply, what)),
        Answer::Other(said) => Err(Problem::new(409, Fault::State, format!("{what}: {said}"))),
    }
}
