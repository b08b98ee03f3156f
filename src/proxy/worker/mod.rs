//! One mail thread's loop. In each turn sessions and kicks come first, then timers, then new clients and handshakes.
//!
//! | module | what it does |
//! |---|---|
//! | `admission` | new clients, their slots and their TLS handshakes |
//! | `closing` | connections to backends whose session has ended |
//! | `ending` | kicks, `homing leave`, the end of the process |
//! | `moving` | sessions that go to the next process, or come from the last |
//! | `permit` | pauses and fencing |
//! | `sweep` | sessions that are not where their user lives |
//! | `link` | the seam: what goes into a mail thread, and what comes out |
//! | `context` | what a connection needs of its thread |
//! | `token`, `timers` | what each socket belongs to; when its owner has something to do |
//! | `balance` | how threads give each other connections |
//! | `shutdown` | the pace at which sessions end with their process |

mod admission;
pub(crate) mod balance;
mod closing;
pub(crate) mod context;
mod ending;
pub(crate) mod link;
mod moving;
mod permit;
pub(crate) mod shutdown;
mod sweep;
#[cfg(test)]
mod tests;
pub(crate) mod timers;
pub(crate) mod token;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;
use homing_mail::login_slots::{LoginSlots, WaitsFor};
use slab::Slab;

use crate::auth::checks::Checks;
use crate::backend::closing::ClosingBackends;
use crate::config::Served;
use crate::connection::{Conn, Side, since};
use crate::limits::budget::Budget;
use crate::listen::accept_pause::AcceptPause;
use crate::listen::proxy_headers::Arrivals;
use crate::metrics::counts::ThreadLoad;
use crate::placement::{MOST_RENAMED, Placement};
use crate::routed::{RoutedClients, client_key};
use crate::upgrade::Portion;
use crate::worker::balance::Balance;
use crate::worker::context::{HandshakeQueue, SessionContext, ThreadResources};
use crate::worker::link::{KickCommand, ThreadCommand, ThreadLink};
use crate::worker::shutdown::Retiring;
use crate::worker::timers::{Timer, TimerQueue};
use crate::worker::token::Token;
use admission::Newcomers;
use homing_core::Mono;
use homing_core::log_limit::LogLimit;
use homing_core::ring::GracePeriod;
use homing_net::clock;
use homing_net::driver::{self, Event, WindowedDriver};
use homing_net::sandbox::{self, Files};
use homing_net::wiping_allocator::wipe_freed_memory;
use moving::Departures;
use sweep::Sweep;

/// How often the thread publishes its load, and sees to its connection to the auth service.
const HOUSEKEEPING_INTERVAL: u64 = Mono::SECOND;
/// The time for kicks, timers and checks in one turn of the loop. The rest waits, so that sessions are served between.
const HOUSEKEEPING_BUDGET: u64 = 2 * Mono::SECOND / 1000;
/// While handshakes wait, events are taken until there is none, for at most this long. One wait brings only a part of
/// them, with io_uring as few as twenty, and a session's event may be behind thousands of ClientHellos.
const EVENTS_FIRST: u64 = Mono::SECOND / 100;
/// Pause after a failure of the kernel.
const FAILED_PAUSE: u64 = Mono::SECOND / 20;

