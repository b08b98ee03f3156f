//! What has become of logins and handshakes, for metrics.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use crossbeam::utils::CachePadded;
use homing_mail::Protocol;
use homing_mail::capability_probe::Trust;
use homing_mail::log::{BackendFailureKind, Cause, Event};
use parking_lot::{Mutex, MutexGuard};

use crate::metrics::login_times::{LoginTimer, Timer};
use crate::metrics::recent_times::RecentTimes;
use crate::registry::SessionIndex;
use crate::shared_map::SharedMap;
use crate::sockets::buffers::Side;
use homing_core::times::Took;
use homing_wire::admin::TrustRow;
use homing_wire::identity::BackendId;
use homing_wire::metrics::{BACKENDS_MAX, Exposition, Kind};

/// How a login ended: `result` in metrics.
pub const RESULTS: [&str; 3] = ["ok", "refused", "failed"];
/// How a handshake has succeeded: `kind` in metrics.
const HANDSHAKE_KINDS: [&str; 2] = ["full", "resumed"];
/// Why a login failed at a backend: `reason` in metrics.
pub const FAILURES: [&str; 4] = ["certificate", "no_tls", "connection", "other"];

/// Why a login was refused: `reason` in metrics.
pub const REFUSALS: [&str; 3] = ["credentials", "limit", "other"];

/// Bounds of the buckets of login times, in seconds: from a backend's cache to the delays against brute force.
const LOGIN_BOUNDS: [f64; 13] = [
    0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0,
];

/// Bounds of the buckets of deliveries and of the time in queues, in seconds: up to the time at which clients give up.
const QUEUE_BOUNDS: [f64; 11] = [0.001, 0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0, 30.0];

/// Counts of logins by protocol and result.
pub type Logins = BTreeMap<(&'static str, &'static str), u64>;
/// Protocol, and why a try at a backend failed.
pub type Failures = BTreeMap<(&'static str, &'static str), u64>;
/// Protocol, and why a login was refused.
pub type Refusals = BTreeMap<(&'static str, &'static str), u64>;
/// Protocol, the newest version that the client offered, and the reason.
pub type Handshakes = BTreeMap<(&'static str, &'static str, &'static str), u64>;

/// Why a client was refused or closed for lack of room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TurnedAway {
    /// The proxy has as many connections as it may.
    Limit,
    /// The budget for buffers is used up.
    Memory,
    /// The client has waited too long for its greeting.
    Wait,
    /// The client has made room for another one, before its login.
    Evicted,
}

/// `reason` in metrics, in the order of [`TurnedAway`].
pub const TURNED_AWAY: [&str; 4] = ["limit", "memory", "wait", "evicted"];

/// How busy one mail thread is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThreadLoad {
    /// Connections that are greeted, with or without a login.
    pub connections: usize,
    /// Clients that wait for their greeting.
    pub waiting: usize,
    /// Bytes that buffers count as.
    pub buffers: usize,
    /// The budget for buffers, in bytes.
    pub buffer_limit: usize,
}

/// Sets of counters. Threads take them in turn, so up to this many never wait for each other.
const STRIPES: usize = 32;

#[derive(Debug, Default)]
struct Counters {
    logins: Logins,
    failures: Failures,
    refusals: Refusals,
    handshakes: Handshakes,
    /// Counts of TLS handshakes, by protocol and kind.
    secured: BTreeMap<(&'static str, &'static str), u64>,
    turned_away: [u64; TURNED_AWAY.len()],
    banned: u64,
    /// Sessions whose peer has not answered, by `side` in metrics.
    timeouts: BTreeMap<&'static str, u64>,
}

/// The counters of all mail threads, and what the probes have found.
#[derive(Debug, Default)]
pub struct Counts {
    /// How long successful logins took.
    pub timer: LoginTimer,
    /// How long logins waited in the proxy's queues, whatever their result.
    pub queue_timer: LoginTimer,
    /// How long acknowledged deliveries by LMTP took, for each recipient.
    pub delivery_timer: Timer,
    stripes: [CachePadded<Mutex<Counters>>; STRIPES],
    loads: Mutex<BTreeMap<usize, ThreadLoad>>,
    trust: Mutex<BTreeMap<BackendId, Trust>>,
    /// Our address, as backends see it.
    own: Mutex<BTreeMap<BackendId, IpAddr>>,
    times: SharedMap<BackendId, RecentTimes>,
}

