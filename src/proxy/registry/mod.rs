//! The live sessions of mail readers at this proxy: whose they are, and how to end them. The threads enter them, operators
//! and the ring look them up.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwap;
use homing_mail::name::Rules;
use homing_mail::penalty::network;
use homing_mail::{LastWord, Protocol};
use parking_lot::Mutex;

use super::banned::Banned;
use super::counts::Counts;
use super::listeners::Order;
use super::maintenance::Maintenance;
use super::unreachable::Unreachable;
use homing_core::ring::Kick;
use homing_core::{Mono, UserHash, UserKey, Wall};
use homing_net::clock::{self, nanos};
use homing_wire::admin::MailSessionRow;
use homing_wire::takeover::{MailHome, MailSession};

/// Locks, so that threads seldom wait for each other.
const SHARDS: usize = 16;
/// Where a session is compressed nobody sees the end of a line. A backend that has said the last word and has been silent
/// for so long has nothing more to say.
const LONG_SILENCE: u64 = 30 * Mono::SECOND;
/// So long after all sessions of a user were quiet, the next order that ends them lets a command be finished that has
/// begun since.
const HUSHED: u64 = 5 * Mono::SECOND;

/// Bytes of a name that lists have room for. Nobody's is longer, but some backends take any.
const NAME_ROOM: usize = 1000;

/// What does not change while a session lives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionInfo {
    /// What is spoken.
    pub protocol: Protocol,
    /// The hash of its mailbox.
    pub hash: UserHash,
    /// The group of backends to which its user belongs. `None`: the user is not placed: the auth service has named
    /// the backend, or the listener has its own.
    pub tag: Option<Box<[u8]>>,
    /// The listener has backends of its own.
    pub is_relayed: bool,
    /// Whose mailbox it is, as it was typed.
    pub user: Box<[u8]>,
    /// The rules for names have made the mailbox's name of that: new ones may make another.
    pub follows_rules: bool,
    /// Where the reader is.
    pub client: IpAddr,
    /// Where its backend is.
    pub backend: SocketAddr,
    /// Whether the reader speaks TLS.
    pub tls: bool,
    /// Its name in the logs.
    pub id: Box<str>,
}

/// A session.
#[derive(Debug)]
pub struct LiveSession {
    /// Whose it is.
    pub about: SessionInfo,
    /// Since when it lives.
    pub since: Mono,
    /// The same in seconds since 1970. It is computed once, or lists would differ by a second now and then.
    began: u64,
    /// When bytes last went either way.
    active: AtomicU64,
    /// The backend has said the last word, and that was a whole line.
    is_answered: AtomicBool,
    /// The backend has said the last word, whatever that was.
    is_readers_turn: AtomicBool,
    /// It was ordered to end when nothing is under way.
    may_finish: AtomicBool,
    to_backend: AtomicU64,
    to_client: AtomicU64,
    /// The thread that serves it, and what that calls it.
    owner: (usize, u64),
    number: u64,
}

impl LiveSession {
    /// When bytes last went either way.
    pub fn active(&self) -> Mono {
        Mono(self.active.load(Ordering::Relaxed))
    }

    /// Whether nothing is under way, as far as one can see that from outside of its thread. `is_gentle`: there is time to
    /// be sure.
    pub fn is_quiet(&self, now: Mono, is_gentle: bool) -> bool {
        let protocol = self.about.protocol;
        let pause = match is_gentle {
            true => protocol.gentle_pause(),
            false => protocol.pause(),
        };
        let silence = now.since(self.active());
        let is_answered = self.is_answered.load(Ordering::Relaxed);
        let is_readers_turn = self.is_readers_turn.load(Ordering::Relaxed);
        is_answered && silence >= nanos(pause) || is_readers_turn && silence >= LONG_SILENCE
    }

    /// Bytes sent to the backend, and to the reader.
    pub fn bytes(&self) -> (u64, u64) {
        let bytes = [&self.to_backend, &self.to_client].map(|it| it.load(Ordering::Relaxed));
        (bytes[0], bytes[1])
    }
}

