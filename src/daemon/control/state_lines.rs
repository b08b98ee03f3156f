//! What SIGUSR1 logs.

use super::Shared;
use homing_os::clock;

impl Shared {
    /// One line about users, the ring and lookups each, and one about each core (SIGUSR1).
    pub(super) fn log_state(&self) {
        let user_table = self.lookups.user_table();
        let snapshot = user_table.snapshot();
        let users = user_table.users_per_backend(clock::wall(), &snapshot);
        let mut line = format!("users: total={}", users.iter().sum::<u64>());
        for (backend, users) in snapshot.backends.iter().zip(&users) {
            if let Some(backend) = backend {
                line.push_str(&format!(" backend {}={users}", backend.id));
            }
        }
        tracing::info!("{line}");
        if let Some(line) = self.ring.summary() {
            tracing::info!("{line}");
        }
        if let Some(keep) = &self.keep {
            tracing::info!("{}", keep.summary());
        }
        for line in self.mail.state_lines() {
            tracing::info!("{line}");
        }
        let counted = self.lookups.cores().counted();
        for (core, stats) in &counted.by_core {
            tracing::info!("core {core}: {}", stats.of_core());
        }
        tracing::info!("{}", counted.sum.summary());
    }
}
