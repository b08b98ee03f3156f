//! The rules for the proxies and their ring.

use super::document::{Answer, Cause, UnknownProxy};
use super::evidence::{ProxyEvidence, Standing, TierEvidence};
use super::symptom::{PROXIES, Place, Symptom};
use crate::ring_report::NoAnswer;
use homing_wire::outcomes::Fault;

/// The largest ring in which each proxy is a neighbour of all others.
const ALL_NEIGHBOURS: usize = 3;
/// For this many seconds more proxies may wait for other placement rules than serve, as while a change is rolled out.
const ROLLOUT_TIME: u64 = 60;

/// The faults of proxies that show without any client.
pub(super) fn symptoms(tier: &TierEvidence) -> Vec<Symptom<'_>> {
    let mut found = Vec::from_iter(redundancy(tier));
    found.extend(stale_voters(tier));
    for (name, evidence) in &tier.proxies {
        found.extend(standing(Place::Proxy(name), evidence, tier));
        found.extend(own_faults(Place::Proxy(name), evidence, tier));
    }
    found.extend(tier.silent().map(|(proxy, since)| Symptom {
        since: Some(since),
        ..Symptom::new(
            Place::Proxy(proxy),
            Answer::AtRisk,
            Cause::ProxySilent,
            "nothing is heard from {}",
            PROXIES,
        )
    }));
    found
}

/// The proxies that the ring hears, and that have left two queries in a row without an answer.
///
/// A query does not cross Dovecot's director, and only its neighbours recognize it. Beside one, a missing answer says
/// nothing unless the ring is so small that all proxies are neighbours.
pub(super) fn unresponsive<'a>(
    tier: &'a TierEvidence,
    previous: &[UnknownProxy],
) -> Vec<Symptom<'a>> {
    if tier.has_deaf_neighbour && tier.proxies.len() + tier.unknown.len() > ALL_NEIGHBOURS {
        return Vec::new();
    }
    let template = "queries get no answer from {}";
    let stuck = tier.unknown.iter().filter(|(unknown, unheard_since)| {
        unknown.reason != NoAnswer::Unsupported
            && unheard_since.is_none()
            && previous.contains(unknown)
    });
    stuck
        .map(|(unknown, _)| {
            Symptom::new(
                Place::Proxy(&unknown.proxy),
                Answer::AtRisk,
                Cause::ProxySilent,
                template,
                PROXIES,
            )
        })
        .collect()
}

/// A proxy that does not serve is a risk while another one does: a load balancer sends the clients there.
fn standing<'a>(
    place: Place<'a>,
    evidence: &ProxyEvidence,
    tier: &TierEvidence,
) -> Option<Symptom<'a>> {
    let is_last = tier.accepting() == 0;
    let answer = if is_last { Answer::No } else { Answer::AtRisk };
    match evidence.standing {
        Standing::Fenced => Some(Symptom {
            detail: match is_last && tier.silent().next().is_some() {
                true => "the silent proxies are dead, or serve beyond a partition: ask one of them"
                    .to_owned(),
                false => String::new(),
            },
            since: None,
            ..Symptom::of_fault(place, answer, Fault::Fenced, tier.now)
        }),
        Standing::Starting if !is_last => None,
        Standing::Starting | Standing::Outside => {
            let template = "the ring is not complete at {}";
            Some(Symptom::new(
                place,
                answer,
                Cause::RingStalled,
                template,
                PROXIES,
            ))
        }
        Standing::Draining if is_last && evidence.awaits_rules => {
            let template = "no proxy accepts clients, and other placement rules hold back {}";
            Some(Symptom::new(
                place,
                answer,
                Cause::NoProxy,
                template,
                "homing config show",
            ))
        }
        Standing::Draining if is_last => {
            let template = "no proxy accepts clients after the drain of {}";
            Some(Symptom::new(
                place,
                answer,
                Cause::NoProxy,
                template,
                "homing proxy resume",
            ))
        }
        Standing::Serving if is_last => {
            let template = "only a witness is in service: {}";
            Some(Symptom::new(
                place,
                answer,
                Cause::NoProxy,
                template,
                PROXIES,
            ))
        }
        Standing::Serving | Standing::Draining => None,
    }
}

