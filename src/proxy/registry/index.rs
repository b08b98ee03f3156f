//! The live sessions by user, by name and by backend. No query but [`SessionIndex::all`] walks all of them.

#![expect(
    clippy::mutable_key_type,
    reason = "the position of a session never changes"
)]

use std::borrow::{Borrow, Cow};
use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::{ArcSwap, Guard};
use homing_core::registry::{ExpiringByUser, UserActivity};
use homing_core::user_hash::Template;
use homing_core::{Mono, UserHash};
use homing_mail::name::{Rules, other_spellings};
use homing_mail::penalty::network;
use homing_os::clock;
use homing_wire::identity::BackendId;
use parking_lot::{Mutex, MutexGuard, RwLock};

use super::census::{AddressCounts, Leaders};
use super::mailbox_id::{MailboxId, NameKey};
use super::naming::{NameKeys, Naming};
use super::session::{ListPosition, LiveSession, SessionProtocol};

/// Locks, so that threads seldom wait for each other.
pub(super) const SHARDS: usize = 16;
/// The sessions that a sample takes of each shard.
const SAMPLE_OF_SHARD: usize = 32;

/// Sessions by a hash. An entry takes two words. No entry has `None`, which stands before the sessions of its hash.
struct ByHash<K>(BTreeSet<(K, Option<Listed>)>);

impl<K> Default for ByHash<K> {
    fn default() -> ByHash<K> {
        ByHash(BTreeSet::new())
    }
}

impl<K: Copy + Ord> ByHash<K> {
    fn entry(hash: K, live: &Arc<LiveSession>) -> (K, Option<Listed>) {
        (hash, Some(Listed(Arc::clone(live))))
    }

    fn insert(&mut self, hash: K, live: &Arc<LiveSession>) {
        self.0.insert(ByHash::entry(hash, live));
    }

    fn remove(&mut self, hash: K, live: &Arc<LiveSession>) {
        self.0.remove(&ByHash::entry(hash, live));
    }

    fn contains(&self, hash: K, live: &Arc<LiveSession>) -> bool {
        self.0.contains(&ByHash::entry(hash, live))
    }

    fn of(&self, hash: K) -> impl Iterator<Item = &Arc<LiveSession>> {
        let behind = self.0.range((hash, None)..);
        let own = behind.take_while(move |(it, _)| *it == hash);
        own.filter_map(|(_, listed)| listed.as_ref().map(|it| &it.0))
    }
}

/// A session in the order of lists. It is its own key, so an entry takes one word.
struct Listed(Arc<LiveSession>);

impl Borrow<ListPosition> for Listed {
    fn borrow(&self) -> &ListPosition {
        &self.0.position
    }
}

impl Ord for Listed {
    fn cmp(&self, other: &Listed) -> Ordering {
        self.0.position.cmp(&other.0.position)
    }
}

