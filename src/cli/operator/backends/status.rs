//! `homing status`: the table of backends.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::logins;
use crate::operator::connection::client::Client;
use crate::operator::display::output::{self, Table, cell, lossy};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::args::{SortBy, StatusArgs};
use crate::operator::proxy::{process, sandbox};
use crate::operator::tier::{status_notes, verdict};
use crate::operator::{Done, connect};
use homing_api::documents::{Backend, state};
use homing_api::in_service::takes_users;
use homing_api::shares::{Shares, balance};
use homing_api::verdict::Verdict;
use homing_core::ip_text::ip_order;
use homing_wire::admin::{Command, HealthRow, Host, PairRole};
use homing_wire::identity::BackendId;

/// Who has taken backends out of service, where proxies check their health.
fn takers(
    client: &mut Client,
    backends: &[Host],
) -> Result<BTreeMap<BackendId, &'static str>, Failure> {
    if !backends.iter().any(|backend| backend.down) || !client.features()?.is_homing {
        return Ok(BTreeMap::new());
    }
    let rows = client.rows::<HealthRow>(&Command::HealthList)?;
    let who = |row: HealthRow| match row.set_by.as_str() {
        "health" => Some((row.backend, "health")),
        "hand" => Some((row.backend, "operator")),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(who).collect())
}

/// All backends, or one.
pub(crate) fn run(args: &StatusArgs, only: Option<BackendId>) -> Done {
    let mut client = connect(&args.common)?;
    let all = client.hosts()?;
    let shares = Shares::of(&all);
    let mut backends = all.clone();
    backends.retain(|row| only.is_none_or(|backend| row.id == backend));
    let takers = match args.common.json {
        true => BTreeMap::new(),
        false => takers(&mut client, &backends)?,
    };
    let verdict = verdict::ask(&mut client);
    let verdict = verdict.as_ref();
    let is_overview = only.is_none() && !args.common.json;
    if is_overview {
        logins::tell(verdict, args.common.wide)?;
        status_notes::tell(&mut client, &all)?;
    }
    // The ids of names are in no useful order.
    backends.sort_by(|a, b| a.name.cmp(&b.name));
    if let Some(by) = args.sort {
        sort(&mut backends, by, &shares, verdict);
    }
    let rows: Vec<_> = backends
        .iter()
        .map(|row| Backend {
            condition: verdict.and_then(|verdict| verdict.backend(row.id)).cloned(),
            ..Backend::of(row, &shares)
        })
        .collect();
    output::list(args.common.json, &rows, || {
        table(args, &backends, &shares, &takers, verdict)
    })?;
    logins::warn_of_hidden_faults(verdict);
    if !args.common.json {
        warn_of_failing_checks(&mut client, &backends);
    }
    if !is_overview || output::terminal().is_none() {
        verdict::warn(verdict);
    }
    if is_overview {
        sandbox::tell(&mut client)?;
        process::tell_release(&mut client)?;
    }
    Ok(Outcome::default())
}

/// Names checks that fail at backends which stay in service, such as that of LMTP. The table shows them as up. A failure
/// of this question must not fail a script.
fn warn_of_failing_checks(client: &mut Client, backends: &[Host]) {
    if !client.features().is_ok_and(|features| features.is_homing) {
        return;
    }
    let shown: BTreeSet<BackendId> = backends.iter().map(|backend| backend.id).collect();
    let rows = client.rows::<HealthRow>(&Command::HealthList);
    for row in rows.unwrap_or_default() {
        let stays = ["in-service", "floor"].contains(&row.decision.as_str());
        if row.state == "down" && stays && shown.contains(&row.backend) {
            let (ip, why) = (row.backend, row.error.unwrap_or_default());
            let text = format!(
                "backend {ip} is in service, but fails check {}: {why}",
                row.check
            );
            eprintln!("homing: {}", output::safe(&text));
        }
    }
}

/// A difference in per cent.
fn signed(off: i64) -> String {
    let sign = if off > 0 { "+" } else { "" };
    format!("{sign}{off} %")
}

fn sort(backends: &mut [Host], by: SortBy, shares: &Shares<'_>, verdict: Option<&Verdict>) {
    // The same order for those that are equal, whatever the proxy's.
    backends.sort_by(|a, b| a.name.cmp(&b.name).then(ip_order(a.id, b.id)));
    match by {
        SortBy::Problems => backends.sort_by_key(|backend| {
            takes_users(backend)
                && verdict.is_none_or(|verdict| verdict.backend(backend.id).is_none())
        }),
        SortBy::Users => backends.sort_by_key(|backend| Reverse(backend.users)),
        SortBy::Balance => {
            backends.sort_by_key(|backend| Reverse(balance(backend.users, shares.users(backend))));
        }
        SortBy::Weight => backends.sort_by_key(|backend| Reverse(backend.weight)),
        SortBy::Tag => backends.sort_by(|a, b| a.tag.cmp(&b.tag)),
        SortBy::Address => {}
    }
}

fn table(
    args: &StatusArgs,
    backends: &[Host],
    shares: &Shares<'_>,
    takers: &BTreeMap<BackendId, &str>,
    verdict: Option<&Verdict>,
) -> Table {
    // Behind all others, and only where it says something: scripts read columns by their number.
    let by = match takers.is_empty() {
        true => "+down by",
        false => "down by",
    };
    let titles = [
        "address",
        "tag",
        "vhosts#",
        "state",
        "state changed@",
        "users#",
        "+balance#",
        by,
    ];
    let has_roles = backends.iter().any(|backend| backend.role.is_some());
    let role = has_roles.then_some("role");
    let has_names = backends.iter().any(|backend| backend.name.is_some());
    let locator = has_names.then_some("locator@");
    let mut table = Table::new(&Vec::from_iter(
        titles.into_iter().chain(role).chain(locator),
    ))
    .leaving(&["tag", "state changed"])
    .wide(args.common.wide);
    for backend in backends {
        let taker = takers.get(&backend.id).filter(|_| backend.down);
        let condition = verdict.and_then(|verdict| verdict.backend(backend.id));
        let cells = [
            backend.id.to_string(),
            lossy(&backend.tag),
            backend.weight.to_string(),
            verdict::state_cell(state(backend.down), "up", condition),
            output::time(backend.last_updown_change),
            backend.users.to_string(),
            balance(backend.users, shares.users(backend)).map_or_else(String::new, signed),
            taker.copied().unwrap_or_default().to_owned(),
        ];
        let role = has_roles.then(|| backend.role.map_or("", PairRole::word).to_owned());
        let locator = has_names.then(|| cell(backend.locator));
        table.row(cells.into_iter().chain(role).chain(locator));
        let is_in_reserve = backend.role == Some(PairRole::Standby) && !backend.down;
        let is_out_of_service = !takes_users(backend) && !is_in_reserve;
        table.problem(args.sort.is_none() && (is_out_of_service || condition.is_some()));
    }
    table
}
