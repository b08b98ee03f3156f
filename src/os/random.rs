//! Randomness from the kernel, for seeds.

use rustix::rand::{GetRandomFlags, getrandom};

/// A random seed. Falls back to the clock and the process number where the kernel has none to
/// give yet, at the first seconds of a boot: it only scatters a hash table and jitters retries.
pub fn seed() -> u64 {
    let mut bytes = [0u8; 8];
    if getrandom(&mut bytes, GetRandomFlags::NONBLOCK) == Ok(bytes.len()) {
        u64::from_ne_bytes(bytes)
    } else {
        crate::clock::mono().0 ^ u64::from(std::process::id()) << 32
    }
}
