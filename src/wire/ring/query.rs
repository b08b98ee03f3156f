//! `QUERY` and `ANSWER`: an operator's question to all proxies, and the parts of their answers
//! (docs/protocol/ring-extensions.md, queries). The ring does not look into either.

use super::fields::Fields;
use super::{MemberId, RingError, Segment};
use crate::ip_text::ip_text;
use crate::line::{escape_into, push_field};

/// Tells a query from all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueryId {
    /// The proxy that asks.
    pub asker: MemberId,
    /// Random, so that a new process does not repeat the numbers of the old one.
    pub number: u64,
}

/// A `QUERY` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The query's id.
    pub id: QueryId,
    /// How many more proxies may forward the query.
    pub hops: u32,
    /// The question: as much as [`Segment::room_for`] allows.
    pub question: Vec<u8>,
}

/// An `ANSWER` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnswerPart {
    /// The query that it answers.
    pub id: QueryId,
    /// The proxy that answers.
    pub from: MemberId,
    /// Counts the parts of one answer, from 0.
    pub index: u32,
    /// No part follows.
    pub is_last: bool,
    /// The part's bytes: as much as [`Segment::room_for`] allows.
    pub bytes: Vec<u8>,
}

impl QueryId {
    fn read(fields: &mut Fields<'_>) -> Result<QueryId, RingError> {
        let (asker, number) = (fields.proxy()?, fields.u64("number")?);
        Ok(QueryId { asker, number })
    }

    fn push(self, word: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(word);
        push_proxy(self.asker, out);
        push_field(self.number, out);
    }
}

impl Query {
    pub(super) fn read(fields: Fields<'_>) -> Result<Query, RingError> {
        let mut fields = fields.at_least(5)?;
        Ok(Query {
            id: QueryId::read(&mut fields)?,
            hops: fields.u32("hops")?,
            question: read_payload(&mut fields)?,
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        self.id.push(b"QUERY", out);
        push_field(self.hops, out);
        push_text(&self.question, out);
    }
}

impl AnswerPart {
    pub(super) fn read(fields: Fields<'_>) -> Result<AnswerPart, RingError> {
        let mut fields = fields.at_least(8)?;
        Ok(AnswerPart {
            id: QueryId::read(&mut fields)?,
            from: fields.proxy()?,
            index: fields.u32("index")?,
            is_last: fields.u32("last")? != 0,
            bytes: read_payload(&mut fields)?,
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        self.id.push(b"ANSWER", out);
        push_proxy(self.from, out);
        push_field(self.index, out);
        push_field(self.is_last, out);
        push_text(&self.bytes, out);
    }
}

/// A longer payload might not fit into the line that forwards it.
fn read_payload(fields: &mut Fields<'_>) -> Result<Vec<u8>, RingError> {
    let bytes = fields.string();
    match Segment::room_for(&bytes) == bytes.len() {
        true => Ok(bytes.into_owned()),
        false => Err(fields.bad("payload", b"(too long)")),
    }
}

pub(super) fn push_text(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'\t');
    escape_into(text, out);
}

pub(super) fn push_proxy(proxy: MemberId, out: &mut Vec<u8>) {
    out.push(b'\t');
    out.extend_from_slice(ip_text(proxy.wire_form().ip()).as_bytes());
    push_field(proxy.wire_form().port(), out);
}
