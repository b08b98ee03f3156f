//! The text of a suspension's record: its reason, and who has given it.

use crate::Wall;
use crate::records::Record;

const SEPARATOR: &str = "; by ";
/// A migration that has kept its user suspended for this many seconds was probably killed.
const ABANDONED_AFTER: u64 = 300;

/// Begins the reason of a suspension for the last copy of a migration.
pub const MIGRATION: &str = "migration from ";
/// The reason of a suspension while an operator sets a home record.
pub const CHANGE_OF_HOME: &str = "change of home";

/// The ring truncates a long text, so the reason comes first.
pub fn record_text(why: &str, operator: &str) -> String {
    format!("{why}{SEPARATOR}{}", operator.replace(SEPARATOR, " "))
}

/// The parts of [`record_text`].
pub fn reason_and_operator(record: &Record) -> (&str, &str) {
    split_text(&record.text)
}

/// Whether a suspension is expected to end within seconds, so that logins and deliveries wait for that.
pub fn is_brief(record: &Record, now: Wall) -> bool {
    let reason = reason_and_operator(record).0;
    (reason.starts_with(MIGRATION) || reason == CHANGE_OF_HOME)
        && now.0.saturating_sub(record.since.0) < ABANDONED_AFTER
}

pub(crate) fn split_text(text: &str) -> (&str, &str) {
    text.rsplit_once(SEPARATOR).unwrap_or((text, ""))
}
