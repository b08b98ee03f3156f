//! A client's connections to backends.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;

use homing_core::Mono;
use homing_mail::Secret;
use homing_mail::check::Route;
use homing_mail::routed::{
    Event, HoldId, Peer, RoutedProtocol, Target, UpstreamFailure, UpstreamId,
};
use homing_net::driver::{self, Driver, Sock};
use homing_net::{TlsPeer, tcp};
use homing_settings::BackendTls;
use homing_user_table::permit::{FENCED_SEND_LIMIT, Lapse};

use super::Env;
use super::backend_slots::BackendSlot;
use super::client::Client;
use crate::backend::closing::EndedConnection;
use crate::backend::link::keep_alive;
use crate::backend::unreachable::is_silence;
use crate::connection::{CONNECT_TIMEOUT, FENCED, backend_tls, untaken};
use crate::worker::token::Token;
use homing_shared::backend::{ProxyHeader, Upstream};

/// How long a backend may take to close after its goodbye.
const PARTING: u64 = 5 * Mono::SECOND;
/// Shorter pieces are joined with their neighbours: the copy costs less than another packet.
const SHORT: usize = 16 * 1024;

/// One connection to a backend.
pub(super) struct Link {
    upstream: Upstream,
    /// Its index in `Common::links`.
    token: usize,
    target: Target,
    /// What is sent when all actions are done, and the proxy may relay.
    out: Vec<Vec<u8>>,
    /// Its share of `lmtp_backend_max_connections`.
    pub slot: Option<BackendSlot>,
    /// The dialogue knows that it is connected.
    is_announced: bool,
    /// Nothing more comes from it.
    has_finished: bool,
    /// Its sending side is closed once all is sent.
    is_finishing: bool,
    /// The dialogue has done with it. It is closed then at the latest.
    parts_by: Option<Mono>,
    /// Its goodbye is read only when the thread is awake anyway. That spares a delivery two of nine wake-ups.
    is_left_unread: bool,
}

impl Link {
    pub fn sock(&self) -> Sock {
        self.upstream.sock
    }

    pub fn address(&self) -> SocketAddr {
        self.target.address
    }

    pub fn sent(&self) -> u64 {
        self.upstream.sent
    }

    pub fn is_parting(&self) -> bool {
        self.parts_by.is_some()
    }

    pub fn next_due(&self, now: Mono) -> Option<Mono> {
        if self.is_left_unread {
            Some(now.after(1))
        } else {
            self.parts_by
        }
    }

    pub fn queue(&mut self, bytes: Vec<u8>) {
        match self.out.last_mut() {
            Some(last)
                if last.len() + bytes.len() <= 2 * SHORT && last.len().min(bytes.len()) < SHORT =>
            {
                last.extend_from_slice(&bytes);
            }
            _ => self.out.push(bytes),
        }
    }

    /// Whether fewer than `most` bytes wait for it. If not, an event follows.
    pub fn has_room(&mut self, most: usize, io: &mut dyn Driver) -> bool {
        if self.out.iter().map(Vec::len).sum::<usize>() >= SHORT {
            self.flush(io);
        }
        io.has_room(self.sock(), most)
    }

    pub fn flush(&mut self, io: &mut dyn Driver) {
        if let Some(slot) = self.slot.as_mut().filter(|_| !self.out.is_empty()) {
            slot.set_unanswered(true);
        }
        for bytes in self.out.drain(..) {
            self.upstream.send(Secret::new(bytes), io);
        }
        self.is_finishing = self.is_finishing && !self.upstream.half_close(io);
    }

    pub fn finish(&mut self, io: &mut dyn Driver) {
        self.flush(io);
        self.upstream.finish(io);
        self.is_finishing = true;
    }

    fn part(&mut self, env: &Env<'_>) {
        let patience = if self.has_finished { 0 } else { PARTING };
        (self.parts_by, self.is_left_unread) = (Some(env.now.after(patience)), true);
        if let Some(slot) = self.slot.take() {
            slot.complete(env.now);
        }
    }

    /// `is_wanted`: the dialogue reads from it. `streams`: its answers may be long.
    pub fn listen(&self, is_wanted: bool, streams: bool, io: &mut dyn Driver) {
        let is_wanted = is_wanted || self.upstream.is_handshaking() || self.is_parting();
        if !is_wanted || self.is_left_unread || self.has_finished || !self.upstream.is_connected() {
            return;
        }
        match streams || self.is_parting() {
            true => io.read_ahead(self.sock()),
            false => io.read(self.sock()),
        }
    }
}

impl Client {
    pub fn dial(&mut self, id: UpstreamId, hold: HoldId, env: &mut Env<'_>) {
        let target = self.holds.get(&hold).and_then(|it| it.target()).cloned();
        let target = target.ok_or(UpstreamFailure::Aborted("the user has no place any more"));
        self.dial_backend(id, target, env);
    }

