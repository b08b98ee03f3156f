//! The [hash rings of lost proxies](LostRing), as lookups read them.

use std::collections::BTreeSet;

use crate::backends::Backends;
use crate::evidence::LostRing;
use crate::hash_ring::{HashRing, Usable};
use crate::{BackendSlot, UserKey};

/// What an [`EarlierRing`] is built of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EarlierBackends {
    /// The backends of each tag, with their weights at the loss.
    usable: Vec<Vec<Usable>>,
    open: BTreeSet<BackendSlot>,
}

impl EarlierBackends {
    /// The rings that place some unknown user elsewhere than the present one, oldest first. `present`: the backends of
    /// the present ring, by tag.
    pub fn of(
        lost: &[LostRing],
        backends: &Backends,
        present: &[Vec<Usable>],
    ) -> Vec<EarlierBackends> {
        let complete = lost.iter().filter(|ring| ring.is_complete());
        let all = complete.map(|ring| EarlierBackends::new(ring, backends, present.len()));
        let mut all = Vec::from_iter(all.filter(|earlier| !earlier.open.is_empty()));
        // An older ring that is like the present one must still come before a later one that is not.
        while all.pop_if(|last| last.is_like(present)).is_some() {}
        all
    }

    fn new(ring: &LostRing, backends: &Backends, tags: usize) -> EarlierBackends {
        let mut usable = vec![Vec::new(); tags];
        let mut open = BTreeSet::new();
        for backend in backends.iter() {
            if let Some(share) = ring.shares.get(&backend.id) {
                usable[usize::from(backend.tag.0)].push((backend.id, share.weight, backend.slot));
                open.extend(share.is_open.then_some(backend.slot));
            }
        }
        EarlierBackends { usable, open }
    }

    /// Only tags with an open backend count.
    fn is_like(&self, present: &[Vec<Usable>]) -> bool {
        self.usable.iter().zip(present).all(|(earlier, present)| {
            !earlier.iter().any(|(_, _, slot)| self.open.contains(slot))
                || (earlier.iter()).eq(present.iter().filter(|(_, weight, _)| *weight > 0))
        })
    }

    /// Builds the ring from the present ones, which are those of `present`.
    pub fn build(&self, rings: &[HashRing], present: &[Vec<Usable>]) -> EarlierRing {
        let tags = rings.iter().zip(present).zip(&self.usable);
        let rings = tags.map(|((ring, present), earlier)| ring.changed(present, earlier));
        EarlierRing {
            rings: rings.collect(),
            open: self.open.clone(),
        }
    }
}

/// The hash rings of all tags at the loss of a proxy.
#[derive(Debug)]
pub struct EarlierRing {
    rings: Box<[HashRing]>,
    open: BTreeSet<BackendSlot>,
}

impl EarlierRing {
    /// The backend at which an unknown user may have a process.
    pub(crate) fn open_backend(&self, key: UserKey) -> Option<BackendSlot> {
        let slot = self.rings.get(usize::from(key.tag.0))?.lookup(key.hash);
        slot.filter(|slot| self.open.contains(slot))
    }
}
