//! `migrate`: users go to another tag, with their mail (docs/migrate/dovecot-2.4.md).
//!
//! | module | what it is about |
//! |---|---|
//! | `user_list` | the users of `--from` |
//! | `selection` | the users of `--domain` and `--all-of` |
//! | `preflight`, `backend_checks` | what is checked before the first user |
//! | `dry_run` | what a migration would do |
//! | `run` | which users are migrated when |
//! | `failures` | who has failed in earlier runs |
//! | `interruption` | the signals that stop a run |
//! | `job` | the steps for one user |
//! | `groups` | users who share folders, and so migrate together |
//! | `note` | what a suspension says about its migration |
//! | `copier` | who copies the mail: the proxy, or the operator's command |
//! | `copy_command` | the operator's command |
//! | `link` | the connection to the proxy |
//! | `progress`, `report` | what is printed, and what is written to a file |

mod backend_checks;
mod copier;
mod copy_command;
mod dry_run;
mod failures;
mod groups;
mod interruption;
mod job;
mod link;
mod note;
mod preflight;
mod progress;
mod report;
mod run;
mod selection;
mod user_list;

use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, value_parser};

use crate::operator::connection::source::AdminOptions;
use crate::operator::failure::Failure;
use crate::operator::options::values;
use crate::operator::{Done, connect};
use backend_checks::BackendChecks;
use failures::FailureLog;
use homing_core::Mono;
use homing_mail::user_map::KnownTags;
use homing_os::clock;
use homing_wire::copy::DifferenceKind;
use homing_wire::record_text::MigrationNote;
use link::ReconnectingClient;
use note::Owner;
use progress::Progress;
use report::Report;
use selection::Selection;
use user_list::Wanted;

/// Most users at a time. More would wait for each other's questions to the ring.
const MAX_PARALLEL: i64 = 256;

#[derive(Args, Debug)]
pub(crate) struct MigrateArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// The new tag.
    #[arg(long, value_name = "TAG")]
    to: Option<String>,
    /// Migrate the users of this domain. The old backends list them.
    #[arg(long, value_name = "DOMAIN", conflicts_with_all = ["from", "user"], requires = "to")]
    domain: Option<String>,
    /// Migrate the users whose home is this tag. Its backends list them.
    #[arg(long, value_name = "TAG", conflicts_with_all = ["from", "user"], requires = "to")]
    all_of: Option<String>,
    /// Migrate the users of this file, one on each line; - is standard input. A second column of tags overrides TAG.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Copy by this shell command, and not by dsync. Its environment has HOMING_USER, HOMING_MAILBOX, HOMING_OLD_TAG,
    /// HOMING_NEW_TAG, HOMING_OLD_BACKEND and HOMING_NEW_BACKEND. Named backends also give HOMING_OLD_BACKEND_NAME and
    /// HOMING_NEW_BACKEND_NAME.
    #[arg(long, value_name = "COMMAND")]
    run: Option<String>,
    /// Users that are migrated at the same time.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = value_parser!(u32).range(1..=MAX_PARALLEL))]
    parallel: u32,
    /// Begin no more users after this local time.
    #[arg(long, value_name = "HH:MM", value_parser = moment)]
    until: Option<Mono>,
    /// Stop after this many failures in a row. Users who have failed in earlier runs come last, and do not count.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    max_failures: u32,
    /// How long each step waits for the proxies, such as "5 min" or 300.
    #[arg(long, value_name = "TIME", default_value = "60", value_parser = values::seconds)]
    timeout: NonZeroU32,
    /// How long one user's copy may take.
    #[arg(long, value_name = "TIME", default_value = "6h", value_parser = values::seconds)]
    copy_timeout: NonZeroU32,
    /// Neither copy nor compare the folders that fit this pattern, such as 'shared/*'. May be repeated.
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Migrate a user although the copy differs in these ways.
    #[arg(long, value_name = "KIND", value_delimiter = ',', value_parser = difference_kind())]
    accept: Vec<DifferenceKind>,
    /// Migrate users without those with whom they share folders.
    #[arg(long)]
    split_shared: bool,
    /// Copy by IMAP, although the old backends have a doveadm port.
    #[arg(long, conflicts_with = "run")]
    imapc: bool,
    /// Delete mail at the new backend that the old one never had.
    #[arg(long, conflicts_with = "run")]
    overwrite: bool,
    /// Let the copy send mail and passwords in clear text, although logins at the backends need TLS.
    #[arg(long, conflicts_with = "run")]
    allow_clear_text: bool,
    /// Append a line of JSON for each user to this file. With --domain and --all-of: migration-TIME.jsonl.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Answer the questions before the run with yes.
    #[arg(long)]
    yes: bool,
    /// Only show which users would go from which tag to which.
    #[arg(long)]
    dry_run: bool,
    /// Login name, as the old backend knows it.
    #[arg(required_unless_present_any = ["from", "domain", "all_of"])]
    user: Option<String>,
    /// The new tag, in place of --to.
    #[arg(conflicts_with = "to")]
    tag: Option<String>,
}

