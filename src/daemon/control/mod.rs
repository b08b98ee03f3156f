//! The control executor: signals, listeners that come and go, the rolling sweep, and what is told to
//! the process that started us. It serves neither lookups nor the proxy ring, so that it may wait and take
//! its time; it shares its CPU with the ring thread.
//!
//! At the end of the process listeners close first, then the serving cores, and the ring last. So other proxies still
//! learn of the last logins.
//!
//! | module | what it is about |
//! |---|---|
//! | `shared_handles` | what several threads have in common |
//! | `certificates` | those for mail clients |
//! | `expiry` | warnings before any certificate expires |
//! | `homes_in_split` | changes of homes and aliases while the other of two proxies is out of reach |
//! | `listening` | gives listeners to the threads that accept from them |
//! | `default_admin` | the admin socket of a proxy without an admin listener |
//! | `elsewhere` | work that blocks, on a thread of its own |
//! | `reload` | the configuration is read again |
//! | `programs` | reports configured programs that cannot be run to the status |
//! | `renewals` | secrets are read again when their links have been switched |
//! | `periodic` | expiry, the state for Dovecot's master, the watchdog |
//! | `placement_rules` | the ring is asked before they change; mail ports close while they differ |
//! | `predecessor` | logins wait for a process that is still stopping |
//! | `mail_clients` | mail clients are let go at an orderly end |
//! | `ready` | systemd and `/readyz` hear that logins are answered |
//! | `state_lines` | what SIGUSR1 logs |
//! | `upgrade` | the old process of an upgrade, until the commit |
//! | `upgrade_state` | the parts that an upgrade transfers; the ring and the operators after the commit |
//! | `upgrade_sessions` | the old process transfers its mail clients, and ends |

mod certificates;
mod default_admin;
mod elsewhere;
mod expiry;
mod homes_in_split;
mod listening;
mod mail_clients;
mod periodic;
mod placement_rules;
mod predecessor;
mod programs;
mod ready;
mod reload;
mod renewals;
mod shared_handles;
mod state_lines;
mod upgrade;
mod upgrade_sessions;
mod upgrade_state;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use nix::errno::Errno;

use super::certificates::{CertificateLoader, CertificateThread};
use super::dovecot_master::StatusReporter;
use super::keeper::{Keeper, KeeperEvent};
use super::signals::{ControlSource, Notice};
use super::sockets::default_admin::DefaultAdmin;
use super::systemd;
use super::tasks::{Tasks, begin, readable, sleep};
use super::upgrade::give::is_fallback;
use super::upgrade::listeners::ListenerChange;
use super::upgrade::restart;
use super::upgrade::take::{LeavingProcess, ReceivedState};
use homing_admin::admin_io::Configured;
use homing_admin::admin_io::admin_thread::AdminThread;
use homing_admin::admin_io::transfer::TransferredOperator;
use homing_admin::http_io::{HttpThread, Phase};
use homing_admin::{DaemonHandles, admin_io, http_io};
use homing_api::Context;
use homing_cluster::dns::{Dns, MemberNames};
use homing_cluster::health::{self, HealthThread};
use homing_cluster::messages::health::HealthHandle;
use homing_cluster::ring_io::ring_thread::RingThread;
use homing_cluster::ring_io::{self, Driver, Machine};
use homing_cluster::ring_tls::Certificates;
use homing_cluster::state::{self, SavedUsers, StateThread};
use homing_cluster::user_map::{MapFile, UserMapLoader};
use homing_core::host_names::HostNames;
use homing_core::ring::{CommandsToTransfer, Input};
use homing_core::snapshot::Snapshot;
use homing_dovecot::cores::Message;
use homing_dovecot::lookup_service::LookupService;
use homing_dovecot::sessions;
use homing_dovecot::upgrade::TransferredRelay;
use homing_migration::Copies;
use homing_os::{executor, threads};
use homing_proxy::config::ProxyFiles;
use homing_proxy::config::ServiceBuilder;
use homing_proxy::{MailProxy, MailThreads};
use homing_settings::network::SystemNetwork;
use homing_settings::{Config, ConfiguredBackend, Listener, Loaded, Problem};
use homing_wire::health::MarkLine;
use homing_wire::words::counted;
use listening::{Accepted, Which};
use periodic::{report_status, sweep, watch_kernel_limits, watch_over};
use shared_handles::SharedHandles;
use upgrade::Successor;

