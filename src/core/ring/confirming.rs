//! Users near their end whose place is being confirmed by all directors (docs/protocol/ring.md, weak users).

use std::collections::{BTreeMap, VecDeque};

use super::{Output, Ring, Table};
use crate::users::{Entry, shard_of};
use crate::{Mono, UserKey};
use homing_wire::ring::{Command, Hash, Order};

/// A confirmation that has not come back by then will not.
const LIMIT: u64 = 30 * Mono::SECOND;
/// A question that was not answered by then was lost, with a connection or its director. Lookups that wait for the
/// answer have time for some more.
const REPEAT: u64 = 5 * Mono::SECOND;

/// Users that wait for confirmation.
#[derive(Debug, Default)]
pub(super) struct Confirming {
    users: BTreeMap<UserKey, Waiting>,
    /// When each of them is looked at next.
    queue: VecDeque<(Mono, UserKey)>,
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    /// It is given up then.
    until: Mono,
    /// This director asks: it has asked before, or who did has had time to ask again.
    asks: bool,
}

impl Confirming {
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.queue.front().map(|&(at, _)| at)
    }

    /// When the last one was added or asked about again.
    pub(super) fn newest(&self) -> Option<Mono> {
        let &(at, _) = self.queue.back()?;
        Some(Mono(at.0 - REPEAT))
    }
}

impl Ring {
    /// `ours`: it was this director that asked.
    pub(super) fn await_confirmation(&mut self, key: UserKey, ours: bool) {
        let now = self.now.mono;
        let before = self.confirming.users.get_mut(&key);
        if let Some(waiting) = before {
            waiting.asks |= ours;
            return;
        }
        let waiting = Waiting {
            until: now.after(LIMIT),
            asks: ours,
        };
        self.confirming.users.insert(key, waiting);
        self.confirming.queue.push_back((now.after(REPEAT), key));
    }

    /// USER-WEAK of our own.
    pub(super) fn ask_everybody(&mut self, entry: &Entry) {
        self.recent_lines.forget();
        // It is asked again later.
        if !self.reaches_all_that_serve() {
            return;
        }
        let host = self.address_of(entry.backend());
        let hash = Hash::new(entry.key().hash.0);
        if let (Some(host), Some(hash)) = (host, hash) {
            let origin = self.own_origin();
            let order = Order::UserWeak { hash, host };
            self.broadcast(&Command::Order(origin, order), None);
        }
    }

    /// Asks again for confirmations that have not come. Those that are overdue are given up: the users are as
    /// others again, and lookups go on.
    pub(super) fn go_on_confirming<T: Table>(&mut self, table: &mut T) {
        let now = self.now.mono;
        while let Some(&(at, key)) = self.confirming.queue.front()
            && at <= now
        {
            self.confirming.queue.pop_front();
            let Some(mut waiting) = self.confirming.users.remove(&key) else {
                continue;
            };
            let shard = shard_of(key.hash);
            if waiting.until <= now {
                let was_weak = table.with(shard, |shard| shard.give_up_confirmation(key));
                if was_weak {
                    self.outputs.push(Output::Wake(key));
                }
                continue;
            }
            let (wall, snapshot) = (self.now.wall, self.fresh(table));
            let entry = table.with(shard, |shard| shard.peek(key, wall, &snapshot).copied());
            let Some(entry) = entry.filter(|entry| entry.is_weak()) else {
                continue;
            };
            // In a ring that is not whole the line could be lost again.
            if waiting.asks && self.standing.synced {
                self.ask_everybody(&entry);
            }
            waiting.asks = true;
            self.confirming.users.insert(key, waiting);
            self.confirming.queue.push_back((now.after(REPEAT), key));
        }
    }
}
