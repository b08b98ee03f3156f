//! Which listeners the threads accept from, and what is served there. Connections keep what was right when they came.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, bounded};
use homing_mail::Protocol;
use parking_lot::Mutex;
use socket2::SockRef;

use super::accept_pause::{AcceptPause, shut};
use super::backend_link::BackendLink;
use super::config::ServiceBuilder;
use super::link::{CommandQueue, ThreadCommand};
use super::password_check::PasswordCheck;
use super::pool::{Group, ListenerSpec, Pool};
use super::shutdown::Retirement;
use homing_core::Mono;
use homing_net::BACKLOG;
use homing_net::clock;

/// How long threads may take to learn about the end. A turn takes some milliseconds.
const RETIRE_LIMIT: u64 = 2 * Mono::SECOND;

/// The listening sockets of the proxy, and the commands that give them to the threads.
pub(super) struct Listeners {
    mailboxes: Vec<CommandQueue>,
    state: Mutex<State>,
}

struct State {
    services: ServiceBuilder,
    listeners: BTreeMap<usize, Listener>,
    /// From 1 on: 0 is a thread's own mailbox.
    next: usize,
    /// An operator has had the listeners closed. Says whether they are still meant to be.
    closed: Option<Arc<Mutex<bool>>>,
    is_retired: bool,
    /// Their clients wait in the kernel's queue until [`Listeners::release`]: a greeting must say what is offered.
    held: BTreeSet<Group>,
}

struct Listener {
    spec: ListenerSpec,
    fd: OwnedFd,
    /// What the threads call it; `None`: they do not accept from it.
    number: Option<usize>,
}

impl Listeners {
    pub fn new(services: ServiceBuilder, mailboxes: Vec<CommandQueue>) -> Listeners {
        let state = State {
            held: services.groups().into_keys().collect(),
            services,
            listeners: BTreeMap::new(),
            next: 1,
            closed: None,
            is_retired: false,
        };
        Listeners {
            mailboxes,
            state: Mutex::new(state),
        }
    }

    /// Those of the threads, in their order.
    pub fn mailboxes(&self) -> &[CommandQueue] {
        &self.mailboxes
    }

    /// Whether [`Listeners::retire`] was called.
    pub fn is_retired(&self) -> bool {
        self.state.lock().is_retired
    }

    /// Has all threads accept from a socket. `number`: for [`Listeners::remove`].
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn add(&self, number: usize, fd: OwnedFd, protocol: Protocol) -> io::Result<()> {
        let address = SockRef::from(&fd).local_addr()?.as_socket();
        let mut state = self.state.lock();
        let spec = ListenerSpec {
            protocol,
            local: address.filter(|it| !it.ip().is_unspecified()),
            implicit_tls: state.services.has_implicit_tls(protocol, address),
            pool: state.services.pool(address),
            haproxy: state.services.haproxy(address),
        };
        let mut listener = Listener {
            spec,
            fd,
            number: None,
        };
        match state.closed {
            Some(_) => shut(&listener.fd),
            None => self.accept(&mut state, &mut listener)?,
        }
        state.listeners.insert(number, listener);
        Ok(())
    }

    /// Has the threads accept from it, if they do not yet.
    fn accept(&self, state: &mut State, listener: &mut Listener) -> io::Result<()> {
        if listener.number.is_some() {
            return Ok(());
        }
        // The process before this one, or an operator, may have had it shut.
        SockRef::from(&listener.fd).listen(BACKLOG)?;
        if state.held.contains(&listener.spec.group()) {
            return Ok(());
        }
        let service = Arc::new(state.services.service(&listener.spec));
        for mailbox in &self.mailboxes {
            let fd = listener.fd.try_clone()?;
            mailbox.send(ThreadCommand::Listen(state.next, fd, Arc::clone(&service)));
        }
        listener.number = Some(state.next);
        state.next += 1;
        Ok(())
    }

