//! Where a mailbox lives: the one place where the proxy meets the user table and the hash ring.
//!
//! After the commit of an upgrade the new process decides that. Logins and tasks call the same functions then.
//!
//! | module | what it does |
//! |---|---|
//! | `search` | a login's questions, which this process or the new one answers |
//! | `tasks` | the place of a delivery or command |
//! | `home_gate` | the user's home, and suspensions |
//! | `confirm` | the second look, after the entry in the registry |
//! | `user_hasher` | the hash of a mailbox |

pub(crate) mod confirm;
pub(crate) mod home_gate;
pub(crate) mod search;
pub(crate) mod tasks;
mod user_hasher;

use std::sync::Arc;

use self::user_hasher::UserHasher;
use homing_settings::backend_tls::Endpoint;

use crate::backend::link::BackendLink;
use crate::backend::password_tests::records::{TestResults, TestedServer};
use crate::messages::upgrade::Succession;
use crate::registry::{LiveSession, MailboxId, Registry, SessionInfo, UserPlaces};
use crate::thread_link::ThreadLink;
use homing_core::failures::{Failure, Reason};
use homing_core::kick_cause::{KickCause, KickedSession};
use homing_core::records::RecordKind;
pub(crate) use homing_core::registry::PlaceCheck;
use homing_core::registry::{Places, has_left};
use homing_core::snapshot::Snapshot;
use homing_core::suspension::closes_account;
use homing_core::users::Home;
use homing_core::{DelayReason, Mono, Refusal, TagId, UserHash, UserKey, Via};
use homing_dial::backend::Dialer;
use homing_mail::name::MailboxName;
use homing_os::clock;
use homing_user_table::permit::{Lapse, Permit};
use homing_user_table::{SnapshotCache, UserTable};
use homing_wire::identity::{BackendId, BackendService};
use homing_wire::upgrade::PlaceAnswer;

/// Sessions that end in a round because their mailboxes have other names or homes. All at once would hold up the others of
/// their thread, and come back in a storm.
pub(crate) const MOST_RENAMED: usize = 500;

/// A thread's view of the user table.
pub(super) struct Placement {
    user_table: Arc<UserTable>,
    snapshot: SnapshotCache,
    hasher: UserHasher,
    password_tests: TestResults,
    registry: Arc<Registry>,
    /// How many more sessions may be found renamed in this round.
    renamed_left: usize,
    is_local: bool,
}

/// Where a mailbox is. For a login `Place` is a [`Destination`](homing_mail::session::Destination).
pub(super) enum UserBackend<Place = BackendId> {
    /// The user belongs at this backend.
    At(Place),
    /// The user is being moved, or this proxy does not know yet where it lives: ask again soon.
    Moving,
    /// The user's backend cannot be determined.
    Nowhere,
}

impl From<UserBackend> for PlaceAnswer {
    fn from(found: UserBackend) -> PlaceAnswer {
        match found {
            UserBackend::At(backend) => PlaceAnswer::At(backend),
            UserBackend::Moving => PlaceAnswer::Moving,
            UserBackend::Nowhere => PlaceAnswer::Refused,
        }
    }
}

impl Placement {
    pub fn new(user_table: &Arc<UserTable>, link: &ThreadLink) -> Placement {
        Placement {
            snapshot: user_table.cache(),
            user_table: Arc::clone(user_table),
            hasher: UserHasher::default(),
            password_tests: TestResults::default(),
            registry: Arc::clone(&link.registry),
            renamed_left: MOST_RENAMED,
            is_local: true,
        }
    }

    /// Leaves places to the new process, if there is one. A thread calls it between two events, when it retires.
    pub fn follow(&mut self, succession: &Succession) {
        self.is_local = !succession.is_committed();
    }

    /// Whether this process checks the places of its sessions. After an upgrade the new one does, and sends kicks.
    #[inline]
    pub fn is_local(&self) -> bool {
        self.is_local
    }

