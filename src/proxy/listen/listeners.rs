//! Which listeners the threads accept from, and what is served there. Connections keep what was right when they came.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, bounded};
use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use homing_settings::bound_listener::Gate;
use parking_lot::Mutex;
use socket2::SockRef;

use crate::auth::password_check::PasswordCheck;
use crate::backend::link::BackendLink;
use crate::backend::pool::{Group, ListenerSpec, Pool};
use crate::config::routed_service::{RoutedService, RoutedSpec};
use crate::config::{Served, Service, ServiceBuilder};
use crate::messages::{CommandQueue, Retirement, ThreadCommand};
use crate::sockets::accept_pause::{AcceptPause, shut};
use homing_core::Mono;
use homing_os::{BACKLOG, clock};

/// How long threads may take to learn about the end. A turn takes some milliseconds.
const RETIRE_LIMIT: u64 = 2 * Mono::SECOND;

/// The listening sockets of the proxy, and the commands that give them to the threads.
pub(crate) struct Listeners {
    mailboxes: Vec<CommandQueue>,
    state: Mutex<State>,
}

struct State {
    services: ServiceBuilder,
    listeners: BTreeMap<usize, Listener>,
    /// The next listener's number, from 1 on: 0 is a thread's own mailbox.
    next: usize,
    /// An operator has had the listeners closed. Says whether they are still meant to be.
    closed: Option<Arc<Mutex<bool>>>,
    is_retired: bool,
    /// The groups whose clients wait in the kernel's queue until [`Listeners::release`]: a greeting must say what is
    /// offered.
    held: BTreeSet<Group>,
    /// LMTP clients wait in the kernel's queue until it is known what is offered.
    is_lmtp_held: bool,
}

enum Spec {
    Login(ListenerSpec),
    Routed(RoutedSpec),
}

impl Spec {
    /// A Unix socket cannot listen again once it is shut. It stays open, and the threads turn its clients away.
    fn is_on_path(&self) -> bool {
        matches!(self, Spec::Routed(spec) if spec.address.is_none())
    }

    fn served(&self, services: &ServiceBuilder) -> Served {
        match self {
            Spec::Login(spec) => Served::Login(Arc::new(services.service(spec))),
            Spec::Routed(spec) => Served::Routed(Arc::new(RoutedService::new(spec, services))),
        }
    }
}

struct Listener {
    spec: Spec,
    fd: OwnedFd,
    /// What the threads call it; `None`: they do not accept from it.
    number: Option<usize>,
}

