//! New clients: they wait in order of arrival, and get a slot, memory and CPU time only as far as sessions do not suffer.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use homing_core::failures::Reason;
use homing_core::listener_faults::ListenerFault;
use homing_core::log_limit::left_out;
use homing_core::{Mono, say};
use homing_mail::login_slots::{LoginSlots, Urgency};
use homing_mail::routed::RoutedProtocol;
use homing_os::io::{has_hung_up, unread, write};
use homing_os::wiping_allocator::make_slot;
use homing_os::{clock, refusal, tcp};
use homing_settings::bound_listener::NotAllowed;
use homing_wire::outcomes::Fault;
use socket2::SockRef;

use super::Worker;
use super::connection::Connection;
use super::newcomers::{ClientClass, Newcomer};
use crate::config::Served;
use crate::config::routed_service::RoutedService;
use crate::limits::session_limit::SessionLimit;
use crate::listen::proxy_headers::Known;
use crate::login::Login;
use crate::messages::ThreadCommand;
use crate::metrics::counts::TurnedAway;
use crate::origin::Peer;
use crate::sockets::buffers::Width;
use crate::timers::since;

/// Connections of one thread before their login. More would only wait longer at the backends.
const MAX_PREAUTH_CONNECTIONS: usize = 4096;
/// The time for greetings in one turn of the loop, and for TLS handshakes. The last one may run over it: an RSA-4096
/// signature takes 5 ms. A command and its answer need two turns.
const GREETING_TIME: Duration = Duration::from_millis(1);
const HANDSHAKE_TIME: Duration = Duration::from_millis(2);
/// Connections that are closed for new ones in one turn. Each writes a line to the log.
const MAX_EVICTIONS: usize = 512;
/// A client that has waited this long for its greeting may have hung up.
const STALE: Duration = Duration::from_millis(50);
/// A client that has waited this long for its greeting gets a temporary failure. Clients give up near that time.
const MAX_WAIT: Duration = Duration::from_secs(60);

const NO_MEMORY: &str =
    "slow clients use all the memory for buffers; raise the memory limit, or add a proxy";
/// Both ends of a connection to a Unix socket, as logs and backends name them.
const ON_PATH: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

impl Worker {
    pub(super) fn cannot_accept(&mut self, error: &io::Error, now: Mono) {
        if let Some(more) = self.log.allow(now) {
            say!(Level::Warning, refusal("a mail client", error), more);
        }
    }

    /// A listener has accepted a connection.
    pub(super) fn accepted(&mut self, number: usize, fd: OwnedFd, now: Mono) {
        let Some(service) = self.listeners.get(number).cloned() else {
            return;
        };
        if let Served::Routed(routed) = &service
            && let Some(peer) = self.lmtp_test(&fd, routed, now)
        {
            return self
                .routed
                .begin(fd, Arc::clone(routed), peer, &mut self.thread, now);
        }
        if !self.is_test_login(&fd, &service, now)
            && let Err(rejected) = service.gate().admit(fd.as_fd())
        {
            return self.not_allowed(&fd, &service, rejected, now);
        }
        // Each has a time of its own: only those that came before it make room for it.
        let arrived = clock::mono();
        self.count();
        if let Some(limit) = self.balance.is_full() {
            // Nobody has to go for a client that is not served anyway.
            let link = &self.thread.link;
            if addresses(&fd, &service).is_some_and(|(client, _)| link.rejects_banned(client.ip()))
            {
                return;
            }
            match self.balance.make_room() {
                Some(own) if own == self.thread.link.thread => self.newcomers.owe(arrived),
                Some(other) => self
                    .balance
                    .mailbox(other)
                    .send(ThreadCommand::MakeRoom(arrived)),
                None => {
                    self.report_limit(&fd, &service, limit, now);
                    let why = limit_reached(limit);
                    return self.turn_away(&fd, &service, TurnedAway::Limit, &why, now);
                }
            }
        }
        let thread = self.thread.link.thread;
        if let Some(fd) = self
            .balance
            .keep(thread, self.load(), fd, &service, arrived)
        {
            self.serve(fd, service, arrived);
        }
    }

