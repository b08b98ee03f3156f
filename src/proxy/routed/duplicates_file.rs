//! Passes the count of possible duplicates from a process that ends to the next one. A stop causes its duplicates at the
//! last moment, when nobody reads its metrics any more.
//!
//! The file has a line for each such process.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::time::Duration;

use homing_os::store::{FileKind, StoredFile};
use homing_os::{sandbox, threads};
use homing_settings::Config;

/// How long the end of the process waits for the disk.
const SAVE_LIMIT: Duration = Duration::from_secs(2);

/// The path of the file. `None`: the process keeps no files.
fn place(config: &Config) -> Option<StoredFile> {
    Some(config.mail_store()?.file(FileKind::DUPLICATES))
}

/// Logs the possible duplicates of a process that ends, and saves their count for the next one.
pub(crate) fn save_duplicates(count: u64, config: &Config) {
    if count == 0 {
        return;
    }
    tracing::warn!("lmtp: possible duplicates while this process was ending: {count}");
    let Some(file) = place(config) else {
        return;
    };
    let save = move || {
        if let Err(error) = append(&file, count) {
            tracing::warn!("{file}: {error}: the next process will not count these duplicates");
        }
    };
    let _ = threads::run_within("mail-save", SAVE_LIMIT, save);
}

/// The possible duplicates that earlier processes have saved since the last call. A confined thread may call it.
pub(crate) fn take_saved_duplicates(config: &Config) -> u64 {
    let Some(file) = place(config).filter(|file| file.path().exists()) else {
        return 0;
    };
    // The next call tries again after a failure.
    sandbox::run_unconfined(move || take(&file).unwrap_or(0)).unwrap_or(0)
}

fn append(file: &StoredFile, count: u64) -> io::Result<()> {
    let mut file = file.open_or_create(OpenOptions::new().append(true))?;
    file.write_all(format!("{count}\n").as_bytes())
}

fn take(file: &StoredFile) -> io::Result<u64> {
    let text = fs::read_to_string(file.path())?;
    // An empty file has just been created, and its line is still to come.
    if !text.is_empty() {
        file.remove()?;
    }
    let counts = text.lines().filter_map(|line| line.parse().ok());
    Ok(counts.fold(0, u64::saturating_add))
}
