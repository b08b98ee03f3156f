//! The outcomes of logins, deliveries and lookups, from all threads.

use std::net::IpAddr;

use crossbeam::utils::CachePadded;
use homing_core::Mono;
use homing_core::listener_faults::ListenerFaults;
use homing_core::outcomes::{Attempt, OutcomeLog, Rejections, SampleGate};
use homing_core::rejected_logins::RejectedLogins;
use homing_mail::penalty::network;
use homing_wire::health::UserLogins;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{
    Fault, OutcomeRow, RejectedLogin, StoredClients, StoredOnset, StoredProven, UserOutcome,
};
use homing_wire::upgrade_state::{RawSection, SectionWriter, Stage, Transfer};
use parking_lot::Mutex;

use crate::clients::KnownClients;
use crate::proven::{Proven, TableEntry};

/// Logs are divided by backend, so that their memory does not grow with the number of threads.
const SHARDS: usize = 61;

/// What this proxy has lately done for users.
pub struct Outcomes {
    shards: Box<[CachePadded<Mutex<OutcomeLog>>]>,
    proven: Mutex<Proven>,
    rejected_logins: Mutex<RejectedLogins>,
    /// The networks from which users have logged in.
    pub clients: KnownClients,
    /// Clients that were turned away before they named a user.
    pub rejections: Mutex<Rejections>,
    /// Connections that have failed by a missing PROXY header, TLS, or `allow`.
    pub listener_faults: Mutex<ListenerFaults>,
}

impl Default for Outcomes {
    fn default() -> Outcomes {
        Outcomes {
            shards: (0..SHARDS).map(|_| CachePadded::default()).collect(),
            proven: Mutex::default(),
            rejected_logins: Mutex::default(),
            clients: KnownClients::default(),
            rejections: Mutex::default(),
            listener_faults: Mutex::default(),
        }
    }
}

impl Outcomes {
    /// Records an outcome. The gate holds for further attempts with the same backend, protocol and outcome.
    pub fn record(&self, attempt: Attempt, outcome: UserOutcome, now: Mono) -> SampleGate {
        self.shard(attempt.backend)
            .lock()
            .record(attempt, outcome, now)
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
                UserOutcome::Failed(fault)
            }
            _ if !exists => UserOutcome::FailedUnproven(fault),
            Some(_) if fault.is_provokable() => UserOutcome::FailedNewClient(fault),
            _ => UserOutcome::Failed(fault),
        };
        self.record(attempt, outcome, now);
    }

    /// Records that a backend has rejected a name or password, unless the `client` may be a stranger.
    pub fn record_rejected_login(&self, attempt: Attempt, client: IpAddr, now: Mono) {
        if let Some(backend) = attempt.backend
            && self.clients.knows_user_at(attempt.user, client)
        {
            self.rejected_logins
                .lock()
                .record(backend, attempt.user, network(client), now);
        }
    }

    /// The latest logins from [`Outcomes::record_rejected_login`].
    pub fn rejected_logins(&self, now: Mono) -> Vec<RejectedLogin> {
        self.rejected_logins.lock().recent(now)
    }

    /// What has lately become of users' logins at a backend.
    pub fn user_logins(&self, _backend: BackendId, _now: Mono) -> UserLogins {
        UserLogins::default()
    }

    /// The backends and protocols in which [`Outcomes::rows`] has ever shown a success.
    pub fn proven_services(&self) -> Vec<(BackendId, String)> {
        self.proven.lock().services.iter().cloned().collect()
    }

    /// The outcomes that count at `now`. Logins wait only while a shard is copied.
    ///
    /// The served names and services are remembered as proven, so call this every few seconds.
    pub fn rows(&self, now: Mono) -> Vec<OutcomeRow> {
        let copies = self.shards.iter().map(|shard| {
            let mut log = shard.lock();
            log.forget_idle(now);
            log.clone()
        });
        let rows = Vec::from_iter(copies.flat_map(|log| log.rows(now)));
        rows.iter().for_each(|row| self.proven.lock().learn(row));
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
        self.proven.lock().resume(restored.proven);
        for shard in restored.clients {
            self.clients.resume(shard);
        }
    }

    fn shard(&self, backend: Option<BackendId>) -> &Mutex<OutcomeLog> {
        let low_bits = match backend.map(BackendId::released_form) {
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
            rejections: _,
            listener_faults: _,
            rejected_logins: _,
        } = self;
        let proven = proven.lock().stored();
        if proven != StoredProven::default() {
            writer.write(&proven);
        }
        for shard in clients.stored() {
            writer.write(&shard);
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
    }
}
