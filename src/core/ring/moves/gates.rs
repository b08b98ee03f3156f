//! Users whose logins wait here while a proxy has their connections closed, before their move is announced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{Mono, UserKey};
use homing_wire::ring::MemberId;

/// How long a MAY-LEAVE holds up logins. Its asker announces the move within 3 s, asks again, or has gone.
pub(crate) const CLOSED_FOR: Duration = Duration::from_secs(5);

/// The closed gates. A user's entry is marked as killing while she has one.
#[derive(Debug, Default)]
pub(super) struct LoginGates {
    /// For each user, the proxies that have closed her gate, and until when.
    closed: BTreeMap<UserKey, Vec<(MemberId, Mono)>>,
    /// The times of `closed`, and some that no longer count.
    expiries: BTreeSet<(Mono, UserKey)>,
}

impl LoginGates {
    pub fn is_closed(&self, key: UserKey) -> bool {
        self.closed.contains_key(&key)
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        let first = self.expiries.first().filter(|_| !self.closed.is_empty());
        first.map(|&(at, _)| at)
    }

    pub fn close(&mut self, key: UserKey, asker: MemberId, now: Mono) {
        let askers = self.closed.entry(key).or_default();
        if let Some(at) = askers.iter().position(|&(other, _)| other == asker) {
            let (_, until) = askers.swap_remove(at);
            if askers.is_empty() {
                self.expiries.remove(&(until, key));
            }
        }
        askers.push((asker, now + CLOSED_FOR));
        self.expiries.insert((now + CLOSED_FOR, key));
    }

    /// A proxy needs the gate no longer. Returns whether that has opened it.
    pub fn release(&mut self, key: UserKey, asker: MemberId) -> bool {
        self.keep(key, |&(other, _)| other != asker)
    }

    /// The user's move is announced, and holds up her logins from now on.
    pub fn remove(&mut self, key: UserKey) {
        self.keep(key, |_| false);
    }

    /// Opens the gates whose time is over, and returns their users.
    pub fn expire(&mut self, now: Mono) -> Vec<UserKey> {
        let mut opened = Vec::new();
        while let Some(&(_, key)) = self.expiries.first().filter(|&&(at, _)| at <= now) {
            self.expiries.pop_first();
            opened.extend(self.keep(key, |&(_, until)| now < until).then_some(key));
        }
        opened
    }

    fn keep(&mut self, key: UserKey, stays: impl Fn(&(MemberId, Mono)) -> bool) -> bool {
        let Some(askers) = self.closed.get_mut(&key) else {
            return false;
        };
        askers.retain(stays);
        let is_open = askers.is_empty();
        if is_open {
            self.closed.remove(&key);
        }
        if self.closed.is_empty() {
            self.expiries.clear();
        }
        is_open
    }
}
