//! The list of home records, and their changes.

use std::sync::Arc;

use super::suspensions::check_name;
use super::{Handlers, position};
use homing_api::documents::lossy;
use homing_api::home_records::{ChangeHomes, HomeList, InitHomes, ListHomes, RecordedHome};
use homing_api::outcome::Outcome;
use homing_api::requests::{ApiError, Completed, Handle, Handled};
use homing_core::home_records::HomeChange;
use homing_core::homes::MissingRecords;
use homing_core::ring::Request;
use homing_core::snapshot::Snapshot;
use homing_user_table::homes::{UserMap, suspension};
use homing_wire::home::GROUPS;

/// A part of the list ends with the group of records that brings it to this size.
const PART: usize = 1000;

impl Handle<ListHomes> for Handlers<'_> {
    fn handle(&self, request: ListHomes) -> Handled<HomeList> {
        let snapshot = self.daemon.user_table.snapshot();
        // An export without them would look complete.
        if self.daemon.user_table.homes.map().is_some() {
            self.map_with_records(&snapshot)?;
        }
        let mut group = position(request.cursor.as_deref())?;
        let mut items = Vec::new();
        while group < GROUPS && items.len() < PART {
            let records = snapshot.home_records.of_group(group);
            items.extend(records.map(|(user, record)| RecordedHome {
                user: lossy(user),
                tag: lossy(record.tag),
                since: record.since.0,
            }));
            group += 1;
        }
        let next = (group < GROUPS).then(|| group.to_string());
        Ok(Outcome::Reply(HomeList { items, next }))
    }
}

impl Handle<ChangeHomes> for Handlers<'_> {
    fn handle(&self, change: ChangeHomes) -> Handled<Completed> {
        let most = ChangeHomes::MAX_USERS;
        if !(1..=most).contains(&change.users.len()) {
            return Err(ApiError::Invalid(format!("name 1 to {most} users")));
        }
        change.users.iter().try_for_each(|user| check_name(user))?;
        let snapshot = self.daemon.user_table.snapshot();
        let map = self.map_with_records(&snapshot)?;
        self.check_support(&snapshot)?;
        change.tag.iter().try_for_each(|tag| self.check_tag(tag))?;
        let tag = change.tag.map(String::into_bytes);
        let mut names = Vec::new();
        for user in &change.users {
            let mailbox = self.setup.mailbox(user);
            let name = mailbox.as_bytes();
            if changes_home(&*map, name, tag.as_deref(), &snapshot)
                && suspension(name, &snapshot).is_none()
            {
                let text =
                    format!("this would change the home of {mailbox}: suspend the user first");
                return Err(ApiError::Refused(text));
            }
            let key = map.key(name);
            if tag.is_none() {
                // No command can name these records any more.
                let former_names = self.daemon.user_table.homes.former_names();
                names.extend(former_names.of_home(&key).map(<[u8]>::to_vec));
            }
            names.push(key.into_owned());
        }
        Ok(Outcome::Change(Request::Homes(HomeChange {
            names,
            tag,
            is_copied: change.copied,
        })))
    }
}

/// A socketmap cannot be asked here. The removal of a record then counts as no change, and the caller must compare.
fn changes_home(
    map: &dyn UserMap,
    mailbox: &[u8],
    tag: Option<&[u8]>,
    snapshot: &Snapshot,
) -> bool {
    let before = map.home(mailbox, snapshot);
    match tag {
        Some(tag) => before != Some(Ok(Some(tag.into()))),
        None => map
            .look_up(mailbox)
            .is_some_and(|after| Some(after) != before),
    }
}

impl Handle<InitHomes> for Handlers<'_> {
    fn handle(&self, request: InitHomes) -> Handled<Completed> {
        let snapshot = self.daemon.user_table.snapshot();
        if snapshot.home_records.is_initialised() {
            return Ok(Outcome::Reply(Completed::Done));
        }
        self.check_support(&snapshot)?;
        if !request.force {
            self.map_with_records(&snapshot)?;
        }
        Ok(Outcome::Change(
            Request::Homes(HomeChange::initialisation()),
        ))
    }
}

impl Handlers<'_> {
    /// The map in force, unless this proxy may lack records.
    fn map_with_records(&self, snapshot: &Snapshot) -> Result<Arc<dyn UserMap>, ApiError> {
        let Some(map) = self.daemon.user_table.homes.map() else {
            let text = "this proxy has no user_map: set it to a file with a line such as \"* TAG\"";
            return Err(ApiError::Refused(text.to_owned()));
        };
        if snapshot.homes.awaits_records {
            let text = "this proxy is still receiving the home records: try again";
            return Err(ApiError::TryAgain(text.to_owned()));
        }
        match map.lacks_records(snapshot) {
            true => Err(ApiError::Refused(
                MissingRecords::of(&snapshot.home_records).to_string(),
            )),
            false => Ok(map),
        }
    }
}
