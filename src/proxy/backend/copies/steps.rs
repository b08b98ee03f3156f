//! The steps of a user's copy. Both copies mirror, so each checks for itself that the user does not live at the target.

use std::sync::mpsc;
use std::time::Duration;

use homing_core::suspension::{MIGRATION, reason_and_operator};
use homing_mail::check::Route;
use homing_mail::doveadm::CommandAnswer;
use homing_mail::doveadm::inventory::MailInventory;
use homing_mail::name::home_key;
use homing_mail::shown;
use homing_user_table::homes::suspension;
use homing_wire::copy::{CopyStatus, CopyStep, StartCopy};
use homing_wire::identity::BackendId;
use serde_json::Value;

use super::backends::{Call, Caller, CopyBackend};
use super::hold::PlaceHold;
use super::survey::{Inventories, Survey};
use super::{CopyError, Tier, auth, privacy};

/// A large directory takes minutes to list its users.
const LISTING_LIMIT: Duration = Duration::from_secs(600);
/// How often dsync runs in one step. It asks for another run when the mailbox has changed meanwhile.
const ATTEMPTS: usize = 3;
/// Seconds for which dsync waits for the lock of another dsync. One that we have given up must not run much later.
const LOCK_WAIT: &str = "1";
/// Most folders that a message names.
const NAMED: usize = 5;

pub(super) fn run(tier: &Tier, request: &StartCopy) -> Result<CopyStatus, CopyError> {
    let route = match auth::route(&request.user, &tier.user_table.config().current()) {
        // The check is about the backends. What concerns this user alone is reported by the first copy.
        Err(_) if request.step == CopyStep::Check => None,
        route => route?,
    };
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
    copy.check_privacy(route.as_ref())?;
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
        let before = self.prepare_target()?;
        // What the user has changed meanwhile is left to the last copy.
        let answer = self.mirror(Scan::Full)?;
        if !matches!(&*answer.status, "+" | "-CHANGED" | "-UNKNOWN") {
            return Err(self.dsync_failure(&answer));
        }
        // The last copy trusts this state, and the target may have got mail by another way meanwhile.
        let found = self.survey().after_mirror()?;
        self.refuse_foreign_mail(&found)?;
        // After another status a folder may be missing for now. The comparison of the last copy finds it then.
        if answer.is_ok() {
            self.refuse_left_folders(&before, &found)?;
        }
        Ok(CopyStatus {
            messages: found.copy.message_count(),
            target_state: Some(found.copy.state()),
            ..CopyStatus::default()
        })
    }

    fn last(&mut self) -> Result<CopyStatus, CopyError> {
        self.begin()?;
        let Inventories { original, copy } = self.survey().unchecked_folders()?;
        if self.request.target_state != Some(copy.state()) || !copy.is_same_account(&original) {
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

    fn survey(&self) -> Survey<'_> {
        Survey {
            caller: &self.caller,
            request: self.request,
            source: &self.source,
            target: &self.target,
        }
    }

    fn ask_target(&self, words: &[&str]) -> Result<CommandAnswer, CopyError> {
        let [answer] = self.caller.call([Call {
            backend: &self.target,
            user: &self.request.user,
            words,
        }])?;
        Ok(answer)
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

    /// Fails if logins need TLS, and the copy would not have it. `route`: what the auth service says of the user.
    fn check_privacy(&self, route: Option<&Route>) -> Result<(), CopyError> {
        if self.request.allow_clear_text {
            return Ok(());
        }
        let [source, target] =
            [&self.source, &self.target].map(|backend| self.caller.privacy(backend, route));
        privacy::check(source, target).map_err(|error| CopyError::Failed(error.to_string()))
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

    /// Refuses a target with mail of its own, and makes its INBOX fit the source's. Returns what the source has.
    fn prepare_target(&self) -> Result<MailInventory, CopyError> {
        self.survey().create_inboxes()?;
        let found = self.survey().before_mirror()?;
        self.refuse_foreign_mail(&found)?;
        if let Some(inbox) = found.copy.inbox_to_adopt(&found.original) {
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
            self.target.values(&self.ask_target(&words)?)?;
        }
        Ok(found.original)
    }

    /// Fails if the copy has mail that the original never had.
    fn refuse_foreign_mail(&self, found: &Inventories) -> Result<(), CopyError> {
        if self.request.overwrite {
            return Ok(());
        }
        let (source, target) = (&self.source, &self.target);
        let foreign = found
            .copy
            .foreign_mail(&found.original, self.last_migration());
        match foreign.is_empty() {
            true => Ok(()),
            false => Err(CopyError::Refused(format!(
                "{target} has mail that {source} never had ({}): merge or remove it, or use --overwrite to delete it",
                listed(&foreign)
            ))),
        }
    }

    /// Fails if a mirror that has succeeded has left out folders. `before`: what the source had at its start.
    fn refuse_left_folders(
        &self,
        before: &MailInventory,
        found: &Inventories,
    ) -> Result<(), CopyError> {
        let (source, target) = (&self.source, &self.target);
        let location = &source.location;
        let left = found.copy.left_behind(before, &found.original);
        match left.is_empty() {
            true => Ok(()),
            false => Err(CopyError::Refused(format!(
                "{source} has a namespace that dsync does not copy ({}): copy it by `doveadm backup -u USER -R -n PREFIX \
                 {location}` at {target}, or use --exclude to leave it behind",
                listed(&left)
            ))),
        }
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
            let answer = self.ask_target(&words)?;
            let is_locked =
                answer.error().contains("dovecot-sync.lock") && answer.error().contains("imed out");
            attempts += usize::from(!is_locked);
            if answer.is_ok() || attempts == ATTEMPTS {
                return Ok(answer);
            }
        }
    }

    fn compare(&self) -> Result<Comparison, CopyError> {
        let Inventories { original, copy } = self.survey().for_comparison()?;
        let differences = copy.differences(&original);
        Ok(match differences.is_empty() {
            true => Ok(copy.message_count()),
            false => Err(differences),
        })
    }
}
