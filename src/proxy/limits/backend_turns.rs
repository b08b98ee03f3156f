//! Logins in progress at each backend, from all threads. At most `mail_backend_max_logins` are. The others wait in their
//! order, and a login that ends hands its turn to the first of them. A backend that restarts gets fewer, as `outage` says.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crossbeam::utils::CachePadded;
use homing_core::Mono;
use parking_lot::{Mutex, MutexGuard};

use super::outage::Outage;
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
    outage: Outage,
}

type Rank = (u64, u64);

impl Queue {
    fn admit(&mut self, limit: usize) {
        while self.has_room(limit) && !self.waiting.is_empty() {
            self.admit_first();
        }
        if self.waiting.is_empty() {
            self.outage.caught_up();
        }
    }

    fn probe(&mut self, limit: usize, now: Mono) {
        if self.is_below(limit) && !self.waiting.is_empty() && self.outage.take_probe(now) {
            self.admit_first();
        }
    }

    fn admit_first(&mut self) {
        if let Some((_, wake)) = self.waiting.pop_first() {
            self.running += 1;
            wake();
        }
    }

    fn is_below(&self, limit: usize) -> bool {
        limit == 0 || self.running < limit
    }

    fn has_room(&self, limit: usize) -> bool {
        self.is_below(limit) && self.running < self.outage.room()
    }

    fn is_idle(&self) -> bool {
        self.running == 0 && self.waiting.is_empty()
    }

    fn is_forgotten(&self, now: Mono) -> bool {
        self.is_idle() && self.outage.is_stale(now)
    }
}

/// The queues of all backends that have a login. Each port has its own, so that one which hangs holds up no other.
#[derive(Default)]
pub(crate) struct BackendTurns {
    /// 0: there is none.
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

/// Where a login stands in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TurnState {
    /// It may connect.
    Running,
    /// The backend is busy.
    Queued,
    /// The backend is absent, and others probe it.
    Parked,
}

/// What a login's connection has shown of its backend.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Contact {
    /// The backend has greeted.
    Greeted,
    /// The backend was absent at this time.
    Absent(Mono),
}

/// One login that is counted at a backend, or waits for that, until this is dropped.
pub(crate) struct BackendTurn {
    turns: Arc<BackendTurns>,
    backend: BackendService,
    /// `None`: it is known to have its turn.
    rank: Option<Rank>,
    contact: Option<Contact>,
}

impl BackendTurn {
    /// Takes a turn, or a place in the queue behind all that have asked before `since`. `waker` then tells when the turn has
    /// come.
    pub fn take(
        turns: &Arc<BackendTurns>,
        backend: BackendService,
        since: u64,
        now: Mono,
        waker: impl FnOnce() -> Waker,
    ) -> BackendTurn {
        let mut shard = turns.shard(backend);
        let queue = shard.entry(backend).or_default();
        if queue.is_forgotten(now) {
            queue.outage = Outage::default();
        }
        // Read under the lock, or a reload's last look at this queue could miss this login.
        let limit = turns.limit();
        let is_free = queue.waiting.is_empty() && queue.has_room(limit);
        let rank = if is_free {
            queue.running += 1;
            None
        } else {
            queue.last += 1;
            queue.waiting.insert((since, queue.last), waker());
            Some((since, queue.last))
        };
        BackendTurn {
            turns: Arc::clone(turns),
            backend,
            rank,
            contact: None,
        }
    }

    /// Where it stands now. The queue has no timer: these calls of waiting logins let the first of them probe.
    pub fn poll(&mut self, now: Mono) -> TurnState {
        let Some(rank) = self.rank else {
            return TurnState::Running;
        };
        let mut shard = self.turns.shard(self.backend);
        if let Some(queue) = shard.get_mut(&self.backend) {
            queue.probe(self.turns.limit(), now);
            match queue.waiting.contains_key(&rank) {
                true if queue.outage.is_absent() => return TurnState::Parked,
                true => return TurnState::Queued,
                false => {}
            }
        }
        self.rank = None;
        TurnState::Running
    }

