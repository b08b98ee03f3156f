//! The admin thread: it carries out the commands of operators, from the admin listeners and from HTTP.
//!
//! | module | what it does |
//! |---|---|
//! | `accept` | who may connect, and how many |
//! | `client` | one connection: bytes in and out |
//! | `jobs` | what takes long: lists of users, names that must be looked up |
//! | `setup` | what the thread can reach |
//! | `commands` | the handler of each command of the admin protocol |
//! | `handlers` | the handler of each typed request |
//! | `typed_requests` | carries out what such a handler returns, and makes the response |
//! | `operations` | typed requests of several steps, from the admin socket |
//! | `ring_queries` | requests that go to all proxies |
//! | `query_answers`, `homes_query`, `proxy_report` | this proxy's answers to them |
//! | `other_names` | the names of a mailbox that a command for one name leaves open |
//! | `verdict` | gets the verdict of the tier |
//! | `evidence`, `watched` | this proxy's part in that verdict |
//! | `saves` | holds the OK for a change of backends until it is on disk |
//! | `sessions` | how many sessions somebody has |
//! | `user_tags` | commands that need the tag of a user's home |
//! | [`transfer`] | connections go to the next process in an upgrade |
//! | [`admin_thread`] | the thread, and what others tell it |
//!
//! One thread has a driver, from which everything comes: listeners, connections, and messages
//! of the ring thread, of control and of jobs. It shares the snapshot and the user table with lookup
//! cores, and waits for nobody.

mod accept;
pub mod admin_thread;
mod client;
mod commands;
mod evidence;
mod handlers;
mod homes_query;
mod jobs;
mod operations;
mod other_names;
mod proxy_report;
mod query_answers;
mod ring_queries;
mod saves;
mod sessions;
mod setup;
pub mod transfer;
mod typed_requests;
mod user_tags;
mod verdict;
mod watched;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

pub use sessions::{SessionWatch, counter};
pub use setup::{Configured, Count, Setup};

use admin_thread::{LocalCall, Message};
use client::AdminConnection;
use homing_settings::bound_listener::Gate;
use jobs::Jobs;

use homing_api::outcome::change_reply;
use homing_api::{Response, UserList, rows};
use homing_cluster::messages::ring;
use homing_core::Mono;
use homing_core::log_limit::{LogLimit, left_out};
use homing_core::ring::{Request, Ticket};
use homing_os::acceptor::Early;
use homing_os::clock;
use homing_os::driver::{self, Event, Sock};
use homing_os::mailbox::Mailbox;
use homing_wire::identity::BackendId;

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

/// All connections. For one thread.
pub struct AdminIo {
    setup: Setup,
    mailbox: Arc<Mailbox<Message>>,
    io: driver::Any,
    watch: Sock,
    listeners: BTreeMap<usize, Gate>,
    /// Connections that were accepted while there was no room, each with its listener.
    early: Early<()>,
    conns: BTreeMap<u32, AdminConnection>,
    /// Commands of HTTP and of batches that are under way. Their ids and those of connections are one series.
    calls: BTreeMap<u32, LocalCall>,
    last_conn: u32,
    /// Connections by what they wait for.
    tickets: BTreeMap<Ticket, u32>,
    /// The last ticket issued. Tickets begin at the monotonic clock, so the tickets of the process before are lower.
    last_ticket: u64,
    transferred: transfer::TransferredAnswers,
    /// Connections that have more to do than a turn's share.
    again: VecDeque<u32>,
    jobs: Jobs,
    /// The pending ring queries, by number.
    queries: BTreeMap<u64, ring_queries::PendingQuery>,
    read_rate: ring_queries::ReadRate,
    /// Who waits for the verdict. `None`: the ring is not being asked for it.
    verdict_callers: Option<Vec<Ticket>>,
    /// What handlers have asked of the ring thread, until it answers.
    changes: BTreeMap<Ticket, Request>,
    saves: saves::Saves,
    left: bool,
    looked: Mono,
    now: Mono,
    refused: LogLimit,
    faults: LogLimit,
}

