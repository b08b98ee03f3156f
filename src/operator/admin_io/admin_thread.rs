//! The thread of the admin listeners, and what others tell it.

use std::cell::RefCell;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::oneshot;

use super::{AdminIo, SessionWatch, Setup};
use homing_api::{Context, Response, SessionCount, Uncounted, UserList, Whose, Work, rows};
use homing_core::availability::Availability;
use homing_core::ring::Ticket;
use homing_core::stats::Counted;
use homing_director::listener::{BoundListener, Gate, Service};
use homing_director::pause::{PauseRequest, Paused, pause};
use homing_net::driver::{Event, quiesce, take_turns};
use homing_net::mailbox::Mailbox;
use homing_net::threads::{self, Cpus};
use homing_proxy::registry::Registry;

/// A message to the thread.
pub enum Message {
    /// Accept from this listener, to be called by this number.
    Listen(usize, OwnedFd, Gate),
    /// No longer accept from a listener.
    Unlisten(usize),
    /// Carry out a command of HTTP.
    Call(Work, LocalCall),
    /// A list of users, which was expected to have this many.
    Users(Ticket, UserList, usize),
    /// Whose sessions were asked for, and those that are there; or why that is not known.
    Sessions(Ticket, Whose, Result<SessionCount, Uncounted>),
    /// What serving cores have counted.
    Counted(Ticket, Box<Counted>),
    /// Whether everybody can log in.
    Availability(Ticket, Availability),
    /// What was asked for cannot be had.
    Failed(Ticket),
    /// The settings' backends.
    Configured(Option<Vec<IpAddr>>),
    /// Take nothing more for a while.
    PauseRequest(PauseRequest),
    /// The process ends: close everything.
    Leave,
}

/// The caller of a command that comes from inside the process.
pub struct LocalCall {
    /// Who has sent it, for the log.
    pub operator: String,
    /// The command, for the log.
    pub words: String,
    /// The caller's earlier count of sessions. It comes back with the response.
    pub watch: SessionWatch,
    /// Dropped without a response if the process ends, or has no thread for the work.
    pub respond_to: oneshot::Sender<(Response, SessionWatch)>,
}

/// How other threads send commands to the admin thread.
#[derive(Clone)]
pub struct AdminHandle {
    mailbox: Arc<Mailbox<Message>>,
    context: Context,
    mail: Arc<Registry>,
}

impl AdminHandle {
    /// How commands are understood now. A reload may change the rules for names.
    pub fn context(&self) -> Context {
        Context {
            names: self.mail.names(),
            ..self.context.clone()
        }
    }

    /// The work is done even if the caller stops waiting.
    pub fn call(&self, work: Work, call: LocalCall) {
        self.mailbox.send(Message::Call(work, call));
    }
}

/// The thread, as seen by control. It ends when it is told to.
pub struct AdminThread {
    handle: AdminHandle,
    /// What the thread needs, until it is started.
    setup: RefCell<Option<Setup>>,
    thread: RefCell<Option<JoinHandle<()>>>,
}

impl AdminThread {
    /// The thread starts with its first listener, or by [`AdminThread::start`].
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn new(setup: Setup) -> io::Result<AdminThread> {
        Ok(AdminThread {
            handle: AdminHandle {
                mailbox: Arc::new(Mailbox::new()?),
                context: setup.context.clone(),
                mail: Arc::clone(&setup.mail),
            },
            setup: RefCell::new(Some(setup)),
            thread: RefCell::default(),
        })
    }

    /// Starts the thread, unless it was started before.
    ///
    /// # Errors
    /// Out of descriptors or threads.
    pub fn start(&self) -> io::Result<()> {
        let Some(setup) = self.setup.take() else {
            let failed = || io::Error::other("its thread could not start; restart Homing");
            return self.thread.borrow().as_ref().map(drop).ok_or_else(failed);
        };
        let mut admin = AdminIo::new(setup, Arc::clone(&self.handle.mailbox))?;
        let thread = threads::spawn("admin", Cpus::All, move || {
            let turn = || admin.turn().map(|()| !admin.left);
            take_turns("serve the admin listeners", turn);
        })?;
        *self.thread.borrow_mut() = Some(thread);
        Ok(())
    }

    /// Takes no command and answers nothing while the guard is there. `None`: it is busy.
    pub fn rest(&self, limit: Duration) -> Option<Paused> {
        let (message, asked) = pause();
        match *self.thread.borrow() {
            Some(_) => self.handle.mailbox.send(Message::PauseRequest(message)),
            None => drop(message),
        }
        asked.wait(limit)
    }

    /// For threads that send commands.
    pub fn handle(&self) -> AdminHandle {
        self.handle.clone()
    }

    /// The process ends: everything is closed, and the thread ends. Waits for that.
    pub fn leave(&self) {
        self.handle.mailbox.send(Message::Leave);
        if let Some(Err(_)) = self.thread.borrow_mut().take().map(JoinHandle::join) {
            tracing::error!("the thread of the admin listeners ended with an error");
        }
    }
}

impl Service for AdminThread {
    fn listen(&self, number: usize, listener: BoundListener) -> io::Result<()> {
        let BoundListener { fd, gate, .. } = listener;
        self.start()?;
        self.handle.mailbox.send(Message::Listen(number, fd, gate));
        Ok(())
    }

    fn unlisten(&self, number: usize) {
        self.handle.mailbox.send(Message::Unlisten(number));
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

    pub(super) fn read_mailbox(&mut self) {
        for message in self.mailbox.take() {
            match message {
                Message::Listen(number, fd, gate) => self.listen(number, fd, gate),
                Message::Unlisten(number) => self.unlisten(number),
                Message::Call(work, call) => self.call(work, call),
                Message::Users(ticket, list, about) => {
                    self.jobs.list_is_made(about, list.len());
                    self.users(ticket, list);
                }
                Message::Sessions(ticket, whose, counted) => {
                    self.jobs.sessions_are_counted();
                    self.sessions(ticket, whose, counted);
                }
                Message::Counted(ticket, counted) => {
                    self.jobs.cores_have_answered();
                    let rows = rows::histograms(self.setup.cores.count() as u64, &counted);
                    self.complete(ticket, Response::Histograms(rows));
                }
                Message::Availability(ticket, availability) => {
                    self.complete(ticket, Response::Logins(rows::logins(&availability)));
                }
                Message::Failed(ticket) => self.failed(ticket),
                Message::Configured(configured) => {
                    for ticket in self.jobs.settings_are_read() {
                        self.removed_hosts(ticket, configured.as_deref());
                    }
                }
                Message::PauseRequest(rest) => {
                    self.stand_still();
                    rest.take();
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
