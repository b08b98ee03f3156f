//! The processes of the backends, which may outlive their sessions, and S1 as a judge of those.
//!
//! They are simulated with [`Processes::are_kept`]. Otherwise each ends with its session, and doveadm confirms that.

use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll;

use homing_core::evidence::{Doubt, UserProcesses};
use homing_core::ring::{
    BackendConnections, Clientele, GivenUpConnection, Input, LocalTask, OpenConnections,
    UserListing,
};
use homing_core::{Mono, UserHash};
use homing_wire::identity::BackendId;
use homing_wire::ring::Closure;

use crate::farm::Defect;
use crate::node::SimTable;
use crate::options::SECOND;
use crate::registry::{Connection, End};
use crate::sessions::Session;
use crate::trace::say;
use crate::world::{At, World};

/// How long Dovecot keeps a process whose client has vanished, while it runs.
const LONGEST_LIFE: u64 = 30 * 60 * SECOND;
/// As in the mail threads.
const CLOSE_TIMEOUT: u64 = 5 * SECOND;

/// What a session has left at its backend.
#[derive(Clone, Copy, Debug)]
pub struct Remnant {
    user: usize,
    backend: BackendId,
    /// The proxy that still has the connection.
    holder: Option<At>,
    /// For how much longer the process runs. 0: it has ended, and the proxy has not learnt that.
    life: u64,
    pid: u32,
}

/// The processes at all backends.
#[derive(Debug, Default)]
pub struct Processes {
    pub are_kept: bool,
    pub has_doveadm: bool,
    /// The proxy whose doveadm settings are wrong.
    pub without_doveadm: Option<usize>,
    /// The backends answer no doveadm command, whatever else they do.
    pub is_doveadm_silent: bool,
    /// The processes of these users hang in the storage: they close nothing, and survive a kick.
    pub stuck: BTreeSet<usize>,
    /// The backends without power. They are silent, and have no process.
    pub switched_off: BTreeSet<BackendId>,
    remnants: Vec<Remnant>,
    last_pid: u32,
    last_turn: u64,
}

/// What a proxy knows of its connections, beside its registry.
#[derive(Debug, Default)]
pub struct Unclosed {
    /// `None`: each `who` lacks all users at once.
    pub doveadm: Option<bool>,
    pub serves_dovecot: bool,
    /// Since when each connection of the registry is being closed.
    closing: BTreeMap<u64, u64>,
    overdue: BTreeSet<(UserHash, BackendId)>,
    given_up: Vec<GivenUpConnection>,
    /// The kicks that the ring has ordered, and the `who` before each.
    kicks: BTreeMap<(UserHash, BackendId), UserListing>,
    ordered: Vec<(UserHash, BackendId)>,
    watched: BTreeMap<(UserHash, BackendId), Watch>,
    /// The users for whom the ring has asked for a `who`, and the answers.
    looks: BTreeMap<(UserHash, BackendId), Poll<Option<UserListing>>>,
    /// The backends whose silence gives no further connection up.
    silent: BTreeSet<BackendId>,
    /// The backends whose `who` the ring has asked for, and the answers with their times.
    listings: BTreeMap<BackendId, Option<(Mono, Vec<UserHash>)>>,
    /// The backends that are fenced, or switched off as an operator says.
    pub stopped: Vec<BackendId>,
}

/// A user for whose processes the ring waits.
#[derive(Clone, Copy, Debug)]
struct Watch {
    since: Mono,
    last_asked: Mono,
    lingers: bool,
}

fn given_up(user: UserHash, backend: BackendId) -> GivenUpConnection {
    GivenUpConnection {
        backend,
        user: Some((user, user.0.to_string().into_bytes())),
        doubt: Doubt::Reset,
    }
}

/// What the old process of an upgrade tells the new one of its connections.
pub struct HandedOver {
    sessions: Vec<Connection>,
    given_up: Vec<GivenUpConnection>,
}

