//! What a reader of a result should know beside its figures.

use super::SessionFigures;
use crate::outcome::Outcome;
use crate::plan::{Load, Plan};

pub(super) fn of(
    plan: &Plan,
    outcome: &Outcome,
    seconds: f64,
    target_read: bool,
    sessions: Option<&SessionFigures>,
) -> Vec<String> {
    let mut notes = Vec::new();
    let recorder = &outcome.tally.recorder;
    let unanswered = recorder.latency.len() - recorder.measured;
    if unanswered > 0 {
        notes.push(format!(
            "{unanswered} of {} {}s were not answered: they are in the latencies with the time that they waited",
            recorder.latency.len(),
            plan.unit()
        ));
    }
    let tags = plan.stub_auth.iter().flat_map(|stub| &stub.tags);
    let tags: Vec<_> = tags.collect();
    for closed in outcome.tally.closed_tags() {
        notes.push(format!(
            "no login of a user with tag {:?} succeeded: has the director a backend with it in service?",
            tags[closed]
        ));
    }
    if plan.relaxed {
        notes.push(
            "--relaxed: the generator slept between logins, and what it woke late is in the latencies ('sent late')"
                .to_owned(),
        );
    }
    if matches!(plan.load, Load::Closed) && recorder.silence >= STANDSTILL {
        notes.push(
            "the target stood still, and a closed loop asks nothing meanwhile: --rate shows what users would have \
             waited"
                .to_owned(),
        );
    }
    if outcome.process.is_some() && outcome.measured.is_some() && !target_read {
        notes.push(
            "a process of --pid was gone before the end: its CPU and memory are not known"
                .to_owned(),
        );
    }
    let errors = &outcome.tally.checker.errors;
    let retries = &outcome.tally.retries;
    let slowed = errors.refused + errors.timed_out + errors.temporary_failure + retries.total();
    // By Little's law.
    let in_progress = recorder.latency.mean() / 1e9 * recorder.latency.len() as f64 / seconds;
    if plan.has_sessions() && plan.sources.len() < 2 && (slowed > 0 || in_progress >= CROWDED) {
        notes.push(
            "all sessions came from one address, so this may measure a limit for one address: Homing lets it have 50 \
             logins in progress, and Dovecot delays it after failures (auth_penalty) and limits its sessions of one \
             user (mail_max_userip_connections); --source gives more"
                .to_owned(),
        );
    }
    notes.extend(sessions.into_iter().flat_map(|it| of_sessions(plan, it)));
    notes
}

fn of_sessions(plan: &Plan, sessions: &SessionFigures) -> Vec<String> {
    let mut notes = Vec::new();
    if plan.session.tls_resume && sessions.handshakes.resumed < sessions.handshakes.full {
        notes.push(
            "most handshakes were not resumed: the run was too short, the target issues no tickets, or its processes \
             have different ticket keys"
                .to_owned(),
        );
    }
    if plan.session.watch.is_some() && !plan.session.is_busy() {
        notes.push("idle sessions show no pause: --chatty measures it".to_owned());
    }
    notes
}

/// From this many nanoseconds on without an answer a target stood still.
const STANDSTILL: u64 = 1_000_000_000;
/// From this many logins in progress on average, a limit for one address may have set the pace.
const CROWDED: f64 = 40.0;
