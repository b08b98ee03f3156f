//! The list of suspensions, and their changes.

use super::{Handlers, newest, page};
use homing_api::documents::lossy;
use homing_api::homes::{ChangeSuspension, ListSuspensions, MAX_WHY, Suspension, Suspensions};
use homing_api::outcome::Outcome;
use homing_api::requests::{ApiError, Completed, Handle, Handled};
use homing_core::records::{Record, RecordChange, RecordKind};
use homing_core::ring::Request;
use homing_core::snapshot::Snapshot;
use homing_core::suspension::reason_and_operator;
use homing_wire::record_text::{is_own_reason, operators_reason, typed_reason, with_operator};

impl Handle<ListSuspensions> for Handlers<'_> {
    fn handle(&self, request: ListSuspensions) -> Handled<Suspensions> {
        let snapshot = self.daemon.user_table.snapshot();
        let only = request.user.map(|user| self.setup.mailbox(&user));
        let wanted = || {
            let all = snapshot.records.all(RecordKind::Suspension);
            all.filter(|(mailbox, _)| only.as_ref().is_none_or(|user| user.as_bytes() == *mailbox))
        };
        let (cursor, limit) = (request.cursor.as_ref(), request.limit);
        let rest =
            wanted().filter(|(mailbox, _)| cursor.is_none_or(|last| last.as_bytes() < *mailbox));
        let (records, next) = if request.newest {
            (
                newest(rest, limit, |(_, record)| (record.since, record.stamp)),
                None,
            )
        } else {
            page(rest, limit, |(mailbox, _)| lossy(mailbox))
        };
        let rows = records
            .into_iter()
            .map(|(mailbox, record)| suspension_row(mailbox, record));
        Ok(Outcome::Reply(Suspensions {
            items: rows.collect(),
            total: wanted().count(),
            next,
        }))
    }
}

fn suspension_row(mailbox: &[u8], record: &Record) -> Suspension {
    let (why, by) = reason_and_operator(record);
    Suspension {
        user: lossy(mailbox),
        since: record.since.0,
        why: why.to_owned(),
        by: by.to_owned(),
    }
}

impl Handle<ChangeSuspension> for Handlers<'_> {
    fn handle(&self, change: ChangeSuspension) -> Handled<Completed> {
        check_form(&change)?;
        let snapshot = self.daemon.user_table.snapshot();
        let user = self.setup.mailbox(&change.user);
        let record = snapshot
            .records
            .get(RecordKind::Suspension, user.as_bytes());
        // Neither a resume nor a migration may take this mailbox for an open one.
        if record.is_none()
            && (change.why.is_none() || change.expected.is_some())
            && let former_names = self.daemon.user_table.homes.former_names()
            && let Some(renamed) = former_names.suspended(user.as_bytes())
        {
            let text = format!("{renamed}: run `{}`", renamed.command());
            return Err(ApiError::Refused(text));
        }
        let present = record.map_or("", |record| reason_and_operator(record).0);
        let differs = |expected: String| expected != present && stored(&expected) != present;
        if change.expected.is_some_and(differs) {
            let text = format!("somebody else has changed the suspension of {user}");
            return Err(ApiError::Refused(text));
        }
        if change.why.is_some() {
            self.check_support(&snapshot)?;
        } else if record.is_none() {
            return Err(ApiError::NotFound(format!("{user} is not suspended")));
        }
        Ok(Outcome::Change(Request::Record(RecordChange {
            kind: RecordKind::Suspension,
            key: user.into_bytes(),
            text: change
                .why
                .map(|why| with_operator(&stored(&why), self.operator)),
        })))
    }
}

/// The stored form of a reason. Migrations and changes of homes take their steps by the same request as operators.
fn stored(why: &str) -> String {
    if is_own_reason(why) {
        return why.to_owned();
    }
    operators_reason(why)
}

/// Rejects a name that is not one mailbox.
pub(super) fn check_name(user: &str) -> Result<(), ApiError> {
    let invalid = |text: &str| Err(ApiError::Invalid(text.to_owned()));
    if user.trim().is_empty() || user.contains(char::is_control) {
        return invalid("the user's name is empty, or has a control character");
    }
    if user.starts_with(['@', '*']) {
        return invalid("this is for one mailbox, not for a domain or a pattern");
    }
    Ok(())
}

/// Also rejects a reason that no record can hold.
fn check_form(change: &ChangeSuspension) -> Result<(), ApiError> {
    check_name(&change.user)?;
    match &change.why {
        Some(why) if why.is_empty() || typed_reason(why).len() > MAX_WHY => Err(ApiError::Invalid(
            format!("the reason must have 1 to {MAX_WHY} bytes"),
        )),
        _ => Ok(()),
    }
}

impl Handlers<'_> {
    /// Rejects a new suspension or home if the ring cannot enforce it, or this proxy cannot save it.
    pub(super) fn check_support(&self, snapshot: &Snapshot) -> Result<(), ApiError> {
        if let Some(unsupported) = snapshot.homes.unsupported {
            return Err(ApiError::Refused(unsupported.to_string()));
        }
        let config = self.daemon.user_table.config().load();
        if config.state_path.is_none() {
            let text = "this proxy has no state_path: set it, and restart Homing";
            return Err(ApiError::Refused(text.to_owned()));
        }
        Ok(())
    }
}
