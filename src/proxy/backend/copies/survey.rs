//! Reads what a user has at both backends of a copy. Answers that cannot be true refuse the user.

use homing_mail::doveadm::CommandAnswer;
use homing_mail::doveadm::inventory::{
    BELOW_INBOX, FOLDERS, INBOX_ALONE, InventoryError, MESSAGE_ORIGINS, MESSAGE_STATES,
    MailInventory, SCRIPTS, SUBSCRIPTIONS, in_inbox,
};
use homing_wire::copy::StartCopy;

use super::CopyError;
use super::backends::{Call, Caller, CopyBackend};

/// How often answers are read that do not fit each other. A user who works may delete mail between two of them.
const READINGS: usize = 3;

/// What a user has at both backends.
pub(super) struct Inventories {
    /// At the source.
    pub original: MailInventory,
    /// At the target.
    pub copy: MailInventory,
}

/// Asks both backends side by side.
pub(super) struct Survey<'a> {
    pub caller: &'a Caller<'a>,
    pub request: &'a StartCopy,
    pub source: &'a CopyBackend,
    pub target: &'a CopyBackend,
}

impl Survey<'_> {
    /// The folders as they are listed, also without an INBOX.
    pub fn unchecked_folders(&self) -> Result<Inventories, CopyError> {
        let [original, copy] = self.ask_both(&FOLDERS)?;
        Ok(Inventories {
            original: self.read_folders(self.source, &original)?,
            copy: self.read_folders(self.target, &copy)?,
        })
    }

    /// Creates a missing INBOX at either backend. dsync cannot mirror without one, Sieve scripts travel with it, and
    /// its place in the list shows that doveadm lists its namespace.
    pub fn create_inboxes(&self) -> Result<(), CopyError> {
        let [original, copy] = self.ask_both(&INBOX_ALONE)?;
        self.source.values(&original)?;
        self.target.values(&copy).map(drop)
    }

    /// The folders, checked against a second listing. Without `--overwrite` they have the origins of their messages.
    pub fn before_mirror(&self) -> Result<Inventories, CopyError> {
        repeated(|| {
            let [dotted, slashed] = BELOW_INBOX.each_ref().map(|words| self.ask_both(words));
            let found = self.folders()?;
            for [original, copy] in [dotted?, slashed?] {
                check_listed(self.source, &found.original, &original)?;
                check_listed(self.target, &found.copy, &copy)?;
            }
            self.with_origins(found)
        })
    }

    /// The folders. Without `--overwrite` they have the origins of their messages.
    pub fn after_mirror(&self) -> Result<Inventories, CopyError> {
        repeated(|| self.with_origins(self.folders()?))
    }

    /// All that clients see. The user must be suspended, so that the answers fit each other.
    pub fn for_comparison(&self) -> Result<Inventories, CopyError> {
        let (source, target) = (self.source, self.target);
        let answers = self.caller.call([
            self.at(source, &FOLDERS),
            self.at(source, &MESSAGE_STATES),
            self.at(source, &SUBSCRIPTIONS),
            self.at(source, &SCRIPTS),
            self.at(target, &FOLDERS),
            self.at(target, &MESSAGE_STATES),
            self.at(target, &SUBSCRIPTIONS),
            self.at(target, &SCRIPTS),
        ])?;
        let (of_source, of_target) = answers.split_at(answers.len() / 2);
        Ok(Inventories {
            original: self.read_all(source, of_source)?,
            copy: self.read_all(target, of_target)?,
        })
    }

    /// From the four answers of [`Survey::for_comparison`].
    fn read_all(
        &self,
        backend: &CopyBackend,
        answers: &[CommandAnswer],
    ) -> Result<MailInventory, CopyError> {
        let mut inventory = self.read_folders(backend, &answers[0])?;
        judge(backend, inventory.check_inbox())?;
        self.add_messages(backend, MESSAGE_STATES, &answers[1], |values| {
            inventory.add_states(values)
        })?;
        inventory.add_subscriptions(backend.values(&answers[2])?, &self.request.exclude);
        // A backend without Sieve does not know the command, or has no place for scripts.
        if !matches!(&*answers[3].status, "-" | "-NOTFOUND") {
            backend.read(&answers[3], |values| inventory.add_scripts(values))?;
        }
        Ok(inventory)
    }

    fn folders(&self) -> Result<Inventories, CopyError> {
        let found = self.unchecked_folders()?;
        judge(self.source, found.original.check_inbox())?;
        judge(self.target, found.copy.check_inbox())?;
        Ok(found)
    }

    fn with_origins(&self, mut found: Inventories) -> Result<Inventories, CopyError> {
        if !self.request.overwrite {
            let [original, copy] = self.ask_both(&MESSAGE_ORIGINS)?;
            self.add_messages(self.source, MESSAGE_ORIGINS, &original, |values| {
                found.original.add_origins(values)
            })?;
            self.add_messages(self.target, MESSAGE_ORIGINS, &copy, |values| {
                found.copy.add_origins(values)
            })?;
        }
        Ok(found)
    }

    /// Gives `add` the answer to `command`. If messages are missing then, it also gets those of the INBOX alone.
    fn add_messages(
        &self,
        backend: &CopyBackend,
        command: [&str; 4],
        answer: &CommandAnswer,
        mut add: impl FnMut(&[u8]) -> Result<(), InventoryError>,
    ) -> Result<(), CopyError> {
        let mut result = add(backend.values(answer)?);
        if matches!(result, Err(InventoryError::Incomplete { .. })) {
            let [inbox] = self.caller.call([self.at(backend, &in_inbox(command))])?;
            result = add(backend.values(&inbox)?);
        }
        judge(backend, result)
    }

    fn read_folders(
        &self,
        backend: &CopyBackend,
        answer: &CommandAnswer,
    ) -> Result<MailInventory, CopyError> {
        backend.read(answer, |values| {
            MailInventory::of_folders(values, &self.request.exclude)
        })
    }

    /// The answers of the source and of the target.
    fn ask_both(&self, words: &[&str]) -> Result<[CommandAnswer; 2], CopyError> {
        self.caller
            .call([self.source, self.target].map(|backend| self.at(backend, words)))
    }

    fn at<'c>(&'c self, backend: &'c CopyBackend, words: &'c [&'c str]) -> Call<'c> {
        Call {
            backend,
            user: &self.request.user,
            words,
        }
    }
}

fn check_listed(
    backend: &CopyBackend,
    inventory: &MailInventory,
    answer: &CommandAnswer,
) -> Result<(), CopyError> {
    judge(backend, inventory.check_listed(backend.values(answer)?))
}

fn judge(backend: &CopyBackend, result: Result<(), InventoryError>) -> Result<(), CopyError> {
    result.map_err(|error| match error {
        InventoryError::Answer(error) => backend.failure(error),
        doubt => CopyError::Refused(format!("Homing cannot see all mail at {backend}: {doubt}")),
    })
}

/// Reads again after a refusal, up to [`READINGS`] times in all.
fn repeated(read: impl Fn() -> Result<Inventories, CopyError>) -> Result<Inventories, CopyError> {
    for _ in 1..READINGS {
        match read() {
            Err(CopyError::Refused(_)) => {}
            result => return result,
        }
    }
    read()
}
