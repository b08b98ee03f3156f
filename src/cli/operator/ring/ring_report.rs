//! `--ring`: a question to all proxies, and what is missing from their answers.

use crate::operator::connection::client::Client;
use crate::operator::display::output::safe;
use crate::operator::failure::{Failure, Outcome};
use homing_api::requests::TypedRequest;
use homing_api::ring_report::{NoAnswer, RingReport, Unanswered};

/// Asks, and names the gaps on standard error. A proxy without an answer makes the outcome a temporary failure.
pub(crate) fn ask(
    client: &mut Client,
    request: impl TypedRequest<Reply = RingReport>,
    outcome: &mut Outcome,
) -> Result<RingReport, Failure> {
    let report = client.call(request)??;
    name_gaps(&report, outcome);
    Ok(report)
}

/// Names the proxies whose answers are truncated or missing, on standard error.
pub(crate) fn name_gaps(report: &RingReport, outcome: &mut Outcome) {
    for proxy in &report.truncated {
        eprintln!(
            "the response of {} is truncated: narrow the question, or ask that proxy with --local",
            safe(proxy)
        );
    }
    name_unanswered(&report.unanswered, outcome);
}

/// Names the proxies without an answer on standard error. Each makes the outcome a temporary failure.
pub(crate) fn name_unanswered(unanswered: &[Unanswered], outcome: &mut Outcome) {
    for missing in unanswered {
        outcome.report(&no_answer(&missing.proxy, missing.reason));
    }
}

pub(crate) fn no_answer(proxy: &str, reason: NoAnswer) -> Failure {
    let why = match reason {
        // The ring also gives this reason for a proxy whose handshake is still pending.
        NoAnswer::Unsupported => {
            "it is Dovecot's director, or has not been reached yet; see `homing proxy list`"
        }
        NoAnswer::Timeout => {
            "it is down, stopped, unreachable, or not a current Homing; see `homing proxy list`"
        }
        NoAnswer::Invalid => "what came is incomplete or invalid; try again",
    };
    Failure::temporary(format!("no response from {}: {why}", safe(proxy)))
}
