//! The proxies of the ring.

use super::call::{Answer, Call, json};
use homing_api::http::documents::Directors;
use homing_api::operator::Conversation;
use homing_wire::admin::{Command, Peer};

pub(super) async fn list(call: Call) -> Answer {
    let wanted = call.args.wanted()?;
    let mut proxy = call.proxy().await?;
    let peers = proxy
        .rows::<Peer>(&Command::DirectorList { tls: true })
        .await?;
    let (items, next) = wanted.part(peers, |peer| peer.address);
    json(&Directors { items, next })
}
