//! What is known of logins, from what all threads share.

use std::collections::{BTreeMap, BTreeSet};

use super::{Ring, SILENT, Tag};
use crate::Mono;
use crate::pairs::PairRole;
use crate::ring::{FencingStatus, Now, RingView};
use crate::snapshot::Snapshot;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

impl Tag {
    /// Every tag that has backends. `users`: how many are on each slot. `failing`: backends that fail a check.
    pub fn all(snapshot: &Snapshot, users: &[u64], failing: &BTreeSet<BackendId>) -> Vec<Tag> {
        let mut tags: BTreeMap<u16, Tag> = BTreeMap::new();
        for (backend, &users) in snapshot.backends.iter().zip(users) {
            let Some(backend) = backend
                .as_ref()
                .filter(|it| PairRole::serves(it.shown.role))
            else {
                continue;
            };
            let (shown, fails) = (backend.shown, failing.contains(&backend.id));
            let takes = !shown.down && shown.weight > 0;
            let tag = tags.entry(shown.tag.0).or_default();
            tag.backends += 1;
            tag.is_wanted |= shown.weight > 0;
            tag.taking += u32::from(takes);
            tag.passing += u32::from(takes && !fails);
            tag.users += users;
            tag.stuck += if fails { users } else { 0 };
        }
        for (name, id) in snapshot.tags.iter() {
            if let Some(tag) = tags.get_mut(&id.0) {
                tag.name = String::from_utf8_lossy(name).into_owned();
            }
        }
        tags.into_values().collect()
    }
}

impl RingView {
    /// The proxies that this one does not hear. `silent`: as in [`Ring::of`].
    pub fn missing(&self, silent: &[MemberId], now: Mono) -> BTreeSet<MemberId> {
        let is_heard = |id: &MemberId| {
            let mut heard = self.heard.iter();
            heard.any(|it| it.0 == *id && now.since(it.1) < SILENT)
        };
        let neighbours = self.heard.iter().map(|it| it.0);
        let silent = silent.iter().copied();
        let silent = silent.filter(|id| self.proxies.contains(id));
        let mut missing: BTreeSet<_> = neighbours
            .chain(silent)
            .filter(|id| !is_heard(id))
            .collect();
        missing.extend(self.skipped.union(&self.split.unreached));
        missing
    }
}

impl Ring {
    /// Whether this proxy serves no clients, because it has no lease or the others reject it.
    pub fn is_fenced(&self) -> bool {
        let has_no_lease = |fencing: &FencingStatus| fencing.lease_secs == 0;
        self.split.is_excluded || self.fencing.as_ref().is_some_and(has_no_lease)
    }

    /// `view`: what the ring thread says, if it answers. `silent`: proxies whose votes are missing. Only this names
    /// those that are no neighbours.
    pub fn of(view: Option<&RingView>, silent: &[MemberId], snapshot: &Snapshot, now: Now) -> Ring {
        let unsynced = match (snapshot.synced, snapshot.sync_since) {
            (false, Some(since)) => now.wall.0.saturating_sub(since.0),
            _ => 0,
        };
        let own = Ring {
            handshaked: snapshot.handshaked,
            unsynced,
            ..Ring::default()
        };
        let Some(view) = view else {
            return own;
        };
        let missing = view.missing(silent, now.mono);
        let absent = view.absent.intersection(&view.proxies);
        let absent = absent.filter(|id| **id != view.me);
        let heard = view.proxies.len().saturating_sub(missing.len());
        Ring {
            answers: true,
            proxies: u32::try_from(view.proxies.len()).unwrap_or(u32::MAX),
            missing: missing.iter().map(MemberId::to_string).collect(),
            absent: absent.map(MemberId::to_string).collect(),
            has_expired_certificate: view.certificate_expires.is_some_and(|it| it < now.date),
            tunnel: view.tunnel.as_ref().map(MemberId::to_string),
            fencing: view
                .fencing
                .clone()
                .map(|status| while_ring_closes(status, heard)),
            split: view.split.clone(),
            vote_obstacle: view.vote_obstacle,
            overdue_moves: view.overdue_moves,
            rules: view.rules.clone(),
            held_users: view.held_users.clone(),
            held_hash_ring: view.held_hash_ring.clone(),
            ..own
        }
    }
}

