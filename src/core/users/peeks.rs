//! The users for whom a joining proxy has sent PEEK, so that their logins need not wait for the whole table.
//!
//! A user whom the ring knows gets an entry by the answer. For any other the answer is kept here for a moment, since
//! only a backend's OK may enter a name in the table.

use super::{Home, Shard};
use crate::placement_rules::RulesGate;
use crate::snapshot::Snapshot;
use crate::{UserKey, Wall};
use homing_wire::identity::BackendId;

/// Most questions of one shard: 32,768 in all, which is more than a proxy has logins within [`ANSWER_SECS`].
/// Further logins wait for room, or for the table.
const MAX_PEEKS: usize = 32;
/// An answer counts for so long after the last question, because the ring may have lost its sync since.
const ANSWER_SECS: u64 = 3;

/// The questions of one shard.
#[derive(Debug, Default)]
pub(super) struct Peeks(Vec<Peek>);

#[derive(Debug)]
struct Peek {
    key: UserKey,
    asked: Wall,
    state: PeekState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeekState {
    /// A note is on its way to the ring. The question must stay until then, or the note would be taken for an ASK.
    Noted,
    Sent,
    /// The ring does not know the user. Any later snapshot may have other backends.
    Unplaced {
        backend: BackendId,
        generation: u64,
    },
}

impl Peek {
    fn is_recent(&self, now: Wall) -> bool {
        now.0.abs_diff(self.asked.0) <= ANSWER_SECS
    }
}

impl Peeks {
    fn get_mut(&mut self, key: UserKey, state: PeekState) -> Option<&mut Peek> {
        self.0
            .iter_mut()
            .find(|peek| peek.key == key && peek.state == state)
    }

    /// Whether a note about this user stands for a question, which then counts as sent.
    pub(super) fn take_note(&mut self, key: UserKey) -> bool {
        let Some(peek) = self.get_mut(key, PeekState::Noted) else {
            return false;
        };
        peek.state = PeekState::Sent;
        true
    }

    /// Forgets the questions whose answers would be too old.
    pub(super) fn expire(&mut self, now: Wall) {
        self.0
            .retain(|peek| peek.state == PeekState::Noted || peek.is_recent(now));
    }

    #[cold]
    fn answer(&self, key: UserKey, now: Wall, snapshot: &Snapshot) -> Option<BackendId> {
        let peek = self.0.iter().find(|peek| peek.key == key)?;
        let PeekState::Unplaced {
            backend,
            generation,
        } = peek.state
        else {
            return None;
        };
        let is_current = generation == snapshot.generation && peek.is_recent(now);
        let is_open =
            snapshot.rules_gate == RulesGate::Open && !snapshot.is_switching(snapshot.place(key)?);
        (is_current && is_open).then_some(backend)
    }
}

impl Shard {
    /// Where a user lives, or would live: [`Home::of`], and what a joining proxy was answered.
    #[inline]
    pub fn find_home(&self, key: UserKey, now: Wall, snapshot: &Snapshot) -> Home {
        let known = self.peek(key, now, snapshot);
        if snapshot.asks
            && known.is_none()
            && let Some(backend) = self.peeks.answer(key, now, snapshot)
        {
            return Home::At(backend);
        }
        Home::of(known, key, snapshot)
    }

    /// A login waits for its user's home. Returns whether the ring should be asked, in which case the caller must leave
    /// a note. That happens once a second at most for each user.
    pub fn begin_peek(&mut self, key: UserKey, now: Wall, snapshot: &Snapshot) -> bool {
        if !snapshot.asks || self.peek(key, now, snapshot).is_some() {
            return false;
        }
        self.peeks.expire(now);
        let peeks = &mut self.peeks.0;
        peeks.retain(|peek| peek.key != key || peek.state == PeekState::Noted || peek.asked == now);
        let is_due = peeks.len() < MAX_PEEKS && peeks.iter().all(|peek| peek.key != key);
        if is_due {
            peeks.push(Peek {
                key,
                asked: now,
                state: PeekState::Noted,
            });
        }
        is_due
    }

    /// The ring has answered that it does not know the user, who would get `backend`.
    pub fn set_unplaced(&mut self, key: UserKey, backend: BackendId, snapshot: &Snapshot) {
        if let Some(peek) = self.peeks.get_mut(key, PeekState::Sent) {
            let generation = snapshot.generation;
            peek.state = PeekState::Unplaced {
                backend,
                generation,
            };
        }
    }
}
