//! Whether everybody can log in, above the backends.

use std::collections::BTreeSet;

use crate::operator::connection::client::Client;
use crate::operator::display::output;
use crate::operator::failure::Failure;
use homing_wire::admin::topic::Topic;
use homing_wire::admin::{Command, LoginsRow};

/// What begins every line but the first.
const INDENT: &str = "  ";

/// Says at a terminal whether everybody can log in. Scripts find the titles of the table in the first line, as ever.
pub(crate) fn tell(client: &mut Client) -> Result<(), Failure> {
    let Some(room) = output::terminal() else {
        return Ok(());
    };
    output::print(&text(&ask(client)?, room))
}

/// Without a terminal: names what the table does not show, such as unreachable backends, bad certificates and a
/// full disk. A failure of this question must not fail a script.
pub(crate) fn warn_of_hidden_faults(client: &mut Client) {
    if output::terminal().is_some() {
        return;
    }
    for row in ask(client).unwrap_or_default() {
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

/// Lines of at most `room` columns, and an empty one behind them.
fn text(rows: &[LoginsRow], room: usize) -> String {
    let Some((answer, objections)) = rows.split_first() else {
        return String::new();
    };
    let fold = |line: &str| output::folded(&output::safe(line), INDENT.len(), Some(room)) + "\n";
    let mut text = fold(&format!("Can everybody log in? {}", answer.text));
    // The answer names the first one.
    for objection in objections.iter().skip(1) {
        text += INDENT;
        text += &fold(&objection.text);
    }
    let mut seen = BTreeSet::new();
    let looks = objections.iter().map(|it| it.look.as_str());
    let looks: Vec<&str> = looks
        // The table below is what `status` shows.
        .filter(|look| !["", "homing status"].contains(look) && seen.insert(*look))
        .collect();
    if !looks.is_empty() {
        text += INDENT;
        text += &fold(&format!("More: {}", looks.join(", ")));
    }
    text + "\n"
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
