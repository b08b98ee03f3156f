//! `suspend` and `resume`.

use std::num::NonZeroU32;

use clap::Args;

use super::migrate;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table, safe};
use crate::operator::display::sessions;
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::values;
use crate::operator::{Done, connect};
use homing_api::homes::{ListSuspensions, Suspension};
use homing_api::operator::suspensions::{ResumeUser, SuspendUser, SuspensionChanged};
use homing_api::requests::ApiError;

/// How many seconds the end of a suspension may take to reach all disks.
const RESUME_TIMEOUT: u32 = 10;

#[derive(Args, Debug)]
pub(crate) struct SuspendArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// The reason, shown in the list of suspensions.
    #[arg(long, value_name = "TEXT", requires = "user")]
    why: Option<String>,
    /// How long to wait for the user's sessions to end, such as "5 min" or 300. The user stays suspended after that.
    #[arg(long, value_name = "TIME", default_value = "60", value_parser = values::seconds)]
    timeout: NonZeroU32,
    /// Login name. Without it the suspensions are shown.
    user: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct ResumeArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// Login name.
    user: String,
}

/// The suspensions of all users, or of one.
pub(crate) fn list(client: &mut Client, user: Option<&str>) -> Result<Vec<Suspension>, Failure> {
    let request = ListSuspensions {
        user: user.map(str::to_owned),
        ..ListSuspensions::default()
    };
    Ok(client.call(request)??.items)
}

pub(crate) fn suspend(args: &SuspendArgs) -> Done {
    let mut client = connect(&args.common)?;
    let all = list(&mut client, args.user.as_deref())?;
    let Some(user) = &args.user else {
        output::list(args.common.json, &all, || {
            table(&all).wide(args.common.wide)
        })?;
        return Ok(Outcome::default());
    };
    let changed = client.run(&SuspendUser {
        user: user.clone(),
        why: args.why.clone().unwrap_or_default(),
        timeout: args.timeout.get(),
    })?;
    let mut changed = changed.map_err(refusal)?;
    changed.open.older_proxies = None;
    name_left_open(&changed);
    tell(&args.common, &changed, "suspended")?;
    match changed.unconfirmed.is_empty() {
        true => Ok(Outcome::default()),
        false => Err(Failure::temporary(format!(
            "{} stays suspended, but the mailbox may still be in use: repeat the command, or run `homing user resume`",
            safe(&changed.user)
        ))),
    }
}

/// Warns of the ways to the mailbox that the suspension does not close.
fn name_left_open(changed: &SuspensionChanged) {
    let (user, open) = (&changed.user, &changed.open);
    sessions::name_mailboxes(
        user,
        &open.mailboxes,
        "which stays open under its other names",
    );
    sessions::name_same_hash(user, open.sessions_of_other_names);
    for name in &open.other_names {
        eprintln!(
            "{}: suspend {} too if it opens the same mailbox",
            safe(user),
            safe(name)
        );
    }
}

pub(crate) fn resume(args: &ResumeArgs) -> Done {
    let mut client = connect(&args.common)?;
    let found = list(&mut client, Some(&args.user))?;
    if let Some(pid) = found.first().and_then(|it| migrate::running_here(&it.why)) {
        return Err(Failure::temporary(format!(
            "{} is being migrated, and new mail could be lost: wait for process {pid}, or end it",
            safe(&args.user)
        )));
    }
    let changed = client.run(&ResumeUser {
        user: args.user.clone(),
        timeout: RESUME_TIMEOUT,
    })?;
    tell(&args.common, &changed.map_err(refusal)?, "resumed")?;
    Ok(Outcome::default())
}

pub(super) fn refusal(error: ApiError) -> Failure {
    match error {
        ApiError::Invalid(text) => Failure::usage(safe(&text)),
        ApiError::NotFound(text) => Failure::not_found(safe(&text)),
        ApiError::Refused(text) | ApiError::TryAgain(text) => Failure::temporary(safe(&text)),
    }
}

fn tell(common: &AdminOptions, changed: &SuspensionChanged, state: &str) -> Result<(), Failure> {
    for it in &changed.unconfirmed {
        eprintln!("homing: not confirmed: {}", safe(&it.reason));
    }
    if common.reports_changes() {
        eprintln!("{}: {state}", safe(&changed.user));
    }
    match common.json {
        true => output::json(changed),
        false => Ok(()),
    }
}

fn table(all: &[Suspension]) -> Table {
    let mut table = Table::new(&["user", "since@", "why", "by"]).leaving(&["by"]);
    for it in all {
        let (user, since) = (it.user.clone(), output::time(it.since));
        table.row([user, since, it.why.clone(), it.by.clone()]);
    }
    table
}
