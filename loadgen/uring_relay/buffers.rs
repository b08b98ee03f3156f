//! The buffers that the kernel chooses from.

use std::io;
use std::sync::atomic::{AtomicU16, Ordering};

use io_uring::IoUring;
use io_uring::types::BufRingEntry;

/// Provided buffers, a power of two, and the size of each: what 32 requests in flight need.
const BUFFERS: u16 = 2048;
const SIZE: usize = 8192;
pub const GROUP: u16 = 0;

/// The receive buffers that are provided to io_uring.
pub struct Buffers {
    entries: *mut BufRingEntry,
    memory: Vec<u8>,
    tail: u16,
}

impl Buffers {
    pub fn new(ring: &IoUring) -> io::Result<Buffers> {
        let length = usize::from(BUFFERS) * size_of::<BufRingEntry>();
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: a new mapping, which nothing else has; it is never unmapped.
        let at = unsafe { libc::mmap(std::ptr::null_mut(), length, protection, flags, -1, 0) };
        if at == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the mapping is page-aligned, as long as the entries are, and lives for ever.
        unsafe {
            ring.submitter()
                .register_buf_ring_with_flags(at as u64, BUFFERS, GROUP, 0)?;
        }
        let mut buffers = Buffers {
            entries: at.cast(),
            memory: vec![0; usize::from(BUFFERS) * SIZE],
            tail: 0,
        };
        (0..BUFFERS).for_each(|buffer| buffers.give_back(buffer));
        Ok(buffers)
    }

    pub fn bytes(&self, buffer: u16, length: u32) -> &[u8] {
        &self.memory[usize::from(buffer) * SIZE..][..length as usize]
    }

    /// The kernel may use a buffer again.
    pub fn give_back(&mut self, buffer: u16) {
        let slot = usize::from(self.tail & (BUFFERS - 1));
        // SAFETY: `slot` is within the entries; the kernel does not read it before the tail says so.
        let entry = unsafe { &mut *self.entries.add(slot) };
        entry.set_addr(self.bytes(buffer, 0).as_ptr() as u64);
        entry.set_len(SIZE as u32);
        entry.set_bid(buffer);
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: the tail is two aligned bytes of the mapping, which the kernel reads atomically.
        let tail = unsafe { &*BufRingEntry::tail(self.entries).cast::<AtomicU16>() };
        tail.store(self.tail, Ordering::Release);
    }
}
