//! `PROCESS`, `VOTERS` and `BALLOT`: which process votes under which name, and how that changes
//! (docs/protocol/ring-extensions.md, voters). Only rings of names have these lines.

use std::net::IpAddr;
use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use super::fields::Fields;
use super::{MemberId, RingError};
use crate::dns_name::id_of_hash;
use crate::line::push_field;

/// Most voters of a ring. The longest [`Ballot`] with this many still fits into a line.
pub const MAX_VOTERS: usize = 24;

/// Hexadecimal digits of a seat: the lower half of the id, the port, the holder and the wait.
const SEAT_DIGITS: usize = 16 + 4 + 8 + 2;

/// A random number that tells two processes of one name apart. A process takes over the token of the one before it only
/// if that one has certainly ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProcessToken(pub NonZeroU32);

/// One vote of a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// The named proxy that the seat belongs to.
    #[serde(with = "stored_member")]
    pub member: MemberId,
    /// The only process that may cast it. `None`: no process has claimed it yet.
    pub holder: Option<ProcessToken>,
    /// For this many more seconds an earlier holder may write to backends.
    pub wait: u8,
}

/// A `VOTERS` line: the list by which a majority is counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters {
    /// Higher with each change, and never 0.
    pub version: u64,
    /// For this many more seconds no proxy is added or removed.
    pub pause: u8,
    /// The seats in the order of their members, [`MAX_VOTERS`] at most.
    pub seats: Vec<Seat>,
}

/// Orders the attempts to change one version of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BallotNumber {
    /// Above all rounds that the proposer knows.
    pub round: u32,
    /// The process that makes the attempt, and reads the result.
    pub proposer: ProcessToken,
}

/// The next version of the voters, as one attempt proposes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The attempt.
    pub number: BallotNumber,
    /// What it proposes.
    pub voters: Voters,
}

/// The two phases of Paxos.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BallotPhase {
    /// Signers promise to accept no lower number. The line collects the latest proposal that a proxy has accepted.
    Prepare(Option<Proposal>),
    /// Signers have accepted these voters.
    Accept(Voters),
}

/// A `BALLOT` line. It goes from right to right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ballot {
    /// The version of the voters that it changes; 0: the ring has none yet.
    pub base: u64,
    /// A digest of the list by which `signers` and `holders` are counted.
    pub list: u32,
    /// The attempt.
    pub number: BallotNumber,
    /// Proxies that the line has passed.
    pub hops: u8,
    /// The round of a later attempt that a proxy knows of; 0: there is none.
    pub outbid_by: u32,
    /// A bit for each name of the list under which some process has signed.
    pub signers: u32,
    /// The bits of `signers` whose processes hold their seats.
    pub holders: u32,
    /// What is signed.
    pub phase: BallotPhase,
}

/// What a named proxy remembers across a restart or an upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedVotes {
    /// The proxy that has saved it.
    #[serde(with = "stored_member")]
    pub member: MemberId,
    /// The process that has saved the votes. `None`: that one may still run, so only `voters` count for the reader.
    pub token: Option<ProcessToken>,
    /// The latest voters that the proxy knew.
    pub voters: Option<Voters>,
    /// The latest attempt to change them that it has promised to follow.
    pub promised: Option<BallotNumber>,
    /// The latest change that the proxy has accepted.
    pub accepted: Option<Proposal>,
}

mod stored_member {
    use std::net::SocketAddr;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::MemberId;

    pub fn serialize<S: Serializer>(member: &MemberId, to: S) -> Result<S::Ok, S::Error> {
        member.wire_form().serialize(to)
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<MemberId, D::Error> {
        SocketAddr::deserialize(from).map(|address| MemberId::new(address.ip(), address.port()))
    }
}

impl ProcessToken {
    pub(super) fn read(fields: &mut Fields<'_>) -> Result<ProcessToken, RingError> {
        let token = NonZeroU32::new(fields.u32("process")?);
        token
            .map(ProcessToken)
            .ok_or_else(|| fields.bad("process", b"0"))
    }

    pub(super) fn push(self, out: &mut Vec<u8>) {
        push_field(self.0.get(), out);
    }
}

impl Seat {
    fn read(field: &[u8]) -> Option<Seat> {
        let is_hex = field.len() == SEAT_DIGITS && field.iter().all(u8::is_ascii_hexdigit);
        let digits = str::from_utf8(field).ok().filter(|_| is_hex)?;
        let bits = u128::from_str_radix(digits, 16).ok()?;
        let id = id_of_hash((bits >> 56) as u64);
        Some(Seat {
            member: MemberId::new(id, (bits >> 40) as u16),
            holder: NonZeroU32::new((bits >> 8) as u32).map(ProcessToken),
            wait: bits as u8,
        })
    }

    fn push(self, out: &mut Vec<u8>) {
        let address = self.member.wire_form();
        let id = match address.ip() {
            IpAddr::V6(id) => id.to_bits() as u64,
            IpAddr::V4(_) => 0,
        };
        let holder = self.holder.map_or(0, |token| token.0.get());
        let text = format!(
            "\t{id:016x}{:04x}{holder:08x}{:02x}",
            address.port(),
            self.wait
        );
        out.extend_from_slice(text.as_bytes());
    }
}

impl Voters {
    /// Whether a ring can have these voters. Stored ones are checked by it too.
    pub fn is_valid(&self) -> bool {
        let is_named = |seat: &Seat| seat.member.is_named() && seat.member.wire_form().port() > 0;
        self.version > 0
            && (1..=MAX_VOTERS).contains(&self.seats.len())
            && self.seats.iter().all(is_named)
            && self
                .seats
                .is_sorted_by(|first, second| first.member < second.member)
    }

