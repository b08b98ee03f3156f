//! What is wrong with settings beyond their text: files that cannot be read, places where nobody can listen.
//! `homing check` and every start look for it here, with the rights of the user who will run.

use std::error::Error;
use std::fs::File;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::{io, iter};

use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, faccessat, geteuid};

use super::ring;
use crate::certificates::CertificateLoader;
use crate::keeper::{ScanError, Scope};
use crate::preflight::{self, Exit, Refused};
use crate::sockets::bind_obstacle;
use crate::upgrade::give::is_fallback;
use homing_admin::http_io::HttpCredentials;
use homing_certificates::certificate_check::{self, Depth};
use homing_certificates::certificate_files::CertificateFileError;
use homing_certificates::certificate_set::CertificateSet;
use homing_certificates::watch::CertificateInUse;
use homing_cluster::health::target::Target;
use homing_cluster::state;
use homing_cluster::user_map::MapFile;
use homing_core::Wall;
use homing_mail::routed::RoutedProtocol;
use homing_os::clock;
use homing_os::files::unnamed_file;
use homing_os::memory::{self, MemoryCaps};
use homing_os::privileges::{self, Account, PrivilegeError};
use homing_os::store::{DefaultFolder, Store};
use homing_proxy as proxy;
use homing_proxy::session_limit::ProcessLimits;
use homing_settings::mail::{asks_dovecot, serves_mail, serves_only_mail};
use homing_settings::{Config, FlushUri, Listener, ListenerKind};

/// The account that the packages create.
const OWN_USER: &str = "homing";
/// The remedy for a system without that account.
pub const CREATE_ACCOUNT: &str =
    "create Homing's account by `useradd --system --user-group --shell /usr/sbin/nologin homing`";
/// How long the keeper may take to answer a question about certificates. No client waits for that.
const KEEPER_ANSWER_MS: u16 = 20_000;
/// Bytes that a mail proxy reserves after its large files are loaded. Most are the stacks of some fifteen threads.
const THREAD_MEMORY: u64 = 38 << 20;
/// Bytes that each serving core adds to that: a stack, and its receive buffers.
const CORE_MEMORY: u64 = 4 << 20;
/// Bytes that HTTP listeners add: the stacks of their threads, most of which start only with a scrape.
const HTTP_MEMORY: u64 = 6 << 20;

/// One fault, in a sentence that names the setting.
#[derive(Debug)]
pub struct Fault {
    /// The cause and the remedy.
    pub sentence: String,
    /// With which status a start ends for it; `None`: the proxy starts, and something will not work.
    pub ends: Option<Exit>,
}

/// What there is to look at.
pub struct Subject<'s> {
    /// The configuration file, which reloads must be able to read. `None`: it is a copy that they will not read.
    pub file: Option<&'s Path>,
    /// What the configuration file says.
    pub settings: &'s Config,
    /// Listeners that must be made; `None`: Dovecot's master hands them over.
    pub to_make: Option<&'s [Listener]>,
    /// Who will run; `None`: the user of this process.
    pub who: Option<&'s Account>,
    /// No other process is taken over.
    pub begins: bool,
    /// Whether all certificates are read with the rights of this process. Else they are judged as the keeper sends them.
    pub reads_certificates: bool,
}

/// Whom a process that was started as root becomes; `None`: nobody else.
///
/// # Errors
/// There is no such user.
pub fn account(settings: &Config) -> Result<Option<Account>, PrivilegeError> {
    let Some(user) = settings.user.as_deref().filter(|_| privileges::is_root()) else {
        return Ok(None);
    };
    let who = privileges::account(user, settings.group.as_deref())?;
    Ok(Some(who).filter(|who| !who.uid.is_root()))
}

/// Whom a process becomes that was started as root, serves mail clients and needs nothing of Dovecot's, where the
/// settings name nobody. `None`: nobody else.
pub fn default_user(settings: &Config) -> Option<String> {
    let is_needed = privileges::is_root() && settings.user.is_none();
    if !is_needed || !serves_only_mail(settings) || asks_dovecot(settings) {
        return None;
    }
    own_user().map(str::to_owned)
}

