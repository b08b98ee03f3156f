//! Text files of users, read whole: never more than a limit, and as an editor has saved them.

use std::io::{self, Read};
use std::path::Path;

use homing_os::memory::{self, MemoryShortage};
use homing_wire::text;

/// Why there is no text.
#[derive(Debug, thiserror::Error)]
pub enum TextFault {
    /// What the system said.
    #[error("cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    /// More bytes than allowed.
    #[error("is longer than {0} bytes")]
    TooLong(u64),
    /// Not UTF-8, and not UTF-16; which byte, from 1.
    #[error("is not UTF-8 (byte {0})")]
    NoText(usize),
    /// The file begins as UTF-16, but is not valid UTF-16.
    #[error("{0}")]
    Broken(#[from] text::BrokenUtf16),
    /// The text does not fit below the cap on memory.
    #[error(transparent)]
    Memory(#[from] MemoryShortage),
}

/// What a file is called when something is wrong with it.
pub fn name(path: &Path) -> &Path {
    match path == Path::new("-") {
        true => Path::new("standard input"),
        false => path,
    }
}

/// Reads a file, or standard input where the path is `-`.
///
/// # Errors
/// The file cannot be read, is too long, or is no text.
pub fn read(path: &Path, max: u64) -> Result<String, TextFault> {
    let bytes = bytes(path, max)?;
    String::from_utf8(bytes)
        .map_err(|fault| TextFault::NoText(fault.utf8_error().valid_up_to() + 1))
}

/// Reads files that may have other characters in places that nobody looks at, as comments.
///
/// # Errors
/// The file cannot be read or is too long.
pub fn read_lossy(path: &Path, max: u64) -> Result<String, TextFault> {
    Ok(String::from_utf8_lossy(&bytes(path, max)?).into_owned())
}

fn bytes(path: &Path, max: u64) -> Result<Vec<u8>, TextFault> {
    let mut bytes = Vec::new();
    if path == Path::new("-") {
        io::stdin().lock().take(max + 1).read_to_end(&mut bytes)?;
    } else {
        let file = std::fs::File::open(path)?;
        let size = file.metadata()?.len();
        if size > max {
            return Err(TextFault::TooLong(max));
        }
        memory::check_room(size)?;
        bytes.reserve_exact(size as usize);
        file.take(max + 1).read_to_end(&mut bytes)?;
    }
    if bytes.len() as u64 > max {
        return Err(TextFault::TooLong(max));
    }
    // A conversion makes a copy, and two bytes of UTF-16 become up to three.
    let growth = if text::is_utf16(&bytes) {
        bytes.len() / 2
    } else {
        0
    };
    memory::check_room((bytes.len() + growth) as u64)?;
    match text::utf8(&bytes)? {
        // Nothing was cut off or converted.
        std::borrow::Cow::Borrowed(text) if text.len() == bytes.len() => Ok(bytes),
        text => Ok(text.into_owned()),
    }
}
