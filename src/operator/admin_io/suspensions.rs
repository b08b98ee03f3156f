//! The list of suspensions, and their changes, which the ring thread makes.

use super::AdminIo;
use super::handlers::{Handlers, page};
use homing_api::documents::lossy;
use homing_api::homes::{ChangeSuspension, ListSuspensions, MAX_WHY, Suspensions};
use homing_api::requests::{ApiError, ApiRequest, Completed, Handle};
use homing_core::records::{Record, RecordChange, RecordKind};
use homing_core::suspension::{reason_and_operator, record_text};

impl Handle<ListSuspensions> for Handlers<'_> {
    fn handle(&self, request: ListSuspensions) -> Result<Suspensions, ApiError> {
        let snapshot = self.setup.daemon.user_table.snapshot();
        let only = request.user.map(|it| self.setup.mailbox(&it));
        let is_wanted = |key: &[u8]| {
            only.as_ref().is_none_or(|it| it.as_bytes() == key)
                && request.cursor.as_ref().is_none_or(|it| it.as_bytes() < key)
        };
        let all = snapshot.records.all(RecordKind::Suspension);
        let rest = all.filter(|it| is_wanted(it.0));
        let row = |(key, record): (&[u8], &Record)| {
            let (why, by) = reason_and_operator(record);
            homing_api::homes::Suspension {
                user: lossy(key),
                since: record.since.0,
                why: why.to_owned(),
                by: by.to_owned(),
            }
        };
        let (items, next) = page(rest.map(row), request.limit, |it| it.user.clone());
        Ok(Suspensions { items, next })
    }
}

/// It only checks the change. [`AdminIo::suspension_change`] has the rest.
impl Handle<ChangeSuspension> for Handlers<'_> {
    fn handle(&self, change: ChangeSuspension) -> Result<Completed, ApiError> {
        let invalid = |text: &str| Err(ApiError::Invalid(text.to_owned()));
        if change.user.trim().is_empty() || change.user.contains(char::is_control) {
            return invalid("the user's name is empty, or has a control character");
        }
        if change.user.starts_with(['@', '*']) {
            return invalid("a suspension is for one mailbox, not for a domain or a pattern");
        }
        if change
            .why
            .as_ref()
            .is_some_and(|it| it.is_empty() || it.len() > MAX_WHY)
        {
            return invalid(&format!("the reason must have 1 to {MAX_WHY} bytes"));
        }
        let (snapshot, user) = (
            self.setup.daemon.user_table.snapshot(),
            self.setup.mailbox(&change.user),
        );
        let record = snapshot
            .records
            .get(RecordKind::Suspension, user.as_bytes());
        let present = record.map_or("", |it| reason_and_operator(it).0);
        if change.expected.is_some_and(|it| it != present) {
            let text = format!("somebody else has changed the suspension of {user}");
            return Err(ApiError::Refused(text));
        }
        let has_state_path = self
            .setup
            .daemon
            .user_table
            .config()
            .load()
            .state_path
            .is_some();
        match (&change.why, snapshot.homes.unsupported) {
            (None, _) if record.is_none() => {
                Err(ApiError::NotFound(format!("{user} is not suspended")))
            }
            (Some(_), Some(unsupported)) => Err(ApiError::Refused(unsupported.to_string())),
            (Some(_), None) if !has_state_path => Err(ApiError::Refused(
                "this director has no state_path: set it, and restart Homing".to_owned(),
            )),
            _ => Ok(Completed::Done),
        }
    }
}

impl AdminIo {
    /// The record that a request about a suspension asks for. `None`: it is another request.
    pub(super) fn suspension_change(&self, id: u32, request: &ApiRequest) -> Option<RecordChange> {
        let ApiRequest::ChangeSuspension(change) = request else {
            return None;
        };
        Some(RecordChange {
            kind: RecordKind::Suspension,
            key: self.setup.mailbox(&change.user).into_bytes(),
            text: (change.why.as_ref()).map(|why| record_text(why, self.operator(id))),
        })
    }
}
