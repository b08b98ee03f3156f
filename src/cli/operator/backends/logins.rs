//! Whether everybody can log in, above the backends.

use std::collections::BTreeSet;

use crate::operator::connection::client::Client;
use crate::operator::connection::legacy::in_current_names;
use crate::operator::display::output;
use crate::operator::failure::Failure;
use crate::operator::tier::verdict::QUESTION;
use homing_api::verdict::{Answer, Verdict};
use homing_wire::admin::topic::Topic;
use homing_wire::admin::{Command, LoginsRow};

/// What begins every line but the first.
const INDENT: &str = "  ";

/// Says at a terminal whether everybody can log in. Scripts find the titles of the table in the first line, as ever.
pub(crate) fn tell(
    client: &mut Client,
    verdict: Option<&Verdict>,
    is_wide: bool,
) -> Result<(), Failure> {
    let Some(room) = output::terminal() else {
        return Ok(());
    };
    let rows = ask(client)?;
    let lines = match verdict {
        Some(verdict) => lines_of_tier(verdict, &rows, is_wide),
        None => lines_of_proxy(&rows),
    };
    output::print(&paragraph(&lines, room))
}

/// Without a terminal: names what the table does not show, such as unreachable backends, bad certificates and a
/// full disk. A failure of this question must not fail a script.
pub(crate) fn warn_of_hidden_faults(client: &mut Client, verdict: Option<&Verdict>) {
    if output::terminal().is_some() {
        return;
    }
    // The first row is the proxy's own answer, which may contradict the verdict.
    let own_answer = usize::from(verdict.is_some());
    for row in ask(client).unwrap_or_default().iter().skip(own_answer) {
        // The warning about spellings comes with the notes on the whole tier.
        if row.topic().is_some_and(|topic| topic != Topic::Spellings) {
            eprintln!("homing: {}", output::safe(&row.text));
        }
    }
}

pub(crate) fn ask(client: &mut Client) -> Result<Vec<LoginsRow>, Failure> {
    match client.features()?.knows_logins {
        true => client.rows::<LoginsRow>(&Command::Logins),
        false => Ok(Vec::new()),
    }
}

/// The verdict and its findings, then what only the proxy's own `rows` say.
fn lines_of_tier(verdict: &Verdict, rows: &[LoginsRow], is_wide: bool) -> Vec<String> {
    let mut lines = vec![format!("{QUESTION} {}", verdict.summary)];
    let in_summary = usize::from(verdict.answer != Answer::Yes);
    let further = verdict.findings.iter().skip(in_summary);
    lines.extend(further.map(|finding| format!("Also: {}", finding.line(verdict.at))));
    // The findings have the failed logins and the silent proxies in other words.
    let adds_news = |row: &&LoginsRow| !matches!(row.topic(), None | Some(Topic::Split));
    let shows_all = is_wide || verdict.answer == Answer::Yes;
    for row in rows
        .iter()
        .skip(1)
        .filter(|row| shows_all || adds_news(row))
    {
        let text = in_current_names(&row.text);
        if !lines.iter().any(|line| line.contains(&text)) {
            let more = command_of(row).map(|command| format!(". More: {command}"));
            lines.push(format!("At this proxy: {text}{}", more.unwrap_or_default()));
        }
    }
    lines
}

/// The answer of a proxy that gives no verdict on the tier.
fn lines_of_proxy(rows: &[LoginsRow]) -> Vec<String> {
    let Some((answer, objections)) = rows.split_first() else {
        return Vec::new();
    };
    let mut lines = vec![format!("{QUESTION} {}", in_current_names(&answer.text))];
    // The answer names the first one.
    lines.extend(
        objections
            .iter()
            .skip(1)
            .map(|row| in_current_names(&row.text)),
    );
    let mut seen = BTreeSet::new();
    let mut commands = Vec::from_iter(objections.iter().filter_map(command_of));
    commands.retain(|command| seen.insert(command.clone()));
    if !commands.is_empty() {
        lines.push(format!("More: {}", commands.join(", ")));
    }
    lines
}

/// The command that tells more about a row, unless that is the one which runs.
fn command_of(row: &LoginsRow) -> Option<String> {
    let tells_more = !["", "homing status"].contains(&row.look.as_str());
    tells_more.then(|| in_current_names(&row.look))
}

/// Folds `lines` to `room` columns, indents all but the first, and puts an empty line behind them.
fn paragraph(lines: &[String], room: usize) -> String {
    if lines.is_empty() {
        return String::new();
    }
    let fold = |line: &String| output::folded(&output::safe(line), INDENT.len(), Some(room)) + "\n";
    Vec::from_iter(lines.iter().map(fold)).join(INDENT) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(text: &str, look: &str) -> LoginsRow {
        LoginsRow {
            everybody: "partly".to_owned(),
            text: text.to_owned(),
            look: look.to_owned(),
        }
    }

    #[test]
    fn the_worst_reason_is_in_the_first_line_and_no_line_is_too_long() {
        let text = |rows: &[LoginsRow], room| paragraph(&lines_of_proxy(rows), room);
        let rows = [
            row("Partly: one two three four", ""),
            row("one two three four", "homing backend health"),
            row("five\u{1b} six", "homing backend health"),
        ];
        assert_eq!(
            text(&rows, 40),
            "Can everybody log in? Partly: one two\n  three four\n  five\u{fffd} six\n  More: homing backend health\n\n"
        );
        assert_eq!(text(&[row("Yes", "")], 40), "Can everybody log in? Yes\n\n");
        assert_eq!(text(&[], 40), "");
    }
}
