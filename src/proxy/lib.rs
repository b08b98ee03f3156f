//! The mail proxy: clients connect here, and are logged in to their backend (docs/guides/authentication.md).
//! [`homing_mail`] has the dialogues.
//!
//! Each module uses only those above it in this table. `tests/tidy/layers.rs` checks that.
//!
//! | module | what it does |
//! |---|---|
//! | `shared_map` | a map that threads read without a lock |
//! | `test_builds` | a guard that only test builds can switch off |
//! | `token` | what each socket and timer of a thread belongs to |
//! | `timers` | when a connection has something to do |
//! | `origin` | where a client comes from, and what it may do from there |
//! | [`registry`] | the live sessions, and the way to end them |
//! | `limits` | how much one client, user or backend may take |
//! | `sockets` | buffers, keepalive and the orderly close |
//! | `spool_files` | the thread that writes and reads large messages |
//! | `backend` | how backends are reached; kicks there |
//! | `auth` | who checks passwords, and what a wrong one costs |
//! | [`capacity`] | the limits of the host, and how much of them the clients take |
//! | `metrics` | what has become of logins and deliveries |
//! | `traffic` | logins, deliveries and bytes by backend; the heaviest users and clients |
//! | [`trace`] | the dialogues of one user, for an operator |
//! | [`config`] | from the configuration to what each listener serves |
//! | `messages` | commands for mail threads, and sessions between two processes |
//! | `listen` | the listeners |
//! | `mail_proxy` | the parts that all threads share with the rest of the process |
//! | `thread_link` | one thread's way to those parts, and to the other threads |
//! | `placement` | which tag a mailbox has, and where it lives |
//! | `thread` | what the connections of one thread share |
//! | `relay` | the session of a client that has logged in |
//! | `login` | a client until a backend has accepted it |
//! | `routed` | clients of LMTP, doveadm and quota-status, who name users without a login |
//! | `probes` | the threads that ask backends what they offer, check their TLS, and send them a wrong password |
//! | `upgrade` | the transfer of sessions, in the old process and in the new one |
//! | `worker` | one thread's loop |
//!
//! Each serving core has one thread with a driver ([`homing_os::driver`]). All accept from the same listeners. A
//! thread that has more connections than another one gives it new ones.

mod auth;
mod backend;
pub mod capacity;
pub mod config;
mod limits;
mod listen;
mod login;
mod mail_proxy;
mod messages;
mod metrics;
mod origin;
mod placement;
mod probes;
pub mod registry;
mod relay;
mod routed;
mod shared_map;
mod sockets;
mod spool_files;
mod test_builds;
#[cfg(test)]
mod tests;
mod thread;
mod thread_link;
mod timers;
mod token;
pub mod trace;
mod traffic;
mod upgrade;
mod worker;

pub use backend::kicks::{BackendKicks, DoveadmAccess, DoveadmDial, ReturnCheck, tag_of};
pub use backend::password_tests::{PasswordTests, RecordRing};
pub use backend::probed::{ProbeFailure, Probed};
pub use limits::{banned, session_limit};
pub use listen::maintenance;
pub use listen::test_logins::TestLoginError;
pub use mail_proxy::MailProxy;
pub use metrics::{counts, login_times};
pub use probes::port_checks::Server;
pub use probes::survey::{PortTrust, SurveyError, SurveyedPort, survey};
pub use upgrade::SessionTransfer;

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam::channel::bounded;
use homing_mail::routed::RoutedProtocol;
use parking_lot::Mutex;
use socket2::SockRef;

use crate::limits::session_limit::SessionLimit;
use config::{ProxyFiles, RestoredServices, ServiceBuilder, SetupError};
use homing_certificates::certificates::Certificates;
use homing_certificates::resolver::Resolver;
use homing_core::Mono;
use homing_core::user_hash::Template;
use homing_os::mailbox::Mailbox;
use homing_os::process_channel::Channel;
use homing_os::threads::{self, Cpus};
use homing_os::{clock, driver, tcp};
use homing_settings::bound_listener::{self, BoundListener};
use homing_settings::{Config, ListenerKind, SharedConfig};
use homing_user_table::UserTable;
use homing_wire::upgrade_state::{Leave, RawSection, SectionWriter, Stage, Transfer};
use listen::listeners::Listeners;
use messages::{CommandQueue, Retirement, ThreadCommand};
use metrics::counts::ThreadLoad;
use placement::Placement;
use probes::ProbeThreads;
use registry::CommandSender;
use thread::balance::Balance;
use thread_link::ThreadLink;
use upgrade::PredecessorSessions;
use worker::Worker;

