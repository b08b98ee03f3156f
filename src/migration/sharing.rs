//! Finds the accounts with which a user shares folders, as their owner or as their guest.

use std::collections::{BTreeMap, BTreeSet};

use homing_wire::copy::{CopyStatus, DifferenceKind};

use super::CopyError;
use super::account::View;
use crate::inventory::MailInventory;

/// Most names that are looked up, since users write the ACLs. It also bounds the status.
const MAX_NAMES: usize = 1000;

/// A status with the accounts and groups that share folders with `user`, who has this `mail` at the `source`.
pub(super) fn find(
    source: &dyn View,
    mail: &MailInventory,
    user: &str,
) -> Result<CopyStatus, CopyError> {
    let acls = source.properties(mail, &BTreeSet::from([DifferenceKind::Acl]))?;
    let mut sharers = acls.guests(mail.naming(), user);
    sharers.append(&mut source.owners(mail)?);
    let mut status = CopyStatus::default();
    let mut is_account = BTreeMap::from([(user.to_owned(), true)]);
    'sharers: for sharer in sharers {
        if is_account.len() + status.shares_with_groups.len() > MAX_NAMES {
            status
                .shares_with_groups
                .push("too many others to look them up".to_owned());
            break;
        }
        for name in sharer.candidates {
            if !is_account.contains_key(&name) {
                // doveadm would take such a name for a pattern.
                let is_name = !name.is_empty() && !name.contains(['*', '?']);
                is_account.insert(name.clone(), is_name && source.has_account(&name)?);
            }
            if is_account[&name] {
                continue 'sharers;
            }
        }
        status.shares_with_groups.extend(sharer.otherwise);
    }
    is_account.retain(|name, exists| *exists && name != user);
    status.shares_with.extend(is_account.into_keys());
    Ok(status)
}
