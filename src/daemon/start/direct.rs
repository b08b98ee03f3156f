//! From settings to a running proxy, however its process was started; and what a reload changes.

use std::mem::take;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::faults::{self, Subject};
use super::log::Level;
use super::state::SavedState;
use super::{RunOptions, http, ring};
use crate::control::{
    self, Control, Occasion, Origin, Read, ReadAgain, Reload, Reloaded, SecretTargets,
};
use crate::preflight::{self, Refused};
use crate::signals::{self, ControlSource};
use crate::upgrade::take::ReceivedState;
use crate::upgrade::upgrade_state::RestoredParts;
use homing_admin::http_io;
use homing_certificates::certificate_files::are_few;
use homing_cluster::ring_io::{Driver, Machine as _};
use homing_cluster::ring_tls::Certificates;
use homing_cluster::user_map::UserMapLoader;
use homing_dovecot::lookup_service::{LookupService, check_auth_paths};
use homing_dovecot::sessions;
use homing_mail::name::AliasLoss;
use homing_os::{privileges, random, sandbox};
use homing_proxy::MailProxy;
use homing_proxy::config::{ProxyFiles, ServiceBuilder};
use homing_proxy::session_limit::ProcessLimits;
use homing_settings::network::SystemNetwork;
use homing_settings::{
    self as settings, Config, ListenAddress, ListenerKind, SharedConfig, Sockets, table,
};
use homing_user_table::UserTable;

/// The command line wins.
pub(super) fn override_cores(settings: &mut Config, cores: Option<u16>) {
    if let Some(cores) = cores {
        settings.cores = Some(usize::from(cores));
    }
}

pub(super) fn warn(warnings: impl IntoIterator<Item: std::fmt::Display>) {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
}

/// What must be right before anything is made. `to_make`: listeners that are not there yet. `begins`: no other process is
/// taken over.
pub(super) fn prepare(
    args: &RunOptions,
    settings: &Config,
    to_make: &[settings::Listener],
    begins: bool,
) -> Result<(), Refused> {
    let who = faults::account(settings).map_err(Refused::config)?;
    faults::report(&Subject {
        file: Some(&args.file),
        settings,
        to_make: Some(to_make),
        who: who.as_ref(),
        begins,
        reads_certificates: begins && are_few(&settings.server_certificates()),
    })?;
    prepare_process(settings, None)
}

/// Checks the machine, and blocks signals. `earlier`: warnings that count only if the start goes on.
pub(super) fn prepare_process(
    settings: &Config,
    earlier: impl IntoIterator<Item = String>,
) -> Result<(), Refused> {
    warn(earlier.into_iter().chain(preflight::check(settings)?));
    signals::block()
        .map_err(|error| Refused::environment(format!("signals cannot be blocked: {error}")))
}

/// Directs until told to stop. The process is by now whom it will be.
pub(super) fn direct(
    settings: Config,
    mut origin: Origin,
    mut kept: SavedState,
    (read, level): (ReadAgain, Level),
    adjust: impl Fn(&mut Config) + 'static,
) -> Result<(), Refused> {
    // The change of user has reset this to what `fs.suid_dumpable` says.
    privileges::forbid_dumps();
    if settings.sandbox {
        let failed = |error| Refused::environment(format!("the sandbox has no thread: {error}"));
        homing_tls::open_lazy_files();
        sandbox::enable().map_err(failed)?;
    }
    let secrets = SecretTargets::of(&settings);
    let shared = SharedConfig::new(settings);
    let settings = shared.current();
    let own = Arc::new(MailProxy::new(shared.clone()));
    // Nobody is served yet who could be placed elsewhere. The proxy before this one knew them all.
    let learnt = match &origin.before {
        None => sessions::learn(&settings),
        Some(_) => Vec::new(),
    };

    let handed = origin.handed.iter().map(|it| (it.kind, &it.place));
    // Connections outlive a listener that an upgrade removes.
    let has_relays = origin.before.iter().any(|it| !it.relays.is_empty());
    let serves_dovecot = has_relays || settings.serves_dovecot();
    let lease_end = origin.before.as_ref().map(|before| before.lease());
    let mail = load_services(&shared, origin.proxy_files.take(), origin.before.as_mut())?;
    let restored = match &mut origin.before {
        Some(before) => &mut before.restored,
        None => &mut RestoredParts::default(),
    };
    kept.ring.members = ring::saved_members(&settings, restored.member_names.as_deref());
    kept.ring.votes = restored.ring.votes.take();
    let (lookups, mut driver, certificates) = start_tier(&shared, serves_dovecot, kept.ring, &own)?;
    let user_map = UserMapLoader::new(Arc::clone(lookups.user_table()), Arc::clone(&own.registry));
    user_map
        .start(origin.map_file.take())
        .map_err(Refused::config)?;
    let http = Arc::new(ArcSwap::from_pointee(http::config(&settings)?));
    // Other proxies listen for votes on the same port.
    let port =
        |(kind, place): (_, &ListenAddress)| place.tcp().filter(|_| kind == ListenerKind::Health);
    let health = match origin.master {
        // No listener of the file is opened there.
        Some(_) => handed.rev().find_map(port),
        None => settings
            .listeners
            .iter()
            .find_map(|it| port((it.kind, &it.place))),
    };
    let names = match &mail {
        Some(services) => services.names.clone(),
        None => homing_settings::files::names(&settings).map_err(Refused::config)?,
    };
    homing_cluster::user_map::start_name_rules(lookups.user_table(), &names);
    if let Some(lease_end) = lease_end {
        let has_left = restored.mail.leave.is_some() && mail.is_some();
        let commands = take(&mut restored.commands);
        driver.restore(lease_end, &restored.records, commands, has_left);
        driver.restore_rules(&restored.ring.rules);
    }
    if let Some(before) = &mut origin.before {
        before
            .require_lease(driver.ring(), settings.state_path.is_some())
            .map_err(Refused::environment)?;
    }
    let apply = Rc::new(apply(
        origin.config_file.clone(),
        level,
        Arc::clone(&http),
        Arc::clone(lookups.user_table()),
        adjust,
    ));
    let control = Control {
        origin,
        lookups,
        driver,
        own,
        user_map,
        learnt,
        saved: kept.saved,
        marks: kept.marks,
        state: kept.setup,
        http,
        health_port: health.map(|address| address.port()),
        certificates,
        mail,
        names: ring::names(&settings),
        reload: Reload {
            read,
            apply,
            secrets,
        },
    };
    control::run(control).map_err(Refused::environment)
}

