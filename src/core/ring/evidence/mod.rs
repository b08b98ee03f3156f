//! Keeps the records of given-up connections, and lifts them on evidence (docs/protocol/ring-extensions.md, evidence).
//!
//! | module | what it is about |
//! |---|---|
//! | `serving` | which proxies may have connections, and which are lost |
//! | `lost_rings` | the users whom a lost proxy has placed, and not announced |
//! | `missed_changes` | the weights by which an absent proxy has placed them |
//!
//! Any proxy may lift a record. The lift outranks only the record that this proxy has seen, and no later one.

mod lost_rings;
mod missed_changes;
mod serving;

use std::collections::BTreeMap;
use std::time::Duration;

use super::driver::{BackendConnections, Clientele, Event, Notice, Table};
use super::records::RecordKeeper;
use super::tier::TierState;
use super::timers::Timer;
use crate::evidence::{
    Connections, Doubt, GivenUp, HeldUsers, MoveRules, Obstacle, PROCESS_LIFETIME, Sign,
    UserProcesses,
};
use crate::records::{Record, RecordChange, RecordKind};
use crate::{Mono, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::Task;

use lost_rings::LostRings;
pub(crate) use lost_rings::enter;
pub(crate) use serving::Serving;

/// With this many records, one for each backend stands for all further users. Each change rewrites their file.
const MAX_USER_RECORDS: usize = 2000;
/// How often the record of surviving processes is renewed, so that it does not expire before them.
const RENEWAL_INTERVAL: Duration = Duration::from_mins(10);

/// A record, as this process has known it.
#[derive(Clone, Copy, Debug)]
struct Age {
    stamp: u64,
    known_since: Mono,
    /// Since when the backend has answered without a break. `None`: it does not.
    answered_since: Option<Mono>,
}

/// What the last review has read. Another one is due when any of it has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Versions {
    given_up: u64,
    overruled: u64,
    lost_rings: u64,
    backends: u64,
    listed: usize,
    is_serving: bool,
}

/// What this proxy knows of processes that may have outlived their connections.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    pub serving: Serving,
    given_up: GivenUp,
    lost_rings: LostRings,
    ages: BTreeMap<Connections, Age>,
    /// Health says nothing of a backend that is missing here.
    signs: BTreeMap<BackendId, Sign>,
    /// `None`: the next review is due in any case.
    reviewed: Option<Versions>,
    /// The [`crate::records::Records::version`] up to which operators' overrules have been applied here.
    overruled_version: u64,
    /// The next process records the connections that this one gives up.
    has_handed_over: bool,
}

/// Whether users leave this backend only on evidence. The sides of a pair share no storage, and nothing is promised
/// beside a proxy without a lease.
pub(crate) fn is_required(backend: BackendId, tier: &TierState) -> bool {
    let known = tier.backends().find(backend);
    tier.requires_evidence()
        && tier.leases().unfenced().next().is_none()
        && known.is_some_and(|known| tier.role(known).is_none())
}

/// [`is_required`], for the moves of a command with these rules.
pub(crate) fn is_required_by(rules: MoveRules, backend: BackendId, tier: &TierState) -> bool {
    let is_down = || tier.backends().find(backend).is_some_and(|it| it.down);
    is_required(backend, tier) && !(rules == MoveRules::Director && is_down())
}

impl Evidence {
    pub fn new(tier: &TierState) -> Evidence {
        Evidence {
            overruled_version: tier.records().version(),
            ..Evidence::default()
        }
    }

    /// What the records have against a user's leaving a backend, and since when this proxy knows that.
    pub fn obstacle(
        &self,
        user: UserHash,
        backend: BackendId,
        now: Mono,
    ) -> Option<(Obstacle, Mono)> {
        let (connections, record) = self.given_up.keeping(user, backend)?;
        Some(self.obstacle_of(connections, record, now))
    }

    /// Why a backend keeps getting the new users that it had before the loss of a proxy, and since when this proxy knows
    /// that.
    pub fn obstacle_of_new_users(&self, backend: BackendId, now: Mono) -> Option<(Obstacle, Mono)> {
        let since = self.lost_rings.open_since(backend)?;
        let (connections, record) = self.given_up.of_lost_proxy(backend)?;
        Some((self.obstacle_of(connections, record, now).0, since))
    }

