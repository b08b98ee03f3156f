//! How HTTP reaches the admin thread: commands and responses travel as values.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use super::call::{Caller, blocking};
use crate::DaemonHandles;
use crate::admin_io::SessionWatch;
use crate::admin_io::admin_thread::{AdminHandle, LocalCall, LocalRequest, Message};
use homing_api::command_line::operation_line;
use homing_api::features::Features;
use homing_api::http::problem::{Fault, Problem};
use homing_api::http::tokens::Role;
use homing_api::http::{Arguments, Document};
use homing_api::operator::conversation::{Conversation, graceful_wait};
use homing_api::plan::{Census, ListTooLarge};
use homing_api::requests::{AnyOperation, ApiRequest};
use homing_api::verdict::{ShowVerdict, Verdict};
use homing_api::{Response, request_line};
use homing_core::Mono;
use homing_os::{clock, random};
use homing_wire::admin::{Command, Host, MAX_LINE};
use homing_wire::audit::{Invocation, LoggedCommand};

/// Conversations at a time; more wait.
const SESSIONS_MAX: usize = 32;
/// Conversations at a time for `read` tokens. The rest of `SESSIONS_MAX` is kept for commands.
const READ_SESSIONS_MAX: usize = 24;
/// How long a place among them is waited for.
const PLACE_LIMIT: Duration = Duration::from_secs(5);
/// A command may wait 30 s to run and 30 s more for its OK (docs/protocol/admin.md, waiting).
const REPLY_LIMIT: Duration = Duration::from_secs(70);
/// How long a flush or a graceful command may take until the answer is that it is under way.
const LONG_LIMIT: Duration = Duration::from_secs(10);
/// How long a scrape or a list waits for a new verdict. A silent proxy would hold it up for seconds.
const VERDICT_LIMIT: Duration = Duration::from_millis(250);

/// The admin thread, and the limit on conversations with it.
pub(super) struct AdminLink {
    admin: AdminHandle,
    daemon: Arc<DaemonHandles>,
    places: Arc<Semaphore>,
    /// A `read` token needs one of these first.
    read_places: Arc<Semaphore>,
}

/// The commands of one HTTP request.
pub(super) struct AdminCalls {
    admin: AdminHandle,
    daemon: Arc<DaemonHandles>,
    caller: Caller,
    invocation: Option<Invocation>,
    watch: SessionWatch,
    pending: Option<oneshot::Receiver<(Response, SessionWatch)>>,
    _places: Vec<OwnedSemaphorePermit>,
}

impl AdminLink {
    pub(super) fn new(admin: AdminHandle, daemon: Arc<DaemonHandles>) -> AdminLink {
        AdminLink {
            admin,
            daemon,
            places: Arc::new(Semaphore::new(SESSIONS_MAX)),
            read_places: Arc::new(Semaphore::new(READ_SESSIONS_MAX)),
        }
    }

    /// Begins a conversation on behalf of an operator.
    pub(super) async fn open(&self, caller: &Caller) -> Result<AdminCalls, Problem> {
        let Ok(Ok(places)) = timeout(PLACE_LIMIT, self.take_places(caller.role)).await else {
            let what = "too many commands and queries are already in progress; try again later";
            return Err(Problem::new(503, Fault::State, what));
        };
        Ok(AdminCalls {
            admin: self.admin.clone(),
            daemon: Arc::clone(&self.daemon),
            caller: caller.clone(),
            invocation: None,
            watch: SessionWatch::default(),
            pending: None,
            _places: places,
        })
    }

    async fn take_places(&self, role: Role) -> Result<Vec<OwnedSemaphorePermit>, AcquireError> {
        let mut places = Vec::new();
        if role == Role::Read {
            places.push(Arc::clone(&self.read_places).acquire_owned().await?);
        }
        places.push(Arc::clone(&self.places).acquire_owned().await?);
        Ok(places)
    }
}

impl Conversation for AdminCalls {
    type Fault = Problem;
    /// Clients hang up after some seconds, and a command that was not sent by then never is.
    const COUNTS_BEFORE: u32 = 1;
    /// All conversations together stay far below the limit of commands that wait for the ring.
    const MAX_BATCH: usize = 8;

    async fn ask(&mut self, command: &Command) -> Result<Response, Problem> {
        self.say(command)?;
        let is_flush = matches!(
            command,
            Command::HostFlush(_) | Command::HostResetUsers { .. }
        );
        let response = match command {
            Command::Request(_) => return self.reply(command).await,
            _ if is_flush || graceful_wait(command).is_some() => {
                self.response_within(LONG_LIMIT).await?
            }
            _ => Some(self.reply(command).await?),
        };
        let response = response.filter(|response| !response.is_under_way());
        Ok(response.unwrap_or(Response::UnderWay))
    }

