//! The commands for operators, over the admin protocol: what `doveadm director` does, and more.
//!
//! | file | what |
//! |---|---|
//! | `place`, `client`, `failure` | where the director is; one connection; exit codes |
//! | `args`, `values`, `source` | the options, and how they are read; what the settings say |
//! | `output`, `table` | what is printed; how a table fits a terminal |
//! | `hosts`, `users`, `ring` | the commands of `doveadm director` |
//! | `certificates` | certificates for the ring |
//! | `up` | a backend comes back |
//! | `sessions` | what is said of sessions that an order was to end |
//! | `drain` | a backend is emptied gradually |
//! | `health` | what checks of backends say |
//! | `logins` | whether everybody can log in |
//! | `sandbox` | which layers of the sandbox are in force |
//! | `mail` | sessions of mail clients |
//! | `ring_report` | `--ring`: a question to all directors |
//! | `histogram` | how long lookups took |
//! | `trust` | what `homing check` asks a proxy that runs |
//! | `user_map` | the user map in force, and its reload |
//! | `user_names` | which user names there are |
//! | `requests` | commands that are one typed request: `ban`, `leave`, `join` |
//! | `suspensions`, `migrate` | `suspend` and `resume`; users go to another tag |
//! | `restore` | the commands `dump` and `restore` |
//! | `plan_command` | what a change would move |
//! | `why` | why a user is where it is |

mod args;
mod certificates;
mod client;
mod drain;
mod failure;
mod health;
mod histogram;
mod hosts;
mod logins;
mod mail;
mod migrate;
mod output;
mod place;
mod plan_command;
mod requests;
mod restore;
mod ring;
mod ring_report;
mod sandbox;
mod sessions;
mod source;
mod suspensions;
mod table;
mod trust;
mod up;
mod user_map;
mod user_names;
mod users;
mod values;
mod why;

use std::process::ExitCode;

pub(super) use args::OperatorCommand;
pub(super) use trust::remarks as trust_remarks;

use client::Client;
use failure::{Failure, Outcome};
use source::{Common, Source};

use homing_wire::admin::Command;

/// Runs one command; its exit status.
pub(super) fn run(command: &OperatorCommand) -> ExitCode {
    let done = match command {
        OperatorCommand::Status(args) if args.sandbox => sandbox::status(&args.common),
        OperatorCommand::Status(args) => match args.user() {
            Ok(None) => hosts::status(args, None),
            Ok(Some((user, tag))) => users::status(args, user, tag),
            Err(failure) => Err(failure),
        },
        OperatorCommand::Map(args) => users::map(args),
        OperatorCommand::Add(args) => hosts::add(args),
        OperatorCommand::Update(args) => hosts::update(args),
        OperatorCommand::Up(args) => up::up(args),
        OperatorCommand::Down(args) => hosts::change(args, "down", Command::HostDown),
        OperatorCommand::Remove(args) => hosts::change(args, "removed", Command::HostRemove),
        OperatorCommand::Flush(args) => hosts::flush(args),
        OperatorCommand::Move(args) => users::move_user(args),
        OperatorCommand::Kick(args) => users::kick(args),
        OperatorCommand::Suspend(args) => suspensions::suspend(args),
        OperatorCommand::Resume(args) => suspensions::resume(args),
        OperatorCommand::Migrate(args) => migrate::run(args),
        OperatorCommand::Drain(args) => drain::run(args),
        OperatorCommand::Health(args) => health::run(args),
        OperatorCommand::Sessions(args) => mail::run(args),
        OperatorCommand::Request(command) => requests::run(command),
        OperatorCommand::UserMap(args) => user_map::run(args),
        OperatorCommand::Dump(args) => restore::dump(args),
        OperatorCommand::Restore(args) => restore::restore(args),
        OperatorCommand::Ring(args) => ring::run(args),
        OperatorCommand::Plan(args) => plan_command::run(args),
        OperatorCommand::Why(args) => why::run(args),
        OperatorCommand::Histogram(args) => histogram::run(args),
    };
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

/// The director that the operator means.
fn connect(common: &Common) -> Result<Client, Failure> {
    Source::new(common).connect()
}