/// Loads the files of the mail services. In an upgrade the old process gets the error too, and tells the operator.
fn load_services(
    shared: &SharedConfig,
    files: Option<ProxyFiles>,
    mut before: Option<&mut ReceivedState>,
) -> Result<Option<ServiceBuilder>, Refused> {
    let restored = before
        .as_mut()
        .map(|before| take(&mut before.restored.mail.services));
    let loaded = ServiceBuilder::restoring(shared, files, restored.unwrap_or_default());
    let loaded = loaded.map_err(Refused::config).and_then(|services| {
        let settings = shared.current();
        // The services have loaded these, and the CRLs of those CAs.
        if settings.username_alias_file.is_some() || settings.ssl_server_ca_file.is_some() {
            faults::check_room_for_threads(&settings)?;
        }
        Ok(services)
    });
    if let (Err(refused), Some(before)) = (&loaded, before) {
        before.refuse(&refused.sentence);
    }
    loaded
}

/// What there is to say where nobody else is to run.
pub const AS_ROOT: &str = "running as root: set user to Dovecot's default_internal_user, who may open \
                                  auth's sockets";

pub(super) fn drop_privileges(settings: &Config) -> Result<(), Refused> {
    if privileges::is_root()
        && faults::account(settings)
            .map_err(Refused::config)?
            .is_none()
    {
        tracing::warn!("{AS_ROOT}");
        return Ok(());
    }
    match &settings.user {
        Some(user) => privileges::drop(user, settings.group.as_deref()).map_err(Refused::config),
        None => Ok(()),
    }
}

pub(super) fn control_source(death_watch: Option<OwnedFd>) -> Result<ControlSource, Refused> {
    ControlSource::new(death_watch)
        .map_err(|error| Refused::environment(format!("signals cannot be watched: {error}")))
}

/// The proxy's state from the settings, and the cores that serve it.
///
/// `own`: the sessions of Homing's own proxy. `serves_dovecot`: a listener needs threads for lookups.
fn start_tier(
    config: &SharedConfig,
    serves_dovecot: bool,
    mut before: ring::SavedRing,
    own: &Arc<MailProxy>,
) -> Result<(LookupService, Driver, Option<Arc<Certificates>>), Refused> {
    let settings = &config.current();
    if let Some(store) = &settings.state_store() {
        before.records = homing_cluster::state::read_records(store).map_err(Refused::config)?;
        before.home_records =
            homing_cluster::state::read_home_records(store).map_err(Refused::config)?;
        before.rules = homing_cluster::state::read_rules(store);
    }
    let vote_file = ring::open_vote_file(settings, &mut before);
    let ring = ring::build(settings, before)?;
    // Read as whom a reload will read them.
    let (certificates, warnings) = ring::certificates(settings).map_err(Refused::config)?;
    warn(warnings);
    preflight::choose_driver(settings.io_driver)?;
    let lookups = LookupService::start(
        config,
        Arc::clone(ring.snapshot()),
        ProcessLimits::own().cores(settings),
        serves_dovecot,
        random::seed(),
    )
    .map_err(Refused::environment)?;
    let mut driver = Driver::new(
        ring,
        Arc::clone(lookups.user_table()),
        certificates.clone(),
        own.clone(),
    );
    if let Some(file) = vote_file {
        driver.keep_votes_in(file);
    }
    Ok((lookups, driver, certificates))
}

