//! Where the user of a step lives. A mirror deletes, so each one checks that the user does not live at its target.

use std::sync::mpsc;

use homing_core::suspension::reason_and_operator;
use homing_user_table::homes::suspension;
use homing_wire::copy::CopyStep;
use homing_wire::record_text::is_migration;

use super::CopyError;
use super::account::Account;
use super::backends::CopyBackend;

/// Fails unless the user lives at the source, and is suspended exactly for the last copy.
pub(super) fn check(source: Account<'_>, target: &CopyBackend) -> Result<(), CopyError> {
    let failed = |text: &str| Err(CopyError::Failed(text.to_owned()));
    let user_table = &source.caller.tier.user_table;
    let mailbox = source.mailbox.as_bytes();
    let snapshot = user_table.snapshot();
    let reason = suspension(mailbox, &snapshot).map(|record| reason_and_operator(record).0);
    match (source.request.step, reason) {
        (CopyStep::Last, Some(reason)) if is_migration(reason) => {}
        (CopyStep::Last, _) => return failed("the user is not suspended for a migration"),
        (_, Some(_)) => return failed("the user is suspended"),
        (_, None) => {}
    }
    let Some(map) = user_table
        .homes
        .map()
        .filter(|_| !snapshot.homes.awaits_records)
    else {
        return failed("this proxy has no user_map, or is still receiving the home records");
    };
    let home = user_table
        .homes
        .home(&*map, mailbox, &snapshot)
        .or_else(|| {
            let (sender, receiver) = mpsc::channel();
            map.ask(mailbox, Box::new(move |home| drop(sender.send(home))));
            receiver.recv().ok()
        });
    let is_at_source = home == Some(Ok(Some(source.backend.tag.clone())));
    match is_at_source && source.backend.tag != target.tag {
        true => Ok(()),
        false => failed("the user's home has changed, or is unknown"),
    }
}

/// When the user's mail was mirrored to the present home. `None`: the user has come there without a copy.
pub(super) fn last_migration(account: Account<'_>) -> Option<u64> {
    let user_table = &account.caller.tier.user_table;
    let map = user_table.homes.map()?;
    let snapshot = user_table.snapshot();
    let record = map.record(account.mailbox.as_bytes(), &snapshot)?;
    record.is_copied.then_some(record.since.0)
}
