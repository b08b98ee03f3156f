//! The users whom this proxy has served or failed lately, for the verdict of the tier.
//!
//! Memory does not depend on the number of users: each backend, protocol and outcome has a few samples of fixed size.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use homing_wire::identity::BackendId;
use homing_wire::outcomes::{
    Fault, HOLD, MANY_USERS, OutcomeRow, SILENT_WINDOW, StoredOnset, UserOutcome, UserSample,
    WINDOW,
};

use crate::failures::{Reason, Trouble};
use crate::{DelayReason, Mono, Refusal};

/// The time that one sample covers.
const SLICE: u64 = HOLD * Mono::SECOND;
/// Most slices of failures that a service keeps beyond [`WINDOW`]. They matter only where users are few.
const MAX_EARLIER_SLICES: usize = 8;
/// Most backends in a log. A passdb can name any number of them.
pub(crate) const MAX_BACKENDS: usize = 1024;
/// A backend's fault is over after this time without a failure, even if nobody was served there meanwhile.
const BACKEND_PAUSE: u64 = 900 * Mono::SECOND;
/// A fault without a backend is over after this time without a failure. Successes are counted at their backends.
const PROXY_PAUSE: u64 = 60 * Mono::SECOND;
/// A fault is over when this many users are served for each one who fails. Some mailbox is always broken.
const SERVED_PER_FAILURE: u64 = 50;
/// The protocol of deliveries. All other outcomes at a backend are those of logins.
pub(crate) const DELIVERY: &str = "lmtp";

impl Reason {
    /// What the failure counts as in the verdict. `None`: the client has caused it, or an operator has wanted it.
    pub fn fault(self) -> Option<Fault> {
        Some(match self {
            Reason::Credentials
            | Reason::UserLimit { .. }
            | Reason::Denied
            | Reason::ClientNoTls
            | Reason::ClientLeft
            | Reason::ClientRequest => return None,
            Reason::Home(fault) if fault.is_intended() => return None,
            Reason::Home(_) | Reason::TimedOut(DelayReason::Home) => Fault::UserMap,
            Reason::TimedOut(DelayReason::NoBackend) | Reason::Refused(Refusal::NoSuchTag) => {
                Fault::NoBackend
            }
            Reason::TimedOut(_)
            | Reason::Refused(Refusal::OtherRules)
            | Reason::Backend(Trouble::Placement) => Fault::Ring,
            Reason::Refused(_) | Reason::Crowded | Reason::ConnectionLimit | Reason::NoSocket => {
                Fault::Limit
            }
            Reason::Auth | Reason::Misconfigured => Fault::Auth,
            Reason::Backend(Trouble::Certificate | Trouble::NoTls) => Fault::BackendTls,
            Reason::Backend(Trouble::Connection) => Fault::BackendUnreachable,
            Reason::Backend(Trouble::Other) => Fault::BackendError,
            Reason::Fenced => Fault::Fenced,
            Reason::Spool => Fault::Spool,
        })
    }
}

/// One login, delivery or lookup.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// A hash that all proxies have for this user.
    pub user: u32,
    /// `None`: no backend was involved.
    pub backend: Option<BackendId>,
    /// `imap`, `lmtp` and so on.
    pub protocol: &'static str,
}

/// Says which users a sample still takes, so that a busy caller can skip the others. The default takes all.
#[derive(Clone, Copy, Debug, Default)]
pub struct SampleGate {
    limit: u32,
    until: Mono,
}

impl SampleGate {
    /// Whether recording `user` may change the sample.
    #[inline]
    pub fn admits(self, user: u32, now: Mono) -> bool {
        user <= self.limit || now >= self.until
    }
}

/// The first and the latest of a series of failures.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Streak {
    pub first: Mono,
    pub last: Mono,
}

impl Streak {
    pub fn new(now: Mono) -> Streak {
        Streak {
            first: now,
            last: now,
        }
    }

    /// Adds a failure, which begins a new series after a `pause`.
    pub fn extend(&mut self, now: Mono, pause: u64) {
        if now.since(self.last) >= pause {
            self.first = now;
        }
        self.last = now;
    }

    /// Whether clients have been turned away for more than a moment, and still are.
    pub fn lasts(&self, now: Mono) -> bool {
        self.last.since(self.first) >= Rejections::LASTING
            && now.since(self.last) < Rejections::PAUSE
    }
}

/// The users with the smallest hashes among those with one outcome in one [`SLICE`].
#[derive(Clone, Debug)]
struct Slice {
    outcome: UserOutcome,
    gate: SampleGate,
    /// When each user was last seen. Sorted by hash.
    users: Vec<(u32, Mono)>,
}