impl LiveSession {
    /// For the process that has taken over.
    fn to_takeover(&self) -> MailSession {
        let about = &self.about;
        MailSession {
            number: self.number,
            protocol: about.protocol.name().to_owned(),
            hash: about.hash.0,
            user: about.user.to_vec(),
            follows_rules: about.follows_rules,
            client: about.client,
            backend: about.backend,
            tls: about.tls,
            id: about.id.to_string(),
            since: self.since.0,
            active: self.active().0,
            bytes: self.bytes(),
        }
    }
}

/// Tells a thread to end a session.
pub type EndSession = Box<dyn Fn(Order) + Send + Sync>;

type Shard = BTreeMap<(UserHash, u64), Arc<LiveSession>>;

/// See the module.
#[derive(Default)]
pub struct Registry {
    shards: [Mutex<Shard>; SHARDS],
    next: AtomicU64,
    /// By thread.
    threads: OnceLock<Vec<EndSession>>,
    names: ArcSwap<Rules>,
    /// How often these were other ones.
    renames: AtomicU32,
    /// What has become of logins.
    pub counts: Counts,
    /// Networks whose clients operators have had turned away.
    pub banned: Banned,
    /// Whether readers are accepted.
    pub presence: Maintenance,
    /// Backends that this proxy cannot connect to.
    pub unreachable: Arc<Unreachable>,
    /// When the first certificate for readers ends; 0: nothing is known of any.
    certificate_end: AtomicU64,
    /// Users whose sessions were quiet and are about to end, and until when that counts.
    hushed: Mutex<BTreeMap<UserHash, Mono>>,
    /// Sessions that were told to end, and some that have.
    ending: Mutex<Vec<Weak<LiveSession>>>,
    /// A process before this one still has sessions, of users that are not known here.
    are_logins_held: AtomicBool,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Registry({} sessions)", self.len())
    }
}

/// Where one thread enters its sessions.
#[derive(Clone, Debug)]
pub struct Sessions {
    registry: Arc<Registry>,
    thread: usize,
}

impl Sessions {
    /// `thread`: its place in [`Registry::attach`].
    pub fn new(registry: Arc<Registry>, thread: usize) -> Sessions {
        Sessions { registry, thread }
    }

    /// Networks whose clients operators have had turned away.
    pub fn banned(&self) -> &Banned {
        &self.registry.banned
    }

    /// What has become of logins.
    pub fn counts(&self) -> &Counts {
        &self.registry.counts
    }

    /// See [`Registry::hold_logins`].
    pub fn are_logins_held(&self) -> bool {
        self.registry.are_logins_held()
    }

    /// How many sessions the users of a hash have from an address, or from its /64.
    pub fn count(&self, hash: UserHash, client: IpAddr) -> usize {
        let client = network(client);
        let shard = self.registry.shard(hash).lock();
        let all = shard.range((hash, 0)..=(hash, u64::MAX));
        all.filter(|(_, live)| network(live.about.client) == client)
            .count()
    }

    /// Which names are one mailbox, and what counts how often that has changed. `None`: not since it was `seen`.
    pub fn new_names(&self, seen: u32) -> Option<(u32, Arc<Rules>)> {
        let renames = self.registry.renames.load(Ordering::Acquire);
        (renames != seen).then(|| (renames, self.registry.names.load_full()))
    }

    /// Somebody is logged in. `token`: what the thread calls the session.
    pub fn enter(&self, token: u64, about: SessionInfo, now: Mono) -> SessionGuard {
        self.registry.enter((self.thread, token), about, now)
    }
}

/// A session as its thread has it. Dropped, it is no session any more.
#[derive(Debug)]
pub struct SessionGuard {
    live: Arc<LiveSession>,
    registry: Arc<Registry>,
}

impl SessionGuard {
    /// What `Order::number` says.
    pub fn number(&self) -> u64 {
        self.live.number
    }

    /// Where it is.
    pub fn backend(&self) -> IpAddr {
        self.live.about.backend.ip()
    }