/// Homing's own account, if this system has it. A shared one such as `nobody` would let other programs give commands.
pub fn own_user() -> Option<&'static str> {
    let who = privileges::account(OWN_USER, None).ok()?;
    (!who.uid.is_root()).then_some(OWN_USER)
}

/// Whether this process runs as `nobody` for lack of Homing's account, as one does that the last release has started.
pub(crate) fn lacks_own_account(settings: &Config) -> bool {
    let is_nobody = privileges::account("nobody", None).is_ok_and(|who| who.uid == geteuid());
    is_nobody && settings.user.is_none() && serves_only_mail(settings) && own_user().is_none()
}

/// What is wrong with the certificates for mail clients. One of many that a pattern has found ends no start.
fn certificates(settings: &Config, warnings: &mut Vec<String>) -> Vec<Fault> {
    if !serves_mail(settings) {
        return Vec::new();
    }
    let set = certificate_check::check(&settings.server_certificates(), Depth::Keys);
    warnings.extend(set.warnings(clock::real()).iter().map(ToString::to_string));
    warnings.extend(set.hidden(clock::real()).map(|hidden| hidden.to_string()));
    certificate_faults(settings, &set)
}

/// The certificates for mail clients that expire within 14 days, of those that this process can read.
pub fn expiring_certificates(settings: &Config) -> Vec<CertificateInUse> {
    let set = certificate_check::check(&settings.server_certificates(), Depth::Certificates);
    let now = clock::real();
    set.expiring(now, Wall(now.0 + 14 * 24 * 3600))
}

/// Loads the certificates through the keeper, since this process may not read them. A keeper that has the files
/// of an earlier configuration refuses nothing.
///
/// # Errors
/// The first fault that ends a start, or a keeper that is too old for the question.
pub(super) fn load_certificates(
    settings: &Config,
    keeper: BorrowedFd<'_>,
    scope: Scope,
) -> Result<Option<CertificateLoader>, Refused> {
    let check = |set: &CertificateSet| {
        let fatal = certificate_faults(settings, set)
            .into_iter()
            .find(|fault| fault.ends.is_some());
        fatal.map_or(Ok(()), |fault| Err(Refused::config(fault.sentence)))
    };
    let Some(mut loader) = CertificateLoader::new(settings) else {
        if serves_mail(settings) {
            check(&CertificateSet::default())?;
        }
        return Ok(None);
    };
    // The change of user has reset this, and keys are about to come.
    privileges::forbid_dumps();
    let loaded = if homing_os::io::has_hung_up(keeper) {
        tracing::warn!(
            "the keeper process has ended, so certificates that only root may read need a restart"
        );
        loader.load_directly().map(|()| true).map_err(ScanError::Io)
    } else {
        loader.load_from(keeper, scope, KEEPER_ANSWER_MS)
    };
    let is_current = loaded.map_err(|error| match error {
        ScanError::Refused if scope == Scope::Next => Refused::environment(
            "the keeper process, which no upgrade replaces, is too old or too busy to read the certificates for this \
             program: restart the proxy once",
        ),
        error => Refused::environment(format!(
            "ssl_server_cert_file: the keeper process cannot read the files: {error}"
        )),
    })?;
    if let Some(left_out) = loader.certificates.left_out() {
        return Err(Refused::environment(format!(
            "ssl_server_cert_file: {left_out}"
        )));
    }
    if is_current {
        loader.certificates.settle(clock::real());
        check(&loader.certificates.set().read())?;
    }
    loader.certificates.conclude();
    homing_os::wiping_allocator::release_free_memory();
    check_room_for_threads(settings)?;
    Ok(Some(loader))
}

