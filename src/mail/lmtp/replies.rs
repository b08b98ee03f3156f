//! The answers to a client. They go out in the order of the commands, each as soon as those before it are known.

use std::collections::VecDeque;

use crate::log::Level;
use crate::routed::{Action, Context, Peer};
use crate::text::shown;

/// The place of an answer that is not known yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot(u64);

/// The answers that wait for an earlier one.
#[derive(Debug, Default)]
pub(super) struct Replies {
    /// The number of the first.
    first: u64,
    /// Each with whether it says that a message is saved.
    waiting: VecDeque<Option<(Vec<u8>, bool)>>,
    /// Nobody reads the replies: each saved message will come again.
    pub is_unheard: bool,
}

impl Replies {
    /// How many are owed.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn reserve(&mut self) -> Slot {
        self.waiting.push_back(None);
        Slot(self.first + self.waiting.len() as u64 - 1)
    }

    /// The next answer, without its line end.
    pub fn say(&mut self, line: impl Into<Vec<u8>>, context: &mut Context) {
        let slot = self.reserve();
        self.fill(slot, (line.into(), false), context);
    }

    /// An answer without its line end, and whether it says that a message is saved.
    pub fn fill(&mut self, slot: Slot, answer: (Vec<u8>, bool), context: &mut Context) {
        self.waiting[(slot.0 - self.first) as usize] = Some(answer);
        while let Some((mut line, is_saved)) = self.waiting.front_mut().and_then(Option::take) {
            self.waiting.pop_front();
            self.first += 1;
            if is_saved && self.is_unheard {
                context.act(Action::CountDuplicate);
                let words = format!(
                    "Message is saved, and may come twice: the client has gone before {}",
                    shown(&line)
                );
                context.act(Action::Log(Level::Error, words));
            }
            line.extend_from_slice(b"\r\n");
            context.send(Peer::Client, &line);
        }
    }
}
