//! Logins in progress at each backend, from all threads. At most `mail_backend_max_logins` are. The others wait in their
//! order, and a login that ends hands its turn to the first of them. A backend that restarts gets fewer, as `outage` says.
//!
//! While nobody waits for a backend and it has not failed, a login only counts itself there, without a lock.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use homing_core::Mono;
use parking_lot::{Mutex, MutexGuard};

use super::Waker;
use super::absence::Absence;
use super::greetings::{Greetings, Ungreeted};
use super::outage::Outage;
use crate::shared_map::SharedMap;
use homing_wire::identity::{BackendId, BackendService};

/// From this many ports on, a new one removes those without a login. A passdb may name any number of backends.
const MAX_PORTS: usize = 4096;
/// A flag in [`Port::running`]: only the holder of the lock may change the count.
const QUEUED: usize = 1 << (usize::BITS - 1);

#[derive(Default)]
struct Queue {
    /// Logins that have their turn, also those that do not know it yet.
    running: usize,
    /// The waiting logins, by the time at which each first asked, and a number that tells equal times apart.
    waiting: BTreeMap<Rank, Waker>,
    last: u64,
    outage: Outage,
    /// Outlives the `outage`, which is forgotten between the logins of a quiet site.
    absence: Option<Absence>,
}

type Rank = (u64, u64);

impl Queue {
    /// Counts a login, or queues it with the rank that is returned.
    fn enter(
        &mut self,
        limit: usize,
        since: u64,
        now: Mono,
        waker: impl FnOnce() -> Waker,
    ) -> Option<Rank> {
        if self.is_forgotten(now) {
            self.outage = Outage::default();
        }
        self.absence.take_if(|absence| !absence.is_current(now));
        if self.waiting.is_empty() {
            self.outage.forget_overflow(now);
        }
        if self.waiting.is_empty() && self.has_room(limit) {
            self.running += 1;
            return None;
        }
        self.last += 1;
        self.waiting.insert((since, self.last), waker());
        Some((since, self.last))
    }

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

/// One port of a backend.
#[derive(Default)]
struct Port {
    /// [`Queue::running`], and [`QUEUED`] while the queue is locked or has a say.
    running: AtomicUsize,
    queue: Mutex<Queue>,
    greetings: Greetings,
}

impl Port {
    /// Changes the count without the lock. False: the queue must decide, or `change` has refused.
    fn try_count(&self, change: impl Fn(usize) -> Option<usize>) -> bool {
        let change = |running| (running & QUEUED == 0).then(|| change(running))?;
        self.running
            .try_update(Ordering::AcqRel, Ordering::Acquire, change)
            .is_ok()
    }

    fn lock(&self) -> LockedQueue<'_> {
        let mut queue = self.queue.lock();
        queue.running = self.running.fetch_or(QUEUED, Ordering::AcqRel) & !QUEUED;
        LockedQueue {
            queue,
            running: &self.running,
        }
    }
}

/// A queue with the present count of its port, which it gives back when it is dropped.
struct LockedQueue<'p> {
    queue: MutexGuard<'p, Queue>,
    running: &'p AtomicUsize,
}

impl Deref for LockedQueue<'_> {
    type Target = Queue;

    fn deref(&self) -> &Queue {
        &self.queue
    }
}

impl DerefMut for LockedQueue<'_> {
    fn deref_mut(&mut self) -> &mut Queue {
        &mut self.queue
    }
}

impl Drop for LockedQueue<'_> {
    fn drop(&mut self) {
        let has_say = !self.waiting.is_empty() || !self.outage.is_over() || self.absence.is_some();
        let flag = if has_say { QUEUED } else { 0 };
        self.running
            .store(self.queue.running | flag, Ordering::Release);
    }
}

/// The queues of all backends. Each port has its own, so that one which hangs holds up no other.
#[derive(Default)]
pub struct BackendTurns {
    /// The limit on logins under way at one port. 0: there is none.
    limit: AtomicUsize,
    ports: SharedMap<BackendService, Port>,
    /// Ports at which a greeting is late. A health check can show whether they greet a new connection.
    late: Mutex<BTreeSet<BackendService>>,
}

impl BackendTurns {
    /// Puts a limit in force, also for the logins that wait.
    pub fn set_limit(&self, limit: usize) {
        self.limit.store(limit, Ordering::SeqCst);
        for port in self.ports.entries().values() {
            port.lock().admit(limit);
        }
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit.load(Ordering::SeqCst)
    }

