//! Health of backends: what checks say, what was decided, and which backends are left alone.

use std::collections::BTreeSet;
use std::time::Duration;

use super::changes::change;
use super::health_wait;
use super::range::{self, Reserve};
use crate::operator::connection::backends::{Target, UNKNOWN, backend_ids};
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::args::{BackendArgs, HealthArgs, HealthCommand};
use crate::operator::tier::verdict;
use crate::operator::{Done, connect};
use crate::print::is_for_people;
use homing_api::command_line::command_line;
use homing_api::operator::backends::BackendChange;
use homing_api::requests::OverruleFence;
use homing_wire::admin::{Command, HealthRow};
use homing_wire::audit::LoggedCommand;
use homing_wire::identity::BackendId;

/// Shows health, or says who decides about a backend.
pub(crate) fn run(args: &HealthArgs) -> Done {
    match &args.command {
        Some(HealthCommand::Hold(args)) => {
            change(&args.common, &Target::from(&args.host), BackendChange::Hold)
        }
        Some(HealthCommand::Release(args)) => change(
            &args.common,
            &Target::from(&args.host),
            BackendChange::Release,
        ),
        Some(HealthCommand::Overrule(args)) => overrule(args),
        None => {
            let mut client = connect_to_homing(&args.common)?;
            let backends = chosen(args, &mut client)?;
            let (rows, failure) = if args.wait {
                let limit = Duration::from_secs(args.timeout.get().into());
                health_wait::wait(&mut client, &backends, limit)?
            } else {
                let mut rows: Vec<HealthRow> = client.rows(&Command::HealthList)?;
                rows.retain(|row| args.host.is_none() || backends.contains(&row.backend));
                (rows, None)
            };
            show(&args.common, &rows)?;
            // A backend can pass its checks and fail its logins.
            if output::terminal().is_some() {
                verdict::warn(verdict::ask(&mut client).as_ref());
            }
            failure.map_or(Ok(Outcome::default()), Err)
        }
    }
}

/// The listed backends that the argument stands for. Without one, all.
fn chosen(args: &HealthArgs, client: &mut Client) -> Result<Vec<BackendId>, Failure> {
    let listed = client.hosts()?;
    let mut backends = Vec::from_iter(listed.iter().map(|backend| backend.id));
    if let Some(host) = &args.host {
        let meant = range::target(&args.common, host, Reserve::None, false)?.ids(|| Ok(listed))?;
        backends.retain(|backend| meant.contains(backend));
        if backends.is_empty() {
            return Err(Failure::not_found(format!("{host}: {UNKNOWN}")));
        }
    }
    Ok(backends)
}

/// Has the old processes of backends count as gone.
fn overrule(args: &BackendArgs) -> Done {
    let mut client = connect_to_homing(&args.common)?;
    let mut outcome = Outcome::default();
    let mut overruled = Vec::new();
    for address in backend_ids(&args.host, || client.hosts())? {
        match client.call(OverruleFence { address })? {
            Ok(_) => overruled.push(address.to_string()),
            Err(error) => outcome.report(&error.into()),
        }
    }
    if args.common.json {
        output::json(&overruled)?;
    } else {
        for backend in overruled {
            output::print(&format!(
                "{backend}: its old processes count as gone, so its users may move\n"
            ))?;
        }
    }
    Ok(outcome)
}

fn connect_to_homing(common: &AdminOptions) -> Result<Client, Failure> {
    let mut client = connect(common)?;
    client
        .must_be_homing("checks backends", "")
        .map(|()| client)
}

fn show(common: &AdminOptions, rows: &[HealthRow]) -> Result<(), Failure> {
    if rows.is_empty() && !common.json {
        eprintln!("homing: no backend is checked: no [[health_check]] applies to any");
    }
    if common.json {
        return output::json(rows);
    }
    let room = output::terminal();
    let text = table(rows).wide(common.wide).render(room);
    output::print(&text)?;
    if room.is_some() {
        output::print(&output::aligned(truncated_cells(rows, &text), room))?;
    }
    let lines: BTreeSet<String> = rows.iter().filter_map(by_hand).collect();
    lines.iter().for_each(|line| eprintln!("{line}"));
    Ok(())
}

/// The decisions and errors of failing checks for which the `rendered` table had no room, each once, with its title.
fn truncated_cells(rows: &[HealthRow], rendered: &str) -> Vec<(&'static str, String)> {
    let mut cells = BTreeSet::new();
    for row in rows.iter().filter(|row| row.state != "up") {
        cells.insert(("decision", row.reason.clone()));
        cells.extend(row.error.clone().map(|error| ("last error", error)));
    }
    cells.retain(|(_, cell)| !rendered.contains(cell.as_str()));
    Vec::from_iter(cells)
}

/// Who has taken a backend up or down by hand. It stands below the table: a name and its place are long.
fn by_hand(row: &HealthRow) -> Option<String> {
    let logged = LoggedCommand::decode(row.order.as_ref()?);
    let command = command_line(&logged);
    let by = row.ordered_by.as_ref()?;
    let at = output::time(row.ordered_at?);
    let line = format!("{}: {command} {at} by {by}", row.backend);
    (row.set_by == "hand").then(|| output::safe(&line))
}

/// `2.00 ms, p99 31.0 ms`.
fn took(last: Option<u64>, p99: Option<u64>) -> String {
    last.zip(p99).map_or_else(String::new, |(last, p99)| {
        let [last, p99] = [last, p99].map(|micros| output::duration(micros.saturating_mul(1000)));
        format!("{last}, p99 {p99}")
    })
}

fn table(rows: &[HealthRow]) -> Table {
    Table::of(rows)
        .column("address", |row| row.backend)
        .column("check", |row| &row.check)
        .column("state", |row| &row.state)
        .column("since@", |row| output::time(row.since))
        .column("votes", |row| {
            let (failed, good, quorum) = (row.votes_failed, row.votes_good, row.quorum);
            match is_for_people() {
                true => format!("{failed} down, {good} up, quorum {quorum}"),
                false => format!("{failed} bad, {good} good of {quorum}"),
            }
        })
        .column("decision", |row| &row.reason)
        .column("weight", |row| match row.current_weight {
            weight if weight == row.full_weight => weight.to_string(),
            weight => format!("{weight} of {}", row.full_weight),
        })
        .column("last error", |row| output::cell(row.error.as_ref()))
        // Behind all others: scripts read columns by their number.
        .column("check took", |row| took(row.took_us, row.took_p99_us))
        .column("login took", |row| took(row.login_us, row.login_p99_us))
        .problems(|row| row.state != "up" || row.decision != "in-service")
        .build()
        .leaving(&["votes", "weight", "login took", "check took", "since"])
}
