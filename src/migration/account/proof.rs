//! Shows that a migration's login opens the right mailbox, and all of it.
//!
//! The copy and the comparison use the same login, so both could agree on a wrong view.

use homing_mail::Protocol;
use homing_os::random;
use homing_wire::copy::DifferenceKind;

use super::Account;
use super::mail_session::{LoginFailure, MailSession};
use crate::CopyError;
use crate::inventory::imap;

const NO_MAILBOX: &str = "If the account has no mailbox, as Cyrus allows, set a home record instead \
                          (docs/guides/home-records.md)";
const OWNERS_VIEW: &str = "With Dovecot's ACL plugin a master login must get the owner's rights, by acl_user \
                           (docs/migrate/verification.md#comparing-by-logins)";

impl<'a> Account<'a> {
    pub(super) fn log_in(&self, protocol: Protocol) -> Result<MailSession<'a>, LoginFailure> {
        MailSession::open(*self, protocol, Some(self.name))
    }

    /// Fails if the master login opens the INBOX of a user who does not exist.
    pub fn prove_master_login(&self) -> Result<(), CopyError> {
        if self.backend.migration_login()?.master_user.is_none() {
            return Ok(());
        }
        let user = self.name;
        let domain = user.rfind('@').map_or("", |at| &user[at..]);
        let made_up = format!("no-such-user-{:08x}{domain}", random::seed() as u32);
        let unproved = |error: CopyError| {
            error.with_remedy("That was the test with a made-up user, who must be rejected. Dovecot's master passdb needs result_success = continue")
        };
        if !self.opens_inbox_of(&made_up).map_err(unproved)? {
            return Ok(());
        }
        Err(CopyError::Failed(format!(
            "the master login at {} opens a mailbox for the made-up user {made_up}, so Homing cannot know whose mail it \
             sees. Courier ignores the user's name: use one password for all users. Cyrus needs autocreate_quota: -1. \
             Dovecot needs a userdb or passdb that rejects unknown users",
            self.backend
        )))
    }

    /// Whether the login for this name leads to an INBOX.
    pub(super) fn opens_inbox_of(&self, name: &str) -> Result<bool, CopyError> {
        let mut session = match MailSession::open(*self, Protocol::Imap, Some(name)) {
            Err(LoginFailure::Rejected(_)) => return Ok(false),
            session => session?,
        };
        let reply = session.ask(&[b"STATUS INBOX (UIDVALIDITY)"])?;
        session.log_out();
        Ok(reply.is_ok)
    }

    /// Fails unless the session has the owner's rights. Dovecot hides each folder that no ACL grants to a master user.
    pub(super) fn prove_owners_view(
        &self,
        session: &mut MailSession<'_>,
        has_acl: bool,
    ) -> Result<(), CopyError> {
        let refusal = |why: &str| {
            CopyError::Refused(format!(
                "Homing cannot see all mail at {}: {why}",
                self.backend
            ))
        };
        let reply = session.ask(&[b"EXAMINE INBOX"])?;
        let master_user = &self.backend.migration_login()?.master_user;
        if !reply.is_ok {
            let error = refusal(&format!("the login opens no INBOX ({})", reply.status))
                .with_remedy(NO_MAILBOX);
            return Err(if master_user.is_some() {
                error.with_remedy(OWNERS_VIEW)
            } else {
                error
            });
        }
        if master_user.is_none() || !has_acl {
            return Ok(());
        }
        // Only the owner's view has an entry for the owner.
        let acl = imap::acl(&session.ask(&[b"GETACL INBOX"])?).unwrap_or_default();
        match acl
            .keys()
            .any(|identifier| imap::is_owner(identifier, self.name))
        {
            true => Ok(()),
            false => {
                Err(refusal("the master login is not the owner of the INBOX")
                    .with_remedy(OWNERS_VIEW))
            }
        }
    }

    /// The kinds whose protocol the backend does not serve. A port that is silent is not known to be closed.
    pub fn unserved(&self) -> Result<Vec<DifferenceKind>, CopyError> {
        let mut kinds = Vec::new();
        for (protocol, kind) in [
            (Protocol::Pop3, DifferenceKind::Uidls),
            (Protocol::ManageSieve, DifferenceKind::Sieve),
        ] {
            match MailSession::open(*self, protocol, None) {
                Ok(_) => {}
                Err(LoginFailure::NoService(_)) => kinds.push(kind),
                Err(_) if self.request.accept.contains(&kind) => kinds.push(kind),
                Err(failure) => {
                    let remedy = format!(
                        "If the backend has no such service, use --accept {}",
                        kind.name()
                    );
                    return Err(CopyError::from(failure).with_remedy(&remedy));
                }
            }
        }
        Ok(kinds)
    }

    /// Whether POP3 accepts two logins in a row, as the copy and the comparison need. Unless the operator accepts other
    /// UIDLs, a rejection is an error.
    pub fn allows_pop3(&self) -> Result<bool, CopyError> {
        if self.request.unserved.contains(&DifferenceKind::Uidls) {
            return Ok(false);
        }
        for _ in 0..2 {
            match self.log_in(Protocol::Pop3) {
                Ok(session) => session.log_out(),
                Err(LoginFailure::Rejected(_))
                    if self.request.accept.contains(&DifferenceKind::Uidls) =>
                {
                    return Ok(false);
                }
                Err(failure) => {
                    return Err(CopyError::from(failure).with_remedy(
                        "The UIDLs need several POP3 logins in a row: set popminpoll: 0 at Cyrus. With --accept uidls \
                         POP3 clients download their mail again",
                    ));
                }
            }
        }
        Ok(true)
    }
}
