//! `homing run` and `homing dovecot-service`: from the settings to a running proxy. Nothing
//! listens before everything is known to be right.

use std::os::fd::{AsFd, OwnedFd};
use std::process::ExitCode;

use super::adopted::{self, Adopted};
use super::direct::{
    control_source, direct, drop_privileges, override_cores, prepare, prepare_process, read_again,
    warn,
};
use super::faults::{self, Subject};
use super::log::{self, Level};
use super::upgrade::{run_as_successor, succession};
use super::waiting::{self, Waited};
use super::{RunOptions, http, refuse, state};
use crate::certificates::CertificateLoader;
use crate::control::{Handed, Origin};
use crate::dovecot_master::{DovecotService, Inherited};
use crate::keeper::{Keeper, Readable, Scope};
use crate::preflight::{self, Exit, Refused};
use crate::sockets::default_admin::DefaultAdmin;
use crate::upgrade::give::OPTION;
use crate::upgrade::restart;
use crate::upgrade::take::OldProcess;
use crate::{dovecot_log, systemd};
use homing_dovecot::sessions;
use homing_os::privileges;
use homing_os::process_channel::ChannelError;
use homing_proxy::session_limit::ProcessLimits;
use homing_settings::network::SystemNetwork;
use homing_settings::{self as settings, Config, HandedSocket, Loaded, Problem, Sockets};
use homing_wire::upgrade::Fault;

/// Why `homing run` ends early.
enum Failure {
    /// The configuration file has errors.
    Invalid(Vec<Problem>),
    Refused(Refused),
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Failure {
        Failure::Refused(refused)
    }
}

/// Runs as a process of its own.
pub fn run(args: &RunOptions) -> ExitCode {
    privileges::forbid_dumps();
    // Before anything is opened: these descriptors have fixed numbers.
    let adopted = systemd::adopted();
    let old = match args.is_upgrade.then(OldProcess::at_stdin).transpose() {
        Ok(old) => old,
        // The old process logs the reason.
        Err(ChannelError::Fault(Fault::TooOld)) => return ExitCode::from(Exit::Environment.code()),
        Err(error) => {
            eprintln!("homing: {OPTION} is for a running proxy to start another one: {error}");
            return ExitCode::from(super::USAGE);
        }
    };
    let ended = match old {
        Some(old) => upgrade(args, old),
        None => start_when_ready(args, adopted),
    };
    let is_read = log::flush();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Invalid(problems)) => refuse(&problems),
        Err(Failure::Refused(refused)) => {
            if is_read {
                eprintln!("homing: {}", refused.sentence);
            }
            ExitCode::from(refused.exit.code())
        }
    }
}

/// Does not wait for the network: the old process serves on, and the operator waits for the result.
fn upgrade(args: &RunOptions, mut old: OldProcess) -> Result<(), Failure> {
    let loaded = load(args, &Sockets::FromSettings).map_err(|problems| {
        if let Some(first) = problems.first() {
            old.refuse(&first.to_string());
        }
        Failure::Invalid(problems)
    })?;
    let level = start_log(&loaded.settings)?;
    warn(&loaded.warnings);
    Ok(run_as_successor(args, loaded.settings, old, level)?)
}

fn start_when_ready(args: &RunOptions, adopted: Vec<(String, OwnedFd)>) -> Result<(), Failure> {
    let first = waiting::attempt(&args.file, &adopted).map_err(Failure::Invalid)?;
    let level = start_log(&first.loaded.settings)?;
    let mut loaded = match waiting::wait_for_network(&args.file, first, &adopted)? {
        Waited::Ready(loaded) => *loaded,
        Waited::Invalid(problems) => return Err(Failure::Invalid(problems)),
    };
    override_cores(&mut loaded.settings, args.cores);
    level.set(&loaded.settings.log_level);
    warn(&loaded.warnings);
    Ok(start(args, loaded.settings, adopted, level)?)
}

fn start_log(settings: &Config) -> Result<Level, Refused> {
    let level = log::start(&settings.log_level, settings.log_format).map_err(no_log)?;
    log_start();
    Ok(level)
}

/// Runs in place of Dovecot's own director.
pub fn dovecot_service(args: &RunOptions) -> ExitCode {
    let fail = |refused: Refused| {
        log::flush();
        dovecot_log::fatal(&refused.sentence);
        ExitCode::from(refused.exit.code())
    };
    let service = match DovecotService::from_env() {
        Ok(Some(service)) => service,
        Ok(None) => {
            eprintln!(
                "homing: dovecot-service is for Dovecot's master to start, by service director \
                 {{ executable = homing dovecot-service }}; by hand use homing run"
            );
            return ExitCode::from(super::USAGE);
        }
        Err(error) => return fail(Refused::environment(error)),
    };
    let handed = service.listeners.iter().map(|listener| HandedSocket {
        kind: listener.kind,
        address: listener.place.tcp(),
    });
    let sockets = Sockets::HandedOver(handed.collect());
    let mut loaded = match load(args, &sockets) {
        Ok(loaded) => loaded,
        Err(problems) => {
            let lines = settings::describe_problems(&problems);
            lines.iter().for_each(|line| dovecot_log::fatal(line));
            return ExitCode::from(Exit::Config.code());
        }
    };
    // Auth's sockets are in the directory of the Dovecot that started us.
    loaded.settings.move_to(&service.base_dir);
    let level = log::to_dovecot(&loaded.settings.log_level);
    let ended = level.map_err(no_log).and_then(|level| {
        log_start();
        warn(&loaded.warnings);
        start_service(args, loaded.settings, sockets, service, level)
    });
    match ended {
        Ok(()) => {
            log::flush();
            ExitCode::SUCCESS
        }
        Err(refused) => fail(refused),
    }
}

