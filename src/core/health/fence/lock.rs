//! The lock that lets one proxy of the tier run a command at a time.
//!
//! All proxies pass its latest version on, so it also reaches those that do not hear its holder. A proxy that
//! sends a version back has confirmed it.

use std::collections::BTreeSet;
use std::time::Duration;

use super::after;
use crate::Mono;
use homing_wire::health::FenceLock;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// The holder starts its command within this time, or releases the lock. Proxies repeat their news each second.
pub(super) const START_WITHIN: Duration = Duration::from_secs(4);
/// A command is gone this long after its time limit. Its watchdog kills it within a second, even if the proxy stalls.
pub(super) const KILLED_WITHIN: Duration = Duration::from_secs(3);

/// The latest version of the lock that this proxy knows.
#[derive(Debug, Default)]
pub(super) struct Lock {
    latest: Option<FenceLock>,
    /// When this proxy learnt of that version.
    since: Mono,
    /// The other proxies that are known to have that version.
    confirmed_by: BTreeSet<MemberId>,
}

impl Lock {
    /// The latest version, as it is sent to other proxies.
    pub(super) fn latest(&self) -> Option<FenceLock> {
        self.latest
    }

    /// The holder, even if its time is over.
    pub(super) fn holder(&self) -> Option<MemberId> {
        let taken = self.latest.filter(|lock| lock.backend.is_some());
        taken.map(|lock| lock.by)
    }

    /// When the lock was released. If it is taken: when its command has ended at the latest.
    pub(super) fn free_at(&self) -> Mono {
        let Some(lock) = self.latest.filter(|lock| lock.backend.is_some()) else {
            return self.since;
        };
        let limit = Duration::from_secs(lock.limit_seconds.into());
        after(self.since, START_WITHIN + limit + KILLED_WITHIN)
    }

    /// When this proxy learnt that the lock is taken for this backend. `None`: it is free, or taken for another.
    pub(super) fn taken_at(&self, backend: BackendId) -> Option<Mono> {
        (self.latest?.backend == Some(backend)).then_some(self.since)
    }

    /// Whether this other proxy has sent the latest version back.
    pub(super) fn is_confirmed_by(&self, proxy: MemberId) -> bool {
        self.confirmed_by.contains(&proxy)
    }

    /// Takes the lock for a command with this time limit.
    pub(super) fn take(&mut self, me: MemberId, backend: BackendId, limit: Duration, now: Mono) {
        let seconds = limit.as_millis().div_ceil(1000);
        let lock = FenceLock {
            version: self.next_version(),
            by: me,
            backend: Some(backend),
            limit_seconds: u32::try_from(seconds).unwrap_or(u32::MAX),
        };
        self.replace(lock, now);
    }

    /// Releases the lock if this proxy holds it. Returns whether it did.
    pub(super) fn release(&mut self, me: MemberId, now: Mono) -> bool {
        if self.holder() != Some(me) {
            return false;
        }
        let lock = FenceLock {
            version: self.next_version(),
            by: me,
            backend: None,
            limit_seconds: 0,
        };
        self.replace(lock, now);
        true
    }

    /// Takes in the version that another proxy has. Returns whether it is new here.
    pub(super) fn merge(&mut self, from: MemberId, lock: FenceLock, now: Mono) -> bool {
        let rank = |lock: FenceLock| (lock.version, lock.by);
        let is_new = self.latest.map(rank) < Some(rank(lock));
        if is_new {
            self.replace(lock, now);
        }
        if self.latest == Some(lock) {
            self.confirmed_by.insert(from);
        }
        is_new
    }

    fn next_version(&self) -> u64 {
        self.latest.map_or(0, |lock| lock.version).saturating_add(1)
    }

    fn replace(&mut self, lock: FenceLock, now: Mono) {
        self.latest = Some(lock);
        self.since = now;
        self.confirmed_by.clear();
    }
}