    /// Bytes went either way: this many were sent to the backend, and to the reader, since they are connected.
    pub fn touch(&self, now: Mono, to_backend: u64, to_client: u64) {
        let live = &self.live;
        live.active.store(now.0, Ordering::Relaxed);
        live.to_backend.store(to_backend, Ordering::Relaxed);
        live.to_client.store(to_client, Ordering::Relaxed);
    }

    /// Whether a command may be finished though the user has moved: an order for that is under way.
    pub fn may_finish(&self) -> bool {
        // In this order: a kick says so here before it takes the user's mark away.
        self.registry.is_hushed(self.live.about.hash)
            || self.live.may_finish.load(Ordering::Relaxed)
    }

    /// What others see of it.
    pub fn live(&self) -> &LiveSession {
        &self.live
    }

    /// Whether the backend has answered all that the reader has said.
    pub fn set_answered(&self, is_answered: bool) {
        self.said(is_answered.then_some(LastWord::Answer));
    }

    /// The backend has said something that ends so. `None`: the reader has said something.
    pub fn said(&self, word: Option<LastWord>) {
        if word == Some(LastWord::News) {
            return;
        }
        let is_answered = word == Some(LastWord::Answer);
        self.live.is_answered.store(is_answered, Ordering::Relaxed);
        self.live
            .is_readers_turn
            .store(word.is_some(), Ordering::Relaxed);
    }
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        let key = (self.live.about.hash, self.live.number);
        self.registry.shard(key.0).lock().remove(&key);
    }
}

impl Registry {
    /// An empty one, whose bans spare the networks that `config` trusts.
    pub fn new(config: homing_settings::SharedConfig) -> Registry {
        Registry {
            banned: Banned::new(config),
            ..Registry::default()
        }
    }

    /// How threads are told, in their order. Only the first call counts.
    pub fn attach(&self, threads: Vec<EndSession>) {
        // There is one mail proxy in a process.
        let _ = self.threads.set(threads);
    }

    /// Which names are one mailbox.
    pub fn set_name_rules(&self, names: Rules) {
        if **self.names.load() != names {
            self.names.store(Arc::new(names));
            self.renames.fetch_add(1, Ordering::Release);
        }
    }

    /// Whether logins must wait before a backend is chosen for them.
    pub fn hold_logins(&self, are_held: bool) {
        self.are_logins_held.store(are_held, Ordering::Relaxed);
    }

    /// See [`Registry::hold_logins`].
    pub fn are_logins_held(&self) -> bool {
        self.are_logins_held.load(Ordering::Relaxed)
    }

    /// The user of each session that was told to end and is still there.
    pub fn ending(&self) -> Vec<UserHash> {
        let mut ending = self.ending.lock();
        ending.retain(|live| live.strong_count() > 0);
        let alive = ending.iter().filter_map(Weak::upgrade);
        alive.map(|live| live.about.hash).collect()
    }

    /// Certificates were read: when the first of them ends.
    pub(super) fn set_certificate_end(&self, end: Option<Wall>) {
        let end = end.unwrap_or_default();
        self.certificate_end.store(end.0, Ordering::Relaxed);
    }

    /// When the first certificate for readers ends. `None`: there are none, or only that of Homing itself.
    pub fn certificate_end(&self) -> Option<Wall> {
        let end = self.certificate_end.load(Ordering::Relaxed);
        (end > 0).then_some(Wall(end))
    }

    /// `owner`: the thread, and what it calls the session.
    fn enter(self: &Arc<Self>, owner: (usize, u64), about: SessionInfo, now: Mono) -> SessionGuard {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let key = (about.hash, number);
        let live = Arc::new(LiveSession {
            about,
            since: now,
            began: clock::wall()
                .0
                .saturating_sub(clock::mono().since(now) / Mono::SECOND),
            active: AtomicU64::new(now.0),
            is_answered: AtomicBool::new(false),
            may_finish: AtomicBool::new(false),
            is_readers_turn: AtomicBool::new(false),
            to_backend: AtomicU64::new(0),
            to_client: AtomicU64::new(0),
            owner,
            number,
        });
        self.shard(key.0).lock().insert(key, Arc::clone(&live));
        SessionGuard {
            live,
            registry: Arc::clone(self),
        }
    }

