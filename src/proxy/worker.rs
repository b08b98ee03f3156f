//! One thread's loop: it accepts readers, and gives each connection what happens to it.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;
use homing_mail::login_slots::LoginSlots;
use slab::Slab;
use socket2::SockRef;

use super::accept_pause::AcceptPause;
use super::balance::Balance;
use super::checks::{self, Checks};
use super::connection::{Conn, Side};
use super::context::SessionContext;
use super::listeners::Order;
use super::origin::Peer;
use super::placement::Placement;
use super::proxy_headers::{Arrivals, FIRST_OWNER, Known};
use super::shutdown::{Retirement, Retiring};
use super::{Message, Service};
use crate::session_limit::SessionLimit;
use homing_core::Mono;
use homing_core::log_limit::{LogLimit, left_out};
use homing_net::clock;
use homing_net::driver::{self, Event};
use homing_net::io::write;
use homing_net::refusal;
use homing_net::say;
use homing_net::wiping_allocator::wipe_freed_memory;

/// How often time is told to connections.
const TICK: u64 = Mono::SECOND / 10;
/// How often sessions are looked after: a user who has moved loses the old ones as late as this.
const ROUND: u64 = Mono::SECOND;
/// Connections before their login. In the storm after an outage a thread has some thousand logins under way, and each
/// takes up to 30 KB while TLS begins.
const PLACES: usize = 4096;
/// How long a session that ends gently may finish a command. A move that ends sooner ends the session too.
const LAST_COMMAND: u64 = 20 * Mono::SECOND;
/// Pause after a failure of the kernel.
const FAILED_PAUSE: u64 = Mono::SECOND / 20;

pub(super) struct Worker {
    io: driver::Any,
    balance: Arc<Balance>,
    /// Its place there.
    number: usize,
    placement: Placement,
    checks: Checks,
    listeners: BTreeMap<usize, Arc<Service>>,
    conns: Slab<Conn>,
    /// Connections of load balancers that have not named their client yet.
    arrivals: Arrivals,
    login_slots: LoginSlots,
    /// The last ban that this thread knows.
    last_ban: u64,
    next_tick: Mono,
    next_round: Mono,
    log: LogLimit,
    /// No more readers come, and the thread ends with the last one.
    retiring: Option<Retiring>,
    left: bool,
    /// An operator has taken the proxy out of its tier: held until no listener is left, and how sessions end.
    accept_pause: Option<Arc<AcceptPause>>,
    emptying: Option<Retiring>,
    /// Another process may be about to take over: held until no listener is left.
    pausing: Option<Sender<()>>,
    /// Sessions that end when nothing is under way in them, and when they end in any case.
    ending: Vec<(Order, Mono)>,
}

impl Worker {
    pub fn new(placement: Placement, balance: Arc<Balance>, number: usize) -> io::Result<Worker> {
        let io = driver::new(balance.mailbox(number).as_fd())?;
        let now = clock::mono();
        Ok(Worker {
            io,
            balance,
            number,
            placement,
            checks: Checks::default(),
            listeners: BTreeMap::new(),
            conns: Slab::new(),
            arrivals: Arrivals::default(),
            login_slots: LoginSlots::new(PLACES),
            last_ban: 0,
            next_tick: now,
            next_round: now,
            log: LogLimit::default(),
            retiring: None,
            left: false,
            accept_pause: None,
            emptying: None,
            pausing: None,
            ending: Vec::new(),
        })
    }

    pub fn work(mut self) {
        wipe_freed_memory();
        while !self.left {
            if let Err(error) = self.turn() {
                tracing::error!("the mail proxy cannot wait for its connections: {error}");
                clock::sleep_until(clock::mono().after(FAILED_PAUSE));
            }
        }
        let now = clock::mono();
        for mut conn in self.conns.drain() {
            let context = &mut context(&mut self.io, (&mut self.placement, &mut self.checks), now);
            conn.end_of_service(context);
            conn.close(context.io);
        }
    }

    fn turn(&mut self) -> io::Result<()> {
        let longest = match self.conns.is_empty() && self.arrivals.is_empty() {
            true => Mono::SECOND,
            false => TICK,
        };
        self.io.wait(Duration::from_nanos(longest))?;
        let now = clock::mono();
        while let Some(event) = self.io.next() {
            self.happened(event, now);
        }
        self.count();
        if now >= self.next_tick {
            self.next_tick = now.after(TICK);
            self.checks.tick(&mut *self.io, now);
            self.tick(now);
            self.turn_away_banned(now);
            self.retire_some(now);
            self.empty_some(now);
            for (order, until) in std::mem::take(&mut self.ending) {
                self.end(order, until, now);
            }
        }
        self.tell_verdicts(now);
        Ok(())
    }

    fn count(&self) {
        let logins = self.login_slots.taken();
        self.balance.count(self.number, self.conns.len(), logins);
    }

