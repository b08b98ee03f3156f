//! How the kernel notices a client or a backend that has vanished, without ending healthy sessions.
//!
//! The kernel rounds a timer of some minutes to 16 or 32 s, so the probes of all sockets in such a slot leave at once.
//! With tens of thousands of sockets that burst overflows a queue. Equal times would repeat the same burst until the
//! sessions end. So the first probe comes in one of several slots, and the repetitions have short and different
//! intervals, whose timers are exact: a burst that was lost returns as many small ones.

use std::ops::RangeInclusive;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use homing_os::driver::IdleLimit;
use homing_os::tcp;
use socket2::{SockRef, TcpKeepalive};

/// A connection ends when its peer has answered neither data nor a probe for this long.
pub(crate) const SEND_LIMIT: Duration = Duration::from_mins(7);

/// With fencing, an idle connection to a backend gets the usual limit before its first probe.
pub(crate) const FENCED_IDLE_LIMIT: IdleLimit = IdleLimit {
    interval: Duration::from_mins(1),
    limit: SEND_LIMIT,
};

/// Seconds of silence before the first probe, at least. Each probe wakes a phone's radio, so clients may have more.
const USUAL_IDLE: u32 = 180;
/// First probes are spread over this many seconds, or over a quarter of a long idle time, whose slots are wider.
const SPREAD: u32 = 120;
/// Seconds for which unanswered probes are repeated, at least.
const PROBING: u32 = 120;
/// Seconds between unanswered probes.
const INTERVAL: RangeInclusive<u32> = 5..=15;
/// The kernel takes no higher count.
const MAX_PROBES: u32 = 127;

/// When a socket is probed, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Schedule {
    first: u32,
    interval: u32,
}

impl Schedule {
    /// Consecutive numbers go through all schedules of this `idle` time.
    fn nth(number: u32, idle: u32) -> Schedule {
        let firsts = SPREAD.max(idle / 4) + 1;
        let intervals = INTERVAL.end() - INTERVAL.start() + 1;
        Schedule {
            first: idle + number % firsts,
            interval: INTERVAL.start() + number / firsts % intervals,
        }
    }

    /// Descriptors are dense, so they spread the sockets evenly.
    fn of(socket: BorrowedFd<'_>, idle: u32) -> Schedule {
        Schedule::nth(socket.as_raw_fd().cast_unsigned(), idle)
    }

    /// The silence after which the connection ends. The kernel counts it from the peer's last packet, and may send a
    /// late first probe an eighth later still.
    fn limit(self) -> u32 {
        let delay = self.first.saturating_sub(USUAL_IDLE + SPREAD) / 5;
        (self.first + delay + PROBING).max(SEND_LIMIT.as_secs() as u32)
    }

    /// How many probes fill the time up to the limit. A socket with a send limit goes by that instead.
    fn probes(self) -> u32 {
        let probes = (self.limit() - self.first).div_ceil(self.interval);
        probes.min(MAX_PROBES)
    }

    fn apply(self, socket: BorrowedFd<'_>) {
        let keepalive = TcpKeepalive::new()
            .with_time(Duration::from_secs(self.first.into()))
            .with_interval(Duration::from_secs(self.interval.into()))
            .with_retries(self.probes());
        // Without it a phone that is gone keeps its user's place a little longer.
        let _ = SockRef::from(&socket).set_tcp_keepalive(&keepalive);
    }
}

/// Has the kernel probe a silent peer. A listener passes its one schedule on to its clients, so a connection that may
/// stay idle for minutes needs a call of its own.
pub(crate) fn keep_alive(socket: BorrowedFd<'_>) {
    Schedule::of(socket, USUAL_IDLE).apply(socket);
}

/// As [`keep_alive`], for a client that is left alone for `idle`. Its send limit grows too, or the first lost probe
/// would end the session.
pub(crate) fn keep_client_alive(socket: BorrowedFd<'_>, idle: Duration) {
    let schedule = Schedule::of(socket, idle.as_secs() as u32);
    schedule.apply(socket);
    tcp::set_send_limit(socket, Duration::from_secs(schedule.limit().into()));
}