/// The first half of what SIGHUP does.
pub(super) fn read_again(args: &RunOptions, sockets: Sockets) -> ReadAgain {
    let file = args.file.clone();
    Arc::new(move || settings::load_with(&file, &SystemNetwork, &sockets))
}

/// The second half of a reload: takes over what can change, and says what needs a restart. `adjust` makes of a file's
/// settings what they are in this process, as was done at the start.
fn apply(
    file: PathBuf,
    level: Level,
    http: Arc<ArcSwap<http_io::HttpCredentials>>,
    user_table: Arc<UserTable>,
    adjust: impl Fn(&mut Config),
) -> impl Fn(Read, &Config, Occasion) -> Result<Reloaded, Vec<String>> {
    move |read, current, occasion| {
        let mut warnings = Vec::new();
        let mut new = match read {
            Ok(loaded) => {
                warn(&loaded.warnings);
                warnings.extend(loaded.warnings.iter().map(ToString::to_string));
                loaded.settings
            }
            Err(problems) => {
                let mut lines = settings::describe_problems(&problems);
                lines.push("reload: the configuration is invalid, nothing was changed".to_owned());
                return Err(logged(lines));
            }
        };
        adjust(&mut new);
        let changes =
            settings::diff_in_ring(current, &new, &user_table.snapshot().tags_by_backend());
        let new = new.in_place_of(current);
        let exposed = new.exposed_secrets();
        if !exposed.is_empty() {
            let refusal = |error| format!("{error}; nothing was changed");
            return Err(logged(exposed.iter().map(refusal).collect()));
        }
        let (certificates, of_ring) = usable(ring::certificates(&new), "the certificates")?;
        warn(&of_ring);
        warnings.extend(of_ring.iter().map(ToString::to_string));
        let served = usable(http::config(&new), "the files of http_*")?;
        let mut proxy_files = ProxyFiles::read(&new)
            .map_err(|error| logged(vec![format!("{error}; nothing was changed")]))?;
        let alias_loss = alias_loss(&user_table, &new, &mut proxy_files, occasion)?;
        for change in &changes {
            match change.reload {
                table::Reload::Live => tracing::info!("reload: {change}"),
                table::Reload::Restart | table::Reload::RingDecides => {
                    tracing::warn!("reload: {change}")
                }
            }
        }
        check_auth_paths(&new)
            .map_err(|error| logged(vec![format!("reload: {error}; nothing was changed")]))?;
        level.set(&new.log_level);
        http.store(Arc::new(served));
        let of_rights = faults::permission_warnings(Some(&file), &new, true);
        warn(&of_rights);
        warnings.extend(of_rights);
        let waiting = changes
            .iter()
            .filter(|change| change.reload == table::Reload::Restart);
        let mut pending = Vec::from_iter(waiting.map(|change| change.key));
        pending.dedup();
        let mut changes = Vec::from_iter(changes.iter().map(ToString::to_string));
        if let Some(loss) = alias_loss {
            tracing::warn!("reload: {loss}");
            changes.push(loss.to_string());
        }
        Ok(Reloaded {
            config: Arc::new(new),
            certificates,
            proxy_files,
            changes,
            pending,
            warnings,
        })
    }
}

/// Rejects an alias file that has lost all its aliases, and returns a smaller loss. A renewal goes on with the aliases
/// in force.
fn alias_loss(
    user_table: &UserTable,
    new: &Config,
    files: &mut ProxyFiles,
    occasion: Occasion,
) -> Result<Option<AliasLoss>, Vec<String>> {
    let in_force = user_table.homes.former_names();
    let loss = AliasLoss::between(&in_force.rules().aliases, &files.names.aliases);
    match loss.filter(|_| new.username_alias_file.is_some()) {
        Some(loss @ AliasLoss::All { .. }) if occasion == Occasion::Renewal => {
            tracing::error!("reload: {loss}; the old aliases stay in force");
            files.names.aliases = Arc::clone(&in_force.rules().aliases);
            Ok(None)
        }
        Some(loss @ AliasLoss::All { .. }) => {
            Err(logged(vec![format!("reload: {loss}; nothing was changed")]))
        }
        loss => Ok(loss),
    }
}

/// What a reload has read from `files`.
fn usable<T>(read: Result<T, impl ToString>, files: &str) -> Result<T, Vec<String>> {
    let verdict = format!("reload: {files} cannot be used, nothing was changed");
    read.map_err(|refused| logged(vec![refused.to_string(), verdict]))
}

/// Logs why a reload is refused.
fn logged(lines: Vec<String>) -> Vec<String> {
    lines.iter().for_each(|line| tracing::error!("{line}"));
    lines
}
