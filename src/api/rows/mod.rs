//! The rows of lists, from what all cores share.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use hdrhistogram::Histogram;

use super::last_command::{LastCommand, LastCommands};
use homing_core::failures::Kept;
use homing_core::ip_text::ip_order;
use homing_core::lookup::Socket;
use homing_core::ring::{DrainState, Draining, Report, RingView, Whereabouts};
use homing_core::snapshot::{BackendView, Snapshot};
use homing_core::stats::{Counted, LoginTimes};
use homing_core::times::Took;
use homing_core::users::Entry;
use homing_core::{BackendSlot, DelayReason, Mono, UserHash, UserKey};
use homing_wire::admin::histograms::{Counts, HistogramRow};
use homing_wire::admin::{
    ANOTHER_PROXY, DirectorRow, DrainRow, FAILED, Fact, FailureRow, HealthRow, Host, LookupRow,
    Peer, RemovedHost, THIS_PROXY, UserRow,
};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

/// The rows of HOST-LIST. `users`: how many are on each slot.
pub fn hosts(snapshot: &Snapshot, users: &[u64]) -> Vec<Host> {
    let mut names: Vec<&[u8]> = vec![b""; snapshot.tag_count()];
    for (name, tag) in snapshot.tags.iter() {
        if let Some(place) = names.get_mut(usize::from(tag.0)) {
            *place = name;
        }
    }
    let mut backends: Vec<(usize, &BackendView)> = snapshot
        .backends
        .iter()
        .enumerate()
        .filter_map(|(slot, backend)| Some((slot, backend.as_ref()?)))
        .collect();
    backends.sort_by(|(_, one), (_, other)| ip_order(one.id, other.id));
    let row = |(slot, backend): (usize, &BackendView)| {
        let shown = backend.shown;
        Host {
            id: backend.id,
            weight: shown.weight,
            users: users.get(slot).copied().unwrap_or(0),
            tag: names
                .get(usize::from(shown.tag.0))
                .map_or_else(Vec::new, |it| it.to_vec()),
            down: shown.down,
            last_updown_change: shown.last_updown_change.0,
            role: shown.role,
            name: backend.dns_name(),
            locator: backend.locator.filter(|_| backend.id.is_named()),
        }
    };
    backends.into_iter().map(row).collect()
}

/// HOST-LIST-REMOVED: those of the settings, in their order, that are no backends now. Then the other named
/// backends that were removed, as far as `name_of` knows them.
pub fn removed_hosts(
    configured: &[BackendId],
    snapshot: &Snapshot,
    name_of: impl Fn(BackendId) -> Option<DnsName>,
) -> Vec<RemovedHost> {
    let known = |id: &BackendId| snapshot.backends.iter().flatten().any(|it| it.id == *id);
    let removed = configured.iter().filter(|id| !known(id));
    let gone = snapshot.gone.iter().map(|(id, _)| id);
    let others = gone.filter(|id| name_of(**id).is_some() && !configured.contains(id));
    let row = |&id| RemovedHost {
        id,
        name: name_of(id),
    };
    removed.chain(others).map(row).collect()
}

/// The rows of HOMING-HISTOGRAMS. `total`: how many serving cores there are.
pub fn histograms(
    total: u64,
    counted: &Counted,
    logins: &LoginTimes,
    queued: &LoginTimes,
    deliveries: Option<&Histogram<u64>>,
) -> Vec<HistogramRow> {
    let cores = HistogramRow::Cores {
        total,
        counted: counted.by_core.len() as u64,
    };
    let sum = &counted.sum;
    let sockets = Socket::ALL.into_iter().map(|socket| {
        let histogram = &sum.latency[socket.index()];
        counts("socket", socket.name().to_owned(), histogram)
    });
    // A site without a map gets the rows that it always got.
    let is_shown = |it: &DelayReason| *it != DelayReason::Home || !sum.delay[it.index()].is_empty();
    let delays = DelayReason::ALL.into_iter().filter(is_shown).map(|reason| {
        let histogram = &sum.delay[reason.index()];
        counts("delay", reason.to_string(), histogram)
    });
    let protocols = logins.iter();
    let protocols = protocols.map(|(name, it)| counts("protocol", (*name).to_owned(), it));
    // With the protocol's bare name, `homing histogram imap` would choose both rows.
    let queues = queued
        .iter()
        .map(|(name, times)| counts("queue", format!("{name}-queue"), times));
    std::iter::once(cores)
        .chain(sockets)
        .chain(delays)
        .chain(protocols)
        .chain(queues)
        .chain(deliveries.map(|times| counts("request", "lmtp".to_owned(), times)))
        .collect()
}

/// The rows of DIRECTOR-LIST with `tls`.
pub fn proxies(report: &Report, view: &RingView) -> Vec<Peer> {
    let expires = view.certificate_expires.map(|it| it.0);
    let peer = |row: &DirectorRow| {
        let peer = row.peer_with_tls(expires);
        let id = peer.address.zip(peer.port);
        let has_left = view
            .absent
            .iter()
            .any(|it| Some((it.wire_form().ip(), it.wire_form().port())) == id);
        Peer { has_left, ..peer }
    };
    report.iter().map(peer).collect()
}