    /// How many there are of each protocol.
    pub fn by_protocol(&self) -> [(Protocol, usize); Protocol::ALL.len()] {
        Protocol::ALL.map(|it| (it, self.find(|about| about.protocol == it).len()))
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Those that are meant, in no order.
    pub fn find(&self, is_meant: impl Fn(&SessionInfo) -> bool) -> Vec<Arc<LiveSession>> {
        let mut found = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            found.extend(shard.values().filter(|it| is_meant(&it.about)).cloned());
        }
        found
    }

    /// Those of a hash.
    pub fn of_hash(&self, hash: UserHash) -> Vec<Arc<LiveSession>> {
        let shard = self.shard(hash).lock();
        let range = shard.range((hash, 0)..=(hash, u64::MAX));
        range.map(|(_, live)| Arc::clone(live)).collect()
    }

    /// Those of a hash whose backend is the ring's affair.
    pub fn placed(&self, hash: UserHash) -> Vec<Arc<LiveSession>> {
        let mut all = self.of_hash(hash);
        all.retain(|it| it.about.tag.is_some());
        all
    }

    /// Those of a mailbox, however either name was typed. One that is no text is meant as lists show it.
    pub fn of_name(&self, name: &[u8]) -> Vec<Arc<LiveSession>> {
        let names = self.names.load();
        let mailbox = names.mailbox(name);
        self.find(|about| {
            let is_shown = || match String::from_utf8_lossy(&about.user) {
                Cow::Owned(shown) => names.mailbox(shown.as_bytes()) == mailbox,
                Cow::Borrowed(_) => false,
            };
            names.mailbox(&about.user) == mailbox || is_shown()
        })
    }

    /// Those of a mailbox, or of all, that are at this backend, or at any.
    pub fn find_for(&self, user: Option<&[u8]>, host: Option<IpAddr>) -> Vec<Arc<LiveSession>> {
        let mut found = match user {
            Some(user) => self.of_name(user),
            None => self.find(|_| true),
        };
        found.retain(|it| host.is_none_or(|host| it.about.backend.ip() == host));
        found.sort_by_key(|it| it.number);
        found
    }

    /// All there are, for the process that has taken over.
    pub fn takeover_sessions(&self) -> Vec<MailSession> {
        self.find(|_| true)
            .iter()
            .map(|live| live.to_takeover())
            .collect()
    }

    /// Those of which there is more to say than [`Registry::takeover_sessions`] does.
    pub fn homes(&self) -> Vec<MailHome> {
        let is_plain = |about: &SessionInfo| about.tag.as_deref() == Some(b"");
        let told = self.find(|about| !is_plain(about));
        let homes = |live: &Arc<LiveSession>| {
            let home = |tag| MailHome {
                number: live.number,
                tag,
            };
            let relayed = live.about.is_relayed.then(|| home(Some(Vec::new())));
            let own = home(live.about.tag.as_deref().map(<[u8]>::to_vec));
            relayed.into_iter().chain([own])
        };
        told.iter().flat_map(homes).collect()
    }

    /// What all of them are called.
    pub fn numbers(&self) -> BTreeSet<u64> {
        let mut numbers = BTreeSet::new();
        for shard in &self.shards {
            numbers.extend(shard.lock().keys().map(|(_, number)| *number));
        }
        numbers
    }

    /// Has those end that are called so.
    pub fn end_numbers(&self, numbers: &BTreeSet<u64>) {
        let mut all = self.find(|_| true);
        all.retain(|live| numbers.contains(&live.number));
        self.end(&all);
    }

    /// Which names are one mailbox. `None`: no mail readers are served.
    pub fn names(&self) -> Option<Rules> {
        self.presence.is_open()?;
        Some(Rules::clone(&self.names.load()))
    }

