//! Gets the verdict of the tier. All callers and the cache share one query, so the ring gets at most one a second.

use std::sync::Arc;
use std::time::Duration;

use super::AdminIo;
use super::ring_queries::Purpose;
use homing_api::Response;
use homing_api::answer_encoding::AnswerEncoding;
use homing_api::outcome::EvidenceQuery;
use homing_api::requests::ApiError;
use homing_api::ring_report::{Answers, NoAnswer};
use homing_api::verdict::{TierEvidence, Verdict, judge};
use homing_core::Mono;
use homing_os::clock;

/// A verdict of this age answers a request.
const REUSE: Duration = Duration::from_secs(1);
/// A verdict of this age is the previous one to the next: a fault that both have has lasted in between.
pub(super) const CONTINUITY: Duration = Duration::from_secs(20);

impl AdminIo {
    /// Responds to the caller `id` with the verdict, at once or when the proxies have answered.
    pub(super) fn show_verdict(&mut self, id: u32) {
        if let Some(verdict) = self.setup.daemon.verdict.younger_than(REUSE, clock::mono()) {
            return self.respond(id, response(Some(&verdict)));
        }
        let ticket = self.ticket(id);
        self.ask_for_evidence();
        self.verdict_callers.get_or_insert_default().push(ticket);
    }

    /// When the cache needs a new verdict. `None`: nobody reads it, or the ring is being asked.
    pub(super) fn next_verdict_refresh(&self) -> Option<Mono> {
        let next = self.setup.daemon.verdict.next_refresh();
        next.filter(|_| self.verdict_callers.is_none())
    }

    /// Asks the ring if the cache needs a new verdict.
    pub(super) fn refresh_verdict(&mut self) {
        if self
            .next_verdict_refresh()
            .is_some_and(|next| next <= self.now)
        {
            self.ask_for_evidence();
        }
    }

    fn ask_for_evidence(&mut self) {
        if self.verdict_callers.is_none() {
            self.verdict_callers = Some(Vec::new());
            let encoding = AnswerEncoding::Zlib;
            let question = serde_json::json!(EvidenceQuery::Evidence { encoding }).to_string();
            self.send_query(Purpose::Verdict, question.into_bytes());
        }
    }

    /// Judges the `answers`, and responds to all callers. `None`: the ring has not sent the query.
    pub(super) fn finish_verdict(&mut self, answers: Option<Answers>) {
        let daemon = &self.setup.daemon;
        let unreachable = daemon.unreachable_proxies();
        let previous = daemon.verdict.younger_than(CONTINUITY, self.now);
        let tier = answers.map(|answers| TierEvidence {
            objections: daemon.verdict.objections(),
            ..answers.into_evidence(&unreachable, clock::real())
        });
        let verdict = tier
            .and_then(|tier| judge(&tier, previous.as_deref()))
            .map(Arc::new);
        daemon.verdict.store(verdict.clone(), self.now);
        let callers = self.verdict_callers.take().unwrap_or_default();
        if !callers.is_empty() && verdict.as_deref().is_some_and(needs_continuity) {
            daemon.verdict.keep_current(self.now);
        }
        for ticket in callers {
            self.complete(ticket, response(verdict.as_deref()));
        }
    }
}

/// Whether the next verdict depends on this one. A monitor that asks once a minute would otherwise see a fault flap,
/// and never learn that a proxy leaves all queries unanswered.
fn needs_continuity(verdict: &Verdict) -> bool {
    let mut unknown = verdict.unknown_proxies.iter();
    verdict.affected_users > 0
        || !verdict.pauses.is_empty()
        || unknown.any(|proxy| proxy.reason != NoAnswer::Unsupported)
}

fn response(verdict: Option<&Verdict>) -> Response {
    let missing = || {
        ApiError::TryAgain(
            "there is no verdict, since no proxy has responded: try again".to_owned(),
        )
    };
    Response::Api(
        verdict
            .map(|verdict| serde_json::json!(verdict))
            .ok_or_else(missing),
    )
}