impl PartialOrd for Listed {
    fn partial_cmp(&self, other: &Listed) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Listed {
    fn eq(&self, other: &Listed) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Listed {}

/// The sessions of a shard at one backend.
#[derive(Default)]
struct AtBackend {
    listed: BTreeSet<Listed>,
    by_protocol: [u32; SessionProtocol::COUNT],
}

/// The sessions of some user hashes.
#[derive(Default)]
struct Shard {
    by_user: ByHash<UserHash>,
    /// Only the login names whose key is not their session's user hash: all where a domain has one hash, and those
    /// for which an auth service names another mailbox.
    by_name: ByHash<NameKey>,
    /// Likewise the mailboxes that follow no rules for names.
    by_fixed_mailbox: ByHash<NameKey>,
    by_backend: BTreeMap<BackendId, AtBackend>,
    by_protocol: [usize; SessionProtocol::COUNT],
    /// Users and mailboxes with a session that has ended, but would not count as silent yet, and when that was last active.
    just_ended: ExpiringByUser<Mono>,
    busiest_users: Leaders<NameKey>,
    /// The busiest clients, by the logins of each address in all shards.
    busiest_clients: Leaders<IpAddr>,
}

impl Shard {
    /// Makes a session that is still here findable by the keys of its login names.
    fn set_names(&mut self, live: &Arc<LiveSession>, names: NameKeys) {
        let own = NameKey::of_user(live.about.hash);
        let typed = live.typed();
        let was = NameKeys {
            user: NameKey(live.name_hash.load(Relaxed)),
            typed: typed.map_or(own, |typed| NameKey(typed.hash.load(Relaxed))),
        };
        if was == names || !self.by_user.contains(live.about.hash, live) {
            return;
        }
        live.name_hash.store(names.user.0, Relaxed);
        if let Some(typed) = typed {
            typed.hash.store(names.typed.0, Relaxed);
        }
        for key in [was.user, was.typed] {
            self.by_name.remove(key, live);
        }
        for key in [names.user, names.typed] {
            if key != own {
                self.by_name.insert(key, live);
            }
        }
    }

    /// The sessions of one mailbox, and those of a user hash that equals its key.
    fn of_mailbox(&self, key: NameKey) -> impl Iterator<Item = &Arc<LiveSession>> {
        let leads_there = move |live: &&Arc<LiveSession>| {
            live.about.follows_rules && live.name_hash.load(Relaxed) == key.0
        };
        (self.by_user.of(key.in_ring()))
            .chain(self.by_name.of(key).filter(leads_there))
            .chain(self.by_fixed_mailbox.of(key))
    }

    /// The sessions of one backend, or those of each.
    fn backends(&self, backend: Option<BackendId>) -> impl Iterator<Item = &BTreeSet<Listed>> {
        let bound = backend.map_or(Bound::Unbounded, Bound::Included);
        self.by_backend
            .range((bound, bound))
            .map(|(_, all)| &all.listed)
    }
}

/// The live sessions of all threads.
#[derive(Default)]
pub struct SessionIndex {
    shards: [Mutex<Shard>; SHARDS],
    naming: ArcSwap<Naming>,
    /// Held for writing while sessions are indexed by new rules.
    renaming: RwLock<()>,
    logins_by_client: AddressCounts,
}

impl SessionIndex {
    fn shard(&self, user: UserHash) -> MutexGuard<'_, Shard> {
        self.shards[user.0 as usize % SHARDS].lock()
    }

    /// The shards that may have the sessions of a user hash, or of a mailbox with this key.
    fn shards_of(&self, key: NameKey) -> &[Mutex<Shard>] {
        if self.naming().shares_hashes {
            &self.shards
        } else {
            std::slice::from_ref(&self.shards[key.0 as usize % SHARDS])
        }
    }

    /// `hashed`: the mailbox of which the session has its user hash, if the caller knows it.
    pub(super) fn insert(&self, live: &Arc<LiveSession>, hashed: Option<&[u8]>) {
        let (about, naming) = (&live.about, self.naming());
        let names = naming.keys_of(live, hashed);
        let mut shard = self.shard(about.hash);
        shard.by_user.insert(about.hash, live);
        shard.by_protocol[about.protocol.index()] += 1;
        let backend = shard.by_backend.entry(about.backend).or_default();
        backend.listed.insert(Listed(Arc::clone(live)));
        backend.by_protocol[about.protocol.index()] += 1;
        // New rules are stored before their shards are read: either this sees the rules, or they see the session.
        let newest = self.naming();
        match newest.version == naming.version {
            true => shard.set_names(live, names),
            false => shard.set_names(live, newest.keys_of(live, None)),
        }
        let key = naming.mailbox_key(live);
        if !about.follows_rules && key != NameKey::of_user(about.hash) {
            shard.by_fixed_mailbox.insert(key, live);
        }
        let of_mailbox = match shard.busiest_users.count(key) {
            Some(before) => before + 1,
            None => shard.of_mailbox(key).count() as u32,
        };
        shard.busiest_users.update(key, of_mailbox);
        if !about.protocol.is_task() {
            let client = network(about.client);
            shard
                .busiest_clients
                .update(client, self.logins_by_client.enter(client));
        }
    }

    pub(super) fn remove(&self, live: &Arc<LiveSession>) {
        let about = &live.about;
        let (own, key) = (
            NameKey::of_user(about.hash),
            self.naming().mailbox_key(live),
        );
        let now = clock::mono();
        let mut shard = self.shard(about.hash);
        if let Some(rest) = live.rest_of_action(now) {
            for user in [Some(own), (key != own).then_some(key)]
                .into_iter()
                .flatten()
            {
                if shard.just_ended.get(user.in_ring(), now) < Some(live.active()) {
                    shard
                        .just_ended
                        .insert(user.in_ring(), live.active(), now, rest);
                }
            }
        }
        let unindexed = NameKeys {
            user: own,
            typed: own,
        };
        shard.set_names(live, unindexed);
        if key != own {
            shard.by_fixed_mailbox.remove(key, live);
        }
        shard.by_user.remove(about.hash, live);
        shard.by_protocol[about.protocol.index()] -= 1;
        if let Some(backend) = shard.by_backend.get_mut(&about.backend) {
            backend.listed.remove(&live.position);
            backend.by_protocol[about.protocol.index()] -= 1;
            if backend.listed.is_empty() {
                shard.by_backend.remove(&about.backend);
            }
        }
        if let Some(before) = shard.busiest_users.count(key) {
            // New rules may have given the session this key.
            shard.busiest_users.update(key, before.saturating_sub(1));
        }
        if !about.protocol.is_task() {
            let client = network(about.client);
            shard
                .busiest_clients
                .update(client, self.logins_by_client.leave(client));
        }
    }

    pub(crate) fn naming(&self) -> Guard<Arc<Naming>> {
        self.naming.load()
    }

    /// Says which names are one mailbox. New rules make the caller walk all sessions, without holding up their threads.
    pub(crate) fn set_name_rules(&self, rules: Rules, template: &Arc<Template>) {
        let (_renaming, old) = (self.renaming.write(), self.naming());
        if old.rules == rules && old.version > 0 {
            return;
        }
        let naming = Arc::new(old.next(rules, template));
        self.naming.store(Arc::clone(&naming));
        for live in self.all() {
            let names = naming.keys_of(&live, None);
            self.shard(live.about.hash).set_names(&live, names);
        }
    }

    /// How many sessions there are.
    pub fn len(&self) -> usize {
        self.shards.iter().map(|it| it.lock().by_user.0.len()).sum()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many sessions a protocol has.
    pub fn count_of(&self, protocol: impl Into<SessionProtocol>) -> usize {
        let index = protocol.into().index();
        let count = |shard: &Mutex<Shard>| shard.lock().by_protocol[index];
        self.shards.iter().map(count).sum()
    }

    /// The sessions of each backend and protocol. A pair may come several times, with a part of its count each.
    pub(crate) fn counts_by_backend(&self) -> Vec<(BackendId, SessionProtocol, u64)> {
        let mut counts = Vec::new();
        for shard in &self.shards {
            for (&backend, sessions) in &shard.lock().by_backend {
                let of_protocols = SessionProtocol::all().zip(sessions.by_protocol);
                let in_use = of_protocols.filter(|(_, count)| *count > 0);
                counts.extend(in_use.map(|(protocol, count)| (backend, protocol, count.into())));
            }
        }
        counts
    }

    /// The names of the protocols in which clients are logged in at each backend.
    pub fn login_protocols(&self) -> BTreeMap<BackendId, BTreeSet<&'static str>> {
        let mut protocols = BTreeMap::<_, BTreeSet<_>>::new();
        for (backend, protocol, _) in self.counts_by_backend() {
            if !protocol.is_task() {
                protocols
                    .entry(backend)
                    .or_default()
                    .insert(protocol.name());
            }
        }
        protocols
    }

    /// A name of each of the `limit` mailboxes with the most sessions.
    pub(crate) fn users_with_most_sessions(&self, limit: usize) -> Vec<Box<[u8]>> {
        let mut leaders = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            let named = |(key, count)| {
                Some((
                    Reverse(count),
                    shard.of_mailbox(key).next()?.about.user.clone(),
                ))
            };
            leaders.extend(shard.busiest_users.iter().filter_map(named));
        }
        leaders.sort();
        leaders
            .into_iter()
            .take(limit)
            .map(|(_, name)| name)
            .collect()
    }

