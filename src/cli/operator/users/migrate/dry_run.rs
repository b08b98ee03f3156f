//! `migrate --dry-run`.

use std::collections::BTreeMap;

use serde::Serialize;

use super::MigrateArgs;
use super::backend_checks::{BackendChecks, find_route};
use super::preflight::{Plan, PlannedUser, find_home};
use crate::operator::Done;
use crate::operator::connection::client::Client;
use crate::operator::display::output::{self, Table};
use crate::operator::failure::{Failure, Outcome};
use homing_mail::name::home_key;
use homing_wire::copy::{CopyState, CopyStatus, CopyStep};
use homing_wire::words::first_few;

#[derive(Serialize)]
struct PlannedMigration<'w> {
    user: &'w str,
    /// `None`: the user map gives no tag.
    from: Option<String>,
    to: &'w str,
    /// What would happen.
    action: String,
}

/// `checks`: their failure is that of each user who would move.
pub(super) fn show(
    plan: &Plan,
    checks: &Result<BackendChecks<'_>, Failure>,
    client: &mut Client,
    args: &MigrateArgs,
) -> Done {
    let common = &args.common;
    let moving = plan.users.iter().filter(|user| user.must_move());
    let planned_by_key = BTreeMap::from_iter(
        moving.map(|user| (home_key(user.home.user.as_bytes()).into_owned(), user)),
    );
    let mut rows = Vec::new();
    let mut is_unchecked = false;
    for planned in &plan.users {
        let PlannedUser { wanted, home, .. } = planned;
        let [old_tag, new_tag] = planned.tags();
        let action = match (home.problem().or_else(|| planned.refusal()), checks) {
            (Some(problem), _) => format!("fails: {problem}"),
            _ if old_tag == new_tag => "stays".to_owned(),
            _ if planned.is_repeated => "listed twice".to_owned(),
            (None, Err(failure)) => format!("fails: {}", failure.text),
            (None, Ok(checks)) if checks.can_inspect(&old_tag, &new_tag) => {
                let status = checks.finish_step(CopyStep::Inspect, planned, client)?;
                action(planned, status, &planned_by_key, client, args)?
            }
            (None, Ok(checks)) if checks.finds_accounts(&old_tag, &new_tag) => {
                is_unchecked = true;
                let status = checks.finish_step(CopyStep::Account, planned, client)?;
                action(planned, status, &planned_by_key, client, args)?
            }
            (None, Ok(_)) => {
                is_unchecked = true;
                "migrates".to_owned()
            }
        };
        rows.push(PlannedMigration {
            user: &wanted.user,
            from: home.tag.clone(),
            to: &wanted.tag,
            action,
        });
    }
    if is_unchecked {
        eprintln!(
            "homing: it is not known whether these users exist, since the proxy cannot ask their backends"
        );
    }
    output::list(common.json, &rows, || {
        Table::of(&rows)
            .column("user", |row| row.user)
            .column("from", |row| output::cell(row.from.as_ref()))
            .column("to", |row| row.to)
            .column("action", |row| &row.action)
            .build()
            .wide(common.wide)
    })?;
    Ok(Outcome::default())
}

/// What would happen to a user, by the backends' `status`. `planned_by_key`: the users who would move.
fn action(
    user: &PlannedUser,
    status: CopyStatus,
    planned_by_key: &BTreeMap<Vec<u8>, &PlannedUser>,
    client: &mut Client,
    args: &MigrateArgs,
) -> Result<String, Failure> {
    if status.state != CopyState::Done {
        return Ok(format!("fails: {}", status.detail));
    }
    let mut outsiders = status.shares_with_groups;
    let mut partners = Vec::new();
    for name in &status.shares_with {
        let home = find_home(client, name)?;
        match planned_by_key.get(&*home_key(home.user.as_bytes())) {
            _ if home.tag != user.home.tag => {}
            Some(other) if other.wanted.tag == user.wanted.tag => {
                match find_route(user, client)?.zip(find_route(other, client)?) {
                    Some((own, theirs)) if !own.parts_from(&theirs) => partners.push(home.user),
                    _ => outsiders.push(home.user),
                }
            }
            _ => outsiders.push(home.user),
        }
    }
    let migrates = match status.account {
        Some(account) if account != user.wanted.user => format!("migrates as {account}"),
        _ => "migrates".to_owned(),
    };
    Ok(match (outsiders.is_empty(), partners.is_empty()) {
        (false, _) if !args.split_shared => {
            format!(
                "fails: the user shares folders with {}, who would stay behind or get another backend",
                first_few(&outsiders, ", ")
            )
        }
        (_, false) if !args.split_shared => {
            format!("{migrates} together with {}", first_few(&partners, ", "))
        }
        _ => migrates,
    })
}
