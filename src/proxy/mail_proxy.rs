//! The parts of the mail proxy that its threads share with the rest of the process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arc_swap::ArcSwap;
use homing_core::Mono;
use homing_core::registry::LoginScope;
use homing_core::snapshot::Snapshot;
use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use homing_settings::SharedConfig;
use homing_wire::identity::BackendId;
use homing_wire::metrics::{BACKENDS_MAX, Exposition, Kind};
use homing_wire::upgrade_state::{Leave, RawSection, SectionWriter, Stage, Transfer};

use homing_core::UserHash;
use homing_core::ring::OpenConnections;
use homing_os::clock;

use crate::auth::penalties::BruteForceWatch;
use crate::backend::fenced::FencedBackends;
use crate::backend::kicks::BackendKicks;
use crate::backend::password_tests::PasswordTests;
use crate::backend::resets::write_reset_metrics;
use crate::backend::session_probes::SessionProbes;
use crate::backend::unclosed::UnclosedConnections;
use crate::backend::unreachable::Unreachable;
use crate::capacity::{HostLimits, LimitUsage, write_limit_metrics};
use crate::limits::backend_turns::BackendTurns;
use crate::limits::banned::Banned;
use crate::listen::maintenance::Maintenance;
use crate::listen::test_logins::TestLogins;
use crate::metrics::counts::Counts;
use crate::metrics::routed_counts::RoutedCounts;
use crate::metrics::waiting_logins::WaitingLoginCounts;
use crate::registry::{Registry, SessionCommand};
use crate::trace::Traces;
use crate::traffic::Traffic;
use homing_certificates::status::TlsStatus;

/// The mail proxy as the rest of the process sees it. It exists, and is empty, where no mail is served.
///
/// Each part owns its state, and no call waits for a mail thread. A method stands here only if it needs several parts.
pub struct MailProxy {
    /// The sessions and logins, and the way to end them.
    pub registry: Arc<Registry>,
    /// Whether clients are accepted.
    pub presence: Maintenance,
    /// Networks that operators have banned.
    pub banned: Banned,
    /// Wrong passwords, and the accounts under attack.
    pub brute_force: BruteForceWatch,
    /// Connections that `homing check --login` has announced.
    pub test_logins: TestLogins,
    /// The state of certificates, CRLs and TLS checks.
    pub tls: TlsStatus,
    /// How many clients the host has room for.
    pub host_limits: HostLimits,

    /// Backends that this proxy cannot connect to.
    pub unreachable: Unreachable,
    /// The tests of whether backends check passwords.
    pub password_tests: PasswordTests,
    /// Backends without a greeting that still complete commands.
    pub session_probes: SessionProbes,
    /// Logins in progress at each backend, and those that wait.
    pub backend_turns: Arc<BackendTurns>,
    /// The way to the thread that kicks users at backends.
    pub backend_kicks: Arc<BackendKicks>,
    /// The backends that the fence command has stopped.
    pub fenced_backends: FencedBackends,
    /// Connections whose process at the backend may have outlived their session.
    pub unclosed: Arc<UnclosedConnections>,
    /// The backends whose failover is under way. Logins wait for these, however long they have been absent.
    pub failovers: ArcSwap<BTreeSet<BackendId>>,

    /// The results of logins.
    pub counts: Counts,
    /// Logins that are stalled now.
    pub waiting_logins: Arc<WaitingLoginCounts>,
    /// The limits and the metrics of LMTP, doveadm and quota-status.
    pub(crate) routed: Arc<RoutedCounts>,
    /// Logins, deliveries and bytes by backend, user and client.
    pub traffic: Traffic,
    /// The users whom operators trace.
    pub traces: Arc<Traces>,
    config: SharedConfig,
}

impl Default for MailProxy {
    fn default() -> MailProxy {
        MailProxy::new(SharedConfig::default())
    }
}

impl MailProxy {
    /// A proxy without clients. [`crate::MailThreads::start`] gives it threads.
    pub fn new(config: SharedConfig) -> MailProxy {
        let backend_turns = Arc::<BackendTurns>::default();
        backend_turns.set_limit(config.load().mail_backend_max_logins);
        MailProxy {
            registry: Arc::default(),
            presence: Maintenance::default(),
            banned: Banned::new(config.clone()),
            brute_force: BruteForceWatch::default(),
            test_logins: TestLogins::default(),
            tls: TlsStatus::default(),
            host_limits: HostLimits::default(),
            unreachable: Unreachable::default(),
            password_tests: PasswordTests::default(),
            session_probes: SessionProbes::default(),
            backend_turns,
            backend_kicks: Arc::default(),
            fenced_backends: FencedBackends::default(),
            unclosed: Arc::default(),
            failovers: ArcSwap::default(),
            counts: Counts::default(),
            waiting_logins: Arc::default(),
            routed: Arc::default(),
            traffic: Traffic::default(),
            traces: Arc::default(),
            config,
        }
    }