impl Slice {
    fn add(&mut self, user: u32, now: Mono) -> SampleGate {
        if user <= self.gate.limit {
            match self.users.binary_search_by_key(&user, |(known, _)| *known) {
                Ok(index) => self.users[index].1 = now,
                Err(index) => self.users.insert(index, (user, now)),
            }
            if self.users.len() == UserSample::CAPACITY
                && let Some((dropped, _)) = self.users.pop()
            {
                self.gate.limit = dropped - 1;
            }
        }
        self.gate
    }

    /// The users who were seen within `span` before `now`.
    fn sample(&self, span: Duration, now: Mono) -> UserSample {
        let users = self.users.iter();
        let ages = users.map(|&(user, seen)| (user, now.duration_since(seen)));
        let recent = ages.filter_map(|(user, age)| (age < span).then_some((user, age.as_secs())));
        UserSample::new(self.gate.limit, recent.collect())
    }
}

/// The outcomes of one protocol at one backend.
#[derive(Clone, Debug)]
struct ServiceLog {
    protocol: String,
    /// The newest first.
    slices: VecDeque<Slice>,
    faults: BTreeMap<Fault, Streak>,
    /// The samples cannot tell this: they may leave the last user out.
    last_success: Option<Mono>,
}

impl ServiceLog {
    fn last_login(&self) -> Option<Mono> {
        self.last_success.filter(|_| self.protocol != DELIVERY)
    }

    fn add(&mut self, user: u32, outcome: UserOutcome, now: Mono) -> SampleGate {
        let latest = self
            .slices
            .iter_mut()
            .find(|slice| slice.outcome == outcome);
        match latest.filter(|slice| now < slice.gate.until) {
            Some(slice) => slice.add(user, now),
            None => self.begin_slice(outcome, now).add(user, now),
        }
    }

    #[cold]
    fn begin_slice(&mut self, outcome: UserOutcome, now: Mono) -> &mut Slice {
        self.expire(now);
        self.slices.push_front(Slice {
            outcome,
            gate: SampleGate {
                limit: u32::MAX,
                until: now.after(SLICE),
            },
            users: Vec::new(),
        });
        &mut self.slices[0]
    }

    /// Forgets faults that are over, and old slices that [`ServiceLog::earlier_rows`] does not need.
    fn expire(&mut self, now: Mono) {
        let mut has_success = false;
        let mut earlier_failures = 0;
        self.slices.retain(|slice| {
            let age = now.since(slice.gate.until) / Mono::SECOND;
            let is_needed = match slice.outcome {
                UserOutcome::Served => !std::mem::replace(&mut has_success, true),
                UserOutcome::Failed(_) if age >= WINDOW => {
                    earlier_failures += 1;
                    earlier_failures <= MAX_EARLIER_SLICES
                }
                _ => false,
            };
            age < WINDOW || is_needed && age < SILENT_WINDOW
        });
        let mut faults = std::mem::take(&mut self.faults);
        faults.retain(|fault, streak| {
            now.since(streak.last) < BACKEND_PAUSE && !self.is_over(*fault, *streak, now)
        });
        self.faults = faults;
    }

    /// Whether users are served, and hardly anybody who exists has the fault.
    fn is_over(&self, fault: Fault, streak: Streak, now: Mono) -> bool {
        let duration = now.since(streak.first) / Mono::SECOND;
        let users = |outcome| self.sample(outcome, duration.min(WINDOW), now).count();
        let others_failing = users(UserOutcome::Failed(fault)).saturating_sub(1);
        duration >= HOLD && users(UserOutcome::Served) > others_failing * SERVED_PER_FAILURE
    }

    fn sample(&self, outcome: UserOutcome, seconds: u64, now: Mono) -> UserSample {
        self.sample_within(outcome, Duration::from_secs(seconds), now)
    }

    fn sample_within(&self, outcome: UserOutcome, span: Duration, now: Mono) -> UserSample {
        let slices = self.slices.iter().filter(|slice| slice.outcome == outcome);
        UserSample::union(&Vec::from_iter(slices.map(|slice| slice.sample(span, now))))
    }

    /// The time that the row of an outcome covers, `longest` seconds at most.
    ///
    /// A row of failures covers only its latest [`MANY_USERS`] users, and [`HOLD`] seconds at least. So recent users
    /// fill the sample, and a failure that has left the row never returns to it.
    fn span(&self, outcome: UserOutcome, longest: u64, now: Mono) -> Duration {
        let limit = Duration::from_secs(longest);
        if outcome == UserOutcome::Served {
            return limit;
        }
        // From the full second, the rounding of the ages does not depend on the moment of the query.
        let second = Mono(now.0 - now.0 % Mono::SECOND);
        let users = self.sample(outcome, longest, second);
        let enough = (HOLD..longest).find(|&seconds| users.within(seconds).count() >= MANY_USERS);
        enough.map_or(limit, |seconds| {
            Duration::from_secs(seconds) + now.duration_since(second)
        })
    }

