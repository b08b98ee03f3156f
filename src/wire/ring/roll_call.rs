//! `ROLL`: a line that goes round the ring and collects who is in it (docs/protocol/ring-extensions.md, roll calls).

use std::net::IpAddr;
use std::num::NonZeroU32;

use super::fields::{Fields, u32_of, u64_of};
use super::{Hash, MemberId, ProcessToken, RingError};
use crate::ip_text::ip_text;
use crate::line::push_number;

/// Most proxies that a roll call lists. With [`MAX_ROLL_USERS`] the longest line still fits.
pub const MAX_ROLL_PROXIES: usize = 48;
/// Most users that a roll call lists.
pub const MAX_ROLL_USERS: usize = 24;
/// The largest number of [`Remark::Idle`], which is written as one letter.
pub const MAX_IDLE_SECONDS: u8 = 25;

/// A proxy in a roll call: the CRC-32 of its address and port. Addresses would not fit into the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(pub u32);

impl MemberId {
    /// The bytes whose CRC-32 is the [`Fingerprint`]: the address, then the port, both in network order.
    pub fn octets(self) -> Vec<u8> {
        let mut octets = match self.wire_form().ip() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        octets.extend(self.wire_form().port().to_be_bytes());
        octets
    }
}

/// What a roll call knows of one proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attendance {
    /// The proxy has passed the line on, and is ending no sessions.
    Present,
    /// The proxy has passed the line on, and is still ending sessions.
    Busy,
    /// The proxy has not seen the line, and may still hold a lease.
    Leased,
    /// The proxy is Dovecot's director, which knows no roll calls. The line has gone round it.
    Dovecot,
}

/// What a roll call adds to a proxy's [`Attendance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remark {
    /// A present proxy has started, or lost its lease, a moment ago. Its kernel may still retransmit.
    New,
    /// A present proxy is no longer new, but does not know what the process before it has granted.
    Restarted,
    /// A present proxy runs without `director_fencing`.
    Unfenced,
    /// An absent proxy has got a lease while it was ending sessions, so these may go on.
    Ending,
    /// An absent proxy is listed only by proxies that have restarted, in case they granted it a lease.
    Presumed,
    /// An absent proxy has got no lease for this many seconds, up to [`MAX_IDLE_SECONDS`].
    Idle(u8),
}

/// One proxy in a roll call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RollEntry {
    /// Which proxy it is.
    pub proxy: Fingerprint,
    /// Whether the line has passed the proxy.
    pub attendance: Attendance,
    /// What the roll call adds to that, if it has [`RollFlags::has_remarks`].
    pub remark: Option<Remark>,
}

/// What any proxy on the way may set. Only `has_remarks` is ever cleared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RollFlags {
    /// The next proxy does not know the line, or the line is full. It goes back from left to left.
    pub cut_short: bool,
    /// A proxy has other backends than the caller.
    pub backends_differ: bool,
    /// Sessions are being ended whose users are not listed.
    pub ending_others: bool,
    /// A proxy holds a lease, so its users and backends are up to date.
    pub has_holder: bool,
    /// A proxy places new users by these backends.
    pub places_users: bool,
    /// A proxy runs without `director_fencing`.
    pub unfenced: bool,
    /// The lease of a proxy has just expired, and its kernel may still retransmit to backends.
    pub just_fenced: bool,
    /// The caller's proxy refuses mail clients after `homing leave`. Only the caller sets this.
    pub caller_has_left: bool,
    /// A proxy waits for the old sessions of a tag that changes between its primaries and its standby.
    pub switching: bool,
    /// The caller asks for a lease, so each proxy adds its remarks.
    pub has_remarks: bool,
    /// Sessions that the line does not list may outlast all leases that it lists.
    pub has_lasting_sessions: bool,
    /// The caller may be ending sessions when it gets this lease. Only the caller sets this.
    pub caller_is_ending: bool,
    /// The line goes from left to left, and asks only for the extension of a lease. Only the caller sets this.
    pub is_reverse: bool,
    /// A proxy that lists only itself and the caller counts the caller as leased for ever, and may be a half itself.
    pub has_partner: bool,
}

/// A `ROLL` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RollCall {
    /// The proxy that has sent it, and reads the result.
    pub caller: MemberId,
    /// The number of the caller's roll call.
    pub number: u32,
    /// The caller's hosts hash.
    pub hosts_hash: u32,
    /// What the proxies so far have set.
    pub flags: RollFlags,
    /// The proxies' entries, at most [`MAX_ROLL_PROXIES`].
    pub proxies: Vec<RollEntry>,
    /// Users whose sessions a proxy is still ending; at most [`MAX_ROLL_USERS`].
    pub ending: Vec<Hash>,
    /// The line goes leftwards round Dovecot's director, for at most this many more hops.
    pub detour: Option<u8>,
    /// In a ring of names: the caller's process.
    pub process: Option<ProcessToken>,
    /// In a ring of names, if the caller asks for a lease: the version of its voters, or 0 if it knows none.
    pub voters: Option<u64>,
}

