//! The proxies of the ring.

use super::call::{Answer, Call, json};
use super::proxy::judge;
use homing_api::http::documents::Directors;
use homing_api::http::problem::Problem;
use homing_api::operator::{Conversation, ring};
use homing_wire::admin::{Command, Peer};
use homing_wire::named_member::NamedMember;

pub(super) async fn list(call: Call) -> Answer {
    let wanted = call.wanted()?;
    let mut proxy = call.proxy().await?;
    let peers = proxy
        .rows::<Peer>(&Command::DirectorList { tls: true })
        .await?;
    let (items, next) = wanted.part(peers, |peer| peer.address);
    json(&Directors { items, next })
}

/// Adds a proxy, or removes it.
pub(super) async fn change(call: Call, is_new: bool) -> Answer {
    let port = call.number("port")?;
    if port == Some(0) {
        return Err(Problem::bad("port: 1 to 65535 is needed"));
    }
    let text = call.part("address");
    let changed = if NamedMember::is_meant_by(text) {
        let member = text.parse::<NamedMember>();
        let mut member = member.map_err(|cause| Problem::bad(format!("address: {cause}")))?;
        member.port = port.or(member.port);
        ring::change_named(&mut call.proxy().await?, &member, is_new).await?
    } else {
        let ip = call.address()?;
        ring::change(&mut call.proxy().await?, ip, port, is_new).await?
    };
    judge(&changed.ended.reply, &format!("proxy {}", changed.address))?;
    json(&changed)
}
