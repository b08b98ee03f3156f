//! Measures how much memory a piece of code holds at most, and how much it allocates in all.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::hint::black_box;

thread_local! {
    /// Bytes that this thread holds, and the most that it has held, since the measurement began.
    static HELD: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
    /// Bytes that this thread has ever allocated.
    static ALLOCATED: Cell<usize> = const { Cell::new(0) };
}

/// Must be the global allocator of every program that checks the properties.
pub struct CountingAllocator;

fn count(change: isize) {
    let (held, peak) = HELD.get();
    HELD.set((held + change, peak.max(held + change)));
}

// SAFETY: the system's allocator does the work, and counting allocates nothing.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        ALLOCATED.set(ALLOCATED.get() + layout.size());
        // SAFETY: as for the caller.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        // SAFETY: as for the caller.
        unsafe { System.dealloc(block, layout) }
    }
}

/// The sum of all bytes that `work` allocates, freed or not.
pub fn allocated(work: impl FnOnce()) -> usize {
    let before = ALLOCATED.get();
    work();
    let bytes = ALLOCATED.get() - before;
    assert!(bytes > 0, "the allocator does not count");
    bytes
}

/// Runs `work`, and panics if it ever holds more than `limit` bytes.
pub fn within<T>(limit: usize, work: impl FnOnce() -> T) -> T {
    HELD.set((0, 0));
    drop(black_box(Box::new(0_u8)));
    assert_eq!(HELD.take(), (0, 1), "the allocator does not count");
    let result = work();
    let (_, peak) = HELD.get();
    assert!(peak <= limit as isize, "{peak} bytes, at most {limit}");
    result
}
