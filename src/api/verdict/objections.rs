//! Takes what a proxy finds wrong with its own state into the verdict, each objection by its kind.
//!
//! Faults go to all proxies as warnings. Notes change no answer, so they stay at their proxy and cost the ring nothing.

use super::document::{Answer, Cause, Finding};
use super::evidence::ProxyWarning;
use super::symptom::{BACKENDS, Symptom};
use homing_core::availability::{CanLogIn, Objection, ObjectionKind};

const EVENTS: &str = "homing events";

impl ProxyWarning {
    /// The warning for an objection that is a fault. Unless it stops every login, only outcomes can tell whether users
    /// suffer from it.
    pub fn of(objection: Objection) -> Option<ProxyWarning> {
        let cause = match objection.kind {
            ObjectionKind::Hazard => None,
            ObjectionKind::Promotion => Some(Cause::PromotePending),
            _ => return None,
        };
        Some(ProxyWarning {
            answer: match objection.everybody {
                CanLogIn::No => Answer::No,
                CanLogIn::Partly | CanLogIn::Yes => Answer::AtRisk,
            },
            cause,
            next_command: next_command(&objection),
            text: objection.text,
        })
    }
}

/// The notes for the `objections` of the proxy that judges, as far as the `findings` do not have them.
pub(super) fn notes(objections: &[Objection], findings: &[Finding]) -> Vec<Finding> {
    let hazards = objections
        .iter()
        .filter(|objection| objection.kind == ObjectionKind::Hazard);
    let warnings = findings
        .iter()
        .filter(|finding| finding.cause == Cause::ProxyWarning);
    // The evidence and the findings are limited, and dozens of tags can fail over at once.
    let lacks_hazards = hazards.count() > warnings.count();
    objections
        .iter()
        .filter_map(|objection| note(objection, findings, lacks_hazards))
        .collect()
}

fn note(objection: &Objection, findings: &[Finding], lacks_hazards: bool) -> Option<Finding> {
    let is_found = |cause| findings.iter().any(|finding| finding.cause == cause);
    let cause = match objection.kind {
        ObjectionKind::Hazard if lacks_hazards => Cause::Note,
        ObjectionKind::Hazard | ObjectionKind::Promotion | ObjectionKind::Spellings => return None,
        ObjectionKind::SilentProxies if is_found(Cause::ProxySilent) => return None,
        ObjectionKind::FullBackend if is_found(Cause::BackendFull) => return None,
        ObjectionKind::Note | ObjectionKind::SilentProxies | ObjectionKind::FullBackend => {
            Cause::Note
        }
        ObjectionKind::Transient => Cause::Transient,
    };
    Some(Finding {
        answer: Answer::Yes,
        cause,
        culprits: Vec::new(),
        affected_users: 0,
        since: None,
        text: objection.text.replace(char::is_control, " "),
        next_command: next_command(objection),
    })
}

/// To a login, the wait for a `promote_command` is a wait for the ring. This gives those users to the command's finding.
pub(super) fn blame_promotion(symptoms: &mut [Symptom<'_>]) {
    let Some(promotion) = symptoms
        .iter()
        .find(|symptom| symptom.cause == Cause::PromotePending)
        .cloned()
    else {
        return;
    };
    for symptom in symptoms {
        if symptom.cause == Cause::RingStalled && !symptom.failing.is_empty() {
            *symptom = Symptom {
                place: symptom.place,
                answer: symptom.answer,
                failing: std::mem::take(&mut symptom.failing),
                since: symptom.since,
                ..promotion.clone()
            };
        }
    }
}

fn next_command(objection: &Objection) -> String {
    let command = match (objection.kind, objection.look) {
        (ObjectionKind::Promotion, _) | (_, "") => EVENTS,
        // That is the command which prints the finding.
        (_, "homing status") => BACKENDS,
        (_, command) => command,
    };
    command.to_owned()
}
