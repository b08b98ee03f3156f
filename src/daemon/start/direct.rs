//! From settings to a running director, however its process was started; and what a reload changes.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::faults::{self, Subject};
use super::log::Level;
use super::refused::Refused;
use super::state::SavedState;
use super::{RunOptions, admin, http, ring};
use crate::control::{self, Control, Handed, Read, ReadAgain, Reload, Reloaded, Succession};
use crate::dovecot_master::StatusReporter;
use crate::keeper::{Keeper, KeeperEvent};
use crate::preflight;
use crate::signals::{self, ControlSource};
use crate::takeover::take::InheritedState;
use homing_director::director_tls::Certificates;
use homing_director::listener::Gate;
use homing_director::lookup_service::{LookupService, check_auth_paths};
use homing_director::privileges;
use homing_director::privileges::PrivilegeError;
use homing_director::ring_io::Driver;
use homing_director::sessions;
use homing_net::random;
use homing_operator::http_io;
use homing_proxy::config::{ProxyFiles, ServiceBuilder};
use homing_proxy::registry::Registry;
use homing_relay::takeover::Carried;
use homing_settings::network::SystemNetwork;
use homing_settings::table;
use homing_settings::{
    self as settings, Clients, Config, ListenAddress, ListenerKind, Problem, SharedConfig, Sockets,
};

/// The command line wins.
pub(super) fn override_cores(settings: &mut Config, cores: Option<u16>) {
    if let Some(cores) = cores {
        settings.cores = Some(usize::from(cores));
    }
}

pub(super) fn warn(warnings: &[Problem]) {
    warnings
        .iter()
        .for_each(|warning| tracing::warn!("{warning}"));
}

/// What must be right before anything is made. `to_make`: listeners that are not there yet. `begins`: no other process is
/// taken over.
pub(super) fn prepare(
    args: &RunOptions,
    settings: &Config,
    to_make: &[settings::Listener],
    begins: bool,
) -> Result<(), Refused> {
    let who = faults::account(settings).map_err(|error| Refused::config(error.to_string()))?;
    faults::report(&Subject {
        file: &args.file,
        settings,
        to_make: Some(to_make),
        who: who.as_ref(),
        begins,
    })?;
    let report = preflight::check(settings)?;
    report
        .warnings
        .iter()
        .for_each(|warning| tracing::warn!("{warning}"));
    signals::block()
        .map_err(|error| Refused::environment(format!("signals cannot be blocked: {error}")))
}

/// In what ways of being started differ.
pub(super) struct Origin {
    pub(super) source: ControlSource,
    pub(super) keeper: Option<Keeper>,
    /// What the keeper was given to make, and what came of it.
    pub(super) kept: Vec<settings::Listener>,
    pub(super) made: Vec<KeeperEvent>,
    /// Connections of the process before this one.
    pub(super) left: Vec<Carried>,
    /// The director that is taken over.
    pub(super) before: Option<InheritedState>,
    pub(super) succession: Option<Succession>,
    pub(super) master: Option<StatusReporter>,
    pub(super) read: ReadAgain,
    pub(super) level: Level,
}

/// A listener that another program has opened: what it speaks, its socket or FIFO, and its address.
pub(super) type OpenListener = (ListenerKind, OwnedFd, ListenAddress);

/// Directs until told to stop. The process is by now whom it will be.
pub(super) fn direct(
    settings: Config,
    listeners: impl Iterator<Item = OpenListener>,
    origin: Origin,
    kept: SavedState,
    adjust: impl Fn(&mut Config) + 'static,
) -> Result<(), Refused> {
    // The change of user has reset this to what `fs.suid_dumpable` says.
    privileges::forbid_dumps();
    let shared = SharedConfig::new(settings);
    let settings = shared.current();
    let own = Arc::new(Registry::new(shared.clone()));
    // Nobody is served yet who could be placed elsewhere. The director before this one knew them all.
    let learnt = match &origin.before {
        None => sessions::learn(&settings),
        Some(_) => Vec::new(),
    };
    let before = ring::SavedRing {
        backends: &kept.backends,
        gone: &kept.gone,
        drains: &kept.drains,
    };
    let handed: Vec<Handed> = listeners.map(|it| handed(it, &settings)).collect();
    let kinds = origin.kept.iter().map(|it| it.kind);
    let mut kinds = kinds.chain(handed.iter().map(|it| it.kind));
    let serves_dovecot = kinds.any(|it| it.clients() == Clients::Dovecot);
    let (lookups, driver, certificates) = start_tier(&shared, serves_dovecot, before, &own)?;
    let http = Arc::new(ArcSwap::from_pointee(http::config(&settings)?));
    let health_port = match origin.master {
        // The file has no listeners there.
        Some(_) => handed
            .iter()
            .rev()
            .find_map(|it| health_port(it.kind, &it.place)),
        None => settings
            .listeners
            .iter()
            .find_map(|it| health_port(it.kind, &it.place)),
    };
    let control = Control {
        lookups,
        driver,
        own,
        learnt,
        saved: kept.saved,
        marks: kept.marks,
        state: kept.setup,
        handed,
        left: origin.left,
        before: origin.before,
        succession: origin.succession,
        http: Arc::clone(&http),
        health_port,
        certificates,
        mail: ServiceBuilder::of(&shared).map_err(Refused::config)?,
        names: ring::names(&settings),
        source: origin.source,
        keeper: origin.keeper,
        kept: origin.kept,
        master: origin.master,
        reload: Reload {
            read: origin.read,
            apply: Box::new(apply(origin.level, http, adjust)),
        },
    };
    control::run(control, origin.made).map_err(|error| Refused::environment(error.to_string()))
}

