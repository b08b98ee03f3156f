//! Tells a connection that a backend's kernel has forgotten from one that waits in its listen queue.
//!
//! In a burst a full listen queue drops the last packet of a handshake. With a SYN cookie the backend then knows nothing
//! of the connection, while the proxy waits for a greeting. The queue is first in, first out, so a greeting on a later
//! connection proves the loss. A slow, full or frozen backend gives no such proof, and so gets no second connection.
//!
//! That holds only for a connection on which the proxy has sent nothing, neither a PROXY header nor TLS.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use homing_core::Mono;

/// A greeting is late after this time. The kernel's own retransmission takes a second.
const LATE: u64 = 1500 * Mono::SECOND / 1000;
/// A connection counts as later by this much, since several processes and threads handle them side by side.
const MARGIN: u64 = Mono::SECOND / 2;
/// The record is only written at such intervals, which spares most logins a write to shared memory.
const RESOLUTION: u64 = MARGIN / 5;

/// What has become of a connection without a greeting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ungreeted {
    /// The greeting is not late yet.
    Recent,
    /// The greeting is late, and no later connection has had one.
    Late,
    /// A later connection has had its greeting.
    Forgotten,
}

/// When the newest connection to one port was established that has had a greeting.
#[derive(Debug, Default)]
pub(super) struct Greetings(AtomicU64);

impl Greetings {
    /// A connection has had its greeting. It was established at `connected`, or later.
    pub fn note(&self, connected: Mono) {
        if connected.0 >= self.0.load(Relaxed) + RESOLUTION {
            self.0.fetch_max(connected.0, Relaxed);
        }
    }

    pub fn judge(&self, connected: Mono, now: Mono) -> Ungreeted {
        if now.since(connected) < LATE {
            Ungreeted::Recent
        } else if self.0.load(Relaxed) < connected.after(MARGIN).0 {
            Ungreeted::Late
        } else {
            Ungreeted::Forgotten
        }
    }
}

#[test]
fn only_a_greeting_on_a_later_connection_proves_a_loss() {
    let at = |tenths| Mono(tenths * Mono::SECOND / 10);
    let greetings = Greetings::default();
    for (greeted, now, expected) in [
        (90, 300, Ungreeted::Late),
        (103, 300, Ungreeted::Late),
        (106, 110, Ungreeted::Recent),
        (90, 120, Ungreeted::Forgotten),
    ] {
        greetings.note(at(greeted));
        assert_eq!(greetings.judge(at(100), at(now)), expected);
    }
}
