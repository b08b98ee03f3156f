//! The outcomes of logins, deliveries and lookups, from all threads.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam::utils::CachePadded;
use homing_core::delayed_logins::DelayedLogins;
use homing_core::failures::Reason;
use homing_core::listener_faults::ListenerFaults;
use homing_core::outcomes::{Attempt, OutcomeLog, Rejections, SampleGate};
use homing_core::pairs::PairRole;
use homing_core::regular_users::RegularUsers;
use homing_core::rejected_logins::{FailedLogin, RejectedLogins};
use homing_core::snapshot::BackendView;
use homing_core::{DelayReason, Mono};
use homing_mail::penalty::network;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{
    Fault, HOLD, OutcomeRow, QUIET, Regulars, RejectedLogin, StoredClients, StoredLastLogin,
    StoredOnset, StoredProven, StoredRegulars, StoredRejectedUser, UserOutcome,
};
use homing_wire::upgrade_state::{RawSection, SectionWriter, Stage, Transfer};
use parking_lot::Mutex;

use crate::clients::KnownClients;
use crate::proven::{Proven, TableEntry};
use crate::rejected_users::RejectedUsers;

/// Logs are divided by backend, so that their memory does not grow with the number of threads.
const SHARDS: usize = 61;
/// The entries of a list in one frame of an upgrade, which keeps the frame below 64 KB.
const ENTRIES_PER_FRAME: usize = 2048;
/// The backends whose regular users fit into such a frame.
const BACKENDS_PER_FRAME: usize = 32;

/// What this proxy has lately done for users.
pub struct Outcomes {
    shards: Box<[CachePadded<Mutex<OutcomeLog>>]>,
    proven: Mutex<Proven>,
    /// The failed logins of known clients.
    rejected_logins: Mutex<RejectedLogins>,
    /// The rejected logins of all other clients. Anybody can cause them.
    unknown_logins: Mutex<RejectedLogins>,
    regular_users: Mutex<RegularUsers>,
    rejected_users: RejectedUsers,
    /// The networks from which users have logged in.
    pub clients: KnownClients,
    /// Clients that were turned away before they named a user.
    pub rejections: Mutex<Rejections>,
    /// Connections that have failed by a missing PROXY header, TLS, or `allow`.
    pub listener_faults: Mutex<ListenerFaults>,
    /// Right passwords that have waited for the limits of their address.
    pub delayed_logins: Mutex<DelayedLogins>,
    /// The last user who had [`Fault::Ring`] has waited for a move.
    waits_for_moves: AtomicBool,
}

impl Default for Outcomes {
    fn default() -> Outcomes {
        Outcomes {
            shards: (0..SHARDS).map(|_| CachePadded::default()).collect(),
            proven: Mutex::default(),
            rejected_logins: Mutex::default(),
            unknown_logins: Mutex::default(),
            regular_users: Mutex::default(),
            rejected_users: RejectedUsers::default(),
            clients: KnownClients::default(),
            rejections: Mutex::default(),
            listener_faults: Mutex::default(),
            delayed_logins: Mutex::default(),
            waits_for_moves: AtomicBool::new(false),
        }
    }
}

impl Outcomes {
    /// What a failure counts as in the verdict, as [`Reason::fault`]. Releases share [`Fault::Ring`] for the ring and
    /// for moves, so this notes which of them it is.
    pub fn fault_of(&self, reason: Reason) -> Option<Fault> {
        let fault = reason.fault()?;
        if fault == Fault::Ring {
            let is_move = reason == Reason::TimedOut(DelayReason::Killing);
            self.waits_for_moves.store(is_move, Ordering::Relaxed);
        }
        Some(fault)
    }

    /// Whether the last user with [`Fault::Ring`] has waited for a move.
    pub fn waits_for_moves(&self) -> bool {
        self.waits_for_moves.load(Ordering::Relaxed)
    }

    /// Records an outcome. The gate holds for further attempts with the same backend, protocol and outcome.
    pub fn record(&self, attempt: Attempt, outcome: UserOutcome, now: Mono) -> SampleGate {
        self.shard(attempt.backend)
            .lock()
            .record(attempt, outcome, now)
    }

