//! User tables for the tests of all layers that have one.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use homing_core::snapshot::RingState;
use homing_core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing_core::user_hash::Template;
use homing_net::io::UnixAddress;
use homing_user_table::{LookupSettings, UserTable};

/// The source of snapshots with these backends and their tags.
pub fn director(backends: &[(IpAddr, &'static str)]) -> SnapshotBuilder {
    let config = Config {
        expire_secs: 900,
        username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
        master_user_separator: None,
        hasher: ahash::RandomState::with_seed(1),
    };
    let seed = |&(ip, tag): &(IpAddr, &'static str)| Seed {
        ip,
        name: None,
        tag,
        vhosts: 100,
    };
    SnapshotBuilder::new(config, backends.iter().map(seed)).unwrap()
}

/// Room for `users`, and no auth.
pub fn tunables(users: u64) -> LookupSettings {
    let nowhere = || UnixAddress::new(Path::new("/nonexistent")).unwrap();
    LookupSettings {
        users,
        new_per_second: 0,
        auth_login: nowhere(),
        auth_userdb: nowhere(),
        lookup_timeout: 1,
        batch_delay: 0,
    }
}

/// An empty table with room for many users, and backends 10.0.0.1 and so on.
pub fn with_backends(count: u8) -> UserTable {
    let backends: Vec<_> = (1..=count).map(|n| ([10, 0, 0, n].into(), "")).collect();
    let mut director = director(&backends);
    let snapshot = Arc::new(director.snapshot(RingState::alone()));
    UserTable::new(snapshot, tunables(1_000_000), 1).unwrap()
}
