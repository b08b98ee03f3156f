//! The rules for the proxies and their ring.

use super::document::{Answer, UnknownProxy};
use super::evidence::{ProxyEvidence, Standing, TierEvidence};
use super::symptom::{Place, Symptom};
use crate::ring_report::NoAnswer;
use homing_core::findings;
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
        ..Symptom::new(Place::Proxy(proxy), findings::proxy_silent())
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
    let stuck = tier.unknown.iter().filter(|(unknown, unheard_since)| {
        unknown.reason != NoAnswer::Unsupported
            && unheard_since.is_none()
            && previous.contains(unknown)
    });
    stuck
        .map(|(unknown, _)| {
            Symptom::new(Place::Proxy(&unknown.proxy), findings::proxy_unresponsive())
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
    let statement = match evidence.standing {
        Standing::Fenced if is_last && tier.silent().next().is_some() => {
            findings::fenced_beside_silent()
        }
        Standing::Fenced => findings::proxy_fenced(),
        Standing::Starting if !is_last => return None,
        Standing::Starting | Standing::Outside => findings::ring_incomplete(),
        Standing::Serving | Standing::Draining if !is_last => return None,
        Standing::Draining if evidence.awaits_rules => findings::all_proxies_wait(),
        Standing::Draining => findings::all_proxies_drained(),
        Standing::Serving => findings::only_witness(),
    };
    Some(Symptom::new(place, statement.at_most(answer)))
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
    let warnings = evidence.warnings.iter().map(move |warning| {
        let mut symptom = if is_missed && warning.answer == Answer::No {
            Symptom::new(
                place,
                findings::most_proxies_wait(&warning.text, &warning.next_command),
            )
        } else {
            Symptom::of_warning(place, warning)
        };
        symptom.answer = warning.answer.min(worst);
        symptom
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
    advice
        .all(|other| other == Some(steps))
        .then(|| Symptom::new(Place::Tier, findings::stale_voters(steps)))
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
    // Beside Dovecot's director all proxies count as present.
    let needs_majority = !tier.has_deaf_neighbour
        && tier
            .proxies
            .iter()
            .any(|(_, evidence)| evidence.has_fencing && !evidence.may_be_half);
    let statement = match tier.accepting() {
        0 => return None,
        1 if all - witnesses > 1 && starting == 0 => findings::last_proxy(),
        _ if needs_majority && all > 1 && 2 * (voters - 1) <= all => {
            findings::bare_majority(voters, all)
        }
        _ => return None,
    };
    Some(Symptom::new(Place::Tier, statement))
}
