//! The steps of a migration at the backends.

use super::suspensions::check_name;
use super::{Handlers, position};
use homing_api::outcome::Outcome;
use homing_api::requests::{ApiError, Handle, Handled};
use homing_migration::CopyError;
use homing_wire::copy::{CopyStarted, CopyStatus, ShowCopy, StartCopy, StartListing};

fn started(id: Result<String, CopyError>) -> Handled<CopyStarted> {
    let id = id.map_err(|error| ApiError::TryAgain(error.to_string()))?;
    Ok(Outcome::Reply(CopyStarted { id }))
}

impl Handle<StartCopy> for Handlers<'_> {
    fn handle(&self, request: StartCopy) -> Handled<CopyStarted> {
        check_name(&request.user)?;
        let mailbox = self.setup.mailbox(&request.user);
        let copies = &self.daemon.copies;
        started(copies.start_copy(&self.daemon.user_table, mailbox, request))
    }
}

impl Handle<StartListing> for Handlers<'_> {
    fn handle(&self, request: StartListing) -> Handled<CopyStarted> {
        let copies = &self.daemon.copies;
        started(copies.start_listing(&self.daemon.user_table, request.address))
    }
}

impl Handle<ShowCopy> for Handlers<'_> {
    fn handle(&self, request: ShowCopy) -> Handled<CopyStatus> {
        let first = position(request.cursor.as_deref())?;
        let status = self.daemon.copies.status(&request.id, first);
        let unknown =
            || ApiError::NotFound("the proxy knows no such copy: it may have restarted".to_owned());
        status.map(Outcome::Reply).ok_or_else(unknown)
    }
}
