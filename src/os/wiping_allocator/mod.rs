//! The allocator of the process, which wipes freed memory on threads that hear passwords.
//!
//! Our own buffers wipe themselves. Those of rustls do not: it decrypts a password into a block of its own, and gives
//! that back as it is.

mod spares;

use std::alloc::{GlobalAlloc, Layout, System};
use std::hint::black_box;

use homing_wire::wiping::ALLOCATOR_WIPES;
use slab::Slab;

use self::spares::Class;
pub use self::spares::keep_spare_blocks;

/// From now on everything that this thread frees is wiped. The process must have [`Wiping`] as its allocator, since
/// secrets then leave their wiping to it.
pub fn wipe_freed_memory() {
    ALLOCATOR_WIPES.set(true);
}

/// Returns freed pages to the kernel. glibc keeps those of many small blocks for itself.
pub fn release_free_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call touches no block that is in use, and takes the allocator's locks.
    unsafe {
        libc::malloc_trim(0);
    }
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

/// Wipes what the threads of [`wipe_freed_memory`] free. It takes its memory from another allocator. A process may have
/// only one, since the spare blocks of a thread do not know whose they are.
#[derive(Debug)]
pub struct Wiping<A = System>(pub A);

/// What the other allocator is asked for. All threads round alike, since any thread may free the block.
#[inline]
fn rounded(layout: Layout) -> Layout {
    Class::of(layout).map_or(layout, Class::layout)
}

// SAFETY: each block is one of the other allocator, with the `rounded` layout of what the caller has given. That is no
// smaller and no less aligned. A block is written to as long as the caller owns it, and not beyond that size.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Wiping<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let spare = Class::of(layout).and_then(Class::take);
        // SAFETY: as for the caller.
        spare.unwrap_or_else(|| unsafe { self.0.alloc(rounded(layout)) })
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let spare = Class::of(layout).and_then(Class::take);
        // SAFETY: as for the caller.
        spare.unwrap_or_else(|| unsafe { self.0.alloc_zeroed(rounded(layout)) })
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let (class, layout) = (Class::of(layout), rounded(layout));
        if ALLOCATOR_WIPES.get() {
            // SAFETY: the caller owns the block of this size until it is kept or given back.
            unsafe { block.write_bytes(0, layout.size()) };
            // Else the compiler leaves out what nobody reads.
            black_box(block);
            // SAFETY: it has the layout of its class, and is wiped.
            if class.is_some_and(|class| unsafe { class.keep(block) }) {
                return;
            }
        }
        // SAFETY: as for the caller.
        unsafe { self.0.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller vouches that `size` is not too large for this alignment.
        let wanted = unsafe { Layout::from_size_align_unchecked(size, layout.align()) };
        let (old, new) = (rounded(layout), rounded(wanted));
        if old == new {
            return block;
        }
        // The other allocator would give the old block back as it is.
        if !ALLOCATOR_WIPES.get() && old.align() == new.align() {
            // SAFETY: as for the caller.
            return unsafe { self.0.realloc(block, old, new.size()) };
        }
        // SAFETY: as for the caller. The two blocks do not overlap.
        unsafe {
            let to = self.alloc(wanted);
            if !to.is_null() {
                block.copy_to_nonoverlapping(to, layout.size().min(size));
                self.dealloc(block, layout);
            }
            to
        }
    }
}

#[cfg(test)]
mod tests {
    use std::slice::from_raw_parts_mut;

    use super::*;

    const ALLOCATOR: Wiping = Wiping(System);

    fn layout(size: usize) -> Layout {
        Layout::from_size_align(size, 1).unwrap()
    }

    #[test]
    fn a_thread_that_only_wipes_keeps_nothing() {
        wipe_freed_memory();
        // SAFETY: the block has this layout.
        unsafe { ALLOCATOR.dealloc(ALLOCATOR.alloc(layout(100)), layout(100)) };
        assert_eq!(Class::of(layout(100)).unwrap().take(), None);
    }

    #[test]
    fn freed_blocks_come_back_wiped_and_only_some_are_kept() {
        wipe_freed_memory();
        keep_spare_blocks();
        // SAFETY: each block is used within its size, and not after it is freed.
        unsafe {
            let blocks = [(); 20].map(|()| ALLOCATOR.alloc(layout(1000)));
            for block in blocks {
                block.write_bytes(b's', 1000);
                ALLOCATOR.dealloc(block, layout(1000));
            }
            let class = Class::of(layout(990)).unwrap();
            let kept = Vec::from_iter(std::iter::from_fn(|| class.take()));
            assert_eq!(kept, Vec::from_iter(blocks[..9].iter().rev().copied()));
            for block in kept {
                assert_eq!(from_raw_parts_mut(block, 1000), [0; 1000]);
            }
        }
    }

    #[test]
    fn a_block_keeps_its_bytes_when_it_grows_and_shrinks() {
        keep_spare_blocks();
        for wipes in [false, true] {
            ALLOCATOR_WIPES.set(wipes);
            let sizes = [3, 20, 25, 4104, 4105, 100_000, 4105, 4104, 30, 3];
            // SAFETY: as above.
            unsafe {
                let mut block = ALLOCATOR.alloc_zeroed(layout(3));
                for pair in sizes.windows(2) {
                    let (old, new) = (pair[0], pair[1]);
                    block.write_bytes(old as u8, old);
                    block = ALLOCATOR.realloc(block, layout(old), new);
                    let kept = from_raw_parts_mut(block, old.min(new));
                    assert!(kept.iter().all(|byte| *byte == old as u8), "{old} to {new}");
                }
                ALLOCATOR.dealloc(block, layout(3));
            }
        }
    }
}
