//! The admin thread: it carries out the commands of operators, from the admin listeners and from HTTP.
//!
//! | module | what it does |
//! |---|---|
//! | `accept` | who may connect, and how many |
//! | `client` | one connection: bytes in and out |
//! | `jobs` | what takes long: lists of users, names that must be looked up |
//! | `handlers` | the handler of each typed request |
//! | `sessions` | how many sessions somebody has |
//! | [`admin_thread`] | the thread, and what others tell it |
//!
//! One thread has a driver, from which everything comes: listeners, connections, and messages
//! of the ring thread, of control and of jobs. It shares the snapshot and the user table with lookup
//! cores, and waits for nobody.

mod accept;
pub mod admin_thread;
mod client;
mod handlers;
mod jobs;
mod sessions;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

pub use jobs::{Configured, Count};
pub use sessions::{SessionWatch, counter};

use admin_thread::{LocalCall, Message};
use client::Conn;
use handlers::Handlers;
use homing_director::listener::Gate;
use homing_mail::name::hashed;
use jobs::Jobs;

use super::login_status::LoginStatus;
use homing_api::requests::ApiRequest;
use homing_api::{Context, Response, UserList, Work, rows};
use homing_core::failures::Kept;
use homing_core::log_limit::{LogLimit, left_out};
use homing_core::ring::{Ticket, Whereabouts};
use homing_core::snapshot::Snapshot;
use homing_core::{Mono, UserHash, Via};
use homing_director::cores::Cores;
use homing_director::messages::health::{self, HealthHandle};
use homing_director::messages::ring::{self, Replies};
use homing_director::ring_history::RingHistory;
use homing_net::acceptor::Early;
use homing_net::clock;
use homing_net::driver::{self, Event, Sock};
use homing_net::mailbox::Mailbox;
use homing_proxy::registry::Registry;
use homing_user_table::UserTable;
use homing_wire::admin::{Fact, Reply};

/// Commands of one connection that are begun in a turn, before others have theirs.
const COMMANDS_PER_TURN: usize = 64;
/// Bytes that may wait for a client before its next command is begun, or more rows are made.
const OUTPUT_HIGH: usize = 64 * 1024;
/// Rows of users that are made at once, some 40 bytes each.
const ROWS_PER_STEP: usize = 1024;
/// How long a connection may have nothing to do: scripts may keep one for a check every few minutes.
const IDLE_LIMIT: u64 = 3600 * Mono::SECOND;
/// How long a client may leave bytes unread: doveadm's output may be looked at page by page.
const STALLED_LIMIT: u64 = 600 * Mono::SECOND;
/// How often limits of time are looked at.
const LOOK_PAUSE: u64 = 5 * Mono::SECOND;

/// Longest wait while nothing is due.
const IDLE: Duration = Duration::from_secs(60);
/// The owner of the watch for replies of the ring thread; no connection has it.
const REPLIES: u32 = 0;

/// What the thread needs.
pub struct Setup {
    /// The snapshot and the user table.
    pub user_table: Arc<UserTable>,
    /// The first snapshot, with the backends of the settings.
    pub initial: Arc<Snapshot>,
    /// Reads the settings' backends again; called on a thread of its own.
    pub configured: Configured,
    /// Counts sessions.
    pub count: Count,
    /// The serving cores, which tell how long lookups took.
    pub cores: Arc<Cores>,
    /// How commands are understood.
    pub context: Context,
    /// Of the ring thread, which carries requests out.
    pub ring: Arc<Mailbox<ring::Message>>,
    /// Where that replies to.
    pub replies: Arc<Replies>,
    /// What is known of the health of backends.
    pub health: Arc<HealthHandle>,
    /// Sessions of mail readers that are connected to Homing itself.
    pub mail: Arc<Registry>,
    /// What operators have ordered.
    pub ring_history: Arc<RingHistory>,
}

