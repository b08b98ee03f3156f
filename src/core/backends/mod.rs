//! The backend list, as core 0 keeps it (docs/protocol/placement.md, hosts hash).
//!
//! Pure bookkeeping: what a change means for users and for the other proxies is decided by the
//! caller, which then publishes [`Backends::rings`] to the cores that serve lookups.

use std::net::IpAddr;

use thiserror::Error;

use super::hash_ring::{HashRing, Usable};
use super::ip_text::ip_order;
use super::{BackendSlot, TagId, Wall};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Broadcast, Host};

/// Most backends, slots that wait for [`Backends::release_slot`] included. A slot is 16 bits and
/// user entries keep the last value for themselves.
pub const MAX_BACKENDS: usize = 65_534;

/// Most virtual nodes of one backend. Dovecot's administrators can set 1000; what other directors send has no limit
/// there, and one line could make the ring take gigabytes.
pub const MAX_WEIGHT: u32 = homing_wire::ring::MAX_WEIGHT;

/// Most virtual nodes of all backends together, for the same reason: about 240 MiB while rings are
/// built, 110 MiB afterwards. It is what 16,000 backends with 1000 each need.
pub const MAX_POINTS: u64 = 16_000_000;

/// Most different tags in the life of the process, the empty one included: a tag keeps its id for
/// ever, because user entries are filed under it. Real tiers have a handful.
pub const MAX_TAGS: usize = 4096;

/// Why a change was refused. The list is then as it was.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BackendError {
    /// [`Backends::add`] of an address that is in the list.
    #[error("backend {0} is already in the list")]
    Exists(BackendId),
    /// A change to a backend that is not in the list.
    #[error("backend {0} is not in the list")]
    Unknown(BackendId),
    /// The weight is above [`MAX_WEIGHT`].
    #[error("weight {weight} of backend {backend} is above {MAX_WEIGHT}")]
    WeightTooHigh {
        /// The backend.
        backend: BackendId,
        /// The weight that was asked for.
        weight: u32,
    },
    /// The sum of all weights would exceed [`MAX_POINTS`].
    #[error(
        "weight {weight} of backend {backend}: all backends together would have {total}, \
         more than {MAX_POINTS}"
    )]
    TooManyPoints {
        /// The backend.
        backend: BackendId,
        /// The weight that was asked for.
        weight: u32,
        /// The sum of all weights after the change.
        total: u64,
    },
    /// There would be more than [`MAX_BACKENDS`] backends.
    #[error("no room for backend {0}: {MAX_BACKENDS} are present or being forgotten")]
    TooManyBackends(BackendId),
    /// There would be more than [`MAX_TAGS`] tags.
    #[error("no room for tag {:?}: {MAX_TAGS} tags were seen", String::from_utf8_lossy(.0))]
    TooManyTags(Vec<u8>),
    /// No HOST line could tell of the backend.
    #[error("tag and name of backend {0} are together too long for the ring")]
    NamesTooLong(BackendId),
    /// [`Backends::release_slot`] of a slot that no removed backend left behind.
    #[error("slot {} does not wait for its release", .0.0)]
    NotRetired(BackendSlot),
}

/// One backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backend {
    /// The backend's identity.
    pub id: BackendId,
    /// Host name the backend was configured by; never changes.
    pub name: Option<String>,
    /// Tag whose users it serves.
    pub tag: TagId,
    /// Weight: virtual nodes on the hash ring, 0..=[`MAX_WEIGHT`]. With 0 it gets no new users.
    pub weight: u32,
    /// Taken out by an operator or a health check: gets no new users.
    pub down: bool,
    /// When `down` last changed; 0: never.
    pub last_updown_change: Wall,
    /// Changed since the ring was last synced: another change meanwhile may cross this one.
    pub desynced: bool,
    /// Which change of the list its last one was, see [`Backends::changes`].
    pub changed: u64,
    /// When it was last ordered to be as it is; 0: the settings say so.
    pub ordered: Wall,
    /// What `ordered` was before the last command. A line that is no later repeats a state that is over.
    pub ordered_before: Wall,
    /// How many such lines were rejected since the ring was last synced.
    rejections: u8,
    /// When the backend's users were last forgotten; 0: never.
    pub emptied: Wall,
    /// What user entries and hash rings call it.
    pub slot: BackendSlot,
}

