//! `ROLL`: a line that goes round the ring and collects who is in it (docs/protocol/ring.md, roll calls).

use std::net::IpAddr;

use super::fields::{Fields, u32_of};
use super::{DirectorId, Hash, RingError};
use crate::ip_text::ip_text;
use crate::line::push_number;

/// Most directors that a roll call lists. With [`MAX_ROLL_USERS`] the longest line still fits.
pub const MAX_ROLL_DIRECTORS: usize = 48;
/// Most users that a roll call lists.
pub const MAX_ROLL_USERS: usize = 24;

/// A director in a roll call: the CRC-32 of its address and port. Addresses would not fit into the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(pub u32);

impl DirectorId {
    /// The bytes whose CRC-32 is the [`Fingerprint`]: the address, then the port, both in network order.
    pub fn octets(self) -> Vec<u8> {
        let mut octets = match self.ip {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        octets.extend(self.port.to_be_bytes());
        octets
    }
}

/// What a roll call knows of one director.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attendance {
    /// It has passed the line on, and is ending no sessions.
    Present,
    /// It has passed the line on, and is still ending sessions.
    Busy,
    /// It has not seen the line, and may still hold a lease.
    Leased,
}

/// What any director on the way may set, and none clears.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RollFlags {
    /// The next director does not know the line, or the line is full. It goes back from left to left.
    pub cut_short: bool,
    /// A director has other backends than the caller.
    pub backends_differ: bool,
    /// Sessions are being ended whose users are not listed.
    pub ending_others: bool,
    /// A director holds a lease, so its users and backends are up to date.
    pub has_holder: bool,
    /// A director places new users by these backends.
    pub places_users: bool,
    /// A director runs without `director_fencing`.
    pub unfenced: bool,
    /// The lease of a director has just expired, and its kernel may still retransmit to backends.
    pub just_fenced: bool,
    /// The caller's proxy refuses mail clients after `homing leave`. Only the caller sets this.
    pub caller_has_left: bool,
    /// A director waits for the old sessions of a tag that changes between its primaries and its standby.
    pub switching: bool,
}

/// A `ROLL` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RollCall {
    /// The director that has sent it, and reads the result.
    pub caller: DirectorId,
    /// Which of its roll calls it is.
    pub number: u32,
    /// The caller's hosts hash.
    pub hosts_hash: u32,
    /// What the directors so far have set.
    pub flags: RollFlags,
    /// At most [`MAX_ROLL_DIRECTORS`].
    pub directors: Vec<(Fingerprint, Attendance)>,
    /// Users whose sessions a director is still ending; at most [`MAX_ROLL_USERS`].
    pub ending: Vec<Hash>,
}

impl RollFlags {
    fn bits(self) -> u64 {
        let flags = [
            self.cut_short,
            self.backends_differ,
            self.ending_others,
            self.has_holder,
            self.places_users,
            self.unfenced,
            self.just_fenced,
            self.caller_has_left,
            self.switching,
        ];
        flags
            .iter()
            .rev()
            .fold(0, |bits, &flag| bits << 1 | u64::from(flag))
    }

    fn of(bits: u32) -> RollFlags {
        let bit = |at: u32| bits >> at & 1 == 1;
        RollFlags {
            cut_short: bit(0),
            backends_differ: bit(1),
            ending_others: bit(2),
            has_holder: bit(3),
            places_users: bit(4),
            unfenced: bit(5),
            just_fenced: bit(6),
            caller_has_left: bit(7),
            switching: bit(8),
        }
    }
}

impl RollCall {
    pub(super) fn read(fields: Fields<'_>) -> Result<RollCall, RingError> {
        let mut fields = fields.at_least(5)?;
        let mut call = RollCall {
            caller: fields.director()?,
            number: fields.u32("number")?,
            hosts_hash: fields.u32("hosts hash")?,
            flags: RollFlags::of(fields.u32("flags")?),
            directors: Vec::new(),
            ending: Vec::new(),
        };
        while let Some(field) = fields.optional() {
            call.add(&field)
                .ok_or_else(|| fields.bad("entry", &field))?;
        }
        Ok(call)
    }

    /// `None`: the field is no entry, or one too many.
    fn add(&mut self, field: &[u8]) -> Option<()> {
        let (letter, number) = field.split_first()?;
        let number = u32_of(number)?;
        let attendance = match letter {
            b'p' => Attendance::Present,
            b'b' => Attendance::Busy,
            b'l' => Attendance::Leased,
            b'u' => {
                self.ending.push(Hash::new(number)?);
                return (self.ending.len() <= MAX_ROLL_USERS).then_some(());
            }
            _ => return None,
        };
        self.directors.push((Fingerprint(number), attendance));
        (self.directors.len() <= MAX_ROLL_DIRECTORS).then_some(())
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"ROLL\t");
        out.extend_from_slice(ip_text(self.caller.ip).as_bytes());
        let mut field = |prefix: &[u8], number: u64| {
            out.extend_from_slice(prefix);
            push_number(number, out);
        };
        field(b"\t", self.caller.port.into());
        field(b"\t", self.number.into());
        field(b"\t", self.hosts_hash.into());
        field(b"\t", self.flags.bits());
        for (director, attendance) in &self.directors {
            let prefix = match attendance {
                Attendance::Present => b"\tp",
                Attendance::Busy => b"\tb",
                Attendance::Leased => b"\tl",
            };
            field(prefix, director.0.into());
        }
        for user in &self.ending {
            field(b"\tu", user.get().into());
        }
    }
}
