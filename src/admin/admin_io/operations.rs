//! Operations of clients of the admin socket (docs/protocol/admin.md, operations).
//!
//! Each has a thread, since it pauses and computes. The admin thread carries out each step as a command of the client's
//! connection. An operation that cannot go on here returns to its client. So an upgrade transfers only plain commands,
//! which every release understands.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, unbounded};
use tokio::sync::oneshot;

use super::admin_thread::{AdminHandle, LocalCall, LocalRequest, Message, Responder};
use super::client::AdminConnection;
use super::{AdminIo, SessionWatch};
use crate::DaemonHandles;
use homing_api::Response;
use homing_api::features::Features;
use homing_api::http::tokens::Role;
use homing_api::operator::conversation::{Conversation, block_on};
use homing_api::operator::progress::Progress;
use homing_api::operator::restore::RestoredStep;
use homing_api::plan::{Census, ListTooLarge};
use homing_api::requests::AnyOperation;
use homing_core::Mono;
use homing_os::clock;
use homing_os::threads::{self, Cpus};
use homing_wire::admin::{Command, Host, MAX_LINE, parse};
use homing_wire::audit::LoggedCommand;

/// Most responses that are kept for one operation. A move has about ten, and a suspension two a second while it waits.
const MAX_STEPS: usize = 256;

/// The admin thread's side of an operation. Dropping this ends the operation's thread.
pub(super) struct RunningOperation {
    thread: Sender<Response>,
    responses: Vec<Response>,
    has_step_under_way: bool,
}

impl RunningOperation {
    /// Ends the step that is under way.
    pub(super) fn respond(&mut self, response: Response) {
        self.has_step_under_way = false;
        self.responses.push(response.clone());
        // The thread waits for this, so it is there.
        let _ = self.thread.send(response);
    }
}

/// The operation in a command, if it has one that this release knows with all its fields.
pub(super) fn carried_by(command: &Command) -> Option<AnyOperation> {
    match command {
        Command::Request(json) => serde_json::from_slice(json).ok(),
        _ => None,
    }
}

impl AdminIo {
    /// Starts the thread of an operation. A connection has one at a time, so their limit bounds the threads.
    pub(super) fn begin_operation(&mut self, id: u32, operation: AnyOperation) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let (thread, responses) = unbounded();
        conn.operation = Some(RunningOperation {
            thread,
            responses: Vec::new(),
            has_step_under_way: false,
        });
        let steps = Steps {
            id,
            admin: Some(Arc::clone(&self.mailbox)),
            responses,
            features: self.setup.daemon.features(),
            daemon: Arc::clone(&self.setup.daemon),
        };
        if let Err(error) =
            threads::spawn("admin-operation", Cpus::All, move || steps.run(&operation))
        {
            tracing::error!("cannot start the thread admin-operation: {error}");
            conn.return_operation();
        }
    }

    /// Begins the commands of a batch as calls in the client's name, since a connection has one command at a time.
    pub(super) fn begin_batch(&mut self, id: u32, batch: Vec<(Command, Responder)>) {
        for (command, respond_to) in batch {
            let Some(conn) = self.conns.get_mut(&id) else {
                return;
            };
            let line = command.line();
            let may_begin = !conn.ended && line.len() < MAX_LINE;
            let Some(command) = parse(&line).ok().filter(|_| may_begin) else {
                conn.return_operation();
                return self.work(id);
            };
            let call = LocalCall {
                operator: conn.peer.clone(),
                role: Role::Admin,
                logged: LoggedCommand::spelled(&line, command.clone()),
                invocation: conn.invocation.clone(),
                watch: SessionWatch::default(),
                respond_to,
            };
            self.call(LocalRequest::Command(command), call);
        }
    }

    /// Handles a message from the thread of an operation.
    pub(super) fn advance_operation(&mut self, id: u32, progress: Progress) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        if let Some(step) = conn.advance_operation(&progress) {
            let logged = conn.session.logged(step.clone());
            self.begin(id, step, &logged);
        }
        self.work(id);
    }
}