    /// The backends that have an [`Evidence::obstacle_of_new_users`].
    pub fn held_new_users(&self, now: Mono) -> impl Iterator<Item = HeldUsers> {
        self.lost_rings.open_backends().filter_map(move |backend| {
            Some(HeldUsers {
                backend,
                count: 0,
                obstacle: self.obstacle_of_new_users(backend, now)?.0,
            })
        })
    }

    /// The backend at which a user without an entry may have a process. Another proxy may be cut off before any roll
    /// call shows that, or its news of her may be under way.
    pub fn backend_in_doubt(&self, key: UserKey, tier: &TierState) -> Option<BackendId> {
        let backend = tier.address_of(tier.snapshot().place(key)?)?;
        let is_open = self.lost_rings.open_since(backend).is_some();
        let is_in_doubt = is_open || Serving::others_serve(tier);
        (is_in_doubt && is_required(backend, tier)).then_some(backend)
    }

    fn obstacle_of(&self, key: Connections, record: &Record, now: Mono) -> (Obstacle, Mono) {
        let age = self.ages.get(&key);
        let end = age.and_then(|age| age.expiry(key.doubt));
        let obstacle = Obstacle::GivenUp {
            doubt: key.doubt,
            whose: record.text.to_string(),
            minutes: end.map(|end| end.duration_since(now).as_secs().div_ceil(60)),
        };
        (obstacle, age.map_or(now, |age| age.known_since))
    }

    /// Whether a `who` can stand for the close of connections that no proxy sees: those of Dovecot's login processes. A
    /// backend that does not respond has a record instead, until it is known to be stopped. Without a health check only
    /// the `who` notices that, so even a port that fails is asked.
    pub fn can_watch_at(&self, backend: BackendId, proxy: &impl BackendConnections) -> bool {
        match self.responds(backend) {
            Some(responds) => responds && proxy.can_kick_at(backend),
            None => proxy.has_doveadm_at(backend),
        }
    }

    /// The records in force, as of the last [`Evidence::advance`].
    pub fn given_up(&self) -> &GivenUp {
        &self.given_up
    }

    /// Takes what health now says of all backends.
    pub fn set_signs<T: Table>(
        &mut self,
        signs: &[(BackendId, Sign)],
        records: &mut RecordKeeper,
        tier: &mut TierState,
        table: &mut T,
    ) {
        let before = std::mem::replace(&mut self.signs, signs.iter().copied().collect());
        self.reviewed = None;
        if table.proxy().clientele() != Clientele::Dovecot {
            return;
        }
        let doubt = Doubt::Relayed(tier.mesh.me());
        for &(backend, sign) in signs {
            let has_answered = before.get(&backend).is_none_or(|it| it.is_answer());
            if has_answered && matches!(sign, Sign::Silent | Sign::Failed { .. }) {
                give_up_all_at(backend, doubt, "", records, tier);
            }
        }
    }

    /// An operator says that the processes without a connection have ended. If the backend does not answer, all have.
    pub fn overrule(&self, backend: BackendId, records: &mut RecordKeeper, tier: &mut TierState) {
        for (connections, _) in self.given_up.iter() {
            if connections.backend == backend {
                records.lift(RecordKind::GivenUp, &connections.key(), tier);
            }
        }
        if self.responds(backend) != Some(true) {
            let change = RecordChange {
                kind: RecordKind::Overrule,
                key: backend.wire_form().to_string().into_bytes(),
                text: Some(String::new()),
            };
            // Without room the connections stay open, which is the safe side.
            let _ = records.change(&change, tier);
        }
    }

    /// Counts the connections of lost proxies to a backend as closed.
    pub fn forget_lost_proxies(
        &self,
        backend: BackendId,
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) {
        if let Some((connections, _)) = self.given_up.of_lost_proxy(backend) {
            records.lift(RecordKind::GivenUp, &connections.key(), tier);
        }
    }

    /// A backend's `who` has listed processes that were kicked.
    pub fn user_has_survivors(
        &self,
        user: UserHash,
        backend: BackendId,
        survivors: &UserProcesses,
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) {
        let connections = Connections {
            backend,
            user: Some(user),
            doubt: Doubt::Kicked,
        };
        let text = survivors.to_text();
        let known = tier.records().get(RecordKind::GivenUp, &connections.key());
        let is_fresh = |age: &Age| tier.now().mono < age.known_since + RENEWAL_INTERVAL;
        if known.is_none_or(|it| *it.text != text)
            || !self.ages.get(&connections).is_none_or(is_fresh)
        {
            self.give_up_user(connections, &text, records, tier);
        }
    }

