//! The steps of a locator's change at this proxy: its sessions at the backend end, and the backend opens again.

use crate::registry::EndSessions;
use crate::ring::driver::{Event, Kick, LocalProxy, LocatorEvent, Table};
use crate::ring::leases::{LOOK, Situation};
use crate::ring::moves::UserMoves;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use homing_wire::identity::BackendId;

/// Ends the sessions at backends whose address has changed. The snapshot that closes them must be published: either a
/// login sees that, or this sees the login.
pub(super) fn end_sessions<T: Table>(tier: &mut TierState, table: &mut T) {
    let mut former = Vec::new();
    for (&backend, closure) in &mut tier.locators.closed {
        if !closure.has_sessions {
            continue;
        }
        // The process before an upgrade may list more sessions. So this is read first.
        closure.has_sessions = !table.proxy().knows_all_tasks();
        table.proxy().end_sessions(EndSessions::Relocated(backend));
        former.extend(closure.former.take().map(|address| (backend, address)));
    }
    for (backend, address) in former {
        let listed = tier.backends().find(backend);
        if let Some(name) = listed.and_then(|listed| listed.name.clone()) {
            tier.begin_kick(Kick::AtAddress { name, address });
        }
    }
}

/// Opens the backends whose change is over, and plans the next look at the others. Returns whether any was opened.
pub(super) fn open_backends<T: Table>(
    moves: &UserMoves,
    tier: &mut TierState,
    table: &mut T,
) -> bool {
    if tier.locators.closed.is_empty() {
        return false;
    }
    let now = tier.now().mono;
    let situation = Situation::of(tier, || moves.ending_sessions(tier, table).is_empty());
    let mut opened: Vec<BackendId> = Vec::new();
    for (&backend, closure) in &mut tier.locators.closed {
        let barrier = &mut closure.barrier;
        if barrier.advance(&situation) {
            tier.questions.urge_roll_call();
        }
        if barrier.is_clear() && !closure.has_sessions {
            opened.push(backend);
        } else if situation.has_nobody_to_ask || closure.has_sessions {
            tier.mesh.timers_mut().advance(Timer::Locators, now + LOOK);
        } else if let Some(until) = barrier.deadline() {
            tier.mesh.timers_mut().advance(Timer::Locators, until);
        }
    }
    for &backend in &opened {
        let closure = tier.locators.closed.remove(&backend);
        let is_news = closure.is_some_and(|closure| closure.has_changed);
        if let Some(&address) = tier.locators.addresses.get(&backend).filter(|_| is_news) {
            let event = LocatorEvent::Confirmed { backend, address };
            tier.mesh.log(Event::Locator(event));
        }
    }
    !opened.is_empty()
}
