//! A backend comes back.

use super::hosts::{Changes, judge};
use crate::operator::connection::backends::backend_ids;
use crate::operator::connection::client::{Client, now};
use crate::operator::failure::{Code, Failure};
use crate::operator::options::args::UpArgs;
use crate::operator::{Done, connect};
use homing_api::operator::backends;
use homing_core::ip_text::ip_text;
use homing_wire::admin::{Command, HealthRow};
use homing_wire::identity::BackendId;

/// Puts backends into service, and says what still keeps users away or health out.
pub(crate) fn up(args: &UpArgs) -> Done {
    let mut client = connect(&args.common)?;
    if args.release {
        client.must_be_homing("checks backends", ": leave --release out")?;
    }
    let mut changes = Changes::new(client, "up");
    let mut done = Vec::new();
    for backend in backend_ids(&args.host, || changes.client().hosts())? {
        let answer = now(backends::up(changes.client(), backend))?;
        if changes.note(backend, answer, Code::NotFound) {
            done.push(backend);
        }
    }
    if args.release {
        for &backend in &done {
            let answer = changes.client().request(&Command::HealthRelease(backend))?;
            judge(backend, &answer, Code::NotFound)?;
        }
    }
    if changes.client().is_homing()? {
        let lines = remarks(changes.client(), &done, args.release)?;
        lines.iter().for_each(|line| eprintln!("{line}"));
    }
    changes.end(&args.common)
}

fn remarks(
    client: &mut Client,
    done: &[BackendId],
    released: bool,
) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    for backend in client.hosts()? {
        if done.contains(&backend.id) && backend.weight == 0 {
            let ip = ip_text(backend.id);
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
            let ip = ip_text(ip);
            lines.push(format!(
                "{ip}: up and held: its health checks change nothing before `homing backend health release {ip}` (or \
                 `homing backend enable`)"
            ));
        }
    }
    Ok(lines)
}