/// Starts the mail thread of a core, pinned to that core's CPU.
pub type SpawnMail = fn(usize, Box<dyn FnOnce() + Send>) -> io::Result<JoinHandle<()>>;

/// Makes the driver of a mail thread, which also reports when the given descriptor can be read.
pub type NewDriver = fn(BorrowedFd<'_>) -> io::Result<driver::Any>;

static MEMORY_DRIVER: OnceLock<NewDriver> = OnceLock::new();

/// For benches: mail threads that start later use a driver without sockets, so descriptors and the kernel's memory do
/// not limit their sessions. Only the first call counts.
pub fn use_memory_driver(new: NewDriver) {
    let _ = MEMORY_DRIVER.set(new);
}

/// Asks the mail threads whether they still turn.
pub struct Liveness(Option<Arc<Listeners>>);

impl Liveness {
    /// The first thread that does not answer within `limit`.
    pub fn silent(&self, limit: Duration) -> Option<usize> {
        let end = clock::mono().after(clock::nanos(limit));
        let ask = |mailbox: &CommandQueue| {
            let (sender, receiver) = bounded(1);
            mailbox.send(ThreadCommand::Alive(sender));
            receiver
        };
        let listeners = self.0.as_ref()?;
        let answers: Vec<_> = listeners.mailboxes().iter().map(ask).collect();
        let left = || Duration::from_nanos(end.since(clock::mono()));
        let mut answers = answers.iter();
        let silent = answers.position(|it| it.recv_timeout(left()).is_err());
        // At a stop each thread ends with its last session.
        silent.filter(|_| !listeners.is_retired())
    }
}

/// The threads, as seen by control.
pub struct MailThreads {
    /// The mail listeners. `None`: the settings had none at the start, and there are no threads.
    listeners: Option<Arc<Listeners>>,
    probes: Mutex<Option<ProbeThreads>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    certificates: Option<Arc<Resolver>>,
    config: SharedConfig,
    template: Arc<Template>,
    /// The link of the thread for the sessions of the process before this one.
    link: ThreadLink,
    /// The thread for the sessions of the old process, and the flag that ends it.
    predecessor: Mutex<Option<(Arc<AtomicBool>, JoinHandle<()>)>>,
    /// From this time on nobody waits for the process before this one.
    last_moment: Mutex<Option<Mono>>,
    /// The count of possible duplicates when the process began to end. The next process counts those after it.
    duplicates_before_end: OnceLock<u64>,
}

impl MailThreads {
    /// Starts one for each of these serving `cores`, or none without a configuration.
    ///
    /// # Errors
    /// Out of descriptors or threads.
    pub fn start(
        services: Option<ServiceBuilder>,
        user_table: &Arc<UserTable>,
        proxy: &Arc<MailProxy>,
        cores: usize,
        spawn: SpawnMail,
    ) -> io::Result<MailThreads> {
        let registry = &proxy.registry;
        let penalties = services.as_ref().map(|it| it.penalties.clone());
        let link = ThreadLink {
            thread: services.as_ref().map_or(0, |_| cores),
            commands: Arc::new(Mailbox::new()?),
            queues: Arc::default(),
            proxy: Arc::clone(proxy),
            registry: Arc::clone(registry),
            penalties: penalties.unwrap_or_default(),
            turns: Arc::clone(&registry.login_turns),
            succession: Arc::default(),
        };
        let template = Arc::clone(&user_table.snapshot().username_hash);
        if let Some(services) = &services {
            registry
                .sessions
                .set_name_rules(services.names.clone(), &template);
            proxy.brute_force.attach(&services.penalties);
            relay::FOUND_BY_SWEEP.publish();
            homing_certificates::keys::LOADS.publish();
        }
        let limit = services.as_ref().map(|it| it.limit);
        let (mailboxes, threads) = start_workers(&link, limit, user_table, spawn)?;
        let access = match &services {
            Some(services) => DoveadmAccess::new(&services.link, &services.doveadm),
            None => DoveadmAccess::read(&user_table.config().current()),
        };
        proxy.backend_kicks.configure(access, registry);
        let certificates = services.as_ref().map(|it| Arc::clone(&it.certificates));
        let listeners = services.map(|it| Arc::new(Listeners::new(it, mailboxes)));
        if let Some(listeners) = &listeners {
            proxy.presence.attach(listeners);
        }
        let probes = listeners
            .as_ref()
            .map(|listeners| ProbeThreads::start(user_table, listeners, proxy));
        Ok(MailThreads {
            listeners,
            probes: Mutex::new(probes.transpose()?),
            threads: Mutex::new(threads),
            certificates,
            config: user_table.config().clone(),
            template,
            link,
            predecessor: Mutex::default(),
            last_moment: Mutex::default(),
            duplicates_before_end: OnceLock::new(),
        })
    }

    /// Connections have what their listener has: that saves these calls for each.
    fn prepare(&self, fd: &OwnedFd) -> io::Result<&Listeners> {
        if !SockRef::from(fd).local_addr()?.is_unix() {
            sockets::keepalive::keep_alive(fd.as_fd());
            tcp::set_send_limit(fd.as_fd(), sockets::keepalive::SEND_LIMIT);
            tcp::bound_unsent(fd.as_fd());
            SockRef::from(fd).set_tcp_nodelay(true)?;
        }
        let none = || io::Error::other("the configuration had no listener for them at the start");
        self.listeners.as_deref().ok_or_else(none)
    }

    /// No longer accepts from a listener; its connections live on.
    pub fn unlisten(&self, number: usize) {
        if let Some(listeners) = &self.listeners {
            listeners.remove(number);
        }
    }

    /// One line for each thread and for each protocol, for the log.
    pub fn state_lines(&self) -> Vec<String> {
        let line = |(core, it): (usize, ThreadLoad)| {
            let ThreadLoad {
                connections,
                waiting,
                buffers,
                buffer_limit,
            } = it;
            format!(
                "mail-{core}: clients={connections} waiting={waiting} buffers={buffers} buffer_limit={buffer_limit}"
            )
        };
        let threads = self.link.proxy.counts.loads().into_iter().map(line);
        let protocols = self
            .link
            .proxy
            .counts
            .protocol_lines(&self.link.registry.sessions);
        threads.chain(protocols).collect()
    }

    /// The handle by which the watchdog checks the mail threads.
    pub fn liveness(&self) -> Liveness {
        Liveness(self.listeners.clone())
    }

    /// Shows clients the configured certificates in place of the self-signed one. Only the first call counts.
    pub fn serve_certificates(&self, certificates: &Certificates) {
        if let Some(resolver) = &self.certificates {
            resolver
                .configured
                .get_or_init(|| Arc::clone(certificates.set()));
        }
    }

    /// Whether a reload may put `config` in force, as far as the certificates in use decide that.
    ///
    /// # Errors
    /// As [`homing_certificates::check_suites`].
    pub fn check_suites(&self, config: &Config) -> Result<(), SetupError> {
        let Some(resolver) = &self.certificates else {
            return Ok(());
        };
        match resolver.configured.get() {
            Some(set) => homing_certificates::check_suites(config, &set.read()),
            None => homing_certificates::check_suites(config, &resolver.self_signed),
        }
    }

    /// Serves new connections by `config`, which a reload has put in force, and by the files that it names.
    pub fn reloaded(&self, config: Arc<Config>, files: ProxyFiles) {
        let turns = &self.link.proxy.backend_turns;
        turns.set_limit(config.mail_backend_max_logins);
        let access = DoveadmAccess::new(&files.link, &files.doveadm);
        self.link
            .proxy
            .backend_kicks
            .configure(access, &self.link.registry);
        self.link
            .registry
            .sessions
            .set_name_rules(files.names.clone(), &self.template);
        if let Some(listeners) = &self.listeners {
            listeners.change(|services| {
                services.reloaded(config, files);
                true
            });
        }
    }

    /// Another process may be about to take over: new clients wait in the kernel's queue, until this one or the other
    /// accepts them.
    pub fn pause(&self) {
        self.link.registry.set_misses_tasks(true);
        if let Some(listeners) = &self.listeners {
            listeners.pause();
        }
    }

    /// The other process has not taken over.
    pub fn resume(&self) {
        self.link.registry.set_misses_tasks(false);
        let resumed = self.listeners.as_ref().map(|it| it.resume());
        if let Some(Err(error)) = resumed {
            tracing::error!("cannot accept mail clients any more: {error}");
        }
    }

    /// The process is to end: no more clients come, and sessions end when nothing is under way in them. Returns how long
    /// that takes at most, and never more than `most`; `None`: there are none.
    pub fn retire(&self, most: Duration) -> Option<Duration> {
        let can_reconnect = self.link.succession.is_committed();
        if can_reconnect {
            // Only the new process knows where users live from now on.
            self.link
                .proxy
                .backend_kicks
                .configure(None, &self.link.registry);
        }
        self.probes.lock().take();
        self.duplicates_before_end();
        let listeners = self.listeners.as_ref()?;
        let limit = self.shutdown_timeout().min(most);
        let since = clock::mono();
        let until = since.after(clock::nanos(limit));
        *self.last_moment.lock() = Some(until);
        listeners.retire(Retirement {
            since,
            until,
            can_reconnect,
        });
        (!self.link.registry.sessions.is_empty()).then_some(limit)
    }

    /// Whether the last session has ended after [`MailThreads::retire`], of the process before this one too.
    pub fn have_ended(&self) -> bool {
        let last_moment = *self.last_moment.lock();
        let is_late = last_moment.is_some_and(|until| self.is_past(until));
        let predecessor = self.predecessor.lock();
        let mut predecessor = predecessor.iter();
        predecessor.all(|(_, thread)| is_late || thread.is_finished())
            && self.threads.lock().iter().all(JoinHandle::is_finished)
    }

    /// Whether the time for the sessions of the process before this one is over. That process cannot go on without this
    /// one, so in an upgrade this one stays for its deliveries too.
    fn is_past(&self, until: Mono) -> bool {
        let now = clock::mono();
        let spares_deliveries =
            self.link.succession.is_committed() && now < until.after(routed::DELIVERY_GRACE);
        let has_deliveries = || {
            let sessions = self.link.registry.sessions.all();
            let lmtp = RoutedProtocol::Lmtp.into();
            sessions.iter().any(|live| live.about.protocol == lmtp)
        };
        now >= until && !(spares_deliveries && has_deliveries())
    }

    /// Whether a backend has not closed a connection whose session has ended, and the ring has no record of it.
    pub fn has_unclosed_connections(&self) -> bool {
        !self.link.proxy.unclosed.is_empty()
    }

    /// Whether nobody is logged in.
    pub fn is_idle(&self) -> bool {
        self.link.registry.sessions.is_empty()
    }

    /// `shutdown_timeout`; zero without mail listeners.
    pub fn shutdown_timeout(&self) -> Duration {
        match self.listeners {
            Some(_) => self.config.load().shutdown_timeout,
            None => Duration::ZERO,
        }
    }

    /// The new process of an upgrade decides where users live from now on. Call it before [`MailThreads::retire`].
    /// Returns whether sessions move there, which needs mail threads and a free descriptor too.
    pub fn commit_upgrade(&self, takes_sessions: bool) -> bool {
        self.link
            .succession
            .commit(takes_sessions && self.listeners.is_some())
    }

    /// After [`MailThreads::retire`]: the transfer of sessions to the process that has taken over.
    pub fn transfer(&self, user_table: &Arc<UserTable>) -> SessionTransfer {
        SessionTransfer::new(&self.link, user_table)
    }

    /// The process before this one still has sessions, and reports them. `moves`: it hands them over.
    pub fn receive_sessions(&self, channel: Channel, moves: bool, user_table: &Arc<UserTable>) {
        let stop = Arc::new(AtomicBool::new(false));
        let predecessor = PredecessorSessions::new(
            channel,
            Placement::new(user_table, &self.link),
            self.link.clone(),
            self.listeners.clone(),
        );
        self.link.registry.predecessor.set(moves, moves);
        let stopped = Arc::clone(&stop);
        match threads::spawn("mail-handover", Cpus::All, move || {
            predecessor.look_after(&stopped)
        }) {
            Ok(thread) => *self.predecessor.lock() = Some((stop, thread)),
            // The old process notices, and ends them.
            Err(error) => {
                self.link.registry.set_misses_tasks(false);
                self.link.registry.predecessor.set(false, false);
                tracing::error!("mail clients of the old process: {error}");
            }
        }
    }

    fn end_predecessor_sessions(&self) {
        if let Some((stop, thread)) = self.predecessor.lock().take() {
            stop.store(true, Ordering::Relaxed);
            if thread.join().is_err() {
                tracing::error!("a thread of the mail proxy ended with an error");
            }
        }
    }

    /// The process ends: everything is closed, and the threads end. Waits for that.
    pub fn leave(&self) {
        let reported = self.duplicates_before_end();
        self.end_predecessor_sessions();
        self.probes.lock().take();
        if let Some(listeners) = &self.listeners {
            listeners.leave();
        }
        for thread in self.threads.lock().drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the mail proxy ended with an error");
            }
        }
        let duplicates = self.link.proxy.routed.duplicates() - reported;
        routed::save_duplicates(duplicates, &self.config.load());
    }

    /// The first call marks the beginning of the end.
    fn duplicates_before_end(&self) -> u64 {
        let so_far = || self.link.proxy.routed.duplicates();
        *self.duplicates_before_end.get_or_init(so_far)
    }
}