    /// The client of an LMTP connection that `homing check --login` has announced. It bypasses `allow`, so it must stay
    /// on this thread: another one would take it for an MTA.
    fn lmtp_test(&self, fd: &OwnedFd, service: &Arc<RoutedService>, now: Mono) -> Option<Peer> {
        let test_logins = &self.thread.link.proxy.test_logins;
        if !test_logins.has_any()
            || service.spec.protocol != RoutedProtocol::Lmtp
            || !self.state.is_open()
        {
            return None;
        }
        let addresses = addresses(fd, &Served::Routed(Arc::clone(service)))?;
        let client = test_logins.take(addresses.0, now)?;
        Some(Peer::of_test(addresses, client))
    }

    /// Counts a client that is refused at the limit for the status, if sessions fill nine tenths of the limit. Otherwise
    /// a flood of connections without a login is the cause, which anybody can send.
    ///
    /// A stranger can also fill the last tenth, so the verdict ignores a network from which nobody has logged in.
    fn report_limit(&self, fd: &OwnedFd, service: &Served, limit: SessionLimit, now: Mono) {
        if self.thread.link.registry.sessions.len() < limit.most - limit.most / 10 {
            return;
        }
        let user_table = self.thread.placement.user_table();
        user_table
            .failures
            .lock()
            .count(Reason::ConnectionLimit, now);
        let outcomes = &user_table.outcomes;
        let harms_users = match service {
            Served::Routed(_) => true,
            // A load balancer has not named its client yet, and brings the real users too.
            Served::Login(service) => homing_os::peer(fd).is_some_and(|peer| {
                service.is_balancer(peer.ip()) || outcomes.clients.knows_network(peer.ip())
            }),
        };
        if harms_users {
            outcomes.rejections.lock().record(Fault::Limit, now);
        }
    }

    /// Takes the connections that other threads have for this one.
    pub(super) fn serve_given(&mut self) {
        while let Some((fd, service, arrived)) =
            self.balance.take(self.thread.link.thread, self.load())
        {
            self.serve(fd, service, arrived);
        }
    }

    /// Whether `homing check --login` has announced this mail client. It bypasses `allow`.
    fn is_test_login(&self, fd: &OwnedFd, service: &Served, now: Mono) -> bool {
        let test_logins = &self.thread.link.proxy.test_logins;
        test_logins.has_any()
            && matches!(service, Served::Login(_))
            && homing_os::peer(fd).is_some_and(|peer| test_logins.is_announced(peer, now))
    }

    /// An MTA that `allow` lacks gets a temporary failure, and the status names it. A mail client gets no greeting: those
    /// are strangers as a rule, and would hide the MTA.
    fn not_allowed(&self, fd: &OwnedFd, service: &Served, rejected: NotAllowed, now: Mono) {
        if let (Served::Routed(_), Some(ends)) = (service, rejected.ends) {
            let faults = &self.thread.placement.user_table().outcomes.listener_faults;
            faults.lock().record(ListenerFault::NotAllowed, ends, now);
            say_full(fd, service);
        }
    }

    /// Clients of `allow` need no slot, and wait in no queue.
    fn serve_routed(&mut self, fd: OwnedFd, service: Arc<RoutedService>) {
        let served = Served::Routed(Arc::clone(&service));
        let now = clock::mono();
        if !self.state.is_open() {
            return say_full(&fd, &served);
        }
        if self.thread.budget.is_exceeded() {
            return self.turn_away(&fd, &served, TurnedAway::Memory, NO_MEMORY, now);
        }
        let addresses = match service.spec.address {
            Some(_) => addresses(&fd, &served),
            None => Some((ON_PATH, ON_PATH)),
        };
        if let Some(peer) = addresses.map(Peer::direct) {
            self.routed.begin(fd, service, peer, &mut self.thread, now);
        }
    }

    fn serve(&mut self, fd: OwnedFd, served: Served, arrived: Mono) {
        let service = match &served {
            Served::Login(service) => Arc::clone(service),
            Served::Routed(service) => return self.serve_routed(fd, Arc::clone(service)),
        };
        // Another process may have taken over: it serves the client's next try.
        if self.state.is_exiting() {
            return;
        }
        // A client that has gone already is nobody's concern.
        let Some(addresses) = addresses(&fd, &served) else {
            return;
        };
        let test_logins = &self.thread.link.proxy.test_logins;
        if let Some(client) = test_logins.take(addresses.0, arrived) {
            return self.enqueue((fd, service, Peer::of_test(addresses, client)), arrived);
        }
        if !service.is_balancer(addresses.0.ip()) {
            return self.enqueue((fd, service, Peer::direct(addresses)), arrived);
        }
        let outcomes = &self.thread.placement.user_table().outcomes;
        if let Some(known) = self.arrivals.begin(
            fd,
            service,
            addresses,
            arrived,
            &mut *self.thread.io,
            outcomes,
        ) {
            self.enqueue(known, arrived);
        }
    }

