//! Health of backends: what checks say, what was decided, and which backends are left alone.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::args::{HealthArgs, HealthCommand};
use super::failure::{Code, Failure, Outcome};
use super::hosts::Changes;
use super::output::{self, Table};
use super::place::addresses;
use super::source::Common;
use super::{Done, connect};
use homing_api::documents::Health;
use homing_core::ip_text::ip_text;
use homing_wire::admin::{Command, HealthRow};

/// Shows health, or says who decides about a backend.
pub(super) fn run(args: &HealthArgs) -> Done {
    type Order = fn(IpAddr) -> Command<'static>;
    let (common, order) = match &args.command {
        None => (&args.common, None),
        Some(HealthCommand::Hold(args)) => {
            let order: Order = Command::HealthHold;
            (&args.common, Some((&args.host, "held", order)))
        }
        Some(HealthCommand::Release(args)) => {
            let order: Order = Command::HealthRelease;
            (&args.common, Some((&args.host, "released", order)))
        }
    };
    let mut client = connect(common)?;
    client.must_be_homing("checks backends", "")?;
    let Some((host, done, order)) = order else {
        let rows = client.rows::<HealthRow>(&Command::HealthList)?;
        return show(common, &rows).map(|()| Outcome::default());
    };
    Changes::new(client, done).make_all(&addresses(host)?, order, Code::NotFound, common)
}

fn show(common: &Common, rows: &[HealthRow]) -> Result<(), Failure> {
    if rows.is_empty() && !common.json {
        eprintln!(
            "homing: no backend is checked: there is no [[health_check]] in the settings that concerns one"
        );
    }
    let all: Vec<_> = rows.iter().map(Health::of).collect();
    output::list(common.json, &all, || table(rows).wide(common.wide))?;
    if !common.json {
        let lines: BTreeSet<String> = all.iter().filter_map(by_hand).collect();
        lines.iter().for_each(|line| eprintln!("{line}"));
    }
    Ok(())
}

/// Who has taken a backend up or down by hand. It stands below the table: a name and its place are long.
fn by_hand(row: &Health) -> Option<String> {
    let (order, by) = (row.order.as_ref()?, row.ordered_by.as_ref()?);
    let at = output::time(row.ordered_at?);
    let line = format!("{}: {order} {at} by {by}", row.address);
    (row.set_by == "hand").then(|| output::safe(&line))
}

/// `2.00 ms, p99 31.0 ms`.
fn took(times: Option<[u64; 2]>) -> String {
    times.map_or_else(String::new, |times| {
        let [last, p99] = times.map(|micros| output::duration(micros.saturating_mul(1000)));
        format!("{last}, p99 {p99}")
    })
}

fn table(rows: &[HealthRow]) -> Table {
    let mut table = Table::new(&[
        "address",
        "check",
        "state",
        "since@",
        "votes",
        "decision",
        "weight",
        "last error",
        // Behind all others: scripts read columns by their number.
        "check took",
        "login took",
    ])
    .leaving(&["votes", "weight", "login took", "check took", "since"]);
    for row in rows {
        let weight = match row.vhosts == row.weight {
            true => row.weight.to_string(),
            false => format!("{} of {}", row.vhosts, row.weight),
        };
        table.row([
            ip_text(row.ip),
            row.check.clone(),
            row.state.clone(),
            output::time(row.since),
            // Of this many that must agree.
            format!("{} bad, {} good of {}", row.failed, row.good, row.quorum),
            row.reason.clone(),
            weight,
            row.error.clone(),
            took(row.took),
            took(row.logins),
        ]);
        table.problem(row.state != "up" || row.decision != "in-service");
    }
    table
}
