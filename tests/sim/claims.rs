//! Logins and deliveries through Homing's own proxy, by the decisions that the mail threads take from `core` too.
//!
//! The proxy chooses a backend and writes nothing. With `has_clients` the login then enters the registry, and takes its
//! second look. When the backend has accepted the password, the user is claimed for it, or the login is repeated where
//! the user lives.

use std::sync::Arc;

use homing_core::registry::{Places, TableAccess, second_look};
use homing_core::users::{Decision, Home, Verdict, awaits_move};
use homing_core::{DelayReason, Mono, UserHash, UserKey};
use homing_wire::identity::BackendId;

use crate::cores::LOOKUP_TIMEOUT;
use crate::node::tag_name;
use crate::options::{MS, SECOND};
use crate::registry::Connection;
use crate::trace::say;
use crate::world::{Event, World};

/// Longest time between a login's choice of a backend and its entry in the registry. A whole move fits into it.
const STALL: u64 = 10 * SECOND;
/// Longest that a delivery takes once its backend has accepted the recipient.
const DELIVERY: u64 = 2 * SECOND;
/// Longest that a backend takes to accept a password.
const PASSWORD: u64 = 2 * SECOND;
/// How soon placement is asked again that could not decide.
const AGAIN: u64 = 50 * MS;
/// Most backends that a client's login is sent to.
const MOST_TRIES: u8 = 5;

/// A login whose password is right.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    user: usize,
    is_task: bool,
    stage: Stage,
    tries: u8,
    since: Mono,
    until: u64,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// Nobody knows yet where the user lives.
    Unplaced,
    /// No kick can find the login yet.
    Chosen(BackendId),
    /// The backend has the password. With `has_clients` the registry has the login under a number.
    Connected(BackendId, Option<u64>),
}

/// The user table, as the mail thread of one user's connection reads it.
pub struct ThreadPlaces<'a> {
    world: &'a mut World,
    n: usize,
    user: usize,
}

impl ThreadPlaces<'_> {
    pub fn new(world: &mut World, n: usize, user: usize) -> ThreadPlaces<'_> {
        ThreadPlaces { world, n, user }
    }
}

impl Places for ThreadPlaces<'_> {
    fn identity(&mut self, tag: &[u8], hash: UserHash) -> Option<UserKey> {
        let tag = self.world.table(self.n).snapshot.tag(tag)?;
        Some(UserKey { tag, hash })
    }

    fn home(&mut self, key: UserKey) -> Home {
        let table = self.world.table(self.n);
        let known = table.peek(key);
        if known.is_some_and(|entry| awaits_move(&entry, &table.snapshot)) {
            self.world.stats.move_requests += 1;
            self.world.post(self.n, key);
            return Home::Wait(DelayReason::Killing);
        }
        Home::of(known.as_ref(), key, &table.snapshot)
    }

    fn claim(&mut self, _: UserKey, backend: BackendId, _: Mono) -> Verdict {
        let ThreadPlaces { n, user, .. } = *self;
        let world = &mut *self.world;
        let core = world.claims.index(world.options.cores);
        if world.options.has_clients {
            // A mail thread loads the snapshot after its session has entered the registry.
            let table = world.table(n);
            table.read[core] = Arc::clone(&table.snapshot);
        }
        let found = world.decide(n, core, user);
        world.check_placed(n, user, &found);
        if let Decision::Go(slot) = found.decision
            && found.snapshot.backend(slot).is_none()
        {
            let text = format!("[{n}] user {user} claimed for {slot:?}, which is nobody's");
            world.fail("S6", text);
        }
        Verdict::of(found.decision, backend, &found.snapshot)
    }
}

