//! The verdict on the tier, as commands show it: above a table, in its cells, on standard error, and as a check.

use std::time::Duration;

use crate::operator::connect;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::{Code, Failure, Outcome};
use homing_api::verdict::{Answer, Condition, ShowVerdict, Verdict};

/// The question that the verdict answers.
pub(crate) const QUESTION: &str = "Can everybody log in?";
/// A verdict takes 3 s while a proxy is silent, and NRPE kills a plugin after 10 s.
const CHECK_LIMIT: Duration = Duration::from_secs(8);

/// `homing status --check`. A failure goes to standard output too, since monitoring systems read nothing else.
pub(crate) fn check(common: &AdminOptions) -> Outcome {
    let verdict =
        connect(common).and_then(|client| require(&mut client.with_reply_limit(CHECK_LIMIT)));
    report(verdict, common.json)
}

/// `homing status --check` with a command line that cannot be parsed.
pub(crate) fn reject_check(error: &clap::Error, is_json: bool) -> Outcome {
    let text = error.to_string();
    let cause = text.lines().next().unwrap_or_default();
    report(
        Err(Failure::usage(cause.trim_start_matches("error: "))),
        is_json,
    )
}

fn report(verdict: Result<Verdict, Failure>, is_json: bool) -> Outcome {
    let mut outcome = Outcome::default();
    match verdict.as_ref().map(|verdict| verdict.answer) {
        Ok(Answer::Yes) => {}
        Ok(Answer::AtRisk) => outcome.failed(Code::AtRisk),
        Ok(Answer::Partly | Answer::No) => outcome.failed(Code::Outage),
        Err(_) => outcome.failed(Code::NoVerdict),
    }
    let summary = match &verdict {
        Ok(verdict) => verdict.summary.clone(),
        Err(failure) => format!("Unknown: {}", failure.text),
    };
    let printed = match verdict {
        _ if !is_json => output::print(&plugin_line(&summary)),
        Ok(verdict) => output::json(&verdict),
        Err(_) => output::json(&serde_json::json!({ "answer": "unknown", "summary": summary })),
    };
    if let Err(failure) = printed {
        eprintln!("{failure}");
    }
    outcome
}

/// One line without a `|`, behind which Nagios expects performance data.
fn plugin_line(summary: &str) -> String {
    safe(&summary.replace('\n', " ").replace('|', "/")) + "\n"
}

fn require(client: &mut Client) -> Result<Verdict, Failure> {
    client.must_be_homing("gives a verdict", ": ask another proxy")?;
    Ok(client.call(ShowVerdict {})??)
}

/// The verdict, for a command that also works without one. `None`: the daemon is Dovecot's director, or has failed.
/// A failure is named on standard error, since silence there means yes.
pub(crate) fn ask(client: &mut Client) -> Option<Verdict> {
    if !client.features().ok()?.is_homing {
        return None;
    }
    require(client)
        .inspect_err(|failure| eprintln!("homing: {QUESTION} Unknown: {}", safe(&failure.text)))
        .ok()
}

/// Prints any answer but yes on standard error, so that standard output keeps the form that scripts read.
pub(crate) fn warn(verdict: Option<&Verdict>) {
    if let Some(verdict) = verdict.filter(|verdict| verdict.answer != Answer::Yes) {
        let line = safe(&format!("homing: {QUESTION} {}", verdict.summary));
        eprintln!("{}", output::folded(&line, 2, output::terminal()));
    }
}

/// The state of a backend or proxy in a table. People read its fault in place of `healthy`; scripts get `state`.
pub(crate) fn state_cell(state: &str, healthy: &str, condition: Option<&Condition>) -> String {
    match condition {
        Some(condition) if state == healthy && output::terminal().is_some() => {
            condition.label.clone()
        }
        _ => state.to_owned(),
    }
}

#[test]
fn a_plugin_prints_one_line_without_performance_data() {
    assert_eq!(plugin_line("a|b\nc\u{1b}"), "a/b c\u{fffd}\n");
}
