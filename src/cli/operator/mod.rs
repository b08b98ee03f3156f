//! The commands for operators, over the admin protocol: what `doveadm director` does, and more.
//!
//! | module | what |
//! |---|---|
//! | `grouped` | `homing backend`, `user` and `proxy`: their command lines, and what each calls |
//! | `options` | the command lines of doveadm's verbs and of special tasks; their values |
//! | `tier` | what all proxies say: `top`, `events`, and the lists |
//! | `connection` | where the proxy is, and one connection to it |
//! | `display` | tables, JSON, and what several commands print |
//! | `failure` | how a command fails; exit codes |
//! | `backends` | the commands about backends |
//! | `users` | the commands about users |
//! | `init` | `homing config init` |
//! | `login_check` | `homing check --login` |
//! | `ring` | the commands about the ring |
//! | `proxy` | the commands about a running proxy: sessions, bans, listeners |

mod backends;
mod connection;
mod display;
mod failure;
mod grouped;
mod init;
mod login_check;
mod options;
mod proxy;
mod ring;
mod tier;
mod users;

use std::path::Path;
use std::process::ExitCode;

pub(super) use connection::client::Client;
pub(super) use connection::place::Place;
pub(super) use failure::Failure;
pub(super) use grouped::{GroupedCommand, TierCommand};
pub(super) use init::{InitArgs, run as init};
pub(super) use login_check::LoginArgs;
pub(super) use options::args::OperatorCommand;
pub(super) use proxy::trust::remarks as trust_remarks;
pub(super) use tier::call;
pub(super) use tier::settings::{ConfigShowArgs, show as show_config};
pub(super) use tier::verdict::reject_check;

use backends::up::{self, Afterwards};
use backends::{changes, drain, flush, restore};
use connection::source::{AdminOptions, Source};
use failure::Outcome;
use proxy::{histogram, requests};
use ring::members;
use users::{placement, user_map, why};

use connection::backends::Target;
use homing_api::operator::backends::BackendChange;
use homing_api::operator::flush::FlushOptions;
use homing_api::operator::users::KickUser;
use homing_settings::Config;

/// Runs one command; its exit status.
pub(super) fn run(command: &OperatorCommand) -> ExitCode {
    exit(match command {
        OperatorCommand::Map(args) => placement::map(args),
        OperatorCommand::Add(args) => changes::add(args, false),
        OperatorCommand::Update(args) => changes::change(
            &args.common,
            &Target::from(&args.host),
            BackendChange::Weight(args.weight),
        ),
        OperatorCommand::Up(args) => {
            up::up(&args.common, &Target::from(&args.host), Afterwards::Hold)
        }
        OperatorCommand::Down(args) => {
            changes::change(&args.common, &Target::from(&args.host), BackendChange::Down)
        }
        OperatorCommand::Remove(args) => changes::change(
            &args.common,
            &Target::from(&args.host),
            BackendChange::Remove,
        ),
        OperatorCommand::Flush(args) => {
            let options = FlushOptions {
                force: args.force_flush,
                max_parallel: args.max_parallel,
                graceful: None,
            };
            let host = Some(args.host.as_str()).filter(|host| *host != "all");
            flush::run(&args.common, host, &options, false)
        }
        OperatorCommand::Move(args) => {
            let source = Source::new(&args.common).hashing(&args.hash);
            placement::move_user(&source, &args.user, &args.host, None)
        }
        OperatorCommand::Kick(args) => {
            let kick = KickUser {
                user: args.user.clone(),
                passdb_field: args.passdb_field.clone(),
                graceful: None,
                counts: true,
            };
            placement::kick(&args.common, &kick)
        }
        OperatorCommand::Drain(args) => drain::run(args),
        OperatorCommand::Request(command) => requests::run(command),
        OperatorCommand::UserMap(args) => user_map::run(args),
        OperatorCommand::Dump(args) => restore::dump(args),
        OperatorCommand::Restore(args) => restore::restore(args),
        OperatorCommand::Ring(args) => members::run(args),
        OperatorCommand::Why(args) => why::run(args),
        OperatorCommand::Histogram(args) => histogram::run(args),
    })
}

/// The logins of `homing check`, if it was asked for any. `file` has the `settings`.
pub(super) fn check_logins(args: &LoginArgs, settings: &Config, file: &Path) -> ExitCode {
    exit(login_check::run(args, settings, file))
}

/// A paragraph that fits the terminal, with all lines but the first behind `indent` blanks.
pub(super) fn folded(text: &str, indent: usize) -> String {
    display::output::folded(text, indent, display::output::terminal())
}

/// Prints the failure of a command, if any, and returns its exit status.
pub(super) fn exit(done: Done) -> ExitCode {
    match done {
        Ok(outcome) => ExitCode::from(outcome.status()),
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::from(failure.code as u8)
        }
    }
}

/// A command's end: it may have failed in part, and said so.
type Done = Result<Outcome, Failure>;

/// The proxy that the operator means.
fn connect(common: &AdminOptions) -> Result<Client, Failure> {
    Source::new(common).connect()
}
