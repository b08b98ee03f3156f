//! The gate before placement: which tag is a user's home, and whether a session may begin there now
//! (docs/guides/local-disks.md).
//!
//! | module | what it does |
//! |---|---|
//! | `search` | the way of one login, delivery or lookup through the gate |
//! | `questions` | what searches ask the ring, and what other proxies have asked lately |
//! | `unconfirmed` | the earlier maps and rules by which the other of two proxies may still go |
//! | `bare_domains` | lines of the map and of the alias file that have a login's domain as a user's name |
//! | `waiting` | searches that wait for the next snapshot |
//! | `former_names`, `renaming` | records that were made under other rules for names; what they mean for the gate |

mod bare_domains;
mod former_names;
mod questions;
mod renaming;
mod search;
#[cfg(test)]
mod tests;
mod unconfirmed;
mod waiting;

use std::borrow::Cow;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;

pub use bare_domains::BareDomain;
use bare_domains::BareDomains;
pub use former_names::FormerNames;
use homing_core::home_records::HomeRecord;
use homing_core::homes::{AliasAgreement, MapAgreement, MissingRecords};
use homing_core::records::RecordKind;
use homing_core::snapshot::Snapshot;
use homing_mail::export::BareNames;
use homing_mail::name::home_key;
use homing_wire::home::MapLine;
use questions::Questions;
use renaming::Renaming;
pub use search::{HomeRefusal, HomeSearch, HomeStatus, MIGRATION_WAIT, suspension};
use unconfirmed::Unconfirmed;
use waiting::SnapshotWaiters;

/// Tells a thread that it has work. Any thread may call it.
pub type Wake = Arc<dyn Fn() + Send + Sync>;

/// A user's tag. `Ok(None)`: the map has no home for the user.
pub type MapResult = Result<Option<Box<[u8]>>, MapFailure>;

/// Why a map has not answered, for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MapFailure(pub Arc<str>);

impl fmt::Display for MapFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A `user_map`.
pub trait UserMap: Send + Sync {
    /// Equal for equal entries, whatever their form and order. A file's is above 1, and every socketmap's is 1.
    fn digest(&self) -> u64;

    /// Looks up a home by the mailbox, then its domain, then `*`. `None`: only [`UserMap::ask`] can tell.
    fn look_up(&self, mailbox: &[u8]) -> Option<MapResult>;

    /// Which line gives that answer. `None`: there is none, or the map has no lines.
    fn line(&self, _mailbox: &[u8]) -> Option<MapLine> {
        None
    }

    /// As [`UserMap::look_up`], for any map. It never blocks, and calls `done` within a timeout.
    fn ask(&self, mailbox: &[u8], done: Box<dyn FnOnce(MapResult) + Send>) {
        done(self.look_up(mailbox).unwrap_or(Ok(None)));
    }

    /// The key of a mailbox among the home records. All names that this map treats as one have the same.
    fn key<'a>(&self, mailbox: &'a [u8]) -> Cow<'a, [u8]> {
        home_key(mailbox)
    }

    /// Whether it declares that it is wrong without the home records.
    fn requires_records(&self) -> bool {
        false
    }

    /// The names that may be domains without their `@`. `None`: the map has no lines.
    fn bare_names(&self) -> Option<&BareNames> {
        None
    }

    /// A checksum for each group of its lines. Empty: it has no lines.
    fn sums(&self) -> &[u64] {
        &[]
    }

    /// The groups whose lines decide about a mailbox.
    fn groups_of(&self, _mailbox: &[u8]) -> Vec<usize> {
        Vec::new()
    }
}

impl dyn UserMap + '_ {
    /// The home record of a mailbox, which wins over this map.
    pub fn record<'s>(&self, mailbox: &[u8], snapshot: &'s Snapshot) -> Option<HomeRecord<'s>> {
        let records = &snapshot.home_records;
        if records.count() == 0 {
            return None;
        }
        records.get(&self.key(mailbox))
    }

    /// Whether a proxy that has gone may have given a mailbox another home.
    pub fn is_in_open_dispute(&self, mailbox: &[u8], snapshot: &Snapshot) -> bool {
        snapshot.homes.open_dispute.is_some_and(|dispute| {
            let mut groups = self.groups_of(mailbox).into_iter();
            groups.any(|group| dispute.concerns(group)) && self.record(mailbox, snapshot).is_none()
        })
    }

    /// Whether it requires home records, and this proxy has none.
    pub fn lacks_records(&self, snapshot: &Snapshot) -> bool {
        self.requires_records() && !snapshot.home_records.is_initialised()
    }

    /// What the home records say of a mailbox. `None`: this map decides.
    fn recorded_home(&self, mailbox: &[u8], snapshot: &Snapshot) -> Option<MapResult> {
        if self.lacks_records(snapshot) {
            let why = MissingRecords::of(&snapshot.home_records);
            return Some(Err(MapFailure(why.to_string().into())));
        }
        Some(Ok(Some(self.record(mailbox, snapshot)?.tag.into())))
    }

    /// A mailbox's home, by its record or else by this map. `None`: only [`UserMap::ask`] can tell.
    pub fn home(&self, mailbox: &[u8], snapshot: &Snapshot) -> Option<MapResult> {
        self.recorded_home(mailbox, snapshot)
            .or_else(|| self.look_up(mailbox))
    }
}