/// Whether more proxies have long waited for other placement rules than serve. The few then have the load of all.
fn is_minority_serving(tier: &TierEvidence) -> bool {
    let waits = tier.proxies.iter();
    let waits = waits.filter_map(|(_, evidence)| evidence.awaits_rules_for);
    waits.filter(|&seconds| seconds > ROLLOUT_TIME).count() > tier.accepting()
}

fn own_faults<'a>(
    place: Place<'a>,
    evidence: &'a ProxyEvidence,
    tier: &TierEvidence,
) -> impl Iterator<Item = Symptom<'a>> + use<'a> {
    let now = tier.now;
    let is_missed = evidence.awaits_rules && is_minority_serving(tier);
    let worst = if evidence.accepts_clients() {
        Answer::No
    } else if is_missed {
        Answer::Partly
    } else {
        Answer::AtRisk
    };
    let rejections = evidence.rejections.iter().map(move |&(fault, duration)| {
        let answer = if fault == Fault::Auth {
            Answer::No
        } else {
            Answer::Partly
        };
        Symptom::of_fault(
            place,
            answer.min(worst),
            fault,
            now.saturating_sub(duration),
        )
    });
    let warnings = evidence.warnings.iter().map(move |warning| Symptom {
        detail: warning.text.clone(),
        ..Symptom::new(
            place,
            warning.answer.min(worst),
            warning.cause.unwrap_or(Cause::ProxyWarning),
            if is_missed && warning.answer == Answer::No {
                "more proxies wait than serve: {}"
            } else {
                "{}"
            },
            &warning.next_command,
        )
    });
    rejections.chain(warnings)
}

/// Voters that no answering proxy has in its configuration. A single old file says nothing.
fn stale_voters(tier: &TierEvidence) -> Option<Symptom<'_>> {
    let mut advice = tier
        .proxies
        .iter()
        .map(|(_, evidence)| evidence.watched.stale_voters.as_ref());
    let steps = advice.next()??;
    let template = "voters are silent, but still count";
    advice.all(|other| other == Some(steps)).then(|| Symptom {
        detail: steps.clone(),
        ..Symptom::new(
            Place::Tier,
            Answer::AtRisk,
            Cause::StaleVoters,
            template,
            PROXIES,
        )
    })
}

/// Whether the loss of one more proxy would stop the tier. A site with one proxy for its clients has chosen that.
fn redundancy(tier: &TierEvidence) -> Option<Symptom<'_>> {
    let all = tier.proxies.len() + tier.unknown.len();
    let witnesses = tier
        .proxies
        .iter()
        .filter(|(_, evidence)| evidence.is_witness)
        .count();
    let starting = tier
        .proxies
        .iter()
        .filter(|(_, evidence)| evidence.standing == Standing::Starting)
        .count();
    let voters = tier.members().count() + starting + tier.unknown.len() - tier.silent().count();
    let has_fencing = tier
        .proxies
        .iter()
        .any(|(_, evidence)| evidence.has_fencing);
    let detail = match tier.accepting() {
        0 => return None,
        1 if all - witnesses > 1 && starting == 0 => "only one accepts clients".to_owned(),
        _ if has_fencing && all > 1 && 2 * (voters - 1) <= all => {
            format!("{voters} of {all} are in the ring, and fencing needs a majority")
        }
        _ => return None,
    };
    let template = "the loss of one more proxy would stop the tier";
    Some(Symptom {
        detail,
        ..Symptom::new(
            Place::Tier,
            Answer::AtRisk,
            Cause::NoRedundancy,
            template,
            PROXIES,
        )
    })
}