    /// Those who check passwords have answered.
    fn tell_verdicts(&mut self, now: Mono) {
        while let Some((ticket, verdict)) = self.checks.next_verdict() {
            let context = &mut context(&mut self.io, (&mut self.placement, &mut self.checks), now);
            let Some(conn) = self.conns.get_mut(ticket.conn) else {
                continue;
            };
            conn.judged(ticket, verdict, context);
            if !conn.is_login() {
                self.login_slots.leave(ticket.conn as u32);
            }
            self.settle(ticket.conn);
        }
    }

    fn happened(&mut self, event: Event, now: Mono) {
        let owner = match event {
            Event::Woken => return self.read_mailbox(),
            Event::Accepted(number, fd) => return self.take(number, fd, now),
            Event::Refused(error) => return self.refused(&error, now),
            Event::Unlistened(number) => return self.unlistened(number),
            Event::Connected(owner)
            | Event::Received(owner)
            | Event::Readable(owner)
            | Event::Sent(owner)
            | Event::Deaf(owner)
            | Event::Ended(owner, _) => owner,
        };
        if checks::is_ours(owner) {
            return self.checks.happened(owner, event, &mut *self.io, now);
        }
        if owner >= FIRST_OWNER {
            if let Some(known) = self.arrivals.readable(owner, &mut *self.io) {
                self.greet(known, now);
            }
            return;
        }
        let (key, side) = ((owner / 2) as usize, Side::of(owner));
        let Some(conn) = self.conns.get_mut(key) else {
            return;
        };
        let was_login = conn.is_login();
        let context = &mut context(&mut self.io, (&mut self.placement, &mut self.checks), now);
        match event {
            Event::Received(_) => conn.received(side, context),
            Event::Connected(_) => conn.connected(context),
            Event::Deaf(_) => conn.ended(side, None, context),
            Event::Ended(_, error) => conn.ended(side, error, context),
            // There may be room for more.
            _ => {}
        }
        if was_login && !self.conns[key].is_login() {
            self.login_slots.leave(key as u32);
        }
        self.settle(key);
    }

    fn tick(&mut self, now: Mono) {
        // Another process knows better where users live once it has taken over.
        let is_ours = !self.retiring.as_ref().is_some_and(Retiring::can_reconnect);
        let is_round = is_ours && now >= self.next_round;
        if is_round {
            self.next_round = now.after(ROUND);
            self.placement.begin_round();
            for service in self.listeners.values() {
                self.checks.prepare(service, &mut *self.io, now);
            }
        }
        let keys: Vec<usize> = self
            .conns
            .iter()
            .filter(|(_, conn)| is_round || conn.is_due(now))
            .map(|(key, _)| key)
            .collect();
        self.arrivals.tick(now, &mut *self.io);
        for key in keys {
            let conn = &mut self.conns[key];
            let context = context(&mut self.io, (&mut self.placement, &mut self.checks), now);
            conn.tick(&mut SessionContext {
                is_round,
                ..context
            });
            if !conn.is_login() {
                self.login_slots.leave(key as u32);
            }
            self.settle(key);
        }
    }

    /// A ban also ends connections that were there before it, unless somebody has logged in.
    fn turn_away_banned(&mut self, now: Mono) {
        let last = self.placement.sessions.banned().last();
        if std::mem::replace(&mut self.last_ban, last) == last {
            return;
        }
        let banned = self.placement.sessions.banned();
        let is_banned = |conn: &Conn| conn.login_client().is_some_and(|it| banned.has(it, now));
        let conns = self.conns.iter().filter(|(_, conn)| is_banned(conn));
        let keys: Vec<usize> = conns.map(|(key, _)| key).collect();
        for key in keys {
            let context = &mut context(&mut self.io, (&mut self.placement, &mut self.checks), now);
            self.conns[key].turn_away(context);
            self.settle(key);
        }
    }

    /// The process is to end: no more readers come, and those go who have not logged in.
    fn retire(&mut self, how: Retirement) {
        let now = clock::mono();
        for &number in self.listeners.keys() {
            self.io.unlisten(number);
        }
        self.arrivals.clear(&mut *self.io);
        let is_login = |(key, conn): (usize, &Conn)| conn.is_login().then_some(key);
        let keys: Vec<usize> = self.conns.iter().filter_map(is_login).collect();
        for key in keys {
            self.end_of_service(key, now);
        }
        self.retiring = Some(Retiring::new(how, self.conns.len()));
        self.next_tick = now;
    }

    /// Ends sessions in which nothing is under way.
    fn retire_some(&mut self, now: Mono) {
        let Some(retiring) = &mut self.retiring else {
            return;
        };
        let is_gentle = retiring.is_gentle();
        let keys = quiet(&self.conns, retiring, &*self.io, now, is_gentle);
        let is_over = retiring.is_over(now);
        for key in keys {
            self.end_of_service(key, now);
        }
        self.left |= is_over || self.conns.is_empty();
    }