/// A backend to [`Backends::add`]: it starts up, with `last_updown_change` 0.
#[derive(Clone, Copy, Debug)]
pub struct NewBackend<'a> {
    /// The backend's id.
    pub id: BackendId,
    /// Host name the backend was configured by.
    pub name: Option<&'a str>,
    /// Tag, any bytes; empty for none.
    pub tag: &'a [u8],
    /// The weight, 0..=[`MAX_WEIGHT`].
    pub weight: u32,
}

/// Who has a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SlotState {
    Used(BackendId),
    /// The slot's backend was removed; user entries may still name it.
    Retired,
    Free,
}

/// All backends of all tags.
#[derive(Clone, Debug)]
pub struct Backends {
    /// The backends, sorted by [`ip_order`].
    list: Vec<Backend>,
    /// The state of each slot, by slot number.
    slots: Vec<SlotState>,
    /// The free ones among `slots`, last freed on top.
    free: Vec<BackendSlot>,
    /// The tags' names, by [`TagId`]; the first is the empty tag.
    tags: Vec<Box<[u8]>>,
    /// Sum of `weight` over `list`, at most [`MAX_POINTS`].
    points: u64,
    /// See [`Backends::changes`].
    changes: u64,
    /// Backends that were removed.
    gone: stamps::Gone,
}

impl Default for Backends {
    fn default() -> Self {
        Self::new()
    }
}

impl Backends {
    /// An empty list that knows only the empty tag.
    pub fn new() -> Self {
        let tags = vec![Box::default()];
        Backends {
            list: Vec::new(),
            slots: Vec::new(),
            free: Vec::new(),
            tags,
            points: 0,
            changes: 0,
            gone: stamps::Gone::default(),
        }
    }

    /// Adds a backend and gives it a slot.
    ///
    /// # Errors
    /// `Exists`, `NamesTooLong`, `WeightTooHigh`, `TooManyPoints`, `TooManyBackends`, `TooManyTags`.
    pub fn add(&mut self, new: NewBackend<'_>) -> Result<BackendSlot, BackendError> {
        let Err(index) = self.position(new.id) else {
            return Err(BackendError::Exists(new.id));
        };
        names_fit(new.id, new.tag, new.name)?;
        let points = self.points_with(new.id, 0, new.weight)?;
        if !self.has_free_slot() {
            return Err(BackendError::TooManyBackends(new.id));
        }
        let tag = self.intern_tag(new.tag)?;
        let slot = self.allocate_slot(new.id);
        let gone = self.gone.take(new.id).unwrap_or_default();
        let backend = Backend {
            id: new.id,
            name: new.name.map(str::to_owned),
            tag,
            weight: new.weight,
            down: false,
            last_updown_change: Wall(0),
            desynced: false,
            changed: 0,
            ordered: gone,
            ordered_before: gone,
            rejections: 0,
            emptied: gone,
            slot,
        };
        self.list.insert(index, backend);
        self.points = points;
        self.check_invariants();
        Ok(slot)
    }

    /// Sets the weight. `true`: it changed.
    ///
    /// # Errors
    /// `Unknown`, `WeightTooHigh`, `TooManyPoints`.
    pub fn set_weight(&mut self, backend: BackendId, weight: u32) -> Result<bool, BackendError> {
        let index = self.known(backend)?;
        let old = self.list[index].weight;
        self.points = self.points_with(backend, old, weight)?;
        self.list[index].weight = weight;
        self.check_invariants();
        Ok(old != weight)
    }

