//! Changes of one backend.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::Serialize;

use super::conversation::{Answer, Conversation};
use super::sessions::Ended;
use crate::in_service::{left_without, tags_in_service};
use homing_core::ip_text::ip_text;
use homing_wire::admin::{Command, DrainRow, Reply};

/// What came of an order about a backend.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Done {
    /// Its address.
    pub address: String,
    /// Sessions are counted only if the order ends any.
    #[serde(flatten)]
    pub ended: Ended,
    /// Tags whose last backend for new users the order took out of service; empty for backends without a tag.
    pub tags_without_backend: Vec<String>,
}

impl Done {
    /// From the director's words.
    pub fn of(ip: IpAddr, reply: Answer) -> Done {
        Done {
            address: ip_text(ip),
            ended: Ended::of(reply),
            tags_without_backend: Vec::new(),
        }
    }
}

/// Gives an order about a backend, and names the tags that it leaves without one for new users.
pub async fn change<C: Conversation>(
    director: &mut C,
    ip: IpAddr,
    order: Command<'_>,
) -> Result<Done, C::Fault> {
    let before = tags_in_service(&director.hosts().await?);
    let done = Done::of(ip, director.long_order(order, None).await?);
    // The change is made, whatever comes of this question.
    let left = match director.hosts().await {
        Ok(after) => left_without(&before, &after),
        Err(_) => Vec::new(),
    };
    let text = |tag: &Vec<u8>| String::from_utf8_lossy(tag).into_owned();
    Ok(Done {
        tags_without_backend: left.iter().map(text).collect(),
        ..done
    })
}

/// Gives a backend new users again. A drain of it ends, which gives it its weight back.
pub async fn up<C: Conversation>(director: &mut C, ip: IpAddr) -> Result<Done, C::Fault> {
    // Not the director's own doing: poolmon, which knows of no drains, says the same when a backend answers again.
    let drains = match director.is_homing().await? {
        true => director.rows::<DrainRow>(&Command::DrainList).await?,
        false => Vec::new(),
    };
    if drains.iter().any(|drain| drain.ip == ip) {
        let done = change(director, ip, Command::DrainCancel(ip)).await?;
        // A drain that another order has just ended is no obstacle.
        if !matches!(
            done.ended.reply,
            Answer::OK | Answer::Known(Reply::NotFound)
        ) {
            return Ok(done);
        }
    }
    change(director, ip, Command::HostUp(ip)).await
}
