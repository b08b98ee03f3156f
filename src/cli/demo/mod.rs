//! `homing demo`: the main job on an embedded default, with nothing installed and not as root.

mod backends;
mod delivery;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use clap::Args;
use homing_core::words::counted;
use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use loadgen::{
    Amount, Bar, Connections, MailProtocol, MailTarget, Plan, Report, Security, Session, StubAuth,
    StubConfig, Target, Users,
};
use socket2::SockRef;

use homing_daemon::control::{self, Control, Handed, Origin, Reload};
use homing_daemon::preflight::{self, Refused};
use homing_daemon::signals::{self, ControlSource};
use homing_daemon::sockets::{Bound, bind};
use homing_daemon::start::direct::start_tier;
use homing_daemon::start::{faults, ring};
use homing_director::executor::spawn_mail;
use homing_director::listener::{BoundListener, Service};
use homing_director::lookup_service::LookupService;
use homing_director::privileges::{self, PrivilegeError};
use homing_director::ring_io::Driver;
use homing_director::user_map::UserMapLoader;
use homing_net::clock;
use homing_proxy::registry::Registry;
use homing_proxy::{self as proxy, MailThreads};
use homing_settings::{
    Config, KickService, ListenAddress, Listener, ListenerKind, Loaded, LogFormat, MailServer,
};
use homing_wire::identity::BackendId;

/// Addresses of loopback: at each a small mail server answers.
const BACKENDS: RangeInclusive<u8> = 11..=30;
/// Of the logins by the director's socket, one in this many is also made as an IMAP session.
const IMAP_SHARE: u64 = 100;
const MAX_IMAP: u64 = 4000;
/// How long either part may take.
const DEMO_TIMEOUT: Duration = Duration::from_secs(300);
/// Where a director has it below its `base_dir`, too.
const ADMIN: &str = "director-admin";
/// A check of the demo did not hold.
const FAILED: u8 = 1;

#[derive(Args)]
pub struct DemoArgs {
    /// How many logins to make; and an IMAP session for each hundred.
    #[arg(long, default_value_t = 400_000, value_parser = clap::value_parser!(u64).range(1..))]
    logins: u64,
    /// How many users make them.
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..))]
    users: u32,
    /// Then go on serving, with an admin socket, until interrupted.
    #[arg(long)]
    serve: bool,
}

