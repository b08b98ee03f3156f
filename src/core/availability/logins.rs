//! What really happens to logins and deliveries. This shows a fault that no other rule foresees.

use std::time::Duration;

use crate::DelayReason;
use crate::failures::{Reason, Recent, Trouble};
use crate::findings::{self, Statement};
use crate::words::counted;

/// A login or a move that waits longer is stalled. An ordinary move takes a second or two.
pub const LONG_WAIT: Duration = Duration::from_secs(5);
/// A reason for which nobody has failed to log in for so long is over, in seconds.
const OVER: u64 = 60;

/// Logins that have waited for their user's backend to be decided for more than [`LONG_WAIT`], and still wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitingLogins {
    /// The reason that they fail with if the wait does not end.
    pub reason: Reason,
    /// The number of waiting logins.
    pub count: u64,
}

impl WaitingLogins {
    pub(super) fn objection(&self) -> Statement {
        let (logins, seconds) = (counted(self.count, "login"), LONG_WAIT.as_secs());
        match self.reason {
            Reason::TimedOut(DelayReason::Killing) => {
                findings::logins_wait_for_move(logins, seconds)
            }
            Reason::TimedOut(DelayReason::Home) => findings::logins_wait_for_home(logins, seconds),
            Reason::TimedOut(DelayReason::NotSynced | DelayReason::NotHandshaked) => {
                findings::logins_wait_for_ring(logins, seconds)
            }
            Reason::Backend(Trouble::Connection) => {
                findings::logins_wait_for_backend(logins, seconds)
            }
            _ => findings::logins_wait_for_placement(logins, seconds),
        }
    }
}

/// A held move stops the logins of its user, whether or not one has been tried at this proxy.
pub(super) fn of_overdue_moves(count: usize) -> Option<Statement> {
    (count > 0).then(|| findings::moves_held(counted(count, "move"), LONG_WAIT.as_secs()))
}

/// The objection for recent failed logins. `None`: the failures are over, or a client can cause them. Somebody always
/// mistypes a password.
pub(super) fn of_failures(recent: &Recent) -> Option<Statement> {
    let Recent { reason, count, ago } = *recent;
    if !reason.is_ours() || ago >= OVER {
        return None;
    }
    let what = match count {
        1 => "login or delivery",
        _ => "logins or deliveries",
    };
    Some(findings::recent_failures(
        format!("{count} {what}"),
        ago,
        reason,
    ))
}

#[cfg(test)]
mod tests {
    use super::super::tests::says;
    use super::*;

    #[test]
    fn failures_count_for_a_minute_and_those_of_clients_never() {
        let failed = |reason, ago| {
            vec![Recent {
                reason,
                count: 14,
                ago,
            }]
        };
        let no_backend = Reason::TimedOut(DelayReason::NoBackend);
        says(
            |facts| facts.failures = failed(no_backend, 2),
            "Partly: 14 logins or deliveries failed, the last 2 s ago: no backend took the user",
        );
        says(|facts| facts.failures = failed(no_backend, 60), "Yes");
        for reason in [
            Reason::Credentials,
            Reason::ClientLeft,
            Reason::ClientRequest,
        ] {
            says(|facts| facts.failures = failed(reason, 0), "Yes");
        }
    }

    #[test]
    fn stalled_moves_and_logins_count_in_a_ring_that_looks_healthy() {
        says(
            |facts| facts.ring.overdue_moves = 2,
            "Partly: 2 moves held for more than 5 s: moved users cannot log in until all proxies confirm",
        );
        let waiting = WaitingLogins {
            reason: Reason::TimedOut(DelayReason::NotSynced),
            count: 1,
        };
        says(
            |facts| facts.waiting = vec![waiting],
            "Partly: 1 login waiting for more than 5 s: the ring is not synced",
        );
    }
}
