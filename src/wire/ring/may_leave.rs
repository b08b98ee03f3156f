//! `MAY-LEAVE`: has a backend closed all connections of these users? (docs/protocol/ring-extensions.md, evidence)

use super::fields::Fields;
use super::query::{push_proxy, push_text};
use super::{Hash, MemberId, RingError, Task};
use crate::identity::BackendId;
use crate::line::push_field;

/// Most users of a line. With the longest addresses, numbers and texts it still fits.
pub const MAX_MAY_LEAVE: usize = 36;

/// A `MAY-LEAVE` line. It goes from right to right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MayLeave {
    /// The proxy that asks, and reads the result.
    pub asker: MemberId,
    /// The number of the asker's question.
    pub number: u32,
    /// How often the line was sent.
    pub hops: u32,
    /// The backend that the users are to leave.
    pub backend: BackendId,
    /// Each proxy holds up the users' logins, and ends their sessions. Otherwise it lets them log in again.
    pub closes: bool,
    /// A proxy can ask the backend for the users' processes. So with `closes` Dovecot's login processes end their sessions
    /// too.
    pub is_watched: bool,
    /// The line has met a proxy that cannot answer it, and returns from left to left.
    pub is_unsupported: bool,
    /// The sum of the fingerprints of the proxies that have answered, and may have connections.
    pub signatures: u32,
    /// At most [`MAX_MAY_LEAVE`] users, each with the worst that a proxy so far has said. Without any the line asks for
    /// all users of the backend, and a proxy with a connection there does not sign.
    pub users: Vec<(Hash, Closure)>,
    /// The first connection that is [`Closure::Overdue`].
    pub example: Option<Task>,
}

/// The state of a user's connections to the backend. The numbers are those of the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Closure {
    /// None stands in the way.
    Free = 0,
    /// None does, and a proxy has asked the backend for those of Dovecot's login processes. No other need ask.
    Watched = 1,
    /// Some are being closed, or a proxy does not know.
    Open = 2,
    /// The backend has not closed one in time.
    Overdue = 3,
}

impl MayLeave {
    pub(super) fn read(fields: Fields<'_>) -> Result<MayLeave, RingError> {
        let mut fields = fields.at_least(10)?;
        let mut line = MayLeave {
            asker: fields.proxy()?,
            number: fields.u32("number")?,
            hops: fields.u32("hops")?,
            backend: fields.backend("backend")?,
            closes: fields.u32("closes")? != 0,
            is_watched: fields.u32("watched")? != 0,
            is_unsupported: fields.u32("unsupported")? != 0,
            signatures: fields.u32("signatures")?,
            users: Vec::new(),
            example: None,
        };
        let count = fields.u32("count")? as usize;
        if count > MAX_MAY_LEAVE {
            return Err(fields.bad("count", b"(too large)"));
        }
        for _ in 0..count {
            let user = fields.hash()?;
            let closure = match fields.u32("state")? {
                0 => Closure::Free,
                1 => Closure::Watched,
                3 => Closure::Overdue,
                _ => Closure::Open,
            };
            line.users.push((user, closure));
        }
        if !fields.is_over() {
            line.example = Some(Task::read(&mut fields)?);
        }
        Ok(line)
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"MAY-LEAVE");
        push_proxy(self.asker, out);
        push_field(self.number, out);
        push_field(self.hops, out);
        push_text(self.backend.wire_text().as_bytes(), out);
        push_field(u32::from(self.closes), out);
        push_field(u32::from(self.is_watched), out);
        push_field(u32::from(self.is_unsupported), out);
        push_field(self.signatures, out);
        push_field(self.users.len() as u32, out);
        for &(user, closure) in &self.users {
            push_field(user.get(), out);
            push_field(closure as u32, out);
        }
        if let Some(example) = &self.example {
            example.push(out);
        }
    }
}
