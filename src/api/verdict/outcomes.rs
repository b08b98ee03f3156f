//! The rules for real logins and deliveries: when failing users are a fault, and whose fault.

use std::collections::{BTreeMap, BTreeSet};

use super::document::{Answer, Cause, Verdict};
use super::evidence::TierEvidence;
use super::silence::{self, Pause, Silences, awaits_success};
use super::symptom::{Place, Symptom, statement_of};
use super::unproven::{SignsOfLife, is_independent_of_name};
use homing_mail::routed::RoutedProtocol;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, HOLD, OutcomeRow, UserOutcome, UserSample};

/// One mailbox is never a fault of the tier.
const FEWEST_USERS: u64 = 2;
/// Failing users are a fault if they reach one of these numbers, and its percentage of the active users.
/// A fault that was found lasts until they are below half of that.
const THRESHOLDS: [(u64, u64); 2] = [(FEWEST_USERS, 20), (20, 5)];
/// Nearly nobody is served if this many users fail for each one who is.
pub(super) const FAILING_PER_SERVED: u64 = 10;

/// Ages are whole seconds, so the difference of two varies by this much from one verdict to the next.
const ROUNDING: u64 = 1;

/// Why failures at a port that may be closed on purpose are only a risk.
const UNUSED_PORT: &str = "this service has not served anybody yet";
/// Why failures of names that may be invented are only a risk.
const UNKNOWN_NAMES: &str = "the names are not known to exist";
/// Why failures of real names are only a risk if anybody may have sent them.
const NEW_CLIENTS: &str = "the users have not logged in from these addresses before";

/// What must be known of a failing user for it to count. A stricter proof is greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Proof {
    /// Any name counts.
    Nothing,
    /// The user exists.
    Name,
    /// The user exists, and no stranger has caused the failure.
    Client,
}

/// An outcome row, and the proxy that has reported it.
type Reported<'a> = (&'a str, &'a OutcomeRow);

/// The rows of one protocol at one backend or proxy.
struct Scope<'a> {
    place: Place<'a>,
    protocol: &'a str,
    rows: Vec<Reported<'a>>,
    /// For how many seconds nobody was served. Zero where users are served.
    silence: u64,
}

/// The seconds since each sampled user was served, anywhere in the tier. The key is the protocol and the user.
type LastServed<'a> = BTreeMap<(&'a str, u32), u64>;

/// Decides for how long a failure counts. Only successes and time end one, so it cannot count again.
struct Lifetime<'a> {
    last_served: &'a LastServed<'a>,
    /// A failure counts for at least this many seconds, unless its user has recovered.
    hold: u64,
    /// The previous verdict has the fault.
    is_paging: bool,
}

impl Lifetime<'_> {
    /// Whether the failure of a user, `age` seconds ago, still counts. Enough others were served within `horizon`.
    ///
    /// A failure counts towards a page that is up at any rounding of the ages at which it could raise one.
    fn lasts(&self, (protocol, user): (&str, u32), age: u64, horizon: u64) -> bool {
        let (earlier, later) = match self.is_paging {
            true => (ROUNDING, 0),
            false => (0, ROUNDING),
        };
        let served = self.last_served.get(&(protocol, user));
        let has_recovered = served.is_some_and(|served| served + earlier < age);
        age < HOLD || (age + later < horizon || age < self.hold) && !has_recovered
    }
}

/// The users of a scope who have one fault.
struct Tally<'a> {
    symptom: Symptom<'a>,
    /// The failing and the served users together.
    active: u64,
}

/// The faults that have paused. What any proxy has noticed counts, so that all give the same verdict.
pub(super) fn pauses(tier: &TierEvidence, previous: Option<&Verdict>) -> Vec<Pause> {
    let rows = scopes(tier)
        .filter(|scope| scope.silence > 0)
        .flat_map(|Scope { place, rows, .. }| rows.into_iter().map(move |(_, row)| (place, row)));
    let own = previous.into_iter().flat_map(|verdict| &verdict.pauses);
    let reported = tier.proxies.iter().flat_map(|(_, proxy)| &proxy.pauses);
    silence::pauses(rows, own.chain(reported))
}