    async fn ask_batch(&mut self, commands: &[Command]) -> Result<Vec<Response>, Problem> {
        let mut sent = Vec::new();
        for command in commands {
            self.say(command)?;
            sent.push((command, self.pending.take()));
        }
        let mut responses = Vec::new();
        for (command, pending) in sent {
            self.pending = pending;
            responses.push(self.reply(command).await?);
        }
        Ok(responses)
    }

    fn features(&mut self) -> Result<Features, Problem> {
        Ok(self.daemon.features())
    }

    async fn census(
        &mut self,
        now: Vec<Host>,
        then: Vec<Host>,
    ) -> Result<Result<Census, ListTooLarge>, Problem> {
        let daemon = Arc::clone(&self.daemon);
        blocking(move || daemon.census(now, then)).await
    }

    fn now(&self) -> Mono {
        clock::mono()
    }

    async fn pause(&mut self, time: Duration) {
        sleep(time).await;
    }

    fn unexpected(&self, what: &dyn Display) -> Problem {
        Problem::proxy(what.to_string())
    }
}

impl AdminCalls {
    fn say(&mut self, command: &Command) -> Result<(), Problem> {
        self.send(LocalRequest::Command(command.clone()), command)
    }

    async fn reply(&mut self, command: &Command) -> Result<Response, Problem> {
        self.response_within(REPLY_LIMIT).await?.ok_or_else(|| {
            let what = format!("{} got no response in time", command.word());
            Problem::new(504, Fault::Director, what)
        })
    }

    /// Takes the steps of an operation, and returns its reply as HTTP shows it.
    pub(super) async fn run(
        mut self,
        operation: &AnyOperation,
        args: &Arguments,
    ) -> Result<Document, Problem> {
        self.invocation =
            operation_line(operation).map(|line| Invocation::new(random::seed(), &line));
        operation.document(&mut self, args).await
    }

    /// Has the handler of a typed request carry it out.
    pub(super) async fn request(
        &mut self,
        request: ApiRequest,
    ) -> Result<serde_json::Value, Problem> {
        let command = request.logged_command();
        self.send(LocalRequest::Typed(request.clone()), &command)?;
        let reply = request_line::result(self.reply(&command).await?)?;
        request.named_reply(reply).map_err(Problem::proxy)
    }

    /// A new verdict if all proxies respond at once, or else the last one. `None`: there is no recent verdict.
    pub(super) async fn recent_verdict(&mut self) -> Option<Arc<Verdict>> {
        // The reply goes into the cache, also after the timeout.
        let _ = timeout(VERDICT_LIMIT, self.request(ShowVerdict {}.into())).await;
        self.daemon.verdict.latest()
    }

    /// `command` is what the log shows. Its line has the limits of the admin socket, since the ring passes it on.
    fn send(&mut self, request: LocalRequest, command: &Command) -> Result<(), Problem> {
        let line = command.line();
        if line.len() >= MAX_LINE {
            let bytes = line.len() + 1;
            let what = match command {
                Command::Ban { .. } => format!(
                    "'why' is too long: the ban would have {bytes} bytes, and the limit is {MAX_LINE}"
                ),
                _ => format!("a name is too long: the command would have {bytes} bytes"),
            };
            return Err(Problem::new(422, Fault::Client, what));
        }
        let (respond_to, pending) = oneshot::channel();
        let call = LocalCall {
            operator: self.caller.client.clone(),
            role: self.caller.role,
            invocation: self.invocation.clone(),
            logged: LoggedCommand::spelled(&line, command.clone()),
            watch: std::mem::take(&mut self.watch),
            respond_to,
        };
        self.admin.send(Message::Call(request, Box::new(call)));
        self.pending = Some(pending);
        Ok(())
    }

    /// `None`: the response has not come in time, and the command goes on.
    async fn response_within(&mut self, limit: Duration) -> Result<Option<Response>, Problem> {
        let pending = self.pending.take();
        let pending = pending.ok_or_else(|| Problem::proxy("no command is in progress"))?;
        let Ok(received) = timeout(limit, pending).await else {
            return Ok(None);
        };
        let ended = "the proxy closed the connection: it is stopping, or rejects the command; its log says why";
        let (response, watch) = received.map_err(|_| Problem::new(503, Fault::Director, ended))?;
        self.watch = watch;
        Ok(Some(response))
    }
}
