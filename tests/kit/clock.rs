//! The one clock of the tests, and bounded waiting.

use std::thread::sleep;
use std::time::{Duration, Instant};

/// How soon a wait looks again at first.
const POLL: Duration = Duration::from_millis(20);
/// A long wait pauses for this part of its time so far, up to [`MAX_PAUSE`]. A look often starts a process or reads a
/// whole log, and tests that wait for a timeout would take the CPUs from all others.
const PAUSE_DIVISOR: u32 = 10;
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// The timeout for what is only waited for: longer than anything takes that works, also where other work keeps the
/// machine busy.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Reads the clock.
#[expect(
    clippy::disallowed_methods,
    reason = "tests watch real programs in real time"
)]
pub fn now() -> Instant {
    Instant::now()
}

/// Asks `look` until it gives something. Panics with `what` when `limit` has passed.
pub fn wait_for<T>(what: &str, limit: Duration, look: impl FnMut() -> Option<T>) -> T {
    poll_every(POLL, what, limit, look)
}

/// [`wait_for`], with at least this pause between two looks.
pub(crate) fn poll_every<T>(
    pause: Duration,
    what: &str,
    limit: Duration,
    mut look: impl FnMut() -> Option<T>,
) -> T {
    let begin = now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        let waited = begin.elapsed();
        assert!(waited < limit, "{what}: not within {limit:?}");
        sleep((waited / PAUSE_DIVISOR).min(MAX_PAUSE).max(pause));
    }
}

/// [`wait_for`] a condition.
pub fn wait_until(what: &str, limit: Duration, mut look: impl FnMut() -> bool) {
    wait_for(what, limit, || look().then_some(()));
}
