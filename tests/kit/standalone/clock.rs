//! Bounded waits for a single process, which is cheap to look at.

use std::time::Duration;

use super::SOON;
pub use crate::clock::now;
use crate::clock::poll_every;

/// How soon a wait looks again at first.
const POLL: Duration = Duration::from_millis(10);

/// Asks `look` until it gives something; panics with `what` when [`SOON`] is over.
pub fn wait_for<T>(what: &str, look: impl FnMut() -> Option<T>) -> T {
    wait_within(SOON, what, look)
}

/// [`wait_for`], for as long as the product may take.
pub fn wait_within<T>(limit: Duration, what: &str, look: impl FnMut() -> Option<T>) -> T {
    poll_every(POLL, what, limit, look)
}

/// [`wait_for`] a condition.
pub fn wait_until(what: &str, mut look: impl FnMut() -> bool) {
    wait_for(what, || look().then_some(()));
}