pub use listening::Handed;
pub use reload::Reloaded;
pub use renewals::SecretTargets;
pub use upgrade::Succession;

/// How often Dovecot's master is told about the number of connections, at most.
const STATUS_PAUSE: Duration = Duration::from_secs(1);

/// Why control has ended other than by a stop or an upgrade.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// Out of descriptors or threads.
    #[error("cannot start the serving cores: {0}")]
    Io(#[from] std::io::Error),
    /// The old process has cancelled the upgrade, and keeps serving.
    #[error("the proxy that was to be taken over goes on itself: {0}")]
    NotWanted(String),
    /// The new process of an upgrade has died, and no other has replaced it.
    #[error("the upgrade has failed, and nobody serves: {0}; start Homing again")]
    NoSuccessor(String),
}

/// What differs between the ways to start: by itself, in the place of another process, or by Dovecot's master.
pub struct Origin {
    /// Signals and the end of Dovecot's master.
    pub source: ControlSource,
    /// The process that makes listeners; `None` when they were all handed over.
    pub keeper: Option<Keeper>,
    /// The certificates for mail clients; `None`: the settings name none.
    pub certificates: Option<CertificateLoader>,
    /// The listeners given to the keeper, in its order.
    pub kept: Vec<Listener>,
    /// The keeper's results for the listeners in `kept`.
    pub made: Vec<KeeperEvent>,
    /// In an upgrade `made` has the numbers of the old list, and this leads to the new one.
    pub change: Option<ListenerChange>,
    /// Listeners that were handed over.
    pub handed: Vec<Handed>,
    /// The default admin socket, if the configuration has one.
    pub default_admin: Option<DefaultAdmin>,
    /// The default admin socket's descriptor, if it could be made.
    pub default_admin_fd: Option<OwnedFd>,
    /// Connections that the process before this one has left with systemd.
    pub left: Vec<TransferredRelay>,
    /// The process that this one takes over from, with everything that it had.
    pub before: Option<ReceivedState>,
    /// The file of `user_map`, which was read while the process before this one still served.
    pub map_file: Option<MapFile>,
    /// The files of the mail services, if they were read then too.
    pub proxy_files: Option<ProxyFiles>,
    /// The configuration file, as the command line names it.
    pub config_file: std::path::PathBuf,
    /// How another process takes over from this one; `None`: none may.
    pub succession: Option<Succession>,
    /// Dovecot's master, when it started us.
    pub master: Option<StatusReporter>,
}

/// What the control executor looks after.
pub struct Control {
    /// The serving cores.
    pub lookups: LookupService,
    /// The machine of the ring.
    pub driver: Driver,
    /// The sessions of Homing's own proxy.
    pub own: Arc<MailProxy>,
    /// The user map, which is in force already.
    pub user_map: Arc<UserMapLoader>,
    /// Sessions that are there already.
    pub learnt: Vec<sessions::DovecotSession>,
    /// Users that were saved.
    pub saved: Option<SavedUsers>,
    /// Who had set which backend's state.
    pub marks: Vec<MarkLine>,
    /// Where the state is kept; `None`: nowhere.
    pub state: Option<state::Setup>,
    /// How the process was started.
    pub origin: Origin,
    /// Tokens and certificate of HTTP; a reload replaces them.
    pub http: Arc<ArcSwap<http_io::HttpCredentials>>,
    /// The port at which proxies exchange their votes on backends.
    pub health_port: Option<u16>,
    /// The certificates for connections between proxies; `None`: they are plain.
    pub certificates: Option<Arc<Certificates>>,
    /// How mail clients are served; `None`: there are no listeners for them.
    pub mail: Option<ServiceBuilder>,
    /// Host names of backends.
    pub names: HostNames,
    /// What happens on SIGHUP.
    pub reload: Reload,
}

/// What a reload read from the configuration file.
pub type Read = Result<Loaded, Vec<Problem>>;

/// See [`Reload::read`].
pub type ReadAgain = Arc<dyn Fn() -> Read + Send + Sync>;

