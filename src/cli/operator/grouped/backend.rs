//! `homing backend`.

use std::num::NonZeroU32;

use clap::{Args, Subcommand};

use super::pace::PaceArgs;
use crate::operator::Done;
use crate::operator::backends::drain::DrainOrder;
use crate::operator::backends::range::{self, Reserve};
use crate::operator::backends::trust::{self, TrustArgs};
use crate::operator::backends::up::{self, Afterwards};
use crate::operator::backends::{changes, drain, flush, health, plan_command};
use crate::operator::connection::backends::Target;
use crate::operator::connection::source::AdminOptions;
use crate::operator::failure::Failure;
use crate::operator::options::args::{AddArgs, BackendArgs, HealthArgs, MAX_SAID};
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
    /// Show the fingerprints of backends, and pin self-signed keys. No proxy needs to run.
    Trust(TrustArgs),
    /// Add a backend that responds. It gets new users; `backend rebalance` also moves active ones to it.
    Add(BackendAddArgs),
    /// Move a backend's users at once, and remove it. A drain before that is more graceful.
    Remove(Planned<BackendArgs>),
    /// Change a backend's share of new users. With 0 it gets none.
    Weight(WeightArgs),
    /// Move all users away from a backend, gracefully and gradually.
    Drain(BackendDrainArgs),
    /// Take a backend out of service, and move its users at once.
    Disable(DisableArgs),
    /// Put a backend back into service after `disable` or `drain`.
    Enable(EnableArgs),
    /// Move users to the backends that their weights give them.
    Rebalance(RebalanceArgs),
    /// Show the health checks, or wait for them; hold or release a backend; or overrule the fence command.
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
pub(crate) struct BackendAddArgs {
    #[command(flatten)]
    planned: Planned<AddArgs>,
    /// Add it even if it does not respond.
    #[arg(long)]
    force: bool,
}

/// One backend, or those of a rack.
#[derive(Args, Debug)]
pub(crate) struct RangeArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// Address, name:HOST, a host name, or a range of addresses such as 10.2.0.1-10.2.0.20.
    host: String,
}

/// The same, for a command that may take backends out of service.
#[derive(Args, Debug)]
pub(crate) struct LeavingArgs {
    #[command(flatten)]
    range: RangeArgs,
    /// Take a range out of service even if that leaves less than health_floor of its tag.
    #[arg(long)]
    force: bool,
}

impl LeavingArgs {
    /// `reserve`: what must stay in service. `forced`: the same with `--force`.
    fn target(
        &self,
        reserve: Reserve,
        forced: Reserve,
        is_dry_run: bool,
    ) -> Result<(&AdminOptions, Target<'_>), Failure> {
        let RangeArgs { common, host } = &self.range;
        let reserve = if self.force { forced } else { reserve };
        Ok((common, range::target(common, host, reserve, is_dry_run)?))
    }
}

#[derive(Args, Debug)]
pub(crate) struct WeightArgs {
    #[command(flatten)]
    planned: Planned<LeavingArgs>,
    /// The new weight.
    #[arg(value_name = "WEIGHT", value_parser = clap::value_parser!(u32).range(0..=MAX_SAID))]
    weight: u32,
}

#[derive(Args, Debug)]
pub(crate) struct BackendDrainArgs {
    #[command(flatten)]
    target: LeavingArgs,
    #[command(flatten)]
    pace: PaceArgs,
    /// Users to move per second from each backend [default: enough to move all in half of --within].
    #[arg(long, value_name = "N", value_parser = values::rate)]
    rate: Option<NonZeroU32>,
    /// As --within, until this local time, such as 12:00. With --now it sets the rate at which nobody is left then.
    #[arg(long, value_name = "HH:MM", conflicts_with_all = ["rate", "within"], value_parser = values::seconds_until)]
    by: Option<NonZeroU32>,
    /// Wait until no user is left. The drain goes on if this is interrupted.
    #[arg(long)]
    wait: bool,
    /// Only wait for a drain that has begun, and leave its pace as it is.
    #[arg(long, conflicts_with_all = ["rate", "by", "within", "now", "dry_run", "wait", "cancel"])]
    wait_only: bool,
    /// Cancel the drain, and restore the backend's weight.
    #[arg(long, conflicts_with_all = ["rate", "by", "within", "now", "dry_run", "wait"])]
    cancel: bool,
}

