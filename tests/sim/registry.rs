//! The proxy's side of the seam: a registry without locks, which decides by the rules of `core::registry`.

use std::collections::BTreeMap;

use homing_core::homes::{HomeVerdict, LocalHomes};
use homing_core::registry::{
    EndSessions, ExpiringByUser, LoginScope, Manner, QuietUsers, Registered, SessionScope,
    TaskGates, UserActivity,
};
use homing_core::ring::{GracePeriod, Kick, LocalProxy, LocalTask, Now};
use homing_core::users::{Entry, shard_of};
use homing_core::{Mono, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{HomeQuestion, LoginNews, MemberId, QuietTest};

use crate::node::{SimTable, tag_name};
use crate::options::SECOND;
use crate::sessions::User;
use crate::suspensions::mailbox;

/// How long each command of a client takes.
const COMMAND: u64 = SECOND;
/// A user's action lasts this long behind a command.
const ACTION_PAUSE: u64 = 3 * SECOND;

/// A login, session or delivery at a backend.
#[derive(Clone, Copy, Debug)]
pub struct Connection {
    /// The user's place in `World::users`.
    pub user: usize,
    pub identity: User,
    pub backend: BackendId,
    pub is_task: bool,
    /// The key in `World::sessions`. `None`: the backend has not accepted the user yet.
    pub session: Option<u64>,
    pub since: Mono,
    /// From one command of the client to the next.
    pub command_every: u64,
    pub end: Option<End>,
}

/// What a mail thread is to do about a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    IfMisplaced,
    Within(GracePeriod),
    Now,
}

/// A kick of the ring that waits for connections to close.
pub struct UnfinishedKick {
    pub kick: Kick,
    pub serial: u64,
    pub kicked: Vec<u64>,
    /// Connections from this number on have begun behind the kick.
    pub later: u64,
}

pub struct SimRegistry {
    pub now: Now,
    pub connections: BTreeMap<u64, Connection>,
    pub next_number: u64,
    pub quiet: QuietUsers,
    pub unfinished: Vec<UnfinishedKick>,
    /// A turn of the mail threads is in the queue of events.
    pub is_woken: bool,
    gates: TaskGates,
    /// Users whose session has ended in the middle of an action.
    just_ended: ExpiringByUser<()>,
}

impl Connection {
    pub fn registered(&self) -> Registered<'static> {
        Registered {
            user: self.hash(),
            tag: Some(tag_name(self.identity.tag).as_bytes()),
            backend: self.backend,
            is_task: self.is_task,
            is_relayed: false,
            is_kicked: matches!(self.end, Some(End::Now | End::Within(_))),
        }
    }

    pub fn hash(&self) -> UserHash {
        UserHash(self.identity.hash)
    }

    pub fn is_login(&self) -> bool {
        !self.is_task && self.session.is_none()
    }

    fn is_session(&self) -> bool {
        !self.is_task && self.session.is_some()
    }

    pub fn is_busy(&self, now: Mono) -> bool {
        self.is_session() && now.since(self.since) % self.command_every < COMMAND
    }

    fn is_acting(&self, now: Mono) -> bool {
        self.is_session() && now.since(self.since) % self.command_every < COMMAND + ACTION_PAUSE
    }

    fn is_in(&self, scope: SessionScope<'_>) -> bool {
        match scope {
            _ if self.is_login() => false,
            SessionScope::All => true,
            SessionScope::User(user) => self.hash() == user,
            SessionScope::LoginName(name) => name == format!("user{}", self.hash().0).as_bytes(),
            SessionScope::Mailbox(name) | SessionScope::Account(name) => name == mailbox(self.user),
            SessionScope::Backend(backend) => self.backend == backend,
        }
    }
}

impl SimRegistry {
    pub fn new(now: Now) -> SimRegistry {
        SimRegistry {
            now,
            connections: BTreeMap::new(),
            next_number: 0,
            quiet: QuietUsers::default(),
            unfinished: Vec::new(),
            is_woken: false,
            gates: TaskGates::default(),
            just_ended: ExpiringByUser::default(),
        }
    }

