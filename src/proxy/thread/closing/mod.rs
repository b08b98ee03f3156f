//! Connections to backends whose session has ended, until the backend has closed them too.
//!
//! Dovecot's imap process can survive a reset in IDLE, with the mailbox's index files open. On NFS that damages the
//! mailbox when the user returns. So the proxy closes its sending side, and reads until the backend closes. The session
//! stays in the registry meanwhile, which is what a move waits for.
//!
//! After [`CLOSE_TIMEOUT`] the session leaves the registry. With fencing the connection stays open as an *overdue* one,
//! since only its close can show that the process has ended. Its user cannot move until then.
//!
//! | module | what it does |
//! |---|---|
//! | `connection` | the steps in which one connection is closed |
//! | `unresponsive` | failed backends that close nothing, for which a failover does not wait long |

mod connection;
mod unresponsive;

use std::sync::Arc;
use std::time::Duration;

use homing_core::evidence::Doubt;
use homing_core::log_limit::LogLimit;
use homing_core::{Mono, UserKey};
use homing_os::clock::nanos;
use homing_os::driver::{Driver, Event};
use homing_user_table::permit::Lapse;
use slab::Slab;

use self::connection::{ClosingConnection, Progress};
pub(crate) use self::connection::{EndedConnection, backend_end, last_words};
use self::unresponsive::UnresponsiveBackends;
use crate::backend::fenced::FencedBackends;
use crate::backend::kicks::BackendKicks;
use crate::backend::resets::ResetReason;
use crate::backend::unclosed::{CLOSE_TIMEOUT, UnclosedConnections};
use crate::backend::unreachable::Unreachable;
use crate::placement::Placement;
use crate::registry::LiveSession;
use crate::timers::{Timer, TimerQueue};
use crate::token::Token;

/// The close timeout for a backend that is down, and has let its last connections time out. A failover moves a hundred
/// users at a time, and each hundred would otherwise wait the whole timeout for a frozen machine.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_millis(250);
/// How often a waiting connection looks whether its backend was fenced. The ring's move may overtake that news.
const FENCE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Most overdue connections of a thread. Each takes the place of a client, and further ones are given up.
const MAX_OVERDUE: usize = 1000;

/// What a closing connection needs of its thread, for one event.
pub(crate) struct ClosingContext<'a> {
    pub io: &'a mut dyn Driver,
    pub placement: &'a mut Placement,
    pub timers: &'a mut TimerQueue,
    pub unreachable: &'a Unreachable,
    pub backend_kicks: &'a BackendKicks,
    pub fenced_backends: &'a FencedBackends,
    pub unclosed: &'a Arc<UnclosedConnections>,
    pub now: Mono,
}

impl ClosingContext<'_> {
    /// The user of a session, if her next move waits for evidence of its connection.
    fn awaited_user(&mut self, session: &LiveSession) -> Option<UserKey> {
        let (user, backend) = (
            self.placement.user_of(&session.about)?,
            session.about.backend,
        );
        let is_stopped = self.fenced_backends.has_stopped(backend, session.since);
        (!is_stopped && self.placement.awaits_evidence(user, backend)).then_some(user)
    }

    /// Nobody can see the close of a session's connection any more. Call it before the session is dropped.
    pub fn give_up(&mut self, session: &LiveSession, doubt: Doubt) {
        if self.awaited_user(session).is_some() {
            self.unclosed.give_up(session, doubt);
        }
    }
}

struct Entry {
    connection: ClosingConnection,
    /// As in [`EndedConnection`].
    connected: Mono,
    /// When the connection is reset, or becomes overdue.
    deadline: Mono,
    timer: Timer,
}

/// The closing connections of one mail thread. They count against the limit of connections.
#[derive(Default)]
pub(crate) struct ClosingBackends {
    entries: Slab<Entry>,
    unresponsive: UnresponsiveBackends,
    /// How many of the entries are overdue.
    overdue: usize,
    /// The thread is about to end, so no connection becomes overdue.
    is_ending: bool,
    log_limit: LogLimit,
}

impl ClosingBackends {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Takes over a connection that is established, and whose end the driver has not reported.
    pub fn close(&mut self, ended: EndedConnection, context: &mut ClosingContext<'_>) {
        let key = self.entries.vacant_key();
        let backend = ended.backend;
        let token = Token::ClosingBackend(key);
        context.io.reassign(ended.stream.sock, token.into());
        let is_hopeless = self.unresponsive.contains(backend.id(), context.now)
            && context.placement.is_down(backend.id());
        let timeout = match is_hopeless {
            true => UNRESPONSIVE_TIMEOUT,
            false => CLOSE_TIMEOUT,
        };
        self.entries.insert(Entry {
            connected: ended.connected,
            connection: ClosingConnection::new(ended, context.io, context.now),
            deadline: context.now.after(nanos(timeout)),
            timer: Timer::OFF,
        });
        let connection = &mut self.entries[key].connection;
        let progress = match context.placement.permit().lapse() {
            Some(Lapse::Fence) => Progress::Reset(ResetReason::Lease),
            _ if context.unreachable.contains(backend) => Progress::Reset(ResetReason::Timeout),
            Some(Lapse::Pause) => {
                connection.forbid_commands();
                connection.advance(context)
            }
            None => connection.advance(context),
        };
        self.settle(key, progress, context);
    }