impl SimTable {
    fn empty_listing(&self) -> UserListing {
        UserListing {
            asked: self.registry.now.mono,
            processes: None,
        }
    }

    pub fn hand_over(&mut self) -> HandedOver {
        let connections = self.registry.connections.values().copied();
        HandedOver {
            sessions: connections.filter(|it| it.session.is_some()).collect(),
            given_up: self.take_given_up(true),
        }
    }

    pub fn take_over(&mut self, connections: HandedOver) {
        self.unclosed.given_up = connections.given_up;
        for session in connections.sessions {
            self.registry.enter(session).expect("no gate is closed");
        }
    }
}

impl BackendConnections for SimTable {
    fn clientele(&self) -> Clientele {
        if self.unclosed.serves_dovecot {
            Clientele::Dovecot
        } else {
            Clientele::Direct
        }
    }

    fn open_connections(&self, user: UserHash, backend: BackendId) -> OpenConnections {
        let is_hers = |it: &Connection| it.hash() == user && it.backend == backend;
        if self.unclosed.overdue.contains(&(user, backend)) {
            OpenConnections::Overdue(LocalTask {
                user: user.0.to_string().into_bytes(),
                activity: "imap".to_owned(),
                seconds: 0,
            })
        } else if self.registry.connections.values().any(is_hers) {
            OpenConnections::Some
        } else {
            OpenConnections::None
        }
    }

    fn has_connections_at(&self, backend: BackendId) -> bool {
        let open = self.registry.connections.values().map(|it| it.backend);
        let overdue = self.unclosed.overdue.iter().map(|it| it.1);
        open.chain(overdue).any(|at| at == backend)
    }

    fn take_given_up(&mut self, with_overdue: bool) -> Vec<GivenUpConnection> {
        let overdue = self.unclosed.overdue.iter().filter(|_| with_overdue);
        let mut all = Vec::from_iter(overdue.map(|&(user, backend)| given_up(user, backend)));
        all.append(&mut self.unclosed.given_up);
        all
    }

    fn backend_is_off(&mut self, backend: BackendId) {
        self.unclosed.stopped.push(backend);
        self.unclosed.silent.insert(backend);
    }

    fn has_doveadm_at(&self, backend: BackendId) -> bool {
        self.can_kick_at(backend)
    }

    fn can_kick_at(&self, _: BackendId) -> bool {
        self.unclosed.doveadm.unwrap_or(true)
    }

    fn look_at(&mut self, user: UserHash, backend: BackendId) -> Poll<Option<UserListing>> {
        if self.unclosed.doveadm.is_none() {
            return Poll::Ready(Some(self.empty_listing()));
        }
        let looks = &mut self.unclosed.looks;
        let answer = looks.remove(&(user, backend)).unwrap_or(Poll::Pending);
        looks.extend(
            answer
                .is_pending()
                .then_some(((user, backend), Poll::Pending)),
        );
        answer
    }

    fn kick_at(&mut self, user: UserHash, backend: BackendId) -> Option<UserListing> {
        if self.unclosed.doveadm.is_none() {
            return Some(self.empty_listing());
        }
        self.unclosed.ordered.push((user, backend));
        self.unclosed.kicks.get(&(user, backend)).cloned()
    }

    fn watch_at(&mut self, user: UserHash, backend: BackendId) -> Closure {
        let now = self.registry.now.mono;
        let new = Watch {
            since: now,
            last_asked: now,
            lingers: true,
        };
        let watch = self.unclosed.watched.entry((user, backend)).or_insert(new);
        watch.last_asked = now;
        match watch.lingers {
            true => Closure::Open,
            false => Closure::Watched,
        }
    }

    fn take_listed_users(&mut self, backend: BackendId, since: Mono) -> Option<Vec<UserHash>> {
        if self.unclosed.doveadm.is_none() {
            return Some(Vec::new());
        }
        let (asked, users) = self.unclosed.listings.insert(backend, None)??;
        (asked >= since).then_some(users)
    }
}

