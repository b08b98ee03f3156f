//! The second look at a user's place, which every login and every task takes before it uses a backend.
//!
//! A move changes the user table, and then searches the registry. A login or task enters the registry, and then reads
//! the user table here. So one of the two sees the other. The same holds for a suspension and for a new map. Both
//! functions take a [`LiveSession`], which only the registry makes, so the look cannot come before the entry.

use homing_core::Mono;
use homing_user_table::homes::Wake;
use homing_wire::upgrade::PlaceAnswer;

use super::home_gate::{Closed, HomeGate, Wanted};
use super::{Placement, UserBackend};
use crate::registry::LiveSession;

/// What the look may do to the user table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableAccess {
    /// It only reads: no backend has accepted the name yet.
    Peek,
    /// It enters the user, whom the backend has accepted.
    Claim,
}

/// An entry of the registry whose place needs confirming.
pub(crate) struct SecondLook<'a> {
    pub entered: &'a LiveSession,
    pub access: TableAccess,
}

impl SecondLook<'_> {
    /// Checks the user's home and backend. [`PlaceAnswer::Granted`]: the entry is where its user lives, and a later move
    /// finds it. `wake` is as for [`HomeGate::pass`].
    pub fn confirm(
        self,
        gate: &mut HomeGate,
        wanted: Wanted<'_>,
        wake: impl FnOnce() -> Wake,
        placement: &mut Placement,
        now: Mono,
    ) -> Result<PlaceAnswer, Closed> {
        let tag = gate.pass(wanted, wake, placement, now)?;
        Ok(match wanted.is_fixed {
            true => PlaceAnswer::Granted,
            false => self.confirm_under(tag, placement, now),
        })
    }

    /// Checks the backend alone, for a caller that has found the user's `tag` since the entry.
    pub fn confirm_under(self, tag: &[u8], placement: &mut Placement, now: Mono) -> PlaceAnswer {
        let about = &self.entered.about;
        if about.tag.as_deref() != Some(tag) {
            return PlaceAnswer::Moving;
        }
        let Some(user) = placement.identity(tag, about.hash) else {
            return PlaceAnswer::Refused;
        };
        match self.access {
            TableAccess::Claim => placement.claim(user, about.backend, 0, now).into(),
            TableAccess::Peek => match placement.peek(user, 0) {
                UserBackend::At(place) if place.address.id() == about.backend => {
                    PlaceAnswer::Granted
                }
                other => other.into(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use homing_kit::user_table::with_backends;

    use super::*;
    use crate::registry::tests::about;

    /// A move may end between a login's choice of a backend and its entry in the registry. No kick finds that login.
    #[test]
    fn a_login_is_confirmed_only_at_the_present_backend_of_its_user() {
        let user_table = Arc::new(with_backends(2));
        let mut placement = Placement {
            snapshot: user_table.cache(),
            user_table,
            hasher: Default::default(),
            registry: Arc::default(),
            secured: Arc::default(),
            renamed_left: 0,
            is_local: true,
        };
        let user = placement.key(b"ann");
        let UserBackend::At(place) = placement.peek(user, 143) else {
            panic!("the user has no backend");
        };
        let present = place.address.id();
        for host in [1, 2] {
            let about = about("ann", user.hash.0, host);
            let backend = about.backend;
            let entry = placement.registry.enter((0, 1), about, "SID", Mono(1));
            let look = SecondLook {
                entered: entry.live(),
                access: TableAccess::Peek,
            };
            let expected = match backend == present {
                true => PlaceAnswer::Granted,
                false => PlaceAnswer::At(present),
            };
            assert_eq!(look.confirm_under(b"", &mut placement, Mono(1)), expected);
        }
    }
}
