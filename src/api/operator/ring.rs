//! The directors of the ring.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::Serialize;

use super::conversation::Conversation;
use super::sessions::Ended;
use homing_core::ip_text::ip_text;
use homing_wire::admin::Command;

/// What came of a command about a director of the ring.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ChangedDirector {
    /// Its address.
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
