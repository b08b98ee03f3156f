//! The registry as the proxy's threads see it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use homing_core::records::Records;
use homing_core::ring::{Kick, LocalTask};
use homing_core::snapshot::Snapshot;
use homing_core::{Mono, UserHash};
use homing_dial::local_proxy::{KickedSessions, LocalProxy, ReturnCheck, SessionKicks};
use homing_os::clock;
use homing_user_table::homes::{UserMap, Wake};
use homing_wire::audit::AuditEntry;
use homing_wire::identity::BackendId;
use homing_wire::ring::{LoginNews, MemberId, QuietTest};

use super::{LiveSession, Registry};

/// What a kick has found, and has not seen gone yet.
struct UnfinishedKick {
    registry: Arc<Registry>,
    left: Vec<Weak<LiveSession>>,
}

impl KickedSessions for UnfinishedKick {
    fn are_gone(&mut self) -> bool {
        self.left.retain(|live| live.strong_count() > 0);
        self.left.is_empty()
    }

    fn end_now(&self) {
        let left = Vec::from_iter(self.left.iter().filter_map(Weak::upgrade));
        self.registry.end(&left);
    }
}

impl SessionKicks for Registry {
    fn begin_kick(self: Arc<Self>, kick: &Kick) -> Option<Box<dyn KickedSessions>> {
        let left = self.kick(kick);
        if left.is_empty() {
            return None;
        }
        Some(Box::new(UnfinishedKick {
            registry: self,
            left,
        }))
    }
}

impl LocalProxy for Registry {
    fn attach_ring(&self, on_login_news: Wake, on_quiet_inquiry: Wake) {
        self.news.attach_ring(on_login_news);
        self.inquiries.attach_ring(on_quiet_inquiry);
    }

    fn follow_bans(&self, records: &Records) {
        self.banned.follow(records);
    }

    fn snapshot_published(&self, previous: &Snapshot, current: &Snapshot) {
        // A user without an entry follows the hash ring, and no move announces that.
        if !Arc::ptr_eq(&previous.backends, &current.backends) {
            self.kick_misplaced_logins(None);
        }
        self.kick_after_returns(previous, current);
    }

    fn note_operator_command(
        &self,
        entry: &AuditEntry,
        elsewhere: Option<MemberId>,
        snapshot: &Snapshot,
    ) {
        self.note_command(entry, elsewhere, snapshot);
    }

    fn passes_quiet_test(&self, user: UserHash, test: QuietTest, kick_follows: bool) -> bool {
        match kick_follows {
            true => self.mark_if_quiet(user, test),
            false => self.is_quiet(user, test),
        }
    }

    fn take_quiet_inquiries(&self, most: usize) -> Vec<UserHash> {
        self.inquiries.take(most)
    }

    fn answer_quiet_inquiry(&self, user: UserHash, is_silent: bool) {
        self.inquiries.answer(user, is_silent, clock::mono());
    }

    fn serves_tasks(&self) -> bool {
        Registry::serves_tasks(self)
    }

    fn knows_all_tasks(&self) -> bool {
        Registry::knows_all_tasks(self)
    }

    fn stop_new_tasks(&self, user: UserHash) -> Option<LocalTask> {
        self.close_gate(user)
    }

    fn allow_new_tasks(&self, user: UserHash) {
        self.open_gate(user);
    }

    fn ending_users(&self) -> Vec<UserHash> {
        self.ending()
    }

    fn end_misplaced(&self, user: Option<UserHash>) {
        self.check_places(user);
    }

    fn end_all_sessions(&self) {
        self.end(&self.sessions.all());
    }

    fn end_sessions_at(&self, backend: BackendId, spares_tasks: bool) -> bool {
        self.end_at_backend(backend, spares_tasks)
    }

    fn leave_address(&self, backend: BackendId) {
        self.end_at_former_address(backend);
    }

    fn sessions_of(&self, mailbox: &[u8], keep_tag: Option<&[u8]>, ends: bool) -> usize {
        self.end_named(mailbox, keep_tag, ends)
    }

    fn user_map_changed(&self, old: Option<&dyn UserMap>, new: Option<&dyn UserMap>) {
        self.map_changed(old, new);
    }

    fn take_login_news(&self) -> Vec<LoginNews> {
        self.news.take()
    }

    fn apply_login_news(&self, origin: MemberId, news: &LoginNews) {
        self.hear(origin, news);
    }

    fn probe_sessions(&self, backend: BackendId) {
        self.begin_session_probes(backend);
    }

    fn take_passed_session_probes(&self) -> BTreeMap<BackendId, Mono> {
        self.session_probes.take_passes()
    }

    fn check_before_return(&self, backend: BackendId, snapshot: &Snapshot) -> ReturnCheck {
        self.kick_before_return(backend, snapshot)
    }
}