impl World {
    fn runs_processes(&self, backend: BackendId) -> bool {
        self.farm.defects.get(&backend) != Some(&Defect::Frozen)
    }

    /// Whether a backend closes a user's connection when the proxy does.
    fn closes(&self, n: usize, user: usize, backend: BackendId) -> bool {
        !self.processes.are_kept
            || self.runs_processes(backend)
                && !self.farm.is_cut(n, backend)
                && !self.processes.stuck.contains(&user)
    }

    fn leave_process(&mut self, session: Session, holder: Option<At>) {
        let is_off = self.processes.switched_off.contains(&session.backend);
        self.processes.last_pid += 1;
        self.processes.remnants.push(Remnant {
            user: session.user,
            backend: session.backend,
            holder,
            life: if is_off { 0 } else { LONGEST_LIFE },
            pid: self.processes.last_pid,
        });
    }

    /// A login process of Dovecot closes a session, and nobody sees whether its process ends.
    pub fn close_relayed(&mut self, n: usize, id: u64) {
        let session = self.sessions.remove(&id);
        if let Some(session) = session.filter(|it| !self.closes(n, it.user, it.backend)) {
            self.leave_process(session, None);
        }
    }

    /// A mail thread closes a connection of its registry. Returns whether it is done with it.
    pub fn has_closed(&mut self, n: usize, number: u64, connection: &Connection) -> bool {
        let (now, backend) = (self.now, connection.backend);
        let session = connection.session.and_then(|id| self.sessions.get(&id));
        let Some(&session) = session.filter(|_| !self.closes(n, connection.user, backend)) else {
            return true;
        };
        let is_cut = self.farm.is_cut(n, backend);
        let unclosed = &mut self.table(n).unclosed;
        if now < *unclosed.closing.entry(number).or_insert(now) + CLOSE_TIMEOUT {
            return false;
        }
        if is_cut {
            unclosed.given_up.push(given_up(connection.hash(), backend));
        } else {
            unclosed.overdue.insert((connection.hash(), backend));
        }
        let holder = (!is_cut).then(|| self.nodes[n].at(n));
        self.leave_process(session, holder);
        true
    }

    /// A client leaves. Returns false if its session must wait for the backend's close.
    pub fn may_end_at_once(&mut self, id: u64) -> bool {
        let Some(&Session {
            user, at, backend, ..
        }) = self.sessions.get(&id)
        else {
            return true;
        };
        if self.closes(at.node, user, backend) || !self.is_current(at) {
            return true;
        }
        let mut all = self.table(at.node).registry.connections.values_mut();
        if let Some(connection) = all.find(|connection| connection.session == Some(id)) {
            connection.end = Some(End::Now);
        }
        self.wake_mail_threads(at.node);
        false
    }

    /// A proxy's connections end without a word that reaches the backends.
    pub fn orphan_processes(&mut self, n: usize) {
        if !self.processes.are_kept {
            return;
        }
        let sessions = self.sessions.values().filter(|it| it.at.node == n);
        for session in Vec::from_iter(sessions.copied()) {
            self.leave_process(session, None);
        }
        for remnant in &mut self.processes.remnants {
            remnant.holder.take_if(|holder| holder.node == n);
        }
    }

    /// A proxy that stops in order closes all connections, and gives up those that stay open.
    pub fn close_all_connections(&mut self, n: usize) {
        let own = self.sessions.extract_if(.., |_, it| it.at.node == n);
        for (_, session) in Vec::from_iter(own) {
            if !self.closes(n, session.user, session.backend) {
                let hash = UserHash(self.users[session.user].hash);
                let unclosed = &mut self.table(n).unclosed;
                unclosed.given_up.push(given_up(hash, session.backend));
                self.leave_process(session, None);
            }
        }
    }

    /// All processes of a backend die. `is_seen`: its kernel closes their connections.
    pub fn end_processes_at(&mut self, backend: BackendId, is_seen: bool) {
        let all = self.processes.remnants.iter_mut();
        for remnant in all.filter(|remnant| remnant.backend == backend) {
            remnant.life = 0;
            remnant.holder.take_if(|_| is_seen);
        }
    }

