//! How a routed client opens and closes its connections to backends.

use std::io;
use std::os::fd::BorrowedFd;

use homing_dial::backend::{CONNECT_TIMEOUT, DialError, DialOptions, FENCED, Opening, TlsPlan};
use homing_mail::check::Route;
use homing_mail::routed::{
    Event, FailureSource, HoldId, Peer, RoutedProtocol, Target, UpstreamFailure, UpstreamId,
};
use homing_os::clock::nanos;
use homing_os::{driver, tcp};
use homing_tls::{TlsError, TlsErrorKind, TlsPeer};
use homing_wire::identity::{BackendId, BackendService};

use super::client::Client;
use super::context::{LinkOwner, RoutedContext};
use super::hold::Hold;
use super::link::RoutedLink;
use crate::backend::link::Caller;
use crate::backend::unreachable::is_silence;
use crate::sockets::keepalive::keep_alive;
use crate::sockets::lingering::close_at_once;
use crate::thread::closing::{EndedConnection, backend_end};
use crate::token::Token;
use homing_core::evidence::LastWords;

/// Sets the socket options for a doveadm command, which may be silent for hours. Other requests have timeouts.
fn prepare_for_command(socket: BorrowedFd<'_>) {
    keep_alive(socket);
    tcp::bound_unsent(socket);
}

impl Client {
    pub fn dial(&mut self, id: UpstreamId, hold: HoldId, env: &mut RoutedContext<'_>) {
        let target = self.holds.get(&hold).and_then(Hold::target).cloned();
        let target = target.ok_or(UpstreamFailure::Aborted("the user has no place any more"));
        self.dial_backend(id, target, env);
    }

    /// The dialogue has said goodbye to an upstream.
    pub fn part(&mut self, id: UpstreamId, env: &RoutedContext<'_>) {
        self.read_all_goodbyes();
        if let Some(link) = self.links.get_mut(&id) {
            link.part(env.now);
        }
    }

    /// The thread is awake anyway, so the goodbyes that were left unread cost no wake-up now.
    fn read_all_goodbyes(&mut self) {
        for link in self.links.values_mut() {
            link.is_left_unread = false;
        }
    }

    /// Tells the dialogue of the backends in service.
    pub fn list_backends(&mut self, env: &mut RoutedContext<'_>) {
        let snapshot = env.placement.snapshot();
        let in_service = snapshot
            .backends
            .iter()
            .flatten()
            .filter(|backend| !backend.shown.down);
        let route = Route::default();
        let targets = in_service
            .map(|backend| self.target(backend.id, &route, env))
            .collect();
        self.tell(Event::Backends(targets), env);
    }

    pub fn dial_backend(
        &mut self,
        id: UpstreamId,
        target: Result<Target, UpstreamFailure>,
        env: &mut RoutedContext<'_>,
    ) {
        match target.and_then(|target| self.connect(id, target, env)) {
            Ok(link) => drop(self.links.insert(id, link)),
            Err(failure) => self.tell(Event::Failed(id, failure), env),
        }
    }

    /// Whether one more connection to this backend may begin. At the limit of clients a client may have only one, whose
    /// descriptor was counted with the client's own.
    fn admit(
        &mut self,
        address: BackendService,
        env: &mut RoutedContext<'_>,
    ) -> Result<(), UpstreamFailure> {
        if env.link.proxy.unreachable.contains(address) {
            return Err(UpstreamFailure::Connect(
                "this proxy cannot reach the backend".to_owned(),
            ));
        }
        let Some(limit) = env.common.balance.is_full() else {
            return Ok(());
        };
        if self.links.values().any(|link| !link.is_parting()) {
            return Err(UpstreamFailure::Connect(format!(
                "{} allows no more connections",
                limit.set_by
            )));
        }
        for id in self.links_where(RoutedLink::is_parting) {
            self.drop_link(id, env);
        }
        Ok(())
    }

    fn connect(
        &mut self,
        id: UpstreamId,
        target: Target,
        env: &mut RoutedContext<'_>,
    ) -> Result<RoutedLink, UpstreamFailure> {
        let address = target.address;
        self.admit(address, env)?;
        let protocol = self.service.spec.protocol;
        let of_tag = self.service.link.of_tag(target.tag.as_deref());
        let caller = Caller::Client(&self.context.origin, Some(&target.route));
        let mut plan = of_tag.plan(address, caller, || {
            of_tag.name(env.placement.host_name(address.id()))
        });
        // Dovecot's quota-status has no TLS.
        if protocol == RoutedProtocol::QuotaStatus {
            plan.tls = TlsPlan::Never;
        }
        let entry = env.common.links.vacant_entry();
        let token = entry.key();
        let options = DialOptions {
            token: Token::RoutedBackend(token).into(),
            connect_by: env.now.after(nanos(CONNECT_TIMEOUT)),
            prepare: (protocol == RoutedProtocol::Doveadm).then_some(prepare_for_command),
        };
        let dialer = env.placement.dialer(&self.service.link);
        let upstream = match dialer.dial(plan, options, env.io) {
            Ok(upstream) => upstream,
            Err(DialError::Fenced) => return Err(UpstreamFailure::Aborted(FENCED)),
            Err(DialError::Io(error)) => {
                self.note_error(address, &error, env);
                return Err(UpstreamFailure::Connect(error.to_string()));
            }
        };
        entry.insert(LinkOwner::Client(self.key, id));
        // Two connections to backends count as one client.
        if !env.common.links.len().is_multiple_of(2) {
            env.common.balance.count_one_more(env.link.thread);
        }
        Ok(RoutedLink::new(upstream, token, address))
    }