    /// The `limit` client addresses with the most logins that are open.
    pub(crate) fn clients_with_most_sessions(&self, limit: usize) -> Vec<IpAddr> {
        let mut leaders = BTreeSet::new();
        for shard in &self.shards {
            leaders.extend(
                shard
                    .lock()
                    .busiest_clients
                    .iter()
                    .map(|(client, _)| client),
            );
        }
        let all = self.len();
        let counted = leaders
            .into_iter()
            .map(|client| (Reverse(self.logins_by_client.estimate(client, all)), client));
        let ranked = BTreeSet::from_iter(counted.filter(|(count, _)| count.0 > 0));
        ranked
            .into_iter()
            .take(limit)
            .map(|(_, client)| client)
            .collect()
    }

    /// How many logins a mailbox has open.
    pub(crate) fn count_logins_of(&self, name: &[u8]) -> u64 {
        self.of_name(name)
            .iter()
            .filter(|live| !live.about.protocol.is_task())
            .count() as u64
    }

    /// About how many logins are open from an address, or from its /64.
    pub(crate) fn estimate_logins_from(&self, client: IpAddr) -> u64 {
        self.logins_by_client.estimate(network(client), self.len())
    }

    /// Whether a session of a user hash passes `test`.
    pub(crate) fn has(&self, user: UserHash, test: impl Fn(&LiveSession) -> bool) -> bool {
        self.shard(user).by_user.of(user).any(|live| test(live))
    }