    /// The user of a mailbox without a tag.
    pub fn key(&mut self, mailbox: &MailboxName) -> UserKey {
        let template = &self.snapshot.load().username_hash;
        UserKey {
            tag: TagId(0),
            hash: self.hasher.hash(template, mailbox),
        }
    }

    /// Tells a mailbox from the others of its user hash.
    pub fn mailbox_id(&mut self, mailbox: &MailboxName) -> MailboxId {
        let user = self.key(mailbox).hash;
        MailboxId::new(mailbox, user, &self.snapshot.load().username_hash)
    }

    /// As [`UserTable::is_ambiguous_without_domain`].
    pub fn is_ambiguous_without_domain(&mut self, tag: &[u8]) -> bool {
        self.user_table
            .is_ambiguous_without_domain(tag, self.snapshot.load())
    }

    /// The user of a mailbox in a group of backends. `None`: no backend ever had this tag.
    pub fn key_with(&mut self, tag: &[u8], mailbox: &MailboxName) -> Option<UserKey> {
        let hash = self.key(mailbox).hash;
        self.identity(tag, hash)
    }

    /// The user with this hash under a tag. `None`: no backend ever had the tag.
    pub fn identity(&mut self, tag: &[u8], hash: UserHash) -> Option<UserKey> {
        self.places().identity(tag, hash)
    }

