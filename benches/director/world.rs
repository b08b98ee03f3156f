//! A director that is alone, as the running program builds it.

use std::sync::Arc;

use homing::core::snapshot::RingState;
use homing::core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing::core::user_hash::Template;
use homing::core::{TagId, UserHash, UserKey};
use homing::settings::SharedConfig;
use homing::user_table::UserTable;
use homing::wire::identity::BackendId;

/// The default template.
pub fn template() -> Template {
    Template::parse("%Lu", &|_| None).expect("a valid template")
}

/// A director with that many backends of 100 virtual nodes.
pub fn director(backends: u16) -> SnapshotBuilder {
    let config = Config {
        expire_secs: 900,
        username_hash: Arc::new(template()),
        master_user_separator: None,
        hasher: ahash::RandomState::with_seed(1),
    };
    let seed = |n: u16| {
        let [high, low] = n.to_be_bytes();
        Seed {
            backend: BackendId::from([10, 1, high, low]),
            name: None,
            tag: "",
            weight: 100,
        }
    };
    SnapshotBuilder::new(config, (1..=backends).map(seed)).expect("backends that can be taken")
}

/// The shared table of [`director`], empty and without limits that would matter.
pub fn user_table(backends: u16) -> UserTable {
    let shared_config = SharedConfig::new(homing::settings::Config {
        user_table_limit: u64::MAX,
        auth_login_path: "/nonexistent".into(),
        auth_userdb_path: "/nonexistent".into(),
        ..Default::default()
    });
    let snapshot = director(backends).snapshot(RingState::alone());
    UserTable::new(Arc::new(snapshot), shared_config, 0x9e37_79b1).expect("a descriptor")
}

/// The `n`th user. Multiplication by an odd number: all different and spread like hashes.
pub fn user(n: u32) -> UserKey {
    let hash = n.wrapping_mul(0x9e37_79b1).max(1);
    UserKey {
        tag: TagId(0),
        hash: UserHash(hash),
    }
}
