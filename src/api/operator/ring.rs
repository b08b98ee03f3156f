//! The directors of the ring.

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
pub struct ChangedDirector {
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

/// Adds a director to the ring, or removes it. `port`: without one, that of the director that is asked for a new one,
/// and any for one that goes.
pub async fn change<C: Conversation>(
    director: &mut C,
    ip: IpAddr,
    port: Option<u16>,
    is_new: bool,
) -> Result<ChangedDirector, C::Fault> {
    let command = match is_new {
        true => Command::DirectorAdd { ip, port },
        false => Command::DirectorRemove { ip, port },
    };
    Ok(ChangedDirector {
        address: ip_text(ip),
        port,
        ended: Ended::of(director.long_command(command, None).await?),
        tags_without_backend: Vec::new(),
    })
}

/// As [`change`], for a director that is known by name. The released commands have only its id, so the ring is told the
/// name first. A director that knows no names fails at that step.
pub async fn change_named<C: Conversation>(
    director: &mut C,
    member: &NamedMember,
    is_new: bool,
) -> Result<ChangedDirector, C::Fault> {
    let name = member.name.written();
    if is_new && let Err(error) = director.typed(NameDirector { name }).await? {
        let what = format!("it knows no named proxies, so upgrade it first: {error}");
        return Err(director.unexpected(&what));
    }
    let id = member.id(0).released_form().ip();
    Ok(ChangedDirector {
        address: member.name.to_string(),
        ..change(director, id, member.port, is_new).await?
    })
}