pub(super) struct Worker {
    thread: ThreadResources,
    balance: Arc<Balance>,
    listeners: BTreeMap<usize, Served>,
    conns: Slab<Conn>,
    routed: RoutedClients,
    /// No connection ever had this key, or a higher one.
    keys_used: usize,
    timers: TimerQueue,
    sweep: Sweep,
    /// Sessions that are to end.
    kicks: VecDeque<KickCommand>,
    /// Connections of load balancers that have not named their client yet.
    arrivals: Arrivals,
    newcomers: Newcomers,
    login_slots: LoginSlots,
    /// Logins from networks without limits. They need no slot, and go only when memory is short.
    unlimited_logins: LoginSlots,
    /// Logins whose turn may have come, and clients whose user's home is known.
    woken: Vec<usize>,
    /// The last ban that this thread knows.
    last_ban: u64,
    next_tick: Mono,
    next_round: Mono,
    /// When the loop last ran, by [`clock::boot`].
    last_run: u64,
    /// The lease has lapsed, and all sessions were ended for that.
    is_fenced: bool,
    log: LogLimit,
    /// No more clients come, and the thread ends with the last one.
    retiring: Option<Retiring>,
    left: bool,
    /// An operator has taken the proxy out of its tier: held until no listener is left, and how sessions end.
    accept_pause: Option<Arc<AcceptPause>>,
    emptying: Option<Retiring>,
    /// The same, until it is back: Unix sockets still bring clients.
    is_closed: bool,
    /// Another process may be about to take over: held until no listener is left.
    pausing: Option<Sender<()>>,
    /// Sessions that end when nothing is under way in them, and the time for that.
    ending: Vec<(KickCommand, GracePeriod)>,
    /// Another process takes the sessions.
    departures: Option<Departures>,
    /// Sessions of the process before this one.
    portions: VecDeque<Portion>,
}

impl Worker {
    pub fn new(
        mut io: driver::Any,
        mut placement: Placement,
        link: ThreadLink,
        balance: &Arc<Balance>,
    ) -> Worker {
        let now = clock::mono();
        let sweep = Sweep::new(
            placement.snapshot(),
            link.registry.sessions.naming().version,
        );
        if placement.permit().is_lease() {
            io = Box::new(WindowedDriver::new(io));
        }
        Worker {
            thread: ThreadResources {
                io,
                placement,
                checks: Checks::default(),
                budget: Budget::new(balance.limit().is_strict),
                handshakes: HandshakeQueue::default(),
                closing: ClosingBackends::new(now),
                link,
                knows_homes: true,
            },
            balance: Arc::clone(balance),
            listeners: BTreeMap::new(),
            conns: Slab::new(),
            routed: RoutedClients::new(balance, now),
            keys_used: 0,
            timers: TimerQueue::new(now),
            sweep,
            kicks: VecDeque::new(),
            arrivals: Arrivals::default(),
            newcomers: Newcomers::default(),
            login_slots: LoginSlots::default(),
            unlimited_logins: LoginSlots::default(),
            woken: Vec::new(),
            last_ban: 0,
            next_tick: now,
            next_round: now,
            last_run: clock::boot(),
            is_fenced: false,
            log: LogLimit::default(),
            retiring: None,
            left: false,
            accept_pause: None,
            emptying: None,
            is_closed: false,
            pausing: None,
            ending: Vec::new(),
            departures: None,
            portions: VecDeque::new(),
        }
    }

    pub fn work(mut self) {
        wipe_freed_memory();
        sandbox::confine(Files::None, self.thread.io.ring());
        self.resize_budget();
        while !self.left {
            if let Err(error) = self.turn() {
                tracing::error!("the mail proxy cannot wait for its connections: {error}");
                clock::sleep_until(clock::mono().after(FAILED_PAUSE));
            }
        }
        if !self.routed.is_empty() {
            self.routed.stop(&mut self.thread, clock::mono());
            // io_uring sends their last answers only now.
            let _ = self.thread.io.wait(Duration::ZERO);
        }
        self.unlisten_all();
        self.dismiss_newcomers();
        let context = &mut self.thread.context(clock::mono());
        for mut conn in self.conns.drain() {
            conn.end_of_service(context);
            conn.close(context);
        }
        self.await_last_backends();
    }