/// The faults that users have met.
pub(super) fn symptoms<'a>(
    tier: &'a TierEvidence,
    pauses: &[Pause],
    previous: Option<&Verdict>,
) -> Vec<Symptom<'a>> {
    let last_served = last_served(tier);
    let signs = SignsOfLife::of(tier);
    // An outage that began before all proxies did leaves them no chance to learn of any client.
    let strictest = match tier.proxies.iter().any(|(_, proxy)| proxy.knows_clients) {
        true => Proof::Client,
        false => Proof::Name,
    };
    let mut found = Vec::new();
    let mut risks = Vec::new();
    let mut lone_users = BTreeMap::<Fault, Vec<Symptom<'a>>>::new();
    for scope in scopes(tier) {
        for fault in scope.faults() {
            let is_cleared = pauses.iter().any(|pause| pause.clears(scope.place, fault));
            let hold = if is_cleared { 0 } else { scope.silence };
            let paths = scope.broken_paths(fault);
            for scope in paths.iter().chain(paths.is_empty().then_some(&scope)) {
                let page = Symptom::of_fault(scope.place, Answer::Partly, fault, tier.now);
                let lifetime = Lifetime {
                    last_served: &last_served,
                    hold,
                    is_paging: goes_on(&page, previous),
                };
                let tally = |proof| scope.tally(fault, proof, &lifetime, tier.now);
                let with_unknown =
                    signs.counts_unknown_names(scope.place, fault, scope.duration(fault));
                let loosest = if with_unknown {
                    Proof::Nothing
                } else {
                    Proof::Name
                };
                let all = tally(loosest);
                let proven = tally(if is_independent_of_name(fault) {
                    loosest
                } else {
                    strictest
                });
                if signs.is_unused_port(scope.place, scope.protocol, fault) {
                    risks.extend(all.into_risk(UNUSED_PORT, previous));
                } else if proven.is_fault(previous) {
                    found.push(all.symptom);
                } else {
                    if all.symptom.failing != proven.symptom.failing {
                        let reason =
                            match tally(Proof::Name).symptom.failing == proven.symptom.failing {
                                true => UNKNOWN_NAMES,
                                false => NEW_CLIENTS,
                            };
                        risks.extend(all.into_risk(reason, previous));
                    }
                    if proven.active == 1 && !proven.symptom.failing.is_empty() {
                        lone_users.entry(fault).or_default().push(proven.symptom);
                    }
                }
            }
        }
    }
    for (fault, symptoms) in lone_users {
        let cause = statement_of(fault, Place::Tier).cause;
        let alike = found.iter().filter(|symptom| symptom.cause == cause);
        if are_a_fault_together(alike.chain(&symptoms), tier) {
            found.extend(symptoms);
        } else {
            // Where users come rarely, one of them keeps up a fault until somebody is served there.
            found.extend(
                symptoms
                    .into_iter()
                    .filter(|symptom| goes_on(symptom, previous)),
            );
        }
    }
    found.extend(risks);
    found
}

/// At a small site each backend or proxy may see just one of the users who fail. They count as a share of the tier.
fn are_a_fault_together<'a>(
    symptoms: impl Iterator<Item = &'a Symptom<'a>>,
    tier: &TierEvidence,
) -> bool {
    let failing = UserSample::union(symptoms.map(|symptom| &symptom.failing));
    let served = users_with(UserOutcome::Served, tier.outcomes());
    reaches_threshold(
        failing.count(),
        UserSample::union([&failing, &served]).count(),
    )
}

/// Whether the `previous` verdict has the symptom. A risk there does not count for a symptom that pages.
fn goes_on(symptom: &Symptom<'_>, previous: Option<&Verdict>) -> bool {
    let earlier = |cause| previous?.finding(cause, symptom.place.culprit().as_ref());
    let promotion =
        || earlier(Cause::PromotePending).filter(|_| symptom.cause == Cause::RingStalled);
    earlier(symptom.cause)
        .or_else(promotion)
        .is_some_and(|earlier| earlier.answer >= symptom.answer.min(Answer::Partly))
}

fn reaches_threshold(failing: u64, active: u64) -> bool {
    THRESHOLDS
        .iter()
        .any(|&(users, percent)| failing >= users && failing * 100 >= active * percent)
}

/// The distinct users of the rows that have this outcome.
pub(super) fn users_with<'a>(
    outcome: UserOutcome,
    rows: impl Iterator<Item = Reported<'a>>,
) -> UserSample {
    UserSample::union(
        rows.filter(|(_, row)| row.outcome == outcome)
            .map(|(_, row)| &row.users),
    )
}

pub(super) fn is_delivery(protocol: &str) -> bool {
    protocol == RoutedProtocol::Lmtp.name()
}

/// The backend that is to blame for the failures of a row. `None`: the proxy is.
fn blamed_backend(row: &OutcomeRow) -> Option<BackendId> {
    match row.outcome.fault()? {
        Fault::BackendTls
        | Fault::BackendUnreachable
        | Fault::BackendError
        | Fault::Deferred
        | Fault::Slow => row.backend,
        _ => None,
    }
}

fn last_served(tier: &TierEvidence) -> LastServed<'_> {
    let mut ages = LastServed::new();
    let proxies = tier.proxies.iter();
    let rows = proxies.flat_map(|(_, proxy)| proxy.outcomes.iter().chain(&proxy.earlier_outcomes));
    for row in rows.filter(|row| row.outcome == UserOutcome::Served) {
        for (user, age) in row.users.ages() {
            let lowest = ages.entry((row.protocol.as_str(), user)).or_insert(age);
            *lowest = age.min(*lowest);
        }
    }
    ages
}