impl Remark {
    fn letter(self) -> u8 {
        match self {
            Remark::New => b'N',
            Remark::Restarted => b'R',
            Remark::Unfenced => b'U',
            Remark::Presumed => b'P',
            Remark::Ending => b'E',
            Remark::Idle(seconds) => b'a' + seconds.min(MAX_IDLE_SECONDS),
        }
    }

    fn of(letter: u8) -> Option<Remark> {
        match letter {
            b'N' => Some(Remark::New),
            b'R' => Some(Remark::Restarted),
            b'U' => Some(Remark::Unfenced),
            b'P' => Some(Remark::Presumed),
            b'E' => Some(Remark::Ending),
            b'a'..=b'z' => Some(Remark::Idle(letter - b'a')),
            _ => None,
        }
    }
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
            self.has_remarks,
            self.has_lasting_sessions,
            self.caller_is_ending,
            self.is_reverse,
            self.has_partner,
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
            has_remarks: bit(9),
            has_lasting_sessions: bit(10),
            caller_is_ending: bit(11),
            is_reverse: bit(12),
            has_partner: bit(13),
        }
    }
}

impl RollCall {
    pub(super) fn read(fields: Fields<'_>) -> Result<RollCall, RingError> {
        let mut fields = fields.at_least(5)?;
        let mut call = RollCall {
            caller: fields.proxy()?,
            number: fields.u32("number")?,
            hosts_hash: fields.u32("hosts hash")?,
            flags: RollFlags::of(fields.u32("flags")?),
            proxies: Vec::new(),
            ending: Vec::new(),
            detour: None,
            process: None,
            voters: None,
        };
        while let Some(field) = fields.optional() {
            call.add(&field)
                .ok_or_else(|| fields.bad("entry", &field))?;
        }
        Ok(call)
    }

    /// `None`: the field is no entry, or one too many.
    fn add(&mut self, field: &[u8]) -> Option<()> {
        let (letter, rest) = field.split_first()?;
        if *letter == b'v' {
            self.voters = Some(u64_of(rest)?);
            return Some(());
        }
        let remark = rest.last().copied().and_then(Remark::of);
        let number = u32_of(&rest[..rest.len() - usize::from(remark.is_some())])?;
        let attendance = match letter {
            b'p' => Attendance::Present,
            b'b' => Attendance::Busy,
            b'l' => Attendance::Leased,
            b'o' => Attendance::Dovecot,
            b'h' if remark.is_none() => {
                self.detour = Some(u8::try_from(number).ok()?);
                return Some(());
            }
            b't' if remark.is_none() => {
                self.process = Some(ProcessToken(NonZeroU32::new(number)?));
                return Some(());
            }
            b'u' if remark.is_none() => {
                self.ending.push(Hash::new(number)?);
                return (self.ending.len() <= MAX_ROLL_USERS).then_some(());
            }
            _ => return None,
        };
        self.proxies.push(RollEntry {
            proxy: Fingerprint(number),
            attendance,
            remark,
        });
        (self.proxies.len() <= MAX_ROLL_PROXIES).then_some(())
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"ROLL\t");
        out.extend_from_slice(ip_text(self.caller.wire_form().ip()).as_bytes());
        push_field(b"\t", self.caller.wire_form().port().into(), out);
        push_field(b"\t", self.number.into(), out);
        push_field(b"\t", self.hosts_hash.into(), out);
        push_field(b"\t", self.flags.bits(), out);
        for entry in &self.proxies {
            let prefix = match entry.attendance {
                Attendance::Present => b"\tp",
                Attendance::Busy => b"\tb",
                Attendance::Leased => b"\tl",
                Attendance::Dovecot => b"\to",
            };
            push_field(prefix, entry.proxy.0.into(), out);
            out.extend(entry.remark.map(Remark::letter));
        }
        for user in &self.ending {
            push_field(b"\tu", user.get().into(), out);
        }
        if let Some(hops) = self.detour {
            push_field(b"\th", hops.into(), out);
        }
        if let Some(token) = self.process {
            push_field(b"\tt", token.0.get().into(), out);
        }
        if let Some(version) = self.voters {
            push_field(b"\tv", version, out);
        }
    }
}

fn push_field(prefix: &[u8], number: u64, out: &mut Vec<u8>) {
    out.extend_from_slice(prefix);
    push_number(number, out);
}
