//! User tables for the tests of all layers that have one.

use std::sync::Arc;

use homing_core::identity::BackendId;
use homing_core::snapshot::RingState;
use homing_core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing_core::user_hash::Template;
use homing_settings::SharedConfig;
use homing_user_table::UserTable;

/// The source of snapshots with these backends and their tags.
pub fn snapshot_builder(backends: &[(BackendId, &'static str)]) -> SnapshotBuilder {
    let config = Config {
        expire_secs: 900,
        username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
        master_user_separator: None,
        hasher: ahash::RandomState::with_seed(1),
    };
    let seed = |&(backend, tag): &(BackendId, &'static str)| Seed {
        backend,
        name: None,
        tag,
        weight: 100,
    };
    SnapshotBuilder::new(config, backends.iter().map(seed)).unwrap()
}

/// Room for `users`, and no auth.
pub fn room_for(users: u64) -> SharedConfig {
    SharedConfig::new(homing_settings::Config {
        user_table_limit: users,
        auth_login_path: "/nonexistent".into(),
        auth_userdb_path: "/nonexistent".into(),
        ..Default::default()
    })
}

/// An empty table with room for many users, and backends 10.0.0.1 and so on.
pub fn with_backends(count: u8) -> UserTable {
    let backends: Vec<_> = (1..=count).map(|n| ([10, 0, 0, n].into(), "")).collect();
    let mut proxy = snapshot_builder(&backends);
    let snapshot = Arc::new(proxy.snapshot(RingState::alone()));
    UserTable::new(snapshot, room_for(1_000_000), 1).unwrap()
}