    /// An operator has taken the proxy out of its tier.
    fn close(&mut self, accept_pause: Arc<AcceptPause>, ending: Option<Retirement>) {
        for &number in self.listeners.keys() {
            self.io.unlisten(number);
        }
        self.accept_pause = (!self.listeners.is_empty()).then_some(accept_pause);
        self.emptying = ending.map(|how| Retiring::new(how, self.conns.len()));
    }

    fn pause(&mut self, pausing: Sender<()>) {
        for &number in self.listeners.keys() {
            self.io.unlisten(number);
        }
        self.pausing = (!self.listeners.is_empty()).then_some(pausing);
    }

    fn unlistened(&mut self, number: usize) {
        self.listeners.remove(&number);
        if self.listeners.is_empty() {
            self.accept_pause = None;
            self.pausing = None;
        }
    }

    /// Ends sessions in which nothing is under way, and all when the time is over. A login that is under way can still
    /// succeed.
    fn empty_some(&mut self, now: Mono) {
        let Some(emptying) = &mut self.emptying else {
            return;
        };
        let keys = match emptying.is_over(now) {
            true => {
                let left = self.conns.iter().filter(|(_, conn)| conn.is_relay());
                left.map(|(key, _)| key).collect()
            }
            false => quiet(&self.conns, emptying, &*self.io, now, true),
        };
        for key in keys {
            let context = &mut context(&mut self.io, (&mut self.placement, &mut self.checks), now);
            self.conns[key].kick(context);
            self.settle(key);
        }
    }

    fn end_of_service(&mut self, key: usize, now: Mono) {
        self.conns[key].end_of_service(&mut context(
            &mut self.io,
            (&mut self.placement, &mut self.checks),
            now,
        ));
        self.login_slots.leave(key as u32);
        self.settle(key);
    }

    /// Asks for what the connection waits for now, or forgets it.
    fn settle(&mut self, key: usize) {
        if self.conns[key].is_over(&*self.io) {
            self.conns.remove(key).close(&mut *self.io);
            self.login_slots.leave(key as u32);
        } else {
            self.conns[key].listen(&mut *self.io);
        }
    }

    fn read_mailbox(&mut self) {
        for message in self.balance.mailbox(self.number).take() {
            match message {
                Message::Listen(number, fd, service) => {
                    self.listeners.insert(number, service);
                    self.io.listen(number, fd);
                }
                Message::Serve(number, service) => {
                    if let Some(served) = self.listeners.get_mut(&number) {
                        *served = service;
                    }
                }
                Message::Unlisten(number) => self.io.unlisten(number),
                Message::Close(accept_pause, ending) => self.close(accept_pause, ending),
                Message::Reopen => self.emptying = None,
                Message::Pause(pausing) => self.pause(pausing),
                Message::End(order) => {
                    let now = clock::mono();
                    self.end(order, now.after(LAST_COMMAND), now);
                }
                Message::MakeRoom => self.make_room(clock::mono()),
                Message::Retire(how, done) => {
                    // Readers whom another thread has accepted get their greeting.
                    self.serve_given(clock::mono());
                    self.retire(how);
                    // Anyone who does not wait for it needs no answer.
                    let _ = done.send(());
                }
                Message::Alive(answer) => _ = answer.try_send(()),
                Message::Leave => self.left = true,
            }
        }
        self.serve_given(clock::mono());
    }

    /// Takes the connections that other threads have for this one.
    fn serve_given(&mut self, now: Mono) {
        while let Some((fd, service)) = self.balance.take(self.number, self.conns.len()) {
            self.serve(fd, service, now);
        }
    }

    /// An operator or the ring ends a session; one that ends gently not before `until` while something is under way.
    fn end(&mut self, order: Order, until: Mono, now: Mono) {
        let key = order.token as usize;
        // Its connection may be another one's by now.
        let conn = self.conns.get_mut(key);
        let Some(conn) = conn.filter(|conn| conn.is_session(order.number)) else {
            return;
        };
        if order.is_gentle && now < until && !conn.is_quiet(&*self.io, now, true) {
            conn.end_gently();
            return self.ending.push((order, until));
        }
        conn.kick(&mut context(
            &mut self.io,
            (&mut self.placement, &mut self.checks),
            now,
        ));
        self.settle(key);
    }

    fn refused(&mut self, error: &io::Error, now: Mono) {
        if let Some(more) = self.log.allow(now) {
            say!(Level::Warning, refusal("a mail reader", error), more);
        }
    }

