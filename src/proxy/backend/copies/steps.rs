//! The steps of a user's copy. Both copies mirror, so each checks for itself that the user does not live at the target.

use std::sync::mpsc;
use std::time::Duration;

use homing_core::suspension::{MIGRATION, reason_and_operator};
use homing_mail::doveadm::CommandAnswer;
use homing_mail::doveadm::inventory::{
    FOLDERS, INBOX_ALONE, MESSAGE_ORIGINS, MESSAGE_STATES, MailInventory, SCRIPTS, SUBSCRIPTIONS,
};
use homing_mail::name::home_key;
use homing_mail::shown;
use homing_user_table::homes::suspension;
use homing_wire::copy::{CopyStatus, CopyStep, StartCopy};
use homing_wire::identity::BackendId;
use serde_json::Value;

use super::backends::{Call, Caller, CopyBackend};
use super::hold::PlaceHold;
use super::{CopyError, Tier, auth};

/// A large directory takes minutes to list its users.
const LISTING_LIMIT: Duration = Duration::from_secs(600);
/// How often dsync runs in one step. It asks for another run when the mailbox has changed meanwhile.
const ATTEMPTS: usize = 3;
/// Seconds for which dsync waits for the lock of another dsync. One that we have given up must not run much later.
const LOCK_WAIT: &str = "1";
/// Most folders that a message names.
const NAMED: usize = 5;

pub(super) fn run(tier: &Tier, request: &StartCopy) -> Result<CopyStatus, CopyError> {
    if request.step != CopyStep::Check {
        auth::check(&request.user, &tier.user_table.config().current())?;
    }
    if request.step == CopyStep::Auth {
        return Ok(CopyStatus::default());
    }
    // doveadm would take the name for a pattern.
    if request.user.contains(['*', '?']) {
        return Err(CopyError::Refused(
            "doveadm cannot name a user with * or ?".to_owned(),
        ));
    }
    let caller = Caller::new(tier, Duration::from_secs(request.seconds.into()))?;
    let mut copy = UserCopy {
        source: caller.backend(request.from)?,
        target: caller.backend(request.to)?,
        tier,
        request,
        caller,
    };
    match request.step {
        CopyStep::First => copy.first(),
        CopyStep::Last => copy.last(),
        CopyStep::Auth | CopyStep::Check => copy.check_backends().map(|()| CopyStatus::default()),
    }
}

pub(super) fn list_users(tier: &Tier, backend: BackendId) -> Result<CopyStatus, CopyError> {
    let caller = Caller::new(tier, LISTING_LIMIT)?;
    let backend = caller.backend(backend)?;
    let [answer] = caller.call([Call {
        backend: &backend,
        user: "",
        words: &["user", "--", "*"],
    }])?;
    let unlisted = |why: &str| {
        backend.failure(format!(
            "its userdb cannot list users, so use --from: {why}"
        ))
    };
    if !answer.is_ok() {
        return Err(unlisted(&answer.error()));
    }
    let list = serde_json::from_slice::<Value>(&answer.values);
    let list = list.and_then(|mut list| serde_json::from_value(list["userList"].take()));
    Ok(CopyStatus {
        users: list.map_err(|error| unlisted(&error.to_string()))?,
        ..CopyStatus::default()
    })
}

/// The first few, and how many more there are.
fn listed(items: &[String]) -> String {
    let named = items[..items.len().min(NAMED)].join("; ");
    match items.len().saturating_sub(NAMED) {
        0 => named,
        more => format!("{named}; and {more} more"),
    }
}

/// Which folders dsync looks into.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scan {
    /// Those whose counters differ. It misses changes that leave both sides with equal counters.
    Fast,
    Full,
}

/// The number of messages in a copy that equals its original, or all differences.
type Comparison = Result<u64, Vec<String>>;

struct UserCopy<'a> {
    tier: &'a Tier,
    request: &'a StartCopy,
    caller: Caller<'a>,
    source: CopyBackend,
    target: CopyBackend,
}