/// See [`Reload::apply`].
pub type Apply = Rc<dyn Fn(Read, &Config, Occasion) -> Result<Reloaded, Vec<String>>>;

/// Why the files of the configuration are read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// An operator has asked for it, and learns the result.
    Reload,
    /// A secret has been renewed. It must take effect before the old one expires.
    Renewal,
}

/// How the configuration is read again.
pub struct Reload {
    /// Reads the file. Names of servers are looked up, which may take seconds: called on a thread of
    /// its own.
    pub read: ReadAgain,
    /// Compares it with the configuration in force, and reads the files that it names. The error has the lines that it
    /// has logged for a refusal.
    pub apply: Apply,
    /// Where the secrets lay before the start read them.
    pub secrets: SecretTargets,
}

struct Shared {
    lookups: LookupService,
    ring: RingThread,
    admin: AdminThread,
    http: HttpThread,
    http_credentials: Arc<ArcSwap<http_io::HttpCredentials>>,
    dns: RefCell<Dns>,
    member_names: Arc<MemberNames>,
    keep: Option<StateThread>,
    health: HealthThread,
    mail: MailThreads,
    handle: Arc<HealthHandle>,
    /// The sessions of Homing's own proxy.
    own: Arc<MailProxy>,
    user_map: Arc<UserMapLoader>,
    /// Never borrowed across an await.
    keeper: RefCell<Option<Keeper>>,
    certificates: RefCell<Option<CertificateThread>>,
    kept: Vec<Listener>,
    default_admin: Option<DefaultAdmin>,
    stop: Cell<bool>,
    process: Arc<homing_admin::ProcessRecord>,
    /// What this process was told while it could do nothing about it.
    put_off: RefCell<VecDeque<Notice>>,
    /// How many listeners were accepted from: the number of the next one.
    listens: Cell<usize>,
    /// The keeper's listeners that are accepted from, by their place in its list.
    listening: RefCell<HashMap<usize, Accepted>>,
    /// A descriptor of each listener, of the keeper's and of others.
    held: RefCell<BTreeMap<Which, OwnedFd>>,
    /// The addresses of the listeners that the keeper has not made.
    places: RefCell<Vec<String>>,
    /// The commands that the ring has set aside for the next process.
    waiting_commands: RefCell<CommandsToTransfer>,
    /// Connections to the admin listeners of the process before, until the admin thread gets them.
    transferred_operators: RefCell<Vec<TransferredOperator>>,
}

/// Runs until told to stop; then everything is closed, and what was made is removed.
///
/// # Errors
/// The executor cannot be made.
pub fn run(control: Control) -> Result<(), ControlError> {
    let mut origin = control.origin;
    let handles = SharedHandles::new(&origin.config_file, &control.own, control.user_map)?;
    // Taken before the ring thread can change it.
    let lookups = &control.lookups;
    let initial = lookups.user_table().snapshot();
    let context = context(&control.driver, &initial);
    let known = (control.learnt, control.saved);
    let ring = start_ring(control.driver, known, lookups, &handles)?;
    let (admin, http) = prepare_operator(
        (initial, configured(&control.reload)),
        (context, Arc::clone(&control.http)),
        lookups,
        &ring,
        &handles,
    )?;
    let dns = Dns::start(
        control.names,
        Arc::new(SystemNetwork),
        Arc::clone(lookups.user_table()),
        Arc::clone(&handles.own),
        ring.mailbox(),
    );
    let health = HealthThread::start(health::Setup {
        port: control.health_port,
        certificates: control.certificates.clone(),
        member_names: Arc::clone(&handles.member_names),
        marks: control.marks,
        mail: handles.own.clone(),
        user_table: Arc::clone(lookups.user_table()),
        ring: ring.mailbox(),
        handle: Arc::clone(&handles.health),
        ring_history: Arc::clone(&handles.ring_history),
    })?;
    let keep = StateThread::start(
        control.state,
        lookups.user_table(),
        &handles.health,
        ring.mailbox(),
        &handles.state_disk,
        &handles.state_saver,
        &handles.ring_history,
    );
    let tasks = Tasks::new(threads::cpu_of_ring())?;
    let shared = Shared {
        mail: start_mail(control.mail, lookups, &handles)?,
        lookups: control.lookups,
        ring,
        admin,
        http,
        http_credentials: control.http,
        dns: RefCell::new(dns),
        member_names: handles.member_names,
        keep,
        health,
        handle: handles.health,
        own: handles.own,
        user_map: handles.user_map,
        keeper: RefCell::new(origin.keeper.take()),
        certificates: RefCell::default(),
        kept: std::mem::take(&mut origin.kept),
        default_admin: origin.default_admin.take(),
        stop: Cell::new(false),
        process: Arc::clone(&handles.process),
        put_off: RefCell::default(),
        listens: Cell::new(0),
        listening: RefCell::default(),
        held: RefCell::default(),
        places: RefCell::default(),
        waiting_commands: RefCell::default(),
        transferred_operators: RefCell::default(),
    };
    shared.report_certificates(control.certificates.as_deref());
    serve(shared, tasks, origin, control.reload)
}

