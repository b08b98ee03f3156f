//! What the driver and the ring exchange for an operator's question to all proxies.

use homing_wire::ring::{AnswerPart, MemberId, Query, QueryId};

/// What the driver does for a query.
#[derive(Clone, Copy, Debug)]
pub enum QueryInput<'a> {
    /// Asks all proxies, this one included. The question must fit [`homing_wire::ring::Segment::room_for`].
    Ask(u64, &'a [u8]),
    /// Asks this proxy alone. No line is sent, and no limit applies.
    AskSelf(u64, &'a [u8]),
    /// This proxy's answer to [`QueryEvent::Asked`], without NUL bytes.
    Answer(QueryId, &'a [u8]),
}

/// What the driver learns of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryEvent {
    /// Our query with this number is sent. Each proxy of the ring, and false if it is known not to read queries.
    Sent(u64, Vec<(MemberId, bool)>),
    /// Our query with this number is dropped: there are too many.
    Dropped(u64),
    /// A question for this proxy, which has this name in the ring.
    Asked(Query, MemberId),
    /// A part of an answer to a query of ours.
    Part(AnswerPart),
}
