//! What all cores share: the snapshot and the user table.
//!
//! A lookup of a known user takes one shard lock and touches no other core. Many more shards than
//! cores make it rare that two want the same one; none is held across a system call.

pub mod backend_dns;
pub mod clients;
pub mod homes;
pub mod last_logins;
pub mod notes;
pub mod outcomes;
pub mod permit;
mod prefetch;
pub mod proven;
pub mod recall;
mod rejected_users;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use crossbeam::utils::CachePadded;
use parking_lot::Mutex;

use backend_dns::BackendDns;
use homes::Homes;
use homing_core::admission::{Rate, has_room};
use homing_core::failures::Failures;
use homing_core::outcomes::Attempt;
use homing_core::snapshot::{BackendView, Snapshot};
use homing_core::users::{
    Entry, Home, Login, Note, Outcome, Refreshed, RemoteUpdate, SHARDS, Shard, StaleSide, shard_of,
};
use homing_core::{BackendSlot, Mono, Refusal, UserHash, UserKey, Via, Wall};
use homing_os::{clock, known_names};
use homing_settings::SharedConfig;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::Fault;
use last_logins::LastLogins;
use notes::Notes;
use outcomes::Outcomes;
use permit::Permit;
use prefetch::prefetch;
use proven::TableEntry;

/// The user table, and the snapshot that lookups read.
pub struct UserTable {
    shards: Box<[CachePadded<Mutex<Shard>>]>,
    snapshot: Arc<ArcSwap<Snapshot>>,
    /// Generation of the snapshot, to be compared without loading it.
    generation: CachePadded<AtomicU64>,
    /// Users held, over all shards.
    users: CachePadded<AtomicU64>,
    /// Schedule of [`Rate`] for new users.
    schedule: CachePadded<AtomicU64>,
    config: SharedConfig,
    next_sweep: AtomicUsize,
    notes: Arc<Notes>,
    /// Logins that have failed: a core waits for another one here only where both have such a login.
    pub failures: Mutex<Failures>,
    /// Logins that have succeeded.
    pub mailbox_logins: LastLogins,
    /// The users who were lately served or have failed, for the verdict of the tier.
    pub outcomes: Outcomes,
    /// Until when the mail proxy may relay.
    pub permit: CachePadded<Permit>,
    /// The user map, and the gate that a user passes before a backend is chosen.
    pub homes: CachePadded<Homes>,
    /// Which named backends must be looked up soon, and which are missing from DNS.
    pub backend_dns: BackendDns,
}

/// Lets the log show the named backends of a snapshot by their names, before any thread can use them.
fn learn_names(snapshot: &Snapshot) {
    let backends = snapshot.backends.iter().flatten();
    for name in backends.filter_map(BackendView::dns_name) {
        known_names::learn(&name);
    }
}

/// A core's own view of the snapshot; a load costs about a nanosecond while nothing has changed.
pub type SnapshotCache = arc_swap::Cache<Arc<ArcSwap<Snapshot>>, Arc<Snapshot>>;