fn counts(kind: &str, name: String, histogram: &Histogram<u64>) -> HistogramRow {
    let steps = histogram.iter_recorded();
    let counts = steps.map(|step| (step.value_iterated_to(), step.count_at_value()));
    HistogramRow::Counts(Counts {
        kind: kind.to_owned(),
        name,
        counts: counts.collect(),
    })
}

/// The rows of HOMING-FAILURES.
pub fn failures(all: &[Kept]) -> Vec<FailureRow> {
    let row = |kept: &Kept| {
        let failure = &kept.failure;
        FailureRow {
            user: failure.user.clone(),
            tag: failure.tag.clone(),
            reason: failure.reason.word().to_owned(),
            text: failure.reason.to_string(),
            detail: failure.why.clone(),
            count: kept.count,
            first: kept.first.0,
            last: kept.last.0,
            protocol: failure.protocol.clone(),
            client: failure.client,
            proxy: failure.server,
            backend: failure.backend,
            via: failure.via.word().to_owned(),
        }
    };
    all.iter().map(row).collect()
}

/// HOMING-HEALTH. `logins`: how long those at each backend take. `commands`: what operators have changed.
pub fn health(
    rows: &[homing_core::health::Row],
    logins: &BTreeMap<BackendId, Took>,
    commands: &LastCommands,
    now: Mono,
) -> Vec<HealthRow> {
    let row = |row: &homing_core::health::Row| {
        let command = commands.of(row.backend);
        let login = logins.get(&row.backend);
        HealthRow {
            backend: row.backend,
            tag: String::from_utf8_lossy(&row.tag).into_owned(),
            check: row.check.clone(),
            state: row.state.word().to_owned(),
            since: row.since.0,
            votes_failed: row.tally.failed + row.tally.not_accepting,
            votes_good: row.tally.good,
            quorum: row.quorum,
            decision: row.decision.word().to_owned(),
            reason: row.decision.to_string(),
            set_by: row.set_by().to_owned(),
            current_weight: row.weight,
            full_weight: row.mark.weight.unwrap_or(row.weight),
            error: row.error.clone().filter(|it| !it.is_empty()),
            took_us: row.took.as_ref().map(|it| it.last),
            took_p99_us: row.took.as_ref().map(|it| it.p99),
            login_us: login.map(|it| it.last),
            login_p99_us: login.map(|it| it.p99),
            order: command.map(|last| last.entry.command.encode().to_owned()),
            ordered_by: command.map(LastCommand::sender),
            ordered_at: command.map(|last| last.at.0),
            probe_age_us: row.probed.map(|began| now.since(began) / 1000),
        }
    };
    rows.iter().map(row).collect()
}

/// A word of docs/protocol/admin.md, drains.
fn word(state: DrainState) -> &'static str {
    match state {
        DrainState::Draining => "draining",
        DrainState::Full => "full",
        DrainState::Unsynced => "unsynced",
        DrainState::Nowhere => "nowhere",
        DrainState::Ending => "ending",
        DrainState::Done => "done",
        DrainState::Held => "held",
        DrainState::Waiting => "waiting",
    }
}

/// What a USER-LOOKUP is told that asks why (docs/protocol/admin.md, questions to homing only). `failed`: how many
/// logins of the user have failed lately.
pub fn facts(hash: UserHash, known: Option<&Whereabouts>, failed: u64) -> Vec<Fact> {
    let nothing = Whereabouts::default();
    let known = known.unwrap_or(&nothing);
    let mut facts = vec![("hash", hash.0.to_string())];
    let state = match (known.entry, &known.moving) {
        (None, _) => "unknown",
        (Some(entry), _) if !entry.is_killing() && entry.is_weak() => "weak",
        (Some(entry), _) if !entry.is_killing() => "normal",
        // Nobody can take it: its sessions end, and it is forgotten.
        (Some(_), Some((moving, _))) if moving.old == Some(moving.new) => "ending",
        (Some(_), _) => "moving",
    };
    facts.push(("state", state.to_owned()));
    if let Some((moving, seconds)) = &known.moving {
        let from = moving.old.map_or_else(String::new, |id| id.to_string());
        facts.push(("move", moving.state.to_string()));
        facts.push(("moving seconds", seconds.to_string()));
        facts.push(("moves from", from));
        facts.push(("moves to", moving.new.to_string()));
        let by = if moving.ours {
            THIS_PROXY
        } else {
            ANOTHER_PROXY
        };
        facts.push(("moved by", by.to_owned()));
    }
    if let Some(entry) = known.entry {
        facts.push(("refreshed", entry.stamp().0.to_string()));
        let decider = match known.decider {
            Some(id) => id.to_string(),
            None => THIS_PROXY.to_owned(),
        };
        facts.push(("decided by", decider));
    }
    if let Some(drain) = &known.drain {
        facts.push(("drain", word(drain.state).to_owned()));
    }
    facts.push((FAILED, failed.to_string()));
    let owned = |(name, value): (&str, String)| (name.to_owned(), value);
    facts.into_iter().map(owned).collect()
}

