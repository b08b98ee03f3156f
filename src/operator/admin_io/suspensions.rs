//! The list of suspensions, and their changes, which the ring thread makes.

use super::AdminIo;
use super::handlers::Handlers;
use homing_api::Response;
use homing_api::documents::lossy;
use homing_api::homes::{ChangeSuspension, ListSuspensions, MAX_WHY, Suspensions};
use homing_api::requests::{ApiError, Completed, Handle};
use homing_core::records::{Record, RecordChange, RecordKind};
use homing_core::ring::{Answer, Request, RequestError};
use homing_core::suspension::{reason_and_operator, record_text};
use homing_director::messages::ring::Message;

impl Handle<ListSuspensions> for Handlers<'_> {
    fn handle(&self, request: ListSuspensions) -> Result<Suspensions, ApiError> {
        let snapshot = self.setup.daemon.user_table.snapshot();
        let only = request.user.map(|it| self.setup.mailbox(&it));
        let is_wanted = |key: &[u8]| {
            only.as_ref().is_none_or(|it| it.as_bytes() == key)
                && request.cursor.as_ref().is_none_or(|it| it.as_bytes() < key)
        };
        let all = snapshot.records.all(RecordKind::Suspension);
        let mut rest = all.filter(|it| is_wanted(it.0));
        let row = |(key, record): (&[u8], &Record)| {
            let (why, by) = reason_and_operator(record);
            homing_api::homes::Suspension {
                user: lossy(key),
                since: record.since.0,
                why: why.to_owned(),
                by: by.to_owned(),
            }
        };
        let limit = request.limit.unwrap_or(usize::MAX);
        let items: Vec<_> = rest.by_ref().take(limit).map(row).collect();
        let next = rest.next().and(items.last()).map(|it| it.user.clone());
        Ok(Suspensions { items, next })
    }
}

/// It only checks the change. [`AdminIo::change_suspension`] does the rest.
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
    /// The response follows when the change is in force at this director.
    pub(super) fn change_suspension(&mut self, id: u32, change: &ChangeSuspension) {
        let change = RecordChange {
            kind: RecordKind::Suspension,
            key: self.setup.mailbox(&change.user).into_bytes(),
            text: (change.why.as_ref()).map(|why| record_text(why, self.operator(id))),
        };
        let ticket = self.ticket(id);
        self.suspension_changes.insert(ticket);
        let message = Message::Request(ticket, Request::Record(change));
        self.setup.daemon.ring.send(message);
    }
}

/// The ring's answer to such a change.
pub(super) fn response(answer: &Answer) -> Response {
    Response::Api(match answer {
        Answer::Failed(RequestError::Record(error)) => {
            Err(ApiError::Refused(format!("suspension: {error}")))
        }
        Answer::Failed(error) => Err(ApiError::TryAgain(error.to_string())),
        _ => Ok(serde_json::json!(Completed::Done)),
    })
}
