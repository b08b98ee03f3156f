//! Checks, and the deadline of those that wait.

use std::thread;
use std::time::Duration;

use super::error::DemoError;
use homing_os::clock;

/// The deadline of each wait. A step takes seconds, but must pass on an overloaded machine too.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);
/// The pause between two tries: too short to be seen, and long enough to cost the proxies nothing.
const PAUSE: Duration = Duration::from_millis(100);

/// Fails the demo unless `holds`. `fault` says what was seen instead.
pub(super) fn check(holds: bool, fault: impl FnOnce() -> String) -> Result<(), DemoError> {
    match holds {
        true => Ok(()),
        false => Err(DemoError::Check(fault())),
    }
}

/// Repeats `attempt` until it succeeds.
///
/// # Errors
/// The last error when [`PATIENCE`] is over; [`DemoError::ProxyEnded`] at once, since no wait helps then.
pub(super) fn eventually<T>(
    mut attempt: impl FnMut() -> Result<T, DemoError>,
) -> Result<T, DemoError> {
    let deadline = clock::mono().after(clock::nanos(PATIENCE));
    loop {
        let result = attempt();
        let is_final = matches!(result, Ok(_) | Err(DemoError::ProxyEnded(_)));
        if is_final || clock::mono() >= deadline {
            return result;
        }
        thread::sleep(PAUSE);
    }
}
