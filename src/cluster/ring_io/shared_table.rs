//! The ring's way to the user table and to the mail proxy, which other threads use at the same time.

use std::sync::Arc;
use std::task::Poll;

use homing_core::homes::{HomeVerdict, LocalHomes, NO_MAP};
use homing_core::registry::EndSessions;
use homing_core::ring::{
    BackendConnections, Clientele, GivenUpConnection, LocalProxy, LocalTask, OpenConnections,
    Table, UserListing,
};
use homing_core::snapshot::Snapshot;
use homing_core::users::Shard;
use homing_core::{Mono, Refusal, UserHash, UserKey};
use homing_os::clock;
use homing_proxy::MailProxy;
use homing_settings::mail::serves_mail;
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Closure, HomeQuestion, LoginNews, MemberId, QuietTest};

use super::driver::places_users;

/// The user table and the snapshot, as the machine is given them.
pub(super) struct SharedTable {
    pub user_table: Arc<UserTable>,
    pub published: bool,
    /// Since the last snapshot was published not all notes were told that may be older.
    pub behind: bool,
    /// Sessions of Homing's own proxy.
    pub mail: Arc<MailProxy>,
    /// By the settings in force.
    pub clientele: Clientele,
}

impl Table for SharedTable {
    fn publish(&mut self, snapshot: &Arc<Snapshot>) {
        self.mail.banned.follow(&snapshot.records);
        let previous = self.user_table.snapshot();
        self.user_table.publish(Arc::clone(snapshot));
        self.mail.snapshot_published(&previous, snapshot);
        self.published = true;
        self.behind = true;
    }

    fn is_caught_up(&self) -> bool {
        !self.behind
    }

    fn with<R>(&mut self, shard: usize, action: impl FnOnce(&mut Shard) -> R) -> R {
        self.user_table.with_shard(shard, action)
    }

    fn fetch(&self, users: impl Iterator<Item = UserKey> + Clone) {
        for user in users.clone() {
            self.user_table.fetch_shard(user.hash);
        }
        for user in users {
            self.user_table.fetch_entry(user);
        }
    }

    fn room(&self) -> Result<(), Refusal> {
        self.user_table.room()
    }

    fn proxy(&mut self) -> &mut impl LocalProxy {
        self
    }
}

impl BackendConnections for SharedTable {
    fn clientele(&self) -> Clientele {
        self.clientele
    }

    fn open_connections(&self, user: UserHash, backend: BackendId) -> OpenConnections {
        self.mail.open_connections(user, backend)
    }

    fn has_connections_at(&self, backend: BackendId) -> bool {
        self.mail.has_connections_at(backend)
    }

    fn take_given_up(&mut self, with_overdue: bool) -> Vec<GivenUpConnection> {
        let mut all = self.mail.unclosed.take_given_up(with_overdue);
        all.append(&mut self.mail.backend_kicks.take_given_up());
        all
    }

    fn backend_is_off(&mut self, backend: BackendId) {
        self.mail.fenced_backends.record(backend, clock::mono());
        self.mail.backend_kicks.backend_is_off(backend);
    }

    fn has_doveadm_at(&self, backend: BackendId) -> bool {
        let snapshot = self.user_table.snapshot();
        self.mail.backend_kicks.has_port_at(backend, &snapshot)
    }

    fn can_kick_at(&self, backend: BackendId) -> bool {
        let snapshot = self.user_table.snapshot();
        self.mail.backend_kicks.can_kick_at(backend, &snapshot)
    }

    fn look_at(&mut self, user: UserHash, backend: BackendId) -> Poll<Option<UserListing>> {
        self.mail.backend_kicks.look_at(user, backend)
    }

    fn kick_at(&mut self, user: UserHash, backend: BackendId) -> Option<UserListing> {
        self.mail.backend_kicks.kick_departing(user, backend)
    }

    fn watch_at(&mut self, user: UserHash, backend: BackendId) -> Closure {
        self.mail.backend_kicks.watch_at(user, backend)
    }