/// The rows of HOMING-DRAIN-LIST.
pub fn drains(drains: &[Draining]) -> Vec<DrainRow> {
    let row = |drain: &Draining| DrainRow {
        backend: drain.backend,
        rate: drain.rate.get(),
        state: word(drain.state).to_owned(),
        moved: drain.moved,
        weight: drain.weight,
        begun: drain.begun.0,
        // One without others has no port.
        proxy: Some(drain.proxy).filter(|it| it.wire_form().port() != 0),
        until: drain.until.map(|until| until.0),
    };
    drains.iter().map(row).collect()
}

/// USER-LOOKUP. `initial`: the snapshot of the settings as they were at the start. `peek` looks into the
/// user table.
pub fn lookup(
    (hash, tag): (UserHash, &[u8]),
    snapshot: &Snapshot,
    initial: &Snapshot,
    peek: impl FnOnce(UserKey) -> Option<Entry>,
) -> LookupRow {
    let chosen = |snapshot: &Snapshot| {
        let tag = snapshot.tag(tag)?;
        let slot = snapshot.place(UserKey { tag, hash })?;
        Some(snapshot.backend(slot)?.id)
    };
    let entry = snapshot
        .tag(tag)
        .and_then(|tag| peek(UserKey { tag, hash }));
    let current = entry.and_then(|entry| {
        let backend = snapshot.backend(entry.backend())?;
        Some((backend.id, expires(&entry, snapshot)))
    });
    LookupRow {
        current,
        hashed: chosen(snapshot),
        initial: chosen(initial),
    }
}

fn expires(entry: &Entry, snapshot: &Snapshot) -> u64 {
    entry.stamp().0 + snapshot.expiry.seconds()
}

/// USER-LIST: a copy of the entries, 16 bytes for each user, which is written as the client reads.
///
/// Tags come in the order in which they were first seen, and in each the users whose last refresh is the
/// longest ago come first, those of the same second by their hash.
#[derive(Debug)]
pub struct UserList {
    snapshot: Arc<Snapshot>,
    /// Only users on this slot.
    only: Filter,
    users: Vec<Entry>,
    written: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Filter {
    All,
    On(BackendSlot),
    /// There is no such backend.
    Nobody,
}

impl UserList {
    /// An empty one, for the users of a backend or all. `about`: how many users there are.
    pub fn new(snapshot: Arc<Snapshot>, row: Option<BackendId>, about: usize) -> UserList {
        let find = |backend: BackendId| {
            let mut backends = snapshot.backends.iter();
            let at = backends.position(|it| it.as_ref().is_some_and(|it| it.id == backend))?;
            u16::try_from(at).ok().map(BackendSlot)
        };
        let only = match row {
            None => Filter::All,
            Some(backend) => find(backend).map_or(Filter::Nobody, Filter::On),
        };
        let about = if only == Filter::All { about } else { 0 };
        UserList {
            snapshot,
            only,
            users: Vec::with_capacity(about),
            written: 0,
        }
    }

    /// The snapshot by which users are found.
    pub fn snapshot(&self) -> &Arc<Snapshot> {
        &self.snapshot
    }

    /// Whether nobody can be in the list.
    pub fn matches_nobody(&self) -> bool {
        self.only == Filter::Nobody
    }

    /// Users that belong into the list, or not.
    pub fn add(&mut self, entries: &[Entry]) {
        match self.only {
            Filter::All => self.users.extend_from_slice(entries),
            Filter::On(slot) => {
                let on = entries.iter().filter(|entry| entry.backend() == slot);
                self.users.extend(on);
            }
            Filter::Nobody => {}
        }
    }

    /// All users were added.
    pub fn sort(&mut self) {
        self.users
            .sort_unstable_by_key(|entry| (entry.key().tag, entry.stamp(), entry.key().hash));
    }

    /// How many users the list holds in memory.
    pub fn len(&self) -> usize {
        self.users.len()
    }

    /// Whether the list holds no user.
    pub fn is_empty(&self) -> bool {
        self.users.is_empty()
    }

    /// The rows of these positions. Users of a backend that is gone have none.
    pub fn rows(&self, range: Range<usize>) -> impl Iterator<Item = UserRow> {
        self.users[range].iter().filter_map(|entry| {
            Some(UserRow {
                hash: entry.key().hash.0,
                expires: expires(entry, &self.snapshot),
                backend: self.snapshot.backend(entry.backend())?.id,
            })
        })
    }

    /// Gives out the next rows, at most `most`. False: there are no more.
    pub fn next_rows(&mut self, most: usize, each: impl FnMut(UserRow)) -> bool {
        let end = self.users.len().min(self.written + most);
        self.rows(self.written..end).for_each(each);
        self.written = end;
        end < self.users.len()
    }
}

#[cfg(test)]
mod tests;
