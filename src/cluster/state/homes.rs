//! The file of the [`HomeRecords`], to which a change is appended, and its [`StampFile`].

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use super::appended::{read_head, write_update};
use super::records::{UnreadRecords, read_file};
use homing_core::home_records::{HomeRecords, StampFile};
use homing_os::files::FileIdentity;
use homing_os::store::{FileKind, Store, StoredFile};

const CONTENT: &str = "the homes of migrated users";
const STAMP_CONTENT: &str = "the last change of the home records";
/// More than a stamp file has.
const STAMP_LIMIT: u64 = 512;

/// The home records of a store; none if there is no such file. Those of a backup are not initialised.
///
/// # Errors
/// That file or its stamp file is there, and cannot be read.
pub fn read_home_records(store: &Store) -> Result<HomeRecords, UnreadRecords> {
    // Before the records, since another process may still write both.
    let stamp_file = store.file(FileKind::HOMES_STAMP);
    let stamp = read_file(&stamp_file, STAMP_CONTENT, |bytes| {
        Ok(StampFile::parse(bytes))
    })?;
    let created = File::open(stamp_file.path()).map_or(0, |file| created(&file));
    let file = store.file(FileKind::HOMES);
    let mut records = read_file(&file, CONTENT, HomeRecords::from_file)?;
    let is_own = stamp.is_some_and(|stamp| stamp.vouches_for(&records, created));
    if records.is_initialised() && !is_own {
        tracing::warn!(
            "state: {file} is a backup or a copy, and may lack later changes. If user_map requires home records, \
             logins wait for another proxy or for `homing user home --init`"
        );
        records.treat_as_restored();
    }
    Ok(records)
}

/// Checks the file's checksum, which takes far less time than [`read_home_records`].
///
/// # Errors
/// There is a file, and it cannot be read.
pub fn check_home_records(store: &Store) -> Result<(), UnreadRecords> {
    read_file(&store.file(FileKind::HOMES), CONTENT, |file| {
        HomeRecords::FORMAT
            .parse_head(file)?
            .lines_of(file)
            .map(drop)
    })
}

/// Keeps the file equal to the records.
#[derive(Default)]
pub(super) struct HomesFile {
    written: Option<Arc<HomeRecords>>,
}

impl HomesFile {
    /// When this returns, the records survive a power cut. A file that was removed or replaced is rewritten. Returns
    /// whether they have changed since the last call.
    pub fn save(&mut self, store: &Store, records: &Arc<HomeRecords>) -> io::Result<bool> {
        if records.digest() == 0 {
            return Ok(false);
        }
        let file = store.file(FileKind::HOMES);
        let found = read_head(&file, HomeRecords::FORMAT);
        match records.file_update(found, self.written.as_deref()) {
            Some(update) => write_update(&file, &update)?,
            // An earlier attempt may have failed at this last step.
            None if records.has_unsaved() => File::open(file.path())?.sync_data()?,
            None => {}
        }
        save_stamp(&store.file(FileKind::HOMES_STAMP), records)?;
        let before = self.written.replace(Arc::clone(records));
        Ok(before.map_or(0, |old| old.version()) != records.version())
    }
}

/// Rewrites the file in place, so that it keeps its time of creation. Only a new file is synced: an old stamp that a
/// power cut leaves still vouches for the records.
fn save_stamp(stored: &StoredFile, records: &HomeRecords) -> io::Result<()> {
    let file = stored.open_or_create(OpenOptions::new().read(true).write(true))?;
    let found = stamp_in(&file);
    let stamp = StampFile::of(records, created(&file));
    if found == Some(stamp) {
        return Ok(());
    }
    file.write_all_at(&stamp.to_bytes(), 0)?;
    if !found.is_some_and(|old| old.vouches_for(records, stamp.created)) {
        file.sync_all()?;
        stored.sync_folder()?;
    }
    Ok(())
}

fn stamp_in(file: &File) -> Option<StampFile> {
    let mut bytes = Vec::new();
    file.take(STAMP_LIMIT).read_to_end(&mut bytes).ok()?;
    StampFile::parse(&bytes)
}

/// See [`StampFile::created`].
fn created(file: &File) -> u64 {
    let identity = file.metadata().map(FileIdentity::from);
    identity.map_or(0, |identity| identity.created)
}
