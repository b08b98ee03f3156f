//! The home records in bytes, for the file beside `state_path`.
//!
//! ```text
//! HOMING-HOMES 1 <bytes of the lines> <their number> <their CRC-32> <digest of the records>
//! HOME …           any number, as on the ring
//! ```
//!
//! The numbers have 16 hexadecimal digits each. A change is appended, and counts when the head has been rewritten in
//! place. So a power cut loses only changes that were not confirmed, and a file that was cut off is noticed. A copy
//! that is made meanwhile is whole, since its head is read first.

use homing_wire::home::GROUPS;
use homing_wire::ring::{
    Command, Context, HOMING, HomeLine, Line, MINOR, Role, Stage, Versions, parse,
};

use super::HomeRecords;
use crate::records::RecordFileError;

const MAGIC: &str = "HOMING-HOMES\t1";
/// A file is rewritten when it has this many lines more than twice its names.
const SPARE_LINES: u64 = 1024;

/// The first line of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileHead {
    length: u64,
    lines: u64,
    crc: u32,
    digest: u64,
}

/// What brings a file up to date.
#[derive(Debug, PartialEq, Eq)]
pub enum FileUpdate {
    /// Write `lines` at `offset`. When they are on disk, write `head` at the start.
    Append {
        /// The end of the present lines.
        offset: u64,
        /// The changes.
        lines: Vec<u8>,
        /// The new first line.
        head: Vec<u8>,
    },
    /// Replace the file with these bytes.
    Replace(Vec<u8>),
}

impl FileHead {
    /// Its bytes in a file.
    pub const SIZE: usize = MAGIC.len() + 4 * 17 + 1;

    /// The head at the start of `bytes`.
    ///
    /// # Errors
    /// See [`RecordFileError`].
    pub fn parse(bytes: &[u8]) -> Result<FileHead, RecordFileError> {
        if !bytes.starts_with(MAGIC.as_bytes()) {
            return Err(RecordFileError::Foreign);
        }
        let read = || {
            let text = str::from_utf8(bytes.get(MAGIC.len()..FileHead::SIZE)?).ok()?;
            let mut fields = text.strip_prefix('\t')?.strip_suffix('\n')?.split('\t');
            let mut number = || u64::from_str_radix(fields.next()?, 16).ok();
            Some(FileHead {
                length: number()?,
                lines: number()?,
                crc: number()?.try_into().ok()?,
                digest: number()?,
            })
        };
        read().ok_or(RecordFileError::Damaged)
    }

    /// The size of a file with this head, without a tail that does not count.
    pub fn file_size(self) -> u64 {
        self.length.saturating_add(FileHead::SIZE as u64)
    }

    /// The lines of the file that has this head.
    ///
    /// # Errors
    /// They are cut off, or do not match the checksum.
    pub fn lines_of(self, file: &[u8]) -> Result<&[u8], RecordFileError> {
        let end = usize::try_from(self.file_size()).map_err(|_| RecordFileError::Damaged)?;
        file.get(FileHead::SIZE..end)
            .filter(|lines| crc32fast::hash(lines) == self.crc)
            .ok_or(RecordFileError::Damaged)
    }

    fn to_bytes(self) -> Vec<u8> {
        let FileHead {
            length,
            lines,
            crc,
            digest,
        } = self;
        format!("{MAGIC}\t{length:016x}\t{lines:016x}\t{crc:016x}\t{digest:016x}\n").into_bytes()
    }

    /// Appends the lines to `out`, and counts them.
    fn add(&mut self, lines: impl Iterator<Item = HomeLine>, out: &mut Vec<u8>) {
        let versions = Versions {
            peer: MINOR,
            ring: MINOR,
            homing: HOMING,
        };
        let start = out.len();
        for line in lines {
            let written = Command::Home(line).write(versions, out);
            debug_assert!(written.is_ok(), "names and tags are bounded");
            self.lines += 1;
        }
        let mut crc = crc32fast::Hasher::new_with_initial(self.crc);
        crc.update(&out[start..]);
        self.crc = crc.finalize();
        self.length += (out.len() - start) as u64;
    }
}

impl HomeRecords {
    /// The content of a new file.
    pub fn to_file(&self) -> Vec<u8> {
        let mut head = FileHead {
            digest: self.digest,
            ..FileHead::default()
        };
        let mut out = vec![0; FileHead::SIZE];
        head.add(
            (0..GROUPS).flat_map(|group| self.lines(group, None)),
            &mut out,
        );
        out[..FileHead::SIZE].copy_from_slice(&head.to_bytes());
        out
    }

    /// The records of a file. They count as saved.
    ///
    /// # Errors
    /// See [`RecordFileError`].
    pub fn from_file(bytes: &[u8]) -> Result<HomeRecords, RecordFileError> {
        let head = FileHead::parse(bytes)?;
        let lines = head.lines_of(bytes)?;
        let context = Context {
            stage: Stage::Established,
            role: Role::Acceptor,
            peer_minor: MINOR,
        };
        let mut records = HomeRecords::default();
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            match parse(&line[..line.len() - 1], context) {
                Ok(Line::Command(Command::Home(line))) if records.is_news(&line) => {
                    records.apply(&line);
                }
                Ok(Line::Command(Command::Home(_))) => {}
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
        if found.unwrap_or_default().digest == self.digest {
            return None;
        }
        let (version, digest) =
            written.map_or((0, self.loaded_digest), |old| (old.version, old.digest));
        let may_grow = |head: &FileHead| {
            head.digest == digest
                && head.lines < 2 * self.names as u64 + SPARE_LINES
                && self.lists_changes_since(version)
        };
        let Some(mut head) = found.filter(may_grow) else {
            return Some(FileUpdate::Replace(self.to_file()));
        };
        let offset = head.file_size();
        let changes = self.unsaved.iter();
        let changes = changes.filter(|change| change.version > version);
        let changes =
            changes.filter_map(|change| Some(self.line(&change.name, self.entry(&change.name)?)));
        let mut lines = Vec::new();
        head.add(changes, &mut lines);
        head.digest = self.digest;
        Some(FileUpdate::Append {
            offset,
            lines,
            head: head.to_bytes(),
        })
    }
}

impl FileUpdate {
    /// Applies it to a file in memory.
    pub fn apply_to(self, file: &mut Vec<u8>) {
        match self {
            FileUpdate::Replace(bytes) => *file = bytes,
            FileUpdate::Append {
                offset,
                lines,
                head,
            } => {
                file.truncate(offset as usize);
                file.extend_from_slice(&lines);
                file[..head.len()].copy_from_slice(&head);
            }
        }
    }
}
