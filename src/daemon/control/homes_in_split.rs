//! Changes of the user map and of the aliases at one of two proxies, while the other may be serving alone.

use std::time::Duration;

use super::Shared;
use crate::tasks::next_period;
use homing_cluster::user_map::PreparedMap;
use homing_os::clock;
use homing_settings::{Config, files};

/// How long an upgrade waits for the other proxy. A round takes milliseconds.
const CONTACT_LIMIT: Duration = Duration::from_secs(3);
/// Between two looks for that contact.
const PAUSE: Duration = Duration::from_millis(10);

/// The next process would not know the homes and aliases by which the other proxy goes.
#[derive(Debug, thiserror::Error)]
#[error(
    "the other proxy may be serving by another user_map or other aliases. Give it the same files. If it is out of \
     reach, bring it back, or stop it and run `homing proxy remove --force`"
)]
pub(super) struct ChangeInSplit;

impl Shared {
    /// What a reload in a half tells the operator. `None`: no name has to wait.
    pub(super) fn split_warning(&self) -> Option<&'static str> {
        let table = self.lookups.user_table();
        (table.snapshot().half.is_some() && table.homes.has_unconfirmed_change()).then_some(
            "the other proxy is out of reach: users whose home or alias has changed fail temporarily until it is back \
             or removed",
        )
    }

    /// Whether the next process would have another map or other rules for names. `None`: its files cannot be read here.
    pub(super) fn changes_homes(&self, next: Option<&Config>, map: Option<&PreparedMap>) -> bool {
        let table = self.lookups.user_table();
        if !table.snapshot().homes.has_partner {
            return false;
        }
        let in_force = table.homes.former_names();
        let rules = next.and_then(|settings| files::names(settings).ok());
        map.is_none_or(PreparedMap::is_new) || rules.is_none_or(|rules| rules != *in_force.rules())
    }

    /// Before an upgrade: waits until the other of two proxies has been reached, if homes or aliases are changing.
    pub(super) async fn confirm_homes(&self, are_changing: bool) -> Result<(), ChangeInSplit> {
        let table = self.lookups.user_table();
        let snapshot = table.snapshot();
        if snapshot.half.is_some() {
            let is_open = snapshot.homes.open_dispute.is_some();
            let is_unsafe = are_changing || is_open || table.homes.has_unconfirmed_change();
            return if is_unsafe {
                Err(ChangeInSplit)
            } else {
                Ok(())
            };
        }
        if are_changing {
            table.homes.seek_partner();
        }
        let deadline = clock::mono() + CONTACT_LIMIT;
        while table.homes.has_unconfirmed_change() {
            if clock::mono() >= deadline {
                return Err(ChangeInSplit);
            }
            next_period(PAUSE).await;
        }
        Ok(())
    }
}