/// Begins to accept, with all threads running, and looks after them until the end.
fn serve(shared: Shared, tasks: Tasks, origin: Origin, reload: Reload) -> Result<(), ControlError> {
    let (mut relays, leaving) = match origin.before {
        Some(before) => shared.await_commit(before)?,
        None => (origin.left, None),
    };
    if leaving.is_some() {
        shared.http.advance(Phase::Serving);
    }
    shared.look_for_predecessor();
    let made = match origin.change {
        Some(change) => change.commit(shared.keeper.borrow().as_ref(), origin.made, &mut relays),
        None => origin.made,
    };
    if let Some(loader) = origin.certificates {
        shared.serve_certificates(loader);
    }
    shared.begin_listening(made, origin.handed, &relays);
    if let Some(fd) = origin.default_admin_fd {
        shared.listen_on_default_admin(fd);
    }
    shared.restore_relays(relays);
    let inputs = ControlInputs {
        source: origin.source,
        reload,
        succession: origin.succession,
    };
    tasks.run(look_after(shared, inputs, origin.master, leaving))
}

fn start_mail(
    config: Option<ServiceBuilder>,
    lookups: &LookupService,
    handles: &SharedHandles,
) -> Result<MailThreads, ControlError> {
    let cores = lookups.cores().count();
    let table = lookups.user_table();
    Ok(MailThreads::start(
        config,
        table,
        &handles.own,
        cores,
        executor::spawn_mail,
    )?)
}

/// What control waits for, and what it needs then.
struct ControlInputs {
    source: ControlSource,
    reload: Reload,
    succession: Option<Succession>,
}

fn context(driver: &Driver, initial: &Snapshot) -> Context {
    Context {
        ring_port: driver.ring().members().me().default_locator().port(),
        username_hash: Arc::clone(&initial.username_hash),
        // Each command takes those of its time.
        names: None,
    }
}

fn start_ring(
    driver: Driver,
    (learnt, saved): (Vec<sessions::DovecotSession>, Option<SavedUsers>),
    lookups: &LookupService,
    handles: &SharedHandles,
) -> std::io::Result<RingThread> {
    let setup = ring_io::ring_thread::Setup {
        driver,
        own: handles.own.clone(),
        learnt,
        saved,
        notes: Arc::clone(lookups.user_table().notes()),
        cores: Arc::clone(lookups.cores()),
        replies: Arc::clone(&handles.replies),
        ring_history: Arc::clone(&handles.ring_history),
        health: Arc::clone(&handles.health),
        member_names: Arc::clone(&handles.member_names),
    };
    RingThread::start(setup)
}

