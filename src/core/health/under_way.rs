//! The failovers that are worth a login's wait.

use std::collections::BTreeSet;

use super::floor::takes_users;
use super::{Backend, Health};
use homing_wire::identity::BackendId;

impl Health {
    /// The backends whose users will soon have another one, unless something else fails.
    ///
    /// A failover is under way from the first failed probe until the users have moved, including the fence command and
    /// its wait for a restart. Nothing that can last for minutes counts: the floor, a shared failure and the boot time
    /// after it, a failed fence command, a tied vote, or a manual override.
    pub fn failovers_under_way(&self) -> BTreeSet<BackendId> {
        let can_act = self.tier_obstacle().is_none();
        let Some(view) = self.view.as_ref().filter(|_| can_act) else {
            return BTreeSet::new();
        };
        let capacities = self.capacities(view);
        let is_under_way = |id: BackendId, backend: &Backend| {
            let all = view.backends.iter();
            let mut others =
                all.filter(|(other_id, other)| **other_id != id && other.tag == backend.tag);
            if backend.down {
                self.marks.get(id).is_down_by_health()
                    && backend.users > 0
                    && others.any(|(&id, other)| takes_users(other) && self.may_work(id, view))
            } else {
                // A standby takes no users before the failover.
                self.is_about_to_go_down(id, backend, 0, &capacities, view)
                    && others.any(|(_, other)| !other.down && other.weight > 0)
            }
        };
        let backends = view.backends.iter();
        let failing = backends.filter(|(id, backend)| is_under_way(**id, backend));
        failing.map(|(id, _)| *id).collect()
    }
}
