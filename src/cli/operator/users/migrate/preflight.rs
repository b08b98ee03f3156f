//! What would fail for every user, or surprise the operator, is found before anybody is suspended.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use super::MigrateArgs;
use super::failures::FailureLog;
use super::groups::Membership;
use super::job::Job;
use super::progress::{Ending, Progress, Verdict};
use super::user_list::Wanted;
use crate::operator::connection::client::Client;
use crate::operator::display::output::safe;
use crate::operator::failure::{Code, Failure};
use crate::operator::users::suspensions::refusal;
use crate::operator::users::{home_records, suspensions};
use homing_api::homes::{HomesReport, RingHomes};
use homing_api::operator::conversation::block_on;
use homing_api::operator::homes::initialise;
use homing_api::user_tag::{FindTag, UserTag};
use homing_mail::name::home_key;
use homing_wire::words::counted;

/// Most changed names that are shown.
const NAMED: usize = 20;

/// Returns what the proxies have said.
pub(super) fn check_ring(client: &mut Client) -> Result<HomesReport, Failure> {
    suspensions::list(client, Some(""))?;
    let question = RingHomes {
        reread: true,
        ..RingHomes::default()
    };
    let report = client.call(question)??;
    match report.unfit_for_migration() {
        Some(obstacle) => Err(Failure::temporary(safe(&obstacle.to_string()))),
        None => Ok(report),
    }
}

/// Whether the new homes become records. Only a command of `--run` can do without them, since it may change the map.
pub(super) fn check_records(
    client: &mut Client,
    ring: &HomesReport,
    args: &MigrateArgs,
) -> Result<bool, Failure> {
    if args.run.is_some() && !ring.requires_records() {
        return Ok(false);
    }
    let ring = block_on(initialise(client, false, args.timeout))?.map_err(refusal)?;
    match ring.requires_records() {
        true => Ok(true),
        false => Err(Failure::new(
            Code::Settings,
            format!(
                "nobody was migrated yet. {} Then repeat the command",
                home_records::advice(&ring)
            ),
        )),
    }
}

/// What the proxy knows of a name. It fails while the map does not answer, since the user might be left out.
pub(super) fn find_home(client: &mut Client, name: &str) -> Result<UserTag, Failure> {
    let user = name.to_owned();
    let home = client.call(FindTag { user })??;
    match home.problem().filter(|_| home.map_error.is_some()) {
        Some(problem) => Err(Failure::temporary(safe(&problem))),
        None => Ok(home),
    }
}

/// A user of the run, and what the proxy knows of the name.
pub(super) struct PlannedUser {
    pub wanted: Wanted,
    pub home: UserTag,
    /// Another account of the old backend that Homing takes for the same mailbox.
    twin: Option<String>,
    /// Another new tag that the list gives the same mailbox.
    other_tag: Option<String>,
    /// An earlier line of the list names the same mailbox.
    pub is_repeated: bool,
}

impl PlannedUser {
    /// Why the user is not migrated.
    pub(super) fn refusal(&self) -> Option<String> {
        if let Some(other) = &self.other_tag {
            return Some(format!(
                "the list gives this mailbox two tags, {} and {other}: remove one",
                self.wanted.tag
            ));
        }
        let (twin, mailbox) = (self.twin.as_ref()?, &self.home.user);
        Some(format!(
            "the backend also has the account {twin}, and both are the mailbox {mailbox} for Homing, so one would lose \
             its mail: correct recipient_delimiter or the aliases"
        ))
    }

    fn is_renamed(&self) -> bool {
        self.home.user.to_lowercase() != self.wanted.user.trim().to_lowercase()
    }

    /// The old and the new tag.
    pub(super) fn tags(&self) -> [String; 2] {
        [
            self.home.tag.clone().unwrap_or_default(),
            self.wanted.tag.clone(),
        ]
    }

    pub(super) fn must_move(&self) -> bool {
        self.refusal().is_none()
            && self
                .home
                .tag
                .as_ref()
                .is_some_and(|tag| *tag != self.wanted.tag)
    }
}

/// The users of a run.
pub(super) struct Plan {
    pub users: Vec<PlannedUser>,
}