impl Counts {
    /// Something happened to a login of this thread.
    pub fn login(&self, thread: usize, protocol: Protocol, event: &Event) {
        if let Event::Started { after, .. } = event {
            self.timer.record(thread, protocol, *after);
        }
        if let Event::Failed { trouble, .. } | Event::Again { trouble, .. } = event {
            let key = (protocol.name(), failure(*trouble));
            *self.counters().failures.entry(key).or_default() += 1;
        }
        let refusal = match event {
            Event::Refused { cause, .. } => Some(*cause),
            Event::NotHome { is_guess: true, .. } => Some(Cause::Credentials),
            Event::NotHome { failure, .. } => failure.fault.is_intended().then_some(Cause::Other),
            _ => None,
        };
        if let Some(cause) = refusal {
            let reason = match cause {
                Cause::Credentials => REFUSALS[0],
                Cause::Limit => REFUSALS[1],
                Cause::Other => REFUSALS[2],
            };
            let key = (protocol.name(), reason);
            *self.counters().refusals.entry(key).or_default() += 1;
        }
        if let Event::Started {
            backend: Some(backend),
            after,
            // Earlier tries took their time at other backends.
            reconnects: 0,
        } = event
        {
            self.times.get_or_default(backend.id()).add(*after);
        }
        let result = match event {
            Event::Started { .. } => RESULTS[0],
            Event::Refused { .. } => RESULTS[1],
            Event::NotHome { .. } if refusal.is_some() => RESULTS[1],
            Event::Failed { .. } | Event::NotHome { .. } => RESULTS[2],
            Event::Again { .. }
            | Event::GivenUp { .. }
            | Event::TlsRequired { .. }
            | Event::Aborted { .. } => return,
        };
        *self
            .counters()
            .logins
            .entry((protocol.name(), result))
            .or_default() += 1;
    }

    /// Logins in all protocols that have failed because of a backend or the placement.
    pub fn failed_logins(&self) -> u64 {
        let all = self.sum(|it| &it.logins).into_iter();
        let failed = all.filter(|((_, result), _)| *result == RESULTS[2]);
        failed.map(|(_, count)| count).sum()
    }

    /// Client connections of all threads, with or without a login, some seconds ago at most.
    pub fn connections(&self) -> usize {
        self.loads.lock().values().map(|it| it.connections).sum()
    }

    /// A TLS handshake with a client has succeeded.
    pub fn secured(&self, protocol: Protocol, is_resumed: bool) {
        let key = (protocol.name(), HANDSHAKE_KINDS[usize::from(is_resumed)]);
        *self.counters().secured.entry(key).or_default() += 1;
    }

    /// TLS with a client has failed. `reason` is its label in the metrics.
    pub fn handshake(
        &self,
        protocol: Protocol,
        version: Option<&'static str>,
        reason: &'static str,
    ) {
        let key = (protocol.name(), version.unwrap_or("none"), reason);
        *self.counters().handshakes.entry(key).or_default() += 1;
    }

    /// Whether backends trust this proxy, as far as they have answered.
    pub fn trust(&self) -> BTreeMap<BackendId, Trust> {
        self.trust.lock().clone()
    }

    /// Records which backends trust this proxy. `own`: our address, as they see it.
    pub fn set_trust(&self, trust: BTreeMap<BackendId, Trust>, own: BTreeMap<BackendId, IpAddr>) {
        *self.own.lock() = own;
        *self.trust.lock() = trust;
    }

    /// A row for each backend that has answered.
    pub fn trust_rows(&self) -> Vec<TrustRow> {
        let own = self.own.lock().clone();
        let row = |(backend, trust): (BackendId, Trust)| TrustRow {
            backend,
            trust: trust.name().to_owned(),
            own: own.get(&backend).copied(),
        };
        self.trust().into_iter().map(row).collect()
    }

    /// How long logins at each backend take: from the password to its OK.
    pub fn times(&self) -> BTreeMap<BackendId, Took> {
        let times = self.times.entries();
        let took = times
            .iter()
            .filter_map(|(backend, it)| Some((*backend, it.took()?)));
        took.collect()
    }

    /// Forgets backends that are no longer there.
    pub fn forget_times(&self, is_there: impl Fn(BackendId) -> bool) {
        self.times.retain(|backend, _| is_there(backend));
    }

    /// A client was refused or closed for lack of room.
    pub fn turn_away(&self, reason: TurnedAway) {
        self.counters().turned_away[reason as usize] += 1;
    }

    /// A client was rejected, because its address is banned.
    pub(crate) fn reject_banned(&self) {
        self.counters().banned += 1;
    }

