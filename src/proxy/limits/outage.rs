//! What logins have learnt of one port of a backend that restarts. While it is absent few of them probe it. When it is
//! back they are let in by slow start: each login that it completes makes room for two.
//!
//! When its listen queue has overflowed, the logins that connect again would overflow it once more. So few are let in,
//! and their number grows slowly.

use homing_core::Mono;

/// Connections in a row without a greeting, after which the backend counts as absent. A busy one drops single ones.
const ABSENT_AFTER: u8 = 3;
/// The time between two probes.
const PROBE_INTERVAL: u64 = Mono::SECOND / 4;
/// Logins that begin at once when the backend is back. It has no processes for more yet, and cold caches.
const FIRST_WINDOW: usize = 8;
/// Logins in progress after an overflow. Three proxies together then stay below Dovecot's listen queue of 100.
const OVERFLOW_WINDOW: usize = 32;
/// So many completed logins make room for one more.
const OVERFLOW_STEP: usize = 8;
/// Failures count for this long once no login is left. A login that has failed asks again after a second.
const MEMORY: u64 = 3 * Mono::SECOND;

/// The state of one port. The default is that of a backend which works.
#[derive(Debug, Default)]
pub(super) struct Outage {
    /// Connections without a greeting since the last one with.
    failures: u8,
    last_failure: u64,
    next_probe: u64,
    /// How many logins may be in progress during the slow start.
    window: Option<usize>,
    overflow: Option<Overflow>,
}

/// The last overflow of the listen queue.
#[derive(Debug)]
struct Overflow {
    at: Mono,
    /// Logins that the backend has completed since.
    served: usize,
}

impl Outage {
    pub fn is_absent(&self) -> bool {
        self.failures >= ABSENT_AFTER
    }

    /// Whether this state must be kept though no login is at the backend.
    pub fn has_failures(&self) -> bool {
        self.failures > 0
    }

    /// Whether the outage restricts no login, and learns nothing from one that succeeds.
    pub fn is_over(&self) -> bool {
        self.failures == 0 && self.window.is_none() && self.overflow.is_none()
    }

    /// Whether the last failure is too old to say anything of the backend.
    pub fn is_stale(&self, now: Mono) -> bool {
        now.since(Mono(self.last_failure)) > MEMORY
    }

    /// A connection has got no greeting.
    pub fn failed(&mut self, now: Mono) {
        if !self.is_absent() {
            self.next_probe = now.after(PROBE_INTERVAL).0;
        }
        self.failures = self.failures.saturating_add(1);
        self.last_failure = now.0;
    }

    /// The backend's kernel has forgotten a connection.
    pub fn overflowed(&mut self, at: Mono) {
        self.overflow = Some(Overflow { at, served: 0 });
    }

    /// A login arrives while none waits. That ends an overflow, once all its logins have connected again.
    pub fn forget_overflow(&mut self, now: Mono) {
        self.overflow.take_if(|it| now.since(it.at) > MEMORY);
    }

    /// A login has ended that the backend had greeted. Among the `running` ones may be probes that hang.
    pub fn served(&mut self, running: usize) {
        self.window = match self.is_absent() {
            true => Some(running + FIRST_WINDOW),
            false => self.window.map(|window| window + 1),
        };
        self.failures = 0;
        if let Some(overflow) = &mut self.overflow {
            overflow.served += 1;
        }
    }

    /// No login waits any more, which ends the slow start.
    pub fn caught_up(&mut self) {
        self.window = None;
    }

    /// How many logins may be in progress, apart from probes.
    pub fn room(&self) -> usize {
        let after_overflow =
            (self.overflow.as_ref()).map(|it| OVERFLOW_WINDOW + it.served / OVERFLOW_STEP);
        match self.is_absent() {
            true => 0,
            false => self
                .window
                .into_iter()
                .chain(after_overflow)
                .min()
                .unwrap_or(usize::MAX),
        }
    }

    /// Whether one login may begin now beyond [`Outage::room`]. So logins that hang do not stall the slow start either.
    pub fn take_probe(&mut self, now: Mono) -> bool {
        let is_due = self.room() < usize::MAX && now.0 >= self.next_probe;
        if is_due {
            self.next_probe = now.after(PROBE_INTERVAL).0;
        }
        is_due
    }
}
