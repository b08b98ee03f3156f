//! The work at one backend: which users are kicked, and how long their moves wait for that.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use homing_core::Mono;
use homing_core::ring::MAX_URGENT_MOVES;
use homing_mail::doveadm::{UserList, UserMask};
use homing_os::clock::{self, nanos};
use homing_wire::identity::BackendId;

use super::BackendKicks;
use super::departing::DepartingUsers;
use super::listed_users::ListedUsers;
use super::listings::Listings;
use super::places::Places;
use super::report::KickReport;
use super::returns::ReturnGuard;
use super::round::RoundError;
use super::sweep::Sweep;
use crate::registry::LiveSession;

/// How long a move waits for a user's processes. A working process ends within milliseconds of its kick.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// The wait is also at most this part of `move_timeout`, since the wait for the backend's close has come before it.
const MOVE_TIMEOUT_DIVISOR: u32 = 4;
/// Most users that wait at one backend: all urgent moves of a failover, and room for those of other commands.
const MAX_LEAVING_USERS: usize = MAX_URGENT_MOVES + 2000;
/// While kicks work, a user whose kick is still queued waits up to this many times as long.
const QUEUED_WAIT_FACTOR: u32 = 3;
/// With this number of users whose processes survive a kick, the storage hangs. Waiting would only slow down the failover.
const MAX_STUCK_USERS: usize = 50;
/// A user who is still listed is kicked again after this time.
const KICK_INTERVAL: Duration = Duration::from_secs(2);
/// The pause between two rounds. Each costs the backend a new process and a list of all its sessions.
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// After a failed round the pause doubles from [`ROUND_PAUSE`] up to this.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);

const KICK_HAS_WORKED: &str = "was kicked by doveadm, and has no process left";

/// A user whose move waits for the backend.
struct LeavingUser {
    /// The user's sessions; never empty. They keep the move from being confirmed.
    sessions: Vec<Arc<LiveSession>>,
    /// When the last of them came. Only a later `who` shows that its process is gone.
    since: Mono,
    until: Mono,
    /// `until` is never put off beyond this.
    latest: Mono,
    was_kicked: bool,
}

/// When a user who is still listed was kicked.
struct KickTimes {
    first: Mono,
    last: Mono,
}

/// The users who must leave one backend, and the state of their kicks.
pub(super) struct KickQueue {
    /// The leaving users, by mailbox, in lower case.
    leaving: BTreeMap<Vec<u8>, LeavingUser>,
    departing: Arc<DepartingUsers>,
    /// The ring had requests for this backend at the end of the last round, or has made one since.
    has_departing: bool,
    listings: Arc<Listings>,
    /// The ring has asked for the backend's users since the last list.
    owes_listing: bool,
    backend: BackendId,
    sweep: Option<Sweep>,
    /// When users were kicked, by the name in the backend's list.
    kicked: BTreeMap<Vec<u8>, KickTimes>,
    /// Whom the current round has still to kick.
    planned: VecDeque<UserMask>,
    /// The backend's doveadm is silent, or its processes do not end. Moves do not wait, and a sweep makes their kicks.
    is_stalled: bool,
    next_round: Mono,
    retry_pause: Duration,
    report: KickReport,
}

impl KickQueue {
    pub fn new(backend: BackendId, kicks: &BackendKicks) -> KickQueue {
        KickQueue {
            leaving: BTreeMap::new(),
            departing: Arc::clone(&kicks.departing),
            has_departing: false,
            listings: Arc::clone(&kicks.listings),
            owes_listing: false,
            backend,
            sweep: None,
            kicked: BTreeMap::new(),
            planned: VecDeque::new(),
            is_stalled: false,
            next_round: Mono(0),
            retry_pause: ROUND_PAUSE,
            report: KickReport::new(backend),
        }
    }

    /// Keeps a session until its user's processes are gone. All sessions of one user share one kick.
    pub fn add_leaving(&mut self, session: Arc<LiveSession>, places: &Places<'_>, now: Mono) {
        let mailbox = places.mailbox_of_session(&session);
        if let Some(user) = self.leaving.get_mut(&mailbox) {
            user.sessions.push(session);
            user.since = now;
            return;
        }
        if !places.is_leaving(&session) {
            return;
        }
        if self.is_stalled || self.leaving.len() >= MAX_LEAVING_USERS {
            self.sweep.get_or_insert_default();
            let why = "the backend is stalled, so the kick comes after the move";
            return self.report.user_failed(&mailbox, &why);
        }
        let move_timeout = places.user_table.config().load().move_timeout;
        let wait = MAX_WAIT.min(move_timeout / MOVE_TIMEOUT_DIVISOR);
        let user = LeavingUser {
            sessions: vec![session],
            since: now,
            until: now.after(nanos(wait)),
            latest: now.after(nanos(QUEUED_WAIT_FACTOR * wait)),
            was_kicked: false,
        };
        self.leaving.insert(mailbox, user);
        self.next_round = self.next_round.min(now.after(nanos(ROUND_PAUSE)));
    }

