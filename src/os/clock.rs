//! The only place where clocks are read. libc reads them, so that tests can give a process another time.
//!
//! | clock | for | when NTP steps the system's clock |
//! |---|---|---|
//! | [`mono`], [`boot`] | timeouts, durations, leases and permits | nothing changes |
//! | [`real`] | dates: certificates, bans, tickets, headers and events | it steps too |
//! | [`wall`] | users' expiry, and the stamps that order changes in the ring | it follows in eight times the step |

use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicI64, Ordering};

use nix::sys::time::TimeSpec;
use nix::time::{ClockId, ClockNanosleepFlags, clock_nanosleep};

pub use homing_wire::time::nanos;
use homing_wire::time::{Mono, Wall};

/// Seconds and nanoseconds. A turn of a mail thread reads four clocks, and nix's function would double their cost.
#[inline]
fn read(clock: ClockId) -> (u64, u64) {
    let mut time = MaybeUninit::<libc::timespec>::uninit();
    // SAFETY: the pointer is valid for one `timespec`.
    let status = unsafe { libc::clock_gettime(clock.as_raw(), time.as_mut_ptr()) };
    assert!(status == 0, "every supported kernel has this clock");
    // SAFETY: the call has succeeded.
    let time = unsafe { time.assume_init() };
    (time.tv_sec.cast_unsigned(), time.tv_nsec.cast_unsigned())
}

/// Monotonic time, for timeouts and latencies.
#[inline]
pub fn mono() -> Mono {
    let (seconds, nanos) = read(ClockId::CLOCK_MONOTONIC);
    Mono(seconds * 1_000_000_000 + nanos)
}

/// Nanoseconds since the machine started. Unlike [`mono`] it goes on while the machine is suspended.
#[inline]
pub fn boot() -> u64 {
    nanos_of(read(ClockId::CLOCK_BOOTTIME)).cast_unsigned()
}

/// The clock of the system, in whole seconds.
pub fn real() -> Wall {
    Wall(read(ClockId::CLOCK_REALTIME_COARSE).0)
}

/// The date of a past moment by the present clock of the system. Its distance from [`real`] is the true duration, also
/// if that clock was stepped meanwhile.
pub fn date_of(then: Mono) -> Wall {
    let now = nanos_of(read(ClockId::CLOCK_REALTIME)).cast_unsigned();
    Wall(now.saturating_sub(mono().since(then)) / Mono::SECOND)
}

/// The clock of the system in microseconds since 1970, for the lines of a trace.
pub fn real_micros() -> u64 {
    nanos_of(read(ClockId::CLOCK_REALTIME)).cast_unsigned() / 1000
}

/// Wall time in whole seconds, for stamps and never for a date. It never jumps: where the system's clock is put right,
/// it runs an eighth faster or slower until it shows the same. So no user of a live session becomes
/// old in a moment. The coarse clock is at most one timer tick late, and costs a third.
pub fn wall() -> Wall {
    let mono = nanos_of(read(ClockId::CLOCK_MONOTONIC_COARSE));
    let wall = STEADY.at(mono, || nanos_of(read(ClockId::CLOCK_REALTIME_COARSE)));
    Wall(u64::try_from(wall / SECOND).unwrap_or(0))
}

/// How many seconds [`wall`] is behind the system's clock. What outlives the process has that clock's time.
pub fn behind() -> i64 {
    real().0.cast_signed() - wall().0.cast_signed()
}

const SECOND: i64 = 1_000_000_000;
/// The system's clock is followed at once if it is off by no more: it is being adjusted, not put right.
const ADJUSTED: i64 = SECOND / 2;
/// How often the system's clock is read.
const LOOK: i64 = SECOND;
/// A clock that was put right is caught up with in this many times the difference. Sessions write their
/// users' names every half of `director_user_expire`, so that half the speed more would still do.
const CATCH_UP: i64 = 8;

static STEADY: Steady = Steady::new();

#[inline]
fn nanos_of((seconds, nanos): (u64, u64)) -> i64 {
    (seconds * 1_000_000_000 + nanos).cast_signed()
}

/// A wall clock that does not jump. All times in nanoseconds.
struct Steady {
    /// Wall time less monotonic time.
    offset: AtomicI64,
    /// Monotonic time when the system's clock was last looked at; 0: never.
    looked: AtomicI64,
}

impl Steady {
    const fn new() -> Steady {
        Steady {
            offset: AtomicI64::new(0),
            looked: AtomicI64::new(0),
        }
    }

    /// The wall time at `mono`; `real` reads the system's clock.
    fn at(&self, mono: i64, real: impl FnOnce() -> i64) -> i64 {
        let looked = self.looked.load(Ordering::Acquire);
        if looked == 0 {
            // The first one knows as well as others.
            let real = real();
            self.offset.store(real - mono, Ordering::Release);
            self.looked.store(mono.max(1), Ordering::Release);
            return real;
        }
        let passed = mono - looked;
        if passed >= LOOK
            && let Ok(_) =
                self.looked
                    .compare_exchange(looked, mono, Ordering::AcqRel, Ordering::Relaxed)
        {
            self.follow(real() - mono, passed);
        }
        mono + self.offset.load(Ordering::Acquire)
    }

    fn follow(&self, offset: i64, passed: i64) {
        let known = self.offset.load(Ordering::Acquire);
        let off = offset - known;
        let most = if off.abs() <= ADJUSTED {
            ADJUSTED
        } else {
            passed / CATCH_UP
        };
        let new = known + off.clamp(-most, most);
        self.offset.store(new, Ordering::Release);
    }
}

/// Sleeps until then, or a little longer; a signal may end it earlier.
pub fn sleep_until(at: Mono) {
    let seconds = i64::try_from(at.0 / Mono::SECOND).unwrap_or(i64::MAX);
    let time = TimeSpec::new(seconds, (at.0 % Mono::SECOND).cast_signed());
    let until = ClockNanosleepFlags::TIMER_ABSTIME;
    let _ = clock_nanosleep(ClockId::CLOCK_MONOTONIC, until, &time);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the steady clock shows, second by second, when the system's is put right by `step` at 10 s.
    fn shown(step: i64, seconds: i64) -> Vec<i64> {
        let steady = Steady::new();
        let start = 1_790_000_000;
        let each = (1..=seconds).map(|mono| {
            let real = start + mono + if mono > 10 { step } else { 0 };
            steady.at(mono * SECOND, || real * SECOND) / SECOND - start
        });
        each.collect()
    }

    #[test]
    fn a_clock_that_is_put_right_is_caught_up_with_and_never_jumps() {
        for step in [1200_i64, -1200, 5, -5] {
            let seconds = 12 + step.abs() * CATCH_UP;
            let shown = shown(step, seconds);
            for pair in shown.windows(2) {
                assert!((0..=2).contains(&(pair[1] - pair[0])), "{step}: {pair:?}");
            }
            assert_eq!(shown.last(), Some(&(seconds + step)), "{step}");
        }
    }

    #[test]
    fn a_clock_that_is_adjusted_is_followed_at_once() {
        let steady = Steady::new();
        let third = SECOND / 3;
        assert_eq!(steady.at(SECOND, || 5 * SECOND), 5 * SECOND);
        assert_eq!(
            steady.at(2 * SECOND, || 6 * SECOND + third),
            6 * SECOND + third
        );
        assert_eq!(steady.at(3 * SECOND, || 7 * SECOND), 7 * SECOND);
    }
}