/// A success counts for its backend and for its proxy, and a failure for one of them. A failover is a repair.
fn scopes(tier: &TierEvidence) -> impl Iterator<Item = Scope<'_>> {
    let vacated = tier.backends(false);
    let mut scopes = BTreeMap::<_, Vec<_>>::new();
    for (proxy, row) in tier.outcomes() {
        let mut add = |place| {
            scopes
                .entry((place, row.protocol.as_str()))
                .or_default()
                .push((proxy, row))
        };
        match blamed_backend(row) {
            Some(backend) if vacated.contains(&backend) && row.users.within(HOLD).is_empty() => {}
            Some(backend) => add(Place::Backend(backend)),
            None => add(Place::Proxy(proxy)),
        }
        if let (UserOutcome::Served, Some(backend)) = (row.outcome, row.backend) {
            add(Place::Backend(backend));
        }
    }
    let silences = Silences::of(tier);
    for (proxy, evidence) in &tier.proxies {
        for row in &evidence.earlier_outcomes {
            let place = blamed_backend(row).map_or(Place::Proxy(proxy), Place::Backend);
            let silence = silences.at(place, &row.protocol);
            if awaits_success(row, evidence) && !row.users.within(silence).is_empty() {
                let rows = scopes.entry((place, row.protocol.as_str())).or_default();
                rows.push((proxy.as_str(), row));
            }
        }
    }
    scopes
        .into_iter()
        .map(move |((place, protocol), rows)| Scope {
            place,
            protocol,
            rows,
            silence: silences.at(place, protocol),
        })
}

impl<'a> Scope<'a> {
    fn faults(&self) -> BTreeSet<Fault> {
        self.rows
            .iter()
            .filter_map(|(_, row)| row.outcome.fault())
            .collect()
    }

    fn failures(&self, fault: Fault) -> impl Iterator<Item = Reported<'a>> {
        self.rows
            .iter()
            .copied()
            .filter(move |(_, row)| row.outcome.fault() == Some(fault))
    }

    /// For how many seconds users have had the fault.
    fn duration(&self, fault: Fault) -> u64 {
        self.failures(fault)
            .map(|(_, row)| row.duration)
            .max()
            .unwrap_or(0)
    }

    /// A scope for each proxy that cannot use this backend while at least as many others do. A route, a firewall or a
    /// CA file of that proxy is then at fault.
    fn broken_paths(&self, fault: Fault) -> Vec<Scope<'a>> {
        let duration = self.duration(fault);
        let failing = BTreeSet::from_iter(self.failures(fault).map(|(proxy, _)| proxy));
        let working = self.rows.iter().filter(|(proxy, row)| {
            row.outcome == UserOutcome::Served
                && !failing.contains(proxy)
                && !row.users.within(duration).is_empty()
        });
        if !matches!(fault, Fault::BackendTls | Fault::BackendUnreachable)
            || working.count() < failing.len()
        {
            return Vec::new();
        }
        let of_proxy = |proxy: &'a str| Scope {
            place: Place::Proxy(proxy),
            protocol: self.protocol,
            silence: self.silence,
            rows: self
                .rows
                .iter()
                .copied()
                .filter(|(reporter, _)| *reporter == proxy)
                .collect(),
        };
        failing.into_iter().map(of_proxy).collect()
    }

    /// Counts the users with the `fault`.
    fn tally(&self, fault: Fault, proof: Proof, lifetime: &Lifetime<'_>, now: u64) -> Tally<'a> {
        let users = |outcome| users_with(outcome, self.rows.iter().copied());
        let served = users(UserOutcome::Served);
        let mut failed = users(UserOutcome::Failed(fault));
        let duration = self.duration(fault);
        if proof <= Proof::Name {
            failed = UserSample::union([&failed, &users(UserOutcome::FailedNewClient(fault))]);
        }
        if proof == Proof::Nothing {
            failed = UserSample::union([&failed, &users(UserOutcome::FailedUnproven(fault))]);
        }
        let horizon = served.horizon();
        let period = UserSample::union([&failed, &served]).period().min(horizon);
        let failing =
            failed.filter(|user, age| lifetime.lasts((self.protocol, user), age, horizon));
        let served = served.within(period);
        let stops_logins = !is_delivery(self.protocol)
            && fault != Fault::Slow
            && served.within(duration).count() * FAILING_PER_SERVED <= failing.count();
        let answer = if stops_logins {
            Answer::No
        } else {
            Answer::Partly
        };
        Tally {
            active: UserSample::union([&failing, &served]).count(),
            symptom: Symptom {
                protocol: Some(self.protocol),
                failing,
                ..Symptom::of_fault(self.place, answer, fault, now.saturating_sub(duration))
            },
        }
    }
}

impl<'a> Tally<'a> {
    /// The symptom as one that pages nobody, with the `reason`. `None`: too few users fail.
    fn into_risk(mut self, reason: &str, previous: Option<&Verdict>) -> Option<Symptom<'a>> {
        self.symptom.answer = Answer::AtRisk;
        reason.clone_into(&mut self.symptom.detail);
        self.is_fault(previous).then_some(self.symptom)
    }

    fn is_fault(&self, previous: Option<&Verdict>) -> bool {
        let failing = self.symptom.failing.count();
        let weight = if goes_on(&self.symptom, previous) {
            2
        } else {
            1
        };
        failing >= FEWEST_USERS && reaches_threshold(weight * failing, self.active)
    }
}
