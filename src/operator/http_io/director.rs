//! How HTTP reaches the admin thread: commands and responses travel as values.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use crate::admin_io::SessionWatch;
use crate::admin_io::admin_thread::{AdminHandle, LocalCall};
use homing_api::http::problem::{Fault, Problem};
use homing_api::operator::{Answer, Conversation};
use homing_api::requests::ApiRequest;
use homing_api::session::log_words;
use homing_api::{Response, Work, released};
use homing_wire::admin::{Command, MAX_LINE, Reply};

/// Conversations at a time; more wait.
const SESSIONS_MAX: usize = 32;
/// How long a place among them is waited for.
const PLACE_LIMIT: Duration = Duration::from_secs(5);
/// A command may wait 30 s to run and 30 s more for its OK (docs/protocol/admin.md, waiting).
const REPLY_LIMIT: Duration = Duration::from_secs(70);
/// How long a flush or a gentle order may take until the answer is that it is under way.
const LONG_LIMIT: Duration = Duration::from_secs(10);
/// A NUL as admin lines escape it. Directors cut a name there, so it would mean another user.
const ESCAPED_NUL: &[u8] = b"\x010";

/// The admin thread, and the limit on conversations with it.
pub(super) struct AdminLink {
    admin: AdminHandle,
    places: Arc<Semaphore>,
}

/// The commands of one HTTP request, one at a time.
pub(super) struct AdminCalls {
    admin: AdminHandle,
    /// Who has sent the request, for the log.
    operator: String,
    watch: SessionWatch,
    pending: Option<oneshot::Receiver<(Response, SessionWatch)>>,
    _place: OwnedSemaphorePermit,
}

impl AdminLink {
    pub(super) fn new(admin: AdminHandle) -> AdminLink {
        let places = Arc::new(Semaphore::new(SESSIONS_MAX));
        AdminLink { admin, places }
    }

    /// Begins a conversation on behalf of an operator.
    pub(super) async fn open(&self, operator: &str) -> Result<AdminCalls, Problem> {
        let place = timeout(PLACE_LIMIT, Arc::clone(&self.places).acquire_owned()).await;
        let Ok(Ok(place)) = place else {
            let what = format!("{SESSIONS_MAX} orders are under way already; try again in a while");
            return Err(Problem::new(503, Fault::State, what));
        };
        Ok(AdminCalls {
            admin: self.admin.clone(),
            operator: operator.to_owned(),
            watch: SessionWatch::default(),
            pending: None,
            _place: place,
        })
    }
}

impl Conversation for AdminCalls {
    type Fault = Problem;
    /// Clients hang up after some seconds, and an order that was not given by then never is.
    const COUNTS_BEFORE: u32 = 1;
    /// A quarter of all that there may be.
    const RESTORES_BY: usize = SESSIONS_MAX / 4;

    async fn say(&mut self, command: &Command<'_>) -> Result<(), Problem> {
        let work = Work::of(command.clone(), &self.admin.context());
        self.send(
            work.ok_or_else(|| Problem::bad("user hash 0 belongs to nobody"))?,
            command,
        )
    }

    async fn reply(&mut self, command: &Command<'_>) -> Result<Response, Problem> {
        self.response_within(REPLY_LIMIT).await?.ok_or_else(|| {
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
            return Ok(self.ask(&order).await?.into());
        }
        self.say(&order).await?;
        let response = self.response_within(LONG_LIMIT).await?;
        Ok(response.map_or(Answer::UnderWay, Answer::from))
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

impl AdminCalls {
    /// Has the handler of a typed request carry it out.
    pub(super) async fn request(
        &mut self,
        request: ApiRequest,
    ) -> Result<serde_json::Value, Problem> {
        let command = request
            .released_command()
            .unwrap_or_else(|| request.generic_command());
        self.send(Work::Request(request.clone()), &command)?;
        Ok(released::result(self.reply(&command).await?)?)
    }

    /// `command` is what the log shows. Its line has the limits of the admin socket, since the ring passes it on.
    fn send(&mut self, work: Work, command: &Command<'_>) -> Result<(), Problem> {
        let mut line = Vec::new();
        command.write(&mut line);
        if line.len() > MAX_LINE {
            let what = format!(
                "a name is too long: the order would have {} bytes",
                line.len()
            );
            return Err(Problem::new(422, Fault::Client, what));
        }
        if line.windows(2).any(|pair| pair == ESCAPED_NUL) {
            return Err(Problem::bad("a name or a text has a NUL byte"));
        }
        line.pop();
        let (respond_to, pending) = oneshot::channel();
        let call = LocalCall {
            operator: self.operator.clone(),
            words: log_words(&line),
            watch: std::mem::take(&mut self.watch),
            respond_to,
        };
        self.admin.call(work, call);
        self.pending = Some(pending);
        Ok(())
    }

    /// `None`: the response has not come in time, and the command goes on.
    async fn response_within(&mut self, limit: Duration) -> Result<Option<Response>, Problem> {
        let pending = self.pending.take();
        let pending = pending.ok_or_else(|| Problem::director("no command is under way"))?;
        let Ok(received) = timeout(limit, pending).await else {
            return Ok(None);
        };
        let ended = "the director hung up: it ends, or does not take the order; its log says why";
        let (response, watch) = received.map_err(|_| Problem::new(503, Fault::Director, ended))?;
        self.watch = watch;
        Ok(Some(response))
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