/// Probes a backend every second, until [`keep_alive`]. With fencing the kernel has no bytes for a closed window, so it
/// sends no window probes. These take their place: they find a lost window update and a backend that is gone.
pub(crate) fn probe_window(socket: BorrowedFd<'_>) {
    let second = Duration::from_secs(1);
    let keepalive = TcpKeepalive::new().with_time(second).with_interval(second);
    // The usual keepalive finds both, later.
    let _ = SockRef::from(&socket).set_tcp_keepalive(&keepalive);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd;

    use super::*;

    fn usual(number: u32) -> Schedule {
        Schedule::nth(number, USUAL_IDLE)
    }

    /// Sessions that are lost if the probes of all start in one slot of 32 s, and `room` of a burst get through.
    fn lost(schedules: impl Iterator<Item = Schedule>, room: usize) -> usize {
        let mut bursts: BTreeMap<u32, Vec<Schedule>> = BTreeMap::new();
        for schedule in schedules {
            let slot = schedule.first.next_multiple_of(32);
            bursts.entry(slot).or_default().push(schedule);
        }
        let mut lost = 0;
        while let Some((second, burst)) = bursts.pop_first() {
            if u64::from(second) >= SEND_LIMIT.as_secs() {
                lost += burst.len();
                continue;
            }
            for schedule in burst.into_iter().skip(room) {
                let again = second + schedule.interval;
                bursts.entry(again).or_default().push(schedule);
            }
        }
        lost
    }

    #[test]
    fn sessions_of_one_moment_survive_a_queue_of_a_thousand_packets() {
        assert_eq!(lost((0..100_000).map(usual), 1000), 0);
        let equal = Schedule {
            first: 300,
            interval: 30,
        };
        assert_eq!(lost((0..100_000).map(|_| equal), 1000), 96_000);
    }

    #[test]
    fn every_schedule_ends_after_seven_minutes_and_suits_the_kernel() {
        for schedule in (0..2000).map(usual) {
            let end = schedule.first + schedule.probes() * schedule.interval;
            assert!((420..435).contains(&end), "{schedule:?}");
            assert!((8..=127).contains(&schedule.probes()), "{schedule:?}");
        }
    }

    #[test]
    fn a_long_idle_time_keeps_the_spread_and_two_minutes_of_probes() {
        for idle in [15 * 60, 30 * 60, 4 * 3600] {
            let schedules = Vec::from_iter((0..50_000).map(|number| Schedule::nth(number, idle)));
            let firsts = || schedules.iter().map(|schedule| schedule.first);
            assert_eq!(firsts().min(), Some(idle));
            assert_eq!(firsts().max(), Some(idle + idle / 4));
            for schedule in schedules {
                let latest = schedule.first + schedule.first / 8;
                assert!(schedule.limit() >= latest + PROBING, "{schedule:?}");
            }
        }
    }

    #[test]
    fn the_kernel_takes_each_idle_time_that_the_setting_allows() {
        for idle in [60, USUAL_IDLE, 30 * 60, 4 * 3600] {
            let socket = TcpListener::bind("127.0.0.1:0").unwrap();
            keep_client_alive(socket.as_fd(), Duration::from_secs(idle.into()));
            let schedule = Schedule::of(socket.as_fd(), idle);
            let socket = SockRef::from(&socket);
            let first = socket.tcp_keepalive_time().unwrap();
            let limit = socket.tcp_user_timeout().unwrap().unwrap();
            assert_eq!(first.as_secs(), u64::from(schedule.first));
            assert_eq!(socket.tcp_keepalive_retries().unwrap(), schedule.probes());
            assert!(limit >= first + Duration::from_mins(2), "{idle}");
            assert_eq!(limit == SEND_LIMIT, idle <= USUAL_IDLE, "{idle}");
        }
    }

    #[test]
    fn connections_have_what_their_listener_has() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        keep_alive(listener.as_fd());
        let _client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let accepted = listener.accept().unwrap().0;
        let accepted = SockRef::from(&accepted);
        let seconds = |time: Duration| time.as_secs() as u32;
        let schedule = Schedule {
            first: seconds(accepted.tcp_keepalive_time().unwrap()),
            interval: seconds(accepted.tcp_keepalive_interval().unwrap()),
        };
        assert!(accepted.keepalive().unwrap());
        assert_eq!(schedule, usual(listener.as_raw_fd() as u32));
        assert_eq!(accepted.tcp_keepalive_retries().unwrap(), schedule.probes());
    }
}