    /// How many logins wait for each backend that has a login, or has just failed.
    pub fn waiting(&self) -> BTreeMap<BackendId, usize> {
        let mut all = BTreeMap::new();
        for (backend, port) in self.ports.entries().iter() {
            let queue = port.lock();
            if !queue.is_idle() || queue.outage.has_failures() {
                *all.entry(backend.id()).or_default() += queue.waiting.len();
            }
        }
        all
    }

    /// A health check's connection was refused.
    pub fn note_refusal(&self, backend: BackendService, now: Mono) {
        let port = self.port(backend, now);
        let mut queue = port.lock();
        queue.absence = Some(Absence::after(queue.absence, now));
    }

    /// A health check has passed.
    pub fn note_pass(&self, backend: BackendService) {
        if let Some(port) = self.ports.get(backend) {
            port.lock().absence = None;
        }
    }

    /// A health check has had a greeting, on a connection that it has `begun` then.
    pub fn note_greeting(&self, backend: BackendService, begun: Mono) {
        if let Some(port) = self.ports.get(backend) {
            port.greetings.note(begun);
        }
    }

    /// A login's greeting is [late](Ungreeted::Late).
    pub(crate) fn note_late(&self, backend: BackendService) {
        let mut late = self.late.lock();
        if late.len() < MAX_PORTS {
            late.insert(backend);
        }
    }

    /// The ports at which a greeting has been late since the last call.
    pub fn take_late(&self) -> BTreeSet<BackendService> {
        std::mem::take(&mut self.late.lock())
    }

    fn port(&self, backend: BackendService, now: Mono) -> Arc<Port> {
        self.ports.get(backend).unwrap_or_else(|| {
            if self.ports.entries().len() >= MAX_PORTS {
                self.ports.retain(|_, port| !port.lock().is_forgotten(now));
            }
            self.ports.get_or_default(backend)
        })
    }
}

/// Where a login stands in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TurnState {
    /// The login may connect.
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
    /// The backend's listen queue has dropped the connection, as was found at that time.
    Forgotten(Mono),
}

/// One login that is counted at a backend, or waits for that, until this is dropped.
pub(crate) struct BackendTurn {
    turns: Arc<BackendTurns>,
    port: Arc<Port>,
    /// The login's rank in the queue. `None`: it is known to have its turn.
    rank: Option<Rank>,
    /// When the login's connection was established.
    connected: Mono,
    contact: Option<Contact>,
    absence: Option<Absence>,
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
        let (port, limit) = (turns.port(backend, now), turns.limit());
        let one_more = |running| (limit == 0 || running < limit).then_some(running + 1);
        let (rank, absence) = if port.try_count(one_more) {
            (None, None)
        } else {
            let mut queue = port.lock();
            // Read under the lock, or a reload's last look at this queue could miss this login.
            let rank = queue.enter(turns.limit(), since, now, waker);
            (rank, queue.absence)
        };
        BackendTurn {
            turns: Arc::clone(turns),
            port,
            rank,
            connected: Mono(0),
            contact: None,
            absence,
        }
    }

    /// The backend's absence when this login arrived.
    pub fn absence(&self) -> Option<Absence> {
        self.absence
    }

    /// The current state of the turn. The queue has no timer: these calls of waiting logins let the first of them
    /// probe.
    pub fn poll(&mut self, now: Mono) -> TurnState {
        let Some(rank) = self.rank else {
            return TurnState::Running;
        };
        let mut queue = self.port.lock();
        queue.probe(self.turns.limit(), now);
        match queue.waiting.contains_key(&rank) {
            true if queue.outage.is_absent() => return TurnState::Parked,
            true => return TurnState::Queued,
            false => {}
        }
        self.rank = None;
        TurnState::Running
    }

    /// Notes the result of the contact with the backend. The queue learns it when the turn ends.
    pub fn note(&mut self, contact: Contact) {
        self.contact = Some(contact);
        if matches!(contact, Contact::Greeted) {
            self.port.greetings.note(self.connected);
        }
    }

    /// The backend's kernel has accepted the login's connection.
    pub fn note_connected(&mut self, now: Mono) {
        self.connected = now;
    }

    /// What has become of that connection, while it has no greeting.
    pub fn ungreeted(&self, now: Mono) -> Ungreeted {
        self.port.greetings.judge(self.connected, now)
    }
}