    fn rows(&self, backend: Option<BackendId>, now: Mono) -> Vec<OutcomeRow> {
        let mut rows = Vec::<OutcomeRow>::new();
        for &Slice { outcome, .. } in &self.slices {
            if rows.iter().any(|row| row.outcome == outcome) {
                continue;
            }
            let longest = match outcome {
                UserOutcome::Served => self.sample(outcome, WINDOW, now).period(),
                _ => WINDOW,
            };
            rows.push(self.row(backend, outcome, longest, now));
        }
        rows.retain(|row| !row.users.is_empty());
        rows
    }

    /// The last success and the failures after it, if nobody was served within [`WINDOW`].
    fn earlier_rows(&self, backend: Option<BackendId>, now: Mono) -> Vec<OutcomeRow> {
        let served = self.sample(UserOutcome::Served, SILENT_WINDOW, now);
        let silence = served.lowest_age().min(SILENT_WINDOW);
        if silence < WINDOW {
            return Vec::new();
        }
        let success = self.row(backend, UserOutcome::Served, silence + 1, now);
        let faults =
            BTreeSet::from_iter(self.slices.iter().filter_map(|slice| slice.outcome.fault()));
        let failures = faults
            .into_iter()
            .map(|fault| self.row(backend, UserOutcome::Failed(fault), silence, now));
        failures
            .chain([success])
            .filter(|row| !row.users.is_empty())
            .collect()
    }

    /// The users who have had the `outcome` within `seconds`. Of many failures it has only the recent ones.
    fn row(
        &self,
        backend: Option<BackendId>,
        outcome: UserOutcome,
        seconds: u64,
        now: Mono,
    ) -> OutcomeRow {
        let span = self.span(outcome, seconds, now);
        let mut users = self.sample_within(outcome, span, now);
        users.thin(UserSample::CAPACITY);
        let streak = outcome.fault().and_then(|fault| self.faults.get(&fault));
        let lasted = streak.map(|streak| now.since(streak.first) / Mono::SECOND);
        OutcomeRow {
            backend,
            protocol: self.protocol.clone(),
            outcome,
            duration: users
                .ages()
                .map(|(_, age)| age)
                .chain(lasted)
                .max()
                .unwrap_or(0),
            users,
        }
    }
}

/// The recent outcomes by backend and protocol.
#[derive(Clone, Debug, Default)]
pub struct OutcomeLog {
    backends: BTreeMap<Option<BackendId>, Vec<ServiceLog>>,
    /// The last logins at backends that were forgotten as idle, and those before an upgrade.
    earlier_logins: BTreeMap<BackendId, Mono>,
}

impl OutcomeLog {
    /// Records an outcome. The gate holds for further attempts with the same backend, protocol and outcome.
    pub fn record(&mut self, attempt: Attempt, outcome: UserOutcome, now: Mono) -> SampleGate {
        let Some(service) = self.service(attempt.backend, attempt.protocol) else {
            return SampleGate::default();
        };
        let gate = service.add(attempt.user, outcome, now);
        if let Some(fault) = outcome.fault() {
            let pause = attempt.backend.map_or(PROXY_PAUSE, |_| BACKEND_PAUSE);
            service
                .faults
                .entry(fault)
                .or_insert(Streak::new(now))
                .extend(now, pause);
        } else {
            service.last_success = Some(now);
        }
        gate
    }

    /// `None`: the log has no room for another backend.
    fn service(&mut self, backend: Option<BackendId>, protocol: &str) -> Option<&mut ServiceLog> {
        let services = match self.backends.len() < MAX_BACKENDS {
            true => self.backends.entry(backend).or_default(),
            false => self.backends.get_mut(&backend)?,
        };
        if let Some(index) = services
            .iter()
            .position(|service| service.protocol == protocol)
        {
            return services.get_mut(index);
        }
        services.push(ServiceLog {
            protocol: protocol.to_owned(),
            slices: VecDeque::new(),
            faults: BTreeMap::new(),
            last_success: None,
        });
        services.last_mut()
    }

    fn services(&self) -> impl Iterator<Item = (Option<BackendId>, &ServiceLog)> {
        let backends = self.backends.iter();
        backends.flat_map(|(backend, services)| services.iter().map(|service| (*backend, service)))
    }

