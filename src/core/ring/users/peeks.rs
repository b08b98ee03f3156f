//! PEEK and UNPLACED: a joining proxy asks which backend should check a password
//! (docs/protocol/ring-extensions.md, joining).
//!
//! ASK cannot serve for that. It enters the user in the table, and anybody can make up a name.

use super::Placed;
use crate::ring::driver::{ConnId, Table};
use crate::ring::tier::TierState;
use crate::users::{Home, shard_of};
use crate::{UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Command, Hash};

/// Sends PEEK to the proxy that is sending its users.
pub(super) fn ask(key: UserKey, tier: &mut TierState) {
    if let Some(informant) = tier.mesh.informant()
        && let Some(hash) = Hash::new(key.hash.0)
    {
        let tag = tier.backends().tag_name(key.tag).to_vec().into();
        tier.mesh.send(informant, &Command::Peek { hash, tag });
    }
}

/// Handles a received PEEK line. There is no answer while a login of the user would wait here too.
pub(crate) fn answer<T: Table>(
    id: ConnId,
    hash: Hash,
    tag: &[u8],
    tier: &mut TierState,
    table: &mut T,
) {
    let Some(tag) = tier.backends().tag_id(tag) else {
        return;
    };
    let key = UserKey {
        tag,
        hash: UserHash(hash.get()),
    };
    let snapshot = tier.fresh(table);
    let known = tier.peek(key, table);
    let Home::At(backend) = Home::of(known.as_ref(), key, &snapshot) else {
        return;
    };
    let answer = match known {
        // USER would count as its confirmation.
        Some(entry) if entry.is_weak() => return,
        Some(entry) => Command::User {
            hash,
            backend,
            time: Some(entry.stamp().0),
        },
        None => Command::Unplaced { hash, backend },
    };
    tier.mesh.send(id, &answer);
}

/// Handles a received UNPLACED line. It counts only if this proxy would choose the same backend.
pub(crate) fn unplaced_received<T: Table>(
    id: ConnId,
    hash: Hash,
    backend: BackendId,
    tier: &mut TierState,
    table: &mut T,
) {
    let snapshot = tier.fresh(table);
    if tier.mesh.informant() == Some(id)
        && let Some(Placed { key, slot, .. }) = Placed::new(hash, backend, None, tier)
        && snapshot.place(key) == Some(slot)
    {
        table.with(shard_of(key.hash), |shard| {
            shard.set_unplaced(key, backend, &snapshot)
        });
    }
}
