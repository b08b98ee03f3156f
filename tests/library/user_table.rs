//! The storage of a shard, when many users come or go at once.

use homing::core::users::{Entry, Table};
use homing::core::{BackendSlot, TagId, UserHash, UserKey, Wall};
use proptest::prelude::*;

proptest! {
    #[test]
    fn the_users_who_stay_are_found_after_any_share_has_gone(
        hashes in prop::collection::btree_set(1..1_u32 << 22, 0..300),
        seed: u32,
        tenths in 0..=10_u32,
    ) {
        let key = |hash| UserKey { tag: TagId(0), hash: UserHash(hash) };
        let mut table = Table::new(seed);
        table.reserve(hashes.len());
        for &hash in &hashes {
            table.insert(Entry::new(key(hash), BackendSlot(0), Wall(0)));
        }
        table.retain(|entry| entry.key().hash.0 % 10 < tenths);
        table.check_invariants();
        for hash in hashes {
            prop_assert_eq!(table.get(key(hash)).is_some(), hash % 10 < tenths);
        }
    }
}
