//! The thread of the admin listeners, and what others tell it.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, bounded};
use tokio::sync::oneshot;

use super::transfer::{RestingAdmin, TransferRequest, TransferredOperator};
use super::user_tags::AwaitsTag;
use super::{AdminIo, SessionWatch, Setup};
use crate::lazy_thread::LazyThread;
use homing_api::http::tokens::Role;
use homing_api::operator::progress::Progress;
use homing_api::requests::ApiRequest;
use homing_api::user_tag::UserTag;
use homing_api::{Response, SessionCount, Uncounted, UserList, Whose};
use homing_cluster::state::SaveError;
use homing_core::ring::Ticket;
use homing_os::driver::{Event, quiesce, take_turns};
use homing_os::mailbox::Mailbox;
use homing_os::pause::{PauseRequest, pause};
use homing_os::sandbox::{self, Files};
use homing_os::threads::{self, Cpus};
use homing_settings::bound_listener::{BoundListener, Gate, Service};
use homing_wire::admin::Command;
use homing_wire::admin::histograms::HistogramRow;
use homing_wire::audit::{AdminClient, Invocation, LoggedCommand};
use homing_wire::identity::BackendId;

/// A message to the thread.
pub enum Message {
    /// Accept from this listener, to be called by this number.
    Listen(usize, OwnedFd, Gate),
    /// No longer accept from a listener.
    Unlisten(usize),
    /// Carry out a command of HTTP.
    Call(LocalRequest, Box<LocalCall>),
    /// The operation of this connection wants to take a step, or has a line for its client.
    Progress(u32, Progress),
    /// The operation of this connection wants these commands carried out at once.
    Batch(u32, Vec<(Command, Responder)>),
    /// A list of users, which was expected to have this many.
    Users(Ticket, UserList, usize),
    /// Whose sessions were asked for, and those that are there; or why that is not known.
    Sessions(Ticket, Whose, Result<SessionCount, Uncounted>),
    /// How long lookups and logins took.
    Counted(Ticket, Vec<HistogramRow>),
    /// The reply to a probe of backends.
    Probed(Ticket, Response),
    /// What `user_map` says of a user, and what has waited for that.
    Tag(Ticket, Box<(UserTag, AwaitsTag)>),
    /// The state thread has written the file, or has failed to.
    Saved(Result<(), SaveError>),
    /// What was asked for cannot be had.
    Failed(Ticket),
    /// The settings' backends.
    Configured(Option<Vec<BackendId>>),
    /// Take nothing more for a while. If an upgrade is asked for by then, carry that out and end.
    PauseRequest(PauseRequest, Receiver<TransferRequest>),
    /// Serve these connections of the process before.
    Adopt(Vec<TransferredOperator>),
    /// The process ends: close everything.
    Leave,
}

/// What HTTP sends: values, never lines.
pub enum LocalRequest {
    /// A command of the admin protocol.
    Command(Command),
    /// A typed request.
    Typed(ApiRequest),
}

/// The caller of a command that comes from inside the process.
pub struct LocalCall {
    /// Who has sent the request, for the log.
    pub operator: AdminClient,
    /// What the caller's token allows.
    pub role: Role,
    /// The command, for the log.
    pub logged: LoggedCommand,
    /// What events show in place of `logged`.
    pub invocation: Option<Invocation>,
    /// The caller's earlier count of sessions. It comes back with the response.
    pub watch: SessionWatch,
    /// Dropped without a response if the process ends, or has no thread for the work.
    pub respond_to: Responder,
}

/// Takes the response to a [`LocalCall`], with its count of sessions.
pub type Responder = oneshot::Sender<(Response, SessionWatch)>;

/// How other threads send commands to the admin thread. A command is carried out even if its caller stops waiting.
pub type AdminHandle = Arc<Mailbox<Message>>;

/// The thread, as seen by control. It ends when it is told to.
pub struct AdminThread {
    mailbox: AdminHandle,
    thread: LazyThread,
}

impl AdminThread {
    /// The thread starts with its first listener, or by [`AdminThread::start`].
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn new(setup: Setup) -> io::Result<AdminThread> {
        let mailbox = Arc::new(Mailbox::new()?);
        let own = Arc::clone(&mailbox);
        let spawn = move || {
            let mut admin = AdminIo::new(setup, own)?;
            threads::spawn("admin", Cpus::All, move || {
                sandbox::confine(Files::None, admin.io.ring());
                let turn = || admin.turn().map(|()| !admin.left);
                take_turns("serve the admin listeners", turn);
            })
        };
        let thread = LazyThread::new("admin", Box::new(spawn));
        Ok(AdminThread { mailbox, thread })
    }

