//! Randomness from the kernel, for seeds and secrets.

use std::io;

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

/// 256 random bits in hexadecimal. Waits until the kernel has them.
///
/// # Errors
/// The kernel gives none.
pub fn secret() -> io::Result<String> {
    let mut bytes = [0u8; 32];
    if getrandom(&mut bytes, GetRandomFlags::empty())? < bytes.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(String::from_iter(bytes.map(|byte| format!("{byte:02x}"))))
}