/// What the mail proxy begins with after an upgrade.
#[derive(Default)]
pub struct RestoredProxy {
    /// For [`ServiceBuilder::restoring`].
    pub services: RestoredServices,
    /// For [`maintenance::Maintenance::stay_out`].
    pub leave: Option<Leave>,
}

/// Saving also works after the threads have retired.
impl Transfer for MailThreads {
    type Restored = RestoredProxy;
    const STAGES: &'static [Stage] = Stage::ALL;

    fn save(&self, writer: &mut SectionWriter<'_>) {
        let MailThreads {
            listeners,
            link,
            // The listeners' services save what these have learnt.
            probes: _,
            certificates: _,
            // The new process has its own.
            threads: _,
            config: _,
            template: _,
            predecessor: _,
            last_moment: _,
            duplicates_before_end: _,
        } = self;
        let ThreadLink {
            proxy,
            penalties,
            // Sessions go in frames of their own.
            registry: _,
            // The new process has its own.
            thread: _,
            commands: _,
            queues: _,
            turns: _,
            succession: _,
        } = link;
        writer.save(&**proxy);
        if let Some(listeners) = listeners {
            writer.save(&**penalties);
            listeners.with_services(|services| writer.save(services));
        }
    }

    fn restore(restored: &mut RestoredProxy, section: RawSection<'_>) -> bool {
        let RestoredProxy { services, leave } = restored;
        MailProxy::restore(leave, section) || ServiceBuilder::restore(services, section)
    }
}

