//! The rules for health checks and for the set of backends. They judge a tier that has no clients just now.

use std::collections::{BTreeMap, BTreeSet};

use super::document::{Answer, Cause};
use super::evidence::{BackendEvidence, BackendUse, CheckResult, TierEvidence};
use super::symptom::{BACKENDS, HEALTH, Place, Symptom};
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, UserOutcome};
use homing_wire::words::first_few;

/// What one proxy knows of one backend.
struct View<'a> {
    proxy: &'a str,
    accepts_clients: bool,
    backend: &'a BackendEvidence,
    /// The seconds since the proxy has served a user there. `None`: not lately.
    last_served: Option<u64>,
}

/// Who sees a check fail.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Most other proxies do not.
    OneProxy,
    /// The tier does. `last_served`: the seconds since any proxy has served a user at the backend.
    Tier { last_served: Option<u64> },
}

/// The faults of backends that show without any client.
pub(super) fn symptoms(tier: &TierEvidence) -> Vec<Symptom<'_>> {
    let mut found = Vec::new();
    for views in views(tier).values() {
        let last_served = views.iter().filter_map(|view| view.last_served).min();
        let passing = views
            .iter()
            .filter(|view| view.backend.check == CheckResult::Passes)
            .count();
        let reach = if 2 * passing > views.len() {
            Reach::OneProxy
        } else {
            Reach::Tier { last_served }
        };
        found.extend(
            views
                .iter()
                .filter_map(|view| view.check_symptom(reach, tier.now)),
        );
    }
    found.extend(closed_tags(tier));
    found.extend(missing_backends(tier));
    found
}

fn views(tier: &TierEvidence) -> BTreeMap<BackendId, Vec<View<'_>>> {
    let mut views = BTreeMap::<_, Vec<_>>::new();
    for (proxy, evidence) in tier.members() {
        let mut ages = BTreeMap::<_, Vec<u64>>::new();
        for row in evidence
            .outcomes
            .iter()
            .filter(|row| row.outcome == UserOutcome::Served)
        {
            ages.entry(row.backend)
                .or_default()
                .extend(row.users.ages().map(|(_, age)| age));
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
                last_served: ages
                    .get(&Some(backend.id))
                    .and_then(|ages| ages.iter().min().copied()),
            });
        }
    }
    views
}

impl<'a> View<'a> {
    /// What a check means that has failed `since` then. Users who are served all the same count more than a check.
    fn answer(&self, since: u64, reach: Reach, now: u64) -> Answer {
        let (answer, last_served) = match reach {
            Reach::OneProxy => (Answer::Partly, self.last_served),
            Reach::Tier { last_served } => (Answer::No, last_served),
        };
        let is_refuted = last_served.is_some_and(|age| age < now.saturating_sub(since));
        let matters = self.accepts_clients && self.backend.usage == BackendUse::InUse;
        if matters && !is_refuted {
            answer
        } else {
            Answer::AtRisk
        }
    }

    fn check_symptom(&self, reach: Reach, now: u64) -> Option<Symptom<'a>> {
        let id = self.backend.id;
        let place = Place::Backend(id);
        let CheckResult::Fails {
            since,
            why,
            is_full,
        } = &self.backend.check
        else {
            return None;
        };
        let answer = self.answer(*since, reach, now);
        let symptom = if *is_full {
            Symptom {
                detail: "raise process_limit of Dovecot's login services".to_owned(),
                ..Symptom::new(
                    place,
                    answer.max(Answer::Partly),
                    Cause::BackendFull,
                    "new logins get no greeting from {}",
                    HEALTH,
                )
            }
        } else if reach == Reach::OneProxy {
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
            let template = match self.backend.usage {
                BackendUse::FailedOver => "health checks have taken {} out of service",
                BackendUse::InUse | BackendUse::Unused => "health checks fail at {}",
            };
            Symptom {
                detail: why.clone(),
                stranded: if answer == Answer::No {
                    self.backend.users
                } else {
                    0
                },
                ..Symptom::new(place, answer, Cause::ChecksFail, template, HEALTH)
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
    (!tags.is_empty()).then(|| Symptom {
        detail: first_few(&Vec::from_iter(named.map(|tag| format!("tag {tag}"))), ", "),
        ..Symptom::new(
            Place::Tier,
            answer,
            Cause::NoBackend,
            "no backend accepts new users",
            BACKENDS,
        )
    })
}

fn missing_backends(tier: &TierEvidence) -> Option<Symptom<'_>> {
    let missing = tier
        .members()
        .flat_map(|(_, evidence)| &evidence.watched.missing_backends);
    let missing = Vec::from_iter(BTreeSet::from_iter(missing));
    let command = format!("homing backend add {}", missing.first()?);
    let template = "the ring lacks a configured backend";
    Some(Symptom {
        detail: format!(
            "{}; add it, or take it out of the configuration file and reload",
            first_few(&missing, ", ")
        ),
        ..Symptom::new(
            Place::Tier,
            Answer::AtRisk,
            Cause::BackendMissing,
            template,
            &command,
        )
    })
}