impl UserTable {
    /// An empty table. `seed` scatters users inside shards and should be random.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn new(snapshot: Arc<Snapshot>, config: SharedConfig, seed: u32) -> io::Result<UserTable> {
        learn_names(&snapshot);
        let shard = || CachePadded::new(Mutex::new(Shard::new(seed)));
        Ok(UserTable {
            shards: (0..SHARDS).map(|_| shard()).collect(),
            generation: CachePadded::new(AtomicU64::new(snapshot.generation)),
            snapshot: Arc::new(ArcSwap::new(snapshot)),
            users: CachePadded::new(AtomicU64::new(0)),
            schedule: CachePadded::new(AtomicU64::new(0)),
            config,
            next_sweep: AtomicUsize::new(0),
            notes: Arc::new(Notes::new()?),
            failures: Mutex::new(Failures::new(clock::real())),
            mailbox_logins: LastLogins::new(seed),
            outcomes: Outcomes::default(),
            permit: CachePadded::default(),
            homes: CachePadded::default(),
            backend_dns: BackendDns::default(),
        })
    }

    /// A core's view of the snapshot.
    pub fn cache(&self) -> SnapshotCache {
        arc_swap::Cache::new(Arc::clone(&self.snapshot))
    }

    /// The snapshot as it is now.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.load_full()
    }

    /// Replaces the snapshot; only the ring thread does. Lookups that began with the old one and
    /// would create a user start again, since they check the generation under the shard lock. Those that
    /// have checked it are through, and their notes in the queue, when this returns.
    pub fn publish(&self, snapshot: Arc<Snapshot>) {
        let generation = snapshot.generation;
        assert!(
            generation > self.generation.load(Ordering::Relaxed),
            "S6: generations go up"
        );
        if !Arc::ptr_eq(&self.snapshot.load().backends, &snapshot.backends) {
            learn_names(&snapshot);
            self.outcomes
                .follow_backends(&self.snapshot.load().backends, &snapshot.backends);
        }
        self.homes.follow_records(&snapshot);
        let before = self.snapshot.swap(Arc::clone(&snapshot));
        self.homes.published(&snapshot, &before);
        self.generation.store(generation, Ordering::Release);
        for shard in &self.shards {
            drop(shard.lock());
        }
    }

    /// The configuration in force.
    pub fn config(&self) -> &SharedConfig {
        &self.config
    }

    /// Users held; expired ones that were not swept yet included.
    pub fn users(&self) -> u64 {
        self.users.load(Ordering::Relaxed)
    }

    /// Asks for the memory that [`UserTable::fetch_entry`] needs, without waiting for it.
    #[inline]
    pub fn fetch_shard(&self, hash: UserHash) {
        prefetch(&raw const self.shards[shard_of(hash)]);
    }

    /// Asks for the memory that [`UserTable::login`] needs, without waiting for it.
    #[inline]
    pub fn fetch_entry(&self, key: UserKey) {
        let shard = self.shards[shard_of(key.hash)].lock();
        if let Some(entry) = shard.home(key) {
            prefetch(std::ptr::from_ref(entry));
        }
    }

    /// A login asks where its user lives. `None`: the snapshot is old, ask again with the new one.
    pub fn login(
        &self,
        via: Via,
        key: UserKey,
        wall: Wall,
        mono: Mono,
        snapshot: &Snapshot,
    ) -> Option<Login> {
        let mut stale = false;
        let mut shard = self.shards[shard_of(key.hash)].lock();
        let login = shard.login(via, key, wall, snapshot, || {
            stale = self.generation.load(Ordering::Acquire) != snapshot.generation;
            if stale {
                Err(Refusal::TableFull)
            } else {
                self.admit(mono)
            }
        });
        let noted = login.note != Note::None;
        if noted {
            // Under the lock: anyone who gets it after the user is there finds the note too.
            self.notes.put(key);
        }
        drop(shard);
        if noted {
            self.notes.wake();
        }
        self.count(i64::from(login.created) - i64::from(login.removed));
        (!stale).then_some(login)
    }

    fn count(&self, change: i64) {
        if change != 0 {
            self.users
                .fetch_add(change.cast_unsigned(), Ordering::Relaxed);
        }
    }

    fn admit(&self, now: Mono) -> Result<(), Refusal> {
        let (users, new_per_second) = {
            let config = self.config.load();
            (config.user_table_limit, config.new_user_rate)
        };
        has_room(self.users(), users)?;
        let rate = Rate::new(new_per_second);
        let arrive = |schedule| rate.arrive(Mono(schedule), now).map(|next| next.0);
        self.schedule
            .try_update(Ordering::Relaxed, Ordering::Relaxed, arrive)
            .map(|_| ())
            .map_err(|_| Refusal::TooManyNewUsers)
    }

    /// A session of a user with this hash is alive; the line names no tag, so the hash is
    /// refreshed under every tag where it exists. Returns how many identities that were.
    pub fn keep_alive(&self, via: Via, hash: UserHash, now: Wall, snapshot: &Snapshot) -> usize {
        self.refresh(via, (hash, snapshot.keys_of(hash)), now, snapshot)
    }

    /// Refreshes the user of a session whose tag is known. The user's entry at an earlier home expires.
    pub fn keep_identity_alive(&self, via: Via, key: UserKey, now: Wall, snapshot: &Snapshot) {
        self.refresh(via, (key.hash, [key].into_iter()), now, snapshot);
    }

    fn refresh(
        &self,
        via: Via,
        (hash, keys): (UserHash, impl Iterator<Item = UserKey>),
        now: Wall,
        snapshot: &Snapshot,
    ) -> usize {
        let mut shard = self.shards[shard_of(hash)].lock();
        let (mut known, mut noted) = (0, false);
        for key in keys {
            let Refreshed::Known(note) = shard.keep_alive(via, key, now, snapshot) else {
                continue;
            };
            known += 1;
            if note != Note::None {
                self.notes.put(key);
                noted = true;
            }
        }
        drop(shard);
        if noted {
            self.notes.wake();
        }
        known
    }

    /// Notes for the ring that [`UserTable::login`] and [`UserTable::keep_alive`] left.
    pub fn notes(&self) -> &Arc<Notes> {
        &self.notes
    }

    /// Tells the ring that a login waits for the move of this user. The caller repeats that while it waits.
    #[cold]
    pub fn request_move(&self, key: UserKey) {
        self.notes.put(key);
        self.notes.wake();
    }

    /// Lets the ring do something to one shard, whose lock is held meanwhile.
    pub fn with_shard<R>(&self, shard: usize, action: impl FnOnce(&mut Shard) -> R) -> R {
        let mut shard = self.shards[shard].lock();
        let before = shard.len() as i64;
        let result = action(&mut shard);
        let after = shard.len() as i64;
        drop(shard);
        self.count(after - before);
        result
    }

    /// What is known of a user, which is not refreshed.
    pub fn peek(&self, key: UserKey, now: Wall, snapshot: &Snapshot) -> Option<Entry> {
        let shard = self.shards[shard_of(key.hash)].lock();
        shard.peek(key, now, snapshot).copied()
    }

    /// Where a user lives, or would live. Writes nothing.
    #[inline]
    pub fn find_home(&self, key: UserKey, now: Wall, snapshot: &Snapshot) -> Home {
        self.shards[shard_of(key.hash)]
            .lock()
            .find_home(key, now, snapshot)
    }

    /// A login waits for [`UserTable::find_home`]. If this proxy is joining and lacks the user, the ring is asked.
    pub fn ask_for_home(&self, key: UserKey, now: Wall, snapshot: &Snapshot) {
        if self.with_shard(shard_of(key.hash), |shard| {
            shard.begin_peek(key, now, snapshot)
        }) {
            self.notes.put(key);
            self.notes.wake();
        }
    }

    /// Shows the users of one shard after another that have not expired. Each is copied first, so that
    /// no lookup waits for what is done with them.
    pub fn each_shard(&self, now: Wall, snapshot: &Snapshot, mut each: impl FnMut(&[Entry])) {
        let mut users = Vec::new();
        for shard in &self.shards {
            users.clear();
            users.extend(shard.lock().live_entries(now, snapshot));
            each(&users);
        }
    }

    /// A session of a user was there when the proxy started. The user is taken in where the session
    /// is, unless something is known of it already: what others say counts more. True: it was.
    pub fn learn(
        &self,
        key: UserKey,
        backend: BackendSlot,
        now: Wall,
        snapshot: &Snapshot,
    ) -> bool {
        let heard = RemoteUpdate {
            key,
            backend,
            stamp: None,
            weak: false,
            from: 0,
            past: StaleSide::Ours,
            handed: false,
            started: now,
        };
        // No user has it.
        if key.hash.0 == 0 {
            return false;
        }
        let created = self.with_shard(shard_of(key.hash), |shard| {
            let known = shard.peek(key, now, snapshot);
            let created = known.is_none_or(Entry::is_remembered)
                && shard.hear(heard, now, snapshot, || self.room()).outcome != Outcome::Unchanged;
            shard.note_unseen_session(key);
            created
        });
        if created {
            // The others are told as they are of any live session.
            self.keep_alive(Via::Dovecot, key.hash, now, snapshot);
        }
        created
    }

    /// The backend of a user. `None`: it is unknown, or known under several tags.
    pub fn home_of(&self, hash: UserHash, now: Wall) -> Option<BackendId> {
        let snapshot = self.snapshot();
        let shard = self.shards[shard_of(hash)].lock();
        let keys = snapshot.keys_of(hash);
        let mut known = keys.filter_map(|key| shard.peek(key, now, &snapshot));
        let slot = known.next()?.backend();
        let backend = snapshot.backend(slot).map(|backend| backend.id);
        backend.filter(|_| known.next().is_none())
    }

    /// Records that the tier has failed the user with this `hash`. `client`: as in [`Outcomes::record_failure`].
    pub fn record_failure(
        &self,
        hash: UserHash,
        attempt: Attempt,
        client: Option<IpAddr>,
        fault: Fault,
        now: Mono,
    ) {
        let snapshot = self.snapshot.load();
        let has_entry = |key| self.peek(key, clock::wall(), &snapshot).is_some();
        let is_in_table = snapshot.keys_of(hash).any(has_entry);
        let entry = TableEntry::new(hash, &snapshot.username_hash, is_in_table);
        self.outcomes
            .record_failure(attempt, client, fault, entry, now);
    }

    /// The user is known, and under no tag at this backend.
    pub fn is_elsewhere(
        &self,
        hash: UserHash,
        backend: BackendId,
        now: Wall,
        snapshot: &Snapshot,
    ) -> bool {
        let shard = self.shards[shard_of(hash)].lock();
        let mut is_known = false;
        for key in snapshot.keys_of(hash) {
            if let Some(entry) = shard.peek(key, now, snapshot) {
                let home = snapshot.backend(entry.backend());
                if home.is_some_and(|home| home.id == backend) {
                    return false;
                }
                is_known = true;
            }
        }
        is_known
    }

    /// The others are told about all users that are only remembered, by and by.
    pub fn tell_remembered(&self) {
        for shard in 0..SHARDS {
            if self.with_shard(shard, Shard::tell_remembered) {
                self.notes.look_through(shard);
            }
        }
        self.notes.wake();
    }

    /// Whether the table may take in a user that other proxies tell of. `new_user_rate` is not
    /// asked: they admitted it.
    ///
    /// # Errors
    /// `user_table_limit` users are known already.
    pub fn room(&self) -> Result<(), Refusal> {
        has_room(self.users(), self.config.load().user_table_limit)
    }

    /// Forgets expired users in the next `shards` shards of a rolling sweep; returns how many. Leaves notes
    /// about those of whose last refresh the ring has not heard.
    pub fn sweep(&self, shards: usize, now: Wall) -> usize {
        let mut removed = 0;
        for _ in 0..shards.min(SHARDS) {
            let at = self.next_sweep.fetch_add(1, Ordering::Relaxed) % SHARDS;
            let mut shard = self.shards[at].lock();
            // Read under the lock: to an older one, users on a backend that has just been added look dead.
            removed += shard.sweep(now, &self.snapshot(), |user| self.notes.put(user));
        }
        if !self.notes.is_empty() {
            self.notes.wake();
        }
        self.users.fetch_sub(removed as u64, Ordering::Relaxed);
        removed
    }

    /// Users on each backend slot, expired ones not counted. Changes nothing: by the time that the last
    /// shard is looked at, the snapshot may be an old one.
    pub fn users_per_backend(&self, now: Wall, snapshot: &Snapshot) -> Vec<u64> {
        let mut sums = vec![0u64; snapshot.backends.len()];
        for shard in &self.shards {
            for entry in shard.lock().live_entries(now, snapshot) {
                sums[usize::from(entry.backend().0)] += 1;
            }
        }
        sums
    }

    /// Users on each of this many backend slots, as shards have counted them: some may just have expired.
    pub fn counted_per_backend(&self, slots: usize) -> Vec<u64> {
        let mut sums = vec![0u64; slots];
        for shard in &self.shards {
            let shard = shard.lock();
            for (sum, count) in sums.iter_mut().zip(shard.users_per_backend()) {
                *sum += u64::from(*count);
            }
        }
        sums
    }

    /// Bytes of memory of the user table.
    pub fn memory(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().memory()).sum()
    }

    /// S4 over all shards; for tests.
    pub fn check_invariants(&self) {
        let mut users = 0;
        for (at, shard) in self.shards.iter().enumerate() {
            let shard = shard.lock();
            shard.check_invariants(at);
            users += shard.len() as u64;
        }
        assert_eq!(users, self.users(), "S4: users in total");
    }
}

#[cfg(test)]
mod tests;