    /// Whether each session of a user hash or of a mailbox is in IDLE or has been silent for some seconds. Those count
    /// too that have ended in this time: the client may be about to go on in another session. Tasks do not count.
    pub(crate) fn is_silent(&self, user: UserHash, now: Mono) -> bool {
        let key = NameKey::of_user(user);
        self.shards_of(key).iter().all(|shard| {
            let shard = shard.lock();
            let mut open = shard.of_mailbox(key);
            open.all(|live| live.about.protocol.is_task() || live.is_quiet(now, true))
                && shard.just_ended.get(user, now).is_none()
        })
    }

    /// What the sessions and tasks of a user hash or of a mailbox are doing. The index knows no logins in progress.
    pub(super) fn activity(&self, user: UserHash, has_login: bool, now: Mono) -> UserActivity {
        let mut activity = UserActivity {
            has_login,
            is_acting: !self.is_silent(user, now),
            ..UserActivity::default()
        };
        let key = NameKey::of_user(user);
        for shard in self.shards_of(key) {
            for live in shard.lock().of_mailbox(key) {
                let is_task = live.about.protocol.is_task();
                activity.has_session |= !is_task;
                activity.has_open_command |= live.is_busy();
                activity.has_long_task |= is_task && !live.is_quiet(now, true);
            }
        }
        activity
    }

    /// How many logins a mailbox has from an address, or from its /64.
    pub(crate) fn count_from(&self, mailbox: MailboxId, client: IpAddr) -> usize {
        let counts = |live: &&Arc<LiveSession>| {
            !live.about.protocol.is_task() && network(live.about.client) == network(client)
        };
        let shard = self.shard(mailbox.user);
        shard.of_mailbox(mailbox.key).filter(counts).count()
    }

    /// Every session, in no order.
    pub fn all(&self) -> Vec<Arc<LiveSession>> {
        self.at_backend(None)
    }

