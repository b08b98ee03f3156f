//! The user table: which backend every active user lives on.
//!
//! It is split into [`Shard`]s by user hash; `shell` puts each behind a lock of its own. Inside a
//! shard everything is a total function of (entry, event, now, snapshot).
//!
//! Only the machine of the ring marks an entry as weak or as killing, under the lock of its shard. A login waits for the
//! end of both.
//!
//! | module | what it is about |
//! |---|---|
//! | `shard` | one part of the table: a user logs in, is kept alive, expires |
//! | `table`, `entry` | how a shard stores its users; one user in 16 bytes |
//! | `remote_update` | what other proxies say of a user, and which backend wins if two proxies placed it |
//! | `last_flush` | users that a proxy has kept because it missed a flush |
//! | `announce` | what the ring announces about a user |
//! | `moving` | a user who is moved, or whose sessions are being ended |
//! | `claims` | logins through Homing's own proxy, before and after the password |
//! | `peeks` | such logins at a proxy that does not have all users yet |

mod announce;
mod claims;
mod entry;
mod last_flush;
mod moving;
mod peeks;
mod remote_update;
mod shard;
mod table;

pub use announce::Announce;
pub use claims::{Home, Verdict};
pub use entry::Entry;
pub(crate) use last_flush::missed_flush;
pub use moving::{MoveNeed, Started, awaits_move};
pub use remote_update::{
    Announcement, Outcome, Recipients, RemoteUpdate, StaleSide, UpdateResult, WeakCopy,
};
pub use shard::{Decision, Login, Note, Refreshed, Shard};
pub use table::Table;

use crate::UserHash;

/// Shards of the user table. Many more than cores, so that two cores rarely want the same lock;
/// at 10 million users a shard holds ten thousand, whose growth is a copy of 200 kB.
pub const SHARDS: usize = 1 << SHARD_BITS;

const SHARD_BITS: u32 = 10;

/// The shard a user belongs to. The hash is one of MD5, so its high bits are spread evenly.
pub fn shard_of(hash: UserHash) -> usize {
    (hash.0 >> (u32::BITS - SHARD_BITS)) as usize
}

/// The lowest hash of a shard.
pub(crate) fn first_hash_of(shard: usize) -> UserHash {
    UserHash((shard as u32) << (u32::BITS - SHARD_BITS))
}

#[cfg(test)]
mod tests;
