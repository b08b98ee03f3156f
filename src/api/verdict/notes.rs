//! The notes of the proxy that judges: its objections that no proxy has sent as a warning.

use super::document::{Answer, Cause, Finding};
use homing_core::findings::{Listed, Statement};

/// The notes for the `objections`, as far as the `findings` do not have them.
pub(super) fn notes(objections: &[Statement], findings: &[Finding]) -> Vec<Finding> {
    let sent = objections
        .iter()
        .filter(|objection| objection.cause == Cause::ProxyWarning);
    let found = |cause| {
        findings
            .iter()
            .filter(|finding| finding.cause == cause)
            .count()
    };
    // The evidence and the findings are limited, and dozens of tags can fail over at once.
    let lacks_warnings = sent.count() > found(Cause::ProxyWarning);
    let note = |objection: &Statement| {
        let cause = match objection.cause {
            Cause::ProxyWarning if lacks_warnings => Cause::Note,
            cause if cause.is_note() => cause,
            _ => return None,
        };
        let is_listed = match objection.listed {
            Listed::Always => true,
            Listed::Unless(cause) => found(cause) == 0,
            Listed::Never => false,
        };
        is_listed.then(|| Finding {
            answer: Answer::Yes,
            cause,
            code: objection.code.to_owned(),
            culprits: Vec::new(),
            affected_users: 0,
            since: None,
            text: objection.text.replace(char::is_control, " "),
            next_command: objection.next_command.clone(),
        })
    };
    objections.iter().filter_map(note).collect()
}