    /// Handles an event of the socket with this key in its [`Token::ClosingBackend`].
    pub fn happened(&mut self, key: usize, event: Event, context: &mut ClosingContext<'_>) {
        if let Some(entry) = self.entries.get_mut(key) {
            let progress = entry.connection.happened(event, context);
            self.settle(key, progress, context);
        }
    }

    /// Handles an expired entry of the thread's timers, unless the connection has another timer by now.
    pub fn expire(&mut self, key: usize, timer: Timer, context: &mut ClosingContext<'_>) {
        let entry = self.entries.get_mut(key);
        if let Some(entry) = entry.filter(|entry| entry.timer == timer) {
            entry.timer = Timer::OFF;
            let progress = if context.now < entry.deadline || self.keep_overdue(key, context) {
                self.entries[key].connection.advance(context)
            } else {
                Progress::Reset(ResetReason::Timeout)
            };
            self.settle(key, progress, context);
        }
    }

    /// Keeps a connection beyond its deadline. Returns false if it is to be reset instead.
    fn keep_overdue(&mut self, key: usize, context: &mut ClosingContext<'_>) -> bool {
        let entry = &mut self.entries[key];
        let connection = &mut entry.connection;
        if self.is_ending {
            return false;
        }
        if !connection.is_overdue() {
            if self.overdue >= MAX_OVERDUE || !connection.is_awaited(context) {
                return false;
            }
            if let Some(left_out) = self.log_limit.allow(context.now) {
                connection.log_overdue(left_out);
            }
            connection.become_overdue(context);
            self.overdue += 1;
            let backend = connection.backend().id();
            self.unresponsive.note_timeout(backend, context.now);
        }
        entry.deadline = Mono(u64::MAX);
        true
    }

    fn remove(&mut self, key: usize) -> ClosingConnection {
        let connection = self.entries.remove(key).connection;
        self.overdue -= usize::from(connection.is_overdue());
        connection
    }

    /// Resets all connections, since the lease has expired.
    pub fn fence(&mut self, context: &mut ClosingContext<'_>) {
        for key in self.keys() {
            self.settle(key, Progress::Reset(ResetReason::Lease), context);
        }
    }

    /// Call it after a stall of the proxy, before the driver runs again. The other proxies may have moved any user
    /// meanwhile, so no further command may reach a backend. The stall does not count against the backends' time.
    pub fn after_stall(&mut self, context: &mut ClosingContext<'_>) {
        for key in self.keys() {
            let entry = &mut self.entries[key];
            entry.deadline = context.now.after(nanos(CLOSE_TIMEOUT));
            entry.connection.forbid_commands();
            let progress = entry.connection.advance(context);
            self.settle(key, progress, context);
        }
    }

    /// Resets at `deadline` those connections that are still open then.
    pub fn end_by(&mut self, deadline: Mono, timers: &mut TimerQueue) {
        self.is_ending = true;
        for (key, entry) in &mut self.entries {
            entry.deadline = entry.deadline.min(deadline);
            timers.arm(&mut entry.timer, Token::ClosingBackend(key), entry.deadline);
        }
    }

    fn keys(&self) -> Vec<usize> {
        self.entries.iter().map(|(key, _)| key).collect()
    }

    /// Arms the timer of a connection, or closes its socket and then releases its sessions.
    fn settle(&mut self, key: usize, progress: Progress, context: &mut ClosingContext<'_>) {
        let Entry {
            connection,
            connected,
            ..
        } = &self.entries[key];
        if context
            .fenced_backends
            .has_stopped(connection.backend().id(), *connected)
        {
            let connection = self.remove(key);
            return connection.reset(ResetReason::BackendFenced, context);
        }
        match progress {
            Progress::Open => {
                let entry = &mut self.entries[key];
                let due = if entry.connection.may_send_commands() && !entry.connection.is_overdue()
                {
                    context.now.after(1)
                } else {
                    entry.deadline.min(context.now + FENCE_CHECK_INTERVAL)
                };
                context
                    .timers
                    .arm(&mut entry.timer, Token::ClosingBackend(key), due);
            }
            Progress::Closed(doubt) => {
                let connection = self.remove(key);
                self.unresponsive.note_close(connection.backend().id());
                connection.close(doubt, context);
            }
            Progress::Reset(reason) => {
                let connection = self.remove(key);
                if reason == ResetReason::Timeout {
                    let backend = connection.backend().id();
                    self.unresponsive.note_timeout(backend, context.now);
                }
                if let Some(left_out) = self.log_limit.allow(context.now) {
                    connection.log_reset(reason, left_out);
                }
                connection.reset(reason, context);
            }
        }
    }
}
