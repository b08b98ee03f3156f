//! The rules for health checks and for the set of backends. They judge a tier that has no clients just now.

use std::collections::{BTreeMap, BTreeSet};

use super::document::Answer;
use super::evidence::{BackendEvidence, BackendUse, CheckResult, TierEvidence};
use super::lost_users::Rejections;
use super::symptom::{Place, Symptom};
use homing_core::findings;
use homing_core::rejected_logins::FEWEST_FAILING;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, OutcomeRow, RejectedLogin, UserOutcome, WINDOW};
use homing_wire::words::first_few;

/// What one proxy knows of one backend.
struct View<'a> {
    proxy: &'a str,
    accepts_clients: bool,
    backend: &'a BackendEvidence,
    /// The users whom the proxy has served there.
    served: Vec<&'a OutcomeRow>,
}

/// The faults of backends that show without any client.
pub(super) fn symptoms<'a>(
    tier: &'a TierEvidence,
    rejections: &Rejections<'_>,
) -> Vec<Symptom<'a>> {
    let mut found = Vec::new();
    for views in views(tier).values() {
        found.extend(first_failed_probes(views));
        found.extend(
            views
                .iter()
                .filter_map(|view| view.check_symptom(views, rejections, tier.now)),
        );
    }
    found.extend(closed_tags(tier));
    found.extend(missing_backends(tier));
    found.extend(retagged_backends(tier));
    found.extend(unlisted_backends(tier));
    found
}

fn views(tier: &TierEvidence) -> BTreeMap<BackendId, Vec<View<'_>>> {
    let mut views = BTreeMap::<_, Vec<_>>::new();
    for (proxy, evidence) in tier.members() {
        let mut served = BTreeMap::<_, Vec<_>>::new();
        for row in evidence
            .outcomes
            .iter()
            .filter(|row| row.outcome == UserOutcome::Served)
        {
            served.entry(row.backend).or_default().push(row);
        }
        for backend in evidence
            .backends
            .iter()
            .filter(|backend| backend.usage != BackendUse::Unused)
        {
            views.entry(backend.id).or_default().push(View {
                proxy,
                accepts_clients: evidence.accepts_clients(),
                backend,
                served: served.remove(&Some(backend.id)).unwrap_or_default(),
            });
        }
    }
    views
}

/// A backend in use is a risk as soon as its last probe has failed at most proxies.
fn first_failed_probes<'a>(views: &[View<'a>]) -> Option<Symptom<'a>> {
    let backend = views.first()?.backend;
    let failing = views
        .iter()
        .filter(|view| view.backend.check == CheckResult::BeginsToFail);
    (backend.usage == BackendUse::InUse && 2 * failing.count() > views.len()).then(|| {
        let statement = findings::checks_fail("").at_most(Answer::AtRisk);
        Symptom::new(Place::Backend(backend.id), statement)
    })
}

/// Whether users were served within `seconds` in each of the `protocols`, or in any if there are none.
fn are_served(views: &[View<'_>], protocols: &[String], seconds: u64) -> bool {
    let rows = views.iter().flat_map(|view| &view.served);
    let recent = rows.filter(|row| !row.users.within(seconds).is_empty());
    let working = BTreeSet::from_iter(recent.map(|row| &row.protocol));
    !working.is_empty() && protocols.iter().all(|protocol| working.contains(protocol))
}

/// Whether enough users fail to show that a rejected check is more than a fault of the check's own settings.
fn do_users_fail(views: &[View<'_>], rejected: &[&RejectedLogin]) -> bool {
    let failing = views.iter().flat_map(|view| &view.backend.failing_users);
    let recent = rejected
        .iter()
        .filter(|login| login.age < WINDOW && !login.is_at_limit);
    let users = failing.chain(recent.map(|login| &login.user));
    BTreeSet::from_iter(users).len() >= FEWEST_FAILING
}

/// The error for which Homing has fenced the backend. The proxy that has seen it fail for longest knows best.
fn fenced_for<'a>(views: &[View<'a>]) -> Option<&'a String> {
    let errors = views.iter().filter_map(|view| {
        let since = match view.backend.check {
            CheckResult::Fails { since, .. } => since,
            _ => u64::MAX,
        };
        Some((since, view.backend.fenced_for.as_ref()?))
    });
    errors.min().map(|(_, error)| error)
}

