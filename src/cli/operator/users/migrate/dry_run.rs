//! `migrate --dry-run`.

use serde::Serialize;

use super::user_list::Wanted;
use crate::operator::Done;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table};
use crate::operator::failure::Outcome;
use homing_api::user_tag::FindTag;

#[derive(Serialize)]
struct PlannedMigration<'w> {
    user: &'w str,
    /// `None`: the user map gives no tag.
    from: Option<String>,
    to: &'w str,
    /// What would happen.
    action: String,
}

pub(super) fn show(client: &mut Client, users: &[Wanted], common: &AdminOptions) -> Done {
    let mut rows = Vec::new();
    for Wanted { user, tag } in users {
        let home = client.call(FindTag { user: user.clone() })??;
        let action = match home.problem() {
            Some(problem) => format!("fails: {problem}"),
            None if home.gives(tag.as_bytes()) => "stays".to_owned(),
            None => "migrates".to_owned(),
        };
        rows.push(PlannedMigration {
            user,
            from: home.tag,
            to: tag,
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
