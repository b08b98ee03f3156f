//! `VIA`: a segment of a connection that other proxies forward, because its two ends cannot reach each other
//! (docs/protocol/ring-extensions.md, tunnels).

use std::borrow::Cow;

use super::fields::Fields;
use super::query::push_text;
use super::{MemberId, RingError};
use crate::ip_text::ip_text;
use crate::line::push_number;

/// Most bytes of a segment's data after escaping. With the longest addresses and numbers the line still fits.
const MAX_ESCAPED: usize = 860;

/// A `VIA` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment<'a> {
    /// The proxy that has opened the tunnel.
    pub dialler: MemberId,
    /// The proxy at its other end.
    pub acceptor: MemberId,
    /// Which of the dialler's tunnels it is.
    pub number: u32,
    /// The segment goes from the acceptor to the dialler.
    pub is_reply: bool,
    /// How many more proxies may forward the segment.
    pub hops: u32,
    /// What the segment says.
    pub content: SegmentContent<'a>,
}

/// What a [`Segment`] says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SegmentContent<'a> {
    /// Bytes of the connection, none of them NUL, and how many came before them. The dialler's first ones open the tunnel.
    Data(u64, Cow<'a, [u8]>),
    /// The sender has read this many bytes in all.
    Ack(u64),
    /// The tunnel is closed, or cannot be opened.
    End,
}

impl<'a> Segment<'a> {
    /// How many of these bytes fit into one segment.
    pub fn room_for(bytes: &[u8]) -> usize {
        let mut length = 0;
        let fits = |byte: &&u8| {
            length += if **byte < b' ' { 2 } else { 1 };
            length <= MAX_ESCAPED
        };
        bytes.iter().take_while(fits).count()
    }

    /// The proxy that the segment is for.
    pub fn recipient(&self) -> MemberId {
        match self.is_reply {
            true => self.dialler,
            false => self.acceptor,
        }
    }

    /// The proxy that the segment comes from.
    pub fn sender(&self) -> MemberId {
        match self.is_reply {
            true => self.acceptor,
            false => self.dialler,
        }
    }

    /// A copy that outlives the line.
    pub fn detached(&self) -> Segment<'static> {
        let content = match &self.content {
            SegmentContent::Data(offset, bytes) => {
                SegmentContent::Data(*offset, bytes.to_vec().into())
            }
            SegmentContent::Ack(count) => SegmentContent::Ack(*count),
            SegmentContent::End => SegmentContent::End,
        };
        Segment { content, ..*self }
    }

    pub(super) fn read(fields: Fields<'a>) -> Result<Segment<'a>, RingError> {
        let mut fields = fields.at_least(8)?;
        let (dialler, acceptor) = (fields.proxy()?, fields.proxy()?);
        let number = fields.u32("number")?;
        let is_reply = fields.u32("direction")? != 0;
        let hops = fields.u32("hops")?;
        let kind = fields.string();
        let content = match &*kind {
            b"data" => SegmentContent::Data(fields.u64("offset")?, fields.string()),
            b"ack" => SegmentContent::Ack(fields.u64("count")?),
            b"end" => SegmentContent::End,
            _ => return Err(fields.bad("kind", &kind)),
        };
        Ok(Segment {
            dialler,
            acceptor,
            number,
            is_reply,
            hops,
            content,
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        let field = |prefix: &[u8], number: u64, out: &mut Vec<u8>| {
            out.extend_from_slice(prefix);
            push_number(number, out);
        };
        out.extend_from_slice(b"VIA");
        for end in [self.dialler, self.acceptor] {
            out.push(b'\t');
            out.extend_from_slice(ip_text(end.wire_form().ip()).as_bytes());
            field(b"\t", end.wire_form().port().into(), out);
        }
        for number in [self.number, self.is_reply.into(), self.hops] {
            field(b"\t", number.into(), out);
        }
        match &self.content {
            SegmentContent::Data(offset, bytes) => {
                field(b"\tdata\t", *offset, out);
                push_text(bytes, out);
            }
            SegmentContent::Ack(count) => field(b"\tack\t", *count, out),
            SegmentContent::End => out.extend_from_slice(b"\tend"),
        }
    }
}