/// All connections. For one thread.
pub struct AdminIo {
    setup: Setup,
    mailbox: Arc<Mailbox<Message>>,
    io: driver::Any,
    watch: Sock,
    listeners: BTreeMap<usize, Gate>,
    /// Each with its listener.
    early: Early<usize>,
    conns: BTreeMap<u32, Conn>,
    /// Commands of HTTP that are under way. Their ids and those of connections are one series.
    calls: BTreeMap<u32, LocalCall>,
    last_conn: u32,
    /// Connections by what they wait for.
    tickets: BTreeMap<Ticket, u32>,
    last_ticket: u64,
    /// Connections that have more to do than a turn's share.
    again: VecDeque<u32>,
    jobs: Jobs,
    login_status: Arc<LoginStatus>,
    left: bool,
    looked: Mono,
    now: Mono,
    refused: LogLimit,
    faults: LogLimit,
}

impl AdminIo {
    /// Nobody is connected.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn new(setup: Setup, mailbox: Arc<Mailbox<Message>>) -> io::Result<AdminIo> {
        let mut io = driver::new(mailbox.as_fd())?;
        let watch = io.watch(setup.replies.as_fd().try_clone_to_owned()?, REPLIES)?;
        let jobs = Jobs::new(
            Arc::clone(&setup.user_table),
            Arc::clone(&setup.configured),
            Arc::clone(&setup.count),
            Arc::clone(&setup.cores),
            Arc::clone(&mailbox),
        );
        let login_status = LoginStatus::new(
            Arc::clone(&setup.user_table),
            Arc::clone(&setup.health),
            Arc::clone(&setup.ring),
            Arc::clone(&setup.mail),
        );
        let now = clock::mono();
        Ok(AdminIo {
            setup,
            mailbox,
            io,
            watch,
            listeners: BTreeMap::new(),
            early: Early::default(),
            conns: BTreeMap::new(),
            calls: BTreeMap::new(),
            last_conn: 0,
            tickets: BTreeMap::new(),
            last_ticket: 0,
            again: VecDeque::new(),
            jobs,
            login_status: Arc::new(login_status),
            left: false,
            looked: now,
            now,
            refused: LogLimit::default(),
            faults: LogLimit::default(),
        })
    }

    /// Waits until there is something to do, and does it.
    ///
    /// # Errors
    /// None that the kernel gives for these descriptors.
    pub fn turn(&mut self) -> io::Result<()> {
        self.io.read(self.watch);
        self.io.wait(self.longest())?;
        self.now = clock::mono();
        while let Some(event) = self.io.next() {
            self.happened(event);
        }
        for id in std::mem::take(&mut self.again) {
            self.work(id);
        }
        self.look_at_times();
        Ok(())
    }

    fn longest(&self) -> Duration {
        if !self.again.is_empty() {
            return Duration::ZERO;
        }
        match self.conns.is_empty() {
            true => IDLE,
            false => Duration::from_nanos(self.looked.after(LOOK_PAUSE).since(clock::mono())),
        }
    }

    fn happened(&mut self, event: Event) {
        let id = match event {
            Event::Woken => return self.read_mailbox(),
            Event::Readable(_) => return self.read_replies(),
            Event::Accepted(number, fd) => return self.accepted(fd, number),
            Event::Refused(error) => return self.not_accepted(&error),
            Event::Unlistened(number) => return drop(self.listeners.remove(&number)),
            Event::Connected(id)
            | Event::Received(id)
            | Event::Sent(id)
            | Event::WriteClosed(id)
            | Event::Ended(id, _) => id,
        };
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        match event {
            Event::Received(_) => conn.receive(self.io.received(), self.now),
            Event::Ended(..) => conn.end(),
            _ => conn.active = self.now,
        }
        self.work(id);
    }

    /// Carries out what a connection wants, as far as nothing must be waited for.
    fn work(&mut self, id: u32) {
        for _ in 0..COMMANDS_PER_TURN {
            let Some(conn) = self.conns.get_mut(&id) else {
                return;
            };
            conn.flush(&mut *self.io);
            if !self.io.has_room(conn.sock, OUTPUT_HIGH) {
                return;
            }
            if conn.list.is_some() {
                self.write_list(id);
                continue;
            }
            let Some(work) = conn.session.next_work() else {
                return self.rest(id);
            };
            self.begin(id, work);
        }
        self.again.push_back(id);
    }

    /// There is nothing to do: the connection waits, or is over.
    fn rest(&mut self, id: u32) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        conn.flush(&mut *self.io);
        // What waited for want of room.
        if conn.take_early() {
            self.again.push_back(id);
        }
        if conn.has_room() {
            self.io.read(conn.sock);
        }
        if !conn.session.is_over() || self.io.waiting(conn.sock) > 0 {
            return;
        }
        if let Some(fault) = conn.session.fault()
            && let Some(more) = self.faults.allow(self.now)
        {
            let (peer, more) = (&conn.peer, left_out(more));
            tracing::error!("admin client {peer}: {fault}, closing the connection{more}");
        }
        self.close(id);
    }

    /// Has the ring thread answer with rows.
    fn ask_ring(&mut self, id: u32, message: fn(Ticket) -> ring::Message) {
        let ticket = self.ticket(id);
        self.setup.ring.send(message(ticket));
    }

    fn begin(&mut self, id: u32, work: Work) {
        match work {
            Work::Ask(request) => {
                if request != homing_core::ring::Request::Confirmations {
                    self.log_request(id);
                }
                let ticket = self.ticket(id);
                let message = ring::Message::Request(ticket, request);
                self.setup.ring.send(message);
            }
            Work::Directors => self.ask_ring(id, ring::Message::Report),
            Work::DirectorsTls => self.ask_ring(id, ring::Message::ReportTls),
            Work::Drains => self.ask_ring(id, ring::Message::Drains),
            Work::Logins => self.look_out(id),
            Work::Failures(whose) => {
                let failures = rows::failures(&self.failures_of(whose));
                self.respond(id, Response::Failures(failures));
            }
            Work::Health => {
                let rows = self.setup.health.rows();
                let logins = self.setup.mail.counts.times();
                let orders = self.setup.ring_history.lock().orders();
                self.respond(id, Response::Health(rows::health(&rows, &logins, &orders)));
            }
            Work::MailSessions(user, host) => self.list_sessions(id, user.as_deref(), host),
            Work::MailTrust => {
                self.respond(id, Response::Trust(self.setup.mail.counts.trust_rows()))
            }
            Work::Hold(ip, hold) => self.hold(id, ip, hold),
            Work::Request(request) => self.handle(id, request),
            Work::Reject(error) => self.respond(id, Response::Api(Err(error))),
            Work::Hosts => self.list_hosts(id),
            Work::Lookup {
                hash,
                tag,
                why: false,
            } => self.look_up(id, hash, &tag, Vec::new()),
            Work::Lookup { hash, tag, .. } => {
                let ticket = self.ticket(id);
                let message = ring::Message::Why(ticket, hash, tag);
                self.setup.ring.send(message);
            }
            Work::RemovedHosts => {
                let ticket = self.ticket(id);
                self.jobs.read_settings(ticket);
            }
            Work::Histograms(core) => {
                let ticket = self.ticket(id);
                self.jobs.ask_cores(ticket, core);
            }
            Work::Sessions(whose) => {
                if let Some(watch) = self.session_watch(id) {
                    *watch = SessionWatch::default();
                }
                self.count(id, whose);
            }
            Work::SessionsLeft => self.count_left(id, false),
            Work::SessionsAstray => self.count_left(id, true),
            Work::Users(host) => {
                let ticket = self.ticket(id);
                self.jobs.list_users(ticket, host);
            }
        }
    }

    fn list_hosts(&mut self, id: u32) {
        let user_table = &self.setup.user_table;
        let snapshot = user_table.snapshot();
        let users = user_table.users_per_backend(clock::wall(), &snapshot);
        self.respond(id, Response::Hosts(rows::hosts(&snapshot, &users)));
    }

    /// A backend is left to health, or is not any more.
    fn hold(&mut self, id: u32, ip: std::net::IpAddr, hold: bool) {
        self.log_request(id);
        let snapshot = self.setup.user_table.snapshot();
        let is_known = snapshot.backends.iter().flatten().any(|it| it.ip == ip);
        if is_known {
            self.setup.health.send(match hold {
                true => health::Message::Hold(ip),
                false => health::Message::Release(ip),
            });
        }
        let reply = if is_known { Reply::Ok } else { Reply::NotFound };
        self.respond(id, Response::Status(reply));
    }

    fn handle(&mut self, id: u32, request: ApiRequest) {
        if request.is_change() {
            self.log_request(id);
        }
        if let Some((operator, _)) = self.caller(id) {
            let setup = &self.setup;
            let result = request.dispatch(&Handlers { setup, operator });
            self.respond(id, Response::Api(result));
        }
    }

    /// Who has sent the command that is under way, and its words for the log. `None`: the caller is gone.
    fn caller(&self, id: u32) -> Option<(&str, String)> {
        match self.conns.get(&id) {
            Some(conn) => Some((&conn.peer, conn.session.command())),
            None => self
                .calls
                .get(&id)
                .map(|call| (&*call.operator, call.words.clone())),
        }
    }

    fn session_watch(&mut self, id: u32) -> Option<&mut SessionWatch> {
        match self.conns.get_mut(&id) {
            Some(conn) => Some(&mut conn.watch),
            None => self.calls.get_mut(&id).map(|call| &mut call.watch),
        }
    }

    /// Ends the command that is under way. A connection gets lines, and HTTP gets the value.
    fn respond(&mut self, id: u32, response: Response) {
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.session.respond(&response);
        } else if let Some(call) = self.calls.remove(&id) {
            // The HTTP client may have stopped waiting.
            let _ = call.respond_to.send((response, call.watch));
        }
    }

    fn ticket(&mut self, id: u32) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.tickets.insert(ticket, id);
        ticket
    }

    /// An operator will want to know who did it: each order is told, however many there are, since the one
    /// that is left out may be the one that is looked for.
    fn log_request(&self, id: u32) {
        if let Some((operator, words)) = self.caller(id) {
            let text = format!("{operator}: {words}");
            tracing::info!("admin client {text}");
            self.setup.ring.send(ring::Message::Ordered(text));
        }
    }

    fn look_up(&mut self, id: u32, hash: UserHash, tag: &[u8], facts: Vec<Fact>) {
        let user_table = &self.setup.user_table;
        let snapshot = user_table.snapshot();
        let peek = |key| user_table.peek(key, clock::wall(), &snapshot);
        let row = rows::lookup((hash, tag), &snapshot, &self.setup.initial, peek);
        self.respond(id, Response::Lookup(row, facts));
    }

    /// The next rows of a list of users.
    fn write_list(&mut self, id: u32) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let Some(list) = &mut conn.list else {
            return;
        };
        // A client that is gone reads none of them.
        if !self.io.is_write_closed(conn.sock) && list.write(ROWS_PER_STEP, conn.session.out()) {
            return;
        }
        conn.session.end_list();
        let list = conn.list.take();
        self.jobs.list_is_over(list.map_or(0, |list| list.len()));
    }

    /// The connection that a ticket belongs to, if it is still there.
    fn redeem(&mut self, ticket: Ticket) -> Option<u32> {
        let id = self.tickets.remove(&ticket)?;
        (self.conns.contains_key(&id) || self.calls.contains_key(&id)).then_some(id)
    }

    fn read_replies(&mut self) {
        for (ticket, reply) in self.setup.replies.take() {
            let response = match reply {
                ring::Reply::Answer(answer) => Response::from(&answer),
                ring::Reply::Report(report) => {
                    Response::Directors(report.iter().map(|row| row.peer()).collect())
                }
                ring::Reply::ReportTls(report, ends) => {
                    let ends = ends.map(|ends| ends.0);
                    Response::Directors(report.iter().map(|row| row.peer_with_tls(ends)).collect())
                }
                ring::Reply::Drains(drains) => Response::Drains(rows::drains(&drains)),
                ring::Reply::Why(hash, tag, known) => {
                    self.explain(ticket, hash, &tag, known.as_ref());
                    continue;
                }
            };
            self.complete(ticket, response);
        }
    }

    fn explain(&mut self, ticket: Ticket, hash: UserHash, tag: &[u8], known: Option<&Whereabouts>) {
        if let Some(id) = self.redeem(ticket) {
            let failed = self.failures_of(Some(hash)).iter().map(|it| it.count).sum();
            let facts = rows::facts(hash, known, failed);
            self.look_up(id, hash, tag, facts);
            self.work(id);
        }
    }

    fn look_out(&mut self, id: u32) {
        let ticket = self.ticket(id);
        self.jobs.look_out(ticket, &self.login_status);
    }

    /// The last failed logins of a user, or of all.
    fn failures_of(&self, whose: Option<UserHash>) -> Vec<Kept> {
        let failures = &self.setup.user_table.failures;
        let mut all: Vec<Kept> = failures.lock().last().cloned().collect();
        if let Some(hash) = whose {
            let (template, mut scratch) = (&self.setup.context.username_hash, Vec::new());
            let names = self.setup.mail.names();
            all.retain(|it| {
                // Lookups have told the name as it is placed.
                let rules = names.as_ref().filter(|_| it.failure.via == Via::Proxy);
                template.hash(&hashed(rules, it.failure.user.as_bytes()), &mut scratch) == hash
            });
        }
        all
    }

    /// Answers the command that waits with this ticket, and goes on with its connection.
    fn complete(&mut self, ticket: Ticket, response: Response) {
        if let Some(id) = self.redeem(ticket) {
            self.respond(id, response);
            self.work(id);
        }
    }

    /// `configured` is `None` if the configuration is wrong now, which was logged. The backends of the start count then.
    fn removed_hosts(&mut self, ticket: Ticket, configured: Option<&[std::net::IpAddr]>) {
        let initial = self.setup.initial.backends.iter().flatten();
        let initial: Vec<_> = initial.map(|it| it.ip).collect();
        let snapshot = self.setup.user_table.snapshot();
        let removed = rows::removed_hosts(configured.unwrap_or(&initial), &snapshot);
        self.complete(ticket, Response::RemovedHosts(removed));
    }

    /// What was asked for cannot be had: closed, as for anything that has no reply.
    fn failed(&mut self, ticket: Ticket) {
        if let Some(id) = self.redeem(ticket) {
            self.close(id);
        }
    }

    fn users(&mut self, ticket: Ticket, list: UserList) {
        let Some(id) = self.redeem(ticket) else {
            return self.jobs.list_is_over(list.len());
        };
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.list = Some(list);
            return self.work(id);
        }
        self.respond(id, Response::Users(list.rows(0..list.len()).collect()));
        self.jobs.list_is_over(list.len());
    }

    fn close(&mut self, id: u32) {
        self.calls.remove(&id);
        let Some(conn) = self.conns.remove(&id) else {
            return;
        };
        self.io.close(conn.sock);
        if let Some(list) = conn.list {
            self.jobs.list_is_over(list.len());
        }
        self.look_for_room();
    }

    /// Closes those that have done nothing for too long.
    fn look_at_times(&mut self) {
        if self.now.since(self.looked) < LOOK_PAUSE {
            return;
        }
        self.looked = self.now;
        let late = |conn: &Conn| {
            let since = self.now.since(conn.active);
            match (self.io.waiting(conn.sock) > 0, conn.session.is_busy()) {
                (true, _) => since >= STALLED_LIMIT,
                (false, true) => false,
                (false, false) => since >= self.idle_limit(conn),
            }
        };
        let late = self.conns.iter().filter(|(_, conn)| late(conn));
        let late: Vec<u32> = late.map(|(&id, _)| id).collect();
        for id in late {
            if let Some(conn) = self.conns.get(&id)
                && let Some(more) = self.faults.allow(self.now)
            {
                let (peer, more) = (&conn.peer, left_out(more));
                tracing::info!(
                    "admin client {peer}: it did nothing for {} s, closing the connection{more}",
                    self.now.since(conn.active) / Mono::SECOND
                );
            }
            self.close(id);
        }
    }
}

#[cfg(test)]
mod tests;
