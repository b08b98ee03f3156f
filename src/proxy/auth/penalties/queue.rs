//! The logins of one lane: those whose password is being checked, and those that wait, in their order.

use std::collections::BTreeMap;
use std::fmt;

use crate::limits::Waker;

/// A place in the queue. Answers to a challenge come first: their logins are open at a backend already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueNumber {
    pub is_new: bool,
    pub is_suspect: bool,
    number: u64,
}

/// Where one login stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    /// The login has not asked yet.
    New,
    /// The login has not asked yet, and lets all others pass.
    Suspect,
    Waiting(QueueNumber),
    Running,
    /// The login is open at a backend or an auth service, and waits for its client or for an overdue answer.
    Challenged,
}

#[derive(Default)]
pub(super) struct Queue {
    running: usize,
    /// The logins that run, and those that have run and are challenged.
    open: usize,
    waiting: BTreeMap<QueueNumber, Waker>,
    last: u64,
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Queue({} open, {} wait)", self.open, self.waiting.len())
    }
}

impl Queue {
    /// Lets a login run if none is before it and fewer than `checks` run. A new one also needs `has_room` among the open
    /// logins. Returns where it stands then.
    pub fn ask(
        &mut self,
        position: Position,
        (checks, has_room): (usize, bool),
        waker: impl FnOnce() -> Waker,
    ) -> Position {
        let own = match position {
            Position::Running => return position,
            Position::Waiting(own) => own,
            Position::New | Position::Suspect | Position::Challenged => {
                self.last += 1;
                QueueNumber {
                    is_new: position != Position::Challenged,
                    is_suspect: position == Position::Suspect,
                    number: self.last,
                }
            }
        };
        let is_first = self.waiting.keys().next().is_none_or(|first| own <= *first);
        if !is_first || self.running >= checks || own.is_new && !has_room {
            self.waiting.entry(own).or_insert_with(waker);
            return Position::Waiting(own);
        }
        self.waiting.remove(&own);
        self.running += 1;
        self.open += usize::from(own.is_new);
        if self.running < checks {
            self.wake_first();
        }
        Position::Running
    }

    /// A login that runs waits for its client now.
    pub fn challenged(&mut self) -> Position {
        self.running -= 1;
        self.wake_first();
        Position::Challenged
    }

    /// A login needs no check any more.
    pub fn leave(&mut self, position: Position) {
        match position {
            Position::New | Position::Suspect => {}
            Position::Waiting(own) => {
                self.waiting.remove(&own);
                self.open -= usize::from(!own.is_new);
            }
            Position::Running => (self.running, self.open) = (self.running - 1, self.open - 1),
            Position::Challenged => self.open -= 1,
        }
        self.wake_first();
    }

    pub fn open(&self) -> usize {
        self.open
    }

    pub fn is_empty(&self) -> bool {
        self.open == 0 && self.waiting.is_empty()
    }

    fn wake_first(&self) {
        if let Some(wake) = self.waiting.values().next() {
            wake();
        }
    }
}
