//! Drains: users leave a backend gradually. The proxy does it; the command line begins and watches it.

use std::io::IsTerminal;
use std::num::NonZeroU32;
use std::thread;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use super::changes::{Changes, judge};
use super::logins::warn_of_finding;
use super::pace::PlannedMoves;
use super::plan_command;
use crate::operator::connection::backends::Target;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table, cell};
use crate::operator::display::sessions;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::options::args::DrainArgs;
use crate::operator::{Done, connect};
use homing_api::documents::Drain;
use homing_api::operator::backends::BackendChange;
use homing_api::operator::conversation::block_on;
use homing_api::operator::drain::{Pace, foresee_reply, users_of};
use homing_api::operator::fixed_sessions::FixedSessions;
use homing_api::operator::sessions::{misplaced_at, unconfirmed};
use homing_api::plan::Change;
use homing_core::words::counted;
use homing_os::clock;
use homing_wire::admin::{Command, DrainRow, Host};
use homing_wire::identity::BackendId;

/// How often a drain is looked at: often enough for a bar, and nothing to a proxy.
const LOOK_PAUSE: Duration = Duration::from_millis(300);

/// A drain in JSON.
#[derive(Serialize)]
struct Shown<'a> {
    #[serde(flatten)]
    drain: &'a Drain,
    /// Proxies that have not confirmed that the sessions are gone there. Absent if nobody was asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "unconfirmed_directors")]
    unconfirmed_proxies: Option<&'a [String]>,
}

/// `homing drain --by`.
pub(crate) fn run(args: &DrainArgs) -> Done {
    let order = DrainOrder {
        pace: Pace::Within(args.by.get().into()),
        graceful: None,
        is_paced: true,
        waits: args.wait,
    };
    begin(
        &args.backend.common,
        &Target::from(&args.backend.host),
        &order,
    )
}

/// Waits for drains that have begun.
pub(crate) fn wait_only(common: &AdminOptions, target: &Target<'_>) -> Done {
    let targets = backends_of(common, target)?;
    wait(connect_to_homing(common)?, common, &targets)
}

/// Only a name needs the proxy.
fn backends_of(common: &AdminOptions, target: &Target<'_>) -> Result<Vec<BackendId>, Failure> {
    target.ids(|| connect(common)?.hosts())
}

/// The drains that an operator asks for.
pub(crate) struct DrainOrder {
    pub pace: Pace,
    /// Waits until each user's sessions are idle, this many seconds at most.
    pub graceful: Option<NonZeroU32>,
    /// The operator has given the time or the rate.
    pub is_paced: bool,
    /// The command waits until no user is left.
    pub waits: bool,
}

impl DrainOrder {
    fn change(&self, deferred: bool) -> BackendChange {
        BackendChange::Drain {
            pace: self.pace,
            graceful: self.graceful,
            paced: self.is_paced,
            deferred,
        }
    }

    /// What the drains of `targets` ask of the tier. `None`: they have no time to keep.
    fn planned(&self, targets: &[BackendId], backends: &[Host]) -> Option<PlannedMoves> {
        let users = targets.iter().filter_map(|&id| users_of(backends, id));
        let graceful = self.graceful.map(|seconds| u64::from(seconds.get()));
        let seconds = match self.pace {
            Pace::Rate(rate) if self.is_paced => {
                let by_rate = users.clone().max()?.div_ceil(rate.get().into());
                graceful.map_or(by_rate, |seconds| seconds.min(by_rate))
            }
            Pace::Rate(_) => graceful?,
            Pace::Within(seconds) => graceful.unwrap_or(seconds),
        };
        Some(PlannedMoves {
            users: users.sum(),
            seconds,
            is_paced: self.is_paced,
            max_parallel: None,
        })
    }
}

/// Begins drains, or changes their pace.
pub(crate) fn begin(common: &AdminOptions, target: &Target<'_>, order: &DrainOrder) -> Done {
    let mut targets = backends_of(common, target)?;
    let mut client = connect_to_homing(common)?;
    if let Some(planned) = order.planned(&targets, &client.hosts()?) {
        planned.warn_if_late(&targets, &mut client)?;
    }
    let mut rejected = Outcome::default();
    // All lose their weight before the first user leaves, so that nobody moves from one to another.
    if matches!(target, Target::Range(_)) {
        let prepared = Changes::make(&mut client, &targets, order.change(true))?;
        (targets, rejected) = (prepared.changed, prepared.outcome);
    }
    let mut changes = Changes::make(&mut client, &targets, order.change(false))?;
    if rejected.status() != 0 {
        changes.outcome = rejected;
    }
    match changes.outcome.status() {
        _ if !order.waits => changes.print(common),
        0 => {
            changes.remark(common.verbose);
            wait(client, common, &targets)
        }
        _ => Ok(changes.outcome),
    }
}

/// Says what [`begin`] would do. A backend that would be refused fails the dry run too.
pub(crate) fn dry_run(common: &AdminOptions, target: &Target<'_>) -> Done {
    let targets = backends_of(common, target)?;
    let backends = connect_to_homing(common)?.hosts()?;
    let mut outcome = Outcome::default();
    let mut accepted = Vec::new();
    for backend in targets {
        let reply = foresee_reply(backend, &backends, &accepted);
        match judge(backend, &reply, Code::NotFound) {
            Ok(()) => accepted.push(backend),
            Err(refusal) => outcome.report(&refusal),
        }
    }
    if !accepted.is_empty() {
        let drained = Target::Range(accepted);
        plan_command::show_moves(common, Some(&drained), Some(Change::Update(0)))?;
    }
    Ok(outcome)
}