    /// The dialogue has said goodbye to an upstream.
    pub fn part(&mut self, id: UpstreamId, env: &Env<'_>) {
        self.links
            .values_mut()
            .for_each(|it| it.is_left_unread = false);
        self.links
            .get_mut(&id)
            .into_iter()
            .for_each(|it| it.part(env));
    }

    /// Tells the dialogue of the backends in service.
    pub fn list_backends(&mut self, env: &mut Env<'_>) {
        let snapshot = env.placement.snapshot();
        let in_service = snapshot
            .backends
            .iter()
            .flatten()
            .filter(|it| !it.shown.down);
        let route = Route::default();
        let targets = in_service
            .map(|it| self.target(it.ip, &route, env))
            .collect();
        self.tell(Event::Backends(targets), env);
    }

    pub fn dial_backend(
        &mut self,
        id: UpstreamId,
        target: Result<Target, UpstreamFailure>,
        env: &mut Env<'_>,
    ) {
        match target.and_then(|target| self.connect(id, target, env)) {
            Ok(link) => drop(self.links.insert(id, link)),
            Err(failure) => self.tell(Event::Failed(id, failure), env),
        }
    }

    /// Whether one more connection to this backend may begin.
    fn admit(&self, address: SocketAddr, env: &Env<'_>) -> Result<(), UpstreamFailure> {
        let registry = &env.link.registry;
        if env.placement.permit().lapse() == Some(Lapse::Fence) {
            return Err(UpstreamFailure::Aborted(FENCED));
        }
        if registry.unreachable.contains(address) {
            return Err(UpstreamFailure::Connect(
                "this proxy cannot reach the backend".to_owned(),
            ));
        }
        if let Some(limit) = env
            .common
            .balance
            .is_full()
            .filter(|_| self.links.values().any(|it| !it.is_parting()))
        {
            return Err(UpstreamFailure::Connect(format!(
                "{} allows no more connections",
                limit.set_by
            )));
        }
        Ok(())
    }

    fn connect(
        &self,
        id: UpstreamId,
        target: Target,
        env: &mut Env<'_>,
    ) -> Result<Link, UpstreamFailure> {
        let (address, protocol) = (target.address, self.service.spec.protocol);
        self.admit(address, env)?;
        let place = env.common.links.vacant_entry();
        let token = place.key();
        let dialled = self
            .service
            .link
            .socket_from(target.route.source, address)
            .and_then(|fd| {
                // The others have timeouts. A command may be silent for hours.
                if protocol == RoutedProtocol::Doveadm {
                    keep_alive(&fd);
                    tcp::bound_unsent(fd.as_fd());
                }
                if env.placement.permit().is_lease() {
                    tcp::set_send_limit(fd.as_fd(), FENCED_SEND_LIMIT);
                }
                let until = env.now.after(CONNECT_TIMEOUT);
                Upstream::dial(
                    fd,
                    address,
                    until,
                    Token::RoutedBackend(token).into(),
                    env.io,
                )
            });
        let upstream = dialled.map_err(|error| UpstreamFailure::Connect(error.to_string()))?;
        place.insert((self.key, id));
        Ok(Link {
            upstream,
            token,
            target,
            out: Vec::new(),
            slot: None,
            is_announced: false,
            has_finished: false,
            is_finishing: false,
            parts_by: None,
            is_left_unread: false,
        })
    }