    fn turn(&mut self) -> io::Result<()> {
        let start = clock::mono();
        let has_work = !self.thread.handshakes.is_empty()
            || !self.woken.is_empty()
            || !self.kicks.is_empty()
            || !self.portions.is_empty()
            || self.departures.as_ref().is_some_and(Departures::has_work)
            || self.has_checks()
            || self
                .retiring
                .iter()
                .chain(&self.emptying)
                .any(Retiring::is_under_way)
            || self.timers.is_due(start)
            || self.routed.has_work(start)
            || self.thread.closing.has_work(start)
            || self.next_queue().is_some();
        let longest = match self.connections() == 0 && self.arrivals.is_empty() {
            _ if has_work || self.left => 0,
            true if self.retiring.is_none() => Mono::SECOND,
            _ => self.next_tick.since(start),
        };
        let (mut now, mut had_events) = self.poll(longest)?;
        let end = now.after(EVENTS_FIRST);
        while had_events && now < end && !self.thread.handshakes.is_empty() {
            (now, had_events) = self.poll(0)?;
        }
        if now >= self.next_tick {
            self.next_tick = self.timers.next_tick(now);
            self.tick(now);
        }
        self.adopt(now);
        self.depart(now);
        self.do_chores(now);
        for key in take(&mut self.woken) {
            match client_key(key as u64) {
                Some(client) => {
                    self.heed_permit();
                    self.routed.wake(client, &mut self.thread, now);
                }
                None => self.with_conn(key, now, Conn::drive),
            }
        }
        while let Some((ticket, verdict)) = self.thread.checks.next_verdict() {
            self.with_conn(ticket.conn, now, |conn, context| {
                conn.judged(ticket, verdict, context)
            });
        }
        self.admit();
        self.count();
        Ok(())
    }

    /// Waits for events and handles them. Returns when the wait has ended, and whether there was any.
    fn poll(&mut self, longest: u64) -> io::Result<(Mono, bool)> {
        self.heed_stall();
        self.thread.io.wait(Duration::from_nanos(longest))?;
        self.heed_stall();
        let (now, mut had_events) = (clock::mono(), false);
        while !self.left
            && let Some(event) = self.thread.io.next()
        {
            self.heed_permit();
            self.handle(event, now);
            had_events = true;
        }
        Ok((now, had_events))
    }

    /// With the clients that wait for their greeting. Two closing backends have as many descriptors as one client.
    fn connections(&self) -> usize {
        let closing = self.thread.closing.len().div_ceil(2);
        self.conns.len() + self.newcomers.len() + self.routed.connections() + closing
    }

    fn count(&self) {
        let evictable = self.newcomers.evictable(self.login_slots.evictable());
        self.balance
            .count(self.thread.link.thread, self.load(), evictable);
    }

    /// Its connections, and its share of the sessions that an upgrade still brings.
    fn load(&self) -> usize {
        let coming = self.thread.link.registry.predecessor.coming();
        self.connections() + coming.div_ceil(self.balance.threads())
    }

    fn resize_budget(&mut self) {
        let limit = self.balance.buffer_share();
        self.thread.budget.resize(self.connections(), limit);
    }

    fn handle(&mut self, event: Event, now: Mono) {
        let token = match event {
            Event::Woken => return self.read_commands(),
            Event::Accepted(number, fd) => {
                self.resize_budget();
                return self.accepted(number, fd, now);
            }
            Event::Refused(error) => return self.cannot_accept(&error, now),
            Event::Unlistened(number) => return self.unlistened(number),
            Event::Connected(token)
            | Event::Received(token)
            | Event::Readable(token)
            | Event::Sent(token)
            | Event::WriteClosed(token)
            | Event::Ended(token, _) => token,
        };
        let io = &mut *self.thread.io;
        let (key, side) = match Token::from(token) {
            Token::Client(key) => (key, Side::Client),
            Token::Backend(key) => (key, Side::Backend),
            token @ (Token::RoutedClient(_) | Token::RoutedBackend(_) | Token::Passdb) => {
                return self.routed.happened(token, event, &mut self.thread, now);
            }
            Token::ClosingBackend(key) => {
                let (closing, mut context) = self.thread.closing_context(now);
                return closing.happened(key, event, &mut context);
            }
            Token::Auth(key) => return self.thread.checks.happened(key, event, io, now),
            Token::Balancer(key) => {
                if let Some(known) = self.arrivals.readable(key, io) {
                    self.enqueue(known, clock::mono());
                }
                return;
            }
        };
        self.with_conn(key, now, |conn, context| match event {
            Event::Received(_) => conn.received(side, context),
            Event::Readable(_) => conn.splice(side, context),
            Event::Connected(_) => conn.connected(context),
            Event::WriteClosed(_) => conn.ended(side, None, context),
            Event::Ended(_, error) => conn.ended(side, error, context),
            // There may be room for more.
            _ => {}
        });
    }

