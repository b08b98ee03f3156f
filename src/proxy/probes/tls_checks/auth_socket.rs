//! Whether an auth service on a unix socket accepts connections.

use std::io::ErrorKind;

use homing_core::Mono;
use homing_user_table::UserTable;
use homing_wire::outcomes::Fault;

use super::schedule::ROUND;
use crate::listen::listeners::Listeners;

#[derive(Default)]
pub(super) struct AuthSocket {
    next: Mono,
}

impl AuthSocket {
    /// Connects if that is due. A failure counts as a client's would, so the verdict ignores a restart.
    pub fn check(&mut self, listeners: &Listeners, user_table: &UserTable, now: Mono) {
        if now < self.next || listeners.groups().is_empty() {
            return;
        }
        let Some(socket) = listeners.password_check().unix_socket() else {
            return;
        };
        match socket.connect().map_err(|error| error.kind()) {
            Err(
                ErrorKind::NotFound | ErrorKind::ConnectionRefused | ErrorKind::PermissionDenied,
            ) => {
                user_table
                    .outcomes
                    .rejections
                    .lock()
                    .record(Fault::Auth, now);
            }
            _ => self.next = now.after(ROUND),
        }
    }
}
