//! Backends and users of before a power cut: what a complete ring says counts more, the settings count
//! less (docs/protocol/ring.md, a start with saved backends).

use std::net::IpAddr;

use super::{Event, Ring, Table};
use crate::Wall;
use crate::backends::{Backends, GONE_SECS, Merged, SURE};
use crate::state::SavedBackend;
use crate::users::{SHARDS, Shard};

/// Whether users that were saved are taken in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recall {
    /// Perhaps a complete ring is found.
    NotYet,
    /// Nobody knows better.
    Now,
    /// A complete ring was found: what it does not know was forgotten for a reason.
    Never,
}

/// Backends from the state file that the ring has not heard about yet.
#[derive(Debug)]
pub(super) struct Recalled {
    backends: Vec<SavedBackend>,
    /// Backends that had been removed, and when; 0: nobody knows.
    gone: Vec<(IpAddr, Wall)>,
    /// A complete ring was found: only orders that it has missed count.
    missed: bool,
}

impl Ring {
    /// The director's backends are these, which were saved ([`crate::snapshot_builder::SnapshotBuilder::recall`]);
    /// `gone` had been removed, then or nobody knows when. Before [`super::Input::Start`].
    pub fn recall_backends(&mut self, mut backends: Vec<SavedBackend>, gone: Vec<(IpAddr, Wall)>) {
        if self.standing.handshaked {
            return;
        }
        // Others may begin with their settings: as if both had been changed a moment ago, the later
        // change counts until the ring is told.
        for backend in &mut backends {
            let stamps = &mut backend.stamps;
            stamps.ordered = stamps.ordered.min(self.now.wall.0);
            self.director.mark_backends().mark_ordered(backend.ip, true);
        }
        self.recalled = Some(Recalled {
            backends,
            gone,
            missed: false,
        });
    }

    /// Whether users that were saved are taken in.
    pub fn recall(&self) -> Recall {
        self.recall
    }

    /// A director in a complete ring has sent its backends; `stamped`: with the times of their orders. Users that it
    /// does not know were forgotten for a reason.
    pub(super) fn forget_recalled<T: Table>(&mut self, stamped: bool, table: &mut T) {
        self.recall = Recall::Never;
        match &mut self.recalled {
            Some(recalled) if stamped => recalled.missed = true,
            recalled => *recalled = None,
        }
        self.forget_finished_moves();
        // These may have sessions here, which must end if the ring has them elsewhere.
        if self.is_rejoining {
            return;
        }
        self.recent_lines.forget();
        for shard in 0..SHARDS {
            table.with(shard, Shard::forget_remembered);
        }
        table.displaced(None);
    }

    /// We are in a complete ring, or alone.
    pub(super) fn recall_if_nobody_knows_better(&mut self) {
        if self.recall == Recall::NotYet {
            self.recall = Recall::Now;
        }
    }

    /// Tells a new ring of backends as they were, where those who had only their settings have made them
    /// something else.
    pub(super) fn insist(&mut self) {
        if self.recalled.is_none() || !self.standing.handshaked || !self.standing.synced {
            return;
        }
        let Some(Recalled {
            backends,
            gone,
            missed,
        }) = self.recalled.take()
        else {
            return;
        };
        let list = self.director.backends();
        let now = self.now.wall;
        let counts = |it: &SavedBackend| is_later(list, it, missed, now);
        let (other, _): (Vec<_>, Vec<_>) = backends.into_iter().partition(counts);
        let was_later = |(ip, when): &(IpAddr, Wall)| {
            let known = list.find(*ip).map(|known| known.ordered);
            known.is_some_and(|ordered| ordered < *when || (ordered == *when && !missed))
        };
        let gone: Vec<_> = gone.into_iter().filter(was_later).collect();
        if other.iter().any(|backend| !self.may_change(backend.ip)) {
            // Changes in a row could undo each other.
            self.recalled = Some(Recalled {
                backends: other,
                gone,
                missed,
            });
            return;
        }
        let count = other.len() + gone.len();
        if count > 0 {
            self.say(Event::Recalled(count));
        }
        for backend in other {
            if let Some(Merged::Changed { .. }) = self.merge_host(&backend.as_line(), SURE) {
                let own = self.own_origin();
                self.tell_host(backend.ip, own, None);
                self.sync_ring();
            }
        }
        for (ip, _) in gone {
            let own = self.own_origin();
            self.drop_host(ip, true, own, None);
        }
    }
}

/// Whether a backend was ordered to be otherwise than the ring has it, and that is the last order. Of two that
/// say no time the saved one counts, but not against a complete ring.
fn is_later(list: &Backends, saved: &SavedBackend, missed: bool, now: Wall) -> bool {
    let ordered = Wall(saved.stamps.ordered);
    if list.is_as_told(&saved.as_line()) {
        return false;
    }
    match (list.find(saved.ip), list.gone_since(saved.ip)) {
        (Some(known), _) => known.ordered < ordered || (known.ordered == ordered && !missed),
        (None, Some(gone)) => gone < ordered,
        // A complete ring that does not remember its removal has never known it, or not for long.
        (None, None) => !missed || ordered.0 + GONE_SECS > now.0,
    }
}
