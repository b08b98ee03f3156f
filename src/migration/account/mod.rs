//! A user's account at one backend, as doveadm shows it and as clients see it.
//!
//! Each method opens connections of its own, since a firewall would drop one that is idle during a long copy.
//!
//! | module | what it does |
//! |---|---|
//! | `doveadm_session`, `mail_session` | one connection |
//! | `doveadm_view` | reads and corrects by doveadm |
//! | `client_view` | reads and corrects by IMAP, POP3 and ManageSieve |
//! | `maildir_faults` | the remedies for files at which Dovecot stops |
//! | `probe` | which mailbox a name opens, and whether that has mail |
//! | `proof` | shows that a migration's login opens the right mailbox, and all of it |

mod client_view;
mod doveadm_session;
mod doveadm_view;
mod mail_session;
mod maildir_faults;
mod probe;
mod proof;

use std::collections::BTreeSet;
use std::{panic, thread};

use homing_os::wiping_allocator::wipe_freed_memory;
use homing_wire::copy::{DifferenceKind, StartCopy};

use super::CopyError;
use super::backends::{Caller, CopyBackend};
use crate::inventory::doveadm::Detail;
use crate::inventory::{Correction, InventoryError, MailInventory, Properties, Sharer};
pub(super) use client_view::ClientView;
pub(super) use doveadm_session::DoveadmSession;
pub(super) use doveadm_view::DoveadmView;
pub(super) use maildir_faults::maildir_fault;
pub(super) use probe::{MailboxProbe, ProbeMethod};

/// A name that no folder or script has, and no setting takes.
pub(super) const PROBE: &str = "homing-probe-5f1c9a7e";

/// The user of a request at one backend.
#[derive(Clone, Copy)]
pub(super) struct Account<'a> {
    pub caller: &'a Caller<'a>,
    pub backend: &'a CopyBackend,
    pub request: &'a StartCopy,
    /// Homing's name for the user, which is the key of records. Backends may not know it.
    pub mailbox: &'a str,
    /// The name that the backend gets.
    pub name: &'a str,
}

impl<'a> Account<'a> {
    /// This account under another spelling of its name.
    pub fn named(self, name: &'a str) -> Account<'a> {
        Account { name, ..self }
    }

    /// Connects to the doveadm port.
    pub fn doveadm(&self) -> Result<DoveadmSession<'a>, CopyError> {
        DoveadmSession::open(self.caller, self.backend, self.name)
    }

    /// Answers that cannot be true refuse the user.
    fn judge<T>(&self, result: Result<T, InventoryError>) -> Result<T, CopyError> {
        result.map_err(|error| {
            let text = format!("Homing cannot see all mail at {}: {error}", self.backend);
            match error {
                InventoryError::Malformed => CopyError::Failed(text),
                _ => CopyError::Refused(text),
            }
        })
    }
}

/// Why a correction was not made. `None`: the backend has confirmed it.
pub(super) type Rejection = Option<String>;

/// What a backend says of a Sieve script.
pub(super) enum Compilation {
    Succeeded,
    /// The script would not run, for this reason.
    Rejected(String),
    /// The backend has not judged the script.
    Untried,
}

/// One way to look at an account.
pub(super) trait View: Sync {
    /// At least the INBOX, if there is one, without messages.
    fn outline(&self) -> Result<MailInventory, CopyError>;

    /// The personal folders, with at least this detail of their messages.
    fn mail(&self, detail: Detail) -> Result<MailInventory, CopyError>;

    /// The properties of these kinds, as far as the backend has such.
    fn properties(
        &self,
        mail: &MailInventory,
        kinds: &BTreeSet<DifferenceKind>,
    ) -> Result<Properties, CopyError>;

    /// Tries each correction. The results are in their order.
    fn correct(&self, corrections: &[Correction]) -> Result<Vec<Rejection>, CopyError>;

    /// Has the backend compile a Sieve script, with those that it includes. The user's scripts stay as they are.
    fn compile(&self, script: &[u8]) -> Result<Compilation, CopyError>;

    /// The owners of the shared and public folders that the user sees.
    fn owners(&self, mail: &MailInventory) -> Result<BTreeSet<Sharer>, CopyError>;

    /// Whether the backend has an account with this name.
    fn has_account(&self, name: &str) -> Result<bool, CopyError>;
}

/// Does the same work for the source and the target at the same time, which halves a user's suspension.
pub(super) fn both<I: Send, T: Send>(
    [source, target]: [I; 2],
    work: impl Fn(I) -> Result<T, CopyError> + Sync,
) -> Result<[T; 2], CopyError> {
    thread::scope(|scope| {
        let at_target = thread::Builder::new().spawn_scoped(scope, || {
            wipe_freed_memory();
            work(target)
        });
        let at_target = at_target
            .map_err(|error| CopyError::Failed(format!("cannot start a thread: {error}")))?;
        let original = work(source);
        let copy = at_target
            .join()
            .unwrap_or_else(|payload| panic::resume_unwind(payload));
        Ok([original?, copy?])
    })
}
