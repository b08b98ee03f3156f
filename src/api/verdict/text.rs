//! The verdict in words.

use std::collections::BTreeSet;

use super::document::{Answer, Culprit, CulpritKind, Finding, UnknownProxy};
use super::symptom::Symptom;
use crate::ring_report::NoAnswer;
use homing_wire::words::{counted, first_few, rough_duration};

impl Finding {
    /// The finding in one line: its text, users, duration and next command. `now`: seconds since 1970.
    pub fn line(&self, now: u64) -> String {
        self.line_with("", now)
    }

    /// The `notes` stand before the command, so that the end of the line can be pasted.
    fn line_with(&self, notes: &str, now: u64) -> String {
        let users = (self.affected_users > 0).then(|| counted(self.affected_users, "user"));
        let duration = self
            .since
            .map(|since| rough_duration(now.saturating_sub(since)));
        let extent = match (users, duration) {
            (Some(users), Some(duration)) => format!("; {users} affected, for {duration}"),
            (Some(users), None) => format!("; {users} affected"),
            (None, Some(duration)) => format!("; for {duration}"),
            (None, None) => String::new(),
        };
        format!("{}{extent}{notes}. Next: {}", self.text, self.next_command)
    }
}

/// The one line of a verdict.
pub(super) fn summary(
    answer: Answer,
    findings: &[Finding],
    unknown: &[UnknownProxy],
    now: u64,
) -> String {
    let paging = findings
        .iter()
        .skip(1)
        .filter(|finding| finding.answer >= Answer::Partly);
    let mut notes = match paging.count() {
        0 => String::new(),
        more => format!(" (and {})", counted(more, "more fault")),
    };
    let named = Vec::from_iter(
        unknown
            .iter()
            .map(|UnknownProxy { proxy, reason }| match reason {
                NoAnswer::Unsupported => format!("{proxy} is Dovecot"),
                NoAnswer::Timeout => format!("{proxy} is silent"),
                NoAnswer::Invalid => format!("{proxy} is unreadable"),
            }),
    );
    if !named.is_empty() {
        notes += &format!(" (unknown: proxy {})", first_few(&named, ", "));
    }
    match findings.first().filter(|_| answer != Answer::Yes) {
        Some(first) => format!("{}: {}", answer.phrase(), first.line_with(&notes, now)),
        None => format!("{}{notes}", answer.phrase()),
    }
}

/// The text of a finding. A detail may quote a backend or a certificate, so control characters are replaced.
pub(super) fn sentence(heading: &str, culprits: &[Culprit], symptoms: &[&Symptom<'_>]) -> String {
    let noun = match (culprits.first().map(|culprit| culprit.kind), culprits.len()) {
        (Some(CulpritKind::Backend), 1) => "backend",
        (Some(CulpritKind::Backend), _) => "backends",
        (_, 1) => "proxy",
        _ => "proxies",
    };
    let names = Vec::from_iter(culprits.iter().map(|culprit| &culprit.name));
    let mut text = heading.replace("{}", &format!("{noun} {}", first_few(&names, ", ")));
    let protocols = BTreeSet::from_iter(symptoms.iter().filter_map(|symptom| symptom.protocol));
    if !protocols.is_empty() {
        text += &format!(" ({})", Vec::from_iter(protocols).join(", "));
    }
    if let Some(symptom) = symptoms.iter().find(|symptom| !symptom.detail.is_empty()) {
        text += &format!(": {}", symptom.detail);
    }
    text.replace(char::is_control, " ")
}
