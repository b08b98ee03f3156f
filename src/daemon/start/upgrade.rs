//! `homing run` in the place of a proxy that runs (docs/protocol/upgrade.md).

use std::mem::take;
use std::os::fd::AsFd;
use std::path::Path;

use super::direct::{control_source, direct, drop_privileges, override_cores, prepare, read_again};
use super::edited_backends::Start;
use super::log::Level;
use super::{RunOptions, faults, state};
use crate::certificates::CertificateLoader;
use crate::control::{Handed, Origin, Succession};
use crate::keeper::{KeeperEvent, Scope};
use crate::preflight::Refused;
use crate::sockets::default_admin::DefaultAdmin;
use crate::upgrade::DEFAULT_ADMIN;
use crate::upgrade::give::{Program, is_fallback};
use crate::upgrade::listeners::ListenerPlan;
use crate::upgrade::steps::missing_steps;
use crate::upgrade::take::OldProcess;
use homing_cluster::user_map::MapFile;
use homing_core::state::Head;
use homing_proxy::config::ProxyFiles;
use homing_settings::mail::serves_mail;
use homing_settings::{Config, Listener, Sockets};
use homing_wire::words::counted;

/// Takes over, and directs until told to stop.
pub(super) fn run_as_successor(
    args: &RunOptions,
    mut settings: Config,
    mut old: OldProcess,
    level: Level,
) -> Result<(), Refused> {
    let ready = get_ready(args, &mut settings, &mut old);
    let Prepared {
        mut plan,
        map_file,
        proxy_files,
        certificates,
    } = ready.inspect_err(|refused| old.refuse(&refused.sentence))?;
    let (mut all, saved) = old.take_all(&settings).map_err(Refused::environment)?;
    let made = take(&mut all.listeners.kept).into_iter();
    let made = made.map(|(index, fd)| KeeperEvent::Made { index, fd });
    let default_admin = DefaultAdmin::of(&settings, &args.file);
    let others = &mut all.listeners.handed;
    // Without it control makes one. Not here: logins stand still, and the old process may yet go on.
    let admin_fd = others.pop_if(|(at, _)| *at == DEFAULT_ADMIN as usize);
    let mut admin_fd = admin_fd.map(|(_, fd)| fd);
    plan.change.needless_admin = admin_fd.take_if(|_| default_admin.is_none());
    let handed = take(&mut all.listeners.handed)
        .into_iter()
        .filter_map(|(at, fd)| {
            let Listener { kind, place, .. } = plan.handed.get(at)?.clone();
            Some(Handed { kind, fd, place })
        });
    let kept_state = state::kept(&settings, Some(saved), Start::Takeover);
    let cores = args.cores;
    let origin = Origin {
        source: control_source(None)?,
        keeper: None,
        certificates,
        kept: plan.kept,
        made: made.collect(),
        change: Some(plan.change),
        default_admin,
        default_admin_fd: admin_fd,
        left: Vec::new(),
        before: Some(all),
        map_file,
        proxy_files,
        config_file: args.file.clone(),
        succession: Some(succession(kept_state.head(&settings), &args.file)?),
        master: None,
        handed: handed.collect(),
    };
    let adjust = move |new: &mut Config| override_cores(new, cores);
    let read = read_again(args, Sockets::FromSettings);
    direct(settings, origin, kept_state, (read, level), adjust)
}

/// What is made while the other process serves on.
struct Prepared {
    plan: ListenerPlan,
    map_file: Option<MapFile>,
    proxy_files: Option<ProxyFiles>,
    certificates: Option<CertificateLoader>,
}

/// Everything that may fail, while the other process serves on.
fn get_ready(
    args: &RunOptions,
    settings: &mut Config,
    old: &mut OldProcess,
) -> Result<Prepared, Refused> {
    let running = std::env::current_exe().unwrap_or_default();
    let version = homing_os::release::name();
    tracing::info!(
        "upgrade: the new program is {}, version {version}",
        running.display()
    );
    let who = faults::account(settings).map_err(Refused::config)?;
    state::choose_path(settings, who.as_ref())?;
    // The keeper finds out what is wrong with new listeners.
    prepare(args, settings, &[], false)?;
    if settings.state_path.is_some() {
        state::prepare(settings, &args.file, who.as_ref());
    }
    let settings = &*settings;
    drop_privileges(settings)?;
    let map_file = faults::map_file(settings)?;
    let proxy_files = serves_mail(settings).then(|| ProxyFiles::read(settings));
    let proxy_files = proxy_files.transpose().map_err(Refused::config)?;
    if !old.has_strict_defaults() {
        refuse_missing_steps(settings, &running, &args.file)?;
    }
    let (offer, keeper) = old.offer().map_err(Refused::environment)?;
    // A process that stands in for a dead one saves the sessions, whatever the files hold.
    let certificates = match keeper.as_ref().filter(|_| !is_fallback()) {
        Some(keeper) => faults::load_certificates(settings, keeper.as_fd(), Scope::Next)?,
        None => CertificateLoader::new(settings),
    };
    Ok(Prepared {
        plan: ListenerPlan::make(settings, &offer, keeper)?,
        map_file,
        proxy_files,
        certificates,
    })
}

/// Fails if `program` would not serve all whom the last release serves by this `file`.
fn refuse_missing_steps(settings: &Config, program: &Path, file: &Path) -> Result<(), Refused> {
    let steps = missing_steps(settings).map_err(Refused::environment)?;
    let Some(first) = steps.first().map(ToString::to_string) else {
        return Ok(());
    };
    Err(Refused::config(format!(
        "the site lacks {} for this version, which `{} check --upgrade {}` lists. The first: {}",
        counted(steps.len(), "step"),
        program.display(),
        file.display(),
        first.lines().next().unwrap_or_default()
    )))
}

/// How another process will take over from this one.
pub(super) fn succession(head: Head, file: &Path) -> Result<Succession, Refused> {
    let program = Program::this()
        .map_err(|error| Refused::environment(format!("cannot read /proc/self/exe: {error}")))?;
    Ok(Succession {
        program,
        head,
        config_file: file.to_owned(),
    })
}
