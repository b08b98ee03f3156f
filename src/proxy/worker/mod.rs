//! One mail thread's loop. In each turn sessions and kicks come first, then timers, then new clients and handshakes.
//!
//! | module | what it does |
//! |---|---|
//! | `accepting` | the listeners of one thread |
//! | `admission` | new clients, their slots and their TLS handshakes |
//! | `newcomers` | the queues of clients that wait for their greeting |
//! | `closing` | connections to backends whose session has ended |
//! | `ending` | kicks, `homing leave`, the end of the process |
//! | `service_state` | how far the thread is from the end of its service |
//! | `moving`, `departures` | sessions that go to the next process, or come from the last |
//! | `permit` | pauses and fencing |
//! | `sweep`, `sweep_plan` | sessions that are not where their user lives |
//! | `shutdown` | the pace at which sessions end with their process |
//! | `connection` | the stages of a client that logs in, and the changes between them |

mod accepting;
mod admission;
mod closing;
mod connection;
mod departures;
mod ending;
mod moving;
mod newcomers;
mod permit;
mod service_state;
pub(crate) mod shutdown;
mod sweep;
mod sweep_plan;

use std::collections::VecDeque;
use std::io;
use std::mem::take;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use homing_core::Mono;
use homing_core::log_limit::LogLimit;
use homing_mail::login_slots::{LoginSlots, WaitsFor};
use homing_os::clock::{self, nanos};
use homing_os::driver::{self, Event, WindowedDriver};
use homing_os::sandbox::{self, Files};
use homing_os::wiping_allocator::{keep_spare_blocks, wipe_freed_memory};
use slab::Slab;

use self::accepting::ThreadListeners;
use self::connection::Connection;
use self::newcomers::Newcomers;
use self::service_state::{DrainCause, ServiceState};
use self::shutdown::GracefulKick;
use self::sweep_plan::SweepPlan;
use crate::config::Served;
use crate::limits::budget::Budget;
use crate::listen::proxy_headers::Arrivals;
use crate::login::{Login, LoginEnd};
use crate::messages::ThreadCommand;
use crate::messages::upgrade::Portion;
use crate::metrics::counts::ThreadLoad;
use crate::placement::{MOST_RENAMED, Placement};
use crate::registry::{KickCommand, SessionCommand};
use crate::relay::{Relay, RelayEnd};
use crate::routed::RoutedClients;
use crate::sockets::buffers::Side;
use crate::sockets::keepalive::FENCED_IDLE_LIMIT;
use crate::thread::auth_checks::Checks;
use crate::thread::balance::Balance;
use crate::thread::closing::ClosingBackends;
use crate::thread::context::{HandshakeQueue, SessionContext, ThreadResources};
use crate::thread_link::ThreadLink;
use crate::timers::{TICK, Timer, TimerQueue, since};
use crate::token::Token;

