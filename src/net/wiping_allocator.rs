//! The allocator of the process, which wipes freed memory on threads that hear passwords.
//!
//! Our own buffers wipe themselves. Those of rustls do not: it decrypts a password into a block of its own, and gives
//! that back as it is.

use std::alloc::{GlobalAlloc, Layout, System};
use std::hint::black_box;

use homing_wire::wiping::ALLOCATOR_WIPES;
use slab::Slab;

/// From now on everything that this thread frees is wiped. The process must have [`Wiping`] as its allocator, since
/// secrets then leave their wiping to it.
pub fn wipe_freed_memory() {
    ALLOCATOR_WIPES.set(true);
}

/// Makes room for one more entry in a table of connections, whose entries only point to secrets. A table that is not
/// wiped grows without a copy, which would stop a thread with a million sessions for a tenth of a second.
pub fn make_slot<T>(table: &mut Slab<T>) {
    if table.len() == table.capacity() {
        let wipes = ALLOCATOR_WIPES.replace(false);
        table.reserve(1);
        ALLOCATOR_WIPES.set(wipes);
    }
}

/// Wipes what the threads of [`wipe_freed_memory`] free. It takes its memory from another allocator.
#[derive(Debug)]
pub struct Wiping<A = System>(pub A);

// SAFETY: every call goes on to the other allocator with what the caller has given. A block is written to as long as the
// caller owns it, and not beyond its size.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Wiping<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as for the caller.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as for the caller.
        unsafe { self.0.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if ALLOCATOR_WIPES.get() {
            // SAFETY: the caller owns the block of this size until the call below.
            unsafe { block.write_bytes(0, layout.size()) };
            // Else the compiler leaves out what nobody reads.
            black_box(block);
        }
        // SAFETY: as for the caller.
        unsafe { self.0.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if !ALLOCATOR_WIPES.get() {
            // SAFETY: as for the caller.
            return unsafe { self.0.realloc(block, layout, size) };
        }
        // The other allocator would give the old block back as it is.
        // SAFETY: the caller vouches that `size` is not too large for this alignment. The two blocks do not overlap.
        unsafe {
            let to = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if !to.is_null() {
                block.copy_to_nonoverlapping(to, layout.size().min(size));
                self.dealloc(block, layout);
            }
            to
        }
    }
}