    /// A client whose address is known waits for its greeting.
    pub(super) fn enqueue(&mut self, client: Known, arrived: Mono) {
        let (fd, service, peer) = &client;
        let ip = peer.client.ip();
        let link = &self.thread.link;
        if link.rejects_banned(ip) {
            return;
        }
        let is_unlimited =
            link.penalties.is_unlimited(ip) || crate::origin::may_name(&service.config, ip);
        let is_narrow = self.thread.budget.starts_narrow();
        if is_narrow {
            tcp::narrow(fd.as_fd());
        }
        let newcomer = Newcomer {
            client,
            arrived,
            is_narrow,
        };
        let class = match is_unlimited {
            true => ClientClass::Unlimited,
            false => ClientClass::Limited,
        };
        self.newcomers.push(class, newcomer);
    }

    /// The queue whose first client is greeted next. `None`: nobody waits, or there is no room.
    #[inline]
    pub(super) fn next_queue(&self) -> Option<ClientClass> {
        if self.newcomers.is_empty() || self.thread.budget.is_full_of_logins() {
            return None;
        }
        let has_slot = self.login_slots.taken() < MAX_PREAUTH_CONNECTIONS;
        let classes = ClientClass::ALL
            .into_iter()
            .filter(|&class| class == ClientClass::Unlimited || has_slot);
        let first = |class| Some((self.newcomers.first_arrival(class)?, class));
        classes.filter_map(first).min().map(|(_, class)| class)
    }

    /// The last work of a turn, when sessions and kicks have had theirs.
    pub(super) fn admit(&mut self) {
        if self.next_queue().is_some() {
            self.greet_until(clock::mono() + GREETING_TIME);
        }
        self.make_owed_room();
        if self.thread.handshakes.is_empty() {
            return;
        }
        let mut now = clock::mono();
        let end = now + HANDSHAKE_TIME;
        while now < end
            && let Some(key) = self.thread.handshakes.pop()
        {
            self.heed_permit();
            self.with_conn(key, now, Connection::shake_hands);
            now = clock::mono();
        }
    }

    /// Greets the clients that wait, as far as there is room, and at least one.
    pub(super) fn greet_until(&mut self, end: Mono) {
        let mut now = clock::mono();
        while let Some(class) = self.next_queue()
            && let Some(newcomer) = self.newcomers.pop_oldest(class)
        {
            self.greet(newcomer, class == ClientClass::Limited, now);
            now = clock::mono();
            if now >= end {
                return;
            }
        }
    }

    fn greet(&mut self, newcomer: Newcomer, takes_slot: bool, now: Mono) {
        let Newcomer {
            client: (fd, service, peer),
            arrived,
            is_narrow,
        } = newcomer;
        let client = peer.client.ip();
        let is_banned = || self.thread.link.rejects_banned(client);
        if now.duration_since(arrived) >= STALE && (has_gone(&fd) || is_banned()) {
            return;
        }
        if self.thread.budget.is_exceeded() {
            return self.turn_away(
                &fd,
                &Served::Login(service),
                TurnedAway::Memory,
                NO_MEMORY,
                now,
            );
        }
        make_slot(&mut self.conns);
        let place = self.conns.vacant_entry();
        let key = place.key();
        let width = if is_narrow {
            Width::Narrow
        } else {
            Width::Initial
        };
        let Ok(mut login) =
            Login::new(fd, key, service, peer, width, &mut self.thread.context(now))
        else {
            return;
        };
        login.queued_since(arrived);
        place.insert(Connection::Login(login));
        self.keys_used = self.keys_used.max(key + 1);
        let slots = match takes_slot {
            true => &mut self.login_slots,
            false => &mut self.unlimited_logins,
        };
        slots.enter(key, client, since(arrived), since(now));
        self.with_login(key, now, Login::drive);
    }

