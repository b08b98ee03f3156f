//! Whether everybody can log in, above the backends.

use crate::operator::connection::client::Client;
use crate::operator::display::output;
use crate::operator::failure::Failure;
use crate::operator::tier::verdict::{self, QUESTION};
use homing_api::verdict::{Answer, Cause, Finding, Verdict};

/// What begins every line but the first.
const INDENT: &str = "  ";

/// Says at a terminal whether everybody can log in. Scripts find the titles of the table in the first line, as ever.
pub(crate) fn tell(verdict: Option<&Verdict>, is_wide: bool) -> Result<(), Failure> {
    let (Some(verdict), Some(room)) = (verdict, output::terminal()) else {
        return Ok(());
    };
    let shows_all = is_wide || verdict.answer == Answer::Yes;
    let mut lines = vec![format!("{QUESTION} {}", verdict.summary)];
    lines.extend(further_findings(verdict, shows_all).map(|finding| {
        let label = match finding.cause {
            Cause::Note | Cause::Transient => "At this proxy",
            _ => "Also",
        };
        format!("{label}: {}", finding.line(verdict.at))
    }));
    output::print(&paragraph(&lines, room))
}

/// Without a terminal: names on standard error what neither the table nor the verdict's line shows.
pub(crate) fn warn_of_hidden_faults(verdict: Option<&Verdict>) {
    let (Some(verdict), None) = (verdict, output::terminal()) else {
        return;
    };
    for finding in further_findings(verdict, false) {
        let line = match finding.cause {
            // Scripts match these lines.
            Cause::Note => finding.text.clone(),
            _ => finding.line(verdict.at),
        };
        eprintln!("homing: {}", output::safe(&line));
    }
}

/// Prints the findings with this code on standard error. Returns false if the verdict has none.
pub(super) fn warn_of_finding(client: &mut Client, code: &str) -> bool {
    let findings = verdict::ask(client).map_or_else(Vec::new, |verdict| verdict.findings);
    let mut found = findings.iter().filter(|it| it.code == code).peekable();
    let is_known = found.peek().is_some();
    found.for_each(|finding| eprintln!("homing: {}", output::safe(&finding.text)));
    is_known
}

/// All findings of the verdict, for a command that has a result of its own.
pub(crate) fn warnings(client: &mut Client) -> Vec<String> {
    let Some(verdict) = verdict::ask(client) else {
        return Vec::new();
    };
    let findings = verdict.findings.iter();
    findings.map(|finding| finding.line(verdict.at)).collect()
}

/// The findings that the summary does not name. Transient ones would bury a fault, or fill the mail of a cron job.
fn further_findings(verdict: &Verdict, with_transient: bool) -> impl Iterator<Item = &Finding> {
    let in_summary = usize::from(verdict.answer != Answer::Yes);
    let further = verdict.findings.iter().skip(in_summary);
    further.filter(move |finding| with_transient || finding.cause != Cause::Transient)
}

/// Folds `lines` to `room` columns, indents all but the first, and puts an empty line behind them.
fn paragraph(lines: &[String], room: usize) -> String {
    let fold = |line: &String| output::folded(&output::safe(line), INDENT.len(), Some(room)) + "\n";
    Vec::from_iter(lines.iter().map(fold)).join(INDENT) + "\n"
}

#[test]
fn no_line_is_too_long_or_has_a_control_character() {
    let lines = ["one two three four five six seven eight nine", "ten\u{1b}"].map(str::to_owned);
    assert_eq!(
        paragraph(&lines, 40),
        "one two three four five six seven\n  eight nine\n  ten\u{fffd}\n\n"
    );
}
