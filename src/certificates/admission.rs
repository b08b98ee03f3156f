//! Leaves out the certificates of a pattern that do not fit below a cap on memory.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use homing_os::memory::{MemoryCaps, MemoryShortage, Room};

use crate::certificate_set::Place;

/// Bytes of files between two measurements. A certificate takes less memory than its file, unless it is all names.
const MEASURE_AFTER: usize = 256 * 1024;
/// A renewal frees what it replaces, and its customer depends on it. So it may use the reserve down to these bytes.
const FREE_FOR_RENEWALS: u64 = 2 << 20;

/// Files that are not loaded. The scanner sends one again only when it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{count} of the certificates cannot be loaded: that {shortage}, and restart Homing")]
pub struct LeftOut {
    count: usize,
    shortage: MemoryShortage,
}

#[derive(Default)]
pub(crate) struct Admission {
    /// `None` until a round has measured, since a cap can be changed at any time.
    caps: Option<MemoryCaps>,
    room: Option<Room>,
    unmeasured: usize,
    /// The size of each file that is left out, by the hash of its place. There is no memory for the paths.
    left_out: BTreeMap<u64, u32>,
    hasher: RandomState,
    /// The room when the last file was left out.
    too_small: Option<Room>,
}

impl Admission {
    /// Has the next file measure the room again.
    pub fn end_round(&mut self) {
        self.caps = None;
    }

    /// Whether a file of `size` bytes may be loaded. If not, it counts as left out until [`Admission::forget`].
    pub fn admits(&mut self, place: &Place, size: usize, is_renewal: bool) -> bool {
        // An unreadable file takes memory too, for its name and its error.
        let size = size.max(512);
        self.unmeasured += size;
        if self.caps.is_none() || self.unmeasured >= MEASURE_AFTER {
            self.room = self.caps.get_or_insert_with(MemoryCaps::own).room();
            self.unmeasured = 0;
        }
        let fits = |room: Room| {
            room.spare() >= size as u64 || (is_renewal && room.free() >= FREE_FOR_RENEWALS)
        };
        if self.room.is_none_or(fits) {
            return true;
        }
        self.left_out
            .insert(self.hasher.hash_one(place), size as u32);
        self.too_small = self.room;
        false
    }

    /// Call it when a file has changed or is gone. Returns whether it was left out.
    pub fn forget(&mut self, place: &Place) -> bool {
        !self.left_out.is_empty() && self.left_out.remove(&self.hasher.hash_one(place)).is_some()
    }

    pub fn left_out(&self) -> Option<LeftOut> {
        let room = self.too_small.filter(|_| !self.left_out.is_empty())?;
        let needed = self.left_out.values().copied().map(u64::from).sum();
        Some(LeftOut {
            count: self.left_out.len(),
            shortage: room.shortage(needed),
        })
    }
}