impl Plan {
    pub(super) fn of(client: &mut Client, users: Vec<Wanted>) -> Result<Plan, Failure> {
        let mut planned: Vec<PlannedUser> = Vec::new();
        let mut first_lines = BTreeMap::new();
        for wanted in users {
            let home = find_home(client, &wanted.user)?;
            let key = home_key(home.user.as_bytes()).into_owned();
            let first = *first_lines.entry(key).or_insert(planned.len());
            let mut user = PlannedUser {
                wanted,
                home,
                twin: None,
                other_tag: None,
                is_repeated: first < planned.len(),
            };
            match planned.get_mut(first) {
                Some(earlier) if user.wanted.is_account => {
                    earlier.twin = Some(user.wanted.user.clone());
                    user.twin = Some(earlier.wanted.user.clone());
                }
                Some(earlier) if earlier.wanted.tag != user.wanted.tag => {
                    earlier.other_tag = Some(user.wanted.tag.clone());
                    user.other_tag = Some(earlier.wanted.tag.clone());
                }
                _ => {}
            }
            planned.push(user);
        }
        Ok(Plan { users: planned })
    }

    /// Puts the users last who have failed before. One who is left suspended must not wait.
    pub(super) fn defer(&mut self, failures: &FailureLog) {
        self.users.sort_by_cached_key(|user| {
            let rank = failures.rank(&user.wanted.user, &user.wanted.tag);
            rank.filter(|_| user.home.suspension.is_none())
        });
    }

    /// Whether Dovecot's auth may name the tag or the backend of a user.
    pub(super) fn auth_may_override(&self) -> bool {
        self.users.iter().any(|user| user.home.auth_may_override)
    }

    /// Names the users whose mailbox has another name than the one that was given. Returns whether there are any.
    pub(super) fn tell_renamed(&self) -> bool {
        let is_meant = |user: &&PlannedUser| user.is_renamed() && user.must_move();
        let renamed = Vec::from_iter(self.users.iter().filter(is_meant));
        for user in renamed.iter().take(NAMED) {
            let text = format!(
                "{} is a name of the mailbox {}",
                user.wanted.user, user.home.user
            );
            eprintln!("homing: {}", safe(&text));
        }
        if let more @ 1.. = renamed.len().saturating_sub(NAMED) {
            eprintln!("homing: and {}", counted(more, "more name"));
        }
        !renamed.is_empty()
    }

    /// Asks the operator what Homing cannot know.
    pub(super) fn confirm(&self, args: &MigrateArgs, uses_records: bool) -> Result<(), Failure> {
        if self.tell_renamed() {
            ask(
                "Give these mailboxes the new home, under all their names",
                args,
            )?;
        }
        if uses_records && self.users.iter().any(|user| user.home.has_auth_server) {
            eprintln!(
                "homing: a backend that the auth server names wins over a home record, and Homing cannot ask it"
            );
            ask("Does the auth server name no backend for these users", args)?;
        }
        Ok(())
    }

    /// A job for each mailbox. The other users are reported.
    pub(super) fn into_jobs(self, progress: &mut Progress<'_>) -> Vec<Job> {
        let mut jobs = Vec::new();
        for user in self.users {
            let refusal = user.refusal();
            let Wanted {
                user: name, tag, ..
            } = user.wanted;
            match refusal {
                Some(why) => progress.note(name, tag, Ending::new(Verdict::Refused, why)),
                None if user.is_repeated => progress.note(
                    user.home.user,
                    tag,
                    Ending::new(Verdict::Skipped, "listed twice"),
                ),
                None => jobs.push(Job::new(
                    user.home.user.clone(),
                    name,
                    tag,
                    Membership::alone(jobs.len(), &user.home.user),
                )),
            }
        }
        jobs
    }
}

/// Fails unless the operator agrees.
pub(super) fn ask(question: &str, args: &MigrateArgs) -> Result<(), Failure> {
    if args.yes {
        return Ok(());
    }
    let mut answer = String::new();
    if std::io::stdin().is_terminal() {
        eprintln!("{question}? [y/N]");
        // No answer is no.
        let _ = std::io::stdin().read_line(&mut answer);
    }
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::usage(format!(
            "nobody was migrated. {question}? Then repeat the command with --yes"
        ))),
    }
}
