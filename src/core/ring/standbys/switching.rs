//! The steps of a tag's switch at this proxy: its sessions at the other side end, and it opens again.

use std::time::Duration;

use super::promotions;
use super::switches::{backends_of, log_tag};
use crate::registry::EndSessions;
use crate::ring::driver::{Kick, LocalProxy, NOWHERE, Table, TagEvent};
use crate::ring::leases::{LOOK, Rule, Situation};
use crate::ring::moves::UserMoves;
use crate::ring::moves::leaving::hashed_backend;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;

/// Deliveries and commands at a backend that is up may finish for this long. All logins of the tag wait meanwhile.
const TASK_LIMIT: Duration = Duration::from_secs(5);

/// Takes the steps that are due in all switches.
pub(crate) fn advance<T: Table>(moves: &mut UserMoves, tier: &mut TierState, table: &mut T) {
    tier.refresh(table);
    tier.mesh.timers_mut().stop(Timer::Switches);
    moves.forget_lost(tier, table);
    while tier.may_kick()
        && let Some(key) = tier.switches.strays.pop_first()
    {
        // A late kick must spare the user's new sessions.
        let home = hashed_backend(key, tier);
        tier.begin_kick(Kick::Hash(key.hash, home.unwrap_or(NOWHERE)));
    }
    for tag in tier.switches.by_tag.keys().cloned().collect::<Vec<_>>() {
        end_idle_sessions(&tag, tier, table);
        open_tag(&tag, moves, tier, table);
    }
}

/// Ends this proxy's sessions at the side of a tag that does not serve.
fn end_idle_sessions<T: Table>(tag: &[u8], tier: &mut TierState, table: &mut T) {
    let now = tier.now().mono;
    let switch = tier.switches.by_tag.get(tag);
    let Some(switch) = switch.filter(|switch| switch.end_sessions.is_some_and(|at| at <= now))
    else {
        return;
    };
    let is_early =
        now.duration_since(switch.barrier.begun()) < TASK_LIMIT.min(tier.limits().move_limit / 2);
    let mut has_tasks = false;
    for backend in backends_of(tag, tier.backends()) {
        if !tier.snapshot().serves(backend.slot) {
            let spared = table.proxy().end_sessions(EndSessions::Switched {
                backend: backend.id,
                spares_tasks: is_early && !backend.down,
            });
            has_tasks |= spared > 0;
        }
    }
    if let Some(switch) = tier.switches.by_tag.get_mut(tag) {
        switch.end_sessions = has_tasks.then(|| now + LOOK);
    }
}

/// Opens a tag if its switch is over, or else plans the next look.
fn open_tag<T: Table>(tag: &[u8], moves: &UserMoves, tier: &mut TierState, table: &mut T) {
    let now = tier.now().mono;
    let is_unsaved = tier.switches.is_unsaved(tag, tier.records());
    let situation = Situation::of(tier, || moves.ending_sessions(tier, table).is_empty());
    let Some(switch) = tier.switches.by_tag.get_mut(tag) else {
        return;
    };
    if switch.barrier.advance(&situation) {
        tier.questions.urge_roll_call();
    }
    if !switch.barrier.is_clear() || is_unsaved || switch.end_sessions.is_some() {
        let alone = situation.has_nobody_to_ask.then(|| now + LOOK);
        let waits = [alone, switch.barrier.deadline()]
            .into_iter()
            .filter(|_| !switch.barrier.is_clear());
        for look in waits.chain([switch.end_sessions]).flatten() {
            tier.mesh.timers_mut().advance(Timer::Switches, look);
        }
        return;
    }
    switch.is_ready = true;
    let is_known = switch.barrier.rule() == Rule::Switch;
    if promotions::is_awaited(tag, tier) {
        return;
    }
    if is_known {
        log_tag(tag, TagEvent::Switched, &mut tier.mesh);
        // Sessions that an upgrade has handed over meanwhile.
        table.proxy().end_sessions(EndSessions::Displaced(None));
    }
    tier.open_tag(tag);
}