/// Large files are loaded before most threads start, and may have taken their room below `LimitDATA=`.
///
/// A process that stands in for a dead one is never refused by this estimate, since all sessions would end.
pub(super) fn check_room_for_threads(settings: &Config) -> Result<(), Refused> {
    let Some(room) = MemoryCaps::own()
        .data_room()
        .filter(|_| serves_mail(settings) && !is_fallback())
    else {
        return Ok(());
    };
    let mut needed = THREAD_MEMORY + CORE_MEMORY * ProcessLimits::own().cores(settings) as u64;
    let is_http = |listener: &Listener| listener.kind == ListenerKind::Http;
    if settings.listeners.iter().any(is_http) {
        needed += HTTP_MEMORY;
    }
    if needed <= room.free() {
        return Ok(());
    }
    let shortage = room.shortage(needed);
    Err(Refused::environment(format!(
        "with its files loaded, the start {shortage}"
    )))
}

fn certificate_faults(settings: &Config, set: &CertificateSet) -> Vec<Fault> {
    let fault = |error: &CertificateFileError| {
        let sentence = format!("{}: {error}", error.setting());
        match error.found && !set.is_empty() {
            true => Fault::nonfatal(sentence),
            false => Fault::ending(Refused::config(sentence)),
        }
    };
    let unfit = homing_certificates::check_suites(settings, set).err();
    let unfit = unfit.map(|error| Fault::ending(Refused::config(error.to_string())));
    set.errors().map(fault).chain(unfit).collect()
}

/// All faults, those that end a start first, and the warnings for `homing check`: bad certificates and CRLs, and
/// aliases without effect. A running process logs those itself.
pub fn find(subject: &Subject<'_>) -> (Vec<Fault>, Vec<String>) {
    find_with_limit(subject, usize::MAX)
}

/// An export may have millions of aliases without effect, whose warnings take more memory than the file.
fn find_with_limit(subject: &Subject<'_>, max_alias_warnings: usize) -> (Vec<Fault>, Vec<String>) {
    let mut warnings = Vec::new();
    let mut faults = Vec::new();
    if subject.to_make.is_some() && subject.settings.listeners.is_empty() {
        let what = "the configuration has no [[listener]]: nobody could reach the proxy";
        faults.push(Fault::ending(Refused::config(what)));
    }
    faults.extend(subject.to_make.unwrap_or_default().iter().filter_map(place));
    let mut listeners = subject.settings.listeners.iter();
    if privileges::is_root()
        && subject.who.is_none()
        && listeners.any(|listener| listener.kind.is_proxied())
    {
        let what = if serves_only_mail(subject.settings) && !asks_dovecot(subject.settings) {
            &format!(
                "mail clients are never served as root: leave user unset, and {CREATE_ACCOUNT}"
            )
        } else {
            "mail clients are never served as root: set user to Dovecot's default_internal_user, who may \
             use auth's sockets. Without Dovecot remove each [[listener]] of type login, userdb and notify"
        };
        faults.push(Fault::ending(Refused::config(what)));
    }
    // The keeper stays whom this process is.
    if subject.reads_certificates
        && (privileges::is_root() || other_user(subject.settings).is_none())
    {
        faults.extend(certificates(subject.settings, &mut warnings));
    }
    let exposed = subject.settings.exposed_secrets().into_iter();
    faults.extend(exposed.map(|error| Fault::ending(Refused::config(error))));
    let ring = ring::build(subject.settings, ring::SavedRing::default()).err();
    let descriptors = preflight::reachable(subject.settings.client_limit).err();
    let cores = preflight::cores(subject.settings).err();
    faults.extend(
        [ring, descriptors, cores]
            .into_iter()
            .flatten()
            .map(Fault::ending),
    );
    let mut as_user = || files(subject, max_alias_warnings, &mut warnings);
    let found = match subject.who {
        None => Ok(as_user()),
        Some(who) => who.borrowed(as_user),
    };
    match found {
        Ok(found) => faults.extend(found),
        Err(error) => faults.push(Fault::ending(Refused::config(error))),
    }
    faults.sort_by_key(|fault| fault.ends.is_none());
    (faults, warnings)
}