impl World {
    /// A client sends a password to a proxy, or an MTA names a recipient.
    pub fn peek(&mut self, n: usize, user: usize) {
        let Some(user) = self.name_at(n, user) else {
            return;
        };
        self.stats.logins += 1;
        let claim = Claim {
            user,
            is_task: self.options.has_clients && self.claims.percent(25),
            stage: Stage::Unplaced,
            tries: 1,
            since: self.nodes[n].clocks(self.now).mono,
            until: self.now + LOOKUP_TIMEOUT,
        };
        if self.nodes[n].process.is_some() {
            self.update_registry(n);
            self.find_home(n, claim);
        }
    }

    fn find_home(&mut self, n: usize, mut claim: Claim) {
        self.leave_backend(n, &mut claim);
        let who = self.users[claim.user];
        let mut places = ThreadPlaces::new(self, n, claim.user);
        let key = places.identity(tag_name(who.tag).as_bytes(), UserHash(who.hash));
        match key.map_or(Home::Nowhere, |key| places.home(key)) {
            Home::At(backend) => self.choose(n, backend, claim),
            Home::Wait(reason) => self.ask_again(n, reason, claim),
            // The client is told so.
            Home::Nowhere => {}
        }
    }

    fn choose(&mut self, n: usize, backend: BackendId, claim: Claim) {
        if self.options.has_clients {
            let longest = self.claims.pick(&[MS, MS, STALL]);
            self.go_to(n, Stage::Chosen(backend), longest, claim);
        } else {
            self.go_to(n, Stage::Connected(backend, None), PASSWORD, claim);
        }
    }

    fn go_to(&mut self, n: usize, stage: Stage, longest: u64, claim: Claim) {
        let at = self.nodes[n].at(n);
        let late = self.claims.below(longest);
        self.after(late, Event::Claim(at, Claim { stage, ..claim }));
    }

    fn leave_backend(&mut self, n: usize, claim: &mut Claim) {
        if let Stage::Connected(_, Some(number)) = claim.stage {
            self.table(n).registry.leave(number);
        }
        claim.stage = Stage::Unplaced;
    }

    fn ask_again(&mut self, n: usize, reason: DelayReason, mut claim: Claim) {
        if self.now > claim.until {
            self.leave_backend(n, &mut claim);
            self.stats.timed_out += 1;
            return self.timed_out(n, claim.user, reason, claim.since);
        }
        let at = self.nodes[n].at(n);
        // With fencing logins wait for half a minute, and asking so often would be most of the work.
        let again = if self.options.fencing {
            10 * AGAIN
        } else {
            AGAIN
        };
        self.after(again, Event::Claim(at, claim));
    }

    /// A login takes its next step.
    pub fn claim(&mut self, n: usize, mut claim: Claim) {
        self.update_registry(n);
        let is_closed = self.name_at(n, claim.user) != Some(claim.user);
        if is_closed || self.options.fencing && !self.may_relay(n) {
            self.stats.refused += 1;
            return self.leave_backend(n, &mut claim);
        }
        let connections = &self.table(n).registry.connections;
        match claim.stage {
            Stage::Unplaced => self.find_home(n, claim),
            Stage::Chosen(backend) => self.enter_login(n, backend, claim),
            // A kick has taken the login off its backend.
            Stage::Connected(_, Some(number)) if !connections.contains_key(&number) => {
                self.find_home(n, claim)
            }
            Stage::Connected(backend, _) => self.login_accepted(n, backend, claim),
        }
    }

    fn connection_of(&self, n: usize, backend: BackendId, claim: Claim) -> Connection {
        Connection {
            user: claim.user,
            identity: self.users[claim.user],
            backend,
            is_task: claim.is_task,
            session: None,
            since: self.nodes[n].clocks(self.now).mono,
            command_every: u64::MAX,
            end: None,
        }
    }

    fn look_again(&mut self, n: usize, login: Connection, access: TableAccess) -> Verdict {
        let tag = tag_name(login.identity.tag).as_bytes();
        let mut places = ThreadPlaces::new(self, n, login.user);
        second_look(login.registered(), tag, access, &mut places, login.since)
    }

