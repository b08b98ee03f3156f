//! The [`second_look`] of the mail threads, together with the check of the user's home.
//!
//! A suspension and a new map search the registry as a move does, so the same order protects them. Both functions take
//! a [`LiveSession`], which only the registry makes, so the look cannot come before the entry.

use homing_core::Mono;
pub(crate) use homing_core::registry::TableAccess;
use homing_core::registry::second_look;
use homing_core::users::Verdict;
use homing_user_table::homes::Wake;
use homing_wire::upgrade::PlaceAnswer;

use super::Placement;
use super::home_gate::{Closed, HomeGate, Wanted};
use crate::registry::LiveSession;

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
        let places = &mut placement.places();
        match second_look(self.entered.registered(), tag, self.access, places, now) {
            Verdict::Granted => PlaceAnswer::Granted,
            Verdict::Elsewhere(home) => PlaceAnswer::At(home),
            Verdict::Moving => PlaceAnswer::Moving,
            Verdict::Later(_) => PlaceAnswer::Later,
            Verdict::Refused => PlaceAnswer::Refused,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use homing_kit::user_table::with_backends;

    use super::*;
    use crate::placement::UserBackend;
    use crate::registry::tests::about;

    /// A move may end between a login's choice of a backend and its entry in the registry. No kick finds that login.
    #[test]
    fn a_login_is_confirmed_only_at_the_present_backend_of_its_user() {
        let user_table = Arc::new(with_backends(2));
        let mut placement = Placement {
            snapshot: user_table.cache(),
            user_table,
            hasher: Default::default(),
            password_tests: Default::default(),
            registry: Arc::default(),
            renamed_left: 0,
            is_local: true,
        };
        let user = placement.key(&homing_mail::name::MailboxName::normalised("ann"));
        let UserBackend::At(present) = placement.peek(user) else {
            panic!("the user has no backend");
        };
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