    /// Records a mail client's login that the backend has accepted.
    #[inline]
    pub fn record_login(&self, attempt: Attempt, client: IpAddr, now: Mono) {
        self.record(attempt, UserOutcome::Served, now);
        self.clients.remember(attempt.user, client);
        self.rejected_users.forget(attempt.user);
    }

    /// Records a failure, with how much is known of its user.
    ///
    /// `client` is the address of a login. `None`: one of the site's own servers has named the user.
    pub fn record_failure(
        &self,
        attempt: Attempt,
        client: Option<IpAddr>,
        fault: Fault,
        entry: TableEntry,
        now: Mono,
    ) {
        let exists = self.proven.lock().confirm(attempt, fault, entry);
        let outcome = match client {
            Some(client)
                if !entry.hides_name(attempt)
                    && self.clients.knows_user_at(attempt.user, client) =>
            {
                self.record_backend_fault(attempt, client, fault, now);
                UserOutcome::Failed(fault)
            }
            _ if !exists => UserOutcome::FailedUnproven(fault),
            Some(_) if fault.is_provokable() => UserOutcome::FailedNewClient(fault),
            _ => UserOutcome::Failed(fault),
        };
        self.record(attempt, outcome, now);
    }

    /// Notes a known client's login for [`Outcomes::failing_users`], if the `fault` is its backend's.
    fn record_backend_fault(&self, attempt: Attempt, client: IpAddr, fault: Fault, now: Mono) {
        let is_of_backend = matches!(
            fault,
            Fault::BackendTls | Fault::BackendUnreachable | Fault::BackendError
        );
        let Some(backend) = attempt.backend.filter(|_| is_of_backend) else {
            return;
        };
        let login = FailedLogin {
            first: self
                .rejected_users
                .first_rejection(attempt.user)
                .unwrap_or(now),
            ..FailedLogin::new(attempt.user, network(client), now)
        };
        // A port that has never served anybody may be closed on purpose.
        if self.has_served(backend, attempt.protocol) && login.began_after(self.last_login(backend))
        {
            self.rejected_logins.lock().record_fault(backend, login);
        }
    }

    fn has_served(&self, backend: BackendId, protocol: &str) -> bool {
        let is_in_log = self
            .shard(Some(backend))
            .lock()
            .has_served(backend, protocol);
        is_in_log
            || self
                .proven
                .lock()
                .services
                .contains(&(backend, protocol.to_owned()))
    }

    /// Records that a backend has rejected a name or password.
    ///
    /// A known user who was rejected before another user's login there counts as a closed account until
    /// [`Outcomes::record_login`]. Only [`Outcomes::regular_users`] has its rejections then.
    pub fn record_rejected_login(&self, attempt: Attempt, client: IpAddr, now: Mono) {
        let Some(backend) = attempt.backend else {
            return;
        };
        let login = FailedLogin::new(attempt.user, network(client), now);
        if self.clients.knows_user_at(attempt.user, client) {
            self.record_rejected_client(backend, login);
        } else {
            self.unknown_logins.lock().record_fault(backend, login);
        }
    }

    /// Records that a user has too many sessions. That counts as [`Outcomes::record_rejected_login`] does, except for
    /// [`Outcomes::failing_users`]: the backend's passdb works.
    pub fn record_session_limit(&self, attempt: Attempt, client: IpAddr, now: Mono) {
        if let Some(backend) = attempt.backend
            && self.clients.knows_user_at(attempt.user, client)
        {
            let login = FailedLogin {
                is_at_limit: true,
                ..FailedLogin::new(attempt.user, network(client), now)
            };
            self.record_rejected_client(backend, login);
        }
    }

    fn record_rejected_client(&self, backend: BackendId, mut login: FailedLogin) {
        self.regular_users.lock().record_rejection(backend, login);
        login.first = self.rejected_users.record(login.user, login.at);
        if login.began_after(self.last_login(backend)) {
            self.rejected_logins.lock().record(backend, login);
        }
    }

