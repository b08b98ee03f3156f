//! The commands for operators, over the admin protocol: what `doveadm director` does, and more.
//!
//! | module | what |
//! |---|---|
//! | `options` | the command lines |
//! | `connection` | where the director is, and one connection to it |
//! | `display` | tables, JSON, and what several commands print |
//! | `failure` | how a command fails; exit codes |
//! | `backends` | the commands about backends |
//! | `users` | the commands about users |
//! | `ring` | the commands about the ring |
//! | `proxy` | the commands about a running proxy: sessions, bans, listeners |

mod backends;
mod connection;
mod display;
mod failure;
mod options;
mod proxy;
mod ring;
mod users;

use std::process::ExitCode;

pub(super) use options::args::OperatorCommand;
pub(super) use proxy::trust::remarks as trust_remarks;

use backends::{drain, health, hosts, plan_command, restore, up};
use connection::client::Client;
use connection::source::{AdminOptions, Source};
use failure::{Failure, Outcome};
use proxy::{histogram, mail, requests, sandbox};
use ring::members;
use users::{migrate, placement, suspensions, user_map, why};

use homing_wire::admin::Command;

/// Runs one command; its exit status.
pub(super) fn run(command: &OperatorCommand) -> ExitCode {
    let done = match command {
        OperatorCommand::Status(args) if args.sandbox => sandbox::status(&args.common),
        OperatorCommand::Status(args) => match args.user() {
            Ok(None) => hosts::status(args, None),
            Ok(Some((user, tag))) => placement::status(args, user, tag),
            Err(failure) => Err(failure),
        },
        OperatorCommand::Map(args) => placement::map(args),
        OperatorCommand::Add(args) => hosts::add(args),
        OperatorCommand::Update(args) => hosts::update(args),
        OperatorCommand::Up(args) => up::up(args),
        OperatorCommand::Down(args) => hosts::change(args, "down", Command::HostDown),
        OperatorCommand::Remove(args) => hosts::change(args, "removed", Command::HostRemove),
        OperatorCommand::Flush(args) => hosts::flush(args),
        OperatorCommand::Move(args) => placement::move_user(args),
        OperatorCommand::Kick(args) => placement::kick(args),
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
        OperatorCommand::Ring(args) => members::run(args),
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
fn connect(common: &AdminOptions) -> Result<Client, Failure> {
    Source::new(common).connect()
}