impl UserCopy<'_> {
    fn first(&mut self) -> Result<CopyStatus, CopyError> {
        self.begin()?;
        self.check_backends()?;
        self.prepare_target()?;
        // What the user has changed meanwhile is left to the last copy.
        let answer = self.mirror(Scan::Full)?;
        if !matches!(&*answer.status, "+" | "-CHANGED" | "-UNKNOWN") {
            return Err(self.dsync_failure(&answer));
        }
        // The last copy trusts this state, and the target may have got mail by another way meanwhile.
        let (mut original, mut copy) = self.folders_of_both()?;
        self.refuse_foreign_mail(&mut original, &mut copy)?;
        Ok(CopyStatus {
            messages: copy.message_count(),
            target_state: Some(copy.state()),
            ..CopyStatus::default()
        })
    }

    fn last(&mut self) -> Result<CopyStatus, CopyError> {
        self.begin()?;
        let [folders] = self.caller.call([self.at(&self.target, &FOLDERS)])?;
        if self.request.target_state != Some(self.folders(&self.target, &folders)?.state()) {
            self.check_backends()?;
            self.prepare_target()?;
        }
        let mut outcome = self.mirror_and_compare(Scan::Fast)?;
        if outcome.is_err() {
            outcome = self.mirror_and_compare(Scan::Full)?;
        }
        let differs =
            |all: Vec<String>| CopyError::Failed(format!("the copy differs: {}", listed(&all)));
        Ok(CopyStatus {
            messages: outcome.map_err(differs)?,
            ..CopyStatus::default()
        })
    }

    fn mirror_and_compare(&self, scan: Scan) -> Result<Comparison, CopyError> {
        let answer = self.mirror(scan)?;
        match answer.is_ok() {
            true => self.compare(),
            false => Err(self.dsync_failure(&answer)),
        }
    }

    fn at<'c>(&'c self, backend: &'c CopyBackend, words: &'c [&'c str]) -> Call<'c> {
        Call {
            backend,
            user: &self.request.user,
            words,
        }
    }

    fn folders(
        &self,
        backend: &CopyBackend,
        answer: &CommandAnswer,
    ) -> Result<MailInventory, CopyError> {
        backend.read(answer, |values| {
            MailInventory::of_folders(values, &self.request.exclude)
        })
    }

    fn dsync_failure(&self, answer: &CommandAnswer) -> CopyError {
        let (source, error) = (&self.source.location, answer.error());
        CopyError::Failed(format!(
            "dsync at {} from {source} has failed: {error}",
            self.target
        ))
    }

    /// Takes the user's place in both tags.
    fn begin(&mut self) -> Result<(), CopyError> {
        self.check_home()?;
        for backend in [&self.source, &self.target] {
            let hold = PlaceHold::take(self.tier, &self.request.user, backend)?;
            self.caller.holds.push(hold);
        }
        Ok(())
    }

    /// Fails unless the user lives at the source, and is suspended exactly for the last copy.
    fn check_home(&self) -> Result<(), CopyError> {
        let failed = |text: &str| Err(CopyError::Failed(text.to_owned()));
        let mailbox = self.request.user.as_bytes();
        let snapshot = self.tier.user_table.snapshot();
        let reason = suspension(mailbox, &snapshot).map(|record| reason_and_operator(record).0);
        match (self.request.step, reason) {
            (CopyStep::Last, Some(reason)) if reason.starts_with(MIGRATION) => {}
            (CopyStep::Last, _) => return failed("the user is not suspended for a migration"),
            (_, Some(_)) => return failed("the user is suspended"),
            (_, None) => {}
        }
        let map = self.tier.user_table.homes.map();
        let Some(map) = map.filter(|_| !snapshot.homes.awaits_records) else {
            return failed("this proxy has no user_map, or is still receiving the home records");
        };
        let home = map.home(mailbox, &snapshot).or_else(|| {
            let (sender, receiver) = mpsc::channel();
            map.ask(mailbox, Box::new(move |home| drop(sender.send(home))));
            receiver.recv().ok()
        });
        let is_at_source = home == Some(Ok(Some(self.source.tag.clone())));
        match is_at_source && self.source.tag != self.target.tag {
            true => Ok(()),
            false => failed("the user's home has changed, or is unknown"),
        }
    }

    /// Fails unless both backends answer, and open the mailbox that Homing means by the user's name.
    fn check_backends(&self) -> Result<(), CopyError> {
        if !self.caller.have_same_password(&self.source, &self.target) {
            let text = "the two tags have different doveadm passwords, but dsync logs in to the old backend with that of \
                        the new one: give both the same";
            return Err(CopyError::Failed(text.to_owned()));
        }
        let user = &self.request.user;
        let words = ["user", "--", user];
        let backends = [&self.source, &self.target];
        let answers = self.caller.call(backends.map(|backend| Call {
            backend,
            user: "",
            words: &words,
        }))?;
        let rules = self.tier.registry.names().unwrap_or_default();
        for (backend, answer) in backends.into_iter().zip(&answers) {
            if answer.status == "-NOUSER" {
                return Err(CopyError::Refused(format!(
                    "the userdb of {backend} does not know the user"
                )));
            }
            let fields =
                serde_json::from_slice::<Value>(backend.values(answer)?).unwrap_or_default();
            // Without that field the backend keeps the name.
            let theirs = fields[user]["user"].as_str().unwrap_or(user);
            if home_key(&rules.mailbox(theirs.as_bytes())) != home_key(user.as_bytes()) {
                let theirs = shown(theirs.as_bytes());
                return Err(CopyError::Failed(format!(
                    "{backend} opens the mailbox {theirs} for {user}, which is another one for Homing: compare \
                     auth_default_domain, auth_username_translation and username_alias_file with its settings"
                )));
            }
        }
        Ok(())
    }

    /// Refuses a target with mail of its own, and makes its INBOX fit the source's.
    fn prepare_target(&self) -> Result<(), CopyError> {
        let (source, target) = (&self.source, &self.target);
        let (mut original, mut copy) = self.folders_of_both()?;
        // dsync cannot mirror a missing INBOX, and Sieve scripts travel with it.
        if original.inbox().is_none() {
            let [created] = self.caller.call([self.at(source, &INBOX_ALONE)])?;
            source.values(&created)?;
            let [folders] = self.caller.call([self.at(source, &FOLDERS)])?;
            original = self.folders(source, &folders)?;
        }
        self.refuse_foreign_mail(&mut original, &mut copy)?;
        if let Some(inbox) = copy.inbox_to_adopt(&original) {
            let validity = inbox.uid_validity.to_string();
            let words = [
                "mailbox update",
                "-g",
                &inbox.guid,
                "-V",
                &validity,
                "--",
                "INBOX",
            ];
            let [answer] = self.caller.call([self.at(target, &words)])?;
            target.values(&answer)?;
        }
        Ok(())
    }

    /// Fails if the copy has mail that the original never had.
    fn refuse_foreign_mail(
        &self,
        original: &mut MailInventory,
        copy: &mut MailInventory,
    ) -> Result<(), CopyError> {
        if copy.message_count() == 0 || self.request.overwrite {
            return Ok(());
        }
        let (source, target) = (&self.source, &self.target);
        let [old, new] = self
            .caller
            .call([source, target].map(|backend| self.at(backend, &MESSAGE_ORIGINS)))?;
        source.read(&old, |values| original.add_origins(values))?;
        target.read(&new, |values| copy.add_origins(values))?;
        let foreign = copy.foreign_mail(original, self.last_migration());
        match foreign.is_empty() {
            true => Ok(()),
            false => Err(CopyError::Refused(format!(
                "{target} has mail that {source} never had ({}): merge or remove it, or use --overwrite to delete it",
                listed(&foreign)
            ))),
        }
    }

    /// The folders of the source and of the target.
    fn folders_of_both(&self) -> Result<(MailInventory, MailInventory), CopyError> {
        let (source, target) = (&self.source, &self.target);
        let [original, copy] = self
            .caller
            .call([source, target].map(|backend| self.at(backend, &FOLDERS)))?;
        Ok((
            self.folders(source, &original)?,
            self.folders(target, &copy)?,
        ))
    }

    /// When the user's mail was mirrored to the present home. `None`: the user has come there without a copy.
    fn last_migration(&self) -> Option<u64> {
        let (map, snapshot) = (
            self.tier.user_table.homes.map()?,
            self.tier.user_table.snapshot(),
        );
        let record = map.record(self.request.user.as_bytes(), &snapshot)?;
        record.is_copied.then_some(record.since.0)
    }

    /// Has the target mirror the source. Returns the answer of the last attempt.
    fn mirror(&self, scan: Scan) -> Result<CommandAnswer, CopyError> {
        let mut words = vec!["backup", "-l", LOCK_WAIT, "-R"];
        words.extend((scan == Scan::Full).then_some("-f"));
        for pattern in &self.request.exclude {
            words.extend(["-x", pattern]);
        }
        words.extend(["--", &self.source.location]);
        let mut attempts = 0;
        // The step's time limit ends the wait for another dsync.
        loop {
            self.check_home()?;
            let [answer] = self.caller.call([self.at(&self.target, &words)])?;
            let is_locked =
                answer.error().contains("dovecot-sync.lock") && answer.error().contains("imed out");
            attempts += usize::from(!is_locked);
            if answer.is_ok() || attempts == ATTEMPTS {
                return Ok(answer);
            }
        }
    }

    fn compare(&self) -> Result<Comparison, CopyError> {
        let (source, target) = (&self.source, &self.target);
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
        let copy = self.inventory(target, of_target)?;
        let differences = copy.differences(&self.inventory(source, of_source)?);
        Ok(match differences.is_empty() {
            true => Ok(copy.message_count()),
            false => Err(differences),
        })
    }

    /// From the four answers of [`UserCopy::compare`].
    fn inventory(
        &self,
        backend: &CopyBackend,
        answers: &[CommandAnswer],
    ) -> Result<MailInventory, CopyError> {
        let mut inventory = self.folders(backend, &answers[0])?;
        backend.read(&answers[1], |values| inventory.add_states(values))?;
        inventory.add_subscriptions(backend.values(&answers[2])?, &self.request.exclude);
        // A backend without Sieve does not know the command, or has no place for scripts.
        if !matches!(&*answers[3].status, "-" | "-NOTFOUND") {
            backend.read(&answers[3], |values| inventory.add_scripts(values))?;
        }
        Ok(inventory)
    }
}