    /// Follows a change of the backends. The user table must have published `current` in place of `previous`.
    pub fn snapshot_published(&self, previous: &Snapshot, current: &Snapshot) {
        // A user without an entry follows the hash ring, and no move announces that.
        let has_other_backends = !Arc::ptr_eq(&previous.backends, &current.backends);
        if has_other_backends {
            self.registry.kick_logins(LoginScope::Misplaced(None));
        }
        if has_other_backends || current.has_closed_since(previous) {
            self.registry.command_all(|| SessionCommand::FollowSnapshot);
        }
        self.backend_kicks.kick_after_returns(previous, current);
    }

    /// Whether a client is connected, here or at the process before. It is exact only while the listeners are closed.
    pub fn has_clients(&self) -> bool {
        let mut loads = self.counts.loads().into_values();
        loads.any(|load| load.connections + load.waiting > 0)
            || !self.registry.knows_all_tasks()
            || !self.registry.sessions.is_empty()
    }

    /// See [`homing_core::ring::BackendConnections::open_connections`].
    pub fn open_connections(&self, user: UserHash, backend: BackendId) -> OpenConnections {
        // In the order in which a connection passes these places.
        let has_sessions = self.registry.has_connection(user, backend);
        match self.unclosed.overdue(user, backend, clock::mono()) {
            Some(overdue) => OpenConnections::Overdue(overdue),
            None if has_sessions => OpenConnections::Some,
            None => OpenConnections::None,
        }
    }

    /// See [`homing_core::ring::BackendConnections::has_connections_at`].
    pub fn has_connections_at(&self, backend: BackendId) -> bool {
        // In the order in which a connection passes these places.
        self.registry.has_connections_at(backend) || self.unclosed.has_overdue_at(backend)
    }

    /// The digest of the aliases in force, and since when they are. `None`: no mail is served.
    pub fn aliases(&self) -> Option<(u64, Mono)> {
        let naming = self.registry.sessions.naming();
        self.presence
            .is_open()
            .map(|_| (naming.rules.aliases.digest(), naming.since))
    }

    /// Whether a listener serves tasks, or the process before has left one.
    pub fn serves_tasks(&self) -> bool {
        let config = self.config.load();
        let mut kinds = config.listeners.iter().map(|listener| listener.kind.name());
        kinds.any(|name| RoutedProtocol::of(name).is_some()) || self.registry.has_had_task()
    }

    /// How much of each limit of the host is in use. Empty where no mail is served.
    pub fn limit_usage(&self) -> Vec<LimitUsage> {
        let index = &self.registry.sessions;
        self.host_limits
            .usage(self.counts.connections(), index, &self.config.load())
    }

    /// Writes the metrics of the mail proxy. The cost does not depend on the number of sessions.
    pub fn write_metrics(&self, out: &mut Exposition) {
        if let Some(is_open) = self.presence.is_open() {
            let accepts = is_open && !self.presence.is_waiting();
            let help = "1 if mail clients are accepted, 0 after `homing proxy drain`.";
            out.gauge("homing_mail_accepts", help, accepts);
        }
        self.tls.write_metrics(out);
        let index = &self.registry.sessions;
        let sessions = Protocol::ALL.map(|protocol| (protocol.name(), index.count_of(protocol)));
        let help = "Mail clients that are logged in through this proxy, and deliveries and commands in progress.";
        out.family("homing_mail_sessions", Kind::Gauge, help);
        let tasks = RoutedProtocol::ALL.map(|protocol| (protocol.name(), index.count_of(protocol)));
        out.samples("protocol", sessions.into_iter().chain(tasks));
        self.routed.write_metrics(out);
        self.brute_force.write_metrics(out);
        self.traffic.write_metrics(index, out);
        write_limit_metrics(&self.limit_usage(), out);
        self.counts.write_metrics(out);
        write_reset_metrics(out);
        let known = self.counts.trust().into_keys().map(|backend| (backend, 0));
        let waiting: BTreeMap<_, _> = known.chain(self.backend_turns.waiting()).collect();
        let help = "Logins that wait for their turn at the backend, because of mail_backend_max_logins or mail_backend_wait.";
        out.family("homing_mail_backend_logins_waiting", Kind::Gauge, help);
        let waiting = waiting.into_iter().take(BACKENDS_MAX);
        out.samples("backend", waiting);
    }
}

impl Transfer for MailProxy {
    type Restored = Option<Leave>;
    const STAGES: &'static [Stage] = Stage::ALL;

    fn save(&self, writer: &mut SectionWriter<'_>) {
        let MailProxy {
            presence,
            // Sessions have their own frames, bans are records of the ring, and attacks go with the penalties.
            registry: _,
            banned: _,
            brute_force: _,
            // The new process finds these out itself.
            config: _,
            tls: _,
            host_limits: _,
            unreachable: _,
            session_probes: _,
            failovers: _,
            // Work in progress stays with this process.
            test_logins: _,
            backend_turns: _,
            backend_kicks: _,
            fenced_backends: _,
            // The ring makes records of them.
            unclosed: _,
            password_tests: _,
            traces: _,
            // Counters begin at zero.
            counts: _,
            waiting_logins: _,
            routed: _,
            traffic: _,
        } = self;
        writer.save(presence);
    }

    fn restore(restored: &mut Option<Leave>, section: RawSection<'_>) -> bool {
        Maintenance::restore(restored, section)
    }
}
