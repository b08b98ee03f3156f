//! Text files of users, read whole: never more than a limit, and as an editor has saved them.

use std::io::{self, Read};
use std::path::Path;

use homing_os::memory::{self, MemoryShortage};
use homing_wire::text::{EncodingFault, TextReader};

/// Why there is no text.
#[derive(Debug, thiserror::Error)]
pub enum TextFault {
    /// What the system said.
    #[error("cannot be read: {0}")]
    Unreadable(#[source] io::Error),
    /// More bytes than allowed.
    #[error("is longer than {0} bytes")]
    TooLong(u64),
    /// Not UTF-8, and not UTF-16; in which line, from 1.
    #[error("is not UTF-8 in line {0}: save the file as UTF-8")]
    NoText(usize),
    /// The encoding or the line ends would be misread.
    #[error("cannot be read: {0}")]
    Encoding(#[source] EncodingFault),
    /// The text does not fit below the cap on memory.
    #[error(transparent)]
    Memory(#[from] MemoryShortage),
}

impl From<io::Error> for TextFault {
    fn from(error: io::Error) -> TextFault {
        error
            .downcast()
            .map_or_else(TextFault::Unreadable, TextFault::Encoding)
    }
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
    String::from_utf8(bytes).map_err(|fault| {
        let valid = &fault.as_bytes()[..fault.utf8_error().valid_up_to()];
        TextFault::NoText(valid.split(|byte| *byte == b'\n').count())
    })
}

/// Reads files that may have other characters in places that nobody looks at, as comments.
///
/// # Errors
/// The file cannot be read, is too long, or has an [`EncodingFault`].
pub fn read_lossy(path: &Path, max: u64) -> Result<String, TextFault> {
    Ok(String::from_utf8_lossy(&bytes(path, max)?).into_owned())
}

fn bytes(path: &Path, max: u64) -> Result<Vec<u8>, TextFault> {
    if path == Path::new("-") {
        return decoded(io::stdin().lock(), 0, max);
    }
    let file = std::fs::File::open(path)?;
    decoded(&file, file.metadata()?.len(), max)
}

/// `size`: that of the file, if it has one.
fn decoded(input: impl Read, size: u64, max: u64) -> Result<Vec<u8>, TextFault> {
    if size > max {
        return Err(TextFault::TooLong(max));
    }
    memory::check_room(size)?;
    let mut bytes = Vec::with_capacity(size as usize);
    TextReader::new(input)?
        .take(max + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max {
        return Err(TextFault::TooLong(max));
    }
    Ok(bytes)
}
