//! `PACE` (docs/protocol/ring-extensions.md, the pace of planned moves).

use super::fields::Fields;
use super::query::push_proxy;
use super::{MemberId, RingError};
use crate::line::push_field;

/// Asks how fast drains and rebalances may move users. It goes round the ring, and each proxy adds its flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PaceQuestion {
    /// The proxy that moves the users.
    pub asker: MemberId,
    /// Tells the asker's questions apart.
    pub number: u32,
    /// As in [`super::MayMove::turns`].
    pub turns: u32,
    /// How often the line was sent.
    pub hops: u32,
    /// What the proxies so far have said.
    pub flags: PaceFlags,
}

/// What any proxy has said in a [`PaceQuestion`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PaceFlags {
    /// `director_max_parallel_moves` must bind all planned moves.
    pub needs_limit: bool,
    /// An upgrade waits until no user is being moved.
    pub is_upgrading: bool,
    /// A command runs whose operator has set its pace.
    pub has_paced_command: bool,
}

impl PaceFlags {
    /// Adds the flags of another proxy.
    pub fn add(&mut self, other: PaceFlags) {
        *self = PaceFlags::of(self.bits() | other.bits());
    }

    fn of(bits: u32) -> PaceFlags {
        PaceFlags {
            needs_limit: bits & 1 != 0,
            is_upgrading: bits & 2 != 0,
            has_paced_command: bits & 4 != 0,
        }
    }

    fn bits(self) -> u32 {
        u32::from(self.needs_limit)
            | u32::from(self.is_upgrading) << 1
            | u32::from(self.has_paced_command) << 2
    }
}

impl PaceQuestion {
    pub(super) fn read(fields: Fields<'_>) -> Result<Self, RingError> {
        let mut fields = fields.at_least(6)?;
        Ok(PaceQuestion {
            asker: fields.proxy()?,
            number: fields.u32("number")?,
            turns: fields.u32("turns")?,
            hops: fields.u32("hops")?,
            flags: PaceFlags::of(fields.u32("flags")?),
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"PACE");
        push_proxy(self.asker, out);
        for field in [self.number, self.turns, self.hops, self.flags.bits()] {
            push_field(field, out);
        }
    }
}
