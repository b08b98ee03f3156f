//! Asks the ring thread without waiting for it, so that a stalled ring delays no DNS lookup.

use crossbeam::channel::{Receiver, Select, Sender, TryRecvError, bounded};

use crate::messages::ring::Message;
use homing_os::mailbox::Mailbox;

/// A question that a watcher asks repeatedly. At most one is open, so none pile up at a stalled ring thread.
pub(super) struct RingQuestion<T> {
    message: fn(Sender<T>) -> Message,
    open: Option<Receiver<T>>,
}

impl<T> RingQuestion<T> {
    pub fn new(message: fn(Sender<T>) -> Message) -> RingQuestion<T> {
        RingQuestion {
            message,
            open: None,
        }
    }

    /// Takes the answer to the open question, if it has come. Asks if no question is open.
    pub fn poll(&mut self, ring: &Mailbox<Message>) -> Option<T> {
        let Some(open) = &self.open else {
            let (sender, receiver) = bounded(1);
            ring.send((self.message)(sender));
            self.open = Some(receiver);
            return None;
        };
        let answer = open.try_recv();
        if !matches!(answer, Err(TryRecvError::Empty)) {
            self.open = None;
        }
        answer.ok()
    }

    /// Discards the answer to the open question.
    pub fn cancel(&mut self) {
        self.open = None;
    }

    /// Has the answer begin a turn. That turn must poll or cancel the question, or the next one is due at once.
    pub fn register<'a>(&'a self, select: &mut Select<'a>) {
        if let Some(open) = &self.open {
            select.recv(open);
        }
    }
}
