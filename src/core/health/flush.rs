//! When the users of a backend that is down leave it.

use super::common_failures::takes_users;
use super::{Backend, Health, Kind, Step, Verdict, View};
use crate::Mono;
use crate::ring::Request;
use homing_wire::identity::BackendId;

/// Users that are still there so long after all were moved are ordered to leave once more: they came while others did
/// not know yet that the backend is down.
pub(super) const AGAIN: u64 = 5 * Mono::SECOND;

/// A command to leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlushState {
    /// Users are being moved.
    Moving,
    /// All were looked at, then.
    Over(Mono),
}

impl Health {
    /// All users of a backend were looked at that [`Request::ResetUsers`] was asked for, or it was refused.
    pub fn flushed(&mut self, backend: BackendId, now: Mono) {
        if let Some(left) = self.left.get_mut(&backend) {
            *left = FlushState::Over(now);
        }
    }

    /// The next failure of a backend is another one, whose users leave at once.
    pub(super) fn forget_flushes(&mut self, view: &View) {
        let is_down = |backend: &BackendId| view.backends.get(backend).is_some_and(|it| it.down);
        self.left.retain(|backend, _| is_down(backend));
    }

    /// Has the users of a backend leave, if they can go where it is better.
    pub(super) fn empty(&mut self, id: BackendId, backend: &Backend, view: &View, now: Mono) {
        let lately = match self.left.get(&id) {
            None => false,
            Some(FlushState::Moving) => true,
            Some(FlushState::Over(at)) => now.since(*at) < AGAIN,
        };
        if backend.users == 0 || lately || !self.has_room_elsewhere(id, backend, view, now) {
            return;
        }
        self.left.insert(id, FlushState::Moving);
        let flush = Request::ResetUsers {
            backend: Some(id),
            max: None,
        };
        self.steps.push(Step::Ask(flush));
    }

    /// Whether users that leave a backend get to one that works. They wait until those are down that are about to be,
    /// and until it is known of each other one whether it fails too. They do not wait for one whose fence command has
    /// failed: that may last, and most of them go elsewhere.
    fn has_room_elsewhere(&self, id: BackendId, backend: &Backend, view: &View, now: Mono) -> bool {
        let others = view.backends.iter();
        let mut others = others
            .filter(|(other, it)| **other != id && it.tag == backend.tag && takes_users(it))
            .filter(|(other, backend)| {
                let status = self.fence_status(**other, backend, now);
                !status.is_some_and(|status| status.is_failure())
            })
            .peekable();
        others.peek().is_some()
            && others.all(|(&other, _)| !self.may_fail_too(other, id, view, now))
    }

    fn may_fail_too(&self, other: BackendId, backend: BackendId, view: &View, now: Mono) -> bool {
        match self.marks.get(other).kind {
            // Its state is an operator's.
            Kind::Held => return false,
            Kind::Falling => return true,
            Kind::Auto | Kind::Down | Kind::Rising(_) => {}
        }
        match self.consensus(other, view, now) {
            Verdict::Good | Verdict::NotAccepting => false,
            Verdict::Failed => true,
            // A tie may last, and takes no backend down.
            Verdict::Unknown if self.is_outvoted(other, view, now) => false,
            // A failure that begins later is another one: else somebody would always be in doubt in a large tier.
            Verdict::Unknown => {
                let down_since = now.0.saturating_sub(self.marks.age(backend, now));
                let began = |since: Mono| since.0 <= down_since;
                let mut watches = self.watches_of(other);
                watches.any(|(probe, watch)| {
                    watch.failing.is_some_and(began) || self.common_failures.leaves_out(*probe)
                })
            }
        }
    }
}