    /// The processes that run now outlast Dovecot's timeouts, as on storage that hangs.
    pub fn prolong_processes(&mut self) {
        let all = self.processes.remnants.iter_mut();
        for remnant in all.filter(|remnant| remnant.life > 0) {
            remnant.life = LONGEST_LIFE;
        }
    }

    /// Whether a process without a connection runs at a backend.
    pub fn has_orphans_at(&self, backend: BackendId) -> bool {
        let mut all = self.processes.remnants.iter();
        all.any(|it| it.backend == backend && it.life > 0 && it.holder.is_none())
    }

    /// Lets the processes age, close and be kicked, and tells the proxies. Call it a few times a second.
    pub fn follow_processes(&mut self) {
        let passed = self.now - std::mem::replace(&mut self.processes.last_turn, self.now);
        let mut remnants = std::mem::take(&mut self.processes.remnants);
        for remnant in &mut remnants {
            let Remnant { user, backend, .. } = *remnant;
            remnant.holder.take_if(|holder| !self.is_current(*holder));
            match remnant.holder {
                Some(holder) if self.closes(holder.node, user, backend) => {
                    remnant.holder = None;
                    remnant.life = 0;
                }
                None if self.runs_processes(backend) => {
                    remnant.life = remnant.life.saturating_sub(passed);
                }
                Some(_) | None => {}
            }
        }
        self.processes.remnants = remnants;
        for n in Vec::from_iter(self.running_proxies()) {
            self.follow_connections(n);
        }
        let remnants = &mut self.processes.remnants;
        remnants.retain(|remnant| remnant.life > 0 || remnant.holder.is_some());
    }

    fn follow_connections(&mut self, n: usize) {
        let has_doveadm = self.processes.has_doveadm && self.processes.without_doveadm != Some(n);
        let unclosed = &mut self.table(n).unclosed;
        unclosed.doveadm = Some(has_doveadm);
        let stopped = std::mem::take(&mut unclosed.stopped);
        for (user, backend) in BTreeSet::from_iter(std::mem::take(&mut unclosed.ordered)) {
            self.kick_at_backend(n, user, backend);
        }
        for backend in Vec::from_iter(self.table(n).unclosed.listings.keys().copied()) {
            self.list_users(n, backend);
        }
        self.look_for_watched_users(n);
        self.answer_looks(n);
        let mut overdue = BTreeSet::new();
        for remnant in &mut self.processes.remnants {
            let backend = remnant.backend;
            remnant
                .holder
                .take_if(|it| it.node == n && stopped.contains(&backend));
            if remnant.holder.is_some_and(|holder| holder.node == n) {
                overdue.insert((UserHash(self.users[remnant.user].hash), backend));
            }
        }
        self.sessions
            .retain(|_, it| it.at.node != n || !stopped.contains(&it.backend));
        let unclosed = &mut self.table(n).unclosed;
        unclosed.overdue = overdue;
        if !unclosed.given_up.is_empty() && self.nodes[n].paused_until <= self.now {
            self.feed(n, Input::GivenUp);
        }
    }

    /// Whether a backend works, and a proxy reaches it.
    pub fn reaches(&self, n: usize, backend: BackendId) -> bool {
        !self.farm.is_cut(n, backend) && !self.farm.defects.contains_key(&backend)
    }

    fn reaches_doveadm(&self, n: usize, backend: BackendId) -> bool {
        self.reaches(n, backend) && !self.processes.is_doveadm_silent
    }

