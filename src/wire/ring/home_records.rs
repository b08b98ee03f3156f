//! `HOME` and `HOME-SUMS` (docs/protocol/ring-extensions.md, home records).

use super::fields::Fields;
use super::query::push_text;
use super::{MAX_RECORD_KEY, RingError};
use crate::home::GROUPS;
use crate::line::push_field;

/// Most bytes of a recorded tag. With the longest name, and every byte escaped, the line still fits.
pub const MAX_HOME_TAG: usize = 128;
/// Most sums of one line.
pub const SUMS_PER_LINE: usize = 41;

/// Bits of a `HOME` line's flags.
const HAS_TAG: u32 = 1;
const IS_CHANGE: u32 = 2;

/// A `HOME` line: the state of one user's home record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HomeLine {
    /// The user's name, at most [`MAX_RECORD_KEY`] bytes. Empty: the record that marks the set as initialised.
    pub name: Vec<u8>,
    /// Last writer wins: of two lines about a name the one with the higher stamp is the later one.
    pub stamp: u64,
    /// The home tag, at most [`MAX_HOME_TAG`] bytes. `None`: the record is removed.
    pub tag: Option<Vec<u8>>,
    /// An operator has just made this change, so it is forwarded. Lines that answer [`HomeSums`] are not.
    pub is_change: bool,
}

/// What a `HOME-SUMS` line describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SumsOf {
    /// The sender's home records. It asks for the groups that differ.
    Records,
    /// The sender's map file.
    Map,
}

/// A `HOME-SUMS` line: a checksum for each of some consecutive groups of names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HomeSums {
    /// What was summed.
    pub subject: SumsOf,
    /// The group of the first sum.
    pub first: usize,
    /// The checksums: at most [`SUMS_PER_LINE`], and none beyond [`GROUPS`].
    pub sums: Vec<u64>,
}

impl HomeLine {
    pub(super) fn read(fields: Fields<'_>) -> Result<HomeLine, RingError> {
        let mut fields = fields.at_least(4)?;
        let flags = fields.u32("flags")?;
        let stamp = fields.u64("stamp")?;
        let name = fields.string().into_owned();
        let tag = fields.string().into_owned();
        if name.len() > MAX_RECORD_KEY || tag.len() > MAX_HOME_TAG {
            return Err(fields.bad("name", b"(too long)"));
        }
        Ok(HomeLine {
            name,
            stamp,
            tag: (flags & HAS_TAG != 0).then_some(tag),
            is_change: flags & IS_CHANGE != 0,
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        let flags =
            (u32::from(self.tag.is_some()) * HAS_TAG) | (u32::from(self.is_change) * IS_CHANGE);
        out.extend_from_slice(b"HOME");
        push_field(flags, out);
        push_field(self.stamp, out);
        push_text(&self.name, out);
        push_text(self.tag.as_deref().unwrap_or_default(), out);
    }
}

impl HomeSums {
    /// The lines for the sums of all groups.
    pub fn lines(subject: SumsOf, sums: &[u64]) -> impl Iterator<Item = HomeSums> {
        let chunks = sums.chunks(SUMS_PER_LINE).enumerate();
        chunks.map(move |(number, chunk)| HomeSums {
            subject,
            first: number * SUMS_PER_LINE,
            sums: chunk.to_vec(),
        })
    }

    /// Each group of the line, with its sum.
    pub fn by_group(&self) -> impl Iterator<Item = (usize, u64)> {
        (self.first..).zip(self.sums.iter().copied())
    }

    pub(super) fn read(fields: Fields<'_>) -> Result<HomeSums, RingError> {
        let mut fields = fields.at_least(3)?;
        let subject = match fields.u32("subject")? {
            0 => SumsOf::Records,
            1 => SumsOf::Map,
            other => return Err(fields.bad("subject", other.to_string().as_bytes())),
        };
        let first = fields.u32("first")? as usize;
        let mut sums = Vec::new();
        while !fields.is_over() {
            sums.push(fields.u64("sum")?);
        }
        if sums.len() > SUMS_PER_LINE || first + sums.len() > GROUPS {
            return Err(fields.bad("sum", b"(too many)"));
        }
        Ok(HomeSums {
            subject,
            first,
            sums,
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"HOME-SUMS");
        push_field(u64::from(self.subject == SumsOf::Map), out);
        push_field(self.first as u64, out);
        for sum in &self.sums {
            push_field(*sum, out);
        }
    }
}
