//! What the stamp of a flush does to a user from before it, by the state of the backend.

use super::*;
use crate::snapshot::BackendState;

const FLUSHED: BackendSlot = BackendSlot(0);
const OTHER: BackendSlot = BackendSlot(1);
const SEEN: Wall = Wall(NOW - 100);

/// A ring whose first backend was flushed at `emptied`, and went up or down at `changed`.
fn flushed(down: bool, changed: u64, emptied: u64) -> Snapshot {
    let mut backends = ring().backends.to_vec();
    backends[0].as_mut().unwrap().shown = BackendState {
        weight: 100,
        down,
        last_updown_change: Wall(changed),
        emptied: Wall(emptied),
        ..BackendState::default()
    };
    Snapshot {
        backends: backends.into(),
        ..ring()
    }
}

fn closed() -> Snapshot {
    flushed(true, NOW - 60, NOW - 50)
}

fn down_since_the_flush() -> Snapshot {
    flushed(true, NOW - 40, NOW - 50)
}

fn up() -> Snapshot {
    flushed(false, NOW - 200, NOW - 50)
}

/// Where the user lives after a handshake has named it at the flushed backend.
fn handed(mut shard: Shard, past: StaleSide, snapshot: &Snapshot) -> Option<BackendSlot> {
    let line = RemoteUpdate {
        key: USER,
        backend: FLUSHED,
        stamp: Some(SEEN),
        weak: false,
        from: 3,
        past,
        handed: true,
        started: Wall(0),
    };
    shard.hear(line, Wall(NOW), snapshot, || Ok(()));
    shard.peek(USER, Wall(NOW), snapshot).map(Entry::backend)
}

#[test]
fn a_user_of_a_ring_is_refused_only_at_a_closed_backend() {
    for past in [StaleSide::Neither, StaleSide::Ours, StaleSide::Paused] {
        let places =
            [closed(), down_since_the_flush(), up()].map(|ring| handed(Shard::new(5), past, &ring));
        assert_eq!(places, [None, Some(FLUSHED), Some(FLUSHED)], "{past:?}");
    }
}

#[test]
fn a_user_of_a_joining_proxy_is_refused_where_no_users_are_placed() {
    for past in [StaleSide::Both, StaleSide::Theirs] {
        let places =
            [closed(), down_since_the_flush(), up()].map(|ring| handed(Shard::new(5), past, &ring));
        assert_eq!(places, [None, None, Some(FLUSHED)], "{past:?}");
    }
}

#[test]
fn a_flush_in_the_future_refuses_nobody() {
    let ring = flushed(true, NOW - 60, NOW + 3600);
    for past in [StaleSide::Neither, StaleSide::Ours, StaleSide::Both] {
        assert_eq!(
            handed(Shard::new(5), past, &ring),
            Some(FLUSHED),
            "{past:?}"
        );
    }
}

#[test]
fn a_place_from_before_the_flush_replaces_no_other() {
    let shard = shard_with(Entry::new(USER, OTHER, Wall(NOW)));
    assert_eq!(handed(shard, StaleSide::Neither, &up()), Some(OTHER));
}

#[test]
fn a_missed_flush_forgets_only_users_of_a_closed_backend() {
    let stays = |stamp, is_remembered, snapshot: &Snapshot| {
        let mut entry = Entry::new(USER, FLUSHED, stamp);
        entry.set_remembered(is_remembered);
        let mut shard = shard_with(entry);
        shard.forget_at_closed_backends(Wall(NOW), snapshot);
        !shard.is_empty()
    };
    assert!(!stays(SEEN, false, &closed()));
    assert!(!stays(Wall(NOW), true, &closed()));
    assert!(stays(Wall(NOW), false, &closed()));
    assert!(stays(SEEN, true, &down_since_the_flush()));
    assert!(stays(SEEN, true, &up()));
}
