//! Logins in progress at each backend, from all threads. At most `mail_backend_max_logins` are. The others wait in their
//! order, and a login that ends hands its turn to the first of them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crossbeam::utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};

use crate::auth::penalties::Waker;
use homing_wire::identity::BackendId;
use homing_wire::identity::BackendService;

/// Locks, so that logins at different backends seldom wait for each other.
const SHARDS: usize = 32;

#[derive(Default)]
struct Queue {
    /// Logins that have their turn, also those that do not know it yet.
    running: usize,
    /// By the time at which each first asked, and a number that tells equal times apart.
    waiting: BTreeMap<Rank, Waker>,
    last: u64,
}

type Rank = (u64, u64);

impl Queue {
    fn admit(&mut self, limit: usize) {
        while (limit == 0 || self.running < limit)
            && let Some((_, wake)) = self.waiting.pop_first()
        {
            self.running += 1;
            wake();
        }
    }
}

/// The queues of all backends that have a login. Each port has its own, so that one which hangs holds up no other.
#[derive(Default)]
pub(crate) struct BackendTurns {
    /// 0: there is none, and logins are not counted.
    limit: AtomicUsize,
    shards: [CachePadded<Mutex<BTreeMap<BackendService, Queue>>>; SHARDS],
}

impl BackendTurns {
    /// Puts a limit in force, also for the logins that wait.
    pub fn set_limit(&self, limit: usize) {
        self.limit.store(limit, Ordering::Relaxed);
        for shard in &self.shards {
            shard.lock().values_mut().for_each(|it| it.admit(limit));
        }
    }

    pub fn limit(&self) -> usize {
        self.limit.load(Ordering::Relaxed)
    }

    /// How many logins wait for each backend that has a login.
    pub fn waiting(&self) -> BTreeMap<BackendId, usize> {
        let mut all = BTreeMap::new();
        for shard in &self.shards {
            for (backend, queue) in shard.lock().iter() {
                *all.entry(backend.id()).or_default() += queue.waiting.len();
            }
        }
        all
    }

    fn shard(&self, backend: BackendService) -> MutexGuard<'_, BTreeMap<BackendService, Queue>> {
        let low = match backend.id().released_form() {
            IpAddr::V4(ip) => ip.octets()[3],
            IpAddr::V6(ip) => ip.octets()[15],
        };
        self.shards[usize::from(low) % SHARDS].lock()
    }
}

/// One login that is counted at a backend, or waits for that, until this is dropped.
pub(crate) struct BackendTurn {
    turns: Arc<BackendTurns>,
    backend: BackendService,
    /// `None`: it is known to have its turn.
    rank: Option<Rank>,
}

impl BackendTurn {
    /// Takes a turn, or a place in the queue behind all that have asked before `since`. `waker` then tells when the turn has
    /// come. `None`: there is no limit.
    pub fn take(
        turns: &Arc<BackendTurns>,
        backend: BackendService,
        since: u64,
        waker: impl FnOnce() -> Waker,
    ) -> Option<BackendTurn> {
        if turns.limit() == 0 {
            return None;
        }
        let mut shard = turns.shard(backend);
        let queue = shard.entry(backend).or_default();
        // Read again under the lock, or a reload's last look at this queue could miss this login.
        let limit = turns.limit();
        let is_free = queue.waiting.is_empty() && (limit == 0 || queue.running < limit);
        let rank = if is_free {
            queue.running += 1;
            None
        } else {
            queue.last += 1;
            queue.waiting.insert((since, queue.last), waker());
            Some((since, queue.last))
        };
        Some(BackendTurn {
            turns: Arc::clone(turns),
            backend,
            rank,
        })
    }

    /// Whether its turn is still to come.
    pub fn is_waiting(&mut self) -> bool {
        self.rank = self.rank.filter(|rank| {
            let shard = self.turns.shard(self.backend);
            let queue = shard.get(&self.backend);
            queue.is_some_and(|it| it.waiting.contains_key(rank))
        });
        self.rank.is_some()
    }
}

impl Drop for BackendTurn {
    fn drop(&mut self) {
        let mut shard = self.turns.shard(self.backend);
        let Some(queue) = shard.get_mut(&self.backend) else {
            return;
        };
        if self.rank.and_then(|it| queue.waiting.remove(&it)).is_none() {
            queue.running -= 1;
            queue.admit(self.turns.limit());
        }
        if queue.running == 0 && queue.waiting.is_empty() {
            shard.remove(&self.backend);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_go_in_order_and_none_is_lost() {
        let turns = Arc::new(BackendTurns::default());
        let woken = Arc::new(Mutex::new(Vec::new()));
        let [one, other] = [143, 110].map(|port| BackendService::from(([10, 0, 0, 1], port)));
        let take = |backend, since: u64| {
            let woken = Arc::clone(&woken);
            let wake = move || woken.lock().push(since);
            BackendTurn::take(&turns, backend, since, || Box::new(wake))
        };
        assert!(take(one, 0).is_none(), "nothing is counted without a limit");
        turns.set_limit(1);
        let [mut a, mut b, mut c, mut d, mut e, mut f] =
            [1, 4, 2, 3, 5, 6].map(|since| take(one, since).unwrap());
        let waits = [&mut a, &mut b, &mut c, &mut d, &mut e].map(BackendTurn::is_waiting);
        assert_eq!(waits, [false, true, true, true, true]);
        assert!(!take(other, 7).unwrap().is_waiting());
        // One leaves the queue, one ends, and one goes before it has learnt of its turn.
        drop((d, a, c));
        assert_eq!(*woken.lock(), [2, 4]);
        assert_eq!([b.is_waiting(), e.is_waiting()], [false, true]);
        turns.set_limit(2);
        assert_eq!([e.is_waiting(), f.is_waiting()], [false, true]);
        turns.set_limit(1);
        drop(b);
        assert_eq!(turns.waiting(), [(one.id(), 1)].into());
        turns.set_limit(0);
        assert_eq!(*woken.lock(), [2, 4, 5, 6]);
        drop((e, f));
        assert!(turns.waiting().is_empty());
    }
}
