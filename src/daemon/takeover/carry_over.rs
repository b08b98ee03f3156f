//! What the new process gets in addition to listeners, users and sessions. Nothing in it can fail an upgrade.

use std::fmt;

use homing_proxy::carry_over::InheritedProxy;
use homing_wire::carry_over::{GracefulCommand, sections};

/// The content of all frames of the kind `CarryOver`.
#[derive(Default)]
pub struct CarriedOver {
    /// Bans, penalties, `leave`, ticket secrets, the self-signed certificate and capabilities.
    pub proxy: InheritedProxy,
    /// Moves, kicks and flushes that wait for quiet sessions.
    pub commands: Vec<GracefulCommand>,
    /// The last section that was skipped. Penalties come in many sections of one name.
    skipped: String,
}

impl fmt::Debug for CarriedOver {
    /// It has keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CarriedOver")
    }
}

impl CarriedOver {
    /// Takes the sections of a frame, and logs those that it skips.
    pub(super) fn read(&mut self, payload: &[u8]) {
        for section in sections(payload) {
            if let Some(commands) = section.read() {
                self.commands = commands;
            } else if !self.proxy.read(section) && self.skipped != section.name {
                section.name.clone_into(&mut self.skipped);
                tracing::warn!(
                    "upgrade: this version cannot take over {:?}, and begins without",
                    section.name
                );
            }
        }
    }
}
