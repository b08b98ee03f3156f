//! Until when this proxy may relay. The ring thread renews the permit, and mail threads read it before they write.
//!
//! The permit is a deadline, not a flag. A mail thread that wakes from a pause before the ring thread finds it lapsed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use homing_os::clock;

/// With fencing, the kernel retransmits to a backend for at most this long after a write.
pub const FENCED_SEND_LIMIT: Duration = Duration::from_secs(10);

/// What mail threads do while the permit has lapsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lapse {
    /// Mail threads relay nothing and log in nobody. Afterwards they check the backend of each session first.
    Pause,
    /// Mail threads abort all sessions, and refuse logins with a temporary failure.
    Fence,
}

/// A deadline on `CLOCK_BOOTTIME` and its [`Lapse`], in one word. The default never lapses.
#[derive(Debug)]
pub struct Permit(AtomicU64);

/// The lowest bit says [`Lapse::Fence`].
const FENCE: u64 = 1;
const FOREVER: u64 = !FENCE;
/// A lease that has long expired, at a time that no real one has.
const EXCLUDED: u64 = 2 | FENCE;
/// Another such lease.
const AWAITED: u64 = 4 | FENCE;

impl Default for Permit {
    fn default() -> Permit {
        Permit(AtomicU64::new(FOREVER))
    }
}

impl Permit {
    /// Mail threads may relay until [`clock::boot`] reaches `until`.
    pub fn set(&self, until: u64, then: Lapse) {
        let fence = u64::from(then == Lapse::Fence);
        self.0.store(until & !FENCE | fence, Ordering::Release);
    }

    /// A majority refuses this proxy. Mail threads do as under [`Lapse::Fence`].
    pub fn exclude(&self) {
        self.0.store(EXCLUDED, Ordering::Release);
    }

    /// Whether [`Permit::exclude`] has come last.
    pub fn is_excluded(&self) -> bool {
        self.0.load(Ordering::Relaxed) == EXCLUDED
    }

    /// The process has just started, and expects its first lease. As [`Lapse::Fence`], but logins wait.
    pub fn await_lease(&self) {
        self.0.store(AWAITED, Ordering::Release);
    }

    /// Whether [`Permit::await_lease`] has come last.
    #[inline]
    pub fn is_awaited(&self) -> bool {
        self.0.load(Ordering::Relaxed) == AWAITED
    }

    /// What applies now; `None`: the permit is valid.
    #[inline]
    pub fn lapse(&self) -> Option<Lapse> {
        let until = self.0.load(Ordering::Acquire);
        (until != FOREVER && clock::boot() >= until & !FENCE).then_some(match until & FENCE {
            FENCE => Lapse::Fence,
            _ => Lapse::Pause,
        })
    }

    /// The deadline, for the other process of an upgrade.
    pub fn until(&self) -> u64 {
        self.0.load(Ordering::Acquire) & !FENCE
    }

    /// Whether the permit is a lease of `director_fencing`.
    pub fn is_lease(&self) -> bool {
        self.0.load(Ordering::Relaxed) & FENCE == FENCE
    }
}

#[test]
fn a_permit_lapses_by_itself() {
    let permit = Permit::default();
    assert_eq!((permit.lapse(), permit.is_lease()), (None, false));
    for then in [Lapse::Pause, Lapse::Fence] {
        permit.set(u64::MAX - 2, then);
        assert_eq!(permit.lapse(), None);
        permit.set(clock::boot(), then);
        assert_eq!(permit.lapse(), Some(then));
        assert_eq!(permit.is_lease(), then == Lapse::Fence);
    }
}