impl AdminConnection {
    /// Passes the progress on to the client. Returns the step that begins now.
    fn advance_operation(&mut self, progress: &Progress) -> Option<Command> {
        let operation = self.operation.as_mut()?;
        let mut step = None;
        match progress {
            Progress::Step(command) => {
                let line = command.line();
                // An operator who interrupts the command line expects that no further change begins.
                if self.ended || operation.responses.len() >= MAX_STEPS || line.len() >= MAX_LINE {
                    self.return_operation();
                    return None;
                }
                operation.has_step_under_way = true;
                step = self.session.begin_step(line);
            }
            Progress::Restored(_) | Progress::Remark(_) | Progress::Caveat(_) => {}
            Progress::Ok(_) | Progress::Err(_) | Progress::Failed(_) | Progress::Returned(_) => {
                self.operation = None;
                self.session.end_operation();
            }
        }
        progress.write(self.session.out());
        step
    }

    /// Leaves the rest of the operation to the client. A step that is under way goes on as a plain command.
    pub(super) fn return_operation(&mut self) {
        if let Some(operation) = self.operation.take() {
            Progress::Returned(operation.responses).write(self.session.out());
            if !operation.has_step_under_way {
                self.session.end_operation();
            }
        }
    }
}

/// The conversation of an operation's thread with the admin thread.
struct Steps {
    /// The client's connection.
    id: u32,
    /// `None` after the operation has returned, since the connection may have another one by then.
    admin: Option<AdminHandle>,
    responses: Receiver<Response>,
    features: Features,
    daemon: Arc<DaemonHandles>,
}

/// Why an operation has no reply.
enum Aborted {
    /// The operation has returned to its client, or the connection is closed.
    Returned,
    /// A step had a response that no proxy should give.
    Unexpected(String),
}

impl Steps {
    fn run(mut self, operation: &AnyOperation) {
        match block_on(operation.reply(&mut self)) {
            Ok(reply) => self.send(Progress::Ok(reply)),
            Err(Aborted::Unexpected(what)) => self.send(Progress::Failed(what)),
            Err(Aborted::Returned) => {}
        }
    }

    fn send(&self, progress: Progress) {
        if let Some(admin) = &self.admin {
            admin.send(Message::Progress(self.id, progress));
        }
    }
}

impl Conversation for Steps {
    type Fault = Aborted;
    /// A batch needs no connections here. Half of the ring's queue stays free for health checks and other operators.
    const MAX_RANGE_BATCH: usize = homing_core::ring::MAX_REQUESTS / 2;

    async fn ask(&mut self, command: &Command) -> Result<Response, Aborted> {
        self.send(Progress::Step(command.clone()));
        self.responses.recv().map_err(|_| {
            self.admin = None;
            Aborted::Returned
        })
    }

    async fn ask_batch(&mut self, commands: &[Command]) -> Result<Vec<Response>, Aborted> {
        let (responders, pending): (Vec<_>, Vec<_>) =
            commands.iter().map(|_| oneshot::channel()).unzip();
        let batch = commands.iter().cloned().zip(responders).collect();
        let admin = self.admin.as_ref().ok_or(Aborted::Returned)?;
        admin.send(Message::Batch(self.id, batch));
        let mut responses = Vec::new();
        for receiver in pending {
            let (response, _) = receiver.blocking_recv().map_err(|_| Aborted::Returned)?;
            responses.push(response);
        }
        Ok(responses)
    }

    fn features(&mut self) -> Result<Features, Aborted> {
        Ok(self.features)
    }

    async fn census(
        &mut self,
        now: Vec<Host>,
        then: Vec<Host>,
    ) -> Result<Result<Census, ListTooLarge>, Aborted> {
        Ok(self.daemon.census(now, then))
    }

    fn now(&self) -> Mono {
        clock::mono()
    }

    async fn pause(&mut self, time: Duration) {
        // No response is due, so only the end of the connection cuts this short.
        let _ = self.responses.recv_timeout(time);
    }

    fn unexpected(&self, what: &dyn Display) -> Aborted {
        Aborted::Unexpected(what.to_string())
    }

    fn caveat(&mut self, text: Option<String>) {
        self.send(Progress::Caveat(text));
    }

    fn restored(&mut self, step: &RestoredStep) -> Result<(), Aborted> {
        self.send(Progress::Restored(Box::new(step.clone())));
        Ok(())
    }

    fn remark(&mut self, text: &str) {
        self.send(Progress::Remark(text.to_owned()));
    }
}
