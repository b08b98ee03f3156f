//! What a suspension's record means for logins and deliveries.

use crate::Wall;
use crate::records::Record;
use homing_wire::record_text::{CHANGE_OF_HOME, is_migration, is_own_reason, split_operator};

/// A migration that has kept its user suspended for this many seconds was probably killed.
const ABANDONED_AFTER: u64 = 300;

/// Why a user is suspended, and by whom.
pub fn reason_and_operator(record: &Record) -> (&str, &str) {
    split_operator(&record.text)
}

/// Whether an operator has made a suspension. It then closes the account: also the logins with this name that open
/// another mailbox, or none. Homing's own suspensions only keep the files of one mailbox unchanged.
pub fn closes_account(record: &Record) -> bool {
    !is_own_reason(reason_and_operator(record).0)
}

/// Whether a suspension is expected to end within seconds, so that logins and deliveries wait for that.
pub fn is_brief(record: &Record, now: Wall) -> bool {
    let reason = reason_and_operator(record).0;
    (is_migration(reason) || reason == CHANGE_OF_HOME)
        && now.0.saturating_sub(record.since.0) < ABANDONED_AFTER
}