/// Where the demo's sockets are; removed at its end.
struct Scratch {
    dir: PathBuf,
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // Left-overs in a temporary directory do no harm.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Runs the demo.
pub fn demo(args: &DemoArgs) -> ExitCode {
    // Before there is any thread, since each has rights of its own.
    let place = begin();
    if let Err(error) = homing_daemon::start::log::start("error", LogFormat::Plain) {
        eprintln!("homing: there is no log: {error}");
    }
    match place.and_then(|place| run(args, &place)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(FAILED),
        Err(refused) => {
            eprintln!("homing: {}", refused.sentence);
            ExitCode::from(refused.exit.code())
        }
    }
}

/// Makes the place for the sockets. A process of root's is one of an unprivileged user from then on.
fn begin() -> Result<Scratch, Refused> {
    if !privileges::is_root() {
        return make_place();
    }
    let refused = |error: PrivilegeError| Refused::config(error.to_string());
    let user = faults::unprivileged_user().ok_or_else(|| {
        Refused::config(
            "mail clients are never served as root, and there is neither a user homing nor nobody: start the demo as \
             another user",
        )
    })?;
    let who = privileges::account(user, None).map_err(refused)?;
    let place = who.borrowed(make_place).map_err(refused)??;
    privileges::drop(user, None).map_err(refused)?;
    Ok(place)
}

fn run(args: &DemoArgs, place: &Scratch) -> Result<bool, Refused> {
    // Before there is any thread, which would take them.
    signals::block().map_err(environment("signals cannot be blocked"))?;
    let (settings, mail) = settings(&place.dir)?;
    preflight::check(&settings)?;
    let (lookups, driver, _) = start_tier(
        &homing_settings::SharedConfig::new(settings.clone()),
        true,
        ring::SavedRing::default(),
        &Arc::default(),
    )?;
    let login = listen(&lookups, &settings.listeners[0])?;
    println!(
        "Homing with {} and {} backends; a stub auth server responds for any \
         user; {} of {} through {}",
        counted(lookups.cores().count(), "serving core"),
        BACKENDS.len(),
        counted(args.logins, "login"),
        counted(args.users, "user"),
        settings.auth_login_path.with_file_name("login").display(),
    );
    let by_socket = drive(args, &settings, &lookups)?;
    let threads = start_proxy(&lookups, &mail)?;
    let by_imap = drive_imap(args, &lookups, &mail.imap);
    let by_lmtp = drive_lmtp(&mail);
    threads.leave();
    let held = by_socket & by_imap? & by_lmtp?;
    println!(
        "{}",
        if held {
            "Every check held."
        } else {
            "A CHECK FAILED, see above."
        }
    );
    if args.serve {
        serve((lookups, driver), &settings, mail)?;
    } else {
        lookups.stop();
    }
    login.remove();
    Ok(held)
}

fn environment<E: std::fmt::Display>(what: &str) -> impl FnOnce(E) -> Refused {
    move |error| Refused::environment(format!("{what}: {error}"))
}

fn make_place() -> Result<Scratch, Refused> {
    let base = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let bases = base.into_iter().chain([std::env::temp_dir()]);
    let mut last = None;
    for base in bases {
        let dir = base.join(format!("homing-demo-{}", std::process::id()));
        match std::fs::create_dir(&dir) {
            Ok(()) => return Ok(Scratch { dir }),
            Err(error) => last = Some(format!("{}: {error}", dir.display())),
        }
    }
    let why = last.unwrap_or_default();
    Err(Refused::environment(format!(
        "no directory for the demo's sockets can be made: {why}"
    )))
}

/// The listening sockets of the mail proxy.
struct MailSockets {
    imap: Bound,
    lmtp: Bound,
}

/// The demo's settings, and the sockets that they name for mail.
fn settings(dir: &Path) -> Result<(Config, MailSockets), Refused> {
    let address = |last: u8| IpAddr::from([127, 0, 0, last]);
    let addresses: Vec<IpAddr> = BACKENDS.map(address).collect();
    let ports = backends::serve(&addresses).map_err(environment("there are no mail servers"))?;
    let backend = |ip: IpAddr| MailServer {
        ip: BackendId::new(ip),
        name: None,
        tag: String::new(),
        vhosts: 100,
    };
    let listener = |kind, place| Listener::new(kind, place, 0o600);
    let mut settings = Config {
        auth_login_path: dir.join("auth-login"),
        auth_userdb_path: dir.join("auth-userdb"),
        // There is no Dovecot whose sessions could be ended.
        kick_service: KickService::None,
        ..Config::default()
    };
    settings.director_mail_servers = addresses.into_iter().map(backend).collect();
    settings.backend_port[Protocol::Imap as usize] = ports.imap;
    settings.lmtp_backend_port = ports.lmtp;
    settings.client_limit = 200;
    let on_loopback = |kind| -> Result<Bound, Refused> {
        let anywhere = ListenAddress::Tcp((Ipv4Addr::LOCALHOST, 0).into());
        let mut bound = make(&listener(kind, anywhere))?;
        bound.place = ListenAddress::Tcp(address_of(&bound)?);
        Ok(bound)
    };
    let imap = on_loopback(ListenerKind::Mail(Protocol::Imap))?;
    let lmtp = on_loopback(ListenerKind::Routed(RoutedProtocol::Lmtp))?;
    settings.listeners = vec![
        listener(ListenerKind::Login, ListenAddress::Unix(dir.join("login"))),
        listener(ListenerKind::Admin, ListenAddress::Unix(dir.join(ADMIN))),
        listener(imap.kind, imap.place.clone()),
        Listener {
            allow: vec![IpAddr::from(Ipv4Addr::LOCALHOST).into()],
            ..listener(lmtp.kind, lmtp.place.clone())
        },
    ];
    Ok((settings, MailSockets { imap, lmtp }))
}

fn address_of(bound: &Bound) -> Result<SocketAddr, Refused> {
    let address = SockRef::from(&bound.fd).local_addr();
    let address = address.map_err(environment("the port for mail clients is not known"))?;
    let no_port = || Refused::environment("the socket for mail clients has no port");
    address.as_socket().ok_or_else(no_port)
}

fn make(listener: &Listener) -> Result<Bound, Refused> {
    bind(listener).map_err(Refused::environment)
}

/// For login processes.
fn listen(lookups: &LookupService, listener: &Listener) -> Result<Bound, Refused> {
    let bound = make(listener)?;
    let fd = bound.fd.try_clone().map_err(environment("cannot listen"))?;
    let listening = lookups.listen(0, BoundListener::open(fd, ListenerKind::Login));
    listening.map_err(environment("cannot listen"))?;
    Ok(bound)
}

fn stub(settings: &Config) -> StubConfig {
    StubConfig {
        login: Some(settings.auth_login_path.clone()),
        ..StubConfig::default()
    }
}

/// How many hashes the users' names have: of many names some share one, and thus a place.
fn hashes(lookups: &LookupService, prefix: &str, users: u32) -> u64 {
    let snapshot = lookups.user_table().snapshot();
    let mut scratch = Vec::new();
    let mut hash = |user| {
        let name = format!("{prefix}{user}");
        snapshot.username_hash.hash(name.as_bytes(), &mut scratch).0
    };
    let mut hashes: Vec<u32> = (0..users).map(&mut hash).collect();
    hashes.sort_unstable();
    hashes.dedup();
    hashes.len() as u64
}

/// Drives the logins, prints what came of them, and says whether every check held.
fn drive(args: &DemoArgs, settings: &Config, lookups: &LookupService) -> Result<bool, Refused> {
    let login = settings.auth_login_path.with_file_name("login");
    let plan = Plan {
        stub_auth: Some(stub(settings)),
        users: Users::Known {
            count: args.users,
            preload: true,
        },
        amount: Amount::Lookups(args.logins),
        time_limit: DEMO_TIMEOUT,
        ..Plan::new(Target::Login(login))
    };
    let report = measure(&plan)?;
    let users = lookups.user_table().users();
    let hashes = hashes(lookups, &plan.prefix, args.users);
    let same = users == hashes;
    println!(
        "users in the director's table: {users}; the {} names have {hashes} hashes",
        report.users
    );
    Ok(report.passed() && same)
}

/// Starts the threads that serve IMAP and LMTP.
fn start_proxy(lookups: &LookupService, mail: &MailSockets) -> Result<MailThreads, Refused> {
    let config = proxy::config::ServiceBuilder::of(lookups.user_table().config())
        .map_err(Refused::environment)?;
    let cores = lookups.cores().count();
    let threads = MailThreads::start(
        config,
        lookups.user_table(),
        &Arc::default(),
        cores,
        spawn_mail,
    );
    let threads = threads.map_err(environment("mail clients cannot be served"))?;
    let fd = mail.imap.fd.try_clone();
    fd.and_then(|fd| threads.listen(0, fd, Protocol::Imap))
        .map_err(environment("mail clients cannot be accepted"))?;
    let (fd, allow) = (mail.lmtp.fd.try_clone(), IpAddr::from(Ipv4Addr::LOCALHOST));
    fd.and_then(|fd| threads.listen_routed(1, fd, RoutedProtocol::Lmtp, vec![allow.into()]))
        .map_err(environment("cannot accept deliveries"))?;
    Ok(threads)
}

/// Delivers a message, and says whether its recipient finds it.
fn drive_lmtp(mail: &MailSockets) -> Result<bool, Refused> {
    let (lmtp, imap) = (address_of(&mail.lmtp)?, address_of(&mail.imap)?);
    println!("\nA message for {} by LMTP, at {lmtp}", delivery::USER);
    let answer = delivery::deliver(lmtp).map_err(environment("the delivery failed"))?;
    println!("{answer}");
    let is_there = delivery::is_in_inbox(imap).map_err(environment("cannot read the message"))?;
    println!(
        "the message is read back by IMAP: {}",
        if is_there { "yes" } else { "NO" }
    );
    Ok(is_there)
}

/// The same users as mail clients: Homing itself logs them in at their backends.
fn drive_imap(args: &DemoArgs, lookups: &LookupService, imap: &Bound) -> Result<bool, Refused> {
    let sessions = (args.logins / IMAP_SHARE).clamp(1, MAX_IMAP);
    let address = address_of(imap)?;
    println!("\n{sessions} IMAP sessions through Homing itself, at {address}");
    let target = Target::Mail(MailTarget {
        protocol: MailProtocol::Imap,
        security: Security::Plain,
        host: address.ip().to_string(),
        port: address.port(),
    });
    let plan = Plan {
        users: Users::Known {
            count: args.users,
            preload: false,
        },
        amount: Amount::Lookups(sessions),
        in_flight: 1,
        lifetime: Connections::PerLogin,
        warm_up: Duration::ZERO,
        session: Session {
            backend_mark: Some(backends::MARK.to_owned()),
            ..Session::default()
        },
        time_limit: DEMO_TIMEOUT,
        ..Plan::new(target)
    };
    let places = || {
        let directory = lookups.user_table();
        directory.users_per_backend(clock::wall(), &directory.snapshot())
    };
    let before = places();
    let report = measure(&plan)?;
    let same = places() == before;
    println!(
        "both ways lead a user to one backend: {}",
        if same { "yes" } else { "NO" }
    );
    Ok(report.passed() && same)
}

fn measure(plan: &Plan) -> Result<Report, Refused> {
    let bar = Bar::new();
    let report = loadgen::run(plan, |progress| bar.show(progress));
    bar.clear();
    let report = report.map_err(environment("the logins could not be made"))?;
    println!("{report}");
    Ok(report)
}

/// As a director without a configuration file, until interrupted.
fn serve(
    (lookups, driver): (LookupService, Driver),
    settings: &Config,
    MailSockets { imap, lmtp }: MailSockets,
) -> Result<(), Refused> {
    let _auth = StubAuth::spawn(&stub(settings)).map_err(environment("no stub auth server"))?;
    let source = ControlSource::new(None).map_err(environment("signals cannot be watched"))?;
    let admin = make(&settings.listeners[1])?;
    let handed = |fd, kind, place| Handed { kind, fd, place };
    let admin_fd = admin.fd.try_clone().map_err(environment("cannot listen"))?;
    let clients = address_of(&imap)?;
    let login = settings.auth_login_path.with_file_name("login");
    println!(
        "Serving until interrupted: login socket {}, a stub auth server behind it.\n\
         A mail client: curl 'imap://ann:secret@{clients}/INBOX;MAILINDEX=1'\n\
         Its operator's commands: homing status -a {}",
        login.display(),
        login.with_file_name(ADMIN).display()
    );
    let loaded = Loaded {
        settings: settings.clone(),
        warnings: Vec::new(),
    };
    let http = homing_daemon::start::http::config(settings)?;
    let mail = proxy::config::ServiceBuilder::of(lookups.user_table().config())
        .map_err(Refused::environment)?;
    let origin = Origin {
        default_admin: None,
        default_admin_fd: None,
        source,
        keeper: None,
        kept: Vec::new(),
        made: Vec::new(),
        change: None,
        handed: vec![
            handed(admin_fd, admin.kind, admin.place.clone()),
            handed(imap.fd, imap.kind, imap.place),
            handed(lmtp.fd, lmtp.kind, lmtp.place),
        ],
        left: Vec::new(),
        before: None,
        map_file: None,
        succession: None,
        master: None,
    };
    let control = Control {
        user_map: UserMapLoader::new(
            Arc::clone(lookups.user_table()),
            Arc::new(Registry::default()),
        ),
        lookups,
        driver,
        own: Arc::default(),
        learnt: Vec::new(),
        saved: None,
        marks: Vec::new(),
        state: None,
        origin,
        http: Arc::new(ArcSwap::from_pointee(http)),
        health_port: None,
        certificates: None,
        mail,
        names: ring::names(settings),
        reload: Reload {
            read: Arc::new(move || Ok(loaded.clone())),
            apply: std::rc::Rc::new(|_, _| {
                Err(vec!["the demo has no configuration file".to_owned()])
            }),
            secrets: control::SecretTargets::default(),
        },
    };
    control::run(control).map_err(environment("the demo cannot go on"))?;
    admin.remove();
    Ok(())
}
