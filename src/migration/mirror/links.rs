//! Mirrors folders that are symbolic links to each other, such as `.Sent Items` to `.Sent`. Each becomes a real folder.
//!
//! They share a GUID. A dsync that sees two of them gives one a new GUID, which changes both, so each run renames and
//! refills their copies. Hence each name is mirrored alone, while only its copy has that GUID.

use super::Mirror;
use crate::inventory::{Comparison, MailInventory};
use crate::{CopyError, home};

impl Mirror<'_> {
    /// Mirrors each linked folder of the source, and returns their names. Other mirrors must leave these out.
    pub fn run_links(&self, original: &MailInventory) -> Result<Vec<String>, CopyError> {
        let mut names = Vec::new();
        for link in original.folders().iter().filter(|folder| folder.is_linked) {
            home::check(self.source, self.target.account.backend)?;
            let copy = self.target.folders()?;
            for holder in copy
                .folders()
                .iter()
                .filter(|folder| folder.guid == link.guid)
            {
                self.set_guid(&holder.name, &holder.guid_by_name())?;
            }
            let earlier = Comparison::new(original, &copy).mirror_of(&link.name);
            if let Some((earlier, guid)) = earlier.zip(link.guid.as_ref()) {
                self.set_guid(&earlier.name, guid)?;
            }
            self.run_one(&link.name, ["-m", &link.name])?;
            names.push(link.name.clone());
        }
        Ok(names)
    }

    fn set_guid(&self, folder: &str, guid: &str) -> Result<(), CopyError> {
        let mut session = self.target.account.doveadm()?;
        session
            .values(&["mailbox update", "-g", guid, "--", folder])
            .map(drop)
    }
}
