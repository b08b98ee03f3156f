//! The text of a suspension's record: its reason, and who has given it.

use crate::records::Record;

const SEPARATOR: &str = "; by ";

/// The ring truncates a long text, so the reason comes first.
pub fn record_text(why: &str, operator: &str) -> String {
    format!("{why}{SEPARATOR}{}", operator.replace(SEPARATOR, " "))
}

/// The parts of [`record_text`].
pub fn reason_and_operator(record: &Record) -> (&str, &str) {
    split_text(&record.text)
}

pub(crate) fn split_text(text: &str) -> (&str, &str) {
    text.rsplit_once(SEPARATOR).unwrap_or((text, ""))
}