/// For a start: the file of `user_map`. The process is by now whom it will be at a reload.
pub(super) fn map_file(settings: &Config) -> Result<Option<MapFile>, Refused> {
    let read = MapFile::of(settings);
    let file =
        read.map_err(|error| Refused::config(by_whom(error.to_string(), &error, settings, true)))?;
    if file.is_some() {
        check_room_for_threads(settings)?;
    }
    Ok(file)
}

/// For `homing check`: a sentence about `user_map`, if there is one. It is read as `who` will read it.
///
/// # Errors
/// The file is refused, or the socketmap does not answer.
pub fn user_map(settings: &Config, who: Option<&Account>) -> Result<Option<String>, Fault> {
    let check = || homing_cluster::user_map::check(settings);
    let checked = who.map_or_else(|| Ok(check()), |who| who.borrowed(check));
    let checked = checked.map_err(|error| Fault::ending(Refused::config(error)))?;
    checked.map_err(|error| {
        let sentence = by_whom(error.to_string(), &error, settings, who.is_some());
        match error.is_temporary() {
            true => Fault::nonfatal(sentence),
            false => Fault::ending(Refused::config(sentence)),
        }
    })
}

/// Anyone who looks into a denied permission is often root, who can read everything.
fn by_whom(
    mut sentence: String,
    error: &(dyn Error + 'static),
    settings: &Config,
    is_other_user: bool,
) -> String {
    let mut causes = iter::successors(Some(error), |&error| error.source());
    let cause = causes.find_map(|cause| cause.downcast_ref::<io::Error>());
    if let Some(user) = settings.user.as_ref().filter(|_| is_other_user)
        && cause.is_some_and(|cause| cause.kind() == io::ErrorKind::PermissionDenied)
    {
        sentence.push_str(&format!(": {user}, who will run, needs that right"));
    }
    sentence
}

/// For a start: what will not work is logged.
///
/// # Errors
/// The first fault that ends it.
pub fn report(subject: &Subject<'_>) -> Result<(), Refused> {
    // Each kind of start reads its large files here first.
    memory::unmap_large_blocks();
    for Fault { sentence, ends } in find_with_limit(subject, 0).0 {
        match ends {
            Some(exit) => return Err(Refused { exit, sentence }),
            None => tracing::warn!("{sentence}"),
        }
    }
    Ok(())
}

impl Fault {
    fn ending(Refused { exit, sentence }: Refused) -> Fault {
        let ends = Some(exit);
        Fault { sentence, ends }
    }

    fn nonfatal(sentence: String) -> Fault {
        Fault {
            sentence,
            ends: None,
        }
    }
}

fn place(listener: &Listener) -> Option<Fault> {
    let error = bind_obstacle(listener)?;
    error.class.refusal(&error.sentence).map(Fault::ending)
}

/// What the user who runs must be able to use.
fn files(
    subject: &Subject<'_>,
    max_alias_warnings: usize,
    warnings: &mut Vec<String>,
) -> Vec<Fault> {
    let settings = subject.settings;
    let by_whom = |error: Box<dyn Error>| {
        by_whom(error.to_string(), &*error, settings, subject.who.is_some())
    };
    let errors: [Option<Box<dyn Error>>; 5] = [
        ring::certificates(settings).err().map(Box::from),
        HttpCredentials::load(settings).err().map(Box::from),
        proxy::config::names(settings)
            .map(|names| {
                warnings.extend(
                    proxy::config::alias_warnings(settings, &names).take(max_alias_warnings),
                )
            })
            .err()
            .map(Box::from),
        proxy::config::check_ticket_secrets(settings)
            .err()
            .map(Box::from),
        proxy::config::check_auth(settings)
            .map(|crls| warnings.extend(crls))
            .err()
            .map(Box::from),
    ];
    warnings.extend(homing_migration::migration_login_warning(settings));
    let refusals = errors
        .into_iter()
        .flatten()
        .map(by_whom)
        .map(Refused::config);
    let store = settings.state_store().filter(|_| subject.begins);
    let records = store.and_then(|store| {
        let of_homes = || state::check_home_records(&store).err();
        state::read_records(&store).err().or_else(of_homes)
    });
    let records = records
        .filter(state::UnreadRecords::is_damaged)
        .map(Refused::config);
    let mut faults: Vec<Fault> = refusals.chain(records).map(Fault::ending).collect();
    if subject.who.is_none() && other_user(settings).is_some() {
        // Of somebody else nothing more is known.
        return faults;
    }
    faults.extend(
        permission_warnings(subject.file, settings, subject.who.is_some())
            .into_iter()
            .map(Fault::nonfatal),
    );
    faults
}

/// What will not work for the user who runs, though the proxy does. `names_user`: say who lacks a right.
pub(super) fn permission_warnings(
    file: Option<&Path>,
    settings: &Config,
    names_user: bool,
) -> Vec<String> {
    let mut said = Vec::new();
    let mut say = |sentence, error: &(dyn Error + 'static)| {
        said.push(by_whom(sentence, error, settings, names_user));
    };
    if let Some(file) = file
        && let Err(error) = File::open(file)
    {
        let file = file.display();
        let sentence = format!("{file}: {error}: every reload and upgrade will fail");
        say(sentence, &error);
    }
    for check in &settings.health_checks {
        if let Err(error) = Target::load(check) {
            say(format!("health_check {}: {error}", check.name), &error);
        }
    }
    if let Some(what) = settings.state_store().and_then(|store| store.warning()) {
        say(format!("state_path: {what}"), &what);
    }
    let is_lmtp = |listener: &Listener| listener.kind.routed() == Some(RoutedProtocol::Lmtp);
    if settings.listeners.iter().any(is_lmtp)
        && let Err(error) = unnamed_file(&settings.lmtp_spool_dir)
    {
        let folder = settings.lmtp_spool_dir.display();
        let sentence = format!(
            "lmtp_spool_dir {folder}: {error}: large messages get 452. Name a directory in which Homing may write"
        );
        say(sentence, &error);
    }
    said.extend(program_faults(settings, names_user));
    for (key, socket) in preflight::auth_sockets(settings) {
        // One that is not there yet may come with Dovecot.
        if let Err(nix::errno::Errno::EACCES) = may(socket, AccessFlags::W_OK) {
            let socket = socket.display();
            said.push(format!(
                "{key}: the user who runs may not connect to {socket}: set user to Dovecot's \
                 default_internal_user"
            ));
        }
    }
    said
}

/// What a proxy without `state_path` loses.
pub(super) const WITHOUT_STATE: &str = "A restart of all proxies forgets disabled, drained and added backends, \
    weights, bans and the places of users. Suspensions, migrations and standbys do not work";

/// The default `state_path` cannot be written.
#[derive(Debug, thiserror::Error)]
#[error(
    "state_path: the default {} cannot be written, so no state is kept: {cause}. {WITHOUT_STATE}. Make that \
     directory writable for Homing's user and restart, or set state_path",
    path.display()
)]
pub struct NoState {
    path: PathBuf,
    cause: io::Error,
    /// A tag has a standby, so the proxy must not start.
    pub is_needed: bool,
}

