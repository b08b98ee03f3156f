//! The second look at a user's place, which every login and every task takes before it uses a backend.
//!
//! A move changes the user table, and then searches the registry. A login or task enters the registry, and then reads
//! the user table here. So one of the two sees the other.

use homing_wire::identity::BackendId;

use super::Registered;
use crate::snapshot::Snapshot;
use crate::users::{Entry, Home, Verdict};
use crate::{Mono, UserHash, UserKey};

/// What the second look may do to the user table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableAccess {
    /// Only read: no backend has accepted the name yet.
    Peek,
    /// Enter the user, whom the backend has accepted.
    Claim,
}

/// The user table, as the owner of a session reads it.
pub trait Places {
    /// The user with this hash under a tag. `None`: no backend ever had the tag.
    fn identity(&mut self, tag: &[u8], hash: UserHash) -> Option<UserKey>;

    /// Where a user lives, or would live. Writes nothing.
    fn home(&mut self, key: UserKey) -> Home;

    /// Enters a user whom `backend` has accepted, by the rules of a lookup.
    fn claim(&mut self, key: UserKey, backend: BackendId, now: Mono) -> Verdict;
}

/// Checks the backend of a login or task that is in the registry. `tag`: the user's tag, as found since the entry.
/// [`Verdict::Granted`]: the entry is where its user lives, and a later move finds it.
#[inline]
pub fn second_look(
    entered: Registered<'_>,
    tag: &[u8],
    access: TableAccess,
    places: &mut impl Places,
    now: Mono,
) -> Verdict {
    if entered.tag != Some(tag) {
        return Verdict::Moving;
    }
    let Some(user) = places.identity(tag, entered.user) else {
        return Verdict::Refused;
    };
    match access {
        TableAccess::Claim => places.claim(user, entered.backend, now),
        TableAccess::Peek => match places.home(user) {
            Home::At(home) if home == entered.backend => Verdict::Granted,
            Home::At(home) => Verdict::Elsewhere(home),
            Home::Wait(_) => Verdict::Moving,
            Home::Nowhere => Verdict::Refused,
        },
    }
}

/// Whether a user lives elsewhere than at `backend`, or is being moved. `known`: the user's live entry.
#[inline]
pub fn has_left(
    known: Option<Entry>,
    key: UserKey,
    backend: BackendId,
    snapshot: &Snapshot,
) -> bool {
    // Not by `Home`, which waits while this proxy joins its ring.
    let slot = known
        .map(|entry| entry.backend())
        .or_else(|| snapshot.place(key));
    let home = slot.and_then(|slot| snapshot.backend(slot));
    known.is_some_and(|entry| entry.is_killing()) || home.is_some_and(|home| home.id != backend)
}

/// Whether a session is still where its user lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlaceCheck {
    /// The user lives at the session's backend.
    Here,
    /// The user has moved.
    Elsewhere,
    /// The user is forgotten, and cannot be entered again yet.
    Undecided,
}

impl PlaceCheck {
    /// The result for a session at `backend` whose user has this entry.
    #[inline]
    pub fn of_entry(entry: Entry, backend: BackendId, snapshot: &Snapshot) -> PlaceCheck {
        match snapshot.backend(entry.backend()) {
            Some(home) if home.id != backend => PlaceCheck::Elsewhere,
            _ => PlaceCheck::Here,
        }
    }

    /// The result for a session whose user was forgotten, and has been claimed again.
    pub fn of_claim(verdict: Verdict) -> PlaceCheck {
        match verdict {
            Verdict::Granted => PlaceCheck::Here,
            Verdict::Elsewhere(_) => PlaceCheck::Elsewhere,
            Verdict::Moving | Verdict::Later(_) | Verdict::Refused => PlaceCheck::Undecided,
        }
    }
}