    fn enter_login(&mut self, n: usize, backend: BackendId, mut claim: Claim) {
        let login = self.connection_of(n, backend, claim);
        let Some(number) = self.table(n).registry.enter(login) else {
            self.stats.clients.held_up += 1;
            return self.ask_again(n, DelayReason::Killing, claim);
        };
        claim.stage = Stage::Connected(backend, Some(number));
        if self.look_again(n, login, TableAccess::Peek) != Verdict::Granted {
            self.stats.clients.turned_back += 1;
            return self.find_home(n, claim);
        }
        self.check_connect(n, claim.user, backend);
        self.go_to(n, claim.stage, PASSWORD, claim);
    }

    /// S1 for a login: a backend opens the mailbox as soon as it accepts the password.
    fn check_connect(&mut self, n: usize, user: usize, backend: BackendId) {
        say!(self, "[{n}] user {user} connects to {backend}");
        self.check_promise(user, backend);
        let spread = self.spread(user);
        if self.is_calm() && !spread.is_empty() && !spread.contains(&backend) {
            let text = format!("[{n}] user {user} connects to {backend}, and is on {spread:?}");
            self.fail("S1 login", text);
        }
    }

    fn login_accepted(&mut self, n: usize, backend: BackendId, mut claim: Claim) {
        let user = claim.user;
        let login = self.connection_of(n, backend, claim);
        match self.look_again(n, login, TableAccess::Claim) {
            Verdict::Granted => {
                self.stats.answered += 1;
                self.stats.claims += 1;
                let session = self.next_session;
                self.open_session(n, user, backend);
                if let Stage::Connected(_, Some(number)) = claim.stage {
                    self.register_session(n, number, session, login);
                }
                self.check_spread(user);
            }
            Verdict::Elsewhere(home) => {
                say!(self, "[{n}] user {user} lives on {home}, not {backend}");
                self.stats.repeated += 1;
                self.leave_backend(n, &mut claim);
                if claim.tries < MOST_TRIES {
                    claim.tries += 1;
                    self.choose(n, home, claim);
                }
            }
            Verdict::Moving => self.find_home(n, claim),
            Verdict::Later(reason) => self.ask_again(n, reason, claim),
            Verdict::Refused => {
                self.stats.refused += 1;
                self.leave_backend(n, &mut claim);
            }
        }
    }

    /// A login succeeds at once, and its client stays. Returns the session's id.
    pub fn open_lasting_session(&mut self, n: usize, user: usize) -> u64 {
        self.update_registry(n);
        let core = 0;
        let table = self.table(n);
        table.read[core] = Arc::clone(&table.snapshot);
        let found = self.decide(n, core, user);
        let Decision::Go(slot) = found.decision else {
            panic!("user {user} is not served: {:?}", found.decision);
        };
        let backend = found.snapshot.backend(slot).unwrap().id;
        let session = self.begin_session(n, user, backend);
        let connection = Connection {
            user,
            identity: self.users[user],
            backend,
            is_task: false,
            session: Some(session),
            since: self.nodes[n].clocks(self.now).mono,
            command_every: 600 * SECOND,
            end: None,
        };
        self.table(n).registry.enter(connection);
        session
    }

    /// A delivery keeps its entry in the registry. A login gives up its entry for that of a session.
    fn register_session(&mut self, n: usize, number: u64, session: u64, mut login: Connection) {
        if !self.sessions.contains_key(&session) {
            return self.table(n).registry.leave(number);
        }
        if login.is_task {
            let length = self.claims.below(DELIVERY);
            self.after(length, Event::SessionEnds(session));
            let task = self.table(n).registry.connections.get_mut(&number);
            task.expect("no kick has ended it").session = Some(session);
            return;
        }
        login.session = Some(session);
        login.command_every = self.claims.pick(&[2, 10, 60, 600]) * SECOND;
        let registry = &mut self.table(n).registry;
        registry.enter(login);
        registry.leave(number);
    }
}
