//! Makes the target's INBOX fit the source's. dsync replaces any other folder that does not fit, but a Maildir's INBOX is
//! its root, which Dovecot refuses to delete.

use homing_mail::shown;

use super::Mirror;
use crate::CopyError;
use crate::inventory::doveadm::{Detail, column};
use crate::inventory::{INBOX, MailInventory};

/// imapc derives a folder's GUID from its name.
const IMAPC_GUID: &str = "c92f64f79f0d1ed01e6d5b314f04886c";
/// The block of the manual that gives Dovecot 2.4's `doveadm fs` a driver. No mail process reads that block.
const FS_FILTER: &str = "dict_server";

impl Mirror<'_> {
    /// Gives the target's INBOX the GUID and the UIDVALIDITY of the source's. It must never have had mail.
    pub fn adopt_inbox(&self, original: &MailInventory) -> Result<(), CopyError> {
        if let Ok(inbox) = original.inbox() {
            let guid = inbox.guid.as_deref().unwrap_or(IMAPC_GUID);
            let words = [
                "mailbox update",
                "-g",
                guid,
                "-V",
                &inbox.uid_validity.to_string(),
                "--",
                INBOX,
            ];
            self.target.account.doveadm()?.values(&words)?;
        }
        Ok(())
    }

    /// Lets the UIDs of the target's INBOX begin at 1 again, after dsync has emptied it. No mail is deleted here.
    ///
    /// A Maildir stores UIDNEXT twice. Another UIDVALIDITY resets the index, and `dovecot-uidlist` must be removed.
    pub(super) fn reset_inbox(&self) -> Result<(), CopyError> {
        let mail = self.target.checked_folders()?;
        let Some(inbox) = mail.inbox().ok().filter(|inbox| inbox.is_empty()) else {
            return Ok(());
        };
        let original = self.original.mail(Detail::Origins)?;
        if inbox.is_unused() {
            return self.adopt_inbox(&original);
        }
        let mut session = self.target.account.doveadm()?;
        let directory =
            column(&session.values(&["mailbox path", "-t", "control", "--", INBOX])?).next();
        let directory =
            directory.ok_or_else(|| session.failure("it names no directory for the INBOX"))?;
        let uid_list = format!("{directory}/dovecot-uidlist");
        let other_validity = if inbox.uid_validity == 1 { "2" } else { "1" };
        session.values(&["mailbox update", "-V", other_validity, "--", INBOX])?;
        let driver = match session.is_dovecot_23() {
            true => &["posix", ""][..],
            false => &[FS_FILTER],
        };
        let removal = session.ask_server(&[&["fs delete", "--"], driver, &[&uid_list]].concat());
        if removal.is_ok_and(|answer| answer.is_ok()) {
            return self.adopt_inbox(&original);
        }
        Err(CopyError::Failed(format!(
            "the INBOX at {} is empty now, but has used UIDs that the copy needs. Remove the file {} there, and repeat \
             the run. Homing does that itself if Dovecot 2.4 has `fs posix` in a block `{FS_FILTER}` \
             (docs/migrate/dovecot-2.4.md)",
            self.target.account.backend,
            shown(uid_list.as_bytes())
        )))
    }
}
