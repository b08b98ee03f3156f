//! The users of a backend that is being emptied: who they are, and where they go.

use crate::ring::driver::Table;
use crate::ring::tier::TierState;
use crate::users::Entry;
use crate::{BackendSlot, UserKey};
use homing_wire::identity::BackendId;

/// What became of one user who should leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MoveStart {
    /// The user is on its way.
    Moves,
    /// The user is not there any more, or its move is under way.
    Passed,
    /// No backend can take the user.
    Nowhere,
    /// All proxies are asked whether its sessions are quiet, or its tasks have ended.
    Asked,
    /// The user's processes may still run, so she stays for now.
    Held,
    /// Too many others are asked for.
    Full,
}

/// The wanted users of a backend in one shard.
pub(crate) fn users_of<T: Table>(
    backend: BackendId,
    shard: usize,
    wanted: impl Fn(&Entry, BackendSlot) -> bool,
    tier: &mut TierState,
    table: &mut T,
) -> Vec<UserKey> {
    tier.refresh(table);
    let Some(slot) = tier.backends().find(backend).map(|backend| backend.slot) else {
        return Vec::new();
    };
    table.with(shard, |shard| {
        if shard
            .users_per_backend()
            .get(usize::from(slot.0))
            .is_none_or(|&users| users == 0)
        {
            return Vec::new();
        }
        let living = shard.living(tier.now().wall, tier.snapshot());
        let found = living.filter(|entry| entry.backend() == slot && wanted(entry, slot));
        found.map(Entry::key).collect()
    })
}

/// The entry of a user that was found on a backend, if it is still there.
pub(crate) fn still_on<T: Table>(
    backend: BackendId,
    key: UserKey,
    tier: &mut TierState,
    table: &mut T,
) -> Option<Entry> {
    tier.refresh(table);
    let slot = tier.backends().find(backend)?.slot;
    tier.peek(key, table)
        .filter(|entry| entry.backend() == slot)
}

/// Where the hash ring places a user.
pub(crate) fn hashed_backend(key: UserKey, tier: &TierState) -> Option<BackendId> {
    tier.address_of(tier.snapshot().choose(key)?)
}

/// Where a user goes who leaves a backend now, or why it does not leave.
pub(crate) fn next_backend<T: Table>(
    from: BackendId,
    key: UserKey,
    tier: &mut TierState,
    table: &mut T,
) -> Result<BackendId, MoveStart> {
    if still_on(from, key, tier, table).is_none_or(|entry| entry.is_killing()) {
        return Err(MoveStart::Passed);
    }
    hashed_backend(key, tier)
        .filter(|&to| to != from)
        .ok_or(MoveStart::Nowhere)
}
