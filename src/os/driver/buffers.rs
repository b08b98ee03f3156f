//! Buffers for received bytes, shared by all connections of an io_uring. A connection that waits holds none.

use std::io;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU16, Ordering};

use homing_wire::wiping;
use io_uring::IoUring;
use io_uring::types::BufRingEntry;

use super::PIECE;

/// Buffers that the kernel fills bit by bit, so that many small pieces share one: from Linux 6.12 on.
const INCREMENTAL: u16 = 2;
/// How many there are. The count is a power of two.
const COUNT: u16 = 64;
/// The id of the buffer group in io_uring.
pub const GROUP: u16 = 0;

/// Memory of whole pages, all zeros at first. It takes place only where it was written to.
struct Pages {
    at: NonNull<u8>,
    length: usize,
}

// SAFETY: nobody else has the memory.
unsafe impl Send for Pages {}

impl Pages {
    fn new(length: usize) -> io::Result<Pages> {
        let (access, kind) = (
            libc::PROT_READ | libc::PROT_WRITE,
            libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
        );
        // SAFETY: asks for new memory anywhere.
        let at = unsafe { libc::mmap(std::ptr::null_mut(), length, access, kind, -1, 0) };
        match NonNull::new(at.cast::<u8>()) {
            Some(start) if at != libc::MAP_FAILED => Ok(Pages { at: start, length }),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        // SAFETY: the memory is ours, and nobody has a reference into it any more. No length is an error, and does no harm.
        unsafe { libc::munmap(self.at.as_ptr().cast(), self.length) };
    }
}

/// Received bytes. They stay where they are until [`Buffers::release`].
#[derive(Debug)]
pub struct Piece {
    buffer: u16,
    from: u16,
    pub length: u16,
}

// Every socket's slot has room for a piece, so its numbers are short.
const _: () = assert!(PIECE <= u16::MAX as usize);

#[derive(Clone, Copy, Default)]
struct State {
    /// How far the kernel has filled it.
    filled: u32,
    /// How many pieces of it are in use.
    held: u32,
    /// The kernel puts nothing more into it.
    full: bool,
}

/// The receive buffers that the sockets of one io_uring share.
pub struct Buffers {
    entries: Pages,
    memory: Pages,
    states: Box<[State]>,
    /// How many were offered, and how many of them the kernel knows of.
    tail: u16,
    published: u16,
}

impl Buffers {
    /// Makes the buffers and offers them to a ring, which must be closed before they are dropped.
    pub fn new(ring: &IoUring) -> io::Result<Buffers> {
        let entries = Pages::new(usize::from(COUNT) * size_of::<BufRingEntry>())?;
        let memory = Pages::new(usize::from(COUNT) * PIECE)?;
        let register = |flags| {
            let at = entries.at.as_ptr() as u64;
            // SAFETY: the memory is as long as that, and lives longer than the ring.
            unsafe {
                ring.submitter()
                    .register_buf_ring_with_flags(at, COUNT, GROUP, flags)
            }
        };
        register(INCREMENTAL).or_else(|_| register(0))?;
        let mut buffers = Buffers {
            entries,
            memory,
            states: vec![State::default(); usize::from(COUNT)].into(),
            tail: 0,
            published: 0,
        };
        (0..COUNT).for_each(|buffer| buffers.offer(buffer));
        buffers.publish();
        Ok(buffers)
    }

    fn offer(&mut self, buffer: u16) {
        self.states[usize::from(buffer)] = State::default();
        let place = usize::from(self.tail % COUNT);
        let address = self.memory.at.as_ptr() as usize + usize::from(buffer) * PIECE;
        // SAFETY: the place is one of COUNT entries, which the kernel does not read before the tail says so. Zeros are
        // a valid entry.
        let entry = unsafe { &mut *self.entries.at.as_ptr().cast::<BufRingEntry>().add(place) };
        entry.set_addr(address as u64);
        entry.set_len(PIECE as u32);
        entry.set_bid(buffer);
        self.tail = self.tail.wrapping_add(1);
    }

    /// How many receives are sure to find a buffer.
    pub fn unfilled(&self) -> usize {
        self.states.iter().filter(|state| !state.full).count()
    }

    /// Lets the kernel see what was released.
    pub fn publish(&mut self) {
        if self.tail == self.published {
            return;
        }
        self.published = self.tail;
        // SAFETY: the tail lies in the first entry, and the kernel reads it as an atomic.
        let tail = unsafe { BufRingEntry::tail(self.entries.at.as_ptr().cast()) };
        // SAFETY: as above.
        unsafe { (*tail.cast::<AtomicU16>()).store(self.tail, Ordering::Release) };
    }

    /// The kernel has put `length` bytes into a buffer; `more`: it goes on with it.
    pub fn take(&mut self, buffer: u16, length: u32, more: bool) -> Piece {
        let state = &mut self.states[usize::from(buffer)];
        let from = state.filled;
        state.filled += length;
        state.held += 1;
        state.full = !more;
        Piece {
            buffer,
            from: from as u16,
            length: length as u16,
        }
    }

    pub fn bytes(&mut self, piece: &Piece) -> &mut [u8] {
        let at = usize::from(piece.buffer) * PIECE + piece.from as usize;
        // SAFETY: the kernel has written these bytes, and writes nowhere into them before they are released.
        unsafe {
            std::slice::from_raw_parts_mut(self.memory.at.as_ptr().add(at), piece.length as usize)
        }
    }

    /// Gives the place back as it is.
    pub fn release(&mut self, piece: Piece) {
        let state = &mut self.states[usize::from(piece.buffer)];
        state.held -= 1;
        if state.held == 0 && state.full {
            self.offer(piece.buffer);
        }
    }

    /// Gives the place back without what was in it.
    pub fn wipe(&mut self, piece: Piece) {
        wiping::wipe(self.bytes(&piece));
        self.release(piece);
    }

    /// Leaks the buffers: their memory is never given back.
    pub fn leave(&mut self) {
        self.entries.length = 0;
        self.memory.length = 0;
    }

    /// Whether there is nothing of this in any of them.
    #[cfg(test)]
    pub fn is_free_of(&self, bytes: &[u8]) -> bool {
        // SAFETY: the memory is all initialised, and the kernel writes only while this thread waits.
        let all = unsafe {
            std::slice::from_raw_parts(self.memory.at.as_ptr().cast_const(), self.memory.length)
        };
        memchr::memmem::find(all, bytes).is_none()
    }
}
