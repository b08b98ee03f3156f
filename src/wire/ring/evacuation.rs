//! `EVACUATE` and `MOVE-FIRST` (docs/protocol/ring-extensions.md, evacuations).

use super::fields::Fields;
use super::query::{push_proxy, push_text};
use super::{Hash, MemberId, RingError};
use crate::identity::BackendId;
use crate::line::push_field;

/// A line about a backend that is down, and is being flushed. It goes round the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvacuationLine {
    /// The proxy at which the line has begun.
    pub origin: MemberId,
    /// As in [`super::MayMove::turns`].
    pub turns: u32,
    /// How often the line was sent.
    pub hops: u32,
    /// The backend.
    pub backend: BackendId,
    /// The rest of `MOVE-FIRST`. `None`: the line is `EVACUATE`, and says that its origin flushes the backend.
    pub request: Option<MoveRequest>,
    /// In `EVACUATE`: the number of the share of the backend's users whose clients are disconnected now.
    pub share: Option<u32>,
}

/// A user whose login waits for the move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveRequest {
    /// The proxy that flushes the backend. The line ends there.
    pub mover: MemberId,
    /// The user.
    pub user: Hash,
}

impl EvacuationLine {
    pub(super) fn read(fields: Fields<'_>, has_request: bool) -> Result<Self, RingError> {
        let mut fields = fields.at_least(if has_request { 8 } else { 5 })?;
        let mut line = EvacuationLine {
            origin: fields.proxy()?,
            turns: fields.u32("turns")?,
            hops: fields.u32("hops")?,
            backend: fields.backend("backend")?,
            request: None,
            share: None,
        };
        if has_request {
            line.request = Some(MoveRequest {
                mover: fields.proxy()?,
                user: fields.hash()?,
            });
        } else {
            line.share = fields.u32_or("share", 0)?.checked_sub(1);
        }
        Ok(line)
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        let name = self.request.map_or("EVACUATE", |_| "MOVE-FIRST");
        out.extend_from_slice(name.as_bytes());
        push_proxy(self.origin, out);
        push_field(self.turns, out);
        push_field(self.hops, out);
        push_text(self.backend.wire_text().as_bytes(), out);
        if let Some(request) = self.request {
            push_proxy(request.mover, out);
            push_field(request.user.get(), out);
        } else if let Some(share) = self.share {
            push_field(u64::from(share) + 1, out);
        }
    }
}
