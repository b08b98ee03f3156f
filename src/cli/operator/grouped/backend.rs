//! `homing backend`.

use std::num::NonZeroU32;

use clap::{Args, Subcommand};

use super::pace::PaceArgs;
use crate::operator::Done;
use crate::operator::backends::up::{self, Afterwards};
use crate::operator::backends::{changes, drain, flush, health, plan_command};
use crate::operator::connection::source::AdminOptions;
use crate::operator::options::args::{AddArgs, BackendArgs, HealthArgs, UpdateArgs};
use crate::operator::options::values;
use crate::operator::tier::backend_details;
use crate::operator::tier::backends::{self, BackendListArgs};
use homing_api::operator::backends::BackendChange;
use homing_api::operator::drain::Pace;
use homing_api::operator::flush::FlushOptions;
use homing_api::plan::Change;

#[derive(Subcommand, Debug)]
pub(crate) enum BackendCommand {
    /// Show the backends, with their traffic at all proxies.
    List(BackendListArgs),
    /// Show one backend: its condition, users, traffic and health checks.
    Show(BackendArgs),
    /// Add a backend. It gets new users; `backend rebalance` also moves active ones to it.
    Add(Planned<AddArgs>),
    /// Remove a backend, and forget its users at once. Drain it first.
    Remove(Planned<BackendArgs>),
    /// Change a backend's share of new users. With 0 it gets none.
    Weight(Planned<UpdateArgs>),
    /// Move all users away from a backend, gracefully and gradually.
    Drain(BackendDrainArgs),
    /// Take a backend out of service, and move its users at once.
    Disable(DisableArgs),
    /// Put a backend back into service after `disable` or `drain`.
    Enable(EnableArgs),
    /// Move users to the backends that their weights give them.
    Rebalance(RebalanceArgs),
    /// Show the health checks; hold or release a backend; or overrule the fence command.
    Health(HealthArgs),
}

/// The arguments of a change that can be planned.
#[derive(Args, Debug)]
pub(crate) struct Planned<A: Args> {
    #[command(flatten)]
    args: A,
    /// Only show what would happen.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args, Debug)]
pub(crate) struct BackendDrainArgs {
    #[command(flatten)]
    target: BackendArgs,
    #[command(flatten)]
    pace: PaceArgs,
    /// Users to move per second [default: enough to move all in half of --within].
    #[arg(long, value_name = "N", value_parser = values::rate)]
    rate: Option<NonZeroU32>,
    /// Wait until no user is left. The drain goes on if this is interrupted.
    #[arg(long)]
    wait: bool,
    /// Cancel the drain, and restore the backend's weight.
    #[arg(long, conflicts_with_all = ["rate", "within", "now", "dry_run", "wait"])]
    cancel: bool,
}

#[derive(Args, Debug)]
pub(crate) struct DisableArgs {
    #[command(flatten)]
    planned: Planned<BackendArgs>,
    /// Only send it no new users. Its users stay until they are moved or expire.
    #[arg(long)]
    keep_users: bool,
}

#[derive(Args, Debug)]
pub(crate) struct EnableArgs {
    #[command(flatten)]
    planned: Planned<BackendArgs>,
    /// Keep it in service whatever its health checks say, until `backend health release`.
    #[arg(long)]
    hold: bool,
}

#[derive(Args, Debug)]
pub(crate) struct RebalanceArgs {
    #[command(flatten)]
    common: AdminOptions,
    #[command(flatten)]
    pace: PaceArgs,
    /// Maximum number of concurrent moves [default: director_max_parallel_moves].
    #[arg(long, value_name = "N", value_parser = values::parallel)]
    max_parallel: Option<NonZeroU32>,
    /// Only the users of this backend [default: of all].
    host: Option<String>,
}

impl BackendCommand {
    pub(super) fn run(self) -> Done {
        match self {
            BackendCommand::List(args) => backends::list(&args),
            BackendCommand::Show(args) => backend_details::show(&args),
            BackendCommand::Add(add) if add.dry_run => plan_command::show_add(&add.args),
            BackendCommand::Add(add) => changes::add(&add.args),
            BackendCommand::Remove(Planned { args, dry_run }) => match dry_run {
                true => plan_command::show(&args.common, &args.host, &Change::Remove),
                false => changes::change(&args.common, &args.host, BackendChange::Remove),
            },
            BackendCommand::Weight(Planned { args, dry_run }) => match dry_run {
                true => plan_command::show(&args.common, &args.host, &Change::Update(args.weight)),
                false => {
                    changes::change(&args.common, &args.host, BackendChange::Weight(args.weight))
                }
            },
            BackendCommand::Drain(args) => begin_drain(args),
            BackendCommand::Disable(args) => disable(args),
            BackendCommand::Enable(args) => enable(args),
            BackendCommand::Rebalance(args) => rebalance(args),
            BackendCommand::Health(args) => health::run(&args),
        }
    }
}

fn begin_drain(args: BackendDrainArgs) -> Done {
    let BackendArgs { common, host } = args.target;
    if args.pace.dry_run {
        return plan_command::show_moves(&common, Some(&host), Some(Change::Update(0)));
    }
    let graceful = args.pace.within();
    let pace = Pace::of(args.rate, graceful).unwrap_or(Pace::Rate(NonZeroU32::MAX));
    let change = match args.cancel {
        true => BackendChange::CancelDrain,
        false => BackendChange::Drain { pace, graceful },
    };
    drain::change(&common, &drain::targets(&common, &host)?, change, args.wait)
}

fn disable(args: DisableArgs) -> Done {
    let BackendArgs { common, host } = args.planned.args;
    match (args.planned.dry_run, args.keep_users) {
        (true, true) => plan_command::show(&common, &host, &Change::Down),
        (true, false) => plan_command::show_moves(&common, Some(&host), Some(Change::Down)),
        (false, true) => changes::change(&common, &host, BackendChange::Down),
        (false, false) => flush::disable(&common, &host),
    }
}

fn enable(args: EnableArgs) -> Done {
    let BackendArgs { common, host } = args.planned.args;
    match (args.planned.dry_run, args.hold) {
        (true, _) => plan_command::show(&common, &host, &Change::Up),
        (false, true) => up::up(&common, &host, Afterwards::Hold),
        (false, false) => up::up(&common, &host, Afterwards::ReleaseIfChecked),
    }
}

fn rebalance(args: RebalanceArgs) -> Done {
    let host = args.host.filter(|host| host != "all");
    if args.pace.dry_run {
        return plan_command::show_moves(&args.common, host.as_deref(), None);
    }
    let options = FlushOptions {
        force: false,
        max_parallel: args.max_parallel,
        graceful: args.pace.within(),
    };
    flush::run(&args.common, host.as_deref(), &options)
}
