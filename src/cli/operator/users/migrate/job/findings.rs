//! What a job has measured and compared, for the report of the run.

use crate::operator::users::migrate::progress::{Ending, Verdict};
use homing_core::Mono;
use homing_wire::copy::CopyStatus;

#[derive(Default)]
pub(in crate::operator::users::migrate) struct Findings {
    /// The name by which the backends know the user. `None`: they have not been asked.
    pub(super) account: Option<String>,
    /// The preparation has found shared or public folders.
    pub(super) shares_folders: bool,
    /// What the proxy has found in its comparison.
    pub(super) comparison: Option<Box<CopyStatus>>,
    /// When the job has suspended the user.
    pub(super) suspended: Option<Mono>,
    /// When the job has lifted the suspension.
    pub(super) resumed: Option<Mono>,
}

impl Findings {
    /// Keeps the account that a step has found.
    pub(super) fn note_account(&mut self, status: &CopyStatus) {
        if status.account.is_some() {
            self.account.clone_from(&status.account);
        }
    }

    /// Adds the account, the length of the suspension, and what was compared and what was not.
    pub(crate) fn added_to(&self, mut ending: Ending) -> Ending {
        ending.account.clone_from(&self.account);
        let times = self.suspended.zip(self.resumed);
        ending.suspended_ms = times.map(|(from, to)| to.since(from) / 1_000_000);
        match &self.comparison {
            _ if ending.verdict != Verdict::Migrated => {}
            Some(status) => {
                ending.add_comparison(status);
                let gap = "the private flags of guests in shared and public folders (they are not copied)";
                ending
                    .not_compared
                    .extend(self.shares_folders.then(|| gap.to_owned()));
            }
            None if self.suspended.is_none() => {
                ending.not_compared =
                    vec!["the mailboxes that an earlier run has copied".to_owned()];
            }
            None => {
                ending.not_compared = vec![
                    "anything (after --run Homing needs migration_password_file for that)"
                        .to_owned(),
                ];
            }
        }
        ending
    }
}
