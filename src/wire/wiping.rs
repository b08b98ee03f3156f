//! Buffers of lines that carry passwords: a vector that grows by itself frees its old place as it is.
//!
//! The crate `zeroize` writes each byte by itself, so that nothing can leave that out. Here memory is filled, and then shown
//! to [`black_box`]: that is many times faster, and mail passes through these buffers.

use std::cell::Cell;
use std::fmt;
use std::hint::black_box;
use std::ops::{Deref, DerefMut};

thread_local! {
    /// Whether the allocator wipes all that this thread frees. Only that allocator's module may set it.
    pub static ALLOCATOR_WIPES: Cell<bool> = const { Cell::new(false) };
}

/// Bytes that may hold a password. They are wiped when they are freed, and `Debug` does not show them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Secret {
    /// Takes these bytes, without a copy.
    pub fn new(bytes: Vec<u8>) -> Secret {
        Secret(bytes)
    }
}

impl From<Vec<u8>> for Secret {
    fn from(bytes: Vec<u8>) -> Secret {
        Secret(bytes)
    }
}

impl Drop for Secret {
    #[inline]
    fn drop(&mut self) {
        if !ALLOCATOR_WIPES.get() {
            wipe_all(&mut self.0);
        }
    }
}

impl Deref for Secret {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.0
    }
}

impl DerefMut for Secret {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }
}

/// Overwrites these bytes with zeros.
#[inline]
pub fn wipe(bytes: &mut [u8]) {
    bytes.fill(0);
    black_box(bytes);
}

/// Overwrites all the room that a vector has, and leaves it empty.
pub fn wipe_all(bytes: &mut Vec<u8>) {
    bytes.clear();
    bytes.resize(bytes.capacity(), 0);
    black_box(bytes.as_mut_slice());
    bytes.clear();
}

/// Makes room for `more` bytes, so that appending them moves nothing. What was moved is wiped where it was.
#[inline]
pub fn make_room(buffer: &mut Vec<u8>, more: usize) {
    if buffer.capacity() - buffer.len() < more {
        grow(buffer, more);
    }
}

/// Appends `bytes`; leaves no copy behind where the buffer must grow.
#[inline]
pub fn append(buffer: &mut Vec<u8>, bytes: &[u8]) {
    make_room(buffer, bytes.len());
    buffer.extend_from_slice(bytes);
}

#[cold]
fn grow(buffer: &mut Vec<u8>, more: usize) {
    let mut larger = Vec::with_capacity((buffer.len() + more).next_power_of_two());
    larger.extend_from_slice(buffer);
    wipe_all(buffer);
    *buffer = larger;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_shows_neither_the_bytes_nor_their_number() {
        let shown = |bytes: &[u8]| format!("{:?}", Secret::new(bytes.to_vec()));
        assert_eq!(shown(b"secret"), shown(b""));
    }

    #[test]
    fn a_vector_is_wiped_to_the_end_of_its_room() {
        let mut bytes = b"secret, and more".to_vec();
        bytes.truncate(6);
        let room = bytes.capacity();
        wipe_all(&mut bytes);
        assert!(bytes.is_empty() && bytes.capacity() == room);
        bytes.resize(room, 1);
        wipe(&mut bytes[..room - 1]);
        assert_eq!(bytes.iter().map(|&it| usize::from(it)).sum::<usize>(), 1);
    }
}