/// How often the thread publishes its load, and sees to its connection to the auth service.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);
/// How far a thread with sessions may sleep past a tick. After a longer sleep a short delay would count as a stall.
const LONGEST_REST: u64 = 4 * TICK;
/// The time for kicks, timers and checks in one turn of the loop. The rest waits, so that sessions are served between.
const HOUSEKEEPING_BUDGET: Duration = Duration::from_millis(2);
/// While handshakes wait, events are taken until there is none, for at most this long. One wait brings only a part of
/// them, with io_uring as few as twenty, and a session's event may be behind thousands of ClientHellos.
const EVENTS_FIRST: Duration = Duration::from_millis(10);
/// Pause after a failure of the kernel.
const FAILED_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct Worker {
    thread: ThreadResources,
    balance: Arc<Balance>,
    listeners: ThreadListeners,
    conns: Slab<Connection>,
    routed: RoutedClients,
    /// No connection ever had this key, or a higher one.
    keys_used: usize,
    sweep: SweepPlan,
    /// Sessions that are to end.
    kicks: VecDeque<KickCommand>,
    /// Connections of load balancers that have not named their client yet.
    arrivals: Arrivals,
    newcomers: Newcomers,
    login_slots: LoginSlots,
    /// Logins from networks without limits. They need no slot, and go only when memory is short.
    unlimited_logins: LoginSlots,
    /// Logins whose turn may have come, and clients whose user's home is known.
    woken: Vec<Token>,
    /// The last ban that this thread knows.
    last_ban: u64,
    next_tick: Mono,
    next_round: Mono,
    /// A command has come since the last tick. So the snapshot or the rules for names may have changed.
    had_command: bool,
    /// When the loop last ran, by [`clock::boot`].
    last_run: u64,
    /// The lease has lapsed, and all sessions were ended for that.
    is_fenced: bool,
    log: LogLimit,
    state: ServiceState,
    graceful_kicks: Vec<GracefulKick>,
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
        let sweep = SweepPlan::new(
            placement.snapshot(),
            link.registry.sessions.naming().version,
        );
        if placement.permit().is_lease() {
            io = Box::new(WindowedDriver::new(io, FENCED_IDLE_LIMIT));
        }
        Worker {
            thread: ThreadResources {
                io,
                placement,
                checks: Checks::default(),
                budget: Budget::new(balance.limit().is_strict),
                handshakes: HandshakeQueue::default(),
                closing: ClosingBackends::default(),
                timers: TimerQueue::new(now),
                link,
            },
            balance: Arc::clone(balance),
            listeners: ThreadListeners::default(),
            conns: Slab::new(),
            routed: RoutedClients::new(balance),
            keys_used: 0,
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
            had_command: false,
            last_run: clock::boot(),
            is_fenced: false,
            log: LogLimit::default(),
            state: ServiceState::Open,
            graceful_kicks: Vec::new(),
            portions: VecDeque::new(),
        }
    }

    pub fn work(mut self) {
        wipe_freed_memory();
        keep_spare_blocks();
        sandbox::confine(Files::None, self.thread.io.ring());
        self.resize_budget();
        while !self.state.is_stopped() {
            if let Err(error) = self.turn() {
                tracing::error!("the mail proxy cannot wait for its connections: {error}");
                clock::sleep_until(clock::mono().after(nanos(FAILED_PAUSE)));
            }
        }
        if !self.routed.is_empty() {
            self.routed.stop(&mut self.thread, clock::mono());
            // io_uring sends their last answers only now.
            let _ = self.thread.io.wait(Duration::ZERO);
        }
        self.listeners.stop_all(&mut *self.thread.io);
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
        let has_successor = self.state.departures_mut().is_some();
        let prepares_upgrade = has_successor && !self.thread.io.prepare_upgrade();
        let has_work = prepares_upgrade
            || !self.thread.handshakes.is_empty()
            || !self.woken.is_empty()
            || !self.portions.is_empty()
            || self.state.has_work()
            || self.has_chores(start)
            || self.next_queue().is_some();
        let longest = match has_work {
            true => Duration::ZERO,
            false => self.wake_time().duration_since(start),
        };
        let (mut now, mut had_events) = self.poll(longest)?;
        let end = now.after(nanos(EVENTS_FIRST));
        while had_events && now < end && !self.thread.handshakes.is_empty() {
            (now, had_events) = self.poll(Duration::ZERO)?;
        }
        if now >= self.next_tick {
            self.next_tick = self.thread.timers.next_tick(now);
            self.tick(now);
        }
        self.adopt(now);
        if !prepares_upgrade {
            self.depart(now);
        }
        if !self.state.is_open() || self.has_chores(now) {
            self.do_chores(now);
        }
        if !self.woken.is_empty() {
            self.drive_woken(now);
        }
        while let Some((ticket, verdict)) = self.thread.checks.next_verdict() {
            self.with_login(ticket.conn, now, |login, context| {
                login.handle_verdict(ticket, verdict, context)
            });
        }
        self.admit();
        self.count();
        if matches!(self.state, ServiceState::OutOfTier { .. }) {
            // The ring waits for the last client.
            self.publish_load();
        }
        Ok(())
    }

    /// When a wait without events ends. Sessions have their own timers, so they need few ticks.
    #[inline]
    fn wake_time(&self) -> Mono {
        if self.needs_tick() {
            return self.next_tick;
        }
        let latest = match self.conns.is_empty() {
            true => self.next_round,
            // The lapse of a lease wakes nobody.
            false if self.thread.placement.permit().is_lease() => self.next_tick,
            false => self.next_round.min(self.next_tick.after(LONGEST_REST)),
        };
        let timer = self.thread.timers.next_due().unwrap_or(latest);
        timer.min(latest).max(self.next_tick)
    }

    /// Whether [`Worker::tick`] may have more to do than to begin a round.
    #[inline]
    fn needs_tick(&self) -> bool {
        self.had_command
            || !self.state.is_open()
            || !self.login_slots.is_empty()
            || !self.unlimited_logins.is_empty()
            || self.connections() > self.conns.len()
            || !self.arrivals.is_empty()
            || !self.graceful_kicks.is_empty()
            || self.sweep.is_under_way(self.keys_used)
    }

    fn drive_woken(&mut self, now: Mono) {
        for client in take(&mut self.woken) {
            match client {
                Token::Client(key) => self.with_login(key, now, Login::wake),
                Token::RoutedClient(key) => {
                    self.heed_permit();
                    self.routed.wake(key, &mut self.thread, now);
                }
                Token::RoutedBackend(_) => self.routed.sweep_cache(&mut self.thread, now),
                other => unreachable!("{other:?} waits for no turn"),
            }
        }
    }

    /// Waits for events and handles them. Returns when the wait has ended, and whether there was any.
    fn poll(&mut self, longest: Duration) -> io::Result<(Mono, bool)> {
        self.heed_stall();
        self.thread.io.wait(longest)?;
        self.heed_stall();
        let now = clock::mono();
        let mut had_events = false;
        while !self.state.is_stopped()
            && let Some(event) = self.thread.io.next()
        {
            self.heed_permit();
            self.handle(event, now);
            had_events = true;
        }
        Ok((now, had_events))
    }

    /// The thread's connections, with the clients that wait for their greeting. Two closing backends have as many
    /// descriptors as one client.
    #[inline]
    fn connections(&self) -> usize {
        let closing = self.thread.closing.len().div_ceil(2);
        self.conns.len() + self.newcomers.len() + self.routed.load() + closing
    }

    fn count(&self) {
        let evictable = self.newcomers.evictable(self.login_slots.evictable());
        self.balance
            .count(self.thread.link.thread, self.load(), evictable);
    }

    /// The thread's connections, and its share of the sessions that an upgrade still brings.
    fn load(&self) -> usize {
        let coming = self.thread.link.registry.predecessor.coming();
        match coming {
            // A division is slow, and each turn asks.
            0 => self.connections(),
            _ => self.connections() + coming.div_ceil(self.balance.threads()),
        }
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
            Event::Unlistened(number) => {
                // A drain must find the last client that was accepted.
                self.publish_load();
                return self.listeners.remove(number);
            }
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
                let outcomes = &self.thread.placement.user_table().outcomes;
                if let Some(known) = self.arrivals.readable(key, now, io, outcomes) {
                    self.enqueue(known, clock::mono());
                }
                return;
            }
        };
        self.with_conn(key, now, |conn, context| {
            conn.handle_event(side, event, context)
        });
    }

    /// Whether kicks, timers, checks of places or routed clients wait. Most turns have none of them.
    #[inline]
    fn has_chores(&self, now: Mono) -> bool {
        !self.kicks.is_empty()
            || self.has_checks()
            || self.thread.timers.is_due(now)
            || self.routed.has_work()
    }

    /// Kicks, timers, checks of places and the end of service take turns, so that none starves in a storm.
    fn do_chores(&mut self, mut now: Mono) {
        let end = now.after(nanos(HOUSEKEEPING_BUDGET));
        while self.kick_next(Relay::kick, now)
            | self.expire_next(now)
            | self.routed_chore(now)
            | self.check_next(now)
            | self.drain_next(DrainCause::Exit, now)
            | self.drain_next(DrainCause::Leave, now)
        {
            now = clock::mono();
            if now >= end {
                return;
            }
        }
    }

    /// Does one chore of the routed clients. False: the routed clients have nothing to do.
    fn routed_chore(&mut self, now: Mono) -> bool {
        self.routed.has_work() && {
            self.heed_permit();
            self.routed.next_chore(&mut self.thread, now)
        }
    }

    /// Handles the next expired timer. False: no timer has expired.
    fn expire_next(&mut self, now: Mono) -> bool {
        let Some((owner, timer)) = self.thread.timers.pop(now) else {
            return false;
        };
        match owner {
            Token::Client(key) => {
                let client = self.conns.get_mut(key).and_then(Connection::client_mut);
                if let Some(client) = client.filter(|client| client.timer == timer) {
                    client.timer = Timer::OFF;
                    self.heed_permit();
                    self.with_conn(key, now, Connection::tick);
                }
            }
            Token::RoutedClient(key) => {
                self.heed_permit();
                self.routed.expire(key, timer, &mut self.thread, now);
            }
            Token::ClosingBackend(key) => {
                self.heed_permit();
                let (closing, mut context) = self.thread.closing_context(now);
                closing.expire(key, timer, &mut context);
            }
            other => unreachable!("{other:?} has no timer"),
        }
        true
    }

    fn tick(&mut self, now: Mono) {
        self.had_command = false;
        self.resize_budget();
        let thread = &mut self.thread;
        thread.checks.tick(&mut *thread.io, now);
        self.arrivals.tick(now, &mut *thread.io);
        if self.thread.placement.is_local() {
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
        self.next_round = now.after(nanos(HOUSEKEEPING_INTERVAL));
        let thread = &mut self.thread;
        thread.placement.begin_round();
        thread.link.registry.end_rehomed(MOST_RENAMED);
        if thread.link.thread == 0 {
            thread.link.penalties.expire(since(now));
            thread.link.proxy.traces.remove_ended(now);
        }
        for served in self.listeners.services() {
            if let Served::Login(service) = served {
                thread.checks.prepare(service, &mut *thread.io, now);
            }
        }
        self.publish_load();
    }

    fn publish_load(&self) {
        let thread = &self.thread;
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

    /// Calls `act` for each connection. This walks all connections in one turn, so it is only for fencing and for the
    /// time after a stall.
    fn with_each(&mut self, now: Mono, act: impl Fn(&mut Connection, &mut SessionContext<'_>)) {
        for key in 0..self.keys_used {
            self.with_conn(key, now, &act);
        }
    }

    /// Has a connection do something, if it is still there.
    fn with_conn(
        &mut self,
        key: usize,
        now: Mono,
        act: impl FnOnce(&mut Connection, &mut SessionContext<'_>),
    ) {
        if let Some(conn) = self.conns.get_mut(key) {
            act(conn, &mut self.thread.context(now));
            self.settle(key, now);
        }
    }

    /// Runs a handler of the login with this key, if there still is one.
    fn with_login(
        &mut self,
        key: usize,
        now: Mono,
        handler: impl FnOnce(&mut Login, &mut SessionContext<'_>) -> ControlFlow<LoginEnd>,
    ) {
        self.with_conn(key, now, |conn, context| {
            conn.update_login(context, handler)
        });
    }

    /// Runs a handler of the session with this key, if there still is one.
    fn with_relay(
        &mut self,
        key: usize,
        now: Mono,
        handler: impl FnOnce(&mut Relay, &mut SessionContext<'_>) -> ControlFlow<RelayEnd>,
    ) {
        self.with_conn(key, now, |conn, context| {
            conn.update_relay(context, handler)
        });
    }

    /// Accounts for a connection, and asks for what it waits for now; or forgets it.
    fn settle(&mut self, key: usize, now: Mono) {
        let conn = &mut self.conns[key];
        let ThreadResources {
            io, budget, timers, ..
        } = &mut self.thread;
        if conn.is_over(&**io) {
            return self.remove(key, now);
        }
        let waits_for = conn.waits_for();
        let had_slot = conn
            .client_mut()
            .is_some_and(|client| client.buffers.is_charged_as_login());
        for slots in [&mut self.login_slots, &mut self.unlimited_logins] {
            match waits_for {
                Some(waits_for) => slots.update(key, waits_for, since(now)),
                None if had_slot => slots.leave(key),
                None => {}
            }
        }
        conn.account(&**io, budget);
        if let Some(waits_for) = waits_for {
            self.login_slots
                .set_aside(key, conn.as_login().is_some_and(Login::is_set_aside));
            let is_heavy = conn
                .client_mut()
                .is_some_and(|client| client.buffers.is_heavy_login());
            if is_heavy
                && waits_for != WaitsFor::Server
                && (budget.is_full_of_logins() || budget.is_exceeded())
            {
                return self.evict(key, now);
            }
        }
        conn.listen(&mut **io, budget);
        if let Some(departures) = self.state.departures_mut()
            && conn.as_relay().is_some_and(Relay::can_move)
        {
            departures.note(key);
        }
        if let Some(due) = conn.next_due(now)
            && let Some(client) = conn.client_mut()
        {
            timers.arm(&mut client.timer, Token::Client(key), due);
        }
    }

    fn remove(&mut self, key: usize, now: Mono) {
        self.conns.remove(key).close(&mut self.thread.context(now));
        self.login_slots.leave(key);
        self.unlimited_logins.leave(key);
    }

    fn read_commands(&mut self) {
        self.had_command = true;
        for command in self.thread.link.commands.take() {
            match command {
                ThreadCommand::Listen(number, fd, service) => {
                    self.listeners
                        .add(number, fd, service, &mut *self.thread.io)
                }
                ThreadCommand::Serve(number, service) => {
                    if let Served::Routed(newer) = &service {
                        self.routed.reloaded(newer, &mut self.thread, clock::mono());
                    }
                    self.listeners.set_service(number, service);
                }
                ThreadCommand::Unlisten(number) => self.thread.io.unlisten(number),
                ThreadCommand::Close(accept_pause, ending) => self.leave_tier(accept_pause, ending),
                ThreadCommand::Reopen => {
                    self.state.join_tier();
                    self.routed.reopen();
                }
                ThreadCommand::Pause(pausing) => self
                    .listeners
                    .stop_all_and_drop(pausing, &mut *self.thread.io),
                ThreadCommand::Session(command) => self.follow_session_command(command),
                ThreadCommand::Spooled(result) => self.routed.spooled(result),
                ThreadCommand::MakeRoom(arrived) => self.newcomers.owe(arrived),
                ThreadCommand::Wake(client) => self.woken.push(client),
                ThreadCommand::Retire(how, done) => {
                    // Clients that are accepted get their greeting.
                    self.serve_given();
                    self.greet_until(Mono(u64::MAX));
                    self.retire(how);
                    // Anyone who does not wait for it needs no answer.
                    let _ = done.send(());
                }
                ThreadCommand::Departed => {
                    if let Some(departures) = self.state.departures_mut() {
                        departures.resume();
                    }
                }
                ThreadCommand::Answered(asker, answer) => {
                    let key = asker.key as usize;
                    if let Some(Connection::Login(login)) = self.conns.get_mut(key) {
                        login.search.set_answer(asker.serial, answer);
                        self.woken.push(Token::Client(key));
                    }
                }
                ThreadCommand::Adopt(portion) => self.portions.push_back(portion),
                // For the thread of inherited sessions.
                ThreadCommand::Adopted(_) | ThreadCommand::HomeKnown => {}
                ThreadCommand::Alive(answer) => _ = answer.try_send(()),
                ThreadCommand::Leave => self.state = ServiceState::Stopped,
            }
        }
        self.serve_given();
    }

    fn follow_session_command(&mut self, command: SessionCommand) {
        match command {
            SessionCommand::Kick(kick) => self.kicks.push_back(kick),
            SessionCommand::CheckPlace(Some(Token::Client(key))) => self.plan_check(Some(key)),
            SessionCommand::CheckPlace(Some(Token::RoutedClient(key))) => {
                self.routed
                    .check_places(Some(key), &mut self.thread, clock::mono());
            }
            SessionCommand::CheckPlace(_) => {
                self.routed
                    .check_places(None, &mut self.thread, clock::mono());
                self.plan_check(None);
            }
            // The next tick plans the checks.
            SessionCommand::FollowSnapshot => {}
            SessionCommand::Trace(key) => self.with_relay(key, clock::mono(), Relay::join_trace),
            // A probe would hold up the session's move to the next process.
            SessionCommand::Probe(..) if self.state.departures_mut().is_some() => {}
            SessionCommand::Probe(key, backend) => {
                self.with_relay(key, clock::mono(), |relay, context| {
                    relay.begin_probe(backend, context)
                });
            }
            SessionCommand::LeaveAddress(backend) => {
                self.routed
                    .leave_address(backend, &mut self.thread, clock::mono());
            }
            // For the thread of inherited sessions.
            SessionCommand::KickUnlisted(_) | SessionCommand::KickAtPredecessor { .. } => {}
        }
    }
}
