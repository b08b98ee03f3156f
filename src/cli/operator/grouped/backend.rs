//! `homing backend`.

use std::num::NonZeroU32;

use clap::{Args, Subcommand};

use super::pace::PaceArgs;
use crate::operator::backends::{drain, health, hosts, plan_command, up};
use crate::operator::connection::backends::backend_ids;
use crate::operator::connection::source::AdminOptions;
use crate::operator::failure::{Code, Failure};
use crate::operator::options::args::{
    AddArgs, BackendArgs, DrainArgs, FlushArgs, HealthArgs, PlanCommand, UpArgs, UpdateArgs,
};
use crate::operator::options::values;
use crate::operator::tier::backends::{self, BackendListArgs};
use crate::operator::{Done, connect};
use homing_api::plan::Change;
use homing_core::ring::MAX_RATE;
use homing_wire::admin::{Command, DrainRow};

#[derive(Subcommand, Debug)]
pub(crate) enum BackendCommand {
    /// Show the backends, with their traffic at all proxies.
    List(BackendListArgs),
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
            BackendCommand::Add(add) if add.dry_run => {
                plan_command::run(&PlanCommand::Add(add.args))
            }
            BackendCommand::Add(add) => hosts::add(&add.args),
            BackendCommand::Remove(remove) if remove.dry_run => {
                plan_command::run(&PlanCommand::Remove(remove.args))
            }
            BackendCommand::Remove(remove) => {
                hosts::change(&remove.args, "removed", Command::HostRemove)
            }
            BackendCommand::Weight(weight) if weight.dry_run => {
                plan_command::run(&PlanCommand::Update(weight.args))
            }
            BackendCommand::Weight(weight) => hosts::update(&weight.args),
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
    drain::run(&DrainArgs {
        common,
        rate: args
            .rate
            .or(NonZeroU32::new(MAX_RATE).filter(|_| graceful.is_none())),
        by: None,
        graceful,
        wait: args.wait,
        cancel: args.cancel,
        status: false,
        host: Some(host),
    })
}

fn disable(args: DisableArgs) -> Done {
    let Planned {
        args: target,
        dry_run,
    } = args.planned;
    match (dry_run, args.keep_users) {
        (true, true) => plan_command::run(&PlanCommand::Down(target)),
        (true, false) => {
            plan_command::show_moves(&target.common, Some(&target.host), Some(Change::Down))
        }
        (false, true) => hosts::change(&target, "down", Command::HostDown),
        (false, false) => {
            // Only the moves are printed, so that --json gives one document.
            let quiet = BackendArgs {
                common: AdminOptions {
                    json: false,
                    ..target.common.clone()
                },
                host: target.host,
            };
            match hosts::change(&quiet, "down", Command::HostDown)? {
                outcome if outcome.status() != 0 => Ok(outcome),
                _ => hosts::flush(&FlushArgs {
                    common: target.common,
                    force_flush: false,
                    max_parallel: None,
                    graceful: None,
                    host: quiet.host,
                }),
            }
        }
    }
}

fn enable(args: EnableArgs) -> Done {
    let BackendArgs { common, host } = args.planned.args;
    let mut up_args = UpArgs {
        common,
        release: false,
        host,
    };
    if args.planned.dry_run {
        return plan_command::run(&PlanCommand::Up(up_args));
    }
    let is_homing = cancel_drains(&up_args)?;
    up_args.release = is_homing && !args.hold;
    up::up(&up_args)
}

/// Gives a drained backend its weight back. Returns false at Dovecot's director, which has no drains and no checks.
fn cancel_drains(args: &UpArgs) -> Result<bool, Failure> {
    let mut client = connect(&args.common)?;
    if !client.is_homing()? {
        return Ok(false);
    }
    let drains = client.rows::<DrainRow>(&Command::DrainList)?;
    for backend in backend_ids(&args.host, || client.hosts())? {
        if drains.iter().any(|drain| drain.backend == backend) {
            hosts::judge(
                backend,
                &client.request(&Command::DrainCancel(backend))?,
                Code::NotFound,
            )?;
        }
    }
    Ok(true)
}

fn rebalance(args: RebalanceArgs) -> Done {
    let host = args.host.filter(|host| host != "all");
    if args.pace.dry_run {
        return plan_command::show_moves(&args.common, host.as_deref(), None);
    }
    hosts::flush(&FlushArgs {
        common: args.common,
        force_flush: false,
        max_parallel: args.max_parallel,
        graceful: args.pace.within(),
        host: host.unwrap_or("all".to_owned()),
    })
}