    /// Whether nothing is under way in any session of a user. `ends`: if so, they are about to end.
    pub fn is_quiet(&self, user: UserHash, ends: bool) -> bool {
        let now = clock::mono();
        let is_quiet = self
            .of_hash(user)
            .iter()
            .all(|live| live.is_quiet(now, true));
        if ends {
            let mut hushed = self.hushed.lock();
            // One that is busy now holds up the order that it was marked for.
            hushed.retain(|it, until| *until > now && *it != user);
            if is_quiet {
                hushed.insert(user, now.after(HUSHED));
            }
        }
        is_quiet
    }

    fn is_hushed(&self, user: UserHash) -> bool {
        let until = self.hushed.lock().get(&user).copied();
        until.is_some_and(|until| clock::mono() < until)
    }

    /// Has those end that the ring wants to end. Returns them: the kick is over when they are gone.
    pub fn kick(&self, kick: &Kick) -> Vec<Weak<LiveSession>> {
        let meant = match kick {
            Kick::Moved(key) => self.placed(key.hash),
            Kick::Hash(hash, home) => {
                let mut elsewhere = self.placed(*hash);
                elsewhere.retain(|it| it.about.backend.ip() != *home);
                elsewhere
            }
            Kick::User(name) => self.of_name(name),
            // No passdb has told anything of them.
            Kick::Alt(..) => Vec::new(),
        };
        let (gentle, others): (Vec<_>, Vec<_>) = meant
            .into_iter()
            .partition(|it| self.is_hushed(it.about.hash));
        for live in &gentle {
            live.may_finish.store(true, Ordering::Relaxed);
        }
        self.end_hush(kick, &gentle);
        self.order(&others, false);
        self.order(&gentle, true);
        gentle.iter().chain(&others).map(Arc::downgrade).collect()
    }

    /// A mark is for one order. The next order ends busy sessions too. A move also ends those that began behind it.
    fn end_hush(&self, kick: &Kick, gentle: &[Arc<LiveSession>]) {
        let mut hushed = self.hushed.lock();
        if let Kick::Moved(UserKey { hash, .. }) | Kick::Hash(hash, _) = kick {
            hushed.remove(hash);
        }
        for live in gentle {
            hushed.remove(&live.about.hash);
        }
    }

    /// Has these end. They are gone a moment later.
    pub fn end(&self, sessions: &[Arc<LiveSession>]) {
        self.order(sessions, false);
    }

    fn order(&self, sessions: &[Arc<LiveSession>], is_gentle: bool) {
        let Some(threads) = self.threads.get() else {
            return;
        };
        let mut ending = self.ending.lock();
        if ending.len() + sessions.len() > ending.capacity() {
            ending.retain(|live| live.strong_count() > 0);
        }
        ending.extend(sessions.iter().map(Arc::downgrade));
        drop(ending);
        for session in sessions {
            let (thread, token) = session.owner;
            if let Some(tell) = threads.get(thread) {
                tell(Order {
                    token,
                    number: session.number,
                    is_gentle,
                });
            }
        }
    }

    fn shard(&self, hash: UserHash) -> &Mutex<Shard> {
        &self.shards[hash.0 as usize % SHARDS]
    }
}

/// A name that has room in a row.
fn shown(user: &[u8]) -> String {
    let mut name = String::from_utf8_lossy(&user[..user.len().min(NAME_ROOM)]).into_owned();
    if user.len() > NAME_ROOM {
        name.push('…');
    }
    name
}

/// A row for each.
pub fn rows(sessions: &[Arc<LiveSession>]) -> Vec<MailSessionRow> {
    let mut rows = Vec::with_capacity(sessions.len());
    let now = clock::mono();
    for session in sessions {
        let about = &session.about;
        let (to_backend, to_client) = session.bytes();
        let row = MailSessionRow {
            user: shown(&about.user),
            protocol: about.protocol.name().to_owned(),
            client: about.client,
            backend: about.backend.ip(),
            since: session.began,
            idle: now.since(session.active()) / Mono::SECOND,
            to_backend,
            to_client,
            tls: about.tls,
            session: about.id.to_string(),
            is_fixed: about.tag.is_none() && !about.is_relayed,
        };
        rows.push(row);
    }
    rows
}

#[cfg(test)]
mod tests;