    /// Reads the rest of a line.
    pub(super) fn read(mut fields: Fields<'_>) -> Result<Voters, RingError> {
        let mut voters = Voters {
            version: fields.u64("version")?,
            pause: u8::try_from(fields.u32("pause")?).unwrap_or(u8::MAX),
            seats: Vec::new(),
        };
        while let Some(field) = fields.optional() {
            let seat = Seat::read(&field).ok_or_else(|| fields.bad("seat", &field))?;
            voters.seats.push(seat);
        }
        match voters.is_valid() {
            true => Ok(voters),
            false => Err(fields.bad("the list of voters", b"invalid")),
        }
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        push_field(self.version, out);
        push_field(self.pause, out);
        for seat in &self.seats {
            seat.push(out);
        }
    }
}

impl BallotNumber {
    fn read(fields: &mut Fields<'_>) -> Result<BallotNumber, RingError> {
        Ok(BallotNumber {
            round: fields.u32("round")?,
            proposer: ProcessToken::read(fields)?,
        })
    }

    fn push(self, out: &mut Vec<u8>) {
        push_field(self.round, out);
        self.proposer.push(out);
    }
}

impl Ballot {
    pub(super) fn read(fields: Fields<'_>) -> Result<Ballot, RingError> {
        let mut fields = fields.at_least(9)?;
        Ok(Ballot {
            base: fields.u64("base")?,
            list: fields.u32("list")?,
            number: BallotNumber::read(&mut fields)?,
            hops: u8::try_from(fields.u32("hops")?).unwrap_or(u8::MAX),
            outbid_by: fields.u32("later round")?,
            signers: fields.u32("signers")?,
            holders: fields.u32("holders")?,
            phase: match &*fields.string() {
                b"P" if fields.is_over() => BallotPhase::Prepare(None),
                b"P" => BallotPhase::Prepare(Some(Proposal {
                    number: BallotNumber::read(&mut fields)?,
                    voters: Voters::read(fields)?,
                })),
                b"A" => BallotPhase::Accept(Voters::read(fields)?),
                other => return Err(fields.bad("phase", other)),
            },
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"BALLOT");
        push_field(self.base, out);
        push_field(self.list, out);
        self.number.push(out);
        push_field(self.hops, out);
        push_field(self.outbid_by, out);
        push_field(self.signers, out);
        push_field(self.holders, out);
        match &self.phase {
            BallotPhase::Prepare(accepted) => {
                out.extend_from_slice(b"\tP");
                if let Some(proposal) = accepted {
                    proposal.number.push(out);
                    proposal.voters.push(out);
                }
            }
            BallotPhase::Accept(voters) => {
                out.extend_from_slice(b"\tA");
                voters.push(out);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Command, Context, Line, Role, Stage, Versions, parse};
    use super::*;

    const CONTEXT: Context = Context {
        stage: Stage::Established,
        role: Role::Acceptor,
        peer_minor: 9,
    };

    #[test]
    fn the_longest_ballot_fits_and_is_read_as_written() {
        let token = ProcessToken(NonZeroU32::MAX);
        let seat = |number| Seat {
            member: MemberId::of_name(&format!("p{number}.test").parse().unwrap(), u16::MAX),
            holder: (number > 0).then_some(token),
            wait: 32,
        };
        let mut seats: Vec<Seat> = (0..MAX_VOTERS).map(seat).collect();
        seats.sort_by_key(|seat| seat.member);
        let voters = Voters {
            version: u64::MAX,
            pause: u8::MAX,
            seats,
        };
        let number = BallotNumber {
            round: u32::MAX,
            proposer: token,
        };
        let ballot = Command::Ballot(Ballot {
            base: u64::MAX,
            list: u32::MAX,
            number,
            hops: u8::MAX,
            outbid_by: u32::MAX,
            signers: u32::MAX,
            holders: u32::MAX,
            phase: BallotPhase::Prepare(Some(Proposal { number, voters })),
        });
        let versions = Versions {
            peer: 9,
            ring: 9,
            level: super::super::RingLevel::OWN,
        };
        let mut line = Vec::new();
        ballot.write(versions, &mut line).unwrap();
        let read = parse(line.trim_ascii_end(), CONTEXT);
        assert_eq!(read, Ok(Line::Command(ballot)));
    }

    #[test]
    fn voters_that_no_ring_can_have_are_garbage() {
        let first = "000000000000000123820000000700";
        let second = "000000000000000223820000000000";
        assert!(
            parse(
                format!("VOTERS\t5\t0\t{first}\t{second}").as_bytes(),
                CONTEXT
            )
            .is_ok()
        );
        for line in [
            "VOTERS\t5\t0".to_owned(),
            format!("VOTERS\t0\t0\t{first}"),
            format!("VOTERS\t5\t0\t{first}\t{first}"),
            format!("VOTERS\t5\t0\t{second}\t{first}"),
            format!("VOTERS\t5\t0\t{first}0"),
            "BALLOT\t0\t0\t1\t0\t0\t0\t0\t0\tP".to_owned(),
            "BALLOT\t0\t0\t1\t1\t0\t0\t0\t0\tA".to_owned(),
        ] {
            assert!(parse(line.as_bytes(), CONTEXT).is_err(), "{line}");
        }
    }
}