    /// Forgets the backends that nobody has used for long, except for the time of their last login.
    pub fn forget_idle(&mut self, now: Mono) {
        for (backend, at) in self.last_logins() {
            self.keep_last_login(backend, at);
        }
        let is_recent = |slice: &Slice| now.since(slice.gate.until) < BACKEND_PAUSE;
        let is_in_use = |service: &ServiceLog| service.slices.front().is_none_or(is_recent);
        self.backends
            .retain(|_, services| services.iter().any(is_in_use));
    }

    /// Forgets the failures at a backend, and keeps its successes.
    pub fn forget_failures(&mut self, backend: BackendId) {
        for service in self.backends.get_mut(&Some(backend)).into_iter().flatten() {
            service.faults.clear();
            service
                .slices
                .retain(|slice| slice.outcome == UserOutcome::Served);
        }
    }

    /// Whether the log has a success at this backend in this protocol.
    pub fn has_served(&self, backend: BackendId, protocol: &str) -> bool {
        let mut services = self.backends.get(&Some(backend)).into_iter().flatten();
        services.any(|service| service.protocol == protocol && service.last_success.is_some())
    }

    /// When a mail client has last logged in at a backend, however long ago. Deliveries and lookups do not count.
    pub fn last_login(&self, backend: BackendId) -> Option<Mono> {
        let services = self.backends.get(&Some(backend)).into_iter().flatten();
        let earlier = self.earlier_logins.get(&backend).copied();
        services
            .filter_map(ServiceLog::last_login)
            .chain(earlier)
            .max()
    }

    /// [`OutcomeLog::last_login`] of each backend that has one.
    pub fn last_logins(&self) -> BTreeMap<BackendId, Mono> {
        let backends = self
            .backends
            .keys()
            .flatten()
            .chain(self.earlier_logins.keys());
        backends
            .filter_map(|&backend| Some((backend, self.last_login(backend)?)))
            .collect()
    }

    /// Keeps the time of a backend's last login for [`OutcomeLog::last_login`], if there is room.
    pub fn keep_last_login(&mut self, backend: BackendId, at: Mono) {
        if self.earlier_logins.len() < MAX_BACKENDS || self.earlier_logins.contains_key(&backend) {
            self.earlier_logins.insert(backend, at);
        }
    }

    /// The outcomes that count at `now`.
    pub fn rows(&self, now: Mono) -> Vec<OutcomeRow> {
        self.services()
            .flat_map(|(backend, service)| service.rows(backend, now))
            .collect()
    }

    /// For each service without a recent success: its last one and the failures since, within [`SILENT_WINDOW`].
    pub fn earlier_rows(&self, now: Mono) -> Vec<OutcomeRow> {
        self.services()
            .flat_map(|(backend, service)| service.earlier_rows(backend, now))
            .collect()
    }

    /// When each fault began that is not known to be over.
    pub fn onsets(&self) -> Vec<StoredOnset> {
        let mut onsets = Vec::new();
        for (backend, service) in self.services() {
            onsets.extend(service.faults.iter().map(|(fault, streak)| StoredOnset {
                backend,
                protocol: service.protocol.clone(),
                fault: *fault,
                first: streak.first.0,
                last: streak.last.0,
            }));
        }
        onsets
    }

    /// Goes on with a fault that the process before has seen begin.
    pub fn resume(&mut self, onset: &StoredOnset) {
        if let Some(service) = self.service(onset.backend, &onset.protocol) {
            let streak = Streak {
                first: Mono(onset.first),
                last: Mono(onset.last),
            };
            service.faults.insert(onset.fault, streak);
        }
    }
}

/// Faults that turn clients away before they name a user. Duration takes the place of distinct users.
#[derive(Debug, Default)]
pub struct Rejections(BTreeMap<Fault, Streak>);

impl Rejections {
    /// A fault is over after this time without a rejection.
    pub(crate) const PAUSE: u64 = 20 * Mono::SECOND;
    /// A restart of Dovecot's auth, or a burst of clients, is over sooner.
    pub(crate) const LASTING: u64 = 5 * Mono::SECOND;

    /// Notes that `fault` has turned a client away.
    pub fn record(&mut self, fault: Fault, now: Mono) {
        self.0
            .entry(fault)
            .or_insert(Streak::new(now))
            .extend(now, Self::PAUSE);
    }

    /// The faults that go on, each with its duration in seconds.
    pub fn lasting(&self, now: Mono) -> Vec<(Fault, u64)> {
        let lasting = self.0.iter().filter(|(_, streak)| streak.lasts(now));
        lasting
            .map(|(fault, streak)| (*fault, now.since(streak.first) / Mono::SECOND))
            .collect()
    }
}
