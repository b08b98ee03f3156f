//! Backends and users of before a restart. What a complete ring says counts more than they do, and the settings count
//! less (docs/protocol/ring-extensions.md, a start with saved backends).

use std::time::Duration;

use super::saved::{Recall, SavedBackends, as_saved};
use super::{BackendLines, Fate, knows_a_ring};
use crate::Wall;
use crate::backends::{Merged, SURE};
use crate::future::{at_most_now, is_evidence};
use crate::registry::EndSessions;
use crate::ring::driver::{Event, LocalProxy, Table};
use crate::ring::tier::TierState;
use crate::state::SavedBackend;
use homing_wire::identity::BackendId;

/// After this long two proxies that have met have told each other all users.
const MEETING: Duration = Duration::from_secs(10);

impl BackendLines {
    /// Whether users that were saved are taken in.
    pub fn recall(&self) -> Recall {
        self.recall
    }

    /// Whether the backends may still be those of an outdated state file.
    pub fn has_saved(&self) -> bool {
        self.saved.is_some()
    }

    /// The proxy's backends are these saved ones. `gone` had been removed. `clocks_differed`: a neighbour had another
    /// clock when they were saved.
    pub fn remember(
        &mut self,
        backends: &[SavedBackend],
        mut gone: Vec<(BackendId, Wall)>,
        clocks_differed: bool,
        tier: &mut TierState,
    ) {
        if tier.is_handshaked() {
            return;
        }
        let now = tier.now().wall;
        let is_plausible = backends.iter().all(|saved| saved.has_plausible_times(now))
            && gone.iter().all(|&(_, when)| is_evidence(when, now));
        for (_, when) in &mut gone {
            *when = at_most_now(*when, now);
        }
        // Others may begin with their settings. As if both had been changed a moment ago, the later change counts until
        // the ring is told.
        for backend in backends {
            tier.note_own_change(backend.id, true);
        }
        self.saved = Some(SavedBackends {
            backends: backends.iter().map(|saved| saved.read_at(now)).collect(),
            gone,
            has_met_ring: false,
            has_doubtful_times: clocks_differed || !is_plausible,
            is_void: false,
        });
    }

    /// This proxy joins its ring again. Its backends count as saved ones from now on.
    pub fn begin_rejoining(&mut self, tier: &mut TierState) {
        self.recall = Recall::NotYet;
        self.missed_flush = None;
        self.ring_lead = None;
        let gone = tier.backends().gone().collect();
        self.remember(&as_saved(tier.backends()), gone, false, tier);
    }

    /// A proxy of a complete ring sends its backends. `has_stamps`: with the times of their commands.
    pub fn ring_found(&mut self, has_stamps: bool) {
        self.recall = Recall::Never;
        match &mut self.saved {
            Some(saved) if has_stamps => saved.has_met_ring = true,
            saved => *saved = None,
        }
    }

    /// Nobody was found. What was saved counts, until another proxy brings something later.
    pub fn begin_alone(&self, tier: &mut TierState) {
        if self.recall == Recall::NotYet {
            let users_last = self.saved.as_ref().map(|_| tier.user_expiry());
            let until = tier.now().mono + users_last.unwrap_or_default();
            tier.mesh.standing_mut().set_begun_alone_until(Some(until));
        }
    }

    /// The ring is synced, or this proxy is alone. Saved users count, unless a complete ring was found.
    pub fn ring_synced(&mut self) {
        if self.recall == Recall::NotYet {
            self.recall = Recall::Now;
        }
    }

    /// Tells a new ring of backends as they were saved, where proxies that had only their settings have changed them.
    pub fn restore_saved(&mut self, tier: &mut TierState) {
        let Some(saved) = self
            .saved
            .as_mut()
            .filter(|_| tier.is_handshaked() && tier.is_synced())
        else {
            return;
        };
        saved.keep_later(tier.backends(), tier.now().wall);
        // Changes in a row could undo each other.
        let may_change = |saved: &mut SavedBackends| {
            saved
                .backends
                .iter()
                .all(|backend| tier.may_change(backend.id))
        };
        let Some(saved) = self.saved.take_if(may_change) else {
            return;
        };
        let count = saved.backends.len() + saved.gone.len();
        if count == 0 {
            return;
        }
        if saved.is_void {
            return tier.mesh.log(Event::NotRecalled(count));
        }
        tier.mesh.log(Event::Recalled(count));
        for backend in saved.backends {
            if let Some(Merged::Changed { .. }) = self.merge(&backend.as_line(), SURE, tier) {
                tier.announce_backend(backend.id, None, None);
                tier.sync_ring();
            }
        }
        for (id, _) in saved.gone {
            self.drop_backend(id, Fate::Removed, None, None, tier);
        }
    }

    /// Forgets the users that are remembered from before their backend was emptied. If this proxy has missed that,
    /// others first say where they are now: sessions here that are elsewhere then end.
    pub fn forget_emptied<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        let has_met =
            |since: &mut _| tier.is_synced() && tier.now().mono.duration_since(*since) >= MEETING;
        self.has_emptied |= self.missed_flush.take_if(has_met).is_some();
        if std::mem::take(&mut self.has_emptied) {
            let snapshot = tier.fresh(table);
            let now = tier.now().wall;
            let has_restarted = !knows_a_ring(tier);
            tier.change_all_users(table, |shard| {
                shard.forget_at_closed_backends(now, &snapshot);
                if has_restarted {
                    shard.forget_remembered_before_flush(now, &snapshot);
                }
            });
            table.proxy().end_sessions(EndSessions::Displaced(None));
        }
    }
}