impl<'a> View<'a> {
    /// The symptom of a failed check, given `all` views of the backend. Users who are served count more than a check,
    /// unless it fails after its login: Dovecot accepts a login before it touches the storage.
    fn check_symptom(
        &self,
        all: &[View<'a>],
        rejections: &Rejections<'_>,
        now: u64,
    ) -> Option<Symptom<'a>> {
        let id = self.backend.id;
        let place = Place::Backend(id);
        let CheckResult::Fails {
            since,
            why,
            is_full,
            protocols,
            other_logins_pass,
            is_after_login,
            is_rejected,
        } = &self.backend.check
        else {
            return None;
        };
        let passing = all
            .iter()
            .filter(|view| view.backend.check == CheckResult::Passes);
        let is_local = 2 * passing.count() > all.len();
        let concerned = if is_local {
            std::slice::from_ref(self)
        } else {
            all
        };
        let matters = self.accepts_clients && self.backend.usage == BackendUse::InUse;
        let voids_logins = *is_after_login && !is_local;
        let duration = now.saturating_sub(*since);
        let is_refuted = !voids_logins && are_served(concerned, protocols, duration);
        let rejected = rejections.get(&id).filter(|_| !is_local);
        let is_unconfirmed = *is_rejected
            && !do_users_fail(concerned, rejected.map_or(&[], Vec::as_slice))
            || self.backend.is_old_failure(duration);
        let answer = if !matters || is_refuted || is_unconfirmed {
            Answer::AtRisk
        } else if is_local || *other_logins_pass && !voids_logins {
            Answer::Partly
        } else {
            Answer::No
        };
        let symptom = if *is_full {
            Symptom::new(
                place,
                findings::backend_full().at_most(answer.max(Answer::Partly)),
            )
        } else if is_local {
            Symptom {
                detail: format!("{id}: {why}"),
                ..Symptom::of_fault(
                    Place::Proxy(self.proxy),
                    answer,
                    Fault::BackendUnreachable,
                    *since,
                )
            }
        } else {
            let statement = match (fenced_for(all), self.backend.usage) {
                (Some(error), _) => findings::backend_fenced(error),
                (None, BackendUse::FailedOver) => findings::backend_failed_over(why),
                (None, BackendUse::InUse | BackendUse::Unused) => findings::checks_fail(why),
            };
            Symptom {
                voids_logins,
                stranded: if answer == Answer::No {
                    self.backend.users
                } else {
                    0
                },
                ..Symptom::new(place, statement.at_most(answer))
            }
        };
        Some(Symptom {
            since: Some(*since),
            ..symptom
        })
    }
}

fn closed_tags(tier: &TierEvidence) -> Option<Symptom<'_>> {
    let members = tier.members().filter(|(_, evidence)| !evidence.is_witness);
    let tags = BTreeSet::from_iter(members.flat_map(|(_, evidence)| &evidence.closed_tags));
    let named = tags.iter().filter(|tag| !tag.is_empty());
    let answer = if tier.backends(true).is_empty() {
        Answer::No
    } else {
        Answer::Partly
    };
    let named = first_few(&Vec::from_iter(named.map(|tag| format!("tag {tag}"))), ", ");
    (!tags.is_empty())
        .then(|| Symptom::new(Place::Tier, findings::no_backend(named).at_most(answer)))
}

/// The lists differ during a rollout, so a backend counts only if every proxy has dropped it.
fn unlisted_backends(tier: &TierEvidence) -> Option<Symptom<'_>> {
    if !tier.unknown.is_empty() {
        return None;
    }
    let lists = tier
        .proxies
        .iter()
        .map(|(_, evidence)| BTreeSet::from_iter(&evidence.watched.unlisted_backends));
    let unlisted = Vec::from_iter(lists.reduce(|common, list| &common & &list)?);
    let first = unlisted.first()?;
    let statement = findings::backend_unlisted(first_few(&unlisted, ", "), first);
    Some(Symptom::new(Place::Tier, statement))
}

fn missing_backends(tier: &TierEvidence) -> Option<Symptom<'_>> {
    let missing = tier
        .members()
        .flat_map(|(_, evidence)| &evidence.watched.missing_backends);
    let missing = Vec::from_iter(BTreeSet::from_iter(missing));
    let first = missing.first()?;
    let statement = findings::backend_missing(first_few(&missing, ", "), first);
    Some(Symptom::new(Place::Tier, statement))
}

fn retagged_backends(tier: &TierEvidence) -> Option<Symptom<'_>> {
    let arguments = tier
        .members()
        .flat_map(|(_, evidence)| &evidence.watched.retagged_backends)
        .min()?;
    Some(Symptom::new(
        Place::Tier,
        findings::backend_retagged(arguments),
    ))
}
