//! The floor of a tag with a standby. Only the side that serves counts, and a healthy standby lets all primaries go.

use super::condition::Condition;
use super::{Backend, Health, Kind, Verdict, View};
use crate::Mono;
use crate::pairs::PairRole;
use homing_wire::identity::BackendId;

/// The standby that would take over a tag if its primaries were down.
pub(super) fn ready_standby(tag: &[u8], view: &View) -> Option<BackendId> {
    let is_ready = |it: &Backend| it.role == Some(PairRole::Standby) && !it.down && it.weight > 0;
    let mut backends = view.backends.iter();
    let found = backends.find(|(_, it)| it.tag == tag && is_ready(it));
    found.map(|(backend, _)| *backend)
}

impl Health {
    /// Whether all primaries of a tag that are up fail here or by a quorum, while its standby passes all. Then nothing has
    /// failed that both sides share.
    pub(super) fn sees_failover(&self, tag: &[u8], view: &View) -> bool {
        ready_standby(tag, view).is_some_and(|standby| self.has_no_objection(standby, view))
            && self.can_all_primaries_go(tag, view, |primary| {
                self.fails_here(primary)
                    || self.consensus(primary, view, self.now) == Verdict::Failed
            })
    }

    /// Whether a backend passes all checks here, or only this proxy's path to it is cut.
    fn has_no_objection(&self, backend: BackendId, view: &View) -> bool {
        self.watches_of(backend)
            .all(|(&probe, watch)| self.check_condition(probe, watch) == Some(Condition::Good))
            || self.is_only_unreachable(backend, view)
    }

    /// Whether a quorum sees the same, so that the floor does not hold. A standby that no check concerns is healthy.
    pub(super) fn agrees_on_failover(&self, tag: &[u8], view: &View, now: Mono) -> bool {
        let says = |backend, verdict| self.consensus(backend, view, now) == verdict;
        let is_healthy =
            |backend| says(backend, Verdict::Good) || self.watches_of(backend).next().is_none();
        ready_standby(tag, view).is_some_and(is_healthy)
            && self.sees_failover(tag, view)
            && self.can_all_primaries_go(tag, view, |backend| says(backend, Verdict::Failed))
    }

    /// Whether a standby that is down must stay so, because no primary works from which it could catch up. Once up, it
    /// would take over with an outdated copy.
    pub(super) fn is_stale_standby(&self, backend: &Backend, view: &View, now: Mono) -> bool {
        if backend.role != Some(PairRole::Standby) || !backend.down {
            return false;
        }
        let is_primary =
            |other: &Backend| other.tag == backend.tag && other.role == Some(PairRole::Primary);
        let mut primaries = view
            .backends
            .iter()
            .filter(|(_, other)| is_primary(other))
            .peekable();
        let fails = |id| match self.consensus(id, view, now) {
            Verdict::Good => self.fails_here(id) && !self.is_only_unreachable(id, view),
            Verdict::Failed => true,
            Verdict::NotAccepting | Verdict::Unknown => self.fails_here(id),
        };
        primaries.peek().is_some() && primaries.all(|(&id, primary)| primary.down || fails(id))
    }

    /// A primary that an operator holds stays up, and with it the tag stays where it is.
    fn can_all_primaries_go(
        &self,
        tag: &[u8],
        view: &View,
        fails: impl Fn(BackendId) -> bool,
    ) -> bool {
        let is_up = |it: &Backend| it.role == Some(PairRole::Primary) && !it.down;
        let backends = view.backends.iter();
        let mut up = backends.filter(|(_, it)| it.tag == tag && is_up(it));
        up.all(|(&backend, _)| fails(backend) && self.marks.get(backend).kind != Kind::Held)
    }
}