    fn take(&mut self, number: usize, fd: OwnedFd, now: Mono) {
        let Some(service) = self.listeners.get(&number).map(Arc::clone) else {
            return;
        };
        self.count();
        if let Some(limit) = self.balance.is_full() {
            // Nobody has to go for a client that is not served anyway.
            let banned = self.placement.sessions.banned();
            if addresses(&fd, &service).is_some_and(|(client, _)| banned.has(client.ip(), now)) {
                return;
            }
            match self.balance.make_room() {
                Some(own) if own == self.number => self.make_room(now),
                Some(other) => self.balance.mailbox(other).send(Message::MakeRoom),
                None => return self.turn_away(&fd, &service, limit, now),
            }
        }
        let own = (self.number, self.conns.len());
        if let Some(fd) = self.balance.keep(own, fd, &service) {
            self.serve(fd, service, now);
        }
    }

    fn turn_away(&mut self, fd: &OwnedFd, service: &Service, limit: SessionLimit, now: Mono) {
        if let Some(more) = self.log.allow(now) {
            let left = left_out(more);
            let SessionLimit { most, set_by } = limit;
            tracing::warn!(
                "a mail reader was turned away: {most} are connected, and {set_by} allows no more{left}"
            );
        }
        // Inside TLS it would cost more to say so than to serve it.
        if !service.implicit_tls {
            let _ = write(fd.as_fd(), service.policy.protocol.full().as_bytes());
        }
    }

    /// The oldest connection of the busiest network goes at once, if nobody has logged in there.
    fn make_room(&mut self, now: Mono) {
        let Some(gone) = self.login_slots.evict() else {
            return;
        };
        self.make_way(gone as usize, now);
        // A reader that does not take the last words would keep the room.
        if let Some(conn) = self.conns.try_remove(gone as usize) {
            conn.close(&mut *self.io);
        }
    }

    /// A connection before its login goes, since somebody else needs its place.
    fn make_way(&mut self, key: usize, now: Mono) {
        if let Some(conn) = self.conns.get_mut(key).filter(|conn| conn.is_login()) {
            conn.make_way(&mut context(
                &mut self.io,
                (&mut self.placement, &mut self.checks),
                now,
            ));
            self.settle(key);
        }
    }

    fn serve(&mut self, fd: OwnedFd, service: Arc<Service>, now: Mono) {
        // Another process may have taken over: it serves the reader's next try.
        if self.retiring.is_some() {
            return;
        }
        // A reader that has gone already is nobody's concern.
        let Some(addresses) = addresses(&fd, &service) else {
            return;
        };
        if !service.is_balancer(addresses.0.ip()) {
            return self.greet((fd, service, Peer::direct(addresses)), now);
        }
        let known = self
            .arrivals
            .begin(fd, service, addresses, now, &mut *self.io);
        if let Some(known) = known {
            self.greet(known, now);
        }
    }

    /// A reader of whom we know who it is.
    fn greet(&mut self, (fd, service, peer): Known, now: Mono) {
        let client = peer.client.ip();
        if self.placement.sessions.banned().has(client, now) {
            return;
        }
        let is_shared =
            self.placement.penalties.is_unlimited(client) || service.rights.may_name(client);
        let place = self.conns.vacant_entry();
        let (key, owner) = (place.key(), place.key() as u32 * 2);
        let context = &mut context(&mut self.io, (&mut self.placement, &mut self.checks), now);
        if let Ok(conn) = Conn::begin(fd, owner, service, peer, context) {
            place.insert(conn);
            let gone = (!is_shared).then(|| self.login_slots.enter(key as u32, client));
            self.settle(key);
            if let Some(gone) = gone.flatten() {
                self.make_way(gone as usize, now);
            }
        }
    }
}

/// Sessions in which nothing is under way: as many as may be ended now, and are.
fn quiet(
    conns: &Slab<Conn>,
    retiring: &mut Retiring,
    io: &dyn driver::Driver,
    now: Mono,
    is_gentle: bool,
) -> Vec<usize> {
    let is_quiet = |(_, conn): &(usize, &Conn)| conn.is_quiet(io, now, is_gentle);
    let quiet = conns.iter().filter(is_quiet);
    let keys = quiet.map(|(key, _)| key).take(retiring.may_end(now));
    let keys: Vec<usize> = keys.collect();
    retiring.have_ended(keys.len());
    keys
}

fn context<'w>(
    io: &'w mut driver::Any,
    (placement, checks): (&'w mut Placement, &'w mut Checks),
    now: Mono,
) -> SessionContext<'w> {
    SessionContext {
        io: &mut **io,
        placement,
        checks,
        now,
        is_round: false,
    }
}

/// Both ends of a connection.
fn addresses(fd: &OwnedFd, service: &Service) -> Option<(SocketAddr, SocketAddr)> {
    let socket = SockRef::from(fd);
    let client = socket.peer_addr().ok()?.as_socket()?;
    let local = || socket.local_addr().ok()?.as_socket();
    Some((client, service.local.or_else(local)?))
}