    /// What `who` shows a proxy of a user. All her sessions have one process id, which no remnant has.
    fn who(
        &self,
        n: usize,
        user: UserHash,
        backend: BackendId,
        with_sessions: bool,
    ) -> Option<UserListing> {
        let is_hers = |whose: usize, at| (self.users[whose].hash, at) == (user.0, backend);
        let remnants = self.processes.remnants.iter();
        let running = remnants.filter(|it| it.life > 0 && is_hers(it.user, it.backend));
        let mut pids = BTreeSet::from_iter(running.map(|it| it.pid));
        let has_session = self
            .sessions
            .values()
            .any(|it| is_hers(it.user, it.backend));
        pids.extend((with_sessions && has_session).then_some(0));
        let processes = (!pids.is_empty()).then(|| UserProcesses {
            user: user.0.to_string(),
            pids,
        });
        let asked = self.nodes[n].clocks(self.now).mono;
        (self.reaches_doveadm(n, backend)).then_some(UserListing { asked, processes })
    }

    fn answer_looks(&mut self, n: usize) {
        let mut looks = std::mem::take(&mut self.table(n).unclosed.looks);
        looks.retain(|_, answer| answer.is_pending());
        for (&(user, backend), answer) in &mut looks {
            *answer = Poll::Ready(self.who(n, user, backend, true));
        }
        self.table(n).unclosed.looks = looks;
    }

    fn list_users(&mut self, n: usize, backend: BackendId) {
        if !self.reaches_doveadm(n, backend) {
            return;
        }
        let all = self.processes.remnants.iter();
        let running = all.filter(|it| it.backend == backend && it.life > 0);
        let users = Vec::from_iter(running.map(|it| UserHash(self.users[it.user].hash)));
        let now = self.nodes[n].clocks(self.now).mono;
        (self.table(n).unclosed.listings).insert(backend, Some((now, users)));
    }

    fn look_for_watched_users(&mut self, n: usize) {
        let now = self.nodes[n].clocks(self.now).mono;
        let mut watched = std::mem::take(&mut self.table(n).unclosed.watched);
        watched.retain(|_, watch| now < watch.last_asked.after(SECOND));
        let mut silent = std::mem::take(&mut self.table(n).unclosed.silent);
        silent.retain(|&backend| !self.reaches_doveadm(n, backend));
        for (&(user, backend), watch) in &mut watched {
            if !self.reaches_doveadm(n, backend) {
                watch.lingers = false;
                let all = GivenUpConnection {
                    user: None,
                    ..given_up(user, backend)
                };
                let unclosed = &mut self.table(n).unclosed;
                (unclosed.given_up).extend(silent.insert(backend).then_some(all));
                continue;
            }
            let remnants = self.processes.remnants.iter().filter(|it| it.life > 0);
            let sessions = self.sessions.values().map(|it| (it.user, it.backend));
            let mut processes = remnants.map(|it| (it.user, it.backend)).chain(sessions);
            watch.lingers =
                processes.any(|(whose, at)| (self.users[whose].hash, at) == (user.0, backend));
            if watch.lingers && watch.since.after(CLOSE_TIMEOUT) <= now {
                watch.since = now;
                let unclosed = &mut self.table(n).unclosed;
                unclosed.given_up.push(given_up(user, backend));
            }
        }
        let unclosed = &mut self.table(n).unclosed;
        (unclosed.watched, unclosed.silent) = (watched, silent);
    }

    fn kick_at_backend(&mut self, n: usize, user: UserHash, backend: BackendId) {
        let Some(listing) = self.who(n, user, backend, false) else {
            return;
        };
        let Processes {
            remnants, stuck, ..
        } = &mut self.processes;
        for remnant in remnants.iter_mut().filter(|it| it.backend == backend) {
            if self.users[remnant.user].hash == user.0 && !stuck.contains(&remnant.user) {
                remnant.life = 0;
            }
        }
        self.table(n)
            .unclosed
            .kicks
            .insert((user, backend), listing);
    }

    /// S1: a session begins, and no other backend may run a process of its user.
    pub fn check_processes(&mut self, user: usize, backend: BackendId) {
        let mut all = self.processes.remnants.iter();
        if let Some(old) = all.find(|it| it.user == user && it.backend != backend && it.life > 0) {
            let text = format!("user {user} logs in at {backend} beside {old:?}");
            say!(self, "{text}");
            self.fail("S1 processes", text);
        }
    }
}