impl Listeners {
    pub fn new(services: ServiceBuilder, mailboxes: Vec<CommandQueue>) -> Listeners {
        let state = State {
            held: services.groups_without_offer(),
            is_lmtp_held: !services.has_restored_utf8,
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

    /// The mailboxes of the threads, in their order.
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
    pub fn add(
        &self,
        number: usize,
        fd: OwnedFd,
        protocol: Protocol,
        gate: Gate,
    ) -> io::Result<()> {
        let address = SockRef::from(&fd).local_addr()?.as_socket();
        let mut state = self.state.lock();
        let configured = address.and_then(|address| state.services.listener(address));
        let spec = ListenerSpec {
            protocol,
            local: address.filter(|it| !it.ip().is_unspecified()),
            implicit_tls: state.services.has_implicit_tls(protocol, address),
            pool: state.services.pool(address),
            haproxy: state.services.haproxy(address),
            client_certificate: state.services.client_certificate(address),
            ssl_options: state.services.ssl_options(address),
            backend_haproxy: configured.and_then(|listener| listener.mail_backend_haproxy),
            auth_headers: configured
                .map(|listener| listener.mail_auth_headers.clone())
                .unwrap_or_default(),
            gate,
        };
        self.insert(&mut state, number, fd, Spec::Login(spec))
    }

    /// As [`Listeners::add`], for LMTP, doveadm or quota-status.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn add_routed(
        &self,
        number: usize,
        fd: OwnedFd,
        protocol: RoutedProtocol,
        gate: Gate,
    ) -> io::Result<()> {
        let address = SockRef::from(&fd).local_addr()?.as_socket();
        let spec = RoutedSpec {
            protocol,
            address,
            gate,
        };
        self.insert(&mut self.state.lock(), number, fd, Spec::Routed(spec))
    }

    fn insert(&self, state: &mut State, number: usize, fd: OwnedFd, spec: Spec) -> io::Result<()> {
        let mut listener = Listener {
            spec,
            fd,
            number: None,
        };
        match state.closed {
            Some(_) if !listener.spec.is_on_path() => shut(&listener.fd),
            _ => self.accept(state, &mut listener)?,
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
        let is_held = match &listener.spec {
            Spec::Login(spec) => state.held.contains(&spec.group()),
            Spec::Routed(spec) => state.is_lmtp_held && spec.protocol == RoutedProtocol::Lmtp,
        };
        if is_held {
            return Ok(());
        }
        let service = listener.spec.served(&state.services);
        for mailbox in &self.mailboxes {
            let fd = listener.fd.try_clone()?;
            mailbox.send(ThreadCommand::Listen(state.next, fd, service.clone()));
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
        let on_tcp = state.listeners.values().filter(|it| !it.spec.is_on_path());
        let fds = on_tcp.map(|it| it.fd.try_clone());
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
        self.resume()
    }

    /// Has no thread accept clients, who wait in the kernel's queue: for this process, or for another one that has the same
    /// sockets. Returns when that is so.
    pub fn pause(&self) {
        let mut state = self.state.lock();
        // Only `resume` may end the pause.
        state.held.clear();
        state.is_lmtp_held = false;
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
        let is_open = state.closed.is_none();
        self.accept_all(&mut state, is_open)
    }

    /// Accepts the clients that have waited since the start, but for those of the groups that stay `held`.
    pub fn release(&self, held: impl Fn(&Group) -> bool) {
        let mut state = self.state.lock();
        let before = state.held.len();
        state.held.retain(held);
        let is_open = state.closed.is_none();
        if (std::mem::take(&mut state.is_lmtp_held) || state.held.len() < before)
            && let Err(error) = self.accept_all(&mut state, is_open)
        {
            tracing::error!("cannot accept mail clients: {error}");
        }
    }

    /// `is_open`: not only at Unix sockets.
    fn accept_all(&self, state: &mut State, is_open: bool) -> io::Result<()> {
        let mut listeners = std::mem::take(&mut state.listeners);
        let all = listeners
            .values_mut()
            .filter(|it| is_open || it.spec.is_on_path());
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
        self.accept_all(&mut state, true)?;
        state.closed = None;
        Ok(())
    }

    /// Whether some clients still wait for [`Listeners::release`].
    pub fn are_held(&self) -> bool {
        !self.state.lock().held.is_empty()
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
        let specs = state.listeners.values().filter_map(|it| match &it.spec {
            Spec::Login(spec) => Some(spec),
            Spec::Routed(_) => None,
        });
        groups.extend(specs.map(|spec| (spec.group(), spec.pool.clone())));
        groups
    }

    /// Reads what is served.
    pub fn with_services<T>(&self, read: impl FnOnce(&ServiceBuilder) -> T) -> T {
        read(&self.state.lock().services)
    }

    /// The service for sessions from the process before this one. Their listener may be gone.
    pub fn service_for_sessions(&self, protocol: Protocol) -> Arc<Service> {
        Arc::new(self.state.lock().services.service(&ListenerSpec {
            protocol,
            local: None,
            implicit_tls: false,
            pool: None,
            haproxy: homing_settings::Haproxy::No,
            client_certificate: homing_settings::CertificateDemand::No,
            ssl_options: None,
            backend_haproxy: None,
            auth_headers: Vec::new(),
            gate: Gate::default(),
        }))
    }

    /// Whether a listener delivers by LMTP.
    pub fn serve_lmtp(&self) -> bool {
        let config = &self.state.lock().services.config;
        let mut kinds = config.listeners.iter().map(|it| it.kind.routed());
        kinds.any(|it| it == Some(RoutedProtocol::Lmtp))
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
            let service = listener.spec.served(&state.services);
            for mailbox in &self.mailboxes {
                mailbox.send(ThreadCommand::Serve(number, service.clone()));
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
                return tracing::error!("a thread of the mail proxy does not respond");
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
        tracing::error!("a thread of the mail proxy does not respond");
    }
}