impl Drop for BackendTurn {
    fn drop(&mut self) {
        let is_plain = self.rank.is_none() && matches!(self.contact, None | Some(Contact::Greeted));
        if is_plain && self.port.try_count(|running| Some(running - 1)) {
            return;
        }
        let queue = &mut *self.port.lock();
        if self.rank.and_then(|it| queue.waiting.remove(&it)).is_none() {
            queue.running -= 1;
            match self.contact {
                Some(Contact::Greeted) => {
                    queue.outage.served(queue.running);
                    queue.absence = None;
                }
                Some(Contact::Absent(now)) => {
                    queue.outage.failed(now);
                    queue.absence = Some(Absence::after(queue.absence, now));
                }
                Some(Contact::Forgotten(now)) => queue.outage.overflowed(now),
                None => {}
            }
            queue.admit(self.turns.limit());
        }
        if queue.is_idle() && !queue.outage.has_failures() {
            queue.outage = Outage::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_an_overflow_few_logins_connect_and_their_number_grows_slowly() {
        let turns = Arc::new(BackendTurns::default());
        let backend = BackendService::new([10, 2, 0, 1].into(), 143);
        let take = |now| BackendTurn::take(&turns, backend, 0, now, || Box::new(|| ()));
        let count_waiting =
            |all: &mut Vec<BackendTurn>| all.iter_mut().map(is_waiting).filter(|&it| it).count();
        let mut logins = Vec::from_iter((0..200).map(|_| take(Mono(0))));
        for login in &mut logins {
            login.note(Contact::Forgotten(Mono(0)));
        }
        let _still_queued_at_the_backend = take(Mono(0));
        logins.clear();
        logins.extend((0..200).map(|_| take(Mono(0))));
        // One more connects as a probe.
        assert_eq!(count_waiting(&mut logins), 200 - 32);
        for mut login in logins.drain(..80) {
            assert!(!is_waiting(&mut login));
            login.note(Contact::Greeted);
        }
        assert_eq!(count_waiting(&mut logins), 120 - 41);

        logins.clear();
        logins.extend((0..200).map(|_| take(Mono(4 * Mono::SECOND))));
        assert_eq!(count_waiting(&mut logins), 0);
    }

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
    fn a_login_below_the_limit_needs_no_lock() {
        let turns = Arc::new(BackendTurns::default());
        turns.set_limit(2);
        let backend = BackendService::from(([10, 0, 0, 1], 143));
        let take = || BackendTurn::take(&turns, backend, 0, Mono(0), || Box::new(|| {}));
        let port = turns.port(backend, Mono(0));
        // A queue that has come and gone leaves nothing behind.
        drop([take(), take(), take()]);
        let _held = port.queue.lock();
        let mut turn = take();
        turn.note(Contact::Greeted);
        assert!(!is_waiting(&mut turn));
        drop(turn);
        assert_eq!(port.running.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn an_absence_lasts_until_a_greeting_a_passed_check_or_a_long_gap() {
        let turns = Arc::new(BackendTurns::default());
        let backend = BackendService::from(([10, 0, 0, 1], 143));
        let at = |second| Mono(second * Mono::SECOND);
        let take = |second| BackendTurn::take(&turns, backend, 0, at(second), || Box::new(|| {}));
        let length = |second| Some(take(second).absence()?.length().as_secs());
        turns.note_refusal(backend, at(0));
        take(10).note(Contact::Absent(at(10)));
        turns.note_refusal(backend, at(21));
        assert_eq!([length(30), length(40)], [Some(21), None]);

        turns.note_refusal(backend, at(50));
        turns.note_refusal(backend, at(70));
        assert_eq!(length(70), Some(0));
        take(71).note(Contact::Greeted);
        assert_eq!(length(71), None);

        turns.note_refusal(backend, at(72));
        turns.note_pass(backend);
        assert_eq!(length(72), None);
        let port = turns.port(backend, at(72));
        assert_eq!(port.running.load(Ordering::Relaxed), 0, "no lock is needed");
    }

    #[test]
    fn threads_together_keep_the_limit_and_each_gets_its_turn() {
        let turns = Arc::new(BackendTurns::default());
        turns.set_limit(2);
        let backend = BackendService::from(([10, 0, 0, 1], 143));
        let inside = AtomicUsize::new(0);
        let log_in = || {
            let (wake, woken) = std::sync::mpsc::channel();
            let waker = || Box::new(move || wake.send(()).unwrap_or(())) as Waker;
            let mut turn = BackendTurn::take(&turns, backend, 0, Mono(0), waker);
            if is_waiting(&mut turn) {
                woken
                    .recv_timeout(std::time::Duration::from_mins(1))
                    .unwrap();
            }
            assert!(inside.fetch_add(1, Ordering::SeqCst) < 2);
            std::thread::yield_now();
            inside.fetch_sub(1, Ordering::SeqCst);
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..500).for_each(|_| log_in()));
            }
        });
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