/// The admin thread and the HTTP thread. Each starts with its first listener.
fn prepare_operator(
    (initial, configured): (Arc<Snapshot>, Configured),
    (context, credentials): (Context, Arc<ArcSwap<http_io::HttpCredentials>>),
    lookups: &LookupService,
    ring: &RingThread,
    handles: &SharedHandles,
) -> std::io::Result<(AdminThread, HttpThread)> {
    let daemon = Arc::new(DaemonHandles {
        user_table: Arc::clone(lookups.user_table()),
        cores: Arc::clone(lookups.cores()),
        ring: ring.mailbox(),
        ring_history: Arc::clone(&handles.ring_history),
        health: Arc::clone(&handles.health),
        mail: Arc::clone(&handles.own),
        copies: Arc::new(Copies::new(&handles.own)),
        user_map: Arc::clone(&handles.user_map),
        state_disk: Arc::clone(&handles.state_disk),
        state_saver: Arc::clone(&handles.state_saver),
        process: Arc::clone(&handles.process),
        verdict: Default::default(),
    });
    let admin = AdminThread::new(admin_io::Setup {
        daemon: Arc::clone(&daemon),
        initial,
        configured,
        count: admin_io::counter(Arc::clone(&daemon)),
        context,
        replies: Arc::clone(&handles.replies),
    })?;
    let http = HttpThread::new(daemon, admin.handle(), credentials);
    Ok((admin, http))
}

/// Reads the backends of the settings as they are now.
fn configured(reload: &Reload) -> Configured {
    let read = Arc::clone(&reload.read);
    Arc::new(move || match read() {
        Ok(loaded) => {
            let servers = &loaded.settings.director_mail_servers;
            for name in servers.iter().filter_map(ConfiguredBackend::dns_name) {
                homing_os::known_names::learn(&name);
            }
            Some(servers.iter().map(|server| server.id).collect())
        }
        Err(problems) => {
            for problem in problems {
                tracing::error!("HOST-LIST-REMOVED: {problem}");
            }
            None
        }
    })
}

async fn look_after(
    shared: Shared,
    mut inputs: ControlInputs,
    master: Option<StatusReporter>,
    leaving: Option<LeavingProcess>,
) -> Result<(), ControlError> {
    let under_master = master.is_some();
    let is_upgrade = leaving.is_some();
    let shared = Rc::new(shared);
    if let Some(leaving) = leaving {
        upgrade_state::await_departure(&shared, leaving).await;
    }
    shared.ring.feed(Input::Start);
    shared.ring.feed(Input::Upgrading(false));
    // Not earlier: its news would make the ring dial while the process before is still in it.
    shared.dns.borrow_mut().watch_members(&shared.member_names);
    begin(predecessor::admit_logins(Rc::clone(&shared)));
    begin(default_admin::make_later(Rc::clone(&shared), is_upgrade));
    begin(placement_rules::watch(Rc::clone(&shared)));
    begin(programs::watch(Rc::clone(&shared)));
    begin(ready::end_start(Rc::clone(&shared)));
    begin(sweep(Rc::clone(&shared)));
    if shared.own.host_limits.connection_limit() > 0 {
        begin(watch_kernel_limits(Rc::clone(&shared)));
    }
    let keeper = Rc::clone(&shared);
    begin(async move { keeper.watch_keeper().await });
    begin(expiry::warn_daily(Rc::clone(&shared)));
    let secrets = std::mem::take(&mut inputs.reload.secrets);
    let apply = Rc::clone(&inputs.reload.apply);
    begin(renewals::watch(Rc::clone(&shared), secrets, apply));
    if let Some(master) = master {
        begin(report_status(master, Rc::clone(&shared)));
    }
    if !under_master {
        begin(watch_over(Rc::clone(&shared)));
        begin(ready::tell(Rc::clone(&shared)));
    }
    if is_upgrade {
        let status = match is_fallback() {
            true => "upgrade given up: the new process has died, and the old program goes on",
            false => "",
        };
        // The process before may have said it last some time ago.
        let _ = systemd::notify(&format!("STATUS={status}\nWATCHDOG=1"));
    }
    tracing::info!(
        "ready: {}",
        counted(shared.lookups.cores().count(), "serving core")
    );
    let successor = take_notices(&mut inputs, under_master, &shared).await;
    let _marks = successor.is_none().then(|| shared.mark_as_stopping());
    if successor.is_none() {
        shared.http.advance(Phase::Stopping);
        shared.ring.feed(Input::Hurry);
        shared.dismiss_clients(&mut inputs.source).await;
    }
    shared.stop.set(true);
    shared.certificates.take();
    let Some((successor, how)) = successor.zip(inputs.succession.as_ref()) else {
        shared.end(under_master);
        return Ok(());
    };
    let ended = shared.complete_upgrade(successor, how, &mut inputs.source);
    ended.map_err(|why| ControlError::NoSuccessor(why.to_string()))
}

