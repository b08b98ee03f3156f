//! Limits the deliveries in progress at each backend, so that one that hangs cannot occupy all of the MTA's slots.
//!
//! A slow backend and a hung one look alike until the slow one completes a delivery. So new deliveries to a stalled
//! backend wait before they connect. They go on when it completes one, and can still be deferred without a duplicate.
//!
//! Idle connections share the limit, but defer no delivery: one that needs their room has their threads close them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};

use homing_core::Mono;
use homing_user_table::homes::Wake;
use homing_wire::identity::BackendId;
use homing_wire::metrics::{BACKENDS_MAX, Exposition, Kind};
use parking_lot::Mutex;

/// Deliveries to one backend without `lmtp_backend_max_connections`. Half of Postfix's default limit of processes.
const DEFAULT_LIMIT: usize = 50;
/// Deliveries that may wait for the answer of a stalled backend. Half of Postfix's default concurrency.
const STALLED_LIMIT: usize = 10;
/// A backend is stalled if it has completed none of its deliveries for this long. Most mail takes milliseconds.
const STALLED_AFTER: u64 = Mono::SECOND;
/// A stalled backend counts as hung this long after it has got its last delivery. Waiting deliveries occupy the MTA's
/// slots until then. Dovecot allows a Sieve filter half of it.
const HUNG_AFTER: u64 = 20 * Mono::SECOND;
/// A backend that owes a greeting for this long may be at its `process_limit`. No connection to it is kept then, or
/// later deliveries would overtake the waiting one again and again.
const CROWDED_AFTER: u64 = Mono::SECOND / 4;

/// Whether a delivery may connect to its backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The delivery may connect to its backend.
    Granted,
    /// The backend is stalled. The delivery asks again.
    Pending,
    /// The backend hangs. The delivery is deferred.
    Denied,
}

/// How an idle connection is told to yield.
struct IdleClaim {
    has_yielded: AtomicBool,
    /// Has the connection's thread look at `has_yielded`.
    wake: Wake,
}

/// The deliveries in progress at one backend.
#[derive(Debug, Default)]
struct BackendLoad {
    /// All deliveries, including those that are not admitted yet.
    count: usize,
    /// The deliveries that wait for the backend's answer. Others wait for their clients, which says nothing about the
    /// backend.
    unanswered: usize,
    /// Since when the backend has had deliveries, and has completed none. `None`: the last one was completed.
    owes_since: Option<Mono>,
    /// When a delivery was last admitted or completed.
    last_progress: Mono,
    /// No delivery waits for admission until the backend completes one. Otherwise each timeout at a hung backend would
    /// let new deliveries fill the MTA's slots again.
    is_hung: bool,
    /// When each connection was begun that still waits for its greeting.
    ungreeted: Vec<Mono>,
    /// The idle connections of all threads, oldest first. An entry is void once its [`IdleSlot`] is dropped.
    idle: Vec<Weak<IdleClaim>>,
}

impl BackendLoad {
    fn count_idle(&mut self) -> usize {
        self.idle.retain(|claim| claim.strong_count() > 0);
        self.idle.len()
    }

    fn is_crowded(&self, now: Mono) -> bool {
        self.ungreeted
            .iter()
            .any(|dialled| now >= dialled.after(CROWDED_AFTER))
    }

    fn end_wait_for_greeting(&mut self, dialled: Option<Mono>) {
        if let Some(position) = self.ungreeted.iter().position(|at| Some(*at) == dialled) {
            self.ungreeted.swap_remove(position);
        }
    }

    fn admit(&mut self, now: Mono) -> Admission {
        let is_stalled = now.since(*self.owes_since.get_or_insert(now)) >= STALLED_AFTER;
        if !is_stalled || self.unanswered < STALLED_LIMIT {
            self.last_progress = now;
            return Admission::Granted;
        }
        self.is_hung |= now.since(self.last_progress) >= HUNG_AFTER;
        match self.is_hung {
            true => Admission::Denied,
            false => Admission::Pending,
        }
    }

    fn complete(&mut self, now: Mono) {
        self.owes_since = (self.count > 1).then_some(now);
        self.last_progress = now;
        self.is_hung = false;
    }
}

/// The deliveries of all mail threads, by backend.
#[derive(Debug, Default)]
pub(crate) struct BackendSlots {
    loads: Mutex<BTreeMap<BackendId, BackendLoad>>,
    /// Deliveries that have got no slot, or no admission.
    deferred: AtomicU64,
}

impl BackendSlots {
    /// A slot for a delivery, which connects after [`BackendSlot::admit`]. `None`: the backend is at its limit.
    /// `configured_limit` is `lmtp_backend_max_connections`.
    pub fn take(
        self: &Arc<Self>,
        backend: BackendId,
        configured_limit: usize,
    ) -> Option<BackendSlot> {
        let limit = match configured_limit {
            0 => DEFAULT_LIMIT,
            limit => limit,
        };
        let mut loads = self.loads.lock();
        let load = loads.entry(backend).or_default();
        if load.count >= limit {
            self.deferred.fetch_add(1, Relaxed);
            return None;
        }
        load.count += 1;
        Some(BackendSlot {
            slots: Arc::clone(self),
            backend,
            limit,
            dialled: None,
            has_fixed_limit: configured_limit != 0,
            is_unanswered: false,
        })
    }