/// Removes a default `state_path` that a process which becomes `who` could not write.
pub fn drop_unusable_state(settings: &mut Config, who: Option<&Account>) -> Option<NoState> {
    let folder = DefaultFolder::of_process().filter(|_| settings.has_default_state_path)?;
    let cause = folder.obstacle(settings.state_path.as_deref()?, who)?;
    Some(NoState {
        path: settings.state_path.take()?,
        cause,
        is_needed: settings.tags.iter().any(|tag| tag.standby.is_some()),
    })
}

/// For `homing check`: a warning if `who` cannot write the state folder, and no systemd unit will hand it over.
///
/// [`find`] exempts the unit's folder, which is root's until the unit's first start. This is only a warning, since
/// the check may run where the unit does not, as in the build of an image.
pub fn state_folder_warning(settings: &Config, who: &Account) -> Option<String> {
    let has_unit = |prefix: &&str| {
        Path::new(prefix)
            .join("systemd/system/homing.service")
            .exists()
    };
    let is_service = Path::new("/run/systemd/system").exists()
        && ["/etc", "/lib", "/usr/lib", "/usr/local/lib"]
            .iter()
            .any(has_unit);
    if is_service || Store::of_service().is_some() {
        return None;
    }
    let folder = settings.state_path.as_deref()?.parent()?;
    let user = settings.user.as_deref()?;
    let access = who
        .borrowed(|| may(folder, AccessFlags::W_OK | AccessFlags::X_OK))
        .ok()?;
    let folder = folder.display();
    (access == Err(nix::errno::Errno::EACCES)).then(|| {
        format!("state_path: {user} cannot write {folder}, so `homing run` saves no state: chown {user} {folder}")
    })
}

