//! The parts of the daemon that the admin thread and HTTP look at.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::bounded;

use crate::{ProcessRecord, VerdictCache};
use homing_api::features::Features;
use homing_api::plan::{Census, ListTooLarge};
use homing_cluster::messages::health::HealthHandle;
use homing_cluster::messages::ring::Message;
use homing_cluster::ring_history::RingHistory;
use homing_cluster::state::{StateDisk, StateSaver};
use homing_cluster::user_map::UserMapLoader;
use homing_core::availability::{
    Facts, FenceCommandFacts, HomesFacts, Ring, Tag, UnreachableBackend,
};
use homing_core::ring::{Now, RingView};
use homing_dovecot::cores::Cores;
use homing_migration::Copies;
use homing_os::clock;
use homing_os::mailbox::Mailbox;
use homing_proxy::{MailProxy, PasswordTests};
use homing_settings::mail::serves_only_mail;
use homing_user_table::UserTable;
use homing_wire::admin::Host;
use homing_wire::ring::MemberId;
use homing_wire::time::Wall;

/// How long the ring thread may take to answer: it works for milliseconds at a time.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// Handles of the other threads, and of what they share.
pub struct DaemonHandles {
    /// The snapshot, the user table and the configuration.
    pub user_table: Arc<UserTable>,
    /// The serving cores, which tell how long lookups took.
    pub cores: Arc<Cores>,
    /// The mailbox of the ring thread.
    pub ring: Arc<Mailbox<Message>>,
    /// What the ring did, and what operators have changed.
    pub ring_history: Arc<RingHistory>,
    /// The health of backends.
    pub health: Arc<HealthHandle>,
    /// The mail proxy's sessions and counters.
    pub mail: Arc<MailProxy>,
    /// The steps of migrations.
    pub copies: Arc<Copies>,
    /// Reads `user_map` again, and says what has become of that.
    pub user_map: Arc<UserMapLoader>,
    /// Whether the state can be saved.
    pub state_disk: Arc<StateDisk>,
    /// Saves an operator's change of backends.
    pub state_saver: Arc<StateSaver>,
    /// The results of reloads and upgrades.
    pub process: Arc<ProcessRecord>,
    /// The latest verdict of the tier.
    pub verdict: VerdictCache,
}

impl DaemonHandles {
    /// Counts the users for a plan, without a copy of the table. Takes too long for a thread that serves others.
    pub(crate) fn census(&self, now: Vec<Host>, then: Vec<Host>) -> Result<Census, ListTooLarge> {
        let table = &self.user_table;
        Census::take(now, then, |count| {
            let snapshot = table.snapshot();
            table.each_shard(clock::wall(), &snapshot, |entries| {
                for entry in entries {
                    if let Some(backend) = snapshot.backend(entry.backend()) {
                        count(backend.id, entry.key().hash.0);
                    }
                }
            });
        })
    }

    /// What this daemon may be asked now.
    pub(crate) fn features(&self) -> Features {
        Features {
            is_homing: true,
            reads_long_ranges: true,
            saves_changes: self.state_saver.is_attached(),
            forces_removals: true,
            guards_backends: true,
            health_floor: Some(self.user_table.config().load().health_floor),
            is_mail_only: serves_only_mail(&self.user_table.config().load()),
            has_homes: !self.user_table.homes.is_idle(&self.user_table.snapshot()),
            attacks: self.mail.brute_force.count_attacks().unwrap_or(0),
        }
    }

    /// The facts that decide whether everybody can log in. Waits for the ring thread, two seconds at most.
    pub fn login_facts(&self) -> Facts {
        self.login_facts_by(self.ring_view())
    }

    /// Waits for the ring thread. `None`: it has not answered within two seconds.
    pub(crate) fn ring_view(&self) -> Option<RingView> {
        let (sender, receiver) = bounded(1);
        self.ring.send(Message::RingView(sender));
        receiver.recv_timeout(ANSWER_LIMIT).ok()
    }

    pub(crate) fn login_facts_by(&self, view: Option<RingView>) -> Facts {
        let snapshot = self.user_table.snapshot();
        let users = self.user_table.counted_per_backend(snapshot.backends.len());
        let checks = self.health.rows();
        let failing = checks.iter().filter(|row| row.is_failing);
        let now = Now {
            mono: clock::mono(),
            wall: clock::wall(),
            date: clock::real(),
        };
        let unreachable = |id| {
            let others = checks
                .iter()
                .find(|row| row.backend == id)
                .map(|row| row.others);
            let others = others.unwrap_or_default();
            UnreachableBackend {
                id,
                passes_elsewhere: others.good,
                fails_elsewhere: others.failed + others.not_accepting,
            }
        };
        let mut timed_out = self.mail.unreachable.backends();
        // Nobody needs a backend that is down and has no users.
        for (backend, &users) in snapshot.backends.iter().zip(&users) {
            if let Some(backend) = backend.as_ref().filter(|it| it.shown.down && users == 0) {
                timed_out.remove(&backend.id);
            }
        }
        let (certificates, crls) = (self.mail.tls.certificates.load(), self.mail.tls.crls.load());
        let without_fence_command = self.health.proxies_without_fence_command();
        // A backend that fails as a whole is for the health checks to report.
        let is_healthy = |backend| !failing.clone().any(|row| row.backend == backend);
        let doveadm_ports = self.mail.backend_kicks.failing_ports();
        let doveadm_failures = (doveadm_ports.iter())
            .filter(|port| is_healthy(port.address.id()))
            .filter_map(|port| Some((port.address, port.failure.as_ref()?.to_string())));
        Facts {
            doveadm_failures: doveadm_failures.collect(),
            open_backends: PasswordTests::open_backends(
                &snapshot,
                &self.user_table.config().load(),
            ),
            has_left: self.mail.presence.is_open() == Some(false),
            serves_lookups: self.cores.connections() > 0,
            map_refusal: self.user_map.status().refusal,
            standbys: homing_core::availability::of_standbys(&snapshot, view.as_ref(), &checks),
            locators: homing_core::availability::of_locators(&snapshot),
            full_backends: homing_core::availability::of_full_backends(&checks),
            fence_command: FenceCommandFacts::of(&checks, without_fence_command),
            no_quorum: self.health.no_quorum(),
            too_old_voters: self.health.too_old_voters(),
            reaches_no_backend: self.health.reaches_no_backend(),
            unreachable: timed_out.into_iter().map(unreachable).collect(),
            certificates: Vec::from_iter(&certificates.warnings | &crls.warnings),
            tags: Tag::all(&snapshot, &users, &failing.map(|row| row.backend).collect()),
            ring: Ring::of(view.as_ref(), &self.health.silent(), &snapshot, now),
            failures: self.user_table.failures.lock().recent(now.mono),
            waiting: self.mail.waiting_logins.all(),
            state_fault: self.state_disk.fault(now.mono),
            homes: HomesFacts::of(
                &snapshot,
                self.user_map.outage(),
                self.user_table.homes.renamed(&snapshot),
                now.wall,
            ),
        }
    }

    /// The proxies that the ring does not hear, and since when.
    pub(crate) fn unreachable_proxies(&self) -> BTreeMap<MemberId, Wall> {
        let history = self.ring_history.lock();
        let proxies = history.unreachable().iter();
        proxies
            .map(|(&proxy, &since)| (proxy, clock::date_of(since)))
            .collect()
    }
}
