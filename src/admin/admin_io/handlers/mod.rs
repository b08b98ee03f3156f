//! The handler of each typed request. Handlers run on the admin thread, one at a time, and never wait.
//!
//! | module | requests |
//! |---|---|
//! | `brute_force` | accounts under attack, and bans |
//! | `copies` | the steps of a migration at the backends |
//! | `proxies` | the name of a proxy that is added |
//! | `failback` | a tag goes to its standby, or returns to its primaries |
//! | `fence_command` | an operator says that the old processes of a backend are gone |
//! | `home_records` | the homes that Homing has changed |
//! | `move_rates` | how fast the tier can move users |
//! | `probes` | connections that test backends |
//! | `process` | this process leaves or joins its tier; reloads and upgrades; its sandbox |
//! | `queries` | those that all proxies answer |
//! | `suspensions` | suspended users |
//! | `test_logins` | the connections of `homing check --login` |
//! | `traces` | the dialogues of one user |
//! | `user_map` | the user map in force, and a user's tag and hash |

mod brute_force;
mod copies;
mod failback;
mod fence_command;
mod home_records;
mod move_rates;
pub(super) mod probes;
mod process;
mod proxies;
mod queries;
mod suspensions;
mod test_logins;
mod traces;
mod user_map;

use super::setup::Setup;
use crate::DaemonHandles;
use homing_api::requests::ApiError;
use homing_wire::audit::AdminClient;

/// What a handler can reach.
pub(super) struct Handlers<'a> {
    pub(super) setup: &'a Setup,
    pub(super) daemon: &'a DaemonHandles,
    /// Who has sent the request. Bans and suspensions keep the name.
    pub(super) operator: &'a AdminClient,
}

/// The first `limit` rows, and the cursor for the rest if there is any.
fn page<Row, Cursor>(
    mut rows: impl Iterator<Item = Row>,
    limit: Option<usize>,
    cursor: impl Fn(&Row) -> Cursor,
) -> (Vec<Row>, Option<Cursor>) {
    let items: Vec<Row> = rows.by_ref().take(limit.unwrap_or(usize::MAX)).collect();
    let next = rows.next().and(items.last()).map(cursor);
    (items, next)
}

/// The `limit` rows with the latest `time`, the newest first.
fn newest<Row, Time: Ord>(
    rows: impl Iterator<Item = Row>,
    limit: Option<usize>,
    time: impl Fn(&Row) -> Time,
) -> Vec<Row> {
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|row| std::cmp::Reverse(time(row)));
    rows.truncate(limit.unwrap_or(usize::MAX));
    rows
}

/// Where a part of a list begins whose cursor is a number.
fn position(cursor: Option<&str>) -> Result<usize, ApiError> {
    let invalid = |_| ApiError::Invalid("the cursor is not that of this list".to_owned());
    cursor.map_or(Ok(0), |text| text.parse().map_err(invalid))
}