/// The first line of the log.
fn log_start() {
    tracing::info!("homing {} starts", homing_os::release::name());
}

fn no_log(error: std::io::Error) -> Refused {
    Refused::environment(format!("cannot create the log thread: {error}"))
}

fn load(args: &RunOptions, sockets: &Sockets) -> Result<Loaded, Vec<Problem>> {
    let mut loaded = settings::load_with(&args.file, &SystemNetwork, sockets)?;
    override_cores(&mut loaded.settings, args.cores);
    Ok(loaded)
}

fn start(
    args: &RunOptions,
    mut settings: Config,
    adopted: Vec<(String, OwnedFd)>,
    level: Level,
) -> Result<(), Refused> {
    let Adopted {
        handed,
        made_by_keeper,
        stored,
        left,
    } = adopted::match_listeners(&settings, adopted)?;
    let unnamed = faults::default_user(&settings);
    if let Some(user) = &unnamed {
        tracing::info!(
            "user is not set: running as {user}, since mail clients are never served as root"
        );
        settings.user = Some(user.clone());
    }
    let who = faults::account(&settings).map_err(Refused::config)?;
    state::choose_path(&mut settings, who.as_ref())?;
    prepare(args, &settings, &made_by_keeper, true)?;
    state::prepare(&mut settings, &args.file, who.as_ref());
    sessions::open_doors(&settings, None);
    let readable = Readable {
        settings: std::path::absolute(&args.file).ok(),
        certificate: settings.server_certificates(),
    };
    let keeper = Keeper::spawn(
        "/proc/self/exe".as_ref(),
        &made_by_keeper,
        &readable,
        &stored,
    );
    let keeper = keeper.map_err(Refused::environment)?;
    drop(stored);
    let made = keeper.first_round().map_err(Refused::environment)?;
    made.iter().try_for_each(adopted::refuse_problem)?;
    let default_admin = DefaultAdmin::of(&settings, &args.file);
    let default_admin_fd = default_admin.as_ref().and_then(|it| it.make(who.as_ref()));
    drop_privileges(&settings)?;
    let certificates = faults::load_certificates(&settings, keeper.as_fd(), Scope::Current)?;
    let cores = args.cores;
    let kept = state::recall(&settings);
    let origin = Origin {
        proxy_files: None,
        source: control_source(None)?,
        keeper: Some(keeper),
        certificates,
        kept: made_by_keeper,
        made,
        change: None,
        default_admin,
        default_admin_fd,
        left: restart::find(left),
        before: None,
        map_file: faults::map_file(&settings)?,
        config_file: args.file.clone(),
        succession: Some(succession(kept.head(&settings), &args.file)?),
        master: None,
        handed,
    };
    let adjust = move |new: &mut Config| {
        override_cores(new, cores);
        new.user = new.user.take().or(unnamed.clone());
    };
    let read = read_again(args, Sockets::FromSettings);
    direct(settings, origin, kept, (read, level), adjust)
}

fn start_service(
    args: &RunOptions,
    mut settings: Config,
    sockets: Sockets,
    service: DovecotService,
    level: Level,
) -> Result<(), Refused> {
    let reserve = ProcessLimits::own().descriptor_reserve(&settings);
    let (client_limit, few) = preflight::fitting(service.client_limit, reserve);
    settings.client_limit = client_limit;
    http::check_handed(&settings, &service.listeners)?;
    let who = match service.restrict.account() {
        None => faults::account(&settings).map_err(Refused::config)?,
        who => who,
    };
    state::choose_path(&mut settings, who.as_ref())?;
    faults::report(&Subject {
        file: Some(&args.file),
        settings: &settings,
        to_make: None,
        who: who.as_ref(),
        begins: true,
        reads_certificates: true,
    })?;
    prepare_process(&settings, few.into_iter().chain(preflight::address_space()))?;
    state::prepare(&mut settings, &args.file, who.as_ref());
    let user = settings
        .user
        .as_deref()
        .map(|user| (user, settings.group.as_deref()));
    sessions::open_doors(&settings, service.restrict.uid);
    service.restrict.apply(user).map_err(Refused::config)?;
    let listeners = service.listeners.into_iter();
    let handed = listeners.map(
        |Inherited {
             kind, fd, place, ..
         }| Handed { kind, fd, place },
    );
    let adjust = {
        let (cores, base_dir) = (args.cores, settings.base_dir.clone());
        let client_limit = settings.client_limit;
        move |new: &mut Config| {
            override_cores(new, cores);
            new.move_to(&base_dir);
            new.client_limit = client_limit;
        }
    };
    let kept = state::recall(&settings);
    let origin = Origin {
        proxy_files: None,
        source: control_source(Some(service.death_watch))?,
        keeper: None,
        certificates: CertificateLoader::new(&settings),
        kept: Vec::new(),
        made: Vec::new(),
        change: None,
        default_admin: None,
        default_admin_fd: None,
        left: Vec::new(),
        before: None,
        map_file: faults::map_file(&settings)?,
        config_file: args.file.clone(),
        succession: None,
        master: Some(service.status),
        handed: handed.collect(),
    };
    let read = read_again(args, sockets);
    direct(settings, origin, kept, (read, level), adjust)
}
