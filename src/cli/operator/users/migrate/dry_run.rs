//! `migrate --dry-run`.

use serde::Serialize;

use super::preflight::Plan;
use crate::operator::Done;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table};
use crate::operator::failure::Outcome;

#[derive(Serialize)]
struct PlannedMigration<'w> {
    user: &'w str,
    /// `None`: the user map gives no tag.
    from: Option<String>,
    to: &'w str,
    /// What would happen.
    action: String,
}

pub(super) fn show(plan: &Plan, common: &AdminOptions) -> Done {
    let mut rows = Vec::new();
    for planned in &plan.users {
        let (wanted, home) = (&planned.wanted, &planned.home);
        let action = match home.problem().or_else(|| planned.refusal()) {
            Some(problem) => format!("fails: {problem}"),
            None if home.gives(wanted.tag.as_bytes()) => "stays".to_owned(),
            None => "migrates".to_owned(),
        };
        rows.push(PlannedMigration {
            user: &wanted.user,
            from: home.tag.clone(),
            to: &wanted.tag,
            action,
        });
    }
    output::list(common.json, &rows, || {
        let mut table = Table::new(&["user", "from", "to", "action"]).wide(common.wide);
        for row in &rows {
            table.row([
                row.user.to_owned(),
                output::cell(row.from.as_ref()),
                row.to.to_owned(),
                row.action.clone(),
            ]);
        }
        table
    })?;
    Ok(Outcome::default())
}