    /// Puts the backend into service. `true`: it was down, and `when` is its change time now. The
    /// time of a backend that was up stays.
    ///
    /// # Errors
    /// `Unknown`.
    pub fn up(&mut self, backend: BackendId, when: Wall) -> Result<bool, BackendError> {
        self.set_down(backend, false, when)
    }

    /// Takes the backend out of service; users that it has stay until they expire or are moved.
    /// `true`: it was up, and `when` is its change time now.
    ///
    /// # Errors
    /// `Unknown`.
    pub fn down(&mut self, backend: BackendId, when: Wall) -> Result<bool, BackendError> {
        self.set_down(backend, true, when)
    }

    /// Gives the backend to another tag. `true`: it changed; the users of the backend are then filed
    /// under the wrong tag, and the caller drops them.
    ///
    /// # Errors
    /// `Unknown`, `NamesTooLong`, `TooManyTags`.
    pub fn set_tag(&mut self, backend: BackendId, tag: &[u8]) -> Result<bool, BackendError> {
        let index = self.known(backend)?;
        names_fit(backend, tag, self.list[index].name.as_deref())?;
        let tag = self.intern_tag(tag)?;
        let old = std::mem::replace(&mut self.list[index].tag, tag);
        self.check_invariants();
        Ok(old != tag)
    }

    /// Takes the backend off the list. Its slot is retired: no new backend gets it before
    /// [`Backends::release_slot`].
    ///
    /// # Errors
    /// `Unknown`.
    pub fn remove(&mut self, id: BackendId) -> Result<Backend, BackendError> {
        let index = self.known(id)?;
        let backend = self.list.remove(index);
        self.slots[usize::from(backend.slot.0)] = SlotState::Retired;
        self.points -= u64::from(backend.weight);
        self.check_invariants();
        Ok(backend)
    }

    /// Gives the backend another slot, and so forgets all its users at once, under whatever tag they
    /// are filed. The old slot is returned; it is retired as after [`Backends::remove`].
    ///
    /// # Errors
    /// `Unknown`, `TooManyBackends`.
    pub fn drop_users(&mut self, backend: BackendId) -> Result<BackendSlot, BackendError> {
        let index = self.known(backend)?;
        if !self.has_free_slot() {
            return Err(BackendError::TooManyBackends(backend));
        }
        let slot = self.allocate_slot(backend);
        let old = std::mem::replace(&mut self.list[index].slot, slot);
        self.slots[usize::from(old.0)] = SlotState::Retired;
        self.check_invariants();
        Ok(old)
    }

    /// The backend was changed here; `in_ring`: so that the change is on its way for a while.
    pub fn mark_ordered(&mut self, backend: BackendId, in_ring: bool) {
        if let Ok(index) = self.position(backend) {
            self.list[index].desynced |= in_ring;
            self.mark_changed(index);
        }
    }

    fn mark_changed(&mut self, index: usize) {
        self.changes += 1;
        self.list[index].changed = self.changes;
    }

    /// How many changes there were, by lines and by commands; what the settings say is none. A proxy that agrees with
    /// the present list knows all changes up to this one.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// The ring is synced: no change is under way any more.
    pub fn all_synced(&mut self) {
        for backend in &mut self.list {
            backend.desynced = false;
            backend.rejections = 0;
        }
    }

    /// Lets a new backend have the slot of a removed one. For the caller to call when no user entry
    /// names it any more.
    ///
    /// # Errors
    /// `NotRetired`.
    pub fn release_slot(&mut self, slot: BackendSlot) -> Result<(), BackendError> {
        match self.slots.get_mut(usize::from(slot.0)) {
            Some(state @ SlotState::Retired) => *state = SlotState::Free,
            _ => return Err(BackendError::NotRetired(slot)),
        }
        self.free.push(slot);
        self.check_invariants();
        Ok(())
    }

    /// The backend with this address.
    pub fn find(&self, backend: BackendId) -> Option<&Backend> {
        self.position(backend).ok().map(|index| &self.list[index])
    }