    /// The regular users of each backend that has had no login for [`QUIET`].
    pub fn regular_users(&self, now: Mono) -> Vec<Regulars> {
        let quiet = self
            .last_logins()
            .filter(|(_, at)| now.duration_since(*at).as_secs() >= QUIET);
        let reports = quiet.map(|(backend, at)| self.regular_users.lock().report(backend, at, now));
        reports.flatten().collect()
    }

    /// The latest rejected logins of known clients.
    pub fn rejected_logins(&self, now: Mono) -> Vec<RejectedLogin> {
        self.rejected_logins.lock().recent(now)
    }

    /// The hashes of a few users who fail at a backend that rejects a check, as in [`RejectedLogins::failing`].
    ///
    /// Unknown clients may be a brute-force attack beside an expired check account. So they count only if the check
    /// `passes_elsewhere`, or if no login has succeeded at the backend, so that none of its clients can be known.
    pub fn failing_users(
        &self,
        backend: BackendId,
        passes_elsewhere: bool,
        now: Mono,
    ) -> BTreeSet<u32> {
        let last_login = self.last_login(backend);
        let failing =
            |logins: &Mutex<RejectedLogins>| logins.lock().failing(backend, last_login, now);
        let mut logins = failing(&self.rejected_logins);
        if passes_elsewhere || last_login.is_none() {
            logins.extend(failing(&self.unknown_logins));
        }
        logins.iter().map(|login| login.user).collect()
    }

    /// The milliseconds since the last login, for each backend that has had none for [`HOLD`].
    pub fn quiet_backends(&self, now: Mono) -> Vec<(BackendId, u64)> {
        let ages = self
            .last_logins()
            .map(|(backend, at)| (backend, now.duration_since(at)));
        ages.filter(|(_, age)| age.as_secs() >= HOLD)
            .map(|(backend, age)| (backend, age.as_millis() as u64))
            .collect()
    }

    fn last_login(&self, backend: BackendId) -> Option<Mono> {
        self.shard(Some(backend)).lock().last_login(backend)
    }

    fn last_logins(&self) -> impl Iterator<Item = (BackendId, Mono)> {
        self.shards
            .iter()
            .flat_map(|shard| shard.lock().last_logins())
    }

    /// Forgets the failures at each backend that gets new users again. They would page for an outage that is over.
    pub(crate) fn follow_backends(
        &self,
        before: &[Option<BackendView>],
        now: &[Option<BackendView>],
    ) {
        let in_service = |backends: &[Option<BackendView>]| {
            let serving = backends
                .iter()
                .flatten()
                .filter(|BackendView { shown, .. }| {
                    !shown.down && shown.weight > 0 && PairRole::serves(shown.role)
                });
            BTreeSet::from_iter(serving.map(|backend| backend.id))
        };
        // A new process learns the list only now, and keeps the outages of the process before.
        let listed = BTreeSet::from_iter(before.iter().flatten().map(|backend| backend.id));
        let out_of_service = &listed - &in_service(before);
        for &backend in in_service(now).intersection(&out_of_service) {
            self.forget_failures(backend);
        }
    }

    /// Forgets all failed logins and deliveries at a backend.
    pub fn forget_failures(&self, backend: BackendId) {
        self.shard(Some(backend)).lock().forget_failures(backend);
        self.rejected_logins.lock().forget(backend);
        self.unknown_logins.lock().forget(backend);
        self.regular_users.lock().forget_rejections(backend);
    }

    /// The backends and protocols in which [`Outcomes::rows`] has ever shown a success.
    pub fn proven_services(&self) -> Vec<(BackendId, String)> {
        self.proven.lock().services.iter().cloned().collect()
    }

    /// The outcomes that count at `now`. Logins wait only while a shard is copied.
    ///
    /// The served names and services are remembered as proven or regular, so call this every few seconds.
    pub fn rows(&self, now: Mono) -> Vec<OutcomeRow> {
        let copies = self.shards.iter().map(|shard| {
            let mut log = shard.lock();
            log.forget_idle(now);
            log.clone()
        });
        let rows = Vec::from_iter(copies.flat_map(|log| log.rows(now)));
        rows.iter().for_each(|row| self.proven.lock().learn(row));
        self.regular_users.lock().learn(&rows, now);
        rows
    }

