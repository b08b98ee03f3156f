//! Records the [hash ring of a lost proxy](LostRing), and closes its backends on evidence.

use std::collections::BTreeMap;
use std::time::Duration;

use super::is_required;
use crate::evidence::{GivenUp, LostRing, Share};
use crate::records::RecordKind;
use crate::ring::driver::{BackendConnections, Table};
use crate::ring::records::RecordKeeper;
use crate::ring::tier::{TierState, takes_users};
use crate::ring::timers::Timer;
use crate::{Mono, UserHash, UserKey};
use homing_wire::identity::BackendId;

/// The pause between two looks for a backend's `who` is half the age of the record, within these limits.
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The backends of a hash ring, with their weights.
pub(crate) type Weights = Vec<(BackendId, u32)>;

pub(super) fn present_weights(tier: &TierState) -> Weights {
    let usable = tier.backends().iter().filter(|it| takes_users(it));
    usable.map(|it| (it.id, it.weight)).collect()
}

/// Records the hash ring of a lost proxy. `number` is a stamp of the records: the ring with the lower one counts first.
pub(super) fn record(
    number: u64,
    weights: Weights,
    records: &mut RecordKeeper,
    tier: &mut TierState,
) {
    let weights = weights.into_iter().filter(|it| is_required(it.0, tier));
    let ring = LostRing::new(number, tier.now().wall, weights);
    let earlier = LostRing::all(tier.records());
    for (&backend, &share) in &ring.shares {
        // Without room the ring stays incomplete, and is lifted with the loss.
        let _ = records.change(&ring.change(backend, share), tier);
    }
    // So a proxy that keeps crashing leaves one ring.
    let is_replaced = |it: &&LostRing| it.number < ring.number && it.weights().eq(ring.weights());
    for replaced in earlier.iter().rev().take_while(is_replaced) {
        lift(replaced, records, tier);
    }
}

fn lift(ring: &LostRing, records: &mut RecordKeeper, tier: &mut TierState) {
    for &backend in ring.shares.keys() {
        records.lift(RecordKind::LostRing, &ring.key(backend), tier);
    }
}

/// The rings in force, as of the last [`LostRings::review`].
#[derive(Debug, Default)]
pub(super) struct LostRings {
    /// Since when this process knows each ring, by its number. An earlier `who` says nothing of it.
    known_since: BTreeMap<u64, Mono>,
    /// The open backends, each with the latest of those times.
    open: BTreeMap<BackendId, Mono>,
}

impl LostRings {
    /// Since when this process knows that unknown users may have processes at a backend. `None`: they have none.
    pub fn open_since(&self, backend: BackendId) -> Option<Mono> {
        self.open.get(&backend).copied()
    }

    pub fn open_backends(&self) -> impl Iterator<Item = BackendId> {
        self.open.keys().copied()
    }

    /// Closes the backends that have no unknown user any more, and lifts the rings without an open one.
    pub fn review<T: Table>(
        &mut self,
        given_up: &GivenUp,
        records: &mut RecordKeeper,
        tier: &mut TierState,
        table: &mut T,
    ) {
        let now = tier.now().mono;
        let mut rings = LostRing::all(tier.records());
        let since = |ring: &LostRing| self.known_since.get(&ring.number).copied().unwrap_or(now);
        self.known_since = rings.iter().map(|it| (it.number, since(it))).collect();
        self.note_open(&rings);
        // Both proxies of two must go on placing alike while they do not hear each other.
        if tier.is_synced() && !tier.leases().is_half() {
            let listed = self.enter_listed_users(tier, table);
            for ring in &mut rings {
                for backend in Vec::from_iter(ring.open_backends()) {
                    if listed.contains(&backend) || !may_be_open(ring, backend, given_up, tier) {
                        close(ring, backend, records, tier);
                    }
                }
                if ring.open_backends().next().is_none() {
                    lift(ring, records, tier);
                }
            }
            self.note_open(&rings);
        }
        if let Some(&latest) = self.open.values().max() {
            let pause = (now.duration_since(latest) / 2).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
            tier.mesh.timers_mut().advance(Timer::Evidence, now + pause);
        }
        tier.follow_lost_rings();
    }

    fn note_open(&mut self, rings: &[LostRing]) {
        self.open.clear();
        for ring in rings {
            let since = self.known_since[&ring.number];
            for backend in ring.open_backends() {
                let latest = self.open.entry(backend).or_insert(since);
                *latest = since.max(*latest);
            }
        }
    }

    /// Enters the unknown users whom the `who` of an open backend lists, so that they leave it only as known ones do.
    /// Returns the backends that have no unknown user now.
    fn enter_listed_users<T: Table>(&self, tier: &mut TierState, table: &mut T) -> Vec<BackendId> {
        let mut listed = Vec::new();
        for (&backend, &since) in &self.open {
            if table.proxy().can_kick_at(backend)
                && let Some(users) = table.proxy().take_listed_users(backend, since)
                && users.iter().all(|&user| enter(user, backend, tier, table))
            {
                listed.push(backend);
            }
        }
        listed
    }
}

/// Does for a user what her login would do, if that leads to this backend. Returns false if the login would wait or fail.
pub(crate) fn enter<T: Table>(
    hash: UserHash,
    backend: BackendId,
    tier: &mut TierState,
    table: &mut T,
) -> bool {
    let snapshot = tier.fresh(table);
    let Some((tag, slot)) = tier.backends().find(backend).map(|it| (it.tag, it.slot)) else {
        return true;
    };
    let key = UserKey { tag, hash };
    if snapshot.place(key) != Some(slot) || tier.peek(key, table).is_some() {
        return true;
    }
    tier.place_and_announce(key, table)
}

/// A forced flush forgets unknown users too. An older neighbour places by the present hash ring, and all must place alike.
fn may_be_open(ring: &LostRing, backend: BackendId, given_up: &GivenUp, tier: &TierState) -> bool {
    let known = tier.backends().find(backend);
    let mut neighbours = tier.mesh.neighbours();
    given_up.of_lost_proxy(backend).is_some()
        && is_required(backend, tier)
        && known.is_some_and(|known| known.emptied < ring.since)
        && !neighbours.any(|peer| peer.is_established() && peer.is_older())
}

fn close(
    ring: &mut LostRing,
    backend: BackendId,
    records: &mut RecordKeeper,
    tier: &mut TierState,
) {
    let closed = Share {
        is_open: false,
        ..ring.shares[&backend]
    };
    ring.shares.insert(backend, closed);
    // The record is in force, so it needs no room.
    let _ = records.change(&ring.change(backend, closed), tier);
}
