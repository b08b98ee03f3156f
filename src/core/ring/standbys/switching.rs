//! The steps of a tag's switch at this proxy: its sessions at the other side end, and it opens again.

use super::promotions;
use super::switches::log_tag;
use crate::registry::EndSessions;
use crate::ring::driver::{Kick, LocalProxy, NOWHERE, Table, TagEvent};
use crate::ring::leases::{Rule, Situation};
use crate::ring::moves::UserMoves;
use crate::ring::moves::leaving::hashed_backend;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;

/// Takes the steps that are due in all switches.
pub(crate) fn advance<T: Table>(moves: &mut UserMoves, tier: &mut TierState, table: &mut T) {
    tier.refresh(table);
    tier.mesh.timers_mut().stop(Timer::Switches);
    moves.forget_lost(tier, table);
    while let Some(key) = tier.next_stray() {
        // A late kick must spare the user's new sessions.
        let home = hashed_backend(key, tier);
        tier.begin_kick(Kick::Hash(key.hash, home.unwrap_or(NOWHERE)));
    }
    for tag in tier.switches().by_tag.keys().cloned().collect::<Vec<_>>() {
        tier.end_switched_sessions(&tag, table);
        open_tag(&tag, moves, tier, table);
    }
}

/// Opens a tag if its switch is over, or else plans the next look.
fn open_tag<T: Table>(tag: &[u8], moves: &UserMoves, tier: &mut TierState, table: &mut T) {
    let situation = Situation::of(tier, || moves.ending_sessions(tier, table).is_empty());
    let Some(rule) = tier.advance_switch(tag, &situation) else {
        return;
    };
    if promotions::is_awaited(tag, tier) {
        return;
    }
    if rule == Rule::Switch {
        log_tag(tag, TagEvent::Switched, &mut tier.mesh);
        // Sessions that an upgrade has handed over meanwhile.
        table.proxy().end_sessions(EndSessions::Displaced(None));
    }
    tier.open_tag(tag);
}
