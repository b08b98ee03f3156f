//! Drains: users leave a backend gradually. The proxy does it; here it is ordered and looked at.

use std::io::IsTerminal;
use std::thread;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use super::hosts::Changes;
use crate::operator::connection::backends::backend_ids;
use crate::operator::connection::client::{Client, now};
use crate::operator::display::output::{self, Table, cell};
use crate::operator::display::sessions;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::options::args::DrainArgs;
use crate::operator::{Done, connect};
use homing_api::documents::Drain;
use homing_api::operator::drain::{self, DrainRequest, Pace, users_of};
use homing_api::operator::sessions::{misplaced_at, unconfirmed};
use homing_core::ip_text::ip_text;
use homing_core::words::counted;
use homing_os::clock;
use homing_wire::admin::{Command, DrainRow, Host};
use homing_wire::identity::BackendId;

/// How often a drain is looked at: often enough for a bar, and nothing to a proxy.
const LOOK_PAUSE: Duration = Duration::from_millis(300);
/// There is nothing to be cancelled.
const NO_DRAIN: &str = "it is not being drained: `homing backend list` shows the drains";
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

/// Begins, ends, shows or waits for drains.
pub(crate) fn run(args: &DrainArgs) -> Done {
    let ids = |host| backend_ids(host, || connect(&args.common)?.hosts());
    let targets = args.host.as_deref().map(ids).transpose()?;
    let (rate, graceful) = (args.rate, args.graceful);
    let pace = DrainRequest { rate, graceful }.pace();
    let pace = pace.or(args.by.map(Pace::Within));
    if pace.is_none() && !args.wait && !args.cancel && !args.status {
        return Err(Failure::usage(
            "say how fast: --rate N users a second, --by HH:MM or --gentle TIME; or --wait, --cancel or --status",
        ));
    }
    let mut client = connect(&args.common)?;
    client.must_be_homing(
        "can drain",
        "; `homing backend weight HOST 0` and `homing backend rebalance --now --max-parallel N HOST` do the same, but \
         not gracefully",
    )?;
    if args.status {
        let (drains, backends) = look(&mut client)?;
        return show(args, targets.as_deref(), &drains, &backends, None)
            .map(|()| Outcome::default());
    }
    let targets = targets.unwrap_or_default();
    if args.cancel {
        let changes = Changes::new(client, "no longer draining").of_what_may_be_missing(NO_DRAIN);
        return changes.make_all(&targets, Command::DrainCancel, Code::NotFound, &args.common);
    }
    let Some(pace) = pace else {
        return wait(client, args, &targets);
    };
    let mut changes = Changes::new(client, "draining");
    for &backend in &targets {
        let done = now(drain::begin(changes.client(), backend, pace, args.graceful))?;
        changes.note(backend, done, Code::NotFound);
    }
    if !args.wait {
        return changes.end(&args.common);
    }
    let (client, outcome) = changes.leave();
    match outcome.status() {
        0 => wait(client, args, &targets),
        _ => Ok(outcome),
    }
}

fn look(client: &mut Client) -> Result<(Vec<DrainRow>, Vec<Host>), Failure> {
    let drains = client.rows::<DrainRow>(&Command::DrainList)?;
    Ok((drains, client.hosts()?))
}

/// Waits until no user is left, or a drain has ended otherwise.
fn wait(mut client: Client, args: &DrainArgs, targets: &[BackendId]) -> Done {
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
                "homing: {}: there is no drain of it (any more): it was cancelled, or the backend was \
                 removed or has a weight again; {left} left",
                ip_text(*backend),
                left = counted(left, "user")
            );
            outcome.failed(Code::Temporary);
        }
        let proxies = now(unconfirmed(&mut client))?;
        sessions::name_unconfirmed(proxies.as_deref());
        for backend in targets {
            let misplaced = now(misplaced_at(&mut client, *backend))?;
            if let Some(failure) = sessions::failure(misplaced.as_ref()) {
                outcome.report(&failure);
            }
        }
        show(args, Some(targets), &drains, &backends, proxies.as_deref())?;
        return Ok(outcome);
    }
}

/// For people; nothing when standard error goes to a file.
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
    args: &DrainArgs,
    targets: Option<&[BackendId]>,
    drains: &[DrainRow],
    backends: &[Host],
    unconfirmed_proxies: Option<&[String]>,
) -> Result<(), Failure> {
    let all: Vec<BackendId> = drains.iter().map(|drain| drain.backend).collect();
    let row = |backend: &BackendId| Drain::of(*backend, drains, backends, clock::wall().0);
    let rows: Vec<_> = targets.unwrap_or(&all).iter().map(row).collect();
    let shown = |drain| Shown {
        drain,
        unconfirmed_proxies,
    };
    let shown: Vec<_> = rows.iter().map(shown).collect();
    output::list(args.common.json, &shown, || table(&rows, args.common.wide))
}

fn table(rows: &[Drain], is_wide: bool) -> Table {
    let mut table = Table::new(&[
        "address",
        "drain",
        "users left#",
        "users moved#",
        "rate#",
        "vhosts before#",
        "begun@",
        "+ends about@",
        "+gentle until@",
        "+director@",
    ])
    .leaving(&["director", "vhosts before", "users moved", "begun"])
    .wide(is_wide);
    for row in rows {
        table.row([
            row.address.clone(),
            row.state.clone().unwrap_or_default(),
            cell(row.users_left),
            cell(row.users_moved),
            cell(row.rate),
            cell(row.weight_before),
            row.begun.map(output::time).unwrap_or_default(),
            row.ends.map(output::time).unwrap_or_default(),
            row.until.map(output::time).unwrap_or_default(),
            row.proxy.clone().unwrap_or_default(),
        ]);
    }
    table
}