    /// The backend that has this slot. `None` also for a retired slot.
    pub fn by_slot(&self, slot: BackendSlot) -> Option<&Backend> {
        match self.slots.get(usize::from(slot.0))? {
            SlotState::Used(backend) => self.find(*backend),
            SlotState::Retired | SlotState::Free => None,
        }
    }

    /// All backends: IPv4 before IPv6, then by address bytes.
    pub fn iter(&self) -> std::slice::Iter<'_, Backend> {
        self.list.iter()
    }

    /// Number of backends, up and down.
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// True if there is no backend at all.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The id of a tag, a new one if it has none yet.
    ///
    /// # Errors
    /// `TooManyTags`.
    pub fn intern_tag(&mut self, tag: &[u8]) -> Result<TagId, BackendError> {
        if let Some(id) = self.tag_id(tag) {
            return Ok(id);
        }
        if self.tags.len() == MAX_TAGS {
            return Err(BackendError::TooManyTags(tag.to_vec()));
        }
        self.tags.push(tag.into());
        Ok(TagId((self.tags.len() - 1) as u16))
    }

    /// The id of a tag that was seen before.
    pub fn tag_id(&self, tag: &[u8]) -> Option<TagId> {
        self.tags
            .iter()
            .position(|known| **known == *tag)
            .map(|index| TagId(index as u16))
    }

    /// The bytes of a tag; empty for an id that this list did not give.
    pub fn tag_name(&self, tag: TagId) -> &[u8] {
        self.tags.get(usize::from(tag.0)).map_or(&[], |name| name)
    }

    /// The number by which proxies find out that their lists differ: over address, weight, state
    /// and tag of every backend, never 0. Names and change times are not in it.
    pub fn hosts_hash(&self) -> u32 {
        let mut crc = crc32fast::Hasher::new();
        for backend in &self.list {
            crc.update(&(backend.weight ^ u32::from(backend.down)).to_le_bytes());
            match backend.id.wire_form() {
                IpAddr::V4(ip) => crc.update(&ip.octets()),
                IpAddr::V6(ip) => crc.update(&fold(&ip.octets()).to_le_bytes()),
            }
            crc.update(self.tag_name(backend.tag));
        }
        crc.finalize().max(1)
    }

    /// The hash ring of every tag, by `TagId.0`. Tags without a usable backend have an empty ring.
    pub fn rings(&self) -> Vec<HashRing> {
        (0..self.tags.len())
            .map(|tag| self.ring(TagId(tag as u16)))
            .collect()
    }

    /// The hash ring of one tag.
    pub fn ring(&self, tag: TagId) -> HashRing {
        HashRing::build(self.usable(tag))
    }

    /// What the hash ring of a tag is made of, in the order of addresses.
    fn usable(&self, tag: TagId) -> impl Iterator<Item = Usable> {
        let list = self.list.iter();
        let usable = list.filter(move |backend| backend.tag == tag && !backend.down);
        usable.map(|backend| (backend.id, backend.weight, backend.slot))
    }

    /// The usable backends of every tag, by `TagId.0`.
    pub fn all_usable(&self) -> Vec<Vec<Usable>> {
        let tags = (0..self.tags.len()).map(|tag| self.usable(TagId(tag as u16)).collect());
        tags.collect()
    }

    /// Panics where the list contradicts itself. Debug builds only.
    pub fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let in_order = |pair: &[Backend]| ip_order(pair[0].id, pair[1].id).is_lt();
        assert!(
            self.list.windows(2).all(in_order),
            "backends are sorted, without duplicates"
        );
        for backend in &self.list {
            let slot = self.slots[usize::from(backend.slot.0)];
            assert_eq!(slot, SlotState::Used(backend.id), "a backend owns its slot");
            assert!(
                usize::from(backend.tag.0) < self.tags.len(),
                "a backend's tag is known"
            );
            assert!(backend.weight <= MAX_WEIGHT);
        }
        let count = |state: fn(&SlotState) -> bool| self.slots.iter().filter(|s| state(s)).count();
        assert_eq!(count(|s| matches!(s, SlotState::Used(_))), self.list.len());
        assert_eq!(count(|s| matches!(s, SlotState::Free)), self.free.len());
        assert!(self.slots.len() <= MAX_BACKENDS && self.tags.len() <= MAX_TAGS);
        let points: u64 = self
            .list
            .iter()
            .map(|backend| u64::from(backend.weight))
            .sum();
        assert_eq!(points, self.points);
        assert!(points <= MAX_POINTS);
    }

    fn has_free_slot(&self) -> bool {
        !self.free.is_empty() || self.slots.len() < MAX_BACKENDS
    }

    fn position(&self, id: BackendId) -> Result<usize, usize> {
        self.list
            .binary_search_by(|backend| ip_order(backend.id, id))
    }

    fn known(&self, backend: BackendId) -> Result<usize, BackendError> {
        self.position(backend)
            .map_err(|_| BackendError::Unknown(backend))
    }

    fn set_down(&mut self, id: BackendId, down: bool, when: Wall) -> Result<bool, BackendError> {
        let index = self.known(id)?;
        let backend = &mut self.list[index];
        let changed = backend.down != down;
        if changed {
            backend.down = down;
            backend.last_updown_change = when;
        }
        self.check_invariants();
        Ok(changed)
    }

    /// The sum of all weights when `backend` goes from `old` to `weight`, if both limits allow it.
    fn points_with(&self, backend: BackendId, old: u32, weight: u32) -> Result<u64, BackendError> {
        if weight > MAX_WEIGHT {
            return Err(BackendError::WeightTooHigh { backend, weight });
        }
        let total = self.points - u64::from(old) + u64::from(weight);
        if total > MAX_POINTS {
            return Err(BackendError::TooManyPoints {
                backend,
                weight,
                total,
            });
        }
        Ok(total)
    }

    /// The caller has checked that there is one.
    fn allocate_slot(&mut self, backend: BackendId) -> BackendSlot {
        if let Some(slot) = self.free.pop() {
            self.slots[usize::from(slot.0)] = SlotState::Used(backend);
            return slot;
        }
        self.slots.push(SlotState::Used(backend));
        BackendSlot((self.slots.len() - 1) as u16)
    }
}

