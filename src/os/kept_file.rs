//! Files that this process leaves for the next one.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Writes a file with this mode. It is there as a whole, as it was or as it is now, also after a power cut.
///
/// # Errors
/// The disk is full or read-only, or the directory is missing.
pub fn write(file: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut new = file.as_os_str().to_owned();
    new.push(".new");
    let mut options = OpenOptions::new();
    let options = options.write(true).create(true).truncate(true).mode(mode);
    let mut written = options.open(&new)?;
    written.write_all(content)?;
    written.sync_all()?;
    fs::rename(new, file)?;
    File::open(file.parent().unwrap_or(file))?.sync_all()
}
