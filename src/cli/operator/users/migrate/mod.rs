//! `migrate`: users go to another tag, while a command of the operator's copies their mail (docs/homes.md).
//!
//! | module | what it is about |
//! |---|---|
//! | `user_list` | the users of `--from` |
//! | `dry_run` | what a migration would do |
//! | `run` | which users are migrated when |
//! | `job` | the steps for one user |
//! | `note` | what a suspension says about its migration |
//! | `copy_command` | the operator's command |
//! | `link` | the connection to the director |
//! | `progress` | what is printed |

mod copy_command;
mod dry_run;
mod job;
mod link;
mod note;
mod progress;
mod run;
mod user_list;

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::{Args, value_parser};

use super::suspensions;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::safe;
use crate::operator::failure::Failure;
use crate::operator::options::values;
use crate::operator::{Done, connect};
use homing_api::homes::RingHomes;
use homing_mail::user_map::KnownTags;
use note::{Note, Owner};
use user_list::Wanted;

/// Most users at a time. More would wait for each other's questions to the ring.
const MAX_PARALLEL: i64 = 256;

#[derive(Args, Debug)]
pub(crate) struct MigrateArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// Shell command that copies one user's mail, and then changes the map. Its environment has HOMING_USER,
    /// HOMING_OLD_TAG, HOMING_NEW_TAG, HOMING_OLD_BACKEND and HOMING_NEW_BACKEND. Named backends also give
    /// HOMING_OLD_BACKEND_NAME and HOMING_NEW_BACKEND_NAME.
    #[arg(long, value_name = "COMMAND")]
    run: String,
    /// Migrate the users of this file, one on each line; - is standard input. A second column overrides TAG.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Users that are migrated at the same time.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = value_parser!(u32).range(1..=MAX_PARALLEL))]
    parallel: u32,
    /// Stop after this many failures in a row.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    max_failures: u32,
    /// How long each step waits for the proxies, such as "5 min" or 300. COMMAND has no limit.
    #[arg(long, value_name = "TIME", default_value = "60", value_parser = values::seconds)]
    timeout: NonZeroU32,
    /// Only show which users would go from which tag to which.
    #[arg(long)]
    dry_run: bool,
    /// Login name. With --from it is left out.
    #[arg(required_unless_present = "from")]
    user: Option<String>,
    /// The new tag.
    #[arg(required_unless_present = "from")]
    tag: Option<String>,
}

pub(crate) fn run(args: &MigrateArgs) -> Done {
    if args.run.trim().is_empty() {
        return Err(Failure::usage("--run: the command is empty"));
    }
    let mut client = connect(&args.common)?;
    check_ring(&mut client)?;
    let hosts = client.hosts()?;
    let users = wanted(args, &hosts.iter().map(|it| &it.tag[..]).collect())?;
    if args.dry_run {
        return dry_run::show(&mut client, &users, &args.common);
    }
    let shared = job::Shared {
        link: link::ReconnectingClient::new(&args.common, client),
        command: &args.run,
        seen: BTreeSet::new(),
        has_room: false,
    };
    run::Run::new(args, shared, users).complete().finish()
}

/// The process on this machine that still works on the migration which gave this reason for a suspension.
pub(crate) fn running_here(why: &str) -> Option<i32> {
    let note = Note::parse(why)?;
    match note.owner() {
        Owner::Running(_) => note::session_member(note.session),
        Owner::Command(pid) => Some(pid),
        Owner::Unknown | Owner::Gone => None,
    }
}

fn wanted(args: &MigrateArgs, known: &KnownTags) -> Result<Vec<Wanted>, Failure> {
    match (&args.from, args.user.as_deref(), args.tag.as_deref()) {
        // The only word is the tag.
        (Some(file), tag, None) => user_list::read(file, tag, known),
        (None, Some(user), Some(tag)) => {
            let wanted = Wanted::new(user, tag, known);
            Ok(vec![wanted.map_err(|it| it.failure(""))?])
        }
        _ => Err(Failure::usage("give USER TAG, or --from FILE [TAG]")),
    }
}

/// Refuses what would fail for every user, before anybody is suspended.
fn check_ring(client: &mut Client) -> Result<(), Failure> {
    suspensions::list(client, Some(""))?;
    let question = RingHomes {
        reread: true,
        ..RingHomes::default()
    };
    match client.call(question)??.unfit_for_migration() {
        Some(obstacle) => Err(Failure::temporary(safe(&obstacle.to_string()))),
        None => Ok(()),
    }
}