    /// Starts the thread, unless it was started before.
    ///
    /// # Errors
    /// Out of descriptors or threads.
    pub fn start(&self) -> io::Result<()> {
        self.thread.start()
    }

    /// Takes no command and answers nothing while the guard is there. `None`: it is busy.
    pub fn rest(&self, limit: Duration) -> Option<RestingAdmin> {
        let (pause_request, asked) = pause();
        let (sender, requests) = bounded(1);
        let message = Message::PauseRequest(pause_request, requests);
        match self.thread.is_running() {
            true => self.mailbox.send(message),
            false => drop(message),
        }
        Some(RestingAdmin::new(asked.wait(limit)?, sender))
    }

    /// Serves the connections of the process before. Without an admin listener they are closed.
    pub fn adopt(&self, operators: Vec<TransferredOperator>) {
        if self.thread.is_running() {
            self.mailbox.send(Message::Adopt(operators));
        }
    }

    /// For threads that send commands.
    pub fn handle(&self) -> AdminHandle {
        Arc::clone(&self.mailbox)
    }

    /// The process ends: everything is closed, and the thread ends. Waits for that.
    pub fn leave(&self) {
        self.mailbox.send(Message::Leave);
        self.thread.join();
    }
}

impl Service for AdminThread {
    fn listen(&self, number: usize, listener: BoundListener) -> io::Result<()> {
        let BoundListener { fd, gate, .. } = listener;
        self.start()?;
        self.mailbox.send(Message::Listen(number, fd, gate));
        Ok(())
    }

    fn unlisten(&self, number: usize) {
        self.mailbox.send(Message::Unlisten(number));
    }
}

impl AdminIo {
    /// From now on connections and bytes wait in the kernel, for this process or for the next one.
    fn stand_still(&mut self) {
        let hear = |it: &mut AdminIo, longest| {
            it.io.wait(longest)?;
            while let Some(event) = it.io.next() {
                // Messages are read afterwards: the driver reports them again.
                if !matches!(event, Event::Woken) {
                    it.happened(event);
                }
            }
            Ok(())
        };
        // If the kernel takes too long, this thread rests all the same.
        let _ = quiesce(self, |it| &mut *it.io, hear);
    }

    /// The limits of HTTP and of batches bound the calls, so they are served however many connections there are.
    pub(super) fn call(&mut self, request: LocalRequest, call: LocalCall) {
        let id = self.next_id();
        let logged = call.logged.clone();
        self.calls.insert(id, call);
        match request {
            LocalRequest::Command(command) => self.begin(id, command, &logged),
            LocalRequest::Typed(request) => self.begin_typed(id, request, &logged),
        }
    }

    pub(super) fn read_mailbox(&mut self) {
        for message in self.mailbox.take() {
            match message {
                Message::Listen(number, fd, gate) => self.listen(number, fd, gate),
                Message::Unlisten(number) => self.unlisten(number),
                Message::Call(request, call) => self.call(request, *call),
                Message::Progress(id, progress) => self.advance_operation(id, progress),
                Message::Batch(id, batch) => self.begin_batch(id, batch),
                Message::Users(ticket, list, about) => {
                    self.jobs.list_is_made(about, list.len());
                    self.users(ticket, list);
                }
                Message::Sessions(ticket, whose, counted) => {
                    self.jobs.sessions_are_counted();
                    self.sessions(ticket, whose, counted);
                }
                Message::Counted(ticket, rows) => {
                    self.jobs.cores_have_answered();
                    self.complete(ticket, Response::Histograms(rows));
                }
                Message::Probed(ticket, response) => self.complete(ticket, response),
                Message::Tag(ticket, found) => self.tag_found(ticket, &found.0, found.1),
                Message::Saved(result) => self.save_ended(result),
                Message::Failed(ticket) => self.failed(ticket),
                Message::Configured(configured) => {
                    for ticket in self.jobs.settings_are_read() {
                        self.removed_hosts(ticket, configured.as_deref());
                    }
                }
                Message::Adopt(operators) => self.adopt(operators),
                Message::PauseRequest(rest, requests) => {
                    self.stand_still();
                    rest.take();
                    if let Ok(request) = requests.try_recv() {
                        return self.transfer(&request);
                    }
                    self.io.resume();
                }
                Message::Leave => {
                    self.left = true;
                    self.calls.clear();
                    let listeners: Vec<usize> = self.listeners.keys().copied().collect();
                    listeners.into_iter().for_each(|it| self.io.unlisten(it));
                    let conns: Vec<u32> = self.conns.keys().copied().collect();
                    conns.into_iter().for_each(|id| self.close(id));
                }
            }
        }
    }
}
