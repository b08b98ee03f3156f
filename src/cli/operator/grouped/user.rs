//! `homing user`.

use std::num::NonZeroU32;

use clap::{Args, Subcommand};

use super::pace::PaceArgs;
use crate::operator::Done;
use crate::operator::connection::source::{AdminOptions, Source};
use crate::operator::options::values;
use crate::operator::proxy::mail;
use crate::operator::tier::TierOptions;
use crate::operator::users::home_records::{self, HomeArgs};
use crate::operator::users::migrate::{self, MigrateArgs};
use crate::operator::users::suspensions::{self, ResumeArgs, SuspendArgs};
use crate::operator::users::trace::{self, TraceArgs};
use crate::operator::users::{placement, show, why};
use homing_api::operator::users::KickUser;
use homing_api::requests::RingSessions;
use homing_wire::identity::BackendId;

#[derive(Subcommand, Debug)]
pub(crate) enum UserCommand {
    /// Show whether a user can log in, with the user's sessions, failed logins and deliveries.
    Show(UserShowArgs),
    /// Show the sessions of a user, or of all users.
    Sessions(UserSessionsArgs),
    /// Show the last failed logins of all users, or the accounts under attack.
    Failures(UserFailuresArgs),
    /// Print a user's commands and responses live, for 15 minutes at most.
    Trace(TraceArgs),
    /// End a user's sessions at once.
    Kick(UserKickArgs),
    /// Move a user to another backend, gracefully.
    Move(UserMoveArgs),
    /// End a user's sessions, and let logins and deliveries fail temporarily until `resume`; or list the suspensions.
    Suspend(SuspendArgs),
    /// Lift a user's suspension.
    Resume(ResumeArgs),
    /// Show, set or remove a user's home record; or export the records.
    #[command(override_usage = home_records::USAGE)]
    Home(HomeArgs),
    /// Move users to another tag, with their mail.
    #[command(override_usage = migrate::USAGE)]
    Migrate(Box<MigrateArgs>),
}

#[derive(Args, Debug)]
pub(crate) struct UserShowArgs {
    #[command(flatten)]
    options: TierOptions,
    /// Login name, however it is typed.
    user: String,
}

#[derive(Args, Debug)]
pub(crate) struct UserSessionsArgs {
    #[command(flatten)]
    options: TierOptions,
    /// Only those at this backend: an address, or the name of a named backend.
    #[arg(long, value_name = "HOST", value_parser = values::backend)]
    backend: Option<BackendId>,
    /// Login name, however it is typed.
    user: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct UserFailuresArgs {
    #[command(flatten)]
    options: TierOptions,
    /// List the accounts under a brute force attack.
    #[arg(long, conflicts_with = "local")]
    attacks: bool,
}

#[derive(Args, Debug)]
pub(crate) struct UserKickArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// End each session when it is idle, and the rest after this time, such as 2h or 90s.
    #[arg(long, value_name = "TIME", value_parser = values::seconds)]
    within: Option<NonZeroU32>,
    /// Login name.
    user: String,
}

#[derive(Args, Debug)]
pub(crate) struct UserMoveArgs {
    #[command(flatten)]
    common: AdminOptions,
    #[command(flatten)]
    pace: PaceArgs,
    /// Login name.
    user: String,
    /// The backend; of a name with several addresses the first.
    host: String,
}

impl UserCommand {
    pub(super) fn run(self) -> Done {
        match self {
            UserCommand::Show(args) => show::run(&args.options, &args.user),
            UserCommand::Sessions(args) => sessions(args),
            UserCommand::Failures(args) if args.attacks => why::attacks(&args.options.common),
            UserCommand::Failures(args) => {
                why::failures_of_ring(&args.options.common, args.options.local)
            }
            UserCommand::Trace(args) => trace::run(&args),
            UserCommand::Kick(args) => {
                let kick = KickUser {
                    user: args.user,
                    passdb_field: None,
                    graceful: args.within,
                    counts: true,
                };
                placement::kick(&args.common, &kick)
            }
            UserCommand::Move(args) => move_user(args),
            UserCommand::Suspend(args) => suspensions::suspend(&args),
            UserCommand::Resume(args) => suspensions::resume(&args),
            UserCommand::Home(args) => home_records::run(&args),
            UserCommand::Migrate(args) => migrate::run(&args),
        }
    }
}

fn sessions(args: UserSessionsArgs) -> Done {
    let TierOptions { common, local } = args.options;
    let request = RingSessions {
        user: args.user,
        backend: args.backend,
        limit: None,
    };
    match local {
        true => mail::of_proxy(&common, &request),
        false => mail::of_ring(&common, request),
    }
}

fn move_user(args: UserMoveArgs) -> Done {
    let source = Source::new(&args.common);
    match args.pace.dry_run {
        true => placement::plan_move(&args.common, &args.user, &args.host),
        false => placement::move_user(&source, &args.user, &args.host, args.pace.within()),
    }
}