    /// Something has happened to the socket of an upstream.
    pub fn link_happened(&mut self, id: UpstreamId, event: driver::Event, env: &mut Env<'_>) {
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
                if is_silence(&error) {
                    env.link.registry.unreachable.suspect(link.address());
                }
                self.link_failed(id, error.to_string(), env);
            }
            driver::Event::WriteClosed(_) => {
                self.link_failed(id, "closed by the backend".to_owned(), env)
            }
            _ => {}
        }
    }

    fn link_connected(&mut self, id: UpstreamId, env: &mut Env<'_>) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let origin = &self.context.origin;
        let own = self.service.link.of_tag(link.target.tag.as_deref());
        let header = own.header(ProxyHeader::Client(origin.client, origin.local));
        link.upstream.connected(header, env.io);
        let tls = backend_tls(
            Some(&link.target.route),
            own.config(),
            link.address().port(),
        );
        // Dovecot's quota-status has no TLS.
        link.is_announced = tls != BackendTls::Implicit
            || self.service.spec.protocol == RoutedProtocol::QuotaStatus;
        match link.is_announced {
            true => self.tell(Event::Connected(id), env),
            false => self.start_link_tls(id, &[], env),
        }
    }

    /// Takes what the driver has received, or the `kept` bytes behind a command that begins TLS.
    fn link_received(&mut self, id: UpstreamId, kept: Option<&[u8]>, env: &mut Env<'_>) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let input = link.upstream.receive(kept, env.io);
        let has_finished = link.upstream.has_finished();
        let later_fault = link.upstream.fault();
        let has_answered = input.plain.as_ref().is_ok_and(|it| !it.is_empty());
        if let Some(slot) = link.slot.as_mut().filter(|_| has_answered) {
            slot.set_unanswered(false);
        }
        if input.is_secured {
            let event = match std::mem::replace(&mut link.is_announced, true) {
                true => Event::Secured(Peer::Upstream(id)),
                false => Event::Connected(id),
            };
            self.tell(event, env);
        }
        match input.plain {
            Ok(plain) if plain.is_empty() => {}
            Ok(plain) => self.tell(Event::Received(Peer::Upstream(id), &plain), env),
            Err(fault) => return self.link_failed(id, fault.explain(TlsPeer::Backend), env),
        }
        if let Some(fault) = later_fault.filter(|_| self.links.contains_key(&id)) {
            self.link_failed(id, fault.explain(TlsPeer::Backend), env);
        } else if has_finished {
            self.link_finished(id, env);
        }
    }

    fn link_finished(&mut self, id: UpstreamId, env: &mut Env<'_>) {
        if let Some(link) = self.links.get_mut(&id).filter(|it| !it.has_finished) {
            link.has_finished = true;
            self.tell(Event::Finished(Peer::Upstream(id)), env);
        }
    }

    fn link_failed(&mut self, id: UpstreamId, why: String, env: &mut Env<'_>) {
        let failure = match self.links.get(&id).is_some_and(|it| it.is_announced) {
            true => UpstreamFailure::Lost(why),
            false => UpstreamFailure::Connect(why),
        };
        self.drop_link(id, env);
        self.tell(Event::Failed(id, failure), env);
    }

    pub fn start_link_tls(&mut self, id: UpstreamId, behind: &[u8], env: &mut Env<'_>) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        link.flush(env.io);
        let own = self.service.link.of_tag(link.target.tag.as_deref());
        let ip = link.address().ip();
        let name = || own.name(env.placement.host_name(ip));
        let tls = own.tls_by_route(ip, Some(&link.target.route), name);
        match link.upstream.start_tls(tls, env.io) {
            Ok(()) if behind.is_empty() => {}
            Ok(()) => self.link_received(id, Some(behind), env),
            Err(error) => self.link_failed(id, error.to_string(), env),
        }
    }

    /// Closes a connection in order. The sessions at its backend stay registered until the backend has closed it too.
    /// What the driver has not been given yet is dropped.
    pub fn close_link(&mut self, id: UpstreamId, env: &mut Env<'_>) {
        let is_open = |link: &Link| link.upstream.is_connected() && !link.has_finished;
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
            stream: link.upstream.into_stream(),
            backend,
            sessions,
            scanner: None,
            sends_close_notify: true,
            is_superseded: false,
        });
    }

    /// Closes a connection that has failed, or that the backend has had its time to close. What the backend has not
    /// acknowledged is dropped: its user may have another backend soon.
    fn drop_link(&mut self, id: UpstreamId, env: &mut Env<'_>) {
        if let Some(link) = self.take_link(id, env) {
            if untaken(&link.upstream, env.io) > 0 {
                tcp::abort(env.io.fd(link.sock()));
            }
            env.io.close(link.sock());
        }
    }

    fn take_link(&mut self, id: UpstreamId, env: &mut Env<'_>) -> Option<Link> {
        let link = self.links.remove(&id)?;
        env.common.links.remove(link.token);
        Some(link)
    }

    /// Closes all connections to a backend. Returns what the dialogue is to learn of that.
    pub fn abort_links(
        &mut self,
        backend: IpAddr,
        why: &'static str,
        env: &mut Env<'_>,
    ) -> Vec<Event<'static>> {
        let meant = self
            .links
            .iter()
            .filter(|(_, it)| it.address().ip() == backend);
        let mut events = Vec::new();
        for (id, is_parting) in Vec::from_iter(meant.map(|(id, it)| (*id, it.is_parting()))) {
            self.close_link(id, env);
            events
                .extend((!is_parting).then_some(Event::Failed(id, UpstreamFailure::Aborted(why))));
        }
        events
    }

    pub fn tick_links(&mut self, env: &mut Env<'_>) {
        self.links
            .values_mut()
            .for_each(|it| it.is_left_unread = false);
        let late = self
            .links
            .iter()
            .filter(|(_, it)| it.parts_by.is_some_and(|at| at <= env.now));
        for id in Vec::from_iter(late.map(|(id, _)| *id)) {
            self.drop_link(id, env);
        }
    }
}
