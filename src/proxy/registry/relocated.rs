//! Named backends that get another address. Their users stay, and all connections to the former address end.

use homing_wire::identity::BackendId;

use super::{Registry, SessionCommand};

impl Registry {
    /// Ends the logins, sessions and tasks at a backend. The snapshot must hold up new ones already.
    pub(crate) fn end_at_former_address(&self, backend: BackendId) {
        self.relocated.lock().insert(backend);
        // Logins first: one that succeeds meanwhile has its session before it leaves their list.
        let mut meant = self.logins.of(None);
        meant.retain(|login| login.about.backend == backend);
        meant.extend(self.sessions.at_backend(Some(backend)));
        meant.retain(|live| !live.is_kicked());
        self.end(&meant);
        // Connections without a user, such as that of `doveadm who`, are in no list.
        for thread in 0..self.last_thread() {
            self.command(thread, SessionCommand::LeaveAddress(backend));
        }
    }

    /// Whether a backend's locator has changed in this process. The process before an upgrade would dial the former one.
    pub(crate) fn is_relocated(&self, backend: BackendId) -> bool {
        self.relocated.lock().contains(&backend)
    }
}