impl bound_listener::Service for MailThreads {
    fn listen(&self, number: usize, listener: BoundListener) -> io::Result<()> {
        let BoundListener { fd, kind, gate, .. } = listener;
        match kind {
            ListenerKind::Mail(protocol) => self.prepare(&fd)?.add(number, fd, protocol, gate),
            ListenerKind::Routed(protocol) => {
                self.prepare(&fd)?.add_routed(number, fd, protocol, gate)
            }
            _ => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    fn unlisten(&self, number: usize) {
        MailThreads::unlisten(self, number);
    }
}

/// Starts as many threads as come before that of the `last` link. Returns their queues, and their handles.
fn start_workers(
    last: &ThreadLink,
    limit: Option<SessionLimit>,
    user_table: &Arc<UserTable>,
    spawn: SpawnMail,
) -> io::Result<(Vec<CommandQueue>, Vec<JoinHandle<()>>)> {
    let (new_driver, limit) = match MEMORY_DRIVER.get() {
        Some(&new) => (new, Some(SessionLimit::NONE)),
        None => (driver::new as NewDriver, limit),
    };
    limit.iter().for_each(SessionLimit::announce);
    let balance = Arc::new(Balance::new(last.thread, limit.unwrap_or_default())?);
    last.proxy.counts.timer.prepare(last.thread);
    last.proxy.counts.queue_timer.prepare(last.thread);
    last.proxy.counts.delivery_timer.prepare(last.thread);
    if let Some(limit) = limit {
        last.proxy.host_limits.note_session_limit(limit);
    }
    let (mut queues, mut threads) = (Vec::new(), Vec::new());
    for thread in 0..last.thread {
        let mut link = last.clone();
        (link.thread, link.commands) = (thread, Arc::clone(balance.mailbox(thread)));
        queues.push(Arc::clone(&link.commands));
        let io = new_driver(link.commands.as_fd())?;
        let worker = Worker::new(io, Placement::new(user_table, &link), link, &balance);
        threads.push(spawn(thread, Box::new(move || worker.work()))?);
    }
    let all = queues.iter().chain([&last.commands]);
    let all = last.queues.get_or_init(|| all.cloned().collect());
    let sender = |queue: CommandQueue| -> CommandSender {
        Box::new(move |command| queue.send(ThreadCommand::Session(command)))
    };
    last.registry
        .attach(all.iter().cloned().map(sender).collect());
    last.registry.attach_user_table(user_table);
    Ok((queues, threads))
}
