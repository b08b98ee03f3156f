//! Small wiped blocks that a thread keeps for its next allocations.
//!
//! A login allocates sixty blocks, and a TLS handshake two hundred. glibc's own cache takes four times the instructions
//! for each, and has no room for blocks above a kilobyte or for a batch of logins.

use std::alloc::Layout;
use std::cell::Cell;
use std::ptr::{NonNull, null_mut};

/// The distance between two sizes, and the alignment of all blocks.
const STEP: usize = 16;
/// Sizes end this far behind a step, as those of glibc's blocks do. So rounding up to them wastes nothing.
const OFFSET: usize = 8;
/// The largest size holds rustls's first buffer of 4 KiB.
const CLASSES: usize = 257;
/// Bytes that are kept of each size: 2 MiB for all, of which a thread uses about a tenth.
const BYTES_OF_A_CLASS: usize = 8 * 1024;

/// The first word of each block points to the next one.
struct List {
    first: Cell<*mut u8>,
    /// How many more blocks it takes.
    room: Cell<usize>,
}

thread_local! {
    // Without a destructor, which an allocator could not use.
    static LISTS: [List; CLASSES] = const {
        [const { List { first: Cell::new(null_mut()), room: Cell::new(0) } }; CLASSES]
    };
}

/// From now on this thread keeps blocks that it has wiped. They are lost when it ends, so it must last as long as the
/// process. Call it once.
pub fn keep_spare_blocks() {
    LISTS.with(|lists| {
        for (number, list) in lists.iter().enumerate() {
            let size = Class(number).layout().size();
            list.room.set(BYTES_OF_A_CLASS.div_ceil(size));
        }
    });
}

/// One size of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Class(usize);

impl Class {
    /// The smallest one that fits. `None`: no block is so large, or so aligned.
    #[inline]
    pub fn of(layout: Layout) -> Option<Class> {
        let number = layout.size().wrapping_add(STEP - OFFSET - 1) / STEP;
        (number < CLASSES && layout.align() <= STEP).then_some(Class(number.max(1)))
    }

    #[inline]
    pub fn layout(self) -> Layout {
        let size = self.0.wrapping_mul(STEP).wrapping_add(OFFSET);
        // SAFETY: the alignment is a power of two, and the size is small.
        unsafe { Layout::from_size_align_unchecked(size, STEP) }
    }

    /// A block that this thread has kept. All its bytes are zero.
    #[inline]
    pub fn take(self) -> Option<*mut u8> {
        LISTS.with(|lists| {
            let list = &lists[self.0];
            let block = NonNull::new(list.first.get())?;
            // SAFETY: the list owns the block, and `keep` has written its first word.
            let next = unsafe { block.cast::<*mut u8>().replace(null_mut()) };
            list.first.set(next);
            list.room.set(list.room.get().wrapping_add(1));
            Some(block.as_ptr())
        })
    }

    /// Keeps a block, and returns whether there was room for it.
    ///
    /// # Safety
    /// The caller owns the block, which has [`Class::layout`] and only zeros. If it is kept, the caller has given it up.
    #[inline]
    pub unsafe fn keep(self, block: *mut u8) -> bool {
        LISTS.with(|lists| {
            let list = &lists[self.0];
            let Some(room) = list.room.get().checked_sub(1) else {
                return false;
            };
            list.room.set(room);
            #[expect(clippy::cast_ptr_alignment, reason = "the layout aligns it")]
            let link = block.cast::<*mut u8>();
            // SAFETY: the smallest block has room for a pointer.
            unsafe { link.write(list.first.replace(block)) };
            true
        })
    }
}

#[test]
fn each_size_has_the_smallest_class_that_fits() {
    let size_for = |size, align| {
        let class = Class::of(Layout::from_size_align(size, align).unwrap());
        class.map(|it| it.layout().size())
    };
    let sizes = [1, 24, 25, 40, 41, 4096, 4104].map(|size| size_for(size, 8));
    assert_eq!(sizes, [24, 24, 40, 40, 56, 4104, 4104].map(Some));
    assert_eq!([size_for(4105, 8), size_for(32, 32)], [None, None]);
}
