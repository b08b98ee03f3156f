//! The files of the ring's [`Records`]. They are apart from the state, which is large and is written only now and then.

use std::io;

use thiserror::Error;

use super::appended::{read_head, write_update};
use homing_core::appended_file::FileHead;
use homing_core::records::{RecordFileError, Records, WholeFile};
use homing_os::files::{Mark, mark};
use homing_os::store::{FileKind, Store, StoredFile};

/// Why a start cannot have its records. Without them it might serve a suspended user, an outdated primary, or
/// an old home.
#[derive(Debug, Error)]
#[error(
    "{file}: {cause}. It lists {content}. Restore it, or remove it and start this \
     proxy while another one of its ring runs"
)]
pub struct UnreadRecords {
    file: StoredFile,
    content: &'static str,
    cause: Cause,
}

impl UnreadRecords {
    /// Whether the file could be read, and its content is wrong.
    pub fn is_damaged(&self) -> bool {
        matches!(self.cause, Cause::Content(_))
    }
}

#[derive(Debug, Error)]
enum Cause {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Content(#[from] RecordFileError),
}

/// The records of a store; none if there is no such file.
///
/// # Errors
/// There is one, and it or its journal cannot be read.
pub fn read_records(store: &Store) -> Result<Records, UnreadRecords> {
    let content = "suspended users and tags that have failed over";
    let found = read_file(&store.file(FileKind::RECORDS), content, |bytes| {
        Ok(Some((Records::from_file(bytes)?, WholeFile::of(bytes))))
    })?;
    let (mut records, whole) = found.unzip();
    let journal = store.file(FileKind::RECORDS_JOURNAL);
    let content = "the latest suspensions and bans";
    let is_used = match records.as_mut().zip(whole) {
        Some((records, whole)) => read_file(&journal, content, |bytes| {
            records.read_journal(whole, bytes)
        })?,
        None => false,
    };
    if !is_used && journal.path().exists() {
        tracing::warn!(
            "{journal} is ignored, since it continues another .records file. Check {content}"
        );
    }
    Ok(records.unwrap_or_default())
}

/// A missing file has no records. `content` says what the file lists, for an error.
pub(super) fn read_file<T: Default>(
    file: &StoredFile,
    content: &'static str,
    parse: impl FnOnce(&[u8]) -> Result<T, RecordFileError>,
) -> Result<T, UnreadRecords> {
    if !file.path().is_file() {
        return Ok(T::default());
    }
    let read = || Ok(parse(&std::fs::read(file.path())?)?);
    read().map_err(|cause| UnreadRecords {
        file: file.clone(),
        content,
        cause,
    })
}

/// Keeps the files equal to the records.
pub(super) struct RecordsFile {
    whole: StoredFile,
    journal: StoredFile,
    /// The version on disk, which the snapshot learns later.
    version: u64,
    /// What this process has written. `None`: nothing yet, or the last write has failed.
    written: Option<Written>,
}

/// The files as they were after a write. Any difference shows that somebody has removed or replaced one.
struct Written {
    whole: WholeFile,
    whole_mark: Mark,
    journal: Option<FileHead>,
}

impl RecordsFile {
    pub fn new(store: &Store) -> RecordsFile {
        RecordsFile {
            whole: store.file(FileKind::RECORDS),
            journal: store.file(FileKind::RECORDS_JOURNAL),
            version: 0,
            written: None,
        }
    }

    /// Whether these records have changes that are not on disk.
    pub fn is_behind(&self, records: &Records) -> bool {
        records.has_unsaved() && records.version() > self.version
    }

    /// Whether the whole file alone lacks changes, so that a release without the journal would miss them.
    pub fn has_journal(&self) -> bool {
        self.journal.path().exists()
    }

    /// When this returns, the records survive a power cut. It appends to the journal where that is cheaper.
    pub fn save(&mut self, records: &Records) -> io::Result<()> {
        let journal = read_head(&self.journal, Records::JOURNAL);
        let is_intact = |written: &Written| {
            written.journal == journal && written.whole_mark == mark(self.whole.path().into())
        };
        let Some(mut written) = self.written.take().filter(is_intact) else {
            return self.rewrite(records);
        };
        let Some(update) = records.journal_update(written.whole, journal, self.version) else {
            return self.rewrite(records);
        };
        write_update(&self.journal, &update)?;
        written.journal = read_head(&self.journal, Records::JOURNAL);
        self.version = records.version();
        self.written = written.journal.is_some().then_some(written);
        Ok(())
    }

