//! Connections whose session has ended, and whose process at the backend may still run.
//!
//! A connection is first in the registry, then perhaps overdue, then perhaps given up. It enters each place before it
//! leaves the last one, so the ring misses none if it reads them in this order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use homing_core::evidence::Doubt;
use homing_core::ring::{GivenUpConnection, LocalTask};
use homing_core::{Mono, UserHash};
use homing_user_table::homes::Wake;
use homing_wire::identity::BackendId;
use parking_lot::Mutex;

use crate::registry::LiveSession;

/// How long a backend may take to accept the last bytes and close. Slow storage can pause its process for seconds. With
/// the time for a last command and for a kick by doveadm, a move still ends within the default of `move_timeout`.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Most given-up connections that wait for the ring with their users. It records no more than that.
const MAX_GIVEN_UP: usize = 2000;

/// The backend, the user, and the number of the session.
type OverdueKey = (BackendId, UserHash, u64);

/// What is kept of a session. The session itself must be dropped, since kicks wait for that.
#[derive(Clone)]
struct Remains {
    user: Box<[u8]>,
    protocol: &'static str,
    since: Mono,
}

#[derive(Default)]
struct GivenUpQueue {
    with_users: Vec<GivenUpConnection>,
    surplus: BTreeSet<(BackendId, Doubt)>,
}

/// The overdue and the given-up connections of all mail threads.
#[derive(Default)]
pub struct UnclosedConnections {
    overdue: Mutex<BTreeMap<OverdueKey, Remains>>,
    given_up: Mutex<GivenUpQueue>,
    /// Spares the ring thread the lock in each of its inputs.
    has_given_up: AtomicBool,
    wake_ring: OnceLock<Wake>,
}

/// Keeps a connection overdue until it is dropped.
pub(crate) struct OverdueGuard {
    key: OverdueKey,
    all: Arc<UnclosedConnections>,
}

impl UnclosedConnections {
    /// Gives the way to tell the ring thread of a connection that was given up. Only the first call counts.
    pub fn attach_ring(&self, wake: Wake) {
        let _ = self.wake_ring.set(wake);
    }

    /// The backend has not closed the connection of a session in time.
    pub(crate) fn enter(self: &Arc<Self>, session: &LiveSession, now: Mono) -> OverdueGuard {
        let about = &session.about;
        let key = (about.backend, about.hash, session.position.number);
        let remains = Remains {
            user: about.user.clone(),
            protocol: about.protocol.name(),
            since: now,
        };
        self.overdue.lock().insert(key, remains);
        let all = Arc::clone(self);
        OverdueGuard { key, all }
    }

    /// An overdue connection of a user to a backend.
    pub fn overdue(&self, user: UserHash, backend: BackendId, now: Mono) -> Option<LocalTask> {
        let overdue = self.overdue.lock();
        let mut hers = overdue.range((backend, user, 0)..=(backend, user, u64::MAX));
        let (_, remains) = hers.next()?;
        Some(LocalTask {
            user: remains.user.to_vec(),
            activity: remains.protocol.to_owned(),
            seconds: u32::try_from(now.since(remains.since) / Mono::SECOND).unwrap_or(u32::MAX),
        })
    }

    /// Whether any connection to a backend is overdue.
    pub fn has_overdue_at(&self, backend: BackendId) -> bool {
        self.overdue.lock().keys().any(|key| key.0 == backend)
    }

    /// Nobody can see the close of a session's connection any more. Call it before the session is dropped.
    pub(crate) fn give_up(&self, session: &LiveSession, doubt: Doubt) {
        let about = &session.about;
        self.push_user(about.backend, about.hash, &about.user, doubt);
    }

    fn push_user(&self, backend: BackendId, user: UserHash, name: &[u8], doubt: Doubt) {
        self.push(GivenUpConnection {
            backend,
            user: Some((user, name.to_vec())),
            doubt,
        });
    }

    /// Passes a given-up connection to the ring, or after an upgrade to the next process.
    pub(crate) fn push(&self, connection: GivenUpConnection) {
        let mut queue = self.given_up.lock();
        if queue.with_users.len() < MAX_GIVEN_UP {
            queue.with_users.push(connection);
        } else {
            queue.surplus.insert((connection.backend, connection.doubt));
        }
        let is_first = !self.has_given_up.swap(true, Ordering::SeqCst);
        drop(queue);
        if let Some(wake_ring) = self.wake_ring.get().filter(|_| is_first) {
            wake_ring();
        }
    }

    /// Whether no connection is overdue, or waits to be taken as given up.
    pub fn is_empty(&self) -> bool {
        self.overdue.lock().is_empty() && !self.has_given_up.load(Ordering::SeqCst)
    }

    /// See [`homing_core::ring::BackendConnections::take_given_up`].
    pub fn take_given_up(&self, with_overdue: bool) -> Vec<GivenUpConnection> {
        if with_overdue {
            for ((backend, user, _), remains) in std::mem::take(&mut *self.overdue.lock()) {
                self.push_user(backend, user, &remains.user, Doubt::Reset);
            }
        }
        if !self.has_given_up.load(Ordering::SeqCst) {
            return Vec::new();
        }
        let mut queue = self.given_up.lock();
        self.has_given_up.store(false, Ordering::SeqCst);
        let GivenUpQueue {
            mut with_users,
            surplus,
        } = std::mem::take(&mut *queue);
        with_users.extend(
            surplus
                .into_iter()
                .map(|(backend, doubt)| GivenUpConnection {
                    backend,
                    user: None,
                    doubt,
                }),
        );
        with_users
    }
}

impl OverdueGuard {
    /// As [`UnclosedConnections::give_up`].
    pub fn give_up(&self, doubt: Doubt) {
        let (backend, user, _) = self.key;
        let remains = self.all.overdue.lock().get(&self.key).cloned();
        if let Some(remains) = remains {
            self.all.push_user(backend, user, &remains.user, doubt);
        }
    }
}

impl Drop for OverdueGuard {
    fn drop(&mut self) {
        self.all.overdue.lock().remove(&self.key);
    }
}
