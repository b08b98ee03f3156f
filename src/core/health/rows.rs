//! What an operator is shown: one row for each check of each backend. The commands, the HTTP interface and
//! metrics show the same.

use super::rejections::Rejection;
use super::votes::Tally;
use super::{Decision, FailureKind, Health, Kind, Mark, MarkLine, Probe, State, Watch};
use crate::times::Took;
use crate::{Mono, Wall};
use homing_wire::health::RecoveryException;
use homing_wire::identity::BackendId;

/// A check of a backend, as this proxy sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The backend.
    pub backend: BackendId,
    /// The backend's tag; empty for none.
    pub tag: Vec<u8>,
    /// Name of the check.
    pub check: String,
    /// The name of the check's protocol; empty without a check.
    pub protocol: &'static str,
    /// What the check says here.
    pub state: State,
    /// Since when the check has had this state.
    pub since: Wall,
    /// The moment of `since`, for durations. `None`: the row has no check.
    pub changed: Option<Mono>,
    /// Why the last probe failed.
    pub error: Option<String>,
    /// The check is not made, since one of its files cannot be read. `error` says which.
    pub is_unusable: bool,
    /// How long probes take; `None`: there was none.
    pub took: Option<Took>,
    /// When the last probe began that has a result.
    pub probed: Option<Mono>,
    /// The last probe has failed, or too many of the last ones have.
    pub is_failing: bool,
    /// The last failure came after an accepted login.
    pub fails_after_login: bool,
    /// The last failure was a rejected password or certificate, which says nothing of users' logins.
    pub is_rejected: bool,
    /// Some backend of the tag passes this check now, so its password and certificate are valid.
    pub passes_somewhere: bool,
    /// What all proxies say of the backend, by all of their checks, this one included.
    pub tally: Tally,
    /// The votes on the backend, without this proxy's.
    pub others: Tally,
    /// How many must agree.
    pub quorum: u32,
    /// What was decided about the backend.
    pub decision: Decision,
    /// Why health does not restore the service at the backend.
    pub exception: Option<RecoveryException>,
    /// Who has set the backend's state.
    pub mark: Mark,
    /// The backend's weight in the ring.
    pub weight: u32,
    /// The backend is out of service.
    pub down: bool,
}

impl Health {
    /// Whether health has taken a backend down, is bringing one back, or keeps its weight: it must be shown, and go on.
    pub fn has_taken_down(&self) -> bool {
        let marks = self.all_marks();
        let is_changed = |mark: Mark| mark.is_down_by_health() || mark.withdrawn_weight().is_some();
        marks.iter().any(|line| is_changed(line.mark))
    }

    /// All rows, by backend and in the order of the settings' checks. A backend that health has taken down, and that no
    /// check concerns any more, has one without a check.
    pub fn rows(&self, now: Mono) -> Vec<Row> {
        let Some(view) = &self.view else {
            return Vec::new();
        };
        let quorum = self.quorum(view);
        let row = |id: BackendId, check: &str, watch: Option<&Watch>| {
            let backend = view.backends.get(&id)?;
            Some(Row {
                backend: id,
                tag: backend.tag.clone(),
                check: check.to_owned(),
                protocol: "",
                state: watch.map_or(State::Unknown, |watch| watch.state),
                since: watch.map_or(backend.changed, |watch| watch.since),
                changed: watch.map(|watch| watch.changed),
                error: watch.and_then(|watch| watch.error.clone()),
                is_unusable: false,
                took: watch.and_then(|watch| watch.times.took()),
                probed: watch.and_then(|watch| watch.probed),
                is_failing: watch.is_some_and(|watch| watch.in_trouble().is_some()),
                fails_after_login: watch
                    .is_some_and(|watch| watch.last_failure == FailureKind::AfterLogin),
                is_rejected: watch.is_some_and(|watch| watch.last_failure == FailureKind::Rejected),
                passes_somewhere: false,
                tally: self.tally(id, now),
                others: self.votes.tally(id, now),
                quorum,
                decision: self.decisions.get(&id).cloned().unwrap_or_default(),
                exception: self.exception(id, backend, view),
                mark: self.known_mark(id),
                weight: backend.weight,
                down: backend.down,
            })
        };
        let passing_checks = self.passing_checks(view);
        let of_check = |(probe, watch): (&Probe, &Watch)| {
            let plan = &self.policy.checks[probe.check];
            let mut row = Row {
                protocol: plan.protocol,
                passes_somewhere: passing_checks.contains(*probe, view),
                ..row(probe.backend, &plan.name, Some(watch))?
            };
            if let Some(rejection) = self.rejections.get(*probe) {
                row.show_rejection(rejection, plan.rhythm.fall);
            }
            if let Some(error) = self.unusable.error(*probe) {
                row.is_unusable = true;
                row.error = Some(format!("not made: {error}"));
            }
            Some(row)
        };
        let is_unchecked = |line: &MarkLine| {
            line.mark.is_down_by_health() && self.watches_of(line.backend).next().is_none()
        };
        let marks = self.all_marks().into_iter().filter(is_unchecked);
        let mut rows: Vec<Row> = marks
            .filter_map(|line| row(line.backend, "", None))
            .collect();
        rows.extend(self.watches.iter().filter_map(of_check));
        rows.sort_by_key(|row| row.backend);
        rows
    }
}

impl State {
    /// The state's name in tables.
    pub fn word(self) -> &'static str {
        match self {
            State::Unknown => "unknown",
            State::Up => "up",
            State::Down => "down",
        }
    }
}

impl Row {
    /// Shows a rejection as a failure, although it is no vote.
    fn show_rejection(&mut self, rejection: &Rejection, fall: u32) {
        if self.is_failing && !self.is_rejected {
            return;
        }
        self.is_failing = true;
        self.is_rejected = true;
        self.fails_after_login = false;
        self.error = Some(rejection.why.clone());
        if rejection.count >= fall {
            self.state = State::Down;
            self.since = rejection.since;
            self.changed = Some(rejection.began);
        }
    }

    /// Who decides about the backend's state: `auto`, `health` (which has it down, or is bringing it back) or
    /// `hand`.
    pub fn set_by(&self) -> &'static str {
        match self.mark.kind {
            Kind::Held => "hand",
            Kind::Auto if self.down => "hand",
            Kind::Auto => "auto",
            Kind::Falling | Kind::Down | Kind::Rising(_) => "health",
        }
    }
}
