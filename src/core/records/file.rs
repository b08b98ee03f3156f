//! The records in bytes, for the files beside `state_path`. Every release reads the whole file:
//!
//! ```text
//! HOMING-RECORDS 1
//! RECORD …             any number, as on the ring
//! END <CRC-32 of all bytes before this line>
//! ```
//!
//! Where the records are many, later bans and suspensions go to a journal. That is an
//! [appended file](crate::appended_file) of RECORD lines, whose digest is the CRC-32 of the whole file that it continues.

use thiserror::Error;

use super::{RecordKind, Records};
use crate::appended_file::{FileFormat, FileHead, FileUpdate, read_lines, write_line};
use homing_wire::ring::Command;

const HEAD: &[u8] = b"HOMING-RECORDS\t1\n";
/// A whole file of up to this many records costs about as much as its syncs, and needs no journal.
const FEW_RECORDS: usize = 200;
/// What comes in masses. Any other change rewrites the whole file, so that 1.0 finds a failover there after a crash.
const JOURNALED: [RecordKind; 3] = [RecordKind::Suspension, RecordKind::Ban, RecordKind::GivenUp];

/// Tells one whole file from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WholeFile {
    digest: u64,
    lines: u64,
}

impl WholeFile {
    /// The file with this content.
    pub fn of(bytes: &[u8]) -> WholeFile {
        WholeFile {
            digest: crc32fast::hash(bytes).into(),
            lines: memchr::memchr_iter(b'\n', bytes).count() as u64,
        }
    }
}

/// Why bytes are no records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RecordFileError {
    /// The first line is another one.
    #[error("this release of Homing has not written it")]
    Foreign,
    /// The end is missing, or the checksum is wrong.
    #[error("it is damaged or truncated")]
    Damaged,
}

fn last_line(before: &[u8]) -> String {
    format!("END\t{}\n", crc32fast::hash(before))
}

impl Records {
    /// The format of the journal.
    pub const JOURNAL: FileFormat = FileFormat("HOMING-RECORDS-JOURNAL\t1");

    /// The content of the whole file.
    pub fn to_file(&self) -> Vec<u8> {
        let mut out = HEAD.to_vec();
        for line in self.lines() {
            write_line(&Command::Record(line), &mut out);
        }
        let end = last_line(&out);
        [out, end.into_bytes()].concat()
    }

    /// The records of a file. They count as saved.
    ///
    /// # Errors
    /// See [`RecordFileError`].
    pub fn from_file(bytes: &[u8]) -> Result<Records, RecordFileError> {
        if !bytes.starts_with(HEAD) {
            return Err(RecordFileError::Foreign);
        }
        let end = memchr::memrchr(b'\n', &bytes[..bytes.len() - 1]);
        let (before, last) = bytes.split_at(end.ok_or(RecordFileError::Damaged)? + 1);
        if last != last_line(before).as_bytes() {
            return Err(RecordFileError::Damaged);
        }
        let mut records = Records::default();
        records.read_lines(&before[HEAD.len()..])?;
        Ok(records)
    }

    /// Adds the changes of a journal to the records of `whole`. They count as saved. A journal that continues another
    /// file is a leftover, and is ignored. Returns whether this one was used.
    ///
    /// # Errors
    /// See [`RecordFileError`].
    pub fn read_journal(
        &mut self,
        whole: WholeFile,
        journal: &[u8],
    ) -> Result<bool, RecordFileError> {
        let head = Records::JOURNAL.parse_head(journal)?;
        match head.digest == whole.digest {
            true => self.read_lines(head.lines_of(journal)?).map(|()| true),
            false => Ok(false),
        }
    }

    fn read_lines(&mut self, lines: &[u8]) -> Result<(), RecordFileError> {
        for command in read_lines(lines) {
            match command {
                Some(Command::Record(line)) => self.take(&line),
                _ => return Err(RecordFileError::Damaged),
            }
        }
        self.set_saved(self.version());
        Ok(())
    }

    /// What brings the journal of `whole` from the version `written` to this one. `journal`: its head, if there is one
    /// yet. `None`: the whole file must be rewritten instead, which the changes since its last rewrite have paid for.
    pub fn journal_update(
        &self,
        whole: WholeFile,
        journal: Option<FileHead>,
        written: u64,
    ) -> Option<FileUpdate> {
        let needs_rewrite = |kind| !JOURNALED.contains(&kind) && self.version_of(kind) > written;
        if self.line_count() <= FEW_RECORDS
            || journal.is_some_and(|head| head.lines > whole.lines)
            || RecordKind::ALL.into_iter().any(needs_rewrite)
        {
            return None;
        }
        let changes = self.kinds.iter().flat_map(|kind| kind.lines_since(written));
        let changes = changes.map(Command::Record);
        Some(match journal {
            Some(head) => head.append(whole.digest, changes),
            None => FileUpdate::Replace(Records::JOURNAL.new_file(whole.digest, changes)),
        })
    }
}
