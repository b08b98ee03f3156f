//! Keeps users from expiring whose failed backend is not fenced yet, or whose connections were given up.
//!
//! They may have no session, so nothing else refreshes them. Once expired they would go where the hash ring says, which may be
//! another backend, while their old processes can still write.

use std::time::Duration;

use homing_core::evidence::GivenUp;
use homing_core::records::RecordKind;
use homing_core::users::Entry;
use homing_core::{Mono, Via};
use homing_os::clock;
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;

/// Passes over the user table within `director_user_expire`. A user is refreshed after half of that time, and must be
/// before two thirds, when a login may place it again.
const PASSES: u32 = 8;

/// When the user table is searched next.
#[derive(Default)]
pub(super) struct UnfencedUsers {
    /// The backends of the last pass. A further one cannot wait for the next pass.
    backends: Vec<BackendId>,
    next_pass: Mono,
}

impl UnfencedUsers {
    /// Refreshes the users of these backends and of the records, if that is due.
    pub fn refresh(&mut self, backends: Vec<BackendId>, table: &UserTable, now: Mono) {
        let is_due = self.next_pass <= now || backends != self.backends;
        self.backends = backends;
        let snapshot = table.snapshot();
        if !is_due || self.backends.is_empty() && snapshot.records.count(RecordKind::GivenUp) == 0 {
            return;
        }
        let given_up = GivenUp::of(&snapshot.records);
        let pause = Duration::from_secs(snapshot.expiry.seconds()) / PASSES;
        self.next_pass = now.after(clock::nanos(pause));
        let wall = clock::wall();
        let needs_refresh = |user: &&Entry| {
            let backend = snapshot.backend(user.backend());
            !snapshot.expiry.is_recent(user.stamp(), wall)
                && backend.is_some_and(|backend| {
                    self.backends.contains(&backend.id)
                        || given_up.keeping(user.key().hash, backend.id).is_some()
                })
        };
        table.each_shard(wall, &snapshot, |users| {
            for user in users.iter().filter(needs_refresh) {
                table.keep_identity_alive(Via::Proxy, user.key(), wall, &snapshot);
            }
        });
    }
}