/// What all threads share about homes. Suspensions and the state of the ring are in the snapshot.
#[derive(Default)]
pub struct Homes {
    map: ArcSwapOption<Arc<dyn UserMap>>,
    has_map: AtomicBool,
    alias_digest: AtomicU64,
    bare_domains: BareDomains,
    generation: AtomicU64,
    questions: Mutex<Questions>,
    /// Counts the tags that proxies have announced, so that most searches need not take the lock.
    announcements: AtomicU64,
    /// See [`Homes::confirm_map`].
    confirmations: AtomicU64,
    waiters: SnapshotWaiters,
    renaming: Renaming,
    unconfirmed: Unconfirmed,
    /// Wakes the ring thread.
    wake_ring: OnceLock<Wake>,
    /// Wakes the thread that writes the records.
    wake_writer: OnceLock<Wake>,
    has_unsaved_move: AtomicBool,
}

impl Homes {
    /// Puts a map in force. Searches under way begin again, and the ring compares the digests.
    pub fn set_map(&self, map: Option<Arc<dyn UserMap>>) {
        let has_map = map.is_some();
        let bare_names = map.as_ref().and_then(|map| map.bare_names());
        self.bare_domains.set_map(bare_names);
        let old = self.change(|| {
            let old = self.map.swap(map.map(Arc::new));
            self.has_map.store(has_map, Ordering::SeqCst);
            old
        });
        // The ring thread need not wait while the old map is freed.
        drop(old);
    }

    /// An operator says that the map in force is right, whatever a missing proxy had.
    pub fn confirm_map(&self) {
        self.confirmations.fetch_add(1, Ordering::SeqCst);
        self.wake_ring.get().inspect(|wake| wake());
    }

    /// Counts the calls of [`Homes::confirm_map`].
    pub fn confirmations(&self) -> u64 {
        self.confirmations.load(Ordering::SeqCst)
    }

    /// The map in force.
    pub fn map(&self) -> Option<Arc<dyn UserMap>> {
        self.map.load().as_deref().cloned()
    }

    /// Counts the changes of the map and of the rules for names.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// The digest of the aliases in force.
    #[inline]
    pub fn alias_digest(&self) -> u64 {
        self.alias_digest.load(Ordering::SeqCst)
    }

    /// Whether all proxies are known to have the aliases in force.
    #[inline]
    fn has_common_aliases(&self, snapshot: &Snapshot) -> bool {
        snapshot.homes.aliases == AliasAgreement::On(self.alias_digest())
    }

    /// Whether every search would return its given tag at once. Then none is needed.
    #[inline]
    pub fn is_idle(&self, snapshot: &Snapshot) -> bool {
        !self.has_map.load(Ordering::Relaxed)
            && !self.has_unconfirmed_change()
            && snapshot.homes.maps == MapAgreement::Agree
            && self.has_common_aliases(snapshot)
            && snapshot.records.count(RecordKind::Suspension) == 0
    }

    /// `wake` is called when the map has changed or a search has a question. Only the first call counts.
    pub fn attach_ring(&self, wake: Wake) {
        let _ = self.wake_ring.set(wake);
    }

    /// `wake` is called when a snapshot has records that are not on disk, or a new partner. Only the first call counts.
    pub fn attach_writer(&self, wake: Wake) {
        let _ = self.wake_writer.set(wake);
    }

    /// A user has another backend than the state file may say. Wakes the writer, once between two files.
    pub fn note_move(&self) {
        if !self.has_unsaved_move.swap(true, Ordering::AcqRel) {
            self.wake_writer.get().inspect(|wake| wake());
        }
    }

    /// Whether a user has moved since [`Self::begin_state_file`].
    pub fn has_unsaved_move(&self) -> bool {
        self.has_unsaved_move.load(Ordering::Acquire)
    }

    /// The writer is about to read the table.
    pub fn begin_state_file(&self) {
        self.has_unsaved_move.store(false, Ordering::Release);
    }

    /// Call it when `snapshot` is the one that lookups get, in place of `before`.
    pub(crate) fn published(&self, snapshot: &Snapshot, before: &Snapshot) {
        self.follow_partner(snapshot);
        self.waiters.wake_all();
        // The state file is written only after the handshake.
        let partner = |snapshot: &Snapshot| snapshot.partner.filter(|_| snapshot.handshaked);
        if snapshot.records.has_unsaved()
            || snapshot.home_records.has_unsaved()
            || partner(snapshot) != partner(before)
        {
            self.wake_writer.get().inspect(|wake| wake());
        }
    }
}