    /// Returns the connection's number. `None`: it is a task, and the user's gate is closed.
    pub fn enter(&mut self, connection: Connection) -> Option<u64> {
        if !self.gates.admits(connection.registered(), self.now.mono) {
            return None;
        }
        let number = self.next_number;
        self.next_number += 1;
        self.connections.insert(number, connection);
        Some(number)
    }

    pub fn leave(&mut self, number: u64) {
        let now = self.now.mono;
        if let Some(left) = self.connections.remove(&number)
            && left.is_acting(now)
        {
            self.just_ended.insert(left.hash(), (), now, ACTION_PAUSE);
        }
    }

    pub fn activity(&self, user: UserHash) -> UserActivity {
        let now = self.now.mono;
        UserActivity {
            has_login: self.of(user).any(Connection::is_login),
            has_session: self.of(user).any(Connection::is_session),
            has_open_command: self.of(user).any(|own| own.is_busy(now)),
            is_acting: self.of(user).any(|own| own.is_acting(now))
                || self.just_ended.get(user, now).is_some(),
            has_long_task: false,
        }
    }

    /// The ring waits no longer for the kick of a move: what is left of it ends at once.
    pub fn abort_kick(&mut self, key: UserKey) {
        let aborted = self
            .unfinished
            .extract_if(.., |unfinished| unfinished.kick == Kick::Moved(key));
        for number in Vec::from_iter(aborted.flat_map(|unfinished| unfinished.kicked)) {
            self.set_end(number, End::Now);
        }
    }

    /// An earlier end stays, unless this one is more urgent.
    fn set_end(&mut self, number: u64, end: End) {
        if let Some(connection) = self.connections.get_mut(&number)
            && (end == End::Now || !connection.registered().is_kicked)
        {
            connection.end = Some(end);
        }
    }

    fn of(&self, user: UserHash) -> impl Iterator<Item = &Connection> {
        self.connections
            .values()
            .filter(move |connection| connection.hash() == user)
    }

    /// The numbers of the connections that pass a test.
    pub fn find(&self, test: impl Fn(&Connection) -> bool) -> Vec<u64> {
        let found = self
            .connections
            .iter()
            .filter(|(_, connection)| test(connection));
        found.map(|(number, _)| *number).collect()
    }

    fn meant_by(&self, request: EndSessions<'_>) -> Vec<u64> {
        self.find(|connection| {
            connection.is_in(request.scope()) && request.includes(connection.registered(), None)
        })
    }
}

impl SimTable {
    pub fn peek(&self, key: UserKey) -> Option<Entry> {
        let shard = &self.shards[shard_of(key.hash)];
        shard
            .peek(key, self.registry.now.wall, &self.snapshot)
            .copied()
    }

    pub fn kick_logins(&mut self, scope: LoginScope) -> Vec<u64> {
        let kicked = self.registry.find(|login| {
            login.is_login()
                && scope.user().is_none_or(|user| user == login.hash())
                && scope.includes(login.registered(), &self.snapshot, |key| self.peek(key))
        });
        for &number in &kicked {
            self.registry.set_end(number, End::Now);
        }
        kicked
    }

    /// As `Registry::end_sessions`. Returns the connections that were told to end, and how many are spared.
    pub fn end_connections(&mut self, request: EndSessions<'_>) -> (Vec<u64>, usize) {
        let logins = request.logins().map(|scope| self.kick_logins(scope));
        let mut kicked = logins.unwrap_or_default();
        let registry = &mut self.registry;
        let now = registry.now.mono;
        let meant = registry.meant_by(request);
        let registered = meant
            .iter()
            .map(|number| registry.connections[number].registered());
        let manners = request.manners(registered, &mut registry.quiet, now);
        if let Some(user) = request.moved_user() {
            registry.gates.open(user);
        }
        let spared = manners
            .iter()
            .filter(|&&manner| manner == Manner::Spared)
            .count();
        for (number, manner) in meant.into_iter().zip(manners) {
            let user = registry.connections[&number].hash();
            let end = match manner {
                Manner::Now | Manner::Disconnect => End::Now,
                Manner::Gracefully(_) => End::Within(registry.quiet.kick_grace(user, now)),
                Manner::IfMisplaced => End::IfMisplaced,
                Manner::Spared => continue,
            };
            registry.set_end(number, end);
            kicked.push(number);
        }
        (kicked, spared)
    }