    /// The ring has requested a `who` or a kick at this backend.
    pub fn add_departing(&mut self, now: Mono) {
        self.has_departing = true;
        self.next_round = self.next_round.min(now.after(nanos(ROUND_PAUSE)));
    }

    /// The ring has asked for the backend's users. It does so each second, so that shortens no pause after a failure.
    pub fn add_listing(&mut self) {
        self.owes_listing = true;
    }

    /// Begins a new sweep, for a backend that returns.
    pub fn add_return(&mut self, guard: Option<ReturnGuard>, now: Mono) {
        self.sweep = Some(Sweep::for_return(guard));
        self.retry_pause = ROUND_PAUSE;
        self.next_round = now;
    }

    /// When the next round may begin. `None`: there is nothing to do.
    pub fn next_round(&self) -> Option<Mono> {
        let is_asked = self.has_departing || self.owes_listing;
        let has_work = !self.leaving.is_empty() || is_asked || self.sweep.is_some();
        has_work.then_some(self.next_round)
    }

    /// When [`KickQueue::expire`] has work.
    pub fn next_expiry(&self) -> Option<Mono> {
        self.leaving.values().map(|user| user.until).min()
    }

    /// Lets the moves go on that have waited long enough. A sweep takes over their kicks.
    pub fn expire(&mut self, now: Mono) {
        for (mailbox, user) in self.leaving.extract_if(.., |_, user| now >= user.until) {
            let why = match user.was_kicked {
                true => "they have not ended after doveadm kick",
                false => "doveadm has not responded in time",
            };
            self.report.user_failed(&mailbox, &why);
            self.sweep.get_or_insert_default();
        }
    }

    /// Takes the answer to a `who` whose round began at `asked`, and plans the kicks of that round.
    pub fn listed(&mut self, list: &UserList, asked: Mono, places: &Places<'_>, now: Mono) {
        let gone = self.kicked.extract_if(.., |name, _| !list.contains(name));
        for (name, _) in Vec::from_iter(gone) {
            if self.is_departing(&name, places) {
                self.report.user_settled(&name, KICK_HAS_WORKED);
            }
        }
        let is_stuck = |times: &&KickTimes| now.since(times.first) >= nanos(KICK_INTERVAL);
        self.is_stalled = self.kicked.values().filter(is_stuck).count() >= MAX_STUCK_USERS;
        if let Some(sweep) = &mut self.sweep {
            sweep.listed(list, places, now);
        }
        if std::mem::take(&mut self.owes_listing) {
            let unassigned = list.names().filter(|name| places.is_unassigned(name));
            let users = unassigned.flat_map(|name| places.hashes_of(name));
            self.listings.put(self.backend, asked, users.collect());
        }
        if self.departing.needs_list(self.backend) {
            let by_hash = |(name, pids)| places.hashes_of(name).map(|hash| ((hash, name), pids));
            let listed = ListedUsers(list.processes().flat_map(by_hash).collect());
            self.departing.listed(self.backend, &listed, asked);
        }
        if self.release_settled(list, asked, places) {
            for user in self.leaving.values_mut().filter(|user| !user.was_kicked) {
                user.until = user.latest.min(now.after(nanos(MAX_WAIT)));
            }
        }

        let mut unwanted = BTreeSet::new();
        let mut undecided = 0;
        for name in list.names() {
            match self.must_kick(name, places) {
                Some(true) => drop(unwanted.insert(name)),
                Some(false) => {}
                None => undecided += 1,
            }
        }
        let bystanders = list.bystanders(|name| !unwanted.contains(name));
        let mut masks = Vec::new();
        let mut refusals = Vec::new();
        for name in &unwanted {
            match bystanders.mask(name) {
                Ok(mask) => masks.push(mask),
                Err(refusal) => refusals.push((*name, refusal)),
            }
        }

        let remaining = masks.len() + undecided;
        let is_over = |sweep: &mut Sweep| remaining == 0 || sweep.is_overdue(now);
        let ended_sweep = self.sweep.take_if(is_over);
        for (name, refusal) in refusals {
            let mailbox = self.leaving_mailbox(name, places);
            let user = mailbox.and_then(|mailbox| self.leaving.remove(&mailbox));
            if user.is_some() || ended_sweep.is_some() {
                self.report.user_failed(name, &refusal);
            }
        }
        if let Some(sweep) = ended_sweep {
            self.report.sweep_ended(sweep.kicked, remaining);
        }
        self.plan(masks, places, now);
    }

    /// Lets the moves go on whose users have no process at the backend, or live there again. Returns whether a kick
    /// has worked.
    fn release_settled(&mut self, list: &UserList, asked: Mono, places: &Places<'_>) -> bool {
        let mut has_kick_worked = false;
        let listed: BTreeSet<Vec<u8>> = (list.names())
            .filter_map(|name| self.leaving_mailbox(name, places))
            .collect();
        self.leaving.retain(|mailbox, user| {
            let outcome = if !places.is_leaving(&user.sessions[0]) {
                "is not kicked, and may live there again"
            } else if listed.contains(mailbox) || user.since > asked {
                return true;
            } else if user.was_kicked {
                has_kick_worked = true;
                KICK_HAS_WORKED
            } else {
                "has no process left"
            };
            self.report.user_settled(mailbox, outcome);
            false
        });
        has_kick_worked
    }

