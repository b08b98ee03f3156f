//! `LOCATE` (docs/protocol/ring-extensions.md, locators).

use std::net::IpAddr;

use super::fields::Fields;
use super::query::{push_proxy, push_text};
use super::{MemberId, RingError};
use crate::identity::BackendId;
use crate::ip_text::ip_text;
use crate::line::push_field;

/// A `LOCATE` line. It passes all proxies, and each adds what its DNS says of a named backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocatePoll {
    /// The proxy that reads the result.
    pub asker: MemberId,
    /// The number of the asker's poll.
    pub number: u32,
    /// As in [`super::MayMove::turns`].
    pub turns: u32,
    /// How often the line was sent.
    pub hops: u32,
    /// The backend whose locator the asker's DNS does not give.
    pub backend: BackendId,
    /// The answers so far.
    pub votes: LocateVotes,
    /// The address that the asker's DNS gives instead. `None`: it gives none.
    pub proposed: Option<IpAddr>,
}

/// How many proxies have given each answer to a [`LocatePoll`]. One without a DNS answer is only a voter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocateVotes {
    /// All proxies that the line has passed.
    pub voters: u32,
    /// The proxies whose DNS gives the backend its present locator.
    pub for_present: u32,
    /// The proxies whose DNS gives the backend the proposed address instead.
    pub for_proposed: u32,
    /// The proxies whose DNS gives the proposed address to the other backend that has it now.
    pub for_owner: u32,
}

impl LocatePoll {
    pub(super) fn read(fields: Fields<'_>) -> Result<LocatePoll, RingError> {
        let mut fields = fields.at_least(10)?;
        Ok(LocatePoll {
            asker: fields.proxy()?,
            number: fields.u32("number")?,
            turns: fields.u32("turns")?,
            hops: fields.u32("hops")?,
            backend: fields.backend("backend")?,
            votes: LocateVotes {
                voters: fields.u32("voters")?,
                for_present: fields.u32("votes for the locator")?,
                for_proposed: fields.u32("votes for the address")?,
                for_owner: fields.u32("votes for its owner")?,
            },
            proposed: match fields.is_over() {
                true => None,
                false => Some(fields.ip("address")?),
            },
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"LOCATE");
        push_proxy(self.asker, out);
        for number in [self.number, self.turns, self.hops] {
            push_field(number, out);
        }
        push_text(self.backend.wire_text().as_bytes(), out);
        let votes = self.votes;
        for count in [
            votes.voters,
            votes.for_present,
            votes.for_proposed,
            votes.for_owner,
        ] {
            push_field(count, out);
        }
        if let Some(address) = self.proposed {
            push_text(ip_text(address).as_bytes(), out);
        }
    }
}
