//! Health of backends: what checks say, and which backends are left alone.

use std::net::IpAddr;

use super::backends::{find, order};
use super::call::{Answer, Call, json};
use homing_api::documents::Health;
use homing_api::http::documents::HealthRows;
use homing_api::http::paging::Wanted;
use homing_api::operator::Conversation;
use homing_wire::admin::{Command, HealthRow};

pub(super) async fn list(call: Call) -> Answer {
    let wanted = call.wanted()?;
    let mut director = call.director().await?;
    let rows = director.rows::<HealthRow>(&Command::HealthList).await?;
    json(&part(rows, wanted))
}

fn part(rows: Vec<HealthRow>, wanted: Wanted) -> HealthRows {
    let (rows, next) = wanted.part(rows, |row| Some(row.ip));
    HealthRows {
        items: rows.iter().map(Health::of).collect(),
        next,
    }
}

pub(super) async fn show(call: Call) -> Answer {
    let ip = call.backend()?;
    let mut director = call.director().await?;
    let hosts = director.hosts().await?;
    find(&hosts, ip)?;
    let mut rows = director.rows::<HealthRow>(&Command::HealthList).await?;
    rows.retain(|row| row.ip == ip);
    json(&part(rows, Wanted::ALL))
}

/// The backend is held, or released.
pub(super) async fn leave(call: Call, command: fn(IpAddr) -> Command<'static>) -> Answer {
    let ip = call.backend()?;
    order(&call, ip, command(ip)).await
}
