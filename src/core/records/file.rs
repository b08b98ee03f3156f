//! The records in bytes, for the file beside `state_path`.
//!
//! ```text
//! HOMING-RECORDS 1
//! RECORD …             any number, as on the ring
//! END <CRC-32 of all bytes before this line>
//! ```

use thiserror::Error;

use super::Records;
use homing_wire::ring::{Command, Context, HOMING, Line, MINOR, Role, Stage, Versions, parse};

const HEAD: &[u8] = b"HOMING-RECORDS\t1\n";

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
    /// The content of the file.
    pub fn to_file(&self) -> Vec<u8> {
        let versions = Versions {
            peer: MINOR,
            ring: MINOR,
            homing: HOMING,
        };
        let mut out = HEAD.to_vec();
        for line in self.lines() {
            let written = Command::Record(line).write(versions, &mut out);
            debug_assert!(written.is_ok(), "keys and texts are bounded");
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
        let context = Context {
            stage: Stage::Established,
            role: Role::Acceptor,
            peer_minor: MINOR,
        };
        let mut records = Records::default();
        for line in before[HEAD.len()..].split_inclusive(|it| *it == b'\n') {
            match parse(&line[..line.len() - 1], context) {
                Ok(Line::Command(Command::Record(line))) => records.take(&line),
                _ => return Err(RecordFileError::Damaged),
            }
        }
        records.set_saved(records.version());
        Ok(records)
    }
}