    /// Ten times a second: held logins and slow connections make room for clients that wait, or for memory.
    pub(super) fn make_room(&mut self, now: Mono) {
        let is_late = |arrived: Mono| now.duration_since(arrived) >= MAX_WAIT;
        for class in ClientClass::ALL {
            for _ in 0..MAX_EVICTIONS {
                if !self.newcomers.first_arrival(class).is_some_and(is_late) {
                    break;
                }
                let late = self.newcomers.pop_oldest(class);
                let why = "it has waited a minute for other logins; check the backends and the auth service";
                self.turn_away_waiting(late, TurnedAway::Wait, why, now);
            }
        }
        let wanted = match self.next_queue() {
            _ if self.thread.budget.is_exceeded() => MAX_EVICTIONS,
            None => self.newcomers.len(),
            Some(_) => 0,
        };
        let left =
            wanted - self.evict_some(|worker| &worker.login_slots, Urgency::CanWait, wanted, now);
        if self.thread.budget.is_exceeded() || self.thread.budget.is_full_of_logins() {
            self.evict_some(
                |worker| &worker.unlimited_logins,
                Urgency::CanWait,
                left,
                now,
            );
        }
    }

    /// Brings the proxy back to its limit of connections.
    fn make_owed_room(&mut self) {
        let owed = self.newcomers.owed();
        if owed.connections == 0 {
            return;
        }
        let now = clock::mono();
        let urgency = Urgency::Arrived(owed.last_arrival);
        let mut closed =
            self.evict_some(|worker| &worker.login_slots, urgency, owed.connections, now);
        // While clients are being greeted, they are the victims of the next turn.
        if self.next_queue().is_none() && closed == 0 {
            let why = limit_reached(self.balance.limit());
            closed = owed.connections;
            for _ in 0..closed {
                let last = self.newcomers.pop_newest(ClientClass::Limited);
                self.turn_away_waiting(last, TurnedAway::Limit, &why, now);
            }
        }
        self.newcomers.repay(closed);
    }

    /// Returns how many have gone.
    fn evict_some(
        &mut self,
        among: fn(&Worker) -> &LoginSlots,
        urgency: Urgency,
        wanted: usize,
        now: Mono,
    ) -> usize {
        if wanted == 0 || among(self).evictable() == 0 {
            return 0;
        }
        let mut victims = among(self).victims(urgency, since(now));
        victims.truncate(wanted.min(MAX_EVICTIONS));
        victims.iter().for_each(|&key| self.evict(key, now));
        victims.len()
    }

    /// Closes a connection before its login, at once: a client that takes no last words would keep the room.
    pub(super) fn evict(&mut self, key: usize, now: Mono) {
        if let Some(conn) = self.conns.get_mut(key) {
            conn.update_login(&mut self.thread.context(now), Login::evict);
            self.remove(key, now);
        }
    }

    /// The process ends: clients that have no greeting yet get a temporary failure.
    pub(super) fn dismiss_newcomers(&mut self) {
        for newcomer in self.newcomers.drain() {
            let (fd, service, _) = newcomer.client;
            say_full(&fd, &Served::Login(service));
        }
    }

    fn turn_away_waiting(
        &mut self,
        newcomer: Option<Newcomer>,
        reason: TurnedAway,
        why: &str,
        now: Mono,
    ) {
        if let Some(Newcomer {
            client: (fd, service, _),
            ..
        }) = newcomer
        {
            self.turn_away(&fd, &Served::Login(service), reason, why, now);
        }
    }

    fn turn_away(
        &mut self,
        fd: &OwnedFd,
        service: &Served,
        reason: TurnedAway,
        why: &str,
        now: Mono,
    ) {
        self.thread.link.counts().turn_away(reason);
        if let Some(more) = self.log.allow(now) {
            tracing::warn!("a mail client was rejected: {why}{}", left_out(more));
        }
        say_full(fd, service);
    }
}

fn limit_reached(limit: SessionLimit) -> String {
    let SessionLimit { most, set_by, .. } = limit;
    format!("{most} are connected, and {set_by} allows no more")
}

fn say_full(fd: &OwnedFd, service: &Served) {
    if !service.full().is_empty() {
        let _ = write(fd.as_fd(), service.full().as_bytes());
    }
}

/// A script that has closed only its sending side, behind its commands, is still there.
fn has_gone(fd: &OwnedFd) -> bool {
    tcp::has_closed(fd.as_fd()) && (has_hung_up(fd.as_fd()) || unread(fd.as_fd()) == 0)
}

/// Both ends of a connection.
fn addresses(fd: &OwnedFd, service: &Served) -> Option<(SocketAddr, SocketAddr)> {
    let socket = SockRef::from(fd);
    let client = socket.peer_addr().ok()?.as_socket()?;
    let local = || socket.local_addr().ok()?.as_socket();
    Some((client, service.local().or_else(local)?))
}