/// Whether `who` cannot enter the folder of `file`. Configuration tools have a new file checked in such a folder.
pub fn is_in_private_folder(file: &Path, who: &Account) -> bool {
    let Ok(real) = file.canonicalize() else {
        return false;
    };
    let access = who.borrowed(|| may(&real, AccessFlags::F_OK));
    matches!(access, Ok(Err(nix::errno::Errno::EACCES)))
}

/// The user of the settings, where this process is another one.
pub fn other_user(settings: &Config) -> Option<&str> {
    let user = settings.user.as_deref()?;
    let own = nix::unistd::geteuid();
    let is_own = privileges::account(user, Some("0")).is_ok_and(|who| who.uid == own);
    (!is_own).then_some(user)
}

/// The operator's programs that Homing runs, each with its setting.
pub fn programs(settings: &Config) -> impl Iterator<Item = (&'static str, &Path)> {
    let fence = settings.health_fence_command.as_deref();
    let fence = fence.map(|program| ("health_fence_command", program));
    let promote = settings
        .tags
        .iter()
        .filter_map(|tag| tag.promote_command.as_deref());
    let promote = promote.map(|program| ("promote_command", program));
    flush_program(settings)
        .into_iter()
        .chain(fence)
        .chain(promote)
}

/// A sentence for each of the [`programs`] that this process cannot run. `names_user`: say who lacks a right.
pub(crate) fn program_faults(settings: &Config, names_user: bool) -> Vec<String> {
    let faults = programs(settings).filter_map(|(key, program)| {
        let error = may_run(program).err()?;
        let sentence = format!("{key}: {} cannot be run: {error}", program.display());
        Some(by_whom(
            sentence,
            &io::Error::from(error),
            settings,
            names_user,
        ))
    });
    faults.collect()
}

/// The program that is run when a user has been moved, with its setting, if its path is known before.
fn flush_program(settings: &Config) -> Option<(&'static str, &Path)> {
    if let Some(program) = &settings.director_flush_command {
        return Some(("director_flush_command", program));
    }
    match &settings.director_flush_socket {
        Some(FlushUri::Exec(program)) if !program.contains('%') => {
            Some(("director_flush_socket", Path::new(program)))
        }
        _ => None,
    }
}

/// The permission to execute a directory only allows a search in it.
fn may_run(program: &Path) -> Result<(), nix::errno::Errno> {
    match program.is_dir() {
        true => Err(nix::errno::Errno::EISDIR),
        false => may(program, AccessFlags::X_OK),
    }
}

fn may(path: &Path, mode: AccessFlags) -> Result<(), nix::errno::Errno> {
    faccessat(AT_FDCWD, path, mode, AtFlags::AT_EACCESS)
}