    /// The sessions at one backend, or at any, in no order.
    pub fn at_backend(&self, backend: Option<BackendId>) -> Vec<Arc<LiveSession>> {
        let mut found = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            found.extend(
                shard
                    .backends(backend)
                    .flatten()
                    .map(|it| Arc::clone(&it.0)),
            );
        }
        found
    }

    /// Some of the sessions at a backend, and all if they are few. The cost does not grow with their number.
    pub(crate) fn sample_at(&self, backend: BackendId) -> Vec<Arc<LiveSession>> {
        let mut found = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            let sessions = shard.backends(Some(backend)).flatten();
            found.extend(sessions.take(SAMPLE_OF_SHARD).map(|it| Arc::clone(&it.0)));
        }
        found
    }

    /// The sessions of a user hash.
    pub fn of_hash(&self, user: UserHash) -> Vec<Arc<LiveSession>> {
        self.shard(user).by_user.of(user).cloned().collect()
    }

    /// The sessions that were placed by any spelling of this mailbox.
    pub(super) fn of_mailbox(&self, mailbox: &[u8]) -> Vec<Arc<LiveSession>> {
        let mut found = self.of_spelling(mailbox);
        for spelling in other_spellings(mailbox) {
            found.extend(self.of_spelling(&spelling));
        }
        found
    }

    /// The sessions that were placed by exactly this name, whichever name has logged in.
    fn of_spelling(&self, mailbox: &[u8]) -> Vec<Arc<LiveSession>> {
        let naming = self.naming();
        let MailboxId { user, key } = naming.id_of(mailbox);
        let shard = self.shard(user);
        let unknown = naming.unknown_mailbox().into_iter();
        let unknown = unknown.flat_map(|key| shard.by_fixed_mailbox.of(key));
        let mut found = Vec::from_iter(shard.of_mailbox(key).chain(unknown).cloned());
        drop(shard);
        found.retain(|live| {
            let own = live.mailbox(&naming.rules);
            own.is_empty() && live.about.hash == user || own.eq_ignore_ascii_case(mailbox)
        });
        found
    }

    /// The sessions that have any spelling of this name as their mailbox or as a login name.
    ///
    /// This lookup may miss a login name while sessions are indexed by new rules. It does not wait for that, since the
    /// ring thread calls it each second for each suspension.
    pub(super) fn of_account(&self, name: &[u8]) -> Vec<Arc<LiveSession>> {
        let mut found = self.of_mailbox(name);
        found.extend(self.of_indexed_name(name));
        for spelling in other_spellings(name) {
            found.extend(self.of_indexed_name(&spelling));
        }
        found.sort_unstable_by_key(|live| live.position.number);
        found.dedup_by_key(|live| live.position.number);
        found
    }

    /// The mailboxes that the sessions of a login name have opened, once for each session.
    pub fn mailboxes_of(&self, name: &[u8]) -> Vec<Vec<u8>> {
        let sessions = self.of_name(name).into_iter();
        let naming = self.naming();
        let logins = sessions.filter(|live| !live.about.protocol.is_task());
        Vec::from_iter(logins.map(|live| live.mailbox(&naming.rules).into_owned()))
    }

    /// The sessions of a login name, however either name was typed, and also if the auth service has replaced it.
    pub fn of_name(&self, name: &[u8]) -> Vec<Arc<LiveSession>> {
        let _renaming = self.renaming.read();
        self.of_indexed_name(name)
    }

    fn of_indexed_name(&self, name: &[u8]) -> Vec<Arc<LiveSession>> {
        let naming = self.naming();
        let (rules, key) = (&naming.rules, naming.key(name));
        let mut found = self.of_hash(key.in_ring());
        for shard in &self.shards {
            found.extend(shard.lock().by_name.of(key).cloned());
        }
        let mailbox = rules.mailbox(name);
        let is_meant = |user: &[u8]| {
            rules.mailbox(user) == mailbox
                || matches!(String::from_utf8_lossy(user), Cow::Owned(shown) if rules.mailbox(shown.as_bytes()) == mailbox)
        };
        found.retain(|live| live.login_names().any(is_meant));
        found
    }

    /// The sessions of a mailbox, or of all, at one backend, or at any. The oldest comes first.
    pub fn find_for(
        &self,
        user: Option<&[u8]>,
        backend: Option<BackendId>,
    ) -> Vec<Arc<LiveSession>> {
        let mut found = user.map_or_else(|| self.at_backend(backend), |user| self.of_name(user));
        found.retain(|it| backend.is_none_or(|backend| it.about.backend == backend));
        found.sort_by_cached_key(|it| it.position.number);
        found
    }

    /// The newest session of the client at this address. It looks at all sessions.
    pub fn newest_of(&self, client: std::net::IpAddr) -> Option<Arc<LiveSession>> {
        let all = self.at_backend(None).into_iter();
        all.filter(|live| live.about.client == client)
            .max_by_key(|live| live.position.number)
    }

    /// As [`SessionIndex::find_for`], but only the first `limit` sessions behind `after`, by [`ListPosition`]. Its cost
    /// depends on the limit and on the number of backends.
    pub fn page(
        &self,
        user: Option<&[u8]>,
        id: Option<BackendId>,
        after: &ListPosition,
        limit: usize,
    ) -> Vec<Arc<LiveSession>> {
        let mut page = BTreeSet::new();
        // False: neither this session nor a later one is on the page.
        let mut offer = |live: &Arc<LiveSession>| {
            let is_before = |last: &Listed| live.position < last.0.position;
            let fits = page.len() < limit || page.last().is_some_and(is_before);
            if fits && page.insert(Listed(Arc::clone(live))) && page.len() > limit {
                page.pop_last();
            }
            fits
        };
        if user.is_some() {
            let found = self.find_for(user, id);
            let behind = found.iter().filter(|live| live.position > *after);
            behind.for_each(|live| _ = offer(live));
        } else {
            let behind = (Bound::Excluded(after), Bound::Unbounded);
            for shard in &self.shards {
                for backend in shard.lock().backends(id) {
                    backend
                        .range::<ListPosition, _>(behind)
                        .all(|it| offer(&it.0));
                }
            }
        }
        page.into_iter().map(|it| it.0).collect()
    }
}