    /// Something has happened to the socket of an upstream.
    pub fn link_happened(
        &mut self,
        id: UpstreamId,
        event: driver::Event,
        env: &mut RoutedContext<'_>,
    ) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        match event {
            driver::Event::Ended(..) if link.is_parting() => self.drop_link(id, env),
            _ if link.is_parting() => {}
            driver::Event::Connected(_) => self.link_connected(id, env),
            driver::Event::Received(_) => self.link_received(id, None, env),
            // Its last answers may still be unread.
            driver::Event::WriteClosed(_) if !link.has_finished => env.io.read(link.sock()),
            driver::Event::Ended(_, None)
                if link.is_announced && !link.upstream.is_handshaking() =>
            {
                self.link_finished(id, env);
            }
            driver::Event::Ended(_, error) => {
                let error = error.unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into());
                let address = link.address();
                // A reused link may have ended while it was idle.
                if link.is_announced && (is_silence(&error) || !link.is_reused()) {
                    self.give_up_tasks(address, &error, env);
                }
                self.note_error(address, &error, env);
                self.link_failed(id, error.to_string(), env);
            }
            driver::Event::WriteClosed(_) => {
                self.link_failed(id, "closed by the backend".to_owned(), env)
            }
            _ => {}
        }
    }

    fn link_connected(&mut self, id: UpstreamId, env: &mut RoutedContext<'_>) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        match link.upstream.connected(env.io) {
            Ok(Opening::Plain) => {
                link.is_announced = true;
                link.announced_at = Some(env.now);
                self.tell(Event::Connected(id), env);
            }
            Ok(Opening::Handshake) => {}
            Err(error) => self.link_failed(id, error.to_string(), env),
        }
    }

    /// Takes what the driver has received, or the `kept` bytes behind a command that begins TLS.
    fn link_received(&mut self, id: UpstreamId, kept: Option<&[u8]>, env: &mut RoutedContext<'_>) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let input = link.upstream.receive(kept, env.io);
        let has_finished = link.upstream.has_finished();
        let later_fault = link.upstream.fault();
        let received = input.plain.as_ref().map_or(0, |plain| plain.len() as u64);
        let has_answered = received > 0;
        link.received += received;
        if let Some(slot) = link.slot.as_mut().filter(|_| has_answered) {
            slot.set_unanswered(false);
        }
        if input.is_secured {
            link.announced_at = Some(env.now);
            let event = match std::mem::replace(&mut link.is_announced, true) {
                true => Event::Secured(Peer::Upstream(id)),
                false => Event::Connected(id),
            };
            self.tell(event, env);
        }
        match input.plain {
            Ok(plain) if plain.is_empty() => {}
            Ok(plain) => self.tell(Event::Received(Peer::Upstream(id), &plain), env),
            Err(fault) => return self.tls_failed(id, &fault, env),
        }
        if let Some(fault) = later_fault.filter(|_| self.links.contains_key(&id)) {
            self.tls_failed(id, &fault, env);
        } else if has_finished {
            self.link_finished(id, env);
        }
    }

    fn link_finished(&mut self, id: UpstreamId, env: &mut RoutedContext<'_>) {
        if let Some(link) = self.links.get_mut(&id).filter(|link| !link.has_finished) {
            link.has_finished = true;
            self.tell(Event::Finished(Peer::Upstream(id)), env);
        }
    }

    /// Fails a link. Its holds learn of a failed handshake here, since the dialogue sees only a lost connection.
    fn tls_failed(&mut self, id: UpstreamId, error: &TlsError, env: &mut RoutedContext<'_>) {
        if let Some(link) = self.links.get(&id)
            && !link.is_reused()
            && error.kind() != TlsErrorKind::Other
        {
            self.blame(link.address(), FailureSource::Tls);
        }
        self.link_failed(id, error.explain(TlsPeer::Backend), env);
    }

    /// The connection to this backend has failed with `error`, at its connect or later.
    fn note_error(&mut self, backend: BackendService, error: &io::Error, env: &RoutedContext<'_>) {
        let unreachable = &env.link.proxy.unreachable;
        unreachable.note_error(backend, error, env.now);
        if homing_os::is_local_fault(error) {
            self.blame(backend, FailureSource::Socket);
        }
    }

    /// The tasks at this backend will get no final reply, and their processes may go on.
    fn give_up_tasks(
        &self,
        backend: BackendService,
        error: &io::Error,
        env: &mut RoutedContext<'_>,
    ) {
        let Some(doubt) = backend_end(Some(error)).doubt(LastWords::default()) else {
            return;
        };
        for session in self
            .holds
            .values()
            .filter_map(|hold| hold.session_at(backend))
        {
            env.give_up(session.live(), doubt);
        }
    }

    /// Tells the holds at this backend why they fail.
    fn blame(&mut self, backend: BackendService, source: FailureSource) {
        for hold in self.holds.values_mut() {
            if hold
                .target()
                .is_some_and(|target| target.address == backend)
            {
                hold.source.get_or_insert(source);
            }
        }
    }

    fn link_failed(&mut self, id: UpstreamId, why: String, env: &mut RoutedContext<'_>) {
        if let Some(link) = self.links.get(&id) {
            env.placement.connection_failed(link.address().id());
        }
        let failure = match self.links.get(&id).is_some_and(|link| link.is_announced) {
            true => UpstreamFailure::Lost(why),
            false => UpstreamFailure::Connect(why),
        };
        match self.links.get_mut(&id).filter(|link| link.is_reused()) {
            // The dialogue closes the link, or replaces it and needs its slot for that.
            Some(link) => link.has_finished = true,
            None => self.drop_link(id, env),
        }
        self.tell(Event::Failed(id, failure), env);
    }

    pub fn start_link_tls(&mut self, id: UpstreamId, behind: &[u8], env: &mut RoutedContext<'_>) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        link.flush(env.io);
        match link.upstream.start_tls(env.io) {
            Ok(()) if behind.is_empty() => {}
            Ok(()) => self.link_received(id, Some(behind), env),
            Err(error) => self.link_failed(id, error.to_string(), env),
        }
    }

    /// Closes a connection in order. The sessions at its backend stay registered until the backend has closed it too.
    /// What the driver has not been given yet is dropped.
    pub fn close_link(&mut self, id: UpstreamId, env: &mut RoutedContext<'_>) {
        let is_open = |link: &RoutedLink| link.upstream.is_connected() && !link.has_finished;
        if !self.links.get(&id).is_some_and(is_open) {
            return self.drop_link(id, env);
        }
        let Some(link) = self.take_link(id, env) else {
            return;
        };
        let backend = link.address();
        let holds = self.holds.values();
        let sessions = holds.filter_map(|hold| hold.session_at(backend)).collect();
        env.close_backend(EndedConnection {
            connected: link.announced_at.unwrap_or(env.now),
            stream: link.upstream.into_stream(),
            backend,
            sessions,
            scanner: None,
            sends_close_notify: true,
            is_superseded: false,
            last_words: None,
        });
    }

    /// Closes a connection that has failed, or that the backend has had its time to close. What the backend has not
    /// acknowledged is dropped: its user may have another backend soon.
    fn drop_link(&mut self, id: UpstreamId, env: &mut RoutedContext<'_>) {
        if let Some(link) = self.take_link(id, env) {
            close_at_once(&link.upstream, env.io);
        }
    }

    fn take_link(&mut self, id: UpstreamId, env: &mut RoutedContext<'_>) -> Option<RoutedLink> {
        let link = self.links.remove(&id)?;
        env.common.links.remove(link.token);
        Some(link)
    }

    /// Closes all connections to a backend. Returns what the dialogue is to learn of that.
    pub fn abort_links(
        &mut self,
        backend: BackendId,
        why: &'static str,
        env: &mut RoutedContext<'_>,
    ) -> Vec<Event<'static>> {
        let mut events = Vec::new();
        for id in self.links_where(|link| link.address().id() == backend) {
            if !self.links[&id].is_parting() {
                events.push(Event::Failed(id, UpstreamFailure::Aborted(why)));
            }
            self.close_link(id, env);
        }
        events
    }

    /// Closes the connections whose backend has had its time after the goodbye.
    pub fn tick_links(&mut self, env: &mut RoutedContext<'_>) {
        self.read_all_goodbyes();
        for id in self.links_where(|link| link.is_overdue(env.now)) {
            self.drop_link(id, env);
        }
    }

    fn links_where(&self, is_meant: impl Fn(&RoutedLink) -> bool) -> Vec<UpstreamId> {
        let meant = self.links.iter().filter(|entry| is_meant(entry.1));
        meant.map(|entry| *entry.0).collect()
    }
}