    /// Accepts nobody until [`Listeners::reopen`], and has connections refused. `ending`: how sessions end meanwhile;
    /// `None`: they go on. Returns when the kernel refuses connections.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn close(&self, ending: Option<Retirement>) -> io::Result<()> {
        let mut state = self.state.lock();
        let fds = state.listeners.values().map(|it| it.fd.try_clone());
        let fds = fds.collect::<io::Result<_>>()?;
        let is_wanted = Arc::new(Mutex::new(true));
        if let Some(before) = state.closed.replace(Arc::clone(&is_wanted)) {
            *before.lock() = false;
        }
        let (done, shut) = bounded(0);
        let accept_pause = Arc::new(AcceptPause::new(fds, is_wanted, done));
        for mailbox in &self.mailboxes {
            mailbox.send(ThreadCommand::Close(Arc::clone(&accept_pause), ending));
        }
        for listener in state.listeners.values_mut() {
            listener.number = None;
        }
        drop((state, accept_pause));
        wait_for_threads(&shut);
        Ok(())
    }

    /// Has no thread accept clients, who wait in the kernel's queue: for this process, or for another one that has the same
    /// sockets. Returns when that is so.
    pub fn pause(&self) {
        let mut state = self.state.lock();
        // Only `resume` may end the pause.
        state.held.clear();
        let (letting_go, all) = bounded(0);
        for mailbox in &self.mailboxes {
            mailbox.send(ThreadCommand::Pause(letting_go.clone()));
        }
        drop(letting_go);
        for listener in state.listeners.values_mut() {
            listener.number = None;
        }
        wait_for_threads(&all);
    }

    /// Accepts clients again after [`Listeners::pause`], unless an operator has had the listeners closed.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn resume(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        match state.closed {
            Some(_) => Ok(()),
            None => self.accept_all(&mut state),
        }
    }

    /// Accepts the clients that have waited since the start, but for those of the groups that stay `held`.
    pub fn release(&self, held: impl Fn(&Group) -> bool) {
        let mut state = self.state.lock();
        let before = state.held.len();
        state.held.retain(held);
        if state.held.len() < before
            && state.closed.is_none()
            && let Err(error) = self.accept_all(&mut state)
        {
            tracing::error!("cannot accept mail clients: {error}");
        }
    }

    fn accept_all(&self, state: &mut State) -> io::Result<()> {
        let mut listeners = std::mem::take(&mut state.listeners);
        let all = listeners.values_mut();
        let tried: Vec<io::Result<()>> = all.map(|it| self.accept(state, it)).collect();
        state.listeners = listeners;
        tried.into_iter().collect()
    }

    /// Accepts clients again.
    ///
    /// # Errors
    /// Out of descriptors, or somebody else has the address. It can be tried again.
    pub fn reopen(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        let Some(is_wanted) = state.closed.clone() else {
            return Ok(());
        };
        *is_wanted.lock() = false;
        for mailbox in &self.mailboxes {
            mailbox.send(ThreadCommand::Reopen);
        }
        self.accept_all(&mut state)?;
        state.closed = None;
        Ok(())
    }

    /// Whether clients are accepted.
    pub fn are_open(&self) -> bool {
        self.state.lock().closed.is_none()
    }

    /// No longer accepts there; its connections live on.
    pub fn remove(&self, number: usize) {
        let listener = self.state.lock().listeners.remove(&number);
        if let Some(number) = listener.and_then(|it| it.number) {
            for mailbox in &self.mailboxes {
                mailbox.send(ThreadCommand::Unlisten(number));
            }
        }
    }

    /// Each group of backends that clients may get, with its pool. Its listener may still be missing.
    pub fn groups(&self) -> BTreeMap<Group, Option<Arc<Pool>>> {
        let state = self.state.lock();
        let mut groups = state.services.groups();
        let specs = state.listeners.values().map(|it| &it.spec);
        groups.extend(specs.map(|spec| (spec.group(), spec.pool.clone())));
        groups
    }

    /// Where backends listen.
    pub fn port(&self, protocol: Protocol) -> u16 {
        self.state.lock().services.port(protocol)
    }

    /// How backends are reached.
    pub fn link(&self) -> Arc<BackendLink> {
        Arc::clone(&self.state.lock().services.link)
    }

    /// Who checks passwords.
    pub fn password_check(&self) -> PasswordCheck {
        self.state.lock().services.password_check.clone()
    }

    /// Changes what is served to those who come from now on, if `change` returns that there is something new.
    pub fn change(&self, change: impl FnOnce(&mut ServiceBuilder) -> bool) -> bool {
        let mut state = self.state.lock();
        if !change(&mut state.services) {
            return false;
        }
        for listener in state.listeners.values() {
            // Others get theirs when they are accepted from.
            let Some(number) = listener.number else {
                continue;
            };
            let service = Arc::new(state.services.service(&listener.spec));
            for mailbox in &self.mailboxes {
                mailbox.send(ThreadCommand::Serve(number, Arc::clone(&service)));
            }
        }
        true
    }

    /// Has the threads take no more clients, and end with the last session. Returns when no more can begin.
    pub fn retire(&self, how: Retirement) {
        self.state.lock().is_retired = true;
        self.let_go();
        let (done, all) = bounded(self.mailboxes.len());
        for mailbox in &self.mailboxes {
            mailbox.send(ThreadCommand::Retire(how, done.clone()));
        }
        let end = clock::mono().after(RETIRE_LIMIT);
        for _ in &self.mailboxes {
            let left = Duration::from_nanos(end.since(clock::mono()));
            if all.recv_timeout(left).is_err() {
                return tracing::error!("a thread of the mail proxy does not answer");
            }
        }
    }

    /// A descriptor that is left open would keep its address.
    fn let_go(&self) {
        self.state.lock().listeners.clear();
    }

    /// Has the threads end.
    pub fn leave(&self) {
        self.let_go();
        for mailbox in &self.mailboxes {
            mailbox.send(ThreadCommand::Leave);
        }
    }
}

/// Waits until the last sender is dropped. Nothing is ever sent.
fn wait_for_threads(done: &Receiver<()>) {
    if done.recv_timeout(Duration::from_nanos(RETIRE_LIMIT)) == Err(RecvTimeoutError::Timeout) {
        tracing::error!("a thread of the mail proxy does not answer");
    }
}
