//! Proxies that answer our dials, and do not let us in (docs/guides/ring.md, splits).

use std::collections::BTreeMap;
use std::time::Duration;

use super::Mesh;
use crate::members::Rejection;
use homing_wire::ring::MemberId;

/// A proxy that should be our right is dialled every few seconds. An older rejection is of one that is needed no more.
const OUTDATED: Duration = Duration::from_secs(20);

impl Mesh {
    /// The listed proxies whose last answer was a rejection.
    pub fn rejections(&self) -> BTreeMap<MemberId, Rejection> {
        let listed = self.members.iter().filter(|member| !member.removed);
        let rejecting = listed.filter_map(|member| {
            let (rejection, at) = member.rejection()?;
            (self.now.mono.duration_since(at) < OUTDATED).then_some((member.id, rejection))
        });
        rejecting.collect()
    }

    /// Whether this proxy must not serve: an operator has removed it, or a majority refuses it.
    pub fn is_excluded(&self) -> bool {
        self.removals().excludes(self.me()) || self.is_refused_by_majority()
    }

    /// Whether this is a named proxy outside of a ring, and a majority of its list has proved itself and refuses it.
    /// That majority serves without it. Proxies that are dead, or that prove nothing, may serve nobody.
    fn is_refused_by_majority(&self) -> bool {
        if !self.is_named() || self.has_both_neighbours() {
            return false;
        }
        let rejections = self.rejections().into_values();
        let refusing = rejections.filter(|rejection| *rejection == Rejection::RefusesUs);
        2 * refusing.count() > self.listed().count()
    }
}
