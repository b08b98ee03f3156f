//! The latest verdict of the tier, for threads that must not wait for the ring.

use std::sync::Arc;
use std::time::Duration;

use homing_api::verdict::Verdict;
use homing_core::Mono;
use homing_core::findings::Statement;
use homing_os::clock;
use parking_lot::Mutex;

/// How often the ring is asked while somebody reads the cache.
const REFRESH: Duration = Duration::from_secs(5);
/// An older verdict is none: two refreshes have failed.
const STALE: Duration = Duration::from_secs(15);
/// The ring is asked for this long after a read. Prometheus drops a series that is scraped less often.
const INTEREST: Duration = Duration::from_mins(5);

/// The admin thread keeps the verdict current, but only while somebody reads it.
#[derive(Debug, Default)]
pub struct VerdictCache(Mutex<Cached>);

#[derive(Debug, Default)]
struct Cached {
    /// The verdict, and when it was made.
    latest: Option<(Arc<Verdict>, Mono)>,
    objections: Vec<Statement>,
    next_refresh: Mono,
    wanted_until: Mono,
}

impl VerdictCache {
    /// The current verdict. `None`: nobody has asked lately, or the ring does not answer.
    ///
    /// Refreshes begin with the admin thread's next turn.
    pub fn latest(&self) -> Option<Arc<Verdict>> {
        self.read(clock::mono())
    }

    fn read(&self, now: Mono) -> Option<Arc<Verdict>> {
        self.keep_current(now);
        self.younger_than(STALE, now)
    }

    /// Asks for refreshes during the next [`INTEREST`].
    pub(crate) fn keep_current(&self, now: Mono) {
        self.0.lock().wanted_until = now + INTEREST;
    }

    /// The verdict if it was made less than `age` ago. This asks for no refresh.
    pub(crate) fn younger_than(&self, age: Duration, now: Mono) -> Option<Arc<Verdict>> {
        let (verdict, made) = self.0.lock().latest.clone()?;
        (now.duration_since(made) < age).then_some(verdict)
    }

    /// Keeps the result of a query. After `None` the earlier verdict stays until it is stale.
    pub(crate) fn store(&self, verdict: Option<Arc<Verdict>>, now: Mono) {
        let mut cached = self.0.lock();
        cached.next_refresh = now + REFRESH;
        if let Some(verdict) = verdict {
            cached.latest = Some((verdict, now));
        }
    }

    /// Keeps what this proxy has found while it answered a query.
    pub(crate) fn store_objections(&self, objections: Vec<Statement>) {
        self.0.lock().objections = objections;
    }

    /// What this proxy has found for its last answer.
    pub(crate) fn objections(&self) -> Vec<Statement> {
        self.0.lock().objections.clone()
    }

    /// When the next query is due. `None`: nobody reads the cache.
    pub(crate) fn next_refresh(&self) -> Option<Mono> {
        let cached = self.0.lock();
        (cached.next_refresh < cached.wanted_until).then_some(cached.next_refresh)
    }
}

#[test]
fn a_verdict_is_refreshed_only_while_it_is_read_and_is_never_stale() {
    use homing_api::verdict::{TierEvidence, judge};

    let at = |seconds| Mono(seconds * Mono::SECOND);
    let tier = TierEvidence {
        proxies: vec![Default::default()],
        ..TierEvidence::default()
    };
    let cache = VerdictCache::default();
    cache.store(judge(&tier, None).map(Arc::new), at(100));
    assert_eq!(cache.next_refresh(), None);
    assert!(cache.read(at(101)).is_some());
    assert_eq!(cache.next_refresh(), Some(at(105)));
    cache.store(None, at(108));
    assert!(cache.read(at(114)).is_some());
    assert_eq!(cache.read(at(115)), None);
    cache.store(None, at(412));
    assert_eq!(cache.next_refresh(), None);
}