impl AdminIo {
    /// Makes the admin thread's state, without any connection.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn new(setup: Setup, mailbox: Arc<Mailbox<Message>>) -> io::Result<AdminIo> {
        let mut io = driver::new(mailbox.as_fd())?;
        let watch = io.watch(setup.replies.as_fd().try_clone_to_owned()?, REPLIES)?;
        let jobs = Jobs::new(&setup, Arc::clone(&mailbox));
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
            last_ticket: now.0,
            transferred: transfer::TransferredAnswers::below(Ticket(now.0)),
            again: VecDeque::new(),
            jobs,
            queries: BTreeMap::new(),
            read_rate: ring_queries::ReadRate::default(),
            verdict_callers: None,
            changes: BTreeMap::new(),
            saves: saves::Saves::default(),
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
        while !self.left
            && let Some(event) = self.io.next()
        {
            self.happened(event);
        }
        for id in std::mem::take(&mut self.again) {
            self.work(id);
        }
        self.finish_late_queries();
        self.confirm_overdue_changes();
        self.refresh_verdict();
        self.look_at_times();
        Ok(())
    }

    fn longest(&self) -> Duration {
        if !self.again.is_empty() {
            return Duration::ZERO;
        }
        let idle = match self.conns.is_empty() {
            true => IDLE,
            false => Duration::from_nanos(self.looked.after(LOOK_PAUSE).since(clock::mono())),
        };
        let refresh = [self.next_verdict_refresh(), self.saves.next_deadline()]
            .into_iter()
            .flatten()
            .map(|next| next.duration_since(clock::mono()));
        self.next_query_timeout()
            .into_iter()
            .chain(refresh)
            .fold(idle, Duration::min)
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
        // What a connection wants now is for the next process, if there is one.
        if self.left {
            return;
        }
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
            let command = conn.session.next_command();
            conn.session.announce(|| self.setup.daemon.features());
            let Some(command) = command else {
                return self.rest(id);
            };
            if let Some(operation) = operations::carried_by(&command) {
                self.begin_operation(id, operation);
                continue;
            }
            let logged = conn.session.logged(command.clone());
            self.begin(id, command, &logged);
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

    fn session_watch(&mut self, id: u32) -> Option<&mut SessionWatch> {
        match self.conns.get_mut(&id) {
            Some(conn) => Some(&mut conn.watch),
            None => self.calls.get_mut(&id).map(|call| &mut call.watch),
        }
    }

    /// Ends the command that is under way. A connection gets lines, and an operation or HTTP gets the value.
    fn respond(&mut self, id: u32, response: Response) {
        if let Some(conn) = self.conns.get_mut(&id) {
            match &mut conn.operation {
                Some(operation) => operation.respond(response),
                None => conn.session.respond(&response),
            }
        } else if let Some(call) = self.calls.remove(&id) {
            // The HTTP client may have stopped waiting.
            let _ = call.respond_to.send((response, call.watch));
        }
    }

    fn ticket(&mut self, id: u32) -> Ticket {
        self.issue_ticket(id, |ticket| ticket)
    }

    fn issue_ticket(&mut self, id: u32, mark: fn(Ticket) -> Ticket) -> Ticket {
        self.last_ticket += 1;
        let ticket = mark(Ticket(self.last_ticket));
        self.tickets.insert(ticket, id);
        ticket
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
        if !self.io.is_write_closed(conn.sock) && conn.session.write_users(list, ROWS_PER_STEP) {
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
            let is_backend_change = self.saves.take_watched(ticket);
            let response = match reply {
                ring::Reply::Answer(answer) if !self.tickets.contains_key(&ticket) => {
                    self.transferred.keep(ticket, answer);
                    continue;
                }
                ring::Reply::Answer(answer) => match self.changes.remove(&ticket) {
                    Some(request) => {
                        let snapshot = self.setup.daemon.user_table.snapshot();
                        Response::Api(change_reply(
                            &request,
                            &answer,
                            &snapshot.records,
                            clock::real(),
                        ))
                    }
                    None => Response::from(&answer),
                },
                ring::Reply::Report(report) => {
                    Response::Directors(report.iter().map(|row| row.peer()).collect())
                }
                ring::Reply::ReportTls(report, view) => {
                    Response::Directors(rows::proxies(&report, &view))
                }
                ring::Reply::Drains(drains) => Response::Drains(rows::drains(&drains)),
                ring::Reply::Why(user, known) => self.explain(&user, known.as_ref()),
                ring::Reply::Query(event) => {
                    self.query_event(*event);
                    continue;
                }
            };
            if is_backend_change && response == Response::OK {
                self.confirm_when_saved(ticket);
            } else {
                self.complete(ticket, response);
            }
        }
    }

    /// Answers the command that waits with this ticket, and goes on with its connection.
    fn complete(&mut self, ticket: Ticket, response: Response) {
        if let Some(id) = self.redeem(ticket) {
            self.respond(id, response);
            self.work(id);
        }
    }

    /// `configured` is `None` if the configuration is wrong now, which was logged. The backends of the start count then.
    fn removed_hosts(&mut self, ticket: Ticket, configured: Option<&[BackendId]>) {
        let initial = self.setup.initial.backends.iter().flatten();
        let initial: Vec<_> = initial.map(|it| it.id).collect();
        let snapshot = self.setup.daemon.user_table.snapshot();
        let removed = rows::removed_hosts(
            configured.unwrap_or(&initial),
            &snapshot,
            homing_os::known_names::name_of,
        );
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
        if let Some(conn) = self.conns.get_mut(&id)
            && conn.operation.is_none()
        {
            conn.list = Some(list);
            return self.work(id);
        }
        self.respond(id, Response::Users(list.rows(0..list.len()).collect()));
        self.jobs.list_is_over(list.len());
    }

    fn close(&mut self, id: u32) {
        self.calls.remove(&id);
        let Some(mut conn) = self.conns.remove(&id) else {
            return;
        };
        // The change of an operation may be made, and the client can do without the questions that follow.
        if conn.operation.is_some() {
            conn.return_operation();
            conn.flush(&mut *self.io);
        }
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
        let late = |conn: &AdminConnection| {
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
                    "admin client {peer}: idle for {} s, closing the connection{more}",
                    self.now.since(conn.active) / Mono::SECOND
                );
            }
            self.close(id);
        }
    }
}

#[cfg(test)]
mod tests;