fn handed((kind, fd, place): OpenListener, settings: &Config) -> Handed {
    let gate = match kind.clients() {
        Clients::Operators => admin::gate(settings, kind, &place),
        _ => Gate::default(),
    };
    Handed {
        kind,
        fd,
        place,
        gate,
    }
}

/// Where other directors listen for votes, too.
fn health_port(kind: ListenerKind, place: &ListenAddress) -> Option<u16> {
    match place {
        ListenAddress::Tcp(address) if kind == ListenerKind::Health => Some(address.port()),
        _ => None,
    }
}

/// What there is to say where nobody else is to run.
pub const AS_ROOT: &str = "running as root: set user to Dovecot's default_internal_user, who may open \
                                  auth's sockets";

pub(super) fn drop_privileges(settings: &Config) -> Result<(), Refused> {
    let refused = |error: PrivilegeError| Refused::config(error.to_string());
    if privileges::is_root() && faults::account(settings).map_err(refused)?.is_none() {
        tracing::warn!("{AS_ROOT}");
        return Ok(());
    }
    match &settings.user {
        Some(user) => privileges::drop(user, settings.group.as_deref()).map_err(refused),
        None => Ok(()),
    }
}

pub(super) fn control_source(death_watch: Option<OwnedFd>) -> Result<ControlSource, Refused> {
    ControlSource::new(death_watch)
        .map_err(|error| Refused::environment(format!("signals cannot be watched: {error}")))
}

fn ring_certificates(
    settings: &Config,
) -> Result<(Option<Arc<Certificates>>, Vec<String>), Refused> {
    ring::certificates(settings, settings.director_self)
        .map_err(|error| Refused::config(error.to_string()))
}

/// The director's state from the settings, and the cores that serve it.
///
/// `saved`: backends to begin with instead of those of the settings, and removed ones. `own`: the sessions of Homing's own
/// proxy. `serves_dovecot`: a listener needs threads for lookups.
pub fn start_tier(
    config: &SharedConfig,
    serves_dovecot: bool,
    before: ring::SavedRing<'_>,
    own: &Arc<Registry>,
) -> Result<(LookupService, Driver, Option<Arc<Certificates>>), Refused> {
    let settings = &config.current();
    let ring = ring::build(settings, before)?;
    // Read as whom a reload will read them.
    let (certificates, warnings) = ring_certificates(settings)?;
    warnings
        .iter()
        .for_each(|warning| tracing::warn!("{warning}"));
    preflight::choose_driver(settings.io_driver).map_err(Refused::environment)?;
    let lookups = LookupService::start(
        config,
        Arc::clone(ring.snapshot()),
        serves_dovecot,
        random::seed(),
    )
    .map_err(|error| Refused::environment(error.to_string()))?;
    let driver = Driver::new(
        ring,
        Arc::clone(lookups.user_table()),
        certificates.clone(),
        Arc::clone(own),
    );
    Ok((lookups, driver, certificates))
}

/// The first half of what SIGHUP does.
pub(super) fn read_again(args: &RunOptions, sockets: Sockets) -> ReadAgain {
    let file = args.file.clone();
    Arc::new(move || settings::load_with(&file, &SystemNetwork, &sockets))
}

/// The other half: takes over what can change, and says what needs a restart. `adjust` makes of a
/// file's settings what they are in this process, as was done at the start.
fn apply(
    level: Level,
    http: Arc<ArcSwap<http_io::HttpCredentials>>,
    adjust: impl Fn(&mut Config),
) -> impl FnMut(Read, &Config) -> Option<Reloaded> {
    move |read, current| {
        let mut new = match read {
            Ok(loaded) => {
                warn(&loaded.warnings);
                loaded.settings
            }
            Err(problems) => {
                let lines = settings::describe_problems(&problems);
                lines.iter().for_each(|line| tracing::error!("{line}"));
                tracing::error!("reload: the settings are wrong, nothing was changed");
                return None;
            }
        };
        adjust(&mut new);
        let changes = settings::diff(current, &new);
        let new = new.in_place_of(current);
        let certificates = certificates_again(&new)?;
        let served = http_again(&new)?;
        let proxy_files = ProxyFiles::read(&new)
            .inspect_err(|error| tracing::error!("{error}; nothing was changed"))
            .ok()?;
        for change in &changes {
            match change.reload {
                table::Reload::Live => tracing::info!("reload: {change}"),
                table::Reload::Restart | table::Reload::RingDecides => {
                    tracing::warn!("reload: {change}")
                }
            }
        }
        if let Err(error) = check_auth_paths(&new) {
            tracing::error!("reload: {error}; nothing was changed");
            return None;
        }
        level.set(&new.log_level);
        http.store(Arc::new(served));
        Some(Reloaded {
            config: Arc::new(new),
            certificates,
            proxy_files,
            changes: changes.len(),
        })
    }
}

/// At a reload; `None`: they cannot be used, which was logged.
fn certificates_again(new: &Config) -> Option<Option<Arc<Certificates>>> {
    match ring_certificates(new) {
        Ok((certificates, warnings)) => {
            warnings
                .iter()
                .for_each(|warning| tracing::warn!("{warning}"));
            Some(certificates)
        }
        Err(refused) => {
            tracing::error!("{}", refused.sentence);
            tracing::error!("reload: the certificates cannot be used, nothing was changed");
            None
        }
    }
}

/// Tokens and certificates of HTTP at a reload; `None`: they cannot be used, which was logged.
fn http_again(new: &Config) -> Option<http_io::HttpCredentials> {
    http_io::HttpCredentials::load(new)
        .inspect_err(|error| {
            tracing::error!("{error}");
            tracing::error!("reload: the files of http_* cannot be used, nothing was changed");
        })
        .ok()
}
