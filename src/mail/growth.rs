//! The growth of lists that are as large as an operator's file.

/// A full list grows by this fraction, since doubling it could break a cap on memory. The allocator moves a large block
/// without copying it.
const STEP_DIVISOR: usize = 32;

/// Makes room for `more` items.
pub(crate) fn reserve_sparingly<T>(list: &mut Vec<T>, more: usize) {
    if list.capacity() - list.len() < more {
        list.reserve_exact(more + list.len() / STEP_DIVISOR);
    }
}

/// The bytes that `list` takes if it grows now.
pub(crate) fn grown_size<T>(list: &[T]) -> usize {
    size_of_val(list) + size_of_val(list) / STEP_DIVISOR
}
