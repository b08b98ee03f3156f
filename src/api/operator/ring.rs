//! The proxies of the ring.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::Serialize;

use super::conversation::Conversation;
use super::sessions::Ended;
use crate::requests::NameDirector;
use homing_core::ip_text::ip_text;
use homing_wire::admin::Command;
use homing_wire::named_member::NamedMember;

/// What came of a command about a proxy of the ring.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ChangedProxy {
    /// Its address, or its name.
    pub address: String,
    /// Its port, if the command named one.
    pub port: Option<u16>,
    /// No such command ends sessions.
    #[serde(flatten)]
    pub ended: Ended,
    /// Always empty: no such command takes a backend out of service.
    pub tags_without_backend: Vec<String>,
}

/// Adds a proxy to the ring, or removes it. `port`: without one, that of the proxy that is asked for a new one,
/// and any for one that goes.
pub async fn change<C: Conversation>(
    proxy: &mut C,
    ip: IpAddr,
    port: Option<u16>,
    is_new: bool,
) -> Result<ChangedProxy, C::Fault> {
    let command = match is_new {
        true => Command::DirectorAdd { ip, port },
        false => Command::DirectorRemove { ip, port },
    };
    Ok(ChangedProxy {
        address: ip_text(ip),
        port,
        ended: Ended::of(proxy.long_command(command, None).await?),
        tags_without_backend: Vec::new(),
    })
}

/// As [`change`], for a proxy that is known by name. The released commands have only its id, so the ring is told the
/// name first. A proxy that knows no names fails at that step.
pub async fn change_named<C: Conversation>(
    proxy: &mut C,
    member: &NamedMember,
    is_new: bool,
) -> Result<ChangedProxy, C::Fault> {
    let name = member.name.written();
    if is_new && let Err(error) = proxy.typed(NameDirector { name }).await? {
        let what = format!("it knows no named proxies, so upgrade it first: {error}");
        return Err(proxy.unexpected(&what));
    }
    let id = member.id(0).released_form().ip();
    Ok(ChangedProxy {
        address: member.name.to_string(),
        ..change(proxy, id, member.port, is_new).await?
    })
}
