//! Joins the symptoms of all rules into one verdict.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::document::{Answer, Cause, Condition, Culprit, CulpritKind, Finding, Verdict};
use super::evidence::TierEvidence;
use super::outcomes::{FAILING_PER_SERVED, is_delivery, users_with};
use super::symptom::{Place, Symptom};
use super::{
    aliases, backends, certificates, clocks, lost_users, notes, outcomes, proxies, recovery, text,
    tls_checks, unchecked, waits,
};
use homing_wire::outcomes::{HOLD, UserOutcome, UserSample};

/// Most findings in a verdict, beside its notes. The conditions of backends and proxies are always complete.
const MAX_FINDINGS: usize = 32;

/// Judges the tier. `None`: no proxy has answered.
///
/// `previous` is the verdict of a moment ago. A fault of that verdict keeps its time, and has a lower threshold.
pub fn judge(tier: &TierEvidence, previous: Option<&Verdict>) -> Option<Verdict> {
    if tier.proxies.is_empty() {
        return None;
    }
    let pauses = outcomes::pauses(tier, previous);
    let mut symptoms = outcomes::symptoms(tier, &pauses, previous);
    let rejections = lost_users::rejections(tier);
    symptoms.extend(lost_users::symptoms(&rejections, tier));
    symptoms.extend(backends::symptoms(tier, &rejections));
    symptoms.extend(tls_checks::symptoms(tier));
    symptoms.extend(proxies::symptoms(tier));
    if let Some(previous) = previous {
        symptoms.extend(proxies::unresponsive(tier, &previous.unknown_proxies));
    }
    symptoms.extend(certificates::symptoms(tier));
    symptoms.extend(unchecked::symptoms(tier));
    symptoms.extend(recovery::symptoms(tier));
    symptoms.extend(aliases::symptoms(tier));
    symptoms.extend(clocks::symptoms(tier));
    waits::blame(&mut symptoms, tier);
    let worst = if is_total_outage(&symptoms, tier) {
        Answer::No
    } else {
        Answer::Partly
    };
    let mut findings = findings(&symptoms, worst);
    for finding in &mut findings {
        let earlier =
            previous.and_then(|verdict| verdict.finding(finding.cause, finding.culprits.first()));
        finding.since = finding
            .since
            .into_iter()
            .chain(earlier.and_then(|earlier| earlier.since))
            .chain(previous.and_then(|verdict| start_at_backends(finding, verdict)))
            .min();
    }
    findings.extend(notes::notes(&tier.objections, &findings));
    let answer = findings
        .first()
        .map_or(Answer::Yes, |finding| finding.answer);
    let decisive = findings
        .iter()
        .filter(|finding| finding.answer == answer && answer != Answer::Yes);
    let unknown_proxies = Vec::from_iter(tier.unknown.iter().map(|(unknown, _)| unknown.clone()));
    Some(Verdict {
        answer,
        summary: text::summary(answer, &findings, &unknown_proxies, tier.now),
        affected_users: affected_users(&Vec::from_iter(&symptoms)),
        since: decisive.filter_map(|finding| finding.since).min(),
        at: tier.now,
        backends: conditions(&symptoms, CulpritKind::Backend, worst),
        proxies: conditions(&symptoms, CulpritKind::Proxy, worst),
        findings,
        unknown_proxies,
        pauses,
    })
}

/// When the `previous` verdict had the same fault of a backend begin. Checks recover one by one, and those that still
/// fail may have begun later.
fn start_at_backends(finding: &Finding, previous: &Verdict) -> Option<u64> {
    let same = previous.findings.iter().filter(|earlier| {
        earlier.cause == finding.cause
            && earlier.culprits.iter().any(|culprit| {
                culprit.kind == CulpritKind::Backend && finding.culprits.contains(culprit)
            })
    });
    same.filter_map(|earlier| earlier.since).min()
}