    /// A backend's `who` has lacked a user.
    pub fn user_is_gone(
        &self,
        user: UserHash,
        backend: BackendId,
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) {
        for doubt in [Doubt::Kicked, Doubt::Reset, Doubt::Dropped] {
            let connections = Connections {
                backend,
                user: Some(user),
                doubt,
            };
            records.lift(RecordKind::GivenUp, &connections.key(), tier);
        }
    }

    /// Records the connections that this process has given up, and lifts the records that evidence has ended.
    pub fn advance<T: Table>(
        &mut self,
        records: &mut RecordKeeper,
        tier: &mut TierState,
        table: &mut T,
    ) {
        self.serving.advance(records, tier, table);
        self.record_given_up(false, records, tier, table);
        let now = tier.now().mono;
        let is_due = tier.mesh.timers_mut().take_due(Timer::Evidence, now);
        if is_due || self.reviewed != Some(self.versions(tier)) {
            // A proxy without others sends no roll call.
            let me = tier.mesh.me();
            self.serving.share_weights(|proxy| proxy == me, tier);
            self.follow_overrules(tier, table);
            self.review(records, tier);
            (self.serving.missed_changes).review(&self.given_up, records, tier);
            self.lost_rings.review(&self.given_up, records, tier, table);
            self.reviewed = Some(self.versions(tier));
        }
    }

    /// See [`BackendConnections::take_given_up`].
    pub fn record_given_up<T: Table>(
        &self,
        with_overdue: bool,
        records: &mut RecordKeeper,
        tier: &mut TierState,
        table: &mut T,
    ) {
        if self.has_handed_over {
            return;
        }
        for connection in table.proxy().take_given_up(with_overdue) {
            let (user, name) = connection.user.unzip();
            let connections = Connections {
                backend: connection.backend,
                user,
                doubt: connection.doubt,
            };
            let name = Task::text(&name.unwrap_or_default());
            self.give_up_user(connections, &name, records, tier);
        }
    }

    /// Sets a user's record, unless it would end at once. Without room it is one for all users of the backend.
    fn give_up_user(
        &self,
        connections: Connections,
        text: &str,
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) {
        let Connections { backend, doubt, .. } = connections;
        let sign = self.signs.get(&backend);
        if !is_required(backend, tier) || sign.is_some_and(|&sign| doubt.is_ended_by(sign)) {
            return;
        }
        if tier.records().count(RecordKind::GivenUp) < MAX_USER_RECORDS {
            give_up(connections, text, records, tier);
        } else {
            give_up_all_at(backend, doubt, "", records, tier);
        }
    }

    /// This process has left the ring to the next one.
    pub fn hand_over(&mut self) {
        self.has_handed_over = true;
    }

    /// This process ends with its sessions. The snapshot has the last records, for the disk.
    pub fn stop<T: Table>(&self, records: &mut RecordKeeper, tier: &mut TierState, table: &mut T) {
        self.record_given_up(true, records, tier, table);
        self.serving.stop(records, tier);
        tier.refresh(table);
    }

    fn versions(&self, tier: &TierState) -> Versions {
        Versions {
            given_up: tier.records().version_of(RecordKind::GivenUp),
            overruled: tier.records().version_of(RecordKind::Overrule),
            lost_rings: tier.records().version_of(RecordKind::LostRing),
            backends: tier.backends().changes(),
            listed: tier.mesh.listed().count(),
            is_serving: self.serving.is_announced() && tier.is_synced(),
        }
    }

    /// An overrule counts for the connections that are older than its arrival here.
    fn follow_overrules<T: Table>(&mut self, tier: &TierState, table: &mut T) {
        let records = tier.records();
        let known = std::mem::replace(&mut self.overruled_version, records.version());
        for line in records.lines_since(RecordKind::Overrule, known) {
            let address = str::from_utf8(&line.key)
                .ok()
                .and_then(|it| it.parse().ok());
            if let Some(address) = address.filter(|_| line.value.is_some()) {
                table.proxy().backend_is_off(BackendId::new(address));
            }
        }
    }

