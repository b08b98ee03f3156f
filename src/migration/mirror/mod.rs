//! Has the target mirror the source by `doveadm backup`. A mirror deletes what the source lacks.
//!
//! | module | what it does |
//! |---|---|
//! | `imapc` | the settings by which the target reads any IMAP server |
//! | `namespaces` | which of that server's folders go into which namespace |
//! | `placement` | which names are further namespaces at the target, and whether these are personal |
//! | `links` | folders that are symbolic links to each other |
//! | `inbox` | makes the target's INBOX fit the source's, since a Maildir's cannot be deleted |

mod imapc;
mod inbox;
mod links;
mod namespaces;
mod placement;

use std::time::Duration;

use homing_mail::Secret;
use homing_mail::doveadm::CommandAnswer;
use homing_os::clock;

use super::account::{Account, DoveadmView, PROBE, View, maildir_fault};
use super::{CopyError, home};
use crate::inventory::doveadm::{PERSONAL_FOLDERS, column};
use crate::inventory::{FolderId, INBOX};
use namespaces::NamespaceOptions;
pub(super) use placement::{further_namespaces, top_level};

/// How often dsync may fail for one mirror.
const ATTEMPTS: usize = 3;
/// dsync fails after each folder that it has deleted in order to copy it again. This many such runs are not counted.
const MAX_RESTARTS: usize = 1000;
/// How Dovecot 2.3 and 2.4 announce that. They also log "Deleting" of a cache record, where no further run helps.
const RESTARTS: [&str; 3] = ["Deleting mailbox", "Deleting: UID=", "Deleting UID="];
/// Seconds for which dsync waits for the lock of another dsync. One that we have given up must not run much later.
const LOCK_WAIT: &str = "1";
/// The time between two counts of the messages that have arrived.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Dovecot 2.3.19 runs out of memory when it translates a nested name.
const CRASH: &str = "If the separators differ, give the new backend the old one within `protocol doveadm` \
                     (docs/migrate/verification.md#namespaces)";
/// Words in dsync's errors, and the remedy for each.
const REMEDIES: [(&str, &str); 9] = [
    ("Raw backtrace", CRASH),
    ("EOF (last sent=mailbox", CRASH),
    (
        "sieve: storage",
        "Without a home directory Dovecot 2.4 needs a path for Sieve scripts that does not depend on one",
    ),
    (
        "Couldn't find namespace",
        "dsync keeps whole names, and the new backend has no namespace for this one. Give it the old prefix within \
         `protocol doveadm` (docs/migrate/verification.md#namespaces)",
    ),
    (
        "irtual mailbox",
        "Leave virtual namespaces out by --exclude",
    ),
    (
        "point to same directory",
        "imapc needs mail_driver and mail_path outside the namespace of the INBOX",
    ),
    (
        "invalid SSL certificate",
        "The new backend needs the CA of the old one in ssl_client_ca_file",
    ),
    (
        "POP3 UIDLs couldn't be synced",
        "The new backend must reach POP3 at the old one. Where logins need TLS that is port 995, unless you use \
         --allow-clear-text",
    ),
    (
        "dot-input stream ends",
        "The old backend has stopped within a message, and its log names the file. `Cached message size` there needs \
         maildir_broken_filename_sizes = yes",
    ),
];

/// Which folders dsync looks into.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// The folders of the INBOX's namespace whose counters differ. A change that keeps them equal is missed.
    Changed,
    /// All of the INBOX's namespace.
    All,
    Inbox,
}

/// The command that mirrors one account.
pub(super) struct Mirror<'a> {
    source: Account<'a>,
    target: &'a DoveadmView<'a>,
    /// The last arguments, which say where the source is. They may have a password.
    location: Vec<Secret>,
    namespaces: NamespaceOptions,
    /// The source as the mirror sees it.
    original: &'a dyn View,
}