/// Ends drains, and gives the backends their weights back.
pub(crate) fn cancel(common: &AdminOptions, target: &Target<'_>) -> Done {
    let targets = backends_of(common, target)?;
    let mut client = connect_to_homing(common)?;
    Changes::make(&mut client, &targets, BackendChange::CancelDrain)?.print(common)
}

fn connect_to_homing(common: &AdminOptions) -> Result<Client, Failure> {
    let mut client = connect(common)?;
    client.must_be_homing(
        "can drain",
        "; `homing backend weight HOST 0` and `homing backend rebalance --now --max-parallel N HOST` do the same, but \
         not gracefully",
    )?;
    Ok(client)
}

fn look(client: &mut Client) -> Result<(Vec<DrainRow>, Vec<Host>), Failure> {
    let drains = client.rows::<DrainRow>(&Command::DrainList)?;
    Ok((drains, client.hosts()?))
}

/// Waits until no user is left, or a drain has ended otherwise.
fn wait(mut client: Client, common: &AdminOptions, targets: &[BackendId]) -> Done {
    let bar = bar();
    let mut has_warned = false;
    loop {
        let (drains, backends) = look(&mut client)?;
        let find = |backend: &BackendId| drains.iter().find(|drain| drain.backend == *backend);
        let found: Vec<&DrainRow> = targets.iter().filter_map(find).collect();
        let moved: u64 = found.iter().map(|drain| drain.moved).sum();
        let users = |backend: &BackendId| users_of(&backends, *backend);
        let left: u64 = targets.iter().filter_map(users).sum();
        if let Some(bar) = &bar {
            let states: Vec<&str> = found.iter().map(|drain| drain.state.as_str()).collect();
            bar.set_length(moved + left);
            bar.set_position(moved);
            bar.set_message(states.join(", "));
        }
        if !has_warned && found.iter().any(|drain| drain.is_held()) {
            has_warned = warn_of_finding(&mut client, "drain_held");
        }
        let is_over = found.iter().all(|drain| drain.is_done());
        if !is_over && found.len() == targets.len() {
            thread::sleep(LOOK_PAUSE);
            continue;
        }
        if let Some(bar) = &bar {
            bar.finish_and_clear();
        }
        let mut outcome = Outcome::default();
        for backend in targets.iter().filter(|backend| find(backend).is_none()) {
            let left = users(backend).unwrap_or(0);
            eprintln!(
                "homing: {backend}: there is no drain of it (any more): it was cancelled, or the backend was \
                 removed or has a weight again; {left} left",
                left = counted(left, "user")
            );
            outcome.failed(Code::Temporary);
        }
        let proxies = block_on(unconfirmed(&mut client))?;
        sessions::name_unconfirmed(proxies.as_deref());
        for backend in targets {
            let misplaced = block_on(misplaced_at(&mut client, *backend))?;
            if let Some(failure) = sessions::failure(misplaced) {
                outcome.report(&failure);
            }
        }
        let fixed = block_on(FixedSessions::count(&mut client, targets));
        let mut rows = documents(targets, &drains, &backends);
        for (row, &backend) in rows.iter_mut().zip(targets) {
            row.sessions_fixed = fixed.at(backend);
            sessions::warn_of_fixed(backend, row.sessions_fixed);
        }
        show(common, &rows, proxies.as_deref())?;
        return Ok(outcome);
    }
}

/// A progress bar for people; nothing when standard error goes to a file.
fn bar() -> Option<ProgressBar> {
    if !std::io::stderr().is_terminal() {
        return None;
    }
    let bar = ProgressBar::new(0);
    let style = ProgressStyle::with_template("[{bar:40}] {pos} of {len} users have left  {msg}");
    if let Ok(style) = style {
        bar.set_style(style.progress_chars("=> "));
    }
    Some(bar)
}

/// The drains of these backends, those that are none included.
fn documents(targets: &[BackendId], drains: &[DrainRow], backends: &[Host]) -> Vec<Drain> {
    let row = |backend: &BackendId| Drain::of(*backend, drains, backends, clock::real().0);
    targets.iter().map(row).collect()
}

fn show(
    common: &AdminOptions,
    rows: &[Drain],
    unconfirmed_proxies: Option<&[String]>,
) -> Result<(), Failure> {
    let shown = |drain| Shown {
        drain,
        unconfirmed_proxies,
    };
    let shown: Vec<_> = rows.iter().map(shown).collect();
    output::list(common.json, &shown, || table(rows, common.wide))
}

fn table(rows: &[Drain], is_wide: bool) -> Table {
    Table::of(rows)
        .column("address", |row| &row.address)
        .column("drain", |row| cell(row.state.as_ref()))
        .column("users left#", |row| cell(row.users_left))
        .column("users moved#", |row| cell(row.users_moved))
        .column("rate#", |row| cell(row.rate))
        .column("vhosts before#", |row| cell(row.weight_before))
        .column("begun@", |row| cell(row.begun.map(output::time)))
        .column("+ends about@", |row| cell(row.ends.map(output::time)))
        .column("+graceful until@", |row| cell(row.until.map(output::time)))
        .column("+director@", |row| cell(row.proxy.as_ref()))
        .build()
        .leaving(&["director", "vhosts before", "users moved", "begun"])
        .wide(is_wide)
}