impl<'a> IntoIterator for &'a Backends {
    type Item = &'a Backend;
    type IntoIter = std::slice::Iter<'a, Backend>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// The classic ELF string hash: how an IPv6 address enters the hosts hash, and what the `H` modifier
/// of `director_username_hash` shows.
pub(super) fn fold(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0u32, |hash, byte| {
        let hash = (hash << 4).wrapping_add(u32::from(*byte));
        let top = hash & 0xf000_0000;
        hash ^ (top >> 24) ^ top
    })
}

/// Every backend has to be told about, by every proxy, whatever becomes of its weight and state. A line
/// that does not fit is not written, and the ring would never agree on its backends.
fn names_fit(id: BackendId, tag: &[u8], name: Option<&str>) -> Result<(), BackendError> {
    let longest = Host {
        id,
        weight: MAX_WEIGHT,
        tag: tag.into(),
        down: true,
        changed: u64::MAX,
        name: name.map(|name| name.as_bytes().into()),
        stamps: None,
    };
    if Broadcast::Host(longest).fits() {
        return Ok(());
    }
    Err(BackendError::NamesTooLong(id))
}

pub(crate) mod disabling;
mod merge;
mod stamps;

pub use merge::{Announcer, HostLine, Merged};
pub(crate) use merge::{MAX_REJECTIONS, SURE};
pub(crate) use stamps::is_closed;
pub use stamps::{GONE_SECS, MAX_GONE, NewerSide};

#[cfg(test)]
mod tests;
