//! Drains: users leave a backend gradually. The proxy does it; the command line begins and watches it.

use std::io::IsTerminal;
use std::thread;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use super::changes::Changes;
use crate::operator::connection::backends::backend_ids;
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
use homing_api::operator::drain::{Pace, users_of};
use homing_api::operator::sessions::{misplaced_at, unconfirmed};
use homing_core::words::counted;
use homing_os::clock;
use homing_wire::admin::{Command, DrainRow, Host};
use homing_wire::identity::BackendId;

/// How often a drain is looked at: often enough for a bar, and nothing to a proxy.
const LOOK_PAUSE: Duration = Duration::from_millis(300);
/// What the proxy says when no user is left (docs/protocol/admin.md, drains).
const DONE: &str = "done";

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

/// `homing drain`: begins, ends, shows or waits for drains.
pub(crate) fn run(args: &DrainArgs) -> Done {
    let common = &args.common;
    let targets = args
        .host
        .as_deref()
        .map(|host| targets(common, host))
        .transpose()?;
    if args.status {
        let (drains, backends) = look(&mut connect_to_homing(common)?)?;
        show(common, targets.as_deref(), &drains, &backends, None)?;
        return Ok(Outcome::default());
    }
    let targets = targets.unwrap_or_default();
    let graceful = args.graceful;
    match Pace::of(args.rate, graceful).or(args.by.map(Pace::Within)) {
        Some(pace) => change(
            common,
            &targets,
            BackendChange::Drain { pace, graceful },
            args.wait,
        ),
        None if args.cancel => change(common, &targets, BackendChange::CancelDrain, false),
        None if args.wait => wait(connect_to_homing(common)?, common, &targets),
        None => Err(Failure::usage(
            "say how fast: --rate N users a second, --by HH:MM or --gentle TIME; or --wait, --cancel or --status",
        )),
    }
}

/// The backends that `host` stands for. Only a name needs the proxy.
pub(crate) fn targets(common: &AdminOptions, host: &str) -> Result<Vec<BackendId>, Failure> {
    backend_ids(host, || connect(common)?.hosts())
}

/// Begins or cancels drains. `waits`: until no user is left.
pub(crate) fn change(
    common: &AdminOptions,
    targets: &[BackendId],
    change: BackendChange,
    waits: bool,
) -> Done {
    let mut client = connect_to_homing(common)?;
    let changes = Changes::make(&mut client, targets, change)?;
    match changes.outcome.status() {
        _ if !waits => changes.print(common),
        0 => {
            changes.remark(common.verbose);
            wait(client, common, targets)
        }
        _ => Ok(changes.outcome),
    }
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
        let is_over = found.iter().all(|drain| drain.state == DONE);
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
        show(
            common,
            Some(targets),
            &drains,
            &backends,
            proxies.as_deref(),
        )?;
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

/// The drains of these backends, those that are none included; without, all that there are.
fn show(
    common: &AdminOptions,
    targets: Option<&[BackendId]>,
    drains: &[DrainRow],
    backends: &[Host],
    unconfirmed_proxies: Option<&[String]>,
) -> Result<(), Failure> {
    let all: Vec<BackendId> = drains.iter().map(|drain| drain.backend).collect();
    let row = |backend: &BackendId| Drain::of(*backend, drains, backends, clock::real().0);
    let rows: Vec<_> = targets.unwrap_or(&all).iter().map(row).collect();
    let shown = |drain| Shown {
        drain,
        unconfirmed_proxies,
    };
    let shown: Vec<_> = rows.iter().map(shown).collect();
    output::list(common.json, &shown, || table(&rows, common.wide))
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
