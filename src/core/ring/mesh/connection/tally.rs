//! What is counted for each connection, for those who look at the ring.

use std::time::Duration;

use crate::Wall;

/// What is counted for each connection. Bytes are those of lines: TLS adds its own to them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    /// Users that were told in the handshake, here or there.
    pub users: u64,
    /// From the last PING to its PONG.
    pub ping: Duration,
    pub bytes_in: u64,
    /// Bytes that are written, or wait for it.
    queued: u64,
    pub bytes_out: u64,
    pub peak: u64,
    pub last_read: u64,
    pub last_write: u64,
}

impl Tally {
    pub(super) fn read(&mut self, bytes: usize, now: Wall) {
        self.bytes_in += bytes as u64;
        self.last_read = now.0;
    }

    /// Bytes that were written, or wait for it.
    pub(super) fn queued(&self) -> u64 {
        self.queued
    }

    /// More bytes wait to be written. `waiting`: how many there are now.
    pub fn added(&mut self, bytes: usize, waiting: usize) {
        self.queued += bytes as u64;
        self.peak = self.peak.max(waiting as u64);
    }

    /// The driver has written. `waiting`: how many bytes still wait.
    pub(super) fn written(&mut self, waiting: usize, now: Wall) {
        let out = self.queued.saturating_sub(waiting as u64);
        if out > self.bytes_out {
            self.bytes_out = out;
            self.last_write = now.0;
        }
    }
}