    /// The last outcomes of services without a recent success, as in [`OutcomeLog::earlier_rows`].
    pub fn earlier_rows(&self, now: Mono) -> Vec<OutcomeRow> {
        let copies = self.shards.iter().map(|shard| shard.lock().clone());
        copies.flat_map(|log| log.earlier_rows(now)).collect()
    }

    /// Goes on with what the process before has seen. Call this before the first login.
    pub fn resume(&self, restored: RestoredOutcomes) {
        for onset in &restored.onsets {
            self.shard(onset.backend).lock().resume(onset);
        }
        for StoredLastLogin { backend, at } in restored.last_logins {
            self.shard(Some(backend))
                .lock()
                .keep_last_login(backend, Mono(at));
        }
        for StoredRejectedUser { user, first } in restored.rejected_users {
            self.rejected_users.record(user, Mono(first));
        }
        for backend in restored.regular_users {
            self.regular_users.lock().resume(backend);
        }
        self.proven.lock().resume(restored.proven);
        for shard in restored.clients {
            self.clients.resume(shard);
        }
    }

    fn shard(&self, backend: Option<BackendId>) -> &Mutex<OutcomeLog> {
        let low_bits = match backend.map(BackendId::wire_form) {
            Some(IpAddr::V4(address)) => address.to_bits(),
            Some(IpAddr::V6(address)) => address.to_bits() as u32,
            None => 0,
        };
        &self.shards[low_bits as usize % SHARDS]
    }
}

/// What an upgrade brings for [`Outcomes::resume`].
#[derive(Default)]
pub struct RestoredOutcomes {
    onsets: Vec<StoredOnset>,
    proven: StoredProven,
    clients: Vec<StoredClients>,
    rejected_users: Vec<StoredRejectedUser>,
    last_logins: Vec<StoredLastLogin>,
    regular_users: Vec<StoredRegulars>,
}

/// Of an outage only the beginning is transferred. The new process sees the users when they try again.
impl Transfer for Outcomes {
    type Restored = RestoredOutcomes;
    const STAGES: &'static [Stage] = &[Stage::Serving];

    fn save(&self, writer: &mut SectionWriter<'_>) {
        let Outcomes {
            shards,
            proven,
            clients,
            rejected_users,
            regular_users,
            unknown_logins: _,
            rejections: _,
            listener_faults: _,
            delayed_logins: _,
            rejected_logins: _,
            waits_for_moves: _,
        } = self;
        let proven = proven.lock().stored();
        if proven != StoredProven::default() {
            writer.write(&proven);
        }
        for shard in clients.stored() {
            writer.write(&shard);
            writer.end_frame();
        }
        for users in rejected_users.stored().chunks(ENTRIES_PER_FRAME) {
            writer.write(&users.to_vec());
            writer.end_frame();
        }
        let last_logins = self
            .last_logins()
            .map(|(backend, at)| StoredLastLogin { backend, at: at.0 });
        for logins in Vec::from_iter(last_logins).chunks(ENTRIES_PER_FRAME) {
            writer.write(&logins.to_vec());
            writer.end_frame();
        }
        let regular_users = regular_users.lock().stored();
        for backends in regular_users.chunks(BACKENDS_PER_FRAME) {
            writer.write(&backends.to_vec());
            writer.end_frame();
        }
        for shard in shards {
            let onsets = shard.lock().onsets();
            if !onsets.is_empty() {
                writer.write(&onsets);
                writer.end_frame();
            }
        }
    }

    fn restore(restored: &mut RestoredOutcomes, section: RawSection<'_>) -> bool {
        section.read_with(|onsets: Vec<StoredOnset>| restored.onsets.extend(onsets))
            || section.read_with(|proven| restored.proven = proven)
            || section.read_with(|shard| restored.clients.push(shard))
            || section
                .read_with(|users: Vec<StoredRejectedUser>| restored.rejected_users.extend(users))
            || section.read_with(|logins: Vec<StoredLastLogin>| restored.last_logins.extend(logins))
            || section.read_with(|users: Vec<StoredRegulars>| restored.regular_users.extend(users))
    }
}
