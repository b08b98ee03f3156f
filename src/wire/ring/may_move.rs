//! `MAY-MOVE`: is a delivery or command under way for these users?
//! (docs/protocol/ring-extensions.md, deliveries and commands)

use super::fields::Fields;
use super::query::{push_proxy, push_text};
use super::{Hash, MemberId, RingError};
use crate::line::push_field;

/// Most users of a line. With the longest addresses, numbers and texts it still fits.
pub const MAX_MAY_MOVE: usize = 50;
/// Most bytes of each text of a [`Task`].
const MAX_TEXT: usize = 100;

/// A `MAY-MOVE` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MayMove {
    /// The proxy that asks, and reads the result.
    pub asker: MemberId,
    /// The number of the asker's question.
    pub number: u32,
    /// How often the line has met a proxy that could not pass it on. It goes to the left after the first time, and to
    /// the right again after the second.
    pub turns: u32,
    /// How often the line was sent.
    pub hops: u32,
    /// The users who may move, as far as the proxies so far know. At most [`MAX_MAY_MOVE`].
    pub users: Vec<Hash>,
    /// The first one for which a user was left out.
    pub task: Option<Task>,
}

/// A delivery or command that is under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// The proxy at which the task runs.
    pub proxy: MemberId,
    /// The hash of the task's user.
    pub hash: Hash,
    /// For how long the task has run.
    pub seconds: u32,
    /// The protocol and the command, as [`Task::text`] returns them.
    pub activity: String,
    /// The user's name, in the same form.
    pub user: String,
}

impl Task {
    /// A client's bytes as a text that is short, and harmless in lines and logs.
    pub fn text(bytes: &[u8]) -> String {
        let mut text = String::from_utf8_lossy(bytes).replace(char::is_control, "?");
        while text.len() > MAX_TEXT {
            text.pop();
        }
        text
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        push_proxy(self.proxy, out);
        push_field(self.hash.get(), out);
        push_field(self.seconds, out);
        push_text(self.activity.as_bytes(), out);
        push_text(self.user.as_bytes(), out);
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Task, RingError> {
        Ok(Task {
            proxy: fields.proxy()?,
            hash: fields.hash()?,
            seconds: fields.u32("seconds")?,
            activity: Task::text(&fields.string()),
            user: Task::text(&fields.string()),
        })
    }
}

impl MayMove {
    pub(super) fn read(fields: Fields<'_>) -> Result<MayMove, RingError> {
        let mut fields = fields.at_least(6)?;
        let (asker, number) = (fields.proxy()?, fields.u32("number")?);
        let (turns, hops) = (fields.u32("turns")?, fields.u32("hops")?);
        let count = fields.u32("count")? as usize;
        if count > MAX_MAY_MOVE {
            return Err(fields.bad("count", b"(too large)"));
        }
        let users = (0..count).map(|_| fields.hash());
        let users = users.collect::<Result<_, _>>()?;
        let task = (!fields.is_over()).then(|| Task::read(&mut fields));
        Ok(MayMove {
            asker,
            number,
            turns,
            hops,
            users,
            task: task.transpose()?,
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"MAY-MOVE");
        push_proxy(self.asker, out);
        let head = [self.number, self.turns, self.hops, self.users.len() as u32];
        for number in head.into_iter().chain(self.users.iter().map(|it| it.get())) {
            push_field(number, out);
        }
        if let Some(task) = &self.task {
            task.push(out);
        }
    }
}
