//! Which mailbox a name opens at a backend, and whether that has mail.

use super::doveadm_view::status_values;
use super::{Account, ClientView, DoveadmSession, DoveadmView, View};
use crate::CopyError;
use crate::inventory::doveadm::{Detail, PERSONAL_FOLDERS, column, rows};
use crate::inventory::{INBOX, InventoryError, MailInventory};

/// How a backend is asked about a name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeMethod {
    Doveadm,
    /// By the login for migrations.
    Imap,
}

/// What tells one INBOX from another.
#[derive(PartialEq, Eq)]
enum InboxIdentity {
    Guid(String),
    /// IMAP shows no GUID, and accounts that were created in one second have the same UIDVALIDITY.
    Uids {
        validity: u64,
        next: Option<u64>,
        messages: u64,
    },
}

/// The mailbox that a name opens.
pub(crate) struct MailboxProbe {
    /// The name as the userdb rewrites it. IMAP does not show that, and leaves the name as it is.
    pub user: String,
    /// Whether a personal folder has a message.
    pub has_mail: bool,
    /// For a mailbox without mail: grows with its folders, its expunged messages and its Sieve scripts. The account of
    /// a user who forwards all mail has more than a mailbox that the probe has just created.
    pub usage: u64,
    inbox: InboxIdentity,
}

impl MailboxProbe {
    /// Whether two names open one mailbox. Both must have been probed at one backend, by one method.
    pub fn is_same(&self, other: &MailboxProbe) -> bool {
        self.user == other.user || self.inbox == other.inbox
    }
}

impl Account<'_> {
    /// Opens the account's mailbox, which creates a missing INBOX. `None`: the backend does not know the name.
    pub fn probe(self, method: ProbeMethod) -> Result<Option<MailboxProbe>, CopyError> {
        match method {
            ProbeMethod::Doveadm => self.probe_by_doveadm(),
            ProbeMethod::Imap => self.probe_by_imap(),
        }
    }

    fn probe_by_doveadm(self) -> Result<Option<MailboxProbe>, CopyError> {
        let Some(user) = DoveadmView::new(self, None).userdb_name()? else {
            return Ok(None);
        };
        let session = &mut self.doveadm()?;
        let guids = session.values(&["mailbox status", "--", "guid", INBOX])?;
        // The folder's name comes first.
        let guid = self.judge(column(&guids).nth(1).ok_or(InventoryError::NoInbox))?;
        let total = ["mailbox status", "-t", "--", "messages"];
        let total = status_values(session, &[&total[..], &PERSONAL_FOLDERS].concat())?;
        let messages = column(&total).next().and_then(|count| count.parse().ok());
        let messages: u64 = self.judge(messages.ok_or(InventoryError::Malformed))?;
        Ok(Some(MailboxProbe {
            user,
            has_mail: messages > 0,
            usage: if messages > 0 { 0 } else { usage(session)? },
            inbox: InboxIdentity::Guid(guid),
        }))
    }

    fn probe_by_imap(self) -> Result<Option<MailboxProbe>, CopyError> {
        if !self.opens_inbox_of(self.name)? {
            return Ok(None);
        }
        let view = ClientView::open(self)?;
        // Until then Courier's UIDVALIDITY may be the present time.
        view.settle_uids()?;
        let outline = view.outline()?;
        let inbox = self.judge(outline.inbox())?;
        let messages = outline.message_count();
        let all = if messages > 0 {
            MailInventory::default()
        } else {
            view.mail(Detail::Origins)?
        };
        let next_uids = all
            .folders()
            .iter()
            .map(|folder| folder.uid_next.unwrap_or(1));
        Ok(Some(MailboxProbe {
            user: self.name.to_owned(),
            has_mail: messages > 0 || all.message_count() > 0,
            usage: next_uids.fold(0, u64::saturating_add),
            inbox: InboxIdentity::Uids {
                validity: inbox.uid_validity,
                next: inbox.uid_next,
                messages,
            },
        }))
    }
}

/// The sum of all folders' UIDNEXT, and of the scripts. A backend without Sieve lists none.
fn usage(session: &mut DoveadmSession<'_>) -> Result<u64, CopyError> {
    let command = [&["mailbox status", "--", "uidnext"][..], &PERSONAL_FOLDERS].concat();
    let folders = status_values(session, &command)?;
    let next_uids = rows(&folders)
        .flatten()
        .map(|[_, next]| next.parse().unwrap_or(1));
    let scripts = rows::<2>(&session.ask(&["sieve list"])?.values).count();
    Ok(next_uids.fold(scripts as u64, u64::saturating_add))
}
