//! What waits for a socket that takes nothing more now.

use std::os::fd::BorrowedFd;

use homing_wire::wiping::{Secret, append};

use crate::io::write;

/// Bytes that the other side did not take yet. They are wiped when freed, since auth lines carry passwords.
#[derive(Debug, Default)]
pub struct Outbox {
    /// The bytes being sent. They stay where they are until all of them are sent: the kernel may be reading them.
    first: Secret,
    /// How many bytes of `first` are sent.
    sent: usize,
    /// The bytes queued behind `first`.
    next: Secret,
}

impl Outbox {
    /// Puts `bytes` behind what waits.
    pub fn hold(&mut self, bytes: &[u8]) {
        append(&mut self.next, bytes);
    }

    /// Queues `bytes`, without a copy where nothing else waits.
    pub fn hold_all(&mut self, bytes: Secret) {
        match self.next.is_empty() {
            true => self.next = bytes,
            false => self.hold(&bytes),
        }
    }

    /// Puts the rest of what was being sent before all that waits.
    pub fn begin_with(&mut self, rest: &[u8]) {
        self.first = Secret::new(rest.to_vec());
        self.sent = 0;
    }

    /// What is sent next.
    pub fn first(&self) -> &[u8] {
        &self.first[self.sent..]
    }

    /// The kernel has taken so much of it.
    pub fn took(&mut self, count: usize) {
        self.sent += count;
    }

    /// Goes on with what came later if the first bytes are sent. False: nothing waits.
    pub fn advance(&mut self) -> bool {
        if self.sent == self.first.len() {
            self.first = std::mem::take(&mut self.next);
            self.sent = 0;
        }
        !self.first.is_empty()
    }

    /// Bytes waiting.
    pub fn len(&self) -> usize {
        self.first().len() + self.next.len()
    }

    /// Bytes of memory that it holds.
    pub fn capacity(&self) -> usize {
        self.first.capacity() + self.next.capacity()
    }

    /// A copy of the unsent bytes.
    pub fn waiting(&self) -> Secret {
        Secret::new([self.first(), &self.next[..]].concat())
    }

    /// Sends what waits, as far as the other side takes it. False: that is gone.
    pub fn flush(&mut self, fd: BorrowedFd<'_>) -> bool {
        while self.advance() {
            match write(fd, self.first()) {
                None => return false,
                Some(0) => return true,
                Some(count) => self.took(count),
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_peer_that_always_reads_some_and_never_all_costs_bounded_memory() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        ours.set_nonblocking(true).unwrap();
        let mut outbox = Outbox::default();
        let mut expected = 0u8;
        let mut next = 0u8;
        let mut buffer = vec![0; 16 << 10];
        for _ in 0..2000 {
            while outbox.len() < 64 << 10 {
                let piece: Vec<u8> = (0..5000)
                    .map(|_| {
                        next = next.wrapping_add(1);
                        next
                    })
                    .collect();
                outbox.hold(&piece);
            }
            assert!(outbox.flush(ours.as_fd()));
            let count = theirs.read(&mut buffer).unwrap();
            for &byte in &buffer[..count] {
                expected = expected.wrapping_add(1);
                assert_eq!(byte, expected);
            }
            assert!(outbox.capacity() <= 256 << 10);
        }
    }
}