    /// As [`RecordsFile::save`], but afterwards the whole file has all records, and there is no journal.
    pub fn rewrite(&mut self, records: &Records) -> io::Result<()> {
        self.written = None;
        let bytes = records.to_file();
        self.whole.write(&bytes)?;
        match self.journal.remove() {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        self.version = records.version();
        self.written = Some(Written {
            whole: WholeFile::of(&bytes),
            whole_mark: mark(self.whole.path().into()),
            journal: None,
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use homing_core::Wall;
    use homing_core::records::{RecordChange, RecordKind};

    use super::*;

    /// Records, and their files in a new directory.
    struct Saved {
        records: Records,
        file: RecordsFile,
        store: Store,
        _directory: tempfile::TempDir,
    }

    impl Saved {
        fn with_suspensions(count: usize) -> Saved {
            let directory = tempfile::tempdir().unwrap();
            let store = Store::at(directory.path().join("state"));
            let mut saved = Saved {
                records: Records::default(),
                file: RecordsFile::new(&store),
                store,
                _directory: directory,
            };
            for number in 1..count {
                saved.set(
                    RecordKind::Suspension,
                    &format!("user{number}"),
                    Some("why"),
                );
            }
            saved.change(RecordKind::Suspension, "ann", Some("why"));
            saved
        }

        fn set(&mut self, kind: RecordKind, key: &str, text: Option<&str>) {
            let (key, text) = (key.into(), text.map(str::to_owned));
            let change = RecordChange { kind, key, text };
            let line = self.records.line_of(&change, Wall(7)).unwrap();
            self.records.take(&line);
        }

        /// Saves a change, and checks that a start would read all records.
        fn change(&mut self, kind: RecordKind, key: &str, text: Option<&str>) {
            self.set(kind, key, text);
            self.file.save(&self.records).unwrap();
            let read = read_records(&self.store).unwrap();
            assert!(read.lines().eq(self.records.lines()) && !read.has_unsaved());
        }
    }

    #[test]
    fn a_change_among_many_records_writes_one_line() {
        let mut saved = Saved::with_suspensions(300);
        let whole = fs::read(saved.file.whole.path()).unwrap();
        saved.change(RecordKind::Suspension, "ann", None);
        saved.change(RecordKind::Ban, "192.0.2.1/32", Some("9 9 why"));
        let journal = fs::read_to_string(saved.file.journal.path()).unwrap();
        assert_eq!(journal.lines().count(), 3);
        assert_eq!(fs::read(saved.file.whole.path()).unwrap(), whole);
    }

    #[test]
    fn few_records_and_a_failover_go_to_the_whole_file() {
        for (count, kind) in [(9, RecordKind::Suspension), (300, RecordKind::Failover)] {
            let mut saved = Saved::with_suspensions(count);
            saved.change(RecordKind::Suspension, "ann", None);
            saved.change(kind, "other", Some("why"));
            assert!(!saved.file.has_journal());
        }
    }

    #[test]
    fn a_file_that_was_removed_is_written_again() {
        for kind in [FileKind::RECORDS, FileKind::RECORDS_JOURNAL] {
            let mut saved = Saved::with_suspensions(300);
            saved.change(RecordKind::Suspension, "ann", None);
            saved.store.file(kind).remove().unwrap();
            saved.change(RecordKind::Suspension, "ben", Some("why"));
        }
    }

    #[test]
    fn a_leftover_journal_is_ignored_and_a_damaged_one_stops_a_start() {
        let mut saved = Saved::with_suspensions(300);
        saved.change(RecordKind::Suspension, "ben", Some("why"));
        let path = saved.file.journal.path().to_owned();
        let journal = fs::read(&path).unwrap();
        fs::write(&path, &journal[..journal.len() - 1]).unwrap();
        assert!(read_records(&saved.store).unwrap_err().is_damaged());
        saved.change(RecordKind::Suspension, "ben", None);
        fs::write(&path, &journal).unwrap();
        let read = read_records(&saved.store).unwrap();
        assert_eq!(read.get(RecordKind::Suspension, b"ben"), None);
    }
}