    /// Whether a delivery seems to wait for a process at the backend, which an idle connection may occupy.
    pub fn is_crowded(&self, backend: BackendId, now: Mono) -> bool {
        self.loads
            .lock()
            .get(&backend)
            .is_some_and(|load| load.is_crowded(now))
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        let help = "Deliveries that were deferred by lmtp_backend_max_connections.";
        out.counter(
            "homing_lmtp_backend_busy",
            help,
            self.deferred.load(Relaxed),
        );
        let help = "Deliveries in progress at a backend.";
        out.family("homing_lmtp_backend_connections", Kind::Gauge, help);
        let mut loads = self.loads.lock();
        let busy = loads.iter().filter(|(_, load)| load.count > 0);
        for (backend, load) in busy.take(BACKENDS_MAX) {
            out.sample(&[("backend", &backend.to_string())], load.count);
        }
        let help = "Connections to backends that wait for another delivery.";
        out.family("homing_lmtp_backend_idle_connections", Kind::Gauge, help);
        let idle: usize = loads.values_mut().map(BackendLoad::count_idle).sum();
        out.sample(&[], idle);
    }
}

/// One delivery's share of `lmtp_backend_max_connections`.
pub(crate) struct BackendSlot {
    slots: Arc<BackendSlots>,
    backend: BackendId,
    limit: usize,
    /// When the connection was begun, until the backend has said something.
    dialled: Option<Mono>,
    /// The configured limit applies whether or not the backend answers.
    has_fixed_limit: bool,
    is_unanswered: bool,
}

impl BackendSlot {
    /// Asks whether the delivery may connect now. If so, it waits for the backend's greeting from here on.
    pub fn admit(&mut self, now: Mono) -> Admission {
        let mut loads = self.slots.loads.lock();
        let load = loads.entry(self.backend).or_default();
        let admission = match self.has_fixed_limit {
            true => Admission::Granted,
            false => load.admit(now),
        };
        match admission {
            Admission::Granted => {
                load.unanswered += 1;
                self.is_unanswered = true;
            }
            Admission::Pending => {}
            Admission::Denied => {
                self.slots.deferred.fetch_add(1, Relaxed);
            }
        }
        admission
    }

    /// The delivery opens a new connection. Idle connections beyond the limit yield to it.
    pub fn begin_connection(&mut self, now: Mono) {
        let mut loads = self.slots.loads.lock();
        let load = loads.entry(self.backend).or_default();
        load.end_wait_for_greeting(self.dialled.replace(now));
        load.ungreeted.push(now);
        let room = self.limit.saturating_sub(load.count);
        let surplus = load.count_idle().saturating_sub(room);
        let yielding = Vec::from_iter(load.idle.drain(..surplus));
        drop(loads);
        for claim in yielding.iter().filter_map(Weak::upgrade) {
            claim.has_yielded.store(true, Relaxed);
            (claim.wake)();
        }
    }

    /// `true`: something was sent to the backend. `false`: something came from it.
    pub fn set_unanswered(&mut self, is_unanswered: bool) {
        if std::mem::replace(&mut self.is_unanswered, is_unanswered) == is_unanswered {
            return;
        }
        if let Some(load) = self.slots.loads.lock().get_mut(&self.backend) {
            load.unanswered += usize::from(is_unanswered);
            load.unanswered -= usize::from(!is_unanswered);
            load.end_wait_for_greeting(self.dialled.take());
        }
    }

    /// The backend has answered all.
    pub fn complete(self, now: Mono) {
        if let Some(load) = self.slots.loads.lock().get_mut(&self.backend) {
            load.complete(now);
        }
    }

    /// As [`BackendSlot::complete`], for a connection that is to stay open. `wake` is called when it has to yield.
    /// `None`: the backend has `max_idle` such connections, or needs the room.
    pub fn complete_and_idle(self, max_idle: usize, wake: Wake, now: Mono) -> Option<IdleSlot> {
        let mut loads = self.slots.loads.lock();
        let load = loads.get_mut(&self.backend)?;
        load.complete(now);
        let idle = load.count_idle();
        if load.is_crowded(now) || idle >= max_idle || load.count + idle > self.limit {
            return None;
        }
        let claim = Arc::new(IdleClaim {
            has_yielded: AtomicBool::new(false),
            wake,
        });
        load.idle.push(Arc::downgrade(&claim));
        Some(IdleSlot(claim))
    }
}

/// An idle connection's share of `lmtp_backend_max_connections`.
pub(crate) struct IdleSlot(Arc<IdleClaim>);

impl IdleSlot {
    /// Whether a delivery has taken the share, so that the connection must be closed.
    pub fn has_yielded(&self) -> bool {
        self.0.has_yielded.load(Relaxed)
    }
}

