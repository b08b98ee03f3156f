//! A proxy that reads a long backlog says that it is there, since the peer's PING waits behind that backlog.

use std::time::Duration;

use super::tally::Tally;
use crate::Mono;

/// A peer pings after 2 s of silence, and dials again 4 s later.
const SILENCE: Duration = Duration::from_secs(3);
/// Fewer bytes are no backlog.
const BACKLOG: u64 = 512;

/// The counters of a connection at the last read before which we had written to it.
#[derive(Debug, Default)]
pub(super) struct Keepalive {
    at: Mono,
    queued: u64,
    read: u64,
}

impl Keepalive {
    /// Whether KEEPALIVE must be sent. To be called at the end of each read.
    pub fn is_due(&mut self, tally: &Tally, now: Mono) -> bool {
        if tally.queued() != self.queued {
            *self = Keepalive {
                at: now,
                queued: tally.queued(),
                read: tally.bytes_in,
            };
        }
        now.duration_since(self.at) >= SILENCE && tally.bytes_in - self.read >= BACKLOG
    }
}