#[derive(Args, Debug)]
pub(crate) struct DisableArgs {
    #[command(flatten)]
    planned: Planned<LeavingArgs>,
    /// Only send it no new users. Its users stay until they are moved or expire.
    #[arg(long)]
    keep_users: bool,
}

#[derive(Args, Debug)]
pub(crate) struct EnableArgs {
    #[command(flatten)]
    planned: Planned<RangeArgs>,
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
            BackendCommand::Trust(args) => trust::run(&args),
            BackendCommand::Add(BackendAddArgs { planned, force }) => match planned.dry_run {
                true => plan_command::show_add(&planned.args),
                false => changes::add(&planned.args, !force),
            },
            BackendCommand::Remove(Planned { args, dry_run }) => {
                let target = Target::from(&args.host);
                match dry_run {
                    true => plan_command::show(&args.common, &target, &Change::Remove),
                    false => changes::remove(&args.common, &target),
                }
            }
            BackendCommand::Weight(args) => set_weight(&args),
            BackendCommand::Drain(args) => begin_drain(&args),
            BackendCommand::Disable(args) => disable(&args),
            BackendCommand::Enable(args) => enable(&args),
            BackendCommand::Rebalance(args) => rebalance(args),
            BackendCommand::Health(args) => health::run(&args),
        }
    }
}

fn set_weight(args: &WeightArgs) -> Done {
    let WeightArgs { planned, weight } = args;
    let reserve = if *weight == 0 {
        Reserve::Floor
    } else {
        Reserve::None
    };
    let (common, target) = planned
        .args
        .target(reserve, Reserve::None, planned.dry_run)?;
    if planned.dry_run {
        return plan_command::show_weight(common, &target, *weight);
    }
    changes::change(common, &target, BackendChange::Weight(*weight))
}

fn begin_drain(args: &BackendDrainArgs) -> Done {
    let (reserve, forced) = if args.cancel || args.wait_only {
        (Reserve::None, Reserve::None)
    } else {
        (Reserve::Floor, Reserve::OneBackend)
    };
    let (common, target) = args.target.target(reserve, forced, args.pace.dry_run)?;
    if args.pace.dry_run {
        return drain::dry_run(common, &target);
    }
    if args.cancel {
        return drain::cancel(common, &target);
    }
    if args.wait_only {
        return drain::wait_only(common, &target);
    }
    let graceful = args.pace.within().map(|within| args.by.unwrap_or(within));
    let by = args.by.map(|seconds| Pace::Within(seconds.get().into()));
    let pace = Pace::of(args.rate, graceful).or(by);
    let order = DrainOrder {
        pace: pace.unwrap_or(Pace::Rate(NonZeroU32::MAX)),
        graceful,
        is_paced: args.rate.is_some() || args.by.is_some() || args.pace.has_within(),
        waits: args.wait,
    };
    drain::begin(common, &target, &order)
}

fn disable(args: &DisableArgs) -> Done {
    let (common, target) =
        args.planned
            .args
            .target(Reserve::Floor, Reserve::None, args.planned.dry_run)?;
    match (args.planned.dry_run, args.keep_users) {
        (true, true) => plan_command::show(common, &target, &Change::Down),
        (true, false) => plan_command::show_moves(common, Some(&target), Some(Change::Down)),
        (false, true) => changes::change(common, &target, BackendChange::Down),
        (false, false) => flush::disable(common, &target),
    }
}

fn enable(args: &EnableArgs) -> Done {
    let RangeArgs { common, host } = &args.planned.args;
    let target = range::target(common, host, Reserve::None, args.planned.dry_run)?;
    match (args.planned.dry_run, args.hold) {
        (true, _) => plan_command::show(common, &target, &Change::Up),
        (false, true) => up::up(common, &target, Afterwards::Hold),
        (false, false) => up::up(common, &target, Afterwards::Release),
    }
}

fn rebalance(args: RebalanceArgs) -> Done {
    let host = args.host.filter(|host| host != "all");
    if args.pace.dry_run {
        return plan_command::show_moves(
            &args.common,
            host.as_ref().map(Target::from).as_ref(),
            None,
        );
    }
    let options = FlushOptions {
        force: false,
        max_parallel: args.max_parallel,
        graceful: args.pace.within(),
    };
    flush::run(
        &args.common,
        host.as_deref(),
        &options,
        args.pace.has_within(),
    )
}