/// A ring has closed round a silent proxy before a lease is this short, in seconds.
const LAST_LEASE_SECS: u64 = 6;

/// While the ring closes round a silent proxy, no roll call returns, and each proxy counts only itself. The `heard`
/// proxies are then the better count. If the lease is about to expire, they have failed to close the ring.
fn while_ring_closes(mut status: FencingStatus, heard: usize) -> FencingStatus {
    if status.present <= 1 && status.lease_secs > LAST_LEASE_SECS {
        status.present = heard;
    }
    status
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::snapshot::RingState;
    use crate::snapshot_builder::{Config, Seed, SnapshotBuilder};
    use crate::user_hash::Template;
    use crate::{Mono, Wall};

    const NOW: Now = Now {
        mono: Mono(1_000_000_000_000),
        wall: Wall(1_800_000_000),
        date: Wall(1_800_000_000),
    };

    /// Backends 10.0.0.1 to 10.0.0.4, the last with tag `eu`. The third is down.
    fn snapshot(state: RingState) -> Snapshot {
        let config = Config {
            expire_secs: 900,
            username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
            master_user_separator: None,
            hasher: ahash::RandomState::with_seed(1),
        };
        let seeds = (1..).zip(["", "", "", "eu"]).map(|(n, tag)| Seed {
            backend: [10, 0, 0, n].into(),
            name: None,
            tag,
            weight: 100,
        });
        let mut builder = SnapshotBuilder::new(config, seeds).unwrap();
        let backends = builder.change_backends();
        backends.down([10, 0, 0, 3].into(), NOW.wall).unwrap();
        builder.snapshot(state)
    }

    #[test]
    fn backends_and_users_are_counted_by_tag() {
        let failing = [[10, 0, 0, 2], [10, 0, 0, 3]].map(BackendId::from).into();
        let tags = Tag::all(&snapshot(RingState::alone()), &[1, 20, 300, 4000], &failing);
        let none = Tag {
            name: String::new(),
            backends: 3,
            is_wanted: true,
            taking: 2,
            passing: 1,
            users: 321,
            stuck: 320,
        };
        let eu = Tag {
            name: "eu".to_owned(),
            backends: 1,
            is_wanted: true,
            taking: 1,
            passing: 1,
            users: 4000,
            stuck: 0,
        };
        assert_eq!(tags, [none, eu]);
    }

    #[test]
    fn proxies_that_say_nothing_are_missing() {
        let id = |n| MemberId::new([10, 0, 9, n].into(), 9090);
        let unsynced = RingState {
            synced: false,
            sync_since: Some(Wall(NOW.wall.0 - 7)),
            ..RingState::alone()
        };
        let snapshot = snapshot(unsynced);
        let unanswered = Ring::of(None, &[], &snapshot, NOW);
        assert_eq!((unanswered.answers, unanswered.unsynced), (false, 7));
        let view = RingView {
            tunnel: None,
            held_users: Vec::new(),
            held_hash_ring: None,
            fencing: None,
            split: Default::default(),
            vote_obstacle: None,
            overdue_moves: 0,
            rules: Default::default(),
            other_standbys: None,
            me: id(1),
            proxies: (1..=5).map(id).collect(),
            locators: (1..=5).map(|n| (id(n), id(n).default_locator())).collect(),
            member_names: Default::default(),
            neighbours: Vec::new(),
            has_older_neighbour: false,
            heard: vec![(id(2), NOW.mono), (id(3), Mono(NOW.mono.0 - SILENT))],
            skipped: [id(4)].into(),
            absent: [id(1), id(2), id(9)].into(),
            certificate_expires: Some(Wall(NOW.wall.0 - 1)),
            handshaked: true,
            joined: true,
            drained: BTreeSet::new(),
            names: BTreeMap::new(),
        };
        // The second votes late, and is heard all the same. The ninth was removed.
        let ring = Ring::of(Some(&view), &[id(2), id(5), id(9)], &snapshot, NOW);
        assert_eq!((ring.answers, ring.proxies), (true, 5));
        assert_eq!(ring.absent, ["10.0.9.2:9090"]);
        assert!(ring.has_expired_certificate);
        assert_eq!(
            ring.missing,
            ["10.0.9.3:9090", "10.0.9.4:9090", "10.0.9.5:9090"]
        );
    }
}