    /// Users whose moves wait come first. Among them, a process that blocks its kick does not starve the others.
    fn plan(&mut self, mut masks: Vec<UserMask>, places: &Places<'_>, now: Mono) {
        let last_kick = |mask: &UserMask| self.kicked.get(mask.name()).map(|times| times.last);
        masks.retain(|mask| last_kick(mask).is_none_or(|at| now.since(at) >= nanos(KICK_INTERVAL)));
        masks.sort_by_cached_key(|mask| {
            let is_awaited = self.leaving_mailbox(mask.name(), places).is_some()
                || self.is_departing(mask.name(), places);
            (!is_awaited, last_kick(mask))
        });
        self.planned = masks.into();
    }

    /// The next user to kick in this round. The place is read again, since the user may have come back.
    pub fn next_kick(&mut self, places: &Places<'_>, now: Mono) -> Option<UserMask> {
        let mut mask = self.planned.pop_front()?;
        while self.must_kick(mask.name(), places) != Some(true) {
            mask = self.planned.pop_front()?;
        }
        let mailbox = self.leaving_mailbox(mask.name(), places);
        if let Some(user) = mailbox.and_then(|mailbox| self.leaving.get_mut(&mailbox)) {
            user.was_kicked = true;
        }
        if let Some(times) = self.kicked.get_mut(mask.name()) {
            times.last = now;
            return Some(mask);
        }
        let times = KickTimes {
            first: now,
            last: now,
        };
        self.kicked.insert(mask.name().to_vec(), times);
        self.report.kick_sent();
        if let Some(sweep) = &mut self.sweep {
            sweep.kicked += 1;
        }
        Some(mask)
    }

    /// The round has made its kicks, or as many as its time allows.
    pub fn round_ended(&mut self, now: Mono) {
        self.planned.clear();
        self.retry_pause = ROUND_PAUSE;
        self.has_departing = self.departing.has_requests(self.backend, now);
        // Only a process that has survived a kick is left, and no move waits for it.
        let is_old = |times: &KickTimes| now.since(times.first) >= nanos(KICK_INTERVAL);
        let is_patient =
            self.leaving.is_empty() && !self.has_departing && self.kicked.values().all(is_old);
        let pause = match is_patient && !self.kicked.is_empty() {
            true => KICK_INTERVAL,
            false => ROUND_PAUSE,
        };
        self.next_round = now.after(nanos(pause));
    }

    /// The round has failed. Nobody waits for the backend any longer, and a sweep tries again.
    pub fn round_failed(&mut self, error: &RoundError, places: &Places<'_>, now: Mono) {
        self.planned.clear();
        self.is_stalled = error.is_silence();
        self.departing.failed(self.backend, self.is_stalled, now);
        self.has_departing = self.departing.has_requests(self.backend, now);
        let why = format!("doveadm: {error}");
        for mailbox in std::mem::take(&mut self.leaving).into_keys() {
            self.report.user_failed(&mailbox, &why);
        }
        if self.sweep.get_or_insert_default().fail() {
            self.report.return_failed(&why);
        }
        if !places.is_listed() {
            self.sweep = None;
        }
        self.retry_pause = MAX_RETRY_PAUSE.min(self.retry_pause * 2);
        self.next_round = now.after(nanos(self.retry_pause));
    }

    /// Whether a listed user must be kicked now. `None`: that is not decided yet.
    fn must_kick(&self, name: &[u8], places: &Places<'_>) -> Option<bool> {
        if self.is_departing(name, places) {
            return Some(true);
        }
        if let Some(mailbox) = self.leaving_mailbox(name, places) {
            return Some(places.is_leaving(&self.leaving[&mailbox].sessions[0]));
        }
        match &self.sweep {
            Some(sweep) => sweep.must_kick(name, places),
            None => Some(false),
        }
    }

    fn is_departing(&self, name: &[u8], places: &Places<'_>) -> bool {
        let is_requested = |user| self.departing.must_kick(user, self.backend, clock::mono());
        self.has_departing
            && places.is_current()
            && places.hashes_of(name).into_iter().any(is_requested)
    }

    /// The leaving user whom the backend lists by this name. The rules for names do not apply to a mailbox that an auth
    /// service has named: they could join it with another one.
    fn leaving_mailbox(&self, name: &[u8], places: &Places<'_>) -> Option<Vec<u8>> {
        if self.leaving.is_empty() {
            return None;
        }
        let literal = name.to_ascii_lowercase();
        if self.leaving.contains_key(&literal) {
            return Some(literal);
        }
        let mailbox = places.mailbox_of_name(name);
        let user = self.leaving.get(&mailbox)?;
        user.sessions[0].about.follows_rules.then_some(mailbox)
    }
}
