//! A backend comes back.

use super::changes::Changes;
use crate::operator::connection::backends::Target;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::failure::Failure;
use crate::operator::{Done, connect};
use homing_api::operator::backends::BackendChange;
use homing_wire::admin::{Command, HealthRow};
use homing_wire::identity::BackendId;

/// Who decides about a backend after it has come up.
#[derive(Clone, Copy)]
pub(crate) enum Afterwards {
    /// The operator: health checks change nothing.
    Hold,
    /// The health checks, if the daemon has any.
    Release,
}

/// Puts backends into service, and says what still keeps users away or health out.
pub(crate) fn up(common: &AdminOptions, target: &Target<'_>, afterwards: Afterwards) -> Done {
    let mut client = connect(common)?;
    let is_homing = client.features()?.is_homing;
    let release = is_homing && matches!(afterwards, Afterwards::Release);
    let backends = target.ids(|| client.hosts())?;
    let changes = Changes::make(&mut client, &backends, BackendChange::Up { release })?;
    if is_homing {
        let lines = remarks(&mut client, &changes.changed, release)?;
        lines.iter().for_each(|line| eprintln!("{line}"));
    }
    changes.print(common)
}

fn remarks(
    client: &mut Client,
    done: &[BackendId],
    released: bool,
) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    for backend in client.hosts()? {
        if done.contains(&backend.id) && backend.weight == 0 {
            let ip = backend.id;
            lines.push(format!(
                "{ip}: up with weight 0: it gets no users before `homing backend weight {ip} 100`, or the end of its \
                 drain at the proxy that drains it"
            ));
        }
    }
    if released {
        return Ok(lines);
    }
    let checks = client.rows::<HealthRow>(&Command::HealthList)?;
    for &ip in done {
        if checks.iter().any(|row| row.backend == ip) {
            lines.push(format!(
                "{ip}: up and held: its health checks change nothing before `homing backend health release {ip}` (or \
                 `homing backend enable`)"
            ));
        }
    }
    Ok(lines)
}