    /// Kicks, timers, checks of places and the end of service take turns, so that none starves in a storm.
    fn do_chores(&mut self, mut now: Mono) {
        let end = now.after(HOUSEKEEPING_BUDGET);
        while self.kick_next(Conn::kick, now)
            | self.expire_next(now)
            | self.routed_chore(now)
            | self.closing_chore(now)
            | self.check_next(now)
            | self.retire_next(now)
            | self.empty_next(now)
        {
            now = clock::mono();
            if now >= end {
                return;
            }
        }
    }

    /// False: the routed clients have nothing to do.
    fn routed_chore(&mut self, now: Mono) -> bool {
        self.routed.has_work(now) && {
            self.heed_permit();
            self.routed.next_chore(&mut self.thread, now)
        }
    }

    /// False: no timer has expired.
    fn expire_next(&mut self, now: Mono) -> bool {
        let Some((key, timer)) = self.timers.pop(now) else {
            return false;
        };
        if let Some(conn) = self.conns.get_mut(key).filter(|it| it.timer == timer) {
            conn.timer = Timer::OFF;
            self.heed_permit();
            self.with_conn(key, now, Conn::tick);
        }
        true
    }

    fn tick(&mut self, now: Mono) {
        self.resize_budget();
        let thread = &mut self.thread;
        thread.checks.tick(&mut *thread.io, now);
        self.arrivals.tick(now, &mut *thread.io);
        if self.thread.knows_homes {
            if now >= self.next_round {
                self.begin_round(now);
            }
            self.plan_checks(now);
        }
        self.routed.tick(&mut self.thread, now);
        self.turn_away_banned(now);
        self.make_room(now);
        self.plan_endings(now);
    }

    fn begin_round(&mut self, now: Mono) {
        self.next_round = now.after(HOUSEKEEPING_INTERVAL);
        let thread = &mut self.thread;
        thread.placement.begin_round();
        thread.link.registry.end_rehomed(MOST_RENAMED);
        if thread.link.thread == 0 {
            thread.link.penalties.expire(since(now));
        }
        for served in self.listeners.values() {
            if let Served::Login(service) = served {
                thread.checks.prepare(service, &mut *thread.io, now);
            }
        }
        let (buffers, buffer_limit) = thread.budget.usage();
        let load = ThreadLoad {
            connections: self.conns.len() + self.routed.connections(),
            waiting: self.newcomers.len(),
            buffers,
            buffer_limit,
        };
        thread.link.counts().set_load(thread.link.thread, load);
    }

    /// The connections before their login.
    fn logins(&self) -> Vec<usize> {
        let unlimited = self.unlimited_logins.connections();
        self.login_slots.connections().chain(unlimited).collect()
    }

