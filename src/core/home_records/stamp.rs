//! The stamp file, by which a proxy tells its own file of home records from a restored one.
//!
//! ```text
//! HOMING-HOMES-STAMP 1 <highest stamp of the records> <when this file was created, in nanoseconds>
//! ```
//!
//! It is written after the records. A backup of the records alone is then older than the stamp, or has no stamp file
//! beside it. A copy of the stamp file has another time of creation, unless it is written over the original.

use super::{HomeRecords, MARK, group_of};

const MAGIC: &str = "HOMING-HOMES-STAMP\t1";

/// The content of a stamp file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StampFile {
    highest_stamp: u64,
    /// When the file was created, in nanoseconds since 1970. 0: its file system does not tell.
    pub created: u64,
}

impl StampFile {
    /// The stamp file for records that are on disk.
    pub fn of(records: &HomeRecords, created: u64) -> StampFile {
        StampFile {
            highest_stamp: records.highest_stamp,
            created,
        }
    }

    /// Parses a stamp file. `None`: the file is damaged.
    pub fn parse(bytes: &[u8]) -> Option<StampFile> {
        let fields = str::from_utf8(bytes).ok()?.strip_prefix(MAGIC)?;
        let mut fields = fields.lines().next()?.strip_prefix('\t')?.split('\t');
        let mut number = || u64::from_str_radix(fields.next()?, 16).ok();
        Some(StampFile {
            highest_stamp: number()?,
            created: number()?,
        })
    }

    /// The file's bytes. They always have the same length, so the file can be rewritten in place.
    pub fn to_bytes(self) -> Vec<u8> {
        let StampFile {
            highest_stamp,
            created,
        } = self;
        format!("{MAGIC}\t{highest_stamp:016x}\t{created:016x}\n").into_bytes()
    }

    /// Whether `records` are the last ones that were written beside this file, which the system says was `created` then.
    pub fn vouches_for(self, records: &HomeRecords, created: u64) -> bool {
        let is_original = self.created == created || self.created == 0 || created == 0;
        is_original && self.highest_stamp <= records.highest_stamp
    }
}

impl HomeRecords {
    /// Takes the records of a file for those of a backup. They are not initialised until another proxy or an operator
    /// says so.
    pub fn treat_as_restored(&mut self) {
        if !self.is_initialised() {
            return;
        }
        let group = std::mem::take(&mut self.groups[group_of(MARK)]);
        self.digest = self.digest.wrapping_sub(group.sum);
        self.names -= 1;
        // No change can be appended to the file, which still has the mark.
        self.loaded_digest = self.digest;
    }
}