    fn review(&mut self, records: &mut RecordKeeper, tier: &mut TierState) {
        let now = tier.now().mono;
        let given_up = GivenUp::of(tier.records());
        let mut ages = BTreeMap::new();
        let mut has_lifted = false;
        for (connections, record) in given_up.iter() {
            let known = self.ages.get(&connections);
            let known = known.filter(|age| age.stamp == record.stamp);
            let answered_since = known.and_then(|age| age.answered_since).unwrap_or(now);
            let age = Age {
                stamp: record.stamp,
                known_since: known.map_or(now, |age| age.known_since),
                answered_since: self
                    .answers(connections.backend, tier)
                    .then_some(answered_since),
            };
            if self.has_ended(connections, age, tier) {
                records.lift(RecordKind::GivenUp, &connections.key(), tier);
                has_lifted = true;
            } else {
                ages.insert(connections, age);
            }
        }
        let expiries = ages.iter().filter_map(|(key, age)| age.expiry(key.doubt));
        tier.mesh.timers_mut().set(Timer::Evidence, expiries.min());
        self.ages = ages;
        self.given_up = if has_lifted {
            GivenUp::of(tier.records())
        } else {
            given_up
        };
    }

    /// A backend without a health check answers as long as it is up.
    pub fn answers(&self, backend: BackendId, tier: &TierState) -> bool {
        match self.signs.get(&backend) {
            Some(sign) => sign.is_answer(),
            None => tier.backends().find(backend).is_some_and(|it| !it.down),
        }
    }

    /// See [`Sign::is_response`]. `None`: the backend has no health check.
    fn responds(&self, backend: BackendId) -> Option<bool> {
        self.signs.get(&backend).map(|sign| sign.is_response())
    }

    fn has_ended(&self, connections: Connections, age: Age, tier: &TierState) -> bool {
        let Connections { backend, doubt, .. } = connections;
        // Only then are the lists of backends and proxies those of the ring.
        let is_current = self.serving.is_announced() && tier.is_synced();
        let is_accounted_for = match doubt {
            Doubt::Relayed(proxy) if proxy == tier.mesh.me() => age.answered_since.is_some(),
            Doubt::Relayed(proxy) => !tier.mesh.is_listed(proxy),
            Doubt::Kicked | Doubt::Reset | Doubt::Dropped | Doubt::LostProxy => false,
        };
        let sign = self.signs.get(&backend);
        sign.is_some_and(|&sign| doubt.is_ended_by(sign))
            || age.expiry(doubt).is_some_and(|end| end <= tier.now().mono)
            || is_current && (is_accounted_for || tier.backends().find(backend).is_none())
    }
}

impl Age {
    fn expiry(&self, doubt: Doubt) -> Option<Mono> {
        let since = self.answered_since.filter(|_| doubt.expires())?;
        Some(since + PROCESS_LIFETIME)
    }
}

fn give_up(connections: Connections, text: &str, records: &mut RecordKeeper, tier: &mut TierState) {
    let change = RecordChange {
        kind: RecordKind::GivenUp,
        key: connections.key(),
        text: Some(text.to_owned()),
    };
    // Without room `GivenUp` keeps all users.
    let _ = records.change(&change, tier);
}

/// Gives up the connections of unknown users at a backend. Returns false if no evidence is required there.
fn give_up_all_at(
    backend: BackendId,
    doubt: Doubt,
    text: &str,
    records: &mut RecordKeeper,
    tier: &mut TierState,
) -> bool {
    let connections = Connections {
        backend,
        user: None,
        doubt,
    };
    let is_required = is_required(backend, tier);
    if is_required {
        give_up(connections, text, records, tier);
    }
    is_required
}

/// Gives up the connections of unknown users at all backends, and logs `notice` if that holds up any move.
fn give_up_everywhere(
    doubt: Doubt,
    text: &str,
    notice: Notice,
    records: &mut RecordKeeper,
    tier: &mut TierState,
) {
    let mut has_effect = false;
    for backend in Vec::from_iter(tier.backends().iter().map(|backend| backend.id)) {
        has_effect |= give_up_all_at(backend, doubt, text, records, tier);
    }
    if has_effect {
        tier.mesh.log(Event::Notice(notice));
    }
}