    /// Has the world end the sessions that are in no registry: see `follow_switches` and `follow_records`.
    fn end_unregistered(&mut self, scope: SessionScope<'_>) {
        match scope {
            SessionScope::Backend(backend) => {
                // Kicks count from 0.
                let serial = (0..=u64::MAX)
                    .rfind(|serial| !self.ending.contains_key(serial))
                    .unwrap();
                self.ending.insert(serial, UserHash(1));
                self.ended_backends.push((serial, backend));
            }
            SessionScope::Mailbox(name) | SessionScope::Account(name) => {
                _ = self.ended_mailboxes.insert(name.to_vec())
            }
            SessionScope::All | SessionScope::User(_) | SessionScope::LoginName(_) => {}
        }
    }
}

impl LocalProxy for SimTable {
    fn end_sessions(&mut self, request: EndSessions<'_>) -> usize {
        if !matches!(request, EndSessions::Evacuated { .. }) {
            self.end_unregistered(request.scope());
        }
        let (_, spared) = self.end_connections(request);
        spared
    }

    fn count_sessions(&self, request: EndSessions<'_>) -> usize {
        self.registry.meant_by(request).len()
    }

    fn ending_users(&self) -> Vec<UserHash> {
        let connections = self.registry.connections.values();
        let kicked = connections.filter(|connection| connection.registered().is_kicked);
        let late = self.ending.values().copied();
        late.chain(kicked.map(Connection::hash)).collect()
    }

    fn is_quiet(&mut self, user: UserHash, test: QuietTest, kick_follows: bool) -> bool {
        let activity = self.registry.activity(user);
        let now = self.registry.now.mono;
        match kick_follows {
            true => self.registry.quiet.mark_if_quiet(user, activity, test, now),
            false => activity.passes(test),
        }
    }

    fn take_quiet_inquiries(&mut self, most: usize) -> Vec<UserHash> {
        self.registry.quiet.inquiries.take(most)
    }

    fn quiet_inquiry_answered(&mut self, user: UserHash, is_silent: bool) {
        let now = self.registry.now.mono;
        self.registry.quiet.inquiries.answer(user, is_silent, now);
    }

    fn has_clients(&self) -> bool {
        self.has_sessions
    }

    fn serves_tasks(&self) -> bool {
        self.deliveries.is_some()
    }

    /// A simulated upgrade takes no time.
    fn knows_all_tasks(&self) -> bool {
        true
    }

    fn stop_new_tasks(&mut self, user: UserHash) -> Option<LocalTask> {
        let registry = &mut self.registry;
        registry.gates.close(user, registry.now.mono);
        let has_task = self.deliveries.as_ref()?.contains(&user)
            || registry.of(user).any(|own| own.registered().delays_moves());
        has_task.then(|| LocalTask {
            user: user.0.to_string().into_bytes(),
            activity: "lmtp".to_owned(),
            seconds: 0,
        })
    }

    fn allow_new_tasks(&mut self, user: UserHash) {
        self.registry.gates.open(user);
    }

    fn local_homes(&self) -> LocalHomes {
        self.homes
    }

    fn map_sums(&self) -> Vec<u64> {
        Vec::new()
    }

    /// All simulated proxies have the same map, so no login asks for a home.
    fn take_home_questions(&mut self) -> Vec<(u64, HomeQuestion)> {
        Vec::new()
    }

    fn home_decided(&mut self, number: u64, verdict: HomeVerdict) {
        panic!("{verdict:?} answers question {number}, which no login has asked");
    }

    fn disputes_home(&mut self, _: &HomeQuestion) -> bool {
        false
    }

    /// Every simulated password is right.
    fn take_login_news(&mut self) -> Vec<LoginNews> {
        Vec::new()
    }

    fn login_news(&mut self, origin: MemberId, _: &LoginNews) {
        panic!("news of a wrong password at {origin:?}, which has sent none");
    }
}
