//! `homing check`: what is wrong with a configuration file, as the proxy would find it.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use super::audit::{Finding, audit};
use super::operator::{LoginArgs, check_logins, trust_remarks};
use super::print::counted;
use super::{ConfigArgs, SERVICE_CONFIG, capacity, check_coverage};
use homing_cluster::user_map::renamed_mailboxes;
use homing_core::renamed::FormerRecord;
use homing_daemon::preflight::Exit;
use homing_daemon::start::direct::AS_ROOT;
use homing_daemon::start::faults::{self, Fault, Subject};
use homing_daemon::start::{refuse, ring};
use homing_daemon::upgrade::steps::missing_steps;
use homing_os::privileges::{self, Account};
use homing_settings::mail::serves_mail;
use homing_settings::network::SystemNetwork;
use homing_settings::{self as settings, Config, Loaded, Problem, Sockets};

/// Far more than one host can serve.
const MAX_CLIENTS: u64 = 100_000_000;

/// `homing check`.
#[derive(Args)]
pub(super) struct CheckArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Configuration file, as with --config.
    #[arg(conflicts_with = "config")]
    file: Option<PathBuf>,
    /// Succeed if Homing would start, and report other problems as warnings.
    #[arg(long)]
    can_start: bool,
    /// For a service of Dovecot's master, which hands over the listeners.
    #[arg(long)]
    dovecot_service: bool,
    /// Also list what a security audit would object to, and fail if there is anything.
    #[arg(long, conflicts_with = "can_start")]
    security: bool,
    /// Also try every backend and relay without a password, list the steps that the site needs before this program can
    /// take over, and fail if there are any.
    #[arg(long)]
    upgrade: bool,
    /// Also compare this host's limits with this many clients at a time, and fail if one is too low.
    #[arg(long, value_name = "COUNT", conflicts_with = "can_start", value_parser = clap::value_parser!(u64).range(1..=MAX_CLIENTS))]
    clients: Option<u64>,
    #[command(flatten)]
    login: LoginArgs,
}

/// Says everything that is wrong.
pub(super) fn check(args: &CheckArgs) -> ExitCode {
    let file = args.file.as_ref().unwrap_or(&args.config.config);
    let sockets = match args.dovecot_service {
        true => Sockets::Unseen,
        false => Sockets::FromSettings,
    };
    let (loaded, mut problems) = match settings::load_for_check(file, &SystemNetwork, &sockets) {
        Ok((_, errors)) if !errors.is_empty() && !args.upgrade => return refuse(&errors),
        Ok(loaded) => loaded,
        Err(problems) => return refuse(&problems),
    };
    let Loaded {
        mut settings,
        warnings,
    } = loaded;
    let (faults, warnings): (Vec<_>, Vec<_>) = warnings
        .into_iter()
        .partition(|it| it.is_fault && !args.can_start);
    problems.extend(faults);
    for warning in &warnings {
        println!("warning: {warning}");
    }
    let warn = |what: &str| println!("warning: {}: {what}", file.display());
    if let Some(user) = faults::default_user(&settings) {
        println!(
            "note: {}: user is not set: it will run as {user}",
            file.display()
        );
        settings.user = Some(user);
    }
    let who = match faults::account(&settings) {
        Ok(who) => who,
        Err(error) => return refuse(&[Problem::of_file(file, String::new(), error.to_string())]),
    };
    // With mail clients that is a fault, which has its own remedy.
    if privileges::is_root() && who.is_none() && !args.dovecot_service && !serves_mail(&settings) {
        warn(AS_ROOT);
    }
    if let Some(user) = faults::other_user(&settings).filter(|_| who.is_none()) {
        warn(&format!(
            "user: whether {user} may use all files is seen only by root"
        ));
    }
    if let Some(no_state) = faults::drop_unusable_state(&mut settings, who.as_ref()) {
        // Another user may check the file of a proxy that root starts.
        if !privileges::is_root() {
            println!(
                "note: {}: if this user starts it: {no_state}",
                file.display()
            );
        } else if no_state.is_needed {
            return refuse(&[Problem::of_file(file, String::new(), no_state.to_string())]);
        } else {
            warn(&no_state.to_string());
        }
    }
    // Errors of certificates are among the faults below.
    if let Ok((_, warnings)) = ring::certificates(&settings) {
        warnings.iter().for_each(|warning| warn(warning));
    }
    let is_staged = who.as_ref().is_some_and(|who| is_staged(file, who));
    if is_staged {
        settings.pin_file = settings::files::pin_file_beside(Path::new(SERVICE_CONFIG));
        println!(
            "note: {}: its rights were not checked, since Homing's user cannot enter its folder. A proxy could not \
             reload it from there",
            file.display()
        );
    }
    let (mut found, warnings) = faults::find(&Subject {
        file: (!is_staged).then_some(file),
        settings: &settings,
        to_make: (!args.dovecot_service).then_some(&settings.listeners),
        who: who.as_ref(),
        begins: true,
        reads_certificates: true,
    });
    warnings.iter().for_each(|it| warn(it));
    if found.is_empty()
        && let Some(who) = &who
        && let Some(warning) = faults::state_folder_warning(&settings, who)
    {
        warn(&warning);
    }
    check_user_map(&settings, who.as_ref(), &mut found);
    let would_start = found.iter().all(|fault| fault.ends.is_none());
    // A start does not wait for a second reading of all records.
    if would_start && !args.can_start {
        warn_of_renamed(&settings, warn);
    }
    for fault in found {
        match fault.ends {
            None if args.can_start => warn(&fault.sentence),
            _ => problems.push(Problem::of_file(file, String::new(), fault.sentence)),
        }
    }
    if !problems.is_empty() {
        // A hoster always has some customer's bad certificate.
        if would_start {
            // The problems decide the exit status.
            let _ = check_logins(&args.login, &settings, file);
        }
        if args.upgrade {
            print_steps(&settings);
        }
        return refuse(&problems);
    }
    describe_backends(&settings);
    if !args.can_start {
        for gap in check_coverage::gaps(&settings) {
            println!("note: {gap}");
        }
    }
    // A start waits for no other process, and --login asks after its logins.
    if serves_mail(&settings) && !args.can_start && !args.login.is_wanted() {
        for remark in trust_remarks(&settings, file) {
            println!("{remark}");
        }
    }
    conclude(&settings, file, args)
}