/// Handles notices until the end; `Some`: another process has taken over.
async fn take_notices(
    inputs: &mut ControlInputs,
    under_master: bool,
    shared: &Shared,
) -> Option<Successor> {
    let ControlInputs {
        source,
        reload,
        succession,
    } = inputs;
    loop {
        if let Err(error) = readable(source.as_fd()).await {
            tracing::error!("cannot wait for signals: {error}");
            sleep(STATUS_PAUSE).await;
        }
        loop {
            match shared.next_notice(source) {
                Ok(Some(Notice::Terminate)) => {
                    tracing::info!("stopping: SIGTERM");
                    return None;
                }
                Ok(Some(Notice::MasterGone)) => {
                    tracing::info!("stopping: Dovecot's master stops or reloads");
                    return None;
                }
                Ok(Some(Notice::Interrupt)) if under_master => {}
                Ok(Some(Notice::Interrupt)) => {
                    tracing::info!("stopping: SIGINT");
                    return None;
                }
                Ok(Some(Notice::Reload)) => shared.reload(reload, source).await,
                Ok(Some(Notice::Upgrade)) => {
                    let successor = shared.upgrade(succession.as_ref(), reload, source).await;
                    if successor.is_some() {
                        return successor;
                    }
                }
                Ok(Some(Notice::User)) => shared.log_state(),
                Ok(None) => break,
                Err(error) => {
                    tracing::error!("cannot read signals: {error}");
                    break;
                }
            }
        }
    }
}

impl Shared {
    fn next_notice(&self, source: &mut ControlSource) -> Result<Option<Notice>, Errno> {
        let earlier = self.put_off.borrow_mut().pop_front();
        earlier.map_or_else(|| source.notice(), |notice| Ok(Some(notice)))
    }

    /// Hears from the process before this one that everything is ours now.
    fn await_commit(
        &self,
        mut before: ReceivedState,
    ) -> Result<(Vec<TransferredRelay>, Option<LeavingProcess>), ControlError> {
        before
            .wait_for_commit()
            .map_err(|error| ControlError::NotWanted(error.to_string()))?;
        if let Some(leave) = before.restored.mail.leave {
            self.own.presence.stay_out(leave);
        }
        let outcomes = &self.lookups.user_table().outcomes;
        outcomes.resume(std::mem::take(&mut before.restored.outcomes));
        let keeper = before.listeners.keeper.take();
        *self.keeper.borrow_mut() = keeper.map(Keeper::transferred);
        let relays = std::mem::take(&mut before.relays);
        Ok((relays, Some(before.leaving())))
    }

    /// Serves connections of the process before this one, each core as many. Closes those that `allow` lacks now.
    fn restore_relays(&self, mut relays: Vec<TransferredRelay>) {
        let config = self.lookups.user_table().config().current();
        relays.retain(|relay| relay.is_allowed(&config));
        let cores = self.lookups.cores();
        for (at, relay) in relays.into_iter().enumerate() {
            cores.send(at % cores.count(), Message::Restore(Box::new(relay)));
        }
    }

    /// Closes everything, and removes what was made.
    fn end(&self, under_master: bool) {
        if !under_master {
            // Nothing more can be done when systemd does not listen any more.
            let _ = systemd::notify("STOPPING=1");
        }
        // New logins find no socket before the ones under way are cut, and neighbours that come back
        // at once find nobody.
        self.ring.stop_listening();
        self.http.leave();
        self.mail.leave();
        // Anyone who ends has no say any more.
        self.health.leave();
        self.admin.leave();
        self.close_default_admin();
        self.held.borrow_mut().clear();
        if let Some(keeper) = self.keeper.borrow_mut().take() {
            keeper.stop();
        }
        if under_master || !restart::leave(self.lookups.cores()) {
            self.lookups.stop();
        }
        if sessions::are_left(&self.lookups.user_table().config().current()) {
            self.ring.feed(Input::SessionsRemain);
        }
        // Last of all: the users of the last lookups are still told to the others.
        self.ring.leave();
        if let Some(keep) = &self.keep {
            keep.leave();
        }
        tracing::info!("stopped");
    }
}
