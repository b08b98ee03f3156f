use std::collections::BTreeSet;

use homing_core::snapshot::RingState;
use homing_kit::user_table::{room_for, snapshot_builder};
use homing_wire::identity::BackendId;

use super::*;
use homing_core::TagId;

const NOW: u64 = 1_800_000_000;
const USER: UserKey = UserKey {
    tag: TagId(0),
    hash: UserHash(0x1234_5678),
};

/// A directory for two users, with a snapshot with and without a proxy to tell.
fn user_table() -> (UserTable, [Arc<Snapshot>; 2]) {
    let mut proxy = snapshot_builder(&[([10, 0, 0, 1].into(), ""), ([10, 0, 0, 2].into(), "t")]);
    let snapshots = [false, true].map(|tell| {
        let standing = RingState {
            tell,
            ..RingState::alone()
        };
        Arc::new(proxy.snapshot(standing))
    });
    let user_table = UserTable::new(Arc::clone(&snapshots[0]), room_for(2), 1).unwrap();
    (user_table, snapshots)
}

fn notes(user_table: &UserTable) -> Vec<UserKey> {
    let mut notes = Vec::new();
    user_table.notes().drain(100, |key| notes.push(key));
    notes
}

#[test]
fn notes_are_left_only_while_somebody_is_to_be_told() {
    let (user_table, [nobody, somebody]) = user_table();
    let login = |at, snapshot: &Snapshot| {
        user_table
            .login(Via::Proxy, USER, Wall(at), Mono(0), snapshot)
            .unwrap()
            .created
    };
    assert!(login(NOW, &nobody));
    user_table.keep_alive(Via::Proxy, USER.hash, Wall(NOW + 101), &nobody);
    assert_eq!(notes(&user_table), []);
    user_table.publish(Arc::clone(&somebody));
    assert!(!login(NOW + 120, &somebody));
    user_table.keep_alive(Via::Proxy, USER.hash, Wall(NOW + 121), &somebody);
    assert_eq!(notes(&user_table), [USER], "one note that waits is enough");
    user_table.with_shard(shard_of(USER.hash), |shard| {
        shard.announce(USER, Wall(NOW + 121), &somebody)
    });
    user_table.keep_alive(Via::Proxy, USER.hash, Wall(NOW + 122), &somebody);
    assert_eq!(notes(&user_table), [], "they have just heard of it");
    user_table.keep_alive(Via::Proxy, USER.hash, Wall(NOW + 140), &somebody);
    assert_eq!(notes(&user_table), [USER]);
}

#[test]
fn a_hash_under_two_tags_has_no_home() {
    let (user_table, [snapshot, _]) = user_table();
    let home = |at| user_table.home_of(USER.hash, Wall(at));
    assert_eq!(home(NOW), None);
    let tag = snapshot.tag(b"t").unwrap();
    for (tag, expected) in [(TagId(0), Some([10, 0, 0, 1].into())), (tag, None)] {
        let key = UserKey { tag, ..USER };
        assert!(
            user_table
                .login(Via::Proxy, key, Wall(NOW), Mono(0), &snapshot)
                .is_some()
        );
        assert_eq!(home(NOW + 1), expected);
    }
    assert_eq!(home(NOW + 5000), None);
}

#[test]
fn what_the_ring_does_to_a_shard_is_counted() {
    let (user_table, [snapshot, _]) = user_table();
    for hash in [USER.hash.0, USER.hash.0 + 1] {
        assert_eq!(user_table.room(), Ok(()));
        let heard = homing_core::users::RemoteUpdate {
            key: UserKey {
                hash: UserHash(hash),
                ..USER
            },
            backend: snapshot.choose(USER).unwrap(),
            stamp: None,
            weak: false,
            from: 0,
            past: Default::default(),
            handed: false,
            started: Wall(0),
        };
        user_table.with_shard(shard_of(USER.hash), |shard| {
            shard.hear(heard, Wall(NOW + 100), &snapshot, || user_table.room())
        });
    }
    assert_eq!(user_table.users(), 2);
    assert_eq!(user_table.room(), Err(Refusal::TableFull));
    user_table.check_invariants();
    let known = user_table.with_shard(shard_of(USER.hash), |shard| {
        shard.entries().map(Entry::key).count()
    });
    assert_eq!(known, 2);
    assert_eq!(user_table.sweep(SHARDS, Wall(NOW + 5000)), 2);
    assert_eq!(user_table.users(), 0);
}