    fn take_listed_users(&mut self, backend: BackendId, since: Mono) -> Option<Vec<UserHash>> {
        self.mail.backend_kicks.take_listed_users(backend, since)
    }
}

impl LocalProxy for SharedTable {
    fn end_sessions(&mut self, request: EndSessions<'_>) -> usize {
        if let EndSessions::Relocated(backend) = request {
            self.mail.unreachable.forget(backend);
        }
        self.mail.registry.end_sessions(request).spared
    }

    fn count_sessions(&self, request: EndSessions<'_>) -> usize {
        self.mail.registry.count_sessions(request)
    }

    fn is_quiet(&mut self, user: UserHash, test: QuietTest, kick_follows: bool) -> bool {
        match kick_follows {
            true => self.mail.registry.mark_if_quiet(user, test),
            false => self.mail.registry.is_quiet(user, test),
        }
    }

    fn take_quiet_inquiries(&mut self, most: usize) -> Vec<UserHash> {
        self.mail.registry.take_quiet_inquiries(most)
    }

    fn quiet_inquiry_answered(&mut self, user: UserHash, is_silent: bool) {
        self.mail.registry.quiet_inquiry_answered(user, is_silent);
    }

    fn has_clients(&self) -> bool {
        self.mail.has_clients()
    }

    fn serves_tasks(&self) -> bool {
        self.mail.serves_tasks()
    }

    fn stop_new_tasks(&mut self, user: UserHash) -> Option<LocalTask> {
        self.mail.registry.stop_new_tasks(user)
    }

    fn allow_new_tasks(&mut self, user: UserHash) {
        self.mail.registry.allow_new_tasks(user);
    }

    fn knows_all_tasks(&self) -> bool {
        self.mail.registry.knows_all_tasks()
    }

    fn ending_users(&self) -> Vec<UserHash> {
        self.mail.registry.ending_users()
    }

    fn local_homes(&self) -> LocalHomes {
        let config = self.user_table.config().load();
        let map = self.user_table.homes.map();
        let digest = map.as_ref().map(|map| map.digest());
        LocalHomes {
            is_used: map.is_some() || config.tags.iter().any(|tag| tag.standby.is_some()),
            digest: digest.or(places_users(&config).then_some(NO_MAP)),
            aliases: serves_mail(&config).then(|| self.user_table.homes.alias_digest()),
            has_state_path: config.state_path.is_some(),
            confirmations: self.user_table.homes.confirmations(),
        }
    }

    fn homes_generation(&self) -> u64 {
        self.user_table.homes.generation()
    }

    fn map_sums(&self) -> Vec<u64> {
        let map = self.user_table.homes.map();
        map.map(|map| map.sums().to_vec()).unwrap_or_default()
    }

    fn take_home_questions(&mut self) -> Vec<(u64, HomeQuestion)> {
        self.user_table.homes.take_questions()
    }

    fn home_decided(&mut self, number: u64, verdict: HomeVerdict) {
        self.user_table.homes.decide(number, verdict);
    }

    fn disputes_home(&mut self, question: &HomeQuestion) -> bool {
        let (config, homes) = (self.user_table.config().load(), &self.user_table.homes);
        let snapshot = self.user_table.snapshot();
        serves_mail(&config) && homes.has_other_mailbox(question)
            || homes.disputes(question, places_users(&config), &snapshot)
    }

    fn has_changed_mailbox(&self, question: &HomeQuestion) -> bool {
        self.user_table.homes.has_changed_mailbox(question)
    }

    fn take_login_news(&mut self) -> Vec<LoginNews> {
        self.mail.brute_force.news.take()
    }

    fn login_news(&mut self, origin: MemberId, news: &LoginNews) {
        self.mail.brute_force.hear(origin, news);
    }
}

impl Drop for SharedTable {
    fn drop(&mut self) {
        self.user_table.homes.close();
    }
}
