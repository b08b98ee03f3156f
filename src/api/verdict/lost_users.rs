//! The rule for a backend that rejects its users: its passdb has lost them, or processes that hang at its mount fill
//! their session limits. Each single rejection looks like a wrong password, or like a client with too many connections.

use std::collections::{BTreeMap, BTreeSet};

use super::evidence::TierEvidence;
use super::silence::Silences;
use super::symptom::{Place, Symptom};
use homing_core::findings;
use homing_core::rejected_logins::FEWEST_REJECTED;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{QUIET, RejectedLogin, UserSample, WINDOW};

/// The rejected logins that speak against each backend.
pub(super) type Rejections<'a> = BTreeMap<BackendId, Vec<&'a RejectedLogin>>;

/// The rejections of known clients at backends that have served nobody since.
///
/// A user who was already rejected before the last login there, at any proxy, has a closed account or an old password.
/// Such users count only if most regular users of the backend are rejected. That rule ignores successful
/// deliveries, since the userdb may have outlasted the passdb.
pub(super) fn rejections(tier: &TierEvidence) -> Rejections<'_> {
    let silences = Silences::of(tier);
    let vacated = tier.backends(false);
    let last_logins = last_logins(tier);
    let of_logins = |login: &RejectedLogin| silences.of_logins(Place::Backend(login.backend));
    let of_deliveries =
        |login: &RejectedLogin| silences.of_deliveries(Place::Backend(login.backend));
    let counts = |login: &RejectedLogin, silence: u64| {
        let is_new_failure = last_logins
            .get(&login.backend)
            .is_none_or(|age| login.rejected_for_ms <= *age);
        is_new_failure
            && silence >= QUIET
            && login.age <= silence
            && !vacated.contains(&login.backend)
    };
    let evidence = || tier.proxies.iter().map(|(_, proxy)| proxy);
    let mut regulars = BTreeMap::<_, Vec<_>>::new();
    for report in evidence().flat_map(|proxy| &proxy.regular_users) {
        regulars.entry(report.backend).or_default().push(report);
    }
    let mut rejections = Rejections::new();
    for (backend, reports) in regulars {
        let users = UserSample::union(reports.iter().map(|report| &report.users));
        let rejected = reports.iter().flat_map(|report| &report.rejected);
        let rejected = Vec::from_iter(rejected.filter(|login| counts(login, of_logins(login))));
        if are_most(&rejected, &users) {
            rejections.insert(backend, rejected);
        }
    }
    for login in evidence()
        .flat_map(|proxy| &proxy.rejected_logins)
        .filter(|login| counts(login, of_logins(login).min(of_deliveries(login))))
    {
        rejections.entry(login.backend).or_default().push(login);
    }
    // Of a user's rejections the latest must count.
    for logins in rejections.values_mut() {
        logins.sort_by_key(|login| login.age);
    }
    rejections
}

/// Whether over half of the `users` have one of these `logins`.
fn are_most(logins: &[&RejectedLogin], users: &UserSample) -> bool {
    let rejected = BTreeSet::from_iter(logins.iter().map(|login| login.user));
    let among = users.ages().filter(|(user, _)| rejected.contains(user));
    2 * among.count() > users.ages().count()
}

/// The backends that have rejected enough known clients since their last success, and still do.
pub(super) fn symptoms<'a>(rejections: &Rejections<'_>, tier: &TierEvidence) -> Vec<Symptom<'a>> {
    rejections
        .values()
        .filter_map(|logins| symptom(logins, tier))
        .collect()
}

/// The milliseconds since the last login at each quiet backend, through any proxy.
fn last_logins(tier: &TierEvidence) -> BTreeMap<BackendId, u64> {
    let mut ages = BTreeMap::new();
    for &(backend, age) in tier
        .proxies
        .iter()
        .flat_map(|(_, proxy)| &proxy.quiet_backends)
    {
        let lowest = ages.entry(backend).or_insert(age);
        *lowest = age.min(*lowest);
    }
    ages
}

/// Judges the `logins` of one backend.
fn symptom<'a>(logins: &[&RejectedLogin], tier: &TierEvidence) -> Option<Symptom<'a>> {
    let counted = one_per_user_and_network(logins);
    if counted.len() < FEWEST_REJECTED || logins.iter().all(|login| login.age >= WINDOW) {
        return None;
    }
    let ages = counted.iter().map(|login| (login.user, login.age));
    let oldest = logins.iter().max_by_key(|login| login.age)?;
    let id = oldest.backend;
    let at_limit = counted.iter().filter(|login| login.is_at_limit);
    let statement = if 2 * at_limit.count() > counted.len() {
        findings::session_limit(id)
    } else {
        findings::logins_rejected(id)
    };
    let mut backends = tier.members().flat_map(|(_, proxy)| &proxy.backends);
    Some(Symptom {
        failing: UserSample::new(u32::MAX, ages.collect()),
        stranded: backends
            .find(|backend| backend.id == id)
            .map_or(0, |backend| backend.users),
        since: Some(tier.now.saturating_sub(oldest.age)),
        ..Symptom::new(Place::Backend(id), statement)
    })
}

/// The first logins of which no two share a user or a network. One office may come through all proxies.
fn one_per_user_and_network<'a>(logins: &[&'a RejectedLogin]) -> Vec<&'a RejectedLogin> {
    let mut networks = BTreeSet::new();
    let mut users = BTreeSet::new();
    let mut counted = Vec::new();
    for &login in logins {
        if !users.contains(&login.user) && networks.insert(login.network) {
            users.insert(login.user);
            counted.push(login);
        }
    }
    counted
}
