//! Users whose processes must be gone before their move is announced. Their logins wait at all proxies meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_core::{Mono, UserHash};
use homing_wire::identity::BackendId;
use parking_lot::Mutex;

/// How long one order counts. The ring repeats it five times a second, and holds up the logins for seconds more.
const ORDER_LASTS: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Order {
    until: Mono,
    /// When the last `who` was sent that has lacked the user.
    absent_at: Option<Mono>,
}

/// The orders of the ring, which the thread of the kicks reads.
#[derive(Default)]
pub(super) struct DepartingUsers(Mutex<BTreeMap<BackendId, BTreeMap<UserHash, Order>>>);

impl DepartingUsers {
    /// Gives or repeats an order. Returns whether it is new, and when a `who` has last lacked the user.
    pub fn order(&self, user: UserHash, backend: BackendId, now: Mono) -> (bool, Option<Mono>) {
        let mut all = self.0.lock();
        let orders = all.entry(backend).or_default();
        let known = orders.get(&user).filter(|order| now < order.until).copied();
        let absent_at = known.and_then(|order| order.absent_at);
        let until = now + ORDER_LASTS;
        orders.insert(user, Order { until, absent_at });
        (known.is_none(), absent_at)
    }

    /// Whether any order for a backend is in force. Those that are not are forgotten.
    pub fn has_orders(&self, backend: BackendId, now: Mono) -> bool {
        let mut all = self.0.lock();
        if let Some(orders) = all.get_mut(&backend) {
            orders.retain(|_, order| now < order.until);
            if orders.is_empty() {
                all.remove(&backend);
            }
        }
        all.contains_key(&backend)
    }

    pub fn contains(&self, user: UserHash, backend: BackendId, now: Mono) -> bool {
        let all = self.0.lock();
        let order = all.get(&backend).and_then(|orders| orders.get(&user));
        order.is_some_and(|order| now < order.until)
    }

    /// Takes the answer to a `who` that was sent at `asked`.
    pub fn listed(&self, backend: BackendId, is_listed: impl Fn(UserHash) -> bool, asked: Mono) {
        let mut all = self.0.lock();
        for (&user, order) in all.get_mut(&backend).into_iter().flatten() {
            order.absent_at = (!is_listed(user)).then_some(asked);
        }
    }
}
