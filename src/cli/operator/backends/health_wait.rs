//! `backend health --wait`: returns when backends pass their checks.

use std::thread::sleep;
use std::time::Duration;

use crate::operator::connection::client::Client;
use crate::operator::failure::Failure;
use homing_os::clock;
use homing_wire::admin::{Command, HealthRow};
use homing_wire::identity::BackendId;

const PAUSE: Duration = Duration::from_millis(250);
/// The checks of a backend are listed this long after its addition or the proxy's start, at the latest.
const LISTED_WITHIN: Duration = Duration::from_secs(2);

/// Whether the check is up, and has passed a probe that began within `waited`. The backend may have rebooted since
/// an earlier one.
fn passes(row: &HealthRow, waited: Duration) -> bool {
    let age = row.probe_age_us.map(Duration::from_micros);
    row.state == "up" && row.error.is_none() && age.is_some_and(|age| age < waited)
}

/// The checks of `backends`, and why the wait for them has failed, if it has.
pub(super) fn wait(
    client: &mut Client,
    backends: &[BackendId],
    limit: Duration,
) -> Result<(Vec<HealthRow>, Option<Failure>), Failure> {
    let began = clock::mono();
    loop {
        let waited = clock::mono().duration_since(began);
        let mut rows: Vec<HealthRow> = client.rows(&Command::HealthList)?;
        rows.retain(|row| backends.contains(&row.backend));
        let is_checked = |id: &&BackendId| {
            let mut own = rows.iter().filter(|row| row.backend == **id);
            own.any(|row| !row.check.is_empty())
        };
        let failure = if let Some(backend) = backends.iter().find(|id| !is_checked(id)) {
            if waited < limit.min(LISTED_WITHIN) {
                sleep(PAUSE);
                continue;
            }
            format!("backend {backend} has no check to wait for: add a [[health_check]] table")
        } else if let Some(row) = rows.iter().find(|row| !passes(row, waited)) {
            if waited < limit {
                sleep(PAUSE);
                continue;
            }
            format!(
                "backend {} has not passed check {} within {} s: {}",
                row.backend,
                row.check,
                limit.as_secs(),
                row.error
                    .as_deref()
                    .unwrap_or("no new probe, or too few, have passed")
            )
        } else if rows.is_empty() {
            "there is no backend to wait for".to_owned()
        } else {
            return Ok((rows, None));
        };
        return Ok((rows, Some(Failure::temporary(failure))));
    }
}