    /// A session has ended because this side has answered no packet.
    pub(crate) fn time_out(&self, side: Side) {
        let side = match side {
            Side::Client => "client",
            Side::Backend => "backend",
        };
        *self.counters().timeouts.entry(side).or_default() += 1;
    }

    /// A thread says how busy it is.
    pub fn set_load(&self, thread: usize, load: ThreadLoad) {
        self.loads.lock().insert(thread, load);
    }

    /// The load of each thread by its core, some seconds old at most.
    pub fn loads(&self) -> BTreeMap<usize, ThreadLoad> {
        self.loads.lock().clone()
    }

    /// The calling thread's counters.
    fn counters(&self) -> MutexGuard<'_, Counters> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        thread_local! {
            static STRIPE: usize = NEXT.fetch_add(1, Ordering::Relaxed) % STRIPES;
        }
        self.stripes[STRIPE.with(|it| *it)].lock()
    }

    fn sum<K: Copy + Ord>(&self, of: impl Fn(&Counters) -> &BTreeMap<K, u64>) -> BTreeMap<K, u64> {
        let mut sum = BTreeMap::new();
        for stripe in &self.stripes {
            for (key, count) in of(&stripe.lock()) {
                *sum.entry(*key).or_default() += count;
            }
        }
        sum
    }

    /// The sessions and logins of each protocol, for the log. None where no mail is served.
    pub(crate) fn protocol_lines(&self, index: &SessionIndex) -> Vec<String> {
        let logins = self.sum(|it| &it.logins);
        let mut lines = Vec::new();
        for (protocol, (name, times)) in Protocol::ALL.into_iter().zip(self.timer.read(None)) {
            let sessions = index.count_of(protocol);
            let [ok, refused, failed] = RESULTS.map(|it| logins.get(&(name, it)).unwrap_or(&0));
            let [p50, p99] = [0.5, 0.99].map(|at| times.value_at_quantile(at) / 1000);
            lines.push(format!(
                "mail {name}: sessions={sessions} logins_ok={ok} logins_refused={refused} logins_failed={failed} \
                 login_p50_us={p50} login_p99_us={p99}"
            ));
        }
        lines
    }

    pub(crate) fn write_metrics(&self, out: &mut Exposition) {
        self.write_logins(out);
        self.write_deliveries(out);
        self.write_load(out);
        self.write_backends(out);
        self.write_timeouts(out);
    }

    fn write_logins(&self, out: &mut Exposition) {
        let mut by_protocol =
            |name, help, (label, values): (_, &[&'static str]), mut counts: Logins| {
                // A counter that begins with its first event hides that one.
                for protocol in Protocol::ALL {
                    for value in values {
                        counts.entry((protocol.name(), value)).or_default();
                    }
                }
                out.family(name, Kind::Counter, help);
                for ((protocol, value), count) in counts {
                    out.sample(&[("protocol", protocol), (label, value)], count);
                }
            };
        let help = "Logins of mail clients: ok, rejected by the backend, or failed because of a backend failure.";
        let logins = self.sum(|it| &it.logins);
        by_protocol("homing_mail_logins", help, ("result", &RESULTS), logins);
        let help = "Logins of mail clients that were rejected: for their credentials, a limit, or another reason.";
        let refusals = self.sum(|it| &it.refusals);
        by_protocol(
            "homing_mail_refusals",
            help,
            ("reason", &REFUSALS),
            refusals,
        );
        let help = "Login attempts that failed because of a backend failure.";
        let failures = self.sum(|it| &it.failures);
        by_protocol(
            "homing_mail_backend_failures",
            help,
            ("reason", &FAILURES),
            failures,
        );
        let help =
            "Successful TLS handshakes with mail clients: full, or resumed by a session ticket.";
        let (kinds, secured) = (("kind", &HANDSHAKE_KINDS[..]), self.sum(|it| &it.secured));
        by_protocol("homing_mail_tls_handshakes", help, kinds, secured);
        let help = "Successful logins of mail clients: from the password to the backend's OK. Leaves out the time up to \
                    the auth service's reply, and up to the end of a queue for the password check or the backend.";
        out.family("homing_mail_login_duration_seconds", Kind::Histogram, help);
        for (protocol, nanos) in self.timer.read(None) {
            out.durations(&[("protocol", protocol)], &nanos, &LOGIN_BOUNDS);
        }
        let help = "Time of each login in Homing's queues: for the greeting, TLS, the password check, placement and the \
                    backend. Leaves out delays for wrong passwords, the kernel's listen queue, and servers' response times.";
        out.family("homing_mail_login_queue_seconds", Kind::Histogram, help);
        for (protocol, nanos) in self.queue_timer.read(None) {
            out.durations(&[("protocol", protocol)], &nanos, &QUEUE_BOUNDS);
        }
        let help = "Failed TLS handshakes with mail clients, by the highest version that the client offered.";
        out.family("homing_mail_tls_failures", Kind::Counter, help);
        for ((protocol, version, reason), count) in self.sum(|it| &it.handshakes) {
            out.sample(
                &[
                    ("protocol", protocol),
                    ("version", version),
                    ("reason", reason),
                ],
                count,
            );
        }
    }

    fn write_deliveries(&self, out: &mut Exposition) {
        let help = "Acknowledged deliveries, for each recipient: from RCPT to the backend's reply to the message.";
        out.family(
            "homing_lmtp_delivery_duration_seconds",
            Kind::Histogram,
            help,
        );
        if let Some(nanos) = self.delivery_timer.read(None) {
            out.durations(&[], &nanos, &QUEUE_BOUNDS);
        }
    }

    /// How near the proxy is to its limits.
    fn write_load(&self, out: &mut Exposition) {
        let loads = self.loads();
        let sum = |of: fn(&ThreadLoad) -> usize| loads.values().map(of).sum::<usize>();
        let help = "Client connections of a core, with or without a login.";
        out.family("homing_mail_connections", Kind::Gauge, help);
        out.samples(
            "core",
            loads.iter().map(|(core, it)| (core, it.connections)),
        );
        let help = "Clients that wait for their greeting.";
        out.gauge("homing_mail_clients_waiting", help, sum(|it| it.waiting));
        let help = "Memory for the buffers of logins and busy sessions, with the kernel's part.";
        out.gauge("homing_mail_buffer_bytes", help, sum(|it| it.buffers));
        let help = "The budget for those buffers.";
        out.gauge(
            "homing_mail_buffer_limit_bytes",
            help,
            sum(|it| it.buffer_limit),
        );
        let help = "Clients that were rejected or closed before their login because of overload.";
        out.family("homing_mail_turned_away", Kind::Counter, help);
        for (at, reason) in TURNED_AWAY.into_iter().enumerate() {
            let counts = self.stripes.iter().map(|it| it.lock().turned_away[at]);
            out.sample(&[("reason", reason)], counts.sum::<u64>());
        }
        let help =
            "Connections that were closed before their login because their address is banned.";
        let banned = self.stripes.iter().map(|it| it.lock().banned);
        out.counter("homing_mail_banned_connections", help, banned.sum::<u64>());
    }

    fn write_timeouts(&self, out: &mut Exposition) {
        let help = "Sessions that ended because the client or the backend acknowledged no packet.";
        out.family("homing_mail_session_timeouts", Kind::Counter, help);
        let counts = self.sum(|it| &it.timeouts);
        let sample = |side| (side, counts.get(side).copied().unwrap_or(0));
        out.samples("side", ["client", "backend"].map(sample));
    }

    fn write_backends(&self, out: &mut Exposition) {
        let help =
            "1 for each backend, with whether it trusts this proxy to forward client addresses.";
        out.family("homing_mail_backend_trust", Kind::Gauge, help);
        for (backend, trust) in self.trust() {
            out.sample(
                &[("backend", &backend.to_string()), ("trust", trust.name())],
                true,
            );
        }
        let help = "Login time at the backend, from the password to its OK: the last login, and the 99th percentile. \
                    Leaves out the queue for the backend, and logins that failed or were retried.";
        out.family("homing_mail_backend_login_seconds", Kind::Gauge, help);
        for (backend, took) in self.times().into_iter().take(BACKENDS_MAX) {
            for (of, micros) in [("last", took.last), ("p99", took.p99)] {
                out.sample(
                    &[("backend", &backend.to_string()), ("of", of)],
                    micros as f64 / 1e6,
                );
            }
        }
    }
}

/// The label of a failure: one of [`FAILURES`].
fn failure(kind: BackendFailureKind) -> &'static str {
    match kind {
        BackendFailureKind::Certificate => FAILURES[0],
        BackendFailureKind::NoTls => FAILURES[1],
        BackendFailureKind::Connection => FAILURES[2],
        BackendFailureKind::Placement | BackendFailureKind::Other => FAILURES[3],
    }
}