    /// It walks all connections in one turn, so it is only for fencing and for the time after a stall.
    fn for_each(
        &mut self,
        now: Mono,
        is_meant: impl Fn(&Conn) -> bool,
        act: impl Fn(&mut Conn, &mut SessionContext<'_>),
    ) {
        for key in 0..self.keys_used {
            if self.conns.get(key).is_some_and(&is_meant) {
                self.with_conn(key, now, &act);
            }
        }
    }

    /// Has a connection do something, if it is still there.
    fn with_conn(
        &mut self,
        key: usize,
        now: Mono,
        act: impl FnOnce(&mut Conn, &mut SessionContext<'_>),
    ) {
        if let Some(conn) = self.conns.get_mut(key) {
            act(conn, &mut self.thread.context(now));
            self.settle(key, now);
        }
    }

    /// Accounts for a connection, and asks for what it waits for now; or forgets it.
    fn settle(&mut self, key: usize, now: Mono) {
        let (conn, ThreadResources { io, budget, .. }) = (&mut self.conns[key], &mut self.thread);
        if conn.is_over(&**io) {
            return self.remove(key);
        }
        let waits_for = conn.waits_for();
        for slots in [&mut self.login_slots, &mut self.unlimited_logins] {
            match waits_for {
                Some(waits_for) => slots.update(key, waits_for, since(now)),
                None if conn.was_login() => slots.leave(key),
                None => {}
            }
        }
        if waits_for.is_some() {
            self.login_slots.set_aside(key, conn.is_in_backend_queue());
        }
        conn.account(&**io, budget);
        let is_short = || budget.is_full_of_logins() || budget.is_exceeded();
        if conn.is_heavy_login() && waits_for != Some(WaitsFor::Server) && is_short() {
            return self.evict(key, now);
        }
        conn.listen(&mut **io, budget);
        if let Some(departures) = self.departures.as_mut().filter(|_| conn.can_move()) {
            departures.note(key);
        }
        if let Some(due) = conn.next_due(now) {
            self.timers.arm(&mut conn.timer, key, due);
        }
    }

    fn remove(&mut self, key: usize) {
        self.conns
            .remove(key)
            .close(&mut self.thread.context(Mono(0)));
        self.login_slots.leave(key);
        self.unlimited_logins.leave(key);
    }

    fn read_commands(&mut self) {
        for command in self.thread.link.commands.take() {
            match command {
                ThreadCommand::Listen(number, fd, service) => {
                    self.listeners.insert(number, service);
                    self.thread.io.listen(number, fd);
                }
                ThreadCommand::Serve(number, service) => {
                    if let Served::Routed(newer) = &service {
                        self.routed.reloaded(newer, &mut self.thread, clock::mono());
                    }
                    if let Some(served) = self.listeners.get_mut(&number) {
                        *served = service;
                    }
                }
                ThreadCommand::Unlisten(number) => self.thread.io.unlisten(number),
                ThreadCommand::Close(accept_pause, ending) => self.close(accept_pause, ending),
                ThreadCommand::Reopen => self.reopen(),
                ThreadCommand::Pause(pausing) => self.pause(pausing),
                ThreadCommand::Kick(kick) => self.kicks.push_back(kick),
                ThreadCommand::CheckPlace(key) => {
                    let routed = key.map(|key| client_key(key as u64));
                    if routed != Some(None) {
                        self.routed
                            .check_places(routed.flatten(), &mut self.thread, clock::mono());
                    }
                    self.plan_check(key);
                }
                ThreadCommand::Spooled(result) => self.routed.spooled(result),
                ThreadCommand::MakeRoom(arrived) => self.newcomers.owe(arrived),
                ThreadCommand::Wake(key) => self.woken.push(key),
                ThreadCommand::Retire(how, done) => {
                    // Clients that are accepted get their greeting.
                    self.serve_given();
                    self.greet_until(Mono(u64::MAX));
                    self.retire(how);
                    // Anyone who does not wait for it needs no answer.
                    let _ = done.send(());
                }
                ThreadCommand::Departed => self
                    .departures
                    .iter_mut()
                    .for_each(|it| it.is_waiting = false),
                ThreadCommand::Answered(asker, answer) => {
                    let key = asker.key as usize;
                    if let Some(conn) = self.conns.get_mut(key) {
                        conn.answered(asker.serial, answer);
                    }
                    self.woken.push(key);
                }
                ThreadCommand::Adopt(portion) => self.portions.push_back(portion),
                // For the thread of inherited sessions.
                ThreadCommand::Adopted(_) | ThreadCommand::KickUnlisted(_) => {}
                ThreadCommand::Alive(answer) => _ = answer.try_send(()),
                ThreadCommand::Leave => self.left = true,
            }
        }
        self.serve_given();
    }
}