impl Drop for BackendSlot {
    fn drop(&mut self) {
        if let Some(load) = self.slots.loads.lock().get_mut(&self.backend) {
            load.count -= 1;
            load.end_wait_for_greeting(self.dialled);
            load.unanswered -= usize::from(self.is_unanswered);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    const BACKEND: BackendId = BackendId::new(IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1)));

    fn second(number: u64) -> Mono {
        Mono(number * Mono::SECOND)
    }

    /// As many deliveries as may connect at once.
    fn admit_all(slots: &Arc<BackendSlots>, limit: usize, now: Mono) -> Vec<BackendSlot> {
        let admitted = || {
            let mut slot = slots.take(BACKEND, limit)?;
            (slot.admit(now) == Admission::Granted).then_some(slot)
        };
        std::iter::from_fn(admitted).take(1000).collect()
    }

    /// A backend that has had as many deliveries as a stalled one may since second 0, and has answered none.
    fn stalled() -> (Arc<BackendSlots>, Vec<BackendSlot>) {
        let slots = Arc::default();
        let mut unanswered = admit_all(&slots, 0, second(0));
        assert_eq!(unanswered.len(), DEFAULT_LIMIT);
        unanswered.truncate(STALLED_LIMIT);
        (slots, unanswered)
    }

    #[test]
    fn deliveries_to_a_slow_backend_wait_until_it_completes_one() {
        let (slots, mut unanswered) = stalled();
        let mut waiting = Vec::from_iter(std::iter::from_fn(|| slots.take(BACKEND, 0)).take(1000));
        assert_eq!(waiting.len(), DEFAULT_LIMIT - STALLED_LIMIT);
        for slot in &mut waiting {
            assert_eq!(slot.admit(second(1)), Admission::Pending);
            assert_eq!(slot.admit(second(19)), Admission::Pending);
        }
        unanswered.remove(0).complete(second(19));
        for slot in &mut waiting {
            assert_eq!(slot.admit(second(19)), Admission::Granted);
        }
    }

    #[test]
    fn a_hung_backend_keeps_few_deliveries_until_it_completes_one() {
        let (slots, unanswered) = stalled();
        let admit_next = |now| slots.take(BACKEND, 0).unwrap().admit(now);
        assert_eq!(admit_next(second(20)), Admission::Denied);
        // They have timed out, and others take their place.
        drop(unanswered);
        let mut unanswered = admit_all(&slots, 0, second(600));
        assert_eq!(unanswered.len(), STALLED_LIMIT);
        assert_eq!(admit_next(second(600)), Admission::Denied);
        unanswered.remove(0).complete(second(700));
        unanswered.extend(admit_all(&slots, 0, second(700)).drain(..1));
        assert_eq!(admit_next(second(701)), Admission::Pending);
    }

    #[test]
    fn old_failures_do_not_defer_a_burst() {
        let (slots, refused) = stalled();
        drop(refused);
        let _burst = admit_all(&slots, 0, second(3600));
        let mut next = slots.take(BACKEND, 0).unwrap();
        assert_eq!(next.admit(second(3603)), Admission::Pending);
    }

    #[test]
    fn deliveries_that_wait_for_their_clients_do_not_count() {
        let (slots, mut slow_clients) = stalled();
        for slot in &mut slow_clients {
            slot.set_unanswered(false);
        }
        assert_eq!(admit_all(&slots, 0, second(60)).len(), STALLED_LIMIT);
    }

    fn idle(slot: BackendSlot, now: Mono) -> Option<IdleSlot> {
        slot.complete_and_idle(2, Arc::new(|| ()), now)
    }

    #[test]
    fn few_connections_stay_idle_and_the_oldest_yields_at_the_limit() {
        let slots = Arc::default();
        let done = admit_all(&slots, 3, second(0)).into_iter();
        let kept = Vec::from_iter(done.filter_map(|slot| idle(slot, second(0))));
        let mut deliveries = Vec::new();
        for expected in [[false, false], [true, false], [true, true]] {
            let mut slot = slots.take(BACKEND, 3).unwrap();
            slot.begin_connection(second(1));
            deliveries.push(slot);
            assert_eq!(
                Vec::from_iter(kept.iter().map(IdleSlot::has_yielded)),
                expected
            );
        }
    }

    #[test]
    fn no_connection_stays_idle_while_another_waits_for_a_process() {
        let slots = Arc::default();
        let mut deliveries = admit_all(&slots, 3, second(0));
        deliveries[0].begin_connection(second(0));
        assert!(idle(deliveries.remove(2), second(1)).is_none());
        deliveries[0].set_unanswered(false);
        assert!(idle(deliveries.remove(1), second(1)).is_some());
    }

    #[test]
    fn a_configured_limit_is_exact() {
        let (slots, _unanswered) = stalled();
        assert_eq!(admit_all(&slots, 70, second(60)).len(), 70 - STALLED_LIMIT);
    }
}
