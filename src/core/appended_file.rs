//! A file of ring lines to which changes are appended, so that a change costs the same however large the file is.
//!
//! ```text
//! <magic> <bytes of the lines> <their number> <their CRC-32> <digest>
//! …                any number of lines, as on the ring
//! ```
//!
//! The numbers have 16 hexadecimal digits each. A change is appended, and counts when the head has been rewritten in
//! place. So a power cut loses only changes that were not confirmed, and a file that was cut off is noticed. A copy
//! that is made meanwhile is whole, since its head is read first.

use homing_wire::ring::{Command, Context, Line, MINOR, RingLevel, Role, Stage, Versions, parse};

use crate::records::RecordFileError;

/// One kind of such a file, by the words with which it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileFormat(pub(crate) &'static str);

/// The first line of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileHead {
    format: FileFormat,
    length: u64,
    pub(crate) lines: u64,
    crc: u32,
    /// Names the content, in a way that the format defines.
    pub(crate) digest: u64,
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

impl FileFormat {
    /// The bytes of the head.
    pub const fn head_size(self) -> usize {
        self.0.len() + 4 * 17 + 1
    }

    /// The head at the start of `bytes`.
    ///
    /// # Errors
    /// See [`RecordFileError`].
    pub fn parse_head(self, bytes: &[u8]) -> Result<FileHead, RecordFileError> {
        if !bytes.starts_with(self.0.as_bytes()) {
            return Err(RecordFileError::Foreign);
        }
        let read = || {
            let text = str::from_utf8(bytes.get(self.0.len()..self.head_size())?).ok()?;
            let mut fields = text.strip_prefix('\t')?.strip_suffix('\n')?.split('\t');
            let mut number = || u64::from_str_radix(fields.next()?, 16).ok();
            Some(FileHead {
                format: self,
                length: number()?,
                lines: number()?,
                crc: number()?.try_into().ok()?,
                digest: number()?,
            })
        };
        read().ok_or(RecordFileError::Damaged)
    }

    /// The content of a new file with these lines.
    pub(crate) fn new_file<'c>(
        self,
        digest: u64,
        commands: impl Iterator<Item = Command<'c>>,
    ) -> Vec<u8> {
        let mut head = FileHead {
            format: self,
            length: 0,
            lines: 0,
            crc: 0,
            digest,
        };
        let mut out = vec![0; self.head_size()];
        head.add(commands, &mut out);
        out[..self.head_size()].copy_from_slice(&head.to_bytes());
        out
    }
}

impl FileHead {
    /// The size of a file with this head, without a tail that does not count.
    pub fn file_size(self) -> u64 {
        self.length.saturating_add(self.format.head_size() as u64)
    }

    /// The lines of the file that has this head.
    ///
    /// # Errors
    /// The lines are cut off, or do not match the checksum.
    pub fn lines_of(self, file: &[u8]) -> Result<&[u8], RecordFileError> {
        let end = usize::try_from(self.file_size()).map_err(|_| RecordFileError::Damaged)?;
        file.get(self.format.head_size()..end)
            .filter(|lines| crc32fast::hash(lines) == self.crc)
            .ok_or(RecordFileError::Damaged)
    }

    /// What adds these lines to the file that has this head, and gives it this digest.
    pub(crate) fn append<'c>(
        mut self,
        digest: u64,
        commands: impl Iterator<Item = Command<'c>>,
    ) -> FileUpdate {
        let (offset, mut lines) = (self.file_size(), Vec::new());
        self.add(commands, &mut lines);
        self.digest = digest;
        FileUpdate::Append {
            offset,
            lines,
            head: self.to_bytes(),
        }
    }

    fn to_bytes(self) -> Vec<u8> {
        let FileHead {
            format: FileFormat(magic),
            length,
            lines,
            crc,
            digest,
        } = self;
        format!("{magic}\t{length:016x}\t{lines:016x}\t{crc:016x}\t{digest:016x}\n").into_bytes()
    }

    /// Appends the lines to `out`, and counts them.
    fn add<'c>(&mut self, commands: impl Iterator<Item = Command<'c>>, out: &mut Vec<u8>) {
        let start = out.len();
        for command in commands {
            write_line(&command, out);
            self.lines += 1;
        }
        let mut crc = crc32fast::Hasher::new_with_initial(self.crc);
        crc.update(&out[start..]);
        self.crc = crc.finalize();
        self.length += (out.len() - start) as u64;
    }
}

impl FileUpdate {
    /// Applies the update to a file in memory.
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

/// Appends the line of a record, as this release sends it on the ring.
pub(crate) fn write_line(command: &Command<'_>, out: &mut Vec<u8>) {
    let versions = Versions {
        peer: MINOR,
        ring: MINOR,
        level: RingLevel::OWN,
    };
    let written = command.write(versions, out);
    debug_assert!(written.is_ok(), "the fields of records are bounded");
}

/// The commands of whole lines. `None` stands for a line that is no command.
pub(crate) fn read_lines(lines: &[u8]) -> impl Iterator<Item = Option<Command<'_>>> {
    let context = Context {
        stage: Stage::Established,
        role: Role::Acceptor,
        peer_minor: MINOR,
    };
    let lines = lines.split_inclusive(|byte| *byte == b'\n');
    lines.map(move |line| match parse(&line[..line.len() - 1], context) {
        Ok(Line::Command(command)) => Some(command),
        _ => None,
    })
}
