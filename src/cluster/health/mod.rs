//! Health of backends: probes, what proxies tell each other of them, and what is ordered then
//! (docs/guides/failover.md). [`homing_core::health`] decides.
//!
//! | module | what it does |
//! |---|---|
//! | `auto_add` | probes and adds the configured backends that the ring lacks |
//! | `fence_command` | runs the fence command |
//! | `links` | connections between Homing proxies |
//! | `probe` | one probe of a backend |
//! | `shown_certificates` | the certificates that backends show to checks |
//! | `returns` | delays the return of a backend until its old processes are kicked |
//! | [`health_thread`] | the thread |
//! | `steps` | carries out what was decided |
//! | [`target`] | what a check needs of the machine: authorities, the password |
//! | `trust_probes` | tries the TLS of backends that are about to return or to be added |
//! | `unfenced_users` | keeps the users of a failed backend from expiring until it is fenced |
//!
//! One thread has a driver, from which everything comes. It shares no CPU by right: like control it
//! is mostly asleep. A probe that hangs costs a descriptor until its time is over, and nobody waits for it.
//!
//! Its commands go to the ring thread like those of an operator, with tickets of their own. The ring thread reports
//! every `up` and `down` of others, and health leaves those backends alone.

mod auto_add;
mod fence_command;
pub mod health_thread;
mod links;
mod probe;
mod returns;
mod shown_certificates;
mod steps;
pub mod target;
mod trust_probes;
mod unfenced_users;

use std::collections::BTreeMap;
use std::sync::Arc;

use crossbeam::channel::Receiver;

use auto_add::AutoAdd;
use homing_core::Mono;
use homing_core::health::Health;
use homing_core::log_limit::LogLimit;
use homing_core::ring::{RingView, Ticket};
use homing_os::driver;
use homing_os::program::running::Handle;
use homing_settings::files::SetupError;
use homing_settings::{Config, HealthCheck};
use homing_wire::health::DefaultCheck;
use homing_wire::identity::BackendId;
use links::Links;
use probe::Probing;
use returns::PendingReturns;
use shown_certificates::ShownCertificates;
use target::Target;
use trust_probes::TrustProbes;
use unfenced_users::UnfencedUsers;

pub use health_thread::{HealthThread, Setup};

/// What the thread works on.
struct Worker {
    /// The version that `targets` and `health` were made from.
    config: Arc<Config>,
    /// The checks of `config`, or those that a proxy has told this witness.
    checks: Vec<HealthCheck>,
    /// What `checks` were made from.
    told_checks: Vec<DefaultCheck>,
    setup: Setup,
    /// The probe targets, by the numbers of the policy's checks; errors: why one cannot be made.
    targets: Vec<Result<Arc<Target>, SetupError>>,

    pub health: Health,
    pub io: driver::Any,
    pub links: Links,
    /// The probes under way, by the owners of their sockets.
    probing: BTreeMap<u32, Probing>,
    shown_certificates: ShownCertificates,
    auto_add: AutoAdd,
    last_token: u32,
    /// How the ring is, and when it said so.
    pub ring_view: Option<RingView>,
    ring_view_at: Mono,
    asked: Option<Receiver<RingView>>,
    next_tick: Mono,
    next_beat: Mono,
    /// When sessions may be probed again.
    next_session_probe: Mono,
    /// Since when the votes are too few for a failover.
    no_quorum_since: Option<Mono>,
    /// What of [`Health::news`] all were told.
    last_news: u64,
    ticket: u64,
    /// Backends whose users are being moved away, by the tickets of these requests.
    flushes: BTreeMap<Ticket, BackendId>,
    returns: PendingReturns,
    trust_of_returns: TrustProbes,
    /// The fence command, while it runs.
    fence_command: Option<Handle>,
    unfenced_users: UnfencedUsers,
    /// The last state of the backends' processes that was sent to the ring.
    signs: Vec<(BackendId, homing_core::evidence::Sign)>,
    seed: u64,
    pub now: Mono,
    log: LogLimit,
    log_of_all: LogLimit,
    left: bool,
}
