//! The home records in bytes, for the file beside `state_path`. It is an [appended file](crate::appended_file) of HOME
//! lines, whose digest is that of the records.

use homing_wire::home::GROUPS;
use homing_wire::ring::Command;

use super::HomeRecords;
use crate::appended_file::{FileFormat, FileHead, FileUpdate, read_lines};
use crate::records::RecordFileError;

/// A file is rewritten when it has this many lines more than twice its names.
const SPARE_LINES: u64 = 1024;

impl HomeRecords {
    /// The format of the file.
    pub const FORMAT: FileFormat = FileFormat("HOMING-HOMES\t1");

    /// The content of a new file.
    pub fn to_file(&self) -> Vec<u8> {
        let lines = (0..GROUPS).flat_map(|group| self.lines(group, None));
        HomeRecords::FORMAT.new_file(self.digest, lines.map(Command::Home))
    }

    /// The records of a file. They count as saved.
    ///
    /// # Errors
    /// See [`RecordFileError`].
    pub fn from_file(bytes: &[u8]) -> Result<HomeRecords, RecordFileError> {
        let head = HomeRecords::FORMAT.parse_head(bytes)?;
        let mut records = HomeRecords::default();
        for command in read_lines(head.lines_of(bytes)?) {
            match command {
                Some(Command::Home(line)) if records.is_news(&line) => {
                    records.apply(&line);
                }
                Some(Command::Home(_)) => {}
                _ => return Err(RecordFileError::Damaged),
            }
        }
        records.loaded_digest = records.digest;
        match records.digest == head.digest {
            true => Ok(records),
            false => Err(RecordFileError::Damaged),
        }
    }

    /// What makes a file equal to these records. `None`: it is.
    ///
    /// `found`: the head of the file; `None`: it is missing or damaged. `written`: the records that this process has
    /// written last. A file that somebody else has put there is replaced.
    pub fn file_update(
        &self,
        found: Option<FileHead>,
        written: Option<&HomeRecords>,
    ) -> Option<FileUpdate> {
        if found.map_or(0, |head| head.digest) == self.digest {
            return None;
        }
        let (version, digest) =
            written.map_or((0, self.loaded_digest), |old| (old.version, old.digest));
        let may_grow = |head: &FileHead| {
            head.digest == digest
                && head.lines < 2 * self.names as u64 + SPARE_LINES
                && self.lists_changes_since(version)
        };
        let Some(head) = found.filter(may_grow) else {
            return Some(FileUpdate::Replace(self.to_file()));
        };
        let changes = self.unsaved.iter();
        let changes = changes.filter(|change| change.version > version);
        let changes =
            changes.filter_map(|change| Some(self.line(&change.name, self.entry(&change.name)?)));
        Some(head.append(self.digest, changes.map(Command::Home)))
    }
}