    /// The queue learns it when the turn ends, which saves each login a lock.
    pub fn note(&mut self, contact: Contact) {
        self.contact = Some(contact);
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
            match self.contact {
                Some(Contact::Greeted) => queue.outage.served(queue.running),
                Some(Contact::Absent(now)) => queue.outage.failed(now),
                None => {}
            }
            queue.admit(self.turns.limit());
        }
        if queue.is_idle() && !queue.outage.has_failures() {
            shard.remove(&self.backend);
        } else if let Some(Contact::Absent(now)) = self.contact {
            // Only failures leave idle queues behind, so this bounds them.
            shard.retain(|_, queue| !queue.is_forgotten(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_waiting(turn: &mut BackendTurn) -> bool {
        turn.poll(Mono(0)) != TurnState::Running
    }

    #[test]
    fn turns_go_in_order_and_none_is_lost() {
        let turns = Arc::new(BackendTurns::default());
        let woken = Arc::new(Mutex::new(Vec::new()));
        let [one, other] = [143, 110].map(|port| BackendService::from(([10, 0, 0, 1], port)));
        let take = |backend, since: u64| {
            let woken = Arc::clone(&woken);
            let wake = move || woken.lock().push(since);
            BackendTurn::take(&turns, backend, since, Mono(0), || Box::new(wake))
        };
        turns.set_limit(1);
        let [mut a, mut b, mut c, mut d, mut e, mut f] =
            [1, 4, 2, 3, 5, 6].map(|since| take(one, since));
        let waits = [&mut a, &mut b, &mut c, &mut d, &mut e].map(is_waiting);
        assert_eq!(waits, [false, true, true, true, true]);
        assert!(!is_waiting(&mut take(other, 7)));
        // One leaves the queue, one ends, and one goes before it has learnt of its turn.
        drop((d, a, c));
        assert_eq!(*woken.lock(), [2, 4]);
        assert_eq!([&mut b, &mut e].map(is_waiting), [false, true]);
        turns.set_limit(2);
        assert_eq!([&mut e, &mut f].map(is_waiting), [false, true]);
        turns.set_limit(1);
        drop(b);
        assert_eq!(turns.waiting(), [(one.id(), 1)].into());
        turns.set_limit(0);
        assert_eq!(*woken.lock(), [2, 4, 5, 6]);
        drop((e, f));
        assert!(turns.waiting().is_empty());
    }

    #[test]
    fn an_absent_backend_gets_probes_and_then_twice_as_many_logins_in_each_round() {
        let turns = Arc::new(BackendTurns::default());
        turns.set_limit(40);
        let backend = BackendService::from(([10, 0, 0, 1], 143));
        let take = |now| BackendTurn::take(&turns, backend, 0, now, || Box::new(|| {}));
        let fail_thrice = |now| (0..3).for_each(|_| take(now).note(Contact::Absent(now)));
        fail_thrice(Mono(0));
        let mut all: Vec<BackendTurn> = (0..105).map(|_| take(Mono(0))).collect();
        assert_eq!(all[0].poll(Mono(0)), TurnState::Parked);
        // All that may connect do so, and end with this.
        let mut round = |now: Mono, contact| {
            let is_running = |turn: &mut BackendTurn| turn.poll(now) == TurnState::Running;
            let mut running: Vec<BackendTurn> = all.extract_if(.., is_running).collect();
            running.iter_mut().for_each(|turn| turn.note(contact));
            running.len()
        };
        let [first, second] = [1, 2].map(|seconds| Mono(seconds * Mono::SECOND));
        assert_eq!(
            [(); 2].map(|()| round(first, Contact::Absent(first))),
            [1, 0]
        );
        let rounds = [(); 6].map(|()| round(second, Contact::Greeted));
        assert_eq!(rounds, [1, 8, 16, 32, 40, 7]);
        assert!(turns.waiting().is_empty());

        fail_thrice(second);
        let later = Mono(60 * Mono::SECOND);
        assert!(
            [take(later), take(later)]
                .iter()
                .all(|turn| turn.rank.is_none())
        );
    }
}