impl<'a> Mirror<'a> {
    /// A mirror that copies from the doveadm port of the source.
    pub fn by_dsync([original, target]: &'a [DoveadmView<'a>; 2]) -> Result<Mirror<'a>, CopyError> {
        let source = original.account;
        Ok(Mirror {
            source,
            target,
            location: vec![word("--"), word(&source.backend.doveadm_port()?.location)],
            original,
            namespaces: NamespaceOptions::default(),
        })
    }

    /// Mirrors once. Only the comparison shows whether that was enough.
    /// `apart`: patterns of further folders that are left out.
    pub fn run(&self, scope: Scope, apart: &[String]) -> Result<(), CopyError> {
        let patterns = self.source.request.exclude.iter().chain(apart);
        let exclusions = Vec::from_iter(patterns.flat_map(|pattern| ["-x", pattern]));
        let command = match scope {
            Scope::Changed => &["backup"][..],
            Scope::All => &["backup", "-f"],
            Scope::Inbox => &["backup", "-f", "-m", INBOX],
        };
        self.repeat(&[command, &exclusions].concat(), &self.namespaces.main)?;
        match scope {
            Scope::Inbox => Ok(()),
            Scope::Changed | Scope::All => self.run_further_namespaces(&exclusions),
        }
    }

    /// Mirrors one folder, in whatever namespace.
    ///
    /// A whole further namespace cannot be named safely. `-N` alone would mirror the folders of other users, and it fails
    /// at some shared namespaces. `-n` needs the same prefix and separator at both backends.
    pub fn run_folder(&self, FolderId { name, guid }: &FolderId) -> Result<(), CopyError> {
        self.run_one(name, ["-g", guid])
    }

    /// `selector`: the option by which dsync finds the folder.
    fn run_one(&self, name: &str, selector: [&str; 2]) -> Result<(), CopyError> {
        further_namespaces(self.target, top_level(name))?;
        let run = |namespace: &[&str]| {
            self.repeat(&[&["backup", "-f"], &selector[..], namespace].concat(), &[])
        };
        let result = run(&["-N"]).or_else(|error| run(&["-n", name]).map_err(|_| error));
        result.map(drop)
    }

    /// Empties a folder of the target, so that the next mirror copies all its messages again.
    pub fn discard(&self, folder: &str) -> Result<(), CopyError> {
        home::check(self.source, self.target.account.backend)?;
        // A search would take the name for a pattern.
        let mail = self.target.folders()?;
        let found = mail.folders().iter().find(|found| found.name == folder);
        if let Some(guid) = found.and_then(|found| found.guid.as_deref()) {
            self.target.account.doveadm()?.values(&[
                "expunge",
                "--",
                "mailbox-guid",
                guid,
                "all",
            ])?;
        }
        Ok(())
    }

    /// Deletes a folder of the target. Dovecot refuses that if it has mail.
    pub fn delete_if_empty(&self, folder: &str) -> Result<(), CopyError> {
        self.target
            .account
            .doveadm()?
            .ask(&["mailbox delete", "-e", "--", folder])
            .map(drop)
    }

    /// Returns the answer of the last attempt.
    fn repeat(&self, command: &[&str], options: &[String]) -> Result<CommandAnswer, CopyError> {
        let options = Vec::from_iter(options.iter().map(String::as_str));
        let mut lock = &["-l", LOCK_WAIT][..];
        let mut attempts = 0;
        let mut restarts = 0;
        let mut fault = None;
        // The step's time limit ends the wait for another dsync.
        loop {
            let answer = self.attempt(&[command, &["-R"], lock, &options].concat())?;
            // After a change dsync asks for another run, which would delete mail that has reached the target meanwhile.
            if matches!(&*answer.status, "+" | "-CHANGED" | "-UNKNOWN") {
                return Ok(answer);
            } else if answer.mentions("dovecot-sync.lock") && answer.mentions("imed out") {
                continue;
            } else if answer.mentions("no home directory") && !lock.is_empty() {
                // The lock would be in that directory. dsync still locks each folder.
                lock = &[];
                continue;
            } else if answer.mentions("INBOX can't be deleted") {
                self.reset_inbox()?;
            } else if answer.mentions("Could not find storage root") && answer.mentions("delete") {
                // Sieve scripts count as attributes of the INBOX. Without a place for them only an empty one can be deleted.
                self.discard(INBOX)?;
                self.delete_if_empty(INBOX)?;
                self.reset_inbox()?;
            } else if RESTARTS.iter().any(|words| answer.mentions(words))
                && !answer.mentions("Couldn't")
                && restarts < MAX_RESTARTS
            {
                restarts += 1;
                continue;
            }
            // The source's log lines do not reach the target in every attempt.
            fault = maildir_fault(&answer).or(fault);
            attempts += 1;
            if attempts == ATTEMPTS {
                return Err(self.failure(&answer, fault));
            }
        }
    }

    fn attempt(&self, command: &[&str]) -> Result<CommandAnswer, CopyError> {
        home::check(self.source, self.target.account.backend)?;
        let words = command.iter().map(|word| word.as_bytes());
        let words = Vec::from_iter(words.chain(self.location.iter().map(|word| &word[..])));
        let mut next_count = clock::mono() + PROGRESS_INTERVAL;
        self.target.account.doveadm()?.ask_while(&words, &mut || {
            if clock::mono() >= next_count {
                self.count_messages();
                next_count = clock::mono() + PROGRESS_INTERVAL;
            }
        })
    }

    /// Only the display of the progress depends on it.
    fn count_messages(&self) -> Option<()> {
        let words = [
            &["mailbox status", "-t", "--", "messages"][..],
            &PERSONAL_FOLDERS,
        ]
        .concat();
        let answer = self.target.account.doveadm().ok()?.ask(&words).ok()?;
        let count = column(&answer.values).next()?.parse().ok()?;
        self.source
            .caller
            .tier
            .show_progress(|status| status.messages = count);
        Some(())
    }

    fn failure(&self, answer: &CommandAnswer, fault: Option<String>) -> CopyError {
        let failed = |why: String| {
            CopyError::Failed(format!(
                "dsync at {} from {} has failed: {why}",
                self.target.account.backend, self.source.backend,
            ))
        };
        if let Some(fault) = fault {
            return failed(fault);
        }
        let error = failed(answer.error());
        match REMEDIES.iter().find(|(words, _)| answer.mentions(words)) {
            Some((_, remedy)) => error.with_remedy(remedy),
            None => error,
        }
    }
}

fn word(text: &str) -> Secret {
    Secret::new(text.into())
}