/// Two backends that take users by turns: whenever a snapshot is published, anyone who was placed by an
/// earlier one is known from a note.
#[test]
fn no_note_of_an_older_snapshot_comes_after_the_next_is_published() {
    const TURNS: u32 = 300;
    /// Enough that some are under way whenever a snapshot is published, and few enough to be looked
    /// through in every turn.
    const LOGINS_A_TURN: u64 = 1000;
    let both: [BackendId; 2] = [1, 2].map(|n| [10, 0, 0, n].into());
    let mut proxy = snapshot_builder(&both.map(|backend| (backend, "")));
    let mut next = |turn: u32| {
        for (n, backend) in both.iter().enumerate() {
            let weight = u32::from(turn as usize % 2 == n);
            proxy
                .change_backends()
                .set_weight(*backend, weight)
                .unwrap();
        }
        let standing = RingState {
            tell: true,
            ..RingState::alone()
        };
        Arc::new(proxy.snapshot(standing))
    };
    let user_table = UserTable::new(next(0), room_for(u64::MAX), 1).unwrap();
    let (end, made, allowed) = (AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(0));
    let goes_on = || {
        while made.load(Ordering::Relaxed) >= allowed.load(Ordering::Relaxed) {
            if end.load(Ordering::Relaxed) != 0 {
                return false;
            }
            std::thread::yield_now();
        }
        made.fetch_add(1, Ordering::Relaxed);
        end.load(Ordering::Relaxed) == 0
    };
    let log_in = |from: u32| {
        let mut cache = user_table.cache();
        let hashes = (from..).step_by(3).map(|n| n.wrapping_mul(0x9e37_79b1) | 1);
        for hash in hashes.take_while(|_| goes_on()) {
            let key = UserKey {
                hash: UserHash(hash),
                ..USER
            };
            let mut login = || user_table.login(Via::Proxy, key, Wall(NOW), Mono(0), cache.load());
            while login().is_none() {}
        }
    };
    /// Ends the threads that log in when the others end, in whatever way.
    struct Ends<'a>(&'a AtomicU64);
    impl Drop for Ends<'_> {
        fn drop(&mut self) {
            self.0.store(1, Ordering::Relaxed);
        }
    }
    let mut told = BTreeSet::new();
    std::thread::scope(|scope| {
        let _ends = Ends(&end);
        for from in 0..3 {
            scope.spawn(move || log_in(from));
        }
        for turn in 1..=TURNS {
            let snapshot = next(turn);
            allowed.fetch_add(LOGINS_A_TURN, Ordering::Relaxed);
            user_table.publish(Arc::clone(&snapshot));
            let notes = user_table.notes();
            notes.drain(usize::MAX, |key| {
                told.insert(key);
            });
            for shard in notes.take_lost(SHARDS) {
                let found = |shard: &mut Shard| told.extend(shard.entries().map(Entry::key));
                user_table.with_shard(shard, found);
            }
            let takes = snapshot.choose(USER).unwrap();
            for shard in 0..SHARDS {
                user_table.with_shard(shard, |shard| {
                    let older = shard.entries().filter(|entry| entry.backend() != takes);
                    for entry in older {
                        assert!(told.contains(&entry.key()), "turn {turn}: {entry:?}");
                    }
                    shard.sweep(Wall(NOW + 10_000), &snapshot, |_| {});
                });
            }
            told.clear();
        }
    });
    assert!(told.is_empty());
}

#[test]
fn a_session_without_a_hash_is_nobodys() {
    let (user_table, [snapshot, _]) = user_table();
    let nobody = UserKey {
        hash: UserHash(0),
        ..USER
    };
    let backend = snapshot.choose(USER).unwrap();
    assert!(!user_table.learn(nobody, backend, Wall(NOW), &snapshot));
    assert!(user_table.learn(USER, backend, Wall(NOW), &snapshot));
}

#[test]
fn only_a_backend_that_returns_loses_its_failures() {
    let (user_table, [first, _]) = user_table();
    let publish = |down| {
        let mut snapshot = snapshot_builder(&[]).snapshot(RingState::alone());
        let mut backends = first.backends.to_vec();
        backends.iter_mut().flatten().next().unwrap().shown.down = down;
        snapshot.backends = backends.into();
        snapshot.generation = user_table.snapshot().generation + 1;
        user_table.publish(Arc::new(snapshot));
        user_table.outcomes.rows(Mono(2)).len()
    };
    for backend in first.backends.iter().flatten() {
        let attempt = Attempt {
            user: 1,
            backend: Some(backend.id),
            protocol: "imap",
        };
        user_table.record_failure(USER.hash, attempt, None, Fault::BackendError, Mono(1));
    }
    assert_eq!([false, true, false].map(publish), [2, 2, 1]);
}