    #[inline]
    fn places(&mut self) -> UserPlaces<'_> {
        UserPlaces {
            registry: &self.registry,
            user_table: &self.user_table,
            snapshot: &mut self.snapshot,
        }
    }

    /// The user of a session. `None`: the ring has not placed it.
    pub fn user_of(&mut self, session: &SessionInfo) -> Option<UserKey> {
        self.identity(session.tag.as_deref()?, session.hash)
    }

    /// Whether an operator or the health checks have marked a backend as down.
    pub fn is_down(&mut self, backend: BackendId) -> bool {
        let mut backends = self.snapshot.load().backends.iter().flatten();
        backends.any(|known| known.id == backend && known.shown.down)
    }

    /// A port of a backend, at the backend's present address.
    pub fn endpoint(&mut self, service: BackendService) -> Endpoint {
        if service.id().is_named() {
            return Endpoint::of(service, &self.snapshot.load().locators);
        }
        let address = Some(service.id().default_locator());
        Endpoint { service, address }
    }

    /// The link of a backend whose tag has settings of its own.
    pub fn own_link<'l>(
        &mut self,
        general: &'l BackendLink,
        backend: BackendId,
    ) -> Option<&'l Arc<BackendLink>> {
        general.own(backend, self.snapshot.load())
    }

    /// Where a user lives, or would live. Enters no user. A joining proxy asks the ring, for a later call.
    pub fn peek(&mut self, key: UserKey) -> UserBackend {
        match self.places().home(key) {
            Home::At(backend) => UserBackend::At(backend),
            Home::Wait(_) => {
                self.user_table
                    .ask_for_home(key, clock::wall(), self.snapshot.load());
                UserBackend::Moving
            }
            Home::Nowhere => UserBackend::Nowhere,
        }
    }

    /// Why the ring gives this mailbox no backend now, for operators. `None`: it gives one. Writes nothing.
    pub fn obstacle(&mut self, tag: &[u8], mailbox: &MailboxName) -> Option<Reason> {
        if self.permit().lapse() == Some(Lapse::Fence) {
            return Some(Reason::Fenced);
        }
        let Some(key) = self.key_with(tag, mailbox) else {
            return Some(Reason::Refused(Refusal::NoSuchTag));
        };
        let snapshot = self.snapshot.load();
        match self.user_table.find_home(key, clock::wall(), snapshot) {
            Home::At(_) => None,
            Home::Wait(reason) => Some(Reason::TimedOut(reason)),
            Home::Nowhere => Some(Reason::TimedOut(DelayReason::NoBackend)),
        }
    }

    /// Whether a user lives elsewhere than at `backend`, or is being moved. Writes nothing.
    /// Always false after an upgrade, when only the new process can tell.
    pub fn has_left(&mut self, key: UserKey, backend: BackendId) -> bool {
        self.is_local && self.was_seen_leaving(key, backend)
    }

    /// The backend that a user has moved to, if this process can name it at once.
    pub fn new_backend(&mut self, tag: &[u8], mailbox: &MailboxName) -> Option<BackendId> {
        let key = self.key_with(tag, mailbox).filter(|_| self.is_local)?;
        match self.peek(key) {
            UserBackend::At(backend) => Some(backend),
            UserBackend::Moving | UserBackend::Nowhere => None,
        }
    }

    /// As [`Placement::has_left`], even by a table that is out of date. Only for a session that ends in any case.
    pub fn was_seen_leaving(&mut self, key: UserKey, backend: BackendId) -> bool {
        let snapshot = self.snapshot.load();
        let known = self.user_table.peek(key, clock::wall(), snapshot);
        has_left(known, key, backend, snapshot)
    }

    /// Whether the user table has this user.
    pub fn has_entry(&mut self, key: UserKey) -> bool {
        let snapshot = self.snapshot.load();
        self.user_table.peek(key, clock::wall(), snapshot).is_some()
    }

    /// Whether a move of this user is under way, which ends with a kick.
    pub fn is_moving(&mut self, key: UserKey) -> bool {
        let known = self
            .user_table
            .peek(key, clock::wall(), self.snapshot.load());
        known.is_some_and(|entry| entry.is_killing())
    }

    /// Why the ring ends a session. `key`: its user, if the ring has placed it.
    pub fn kick_cause(
        &mut self,
        key: Option<UserKey>,
        live: &LiveSession,
        now: Mono,
    ) -> Option<KickCause> {
        if let Some(cause) = live.cause_by_name() {
            return Some(KickCause::named(cause));
        }
        let (session, snapshot) = (&live.about, self.snapshot.load());
        if snapshot.locators.is_changing(session.backend) {
            return Some(KickCause::named("the backend's address has changed"));
        }
        let known = key.and_then(|key| self.user_table.peek(key, clock::wall(), snapshot));
        let home = known.and_then(|entry| snapshot.backend(entry.backend()));
        let hashed = key.and_then(|key| snapshot.backend(snapshot.choose(key)?));
        live.login_names().find_map(|name| {
            let kicked = KickedSession {
                user: session.hash,
                name: self.registry.sessions.naming().hash(name),
                backend: key.map(|_| session.backend),
                home: home.map(|it| it.id),
                hashed: hashed.map(|it| it.id),
                is_moving: known.is_some_and(|entry| entry.is_killing()),
            };
            self.registry.commands.lock().cause(kicked, snapshot, now)
        })
    }

    /// Looks after a session at `backend`. `refresh`: it keeps its user's place.
    pub fn look_after(
        &mut self,
        key: UserKey,
        backend: BackendId,
        refresh: bool,
        now: Mono,
    ) -> PlaceCheck {
        if !self.is_local {
            return PlaceCheck::Here;
        }
        let snapshot = self.snapshot.load();
        let wall = clock::wall();
        let known = self.user_table.peek(key, wall, snapshot);
        let Some(entry) = known else {
            // Forgotten while the session lives: it is entered again, here if that is still right.
            return PlaceCheck::of_claim(self.places().claim(key, backend, now));
        };
        let found = PlaceCheck::of_entry(entry, backend, snapshot);
        if refresh && found == PlaceCheck::Here {
            self.user_table
                .keep_identity_alive(Via::Proxy, key, wall, snapshot);
        }
        found
    }

    /// Whether a user's next move waits for evidence of her connections to this backend. False also if she lives
    /// elsewhere, or if the backend is getting another address.
    pub fn awaits_evidence(&mut self, key: UserKey, backend: BackendId) -> bool {
        let snapshot = self.snapshot.load();
        let known = self.user_table.peek(key, clock::wall(), snapshot);
        let slot = known.map(|entry| entry.backend());
        let home = slot.or_else(|| snapshot.place(key));
        let home = home.and_then(|slot| snapshot.backend(slot));
        let lives_there = home.is_some_and(|home| home.id == backend && home.shown.role.is_none())
            && !snapshot.locators.is_changing(backend);
        // After an upgrade only the new process knows where users live.
        self.user_table.config().load().director_fencing && (lives_there || !self.is_local)
    }

    /// The snapshot as it is now.
    pub fn snapshot(&mut self) -> Arc<Snapshot> {
        Arc::clone(self.snapshot.load())
    }

    /// Whether there is neither a map nor a suspension.
    pub fn are_homes_idle(&mut self) -> bool {
        self.user_table.homes.is_idle(self.snapshot.load())
    }

    /// Whether any user is suspended.
    #[inline]
    pub fn has_suspensions(&mut self) -> bool {
        self.snapshot.load().records.count(RecordKind::Suspension) > 0
    }

    /// Whether a server has rejected a wrong password. `None`: no test has a result yet.
    #[inline]
    pub fn checks_passwords(&mut self, server: TestedServer) -> Option<bool> {
        let records = &self.snapshot.load().records;
        self.password_tests.checks_passwords(server, records)
    }

    /// Whether an operator has suspended this name. See [`closes_account`].
    pub fn is_account_suspended(&mut self, name: &[u8]) -> bool {
        let homes = &self.user_table.homes;
        homes
            .suspension(name, self.snapshot.load())
            .is_some_and(closes_account)
    }

    /// What all threads share.
    pub fn user_table(&self) -> &UserTable {
        &self.user_table
    }

    /// Whether [`Placement::is_renamed`] may find more sessions in this round. New rules end none before the other
    /// of two proxies has been reached.
    pub fn may_rename(&self) -> bool {
        self.renamed_left > 0 && !self.user_table.homes.has_unconfirmed_change()
    }

    /// Renews the budget for renamed sessions. Called once a second.
    pub fn begin_round(&mut self) {
        self.renamed_left = MOST_RENAMED;
    }

    /// Whether the rules for names give a session's mailbox another name since it began, so that new logins may have
    /// another backend. `seen`: which rules it was last asked about. Later rounds find those that are too many for one.
    pub fn is_renamed(&mut self, session: &SessionInfo, seen: &mut u32) -> bool {
        let naming = self.registry.sessions.naming();
        if !self.may_rename() || std::mem::replace(seen, naming.version) == naming.version {
            return false;
        }
        let is_renamed = session.tag.is_some()
            && session.follows_rules
            && self.key(&naming.rules.mailbox(&session.user)).hash != session.hash;
        self.renamed_left -= usize::from(is_renamed);
        is_renamed
    }

    /// The host name of a backend, if it was configured by one.
    pub fn host_name(&mut self, backend: BackendId) -> Option<Box<str>> {
        self.snapshot.load().host_name(backend)
    }

    /// A connection to a backend has failed. A named one may have another address by now.
    pub fn connection_failed(&self, backend: BackendId) {
        self.user_table.backend_dns.connection_failed(backend);
    }

    /// The dialer for clients' connections, with the present locators. `link` is the general one.
    pub fn dialer<'a>(&'a mut self, link: &'a BackendLink) -> Dialer<'a> {
        link.client_dialer(&self.snapshot.load().locators, &self.user_table.permit)
    }

    /// Until when this proxy may relay.
    pub fn permit(&self) -> &Permit {
        &self.user_table.permit
    }

    /// A login has failed.
    pub fn failed(&self, failure: Failure, now: Mono) {
        let mut failures = self.user_table.failures.lock();
        failures.add(failure, clock::real(), now);
    }

    /// The age at which a session refreshes its user, in nanoseconds. The sweep comes up to an eighth of the expiry later,
    /// and the ring takes a user for recent only during the first half.
    pub fn refresh_every(&mut self) -> u64 {
        self.snapshot.load().expiry.seconds() * Mono::SECOND / 8 * 3
    }
}