/// Whether `file` is a copy that has yet to be moved into place, as for Ansible's `validate`.
fn is_staged(file: &Path, who: &Account) -> bool {
    let of_service = Path::new(SERVICE_CONFIG).canonicalize();
    file.canonicalize().ok() != of_service.ok() && faults::is_in_private_folder(file, who)
}

/// The last lines for a valid configuration.
fn conclude(settings: &Config, file: &Path, args: &CheckArgs) -> ExitCode {
    let mut backends = counted(settings.director_mail_servers.len(), "backend");
    if let sets @ 1.. = settings.backend_services.len() {
        backends = format!(
            "{backends}, {}",
            homing_core::words::counted(sets, "SRV set")
        );
    }
    let listeners = counted(settings.listener_tables, "listener");
    println!("{}: valid, {backends}, {listeners}", file.display());
    let is_secure = !args.security || passes_audit(settings, file);
    let is_prepared = !args.upgrade || needs_no_step(settings, file);
    let has_room = args
        .clients
        .is_none_or(|clients| has_room(clients, settings));
    let of_logins = check_logins(&args.login, settings, file);
    match is_secure && is_prepared && has_room {
        true => of_logins,
        false => ExitCode::from(Exit::Config.code()),
    }
}

fn passes_audit(settings: &Config, file: &Path) -> bool {
    let findings = audit(settings, file);
    for Finding { what, fix } in &findings {
        println!("security: {what}\n  fix: {fix}");
    }
    match findings.len() {
        0 => println!("{}: no security findings", file.display()),
        count => eprintln!("homing: {}", counted(count, "security finding")),
    }
    findings.is_empty()
}

/// Prints the steps that an upgrade needs, and returns their number. `None`: the backends could not be tried.
fn print_steps(settings: &Config) -> Option<usize> {
    let steps = missing_steps(settings).inspect_err(|error| eprintln!("homing: {error}"));
    let steps = steps.ok()?;
    for step in &steps {
        println!("step: {step}");
    }
    Some(steps.len())
}

fn needs_no_step(settings: &Config, file: &Path) -> bool {
    let missing = print_steps(settings);
    match missing {
        Some(0) => println!("{}: no step is missing", file.display()),
        Some(count) => eprintln!("homing: {} missing", counted(count, "step")),
        None => {}
    }
    missing == Some(0)
}

fn has_room(clients: u64, settings: &Config) -> bool {
    let too_low = capacity::compare(clients, settings);
    if too_low > 0 {
        let limits = homing_core::words::counted(too_low, "limit");
        eprintln!("homing: {limits} too low for {clients} clients");
    }
    too_low == 0
}

/// Not among the other faults, since a start reads the map itself, and only once.
fn check_user_map(settings: &Config, who: Option<&Account>, found: &mut Vec<Fault>) {
    // Another fault may be the cause of one here.
    if found.iter().all(|it| it.ends.is_none()) {
        match faults::user_map(settings, who) {
            Ok(note) => note.iter().for_each(|it| println!("note: {it}")),
            Err(fault) => found.push(fault),
        }
    }
}

/// Names each mailbox whose record these rules for names do not find. A suspension is meant to stay, and needs no fix.
fn warn_of_renamed(settings: &Config, warn: impl Fn(&str)) {
    let all = match renamed_mailboxes(settings) {
        Ok(all) => all,
        Err(error) => return warn(&format!("renamed mailboxes are not looked for: {error}")),
    };
    for renamed in all {
        warn(&format!(
            "{renamed}, and fails temporarily with these rules for names"
        ));
        match renamed.record {
            FormerRecord::Suspension => println!("  to lift it: {}", renamed.command()),
            FormerRecord::Home(_) => println!("  fix: {}", renamed.command()),
        }
    }
}

/// What backends must do for the mail proxy.
fn describe_backends(settings: &Config) {
    let must = "must expect a PROXY header from this proxy, or nobody can log in there";
    let differs =
        |(_, own): &(_, Config)| own.mail_backend_haproxy != settings.mail_backend_haproxy;
    let tags = Vec::from_iter(settings.own_tags().filter(differs).map(|(it, _)| &*it.name));
    let note = |who: &str| println!("note: mail_backend_haproxy: every backend{who} {must}");
    match (settings.mail_backend_haproxy, tags.join(" ").as_str()) {
        (false, "") => {}
        (true, "") => note(""),
        (true, tags) => note(&format!(" but those of the tags {tags}")),
        (false, _) => tags
            .iter()
            .for_each(|it| note(&format!(" of the tag {it}"))),
    }
    for listener in &settings.listeners {
        if listener.mail_backend_haproxy == Some(true) && !settings.mail_backend_haproxy {
            let place = settings::place_text(&listener.place);
            note(&format!(" of the listener at {place}"));
        }
    }
}