/// Whether logins have stopped at all backends or at all proxies, and nearly nobody gets in.
///
/// Some places may have no clients just now. So most of them suffice, if users are seen to fail.
fn is_total_outage(symptoms: &[Symptom<'_>], tier: &TierEvidence) -> bool {
    let fatal = Vec::from_iter(
        symptoms
            .iter()
            .filter(|symptom| symptom.answer == Answer::No),
    );
    let places = BTreeSet::from_iter(fatal.iter().map(|symptom| symptom.place));
    if tier.accepting() == 0 || places.contains(&Place::Tier) {
        return true;
    }
    let failing = UserSample::union(fatal.iter().map(|symptom| &symptom.failing)).count();
    let are_all = |stopped: usize, all: usize| {
        stopped > 0 && (stopped >= all || failing > 0 && 2 * stopped > all)
    };
    let backends = places
        .iter()
        .filter(|place| matches!(place, Place::Backend(_)))
        .count();
    let proxies = tier.proxies.iter();
    let proxies = proxies.filter(|(name, evidence)| {
        evidence.accepts_clients() && places.contains(&Place::Proxy(name))
    });
    let stops_backends = are_all(backends, tier.backends(true).len());
    let stops_proxies = are_all(proxies.count(), tier.accepting());

    let voiding = fatal.iter().filter(|symptom| symptom.voids_logins);
    let without_mail = BTreeSet::from_iter(voiding.map(|symptom| symptom.place));
    let logins = tier.outcomes().filter(|(_, row)| match row.backend {
        _ if is_delivery(&row.protocol) => false,
        Some(backend) => !without_mail.contains(&Place::Backend(backend)),
        // A lookup for Dovecot's processes succeeds even if its backend is dead.
        None => !stops_backends,
    });
    let served = users_with(UserOutcome::Served, logins);
    let began = fatal.iter().filter_map(|symptom| symptom.since).max();
    let duration = began.map_or(HOLD, |began| tier.now.saturating_sub(began));
    let still_served = served.within(duration.min(served.period())).count();
    (stops_backends || stops_proxies) && still_served * FAILING_PER_SERVED <= failing
}

/// One finding for the symptoms that read alike, the worst first. None is worse than `worst`.
///
/// Codes are not compared, so that a warning of 1.4.0 joins the same one of this release.
fn findings(symptoms: &[Symptom<'_>], worst: Answer) -> Vec<Finding> {
    let mut alike = BTreeMap::<_, Vec<_>>::new();
    for symptom in symptoms {
        let kind = symptom.place.culprit().map(|culprit| culprit.kind);
        // In these the detail names the fault. Elsewhere it is an example.
        let is_specific = matches!(
            symptom.cause,
            Cause::ProxyWarning
                | Cause::PromotePending
                | Cause::CertificateInvalid
                | Cause::CertificateExpires
        );
        let is_unproven = symptom.answer == Answer::AtRisk && !symptom.failing.is_empty();
        let subject = if symptom.cause == Cause::ManualOverride {
            // Each is named, with the command that ends it.
            Some(&symptom.next_command)
        } else {
            (is_specific || is_unproven).then_some(&symptom.detail)
        };
        alike
            .entry((symptom.cause, kind, symptom.heading, subject))
            .or_default()
            .push(symptom);
    }
    let mut findings = Vec::from_iter(
        alike
            .values()
            .filter_map(|symptoms| finding(symptoms, worst)),
    );
    findings.sort_by_key(|finding| Reverse(finding.answer));
    findings.truncate(MAX_FINDINGS);
    findings
}

fn finding(symptoms: &[&Symptom<'_>], worst: Answer) -> Option<Finding> {
    let leading = leading(symptoms)?;
    let places = BTreeSet::from_iter(symptoms.iter().map(|symptom| symptom.place));
    let culprits = Vec::from_iter(places.into_iter().filter_map(Place::culprit));
    Some(Finding {
        answer: leading.answer.min(worst),
        cause: leading.cause,
        code: leading.code.to_owned(),
        affected_users: affected_users(symptoms),
        since: symptoms.iter().filter_map(|symptom| symptom.since).min(),
        text: text::sentence(leading.heading, &culprits, symptoms),
        next_command: leading.next_command.clone(),
        culprits,
    })
}

/// The worst symptom, and of equally bad ones the cause before its effects.
fn leading<'a>(symptoms: &[&'a Symptom<'a>]) -> Option<&'a Symptom<'a>> {
    symptoms
        .iter()
        .copied()
        .min_by_key(|symptom| (Reverse(symptom.answer), symptom.cause))
}

/// The users who were seen to fail, or those who live at dead backends if they are more.
fn affected_users(symptoms: &[&Symptom<'_>]) -> u64 {
    let failing = UserSample::union(symptoms.iter().map(|symptom| &symptom.failing));
    let stranding = symptoms.iter().filter(|symptom| symptom.stranded > 0);
    let stranded = BTreeMap::from_iter(stranding.map(|symptom| (symptom.place, symptom.stranded)));
    stranded
        .into_values()
        .fold(0, u64::saturating_add)
        .max(failing.count())
}

/// The causes rank as in the findings, where none is worse than `worst`. So a row and the first line name the same one.
fn conditions(symptoms: &[Symptom<'_>], kind: CulpritKind, worst: Answer) -> Vec<Condition> {
    let mut by_place = BTreeMap::<_, Vec<_>>::new();
    for symptom in symptoms
        .iter()
        .filter(|symptom| symptom.answer != Answer::Yes)
    {
        by_place.entry(symptom.place).or_default().push(symptom);
    }
    let conditions = by_place.values().filter_map(|symptoms| {
        let leading = leading(symptoms)?;
        let named = symptoms
            .iter()
            .min_by_key(|symptom| (Reverse(symptom.answer.min(worst)), symptom.cause))?;
        let culprit = leading
            .place
            .culprit()
            .filter(|culprit| culprit.kind == kind)?;
        Some(Condition {
            name: culprit.name,
            answer: leading.answer,
            cause: named.cause,
            code: named.code.to_owned(),
            label: named.cause.label().to_owned(),
            affected_users: affected_users(symptoms),
        })
    });
    conditions.collect()
}

impl Verdict {
    /// The finding with this cause and culprit, if users suffer from it.
    pub(super) fn finding(&self, cause: Cause, culprit: Option<&Culprit>) -> Option<&Finding> {
        self.findings.iter().find(|finding| {
            finding.cause == cause
                && finding.affected_users > 0
                && culprit.is_some_and(|culprit| finding.culprits.contains(culprit))
        })
    }
}