/// The next moment at which the clock shows this time.
fn moment(text: &str) -> Result<Mono, values::TimeOfDayError> {
    let seconds = u64::from(values::seconds_until(text)?.get());
    Ok(clock::mono().after(seconds * Mono::SECOND))
}

fn difference_kind() -> impl TypedValueParser<Value = DifferenceKind> {
    PossibleValuesParser::new(DifferenceKind::ALL.map(|(_, name)| name)).map(|name| {
        let found = DifferenceKind::ALL
            .into_iter()
            .find(|(_, known)| *known == name);
        found.expect("clap has checked the name").0
    })
}

/// The forms of the command, for its help.
pub(crate) const USAGE: &str = "homing user migrate [OPTIONS] <USER> <TAG>\n       \
    homing user migrate [OPTIONS] --to <TAG> <USER> | --domain <DOMAIN> | --all-of <TAG> | --from <FILE>";

pub(crate) fn run(args: &MigrateArgs) -> Done {
    if args
        .run
        .as_ref()
        .is_some_and(|command| command.trim().is_empty())
    {
        return Err(Failure::usage("--run: the command is empty"));
    }
    let mut client = connect(&args.common)?;
    let ring = preflight::check_ring(&mut client)?;
    let backends = client.hosts()?;
    let known = backends.iter().map(|backend| &backend.tag[..]).collect();
    let mut selection = Selection::of(args, &backends, &known)?;
    let users = match &mut selection {
        Some(selection) => selection.new_users(&mut client)?,
        None => wanted(args, &known)?,
    };
    let mut plan = preflight::Plan::of(&mut client, users)?;
    if args.dry_run {
        plan.tell_renamed();
        let checks = BackendChecks::run(&plan, &mut client, &backends, args);
        return dry_run::show(&plan, &checks, &mut client, args);
    }
    let uses_records = preflight::check_records(&mut client, &ring, args)?;
    plan.confirm(args, uses_records)?;
    let nobody = |failure: Failure| {
        Failure::new(
            failure.code,
            format!("nobody was migrated: {}", failure.text),
        )
    };
    let checks = BackendChecks::run(&plan, &mut client, &backends, args).map_err(nobody)?;
    checks.confirm()?;
    let mut failures = FailureLog::of_run(args);
    plan.defer(&failures);
    checks
        .trial(&plan, &mut client, &mut failures)
        .map_err(nobody)?;
    let report = Report::open(args, selection.is_some())?;
    let mut progress = Progress::new(&args.common, plan.users.len(), report);
    let shared = job::Shared::new(
        args,
        ReconnectingClient::new(&args.common, client),
        uses_records,
        &plan,
        checks,
    );
    let jobs = plan.into_jobs(&mut progress);
    run::Run::new(args, shared, &mut progress, jobs, failures).complete();
    if let Some(selection) = &mut selection {
        selection.name_latecomers(&args.common, &mut progress);
    }
    progress.finish()
}

/// The process on this machine that still works on the migration which gave this reason for a suspension.
pub(crate) fn running_here(why: &str) -> Option<i32> {
    let note = MigrationNote::parse(why)?;
    match (Owner::of(&note), note.session) {
        (Owner::Running(_), Some(session)) => note::session_member(session),
        (Owner::Running(pid) | Owner::Command(pid), _) => Some(pid),
        (Owner::Unknown | Owner::Gone, _) => None,
    }
}

fn wanted(args: &MigrateArgs, known: &KnownTags) -> Result<Vec<Wanted>, Failure> {
    let (user, tag) = (args.user.as_deref(), args.tag.as_deref());
    match (&args.from, user, tag.or(args.to.as_deref())) {
        // The only word is the tag.
        (Some(file), word, None) => user_list::read(file, word, known),
        (Some(file), None, tag) => user_list::read(file, tag, known),
        (None, Some(user), Some(tag)) => {
            let wanted = Wanted::new(user, tag, known);
            Ok(vec![wanted.map_err(|fault| fault.failure(""))?])
        }
        _ => Err(Failure::usage("give USER TAG, or --from FILE [TAG]")),
    }
}
