//! Users near their expiry whose place is being confirmed by all proxies (docs/protocol/ring.md, weak users).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::ring::driver::{Output, Table};
use crate::ring::tier::TierState;
use crate::users::{Entry, shard_of};
use crate::{Mono, UserKey};

/// A confirmation that has not come back by then will not.
const LIMIT: Duration = Duration::from_secs(30);
/// A question that was not answered by then was lost, with a connection or its proxy. Logins that wait for the
/// answer have time for some more.
const REPEAT: Duration = Duration::from_secs(5);
/// A confirmation that has not come back by then is not waited for in haste.
const SOON: Duration = Duration::from_secs(1);

/// Users that wait for confirmation.
#[derive(Debug, Default)]
pub(super) struct Confirming {
    users: BTreeMap<UserKey, Unconfirmed>,
    /// When each of them was added or last looked at, the oldest first.
    queue: VecDeque<(Mono, UserKey)>,
}

#[derive(Clone, Copy, Debug)]
struct Unconfirmed {
    /// When the wait for confirmation times out.
    until: Mono,
    /// This proxy asks: it has asked before, or the one that did has had time to ask again.
    asks: bool,
}

impl Confirming {
    pub fn next_deadline(&self) -> Option<Mono> {
        self.queue.front().map(|&(at, _)| at + REPEAT)
    }

    /// Whether the last question is so young that its answer may come at any moment.
    pub fn is_expected_soon(&self, now: Mono) -> bool {
        self.queue
            .back()
            .is_some_and(|&(at, _)| now.duration_since(at) < SOON)
    }

    /// A user waits for confirmation. `is_ours`: it was this proxy that asked.
    pub fn add(&mut self, key: UserKey, is_ours: bool, now: Mono) {
        if let Some(known) = self.users.get_mut(&key) {
            known.asks |= is_ours;
            return;
        }
        let unconfirmed = Unconfirmed {
            until: now + LIMIT,
            asks: is_ours,
        };
        self.users.insert(key, unconfirmed);
        self.queue.push_back((now, key));
    }

    /// A login here needs the confirmation of a user's place.
    pub fn ask(&mut self, entry: &Entry, tier: &mut TierState) {
        self.add(entry.key(), true, tier.now().mono);
        tier.announce_weak_user(entry);
    }

    /// Asks again for confirmations that have not come. Those that are overdue are given up, and their logins go on.
    pub fn tick<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        let now = tier.now().mono;
        while self.next_deadline().is_some_and(|at| at <= now)
            && let Some((_, key)) = self.queue.pop_front()
        {
            let Some(mut unconfirmed) = self.users.remove(&key) else {
                continue;
            };
            if unconfirmed.until <= now {
                if table.with(shard_of(key.hash), |shard| shard.give_up_confirmation(key)) {
                    tier.mesh.emit(Output::Wake(key));
                }
                continue;
            }
            let Some(entry) = tier.entry_of(key, table).filter(Entry::is_weak) else {
                continue;
            };
            // In a ring that is not whole the line could be lost again.
            if unconfirmed.asks && tier.is_synced() {
                tier.announce_weak_user(&entry);
            }
            unconfirmed.asks = true;
            self.users.insert(key, unconfirmed);
            self.queue.push_back((now, key));
        }
    }
}
