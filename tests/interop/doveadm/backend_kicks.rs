//! Homing kicks old processes at real backends through their doveadm port. It has no doveadm listener here.
//!
//! A login directly at a backend stands for a process that has survived its connection to Homing. Each backend's own
//! `doveadm who` is the judge.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use homing_kit::standalone::{self, homing::run, line::Line};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::interop::rig::mixed_backends::{
    DOVEADM_PORT, MixedBackends, start_dovecot_with, write_shared_files,
};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{PATIENCE, Site, Version, wait_until};

const IMAP_PORT: u16 = 10143;
/// Health checks connect here, so a test decides when a backend fails.
const CHECK_PORT: u16 = 10001;
const PROXY: u8 = 1;
const BACKENDS: [u8; 2] = [11, 12];

const ANN: &str = "ann@example.org";
const BOB: &str = "bob@example.org";
/// Never logs in through Homing, like a user whose entry has expired.
const FORGOTTEN: &str = "cy@example.org";
const DASHED: &str = "-f";
/// As arguments of a kick, each would hit [`BOB`] too.
const UNSAFE_NAMES: [&str; 3] = ["*", "b?b@example.org", "127.0.0.0/8"];

/// Two backends with IMAP and doveadm, and a proxy for IMAP.
struct KickTier {
    mixed: MixedBackends,
    /// Where the checks of each backend succeed.
    check_ports: [Option<TcpListener>; 2],
}

fn imap_settings(version: Version) -> String {
    let cleartext = match version {
        Version::V23 => "disable_plaintext_auth = no",
        Version::V24 => "auth_allow_cleartext = yes",
    };
    format!(
        "protocols = imap\n{cleartext}\nauth_username_chars =\n\
         service imap-login {{\n inet_listener imap {{\n port = {IMAP_PORT}\n }}\n \
         inet_listener imaps {{\n port = 0\n }}\n}}\n"
    )
}

/// Gives the proxy the backends' doveadm port and password.
fn with_doveadm(homing: standalone::Site, site: &Site) -> standalone::Site {
    let password = format!("{:?}", site.path().join("password"));
    homing
        .set("doveadm_backend_port", &DOVEADM_PORT.to_string())
        .set("doveadm_backend_password_file", &password)
}

/// With TLS the login process would close the connection for a stopped process, and nothing would be reset.
fn with_doveadm_without_tls(homing: standalone::Site, site: &Site) -> standalone::Site {
    with_doveadm(homing, site).set("mail_backend_tls", "\"none\"")
}

fn listen_for_checks(backend: Ipv4Addr) -> Option<TcpListener> {
    Some(TcpListener::bind((backend, CHECK_PORT)).expect("a port"))
}

impl KickTier {
    fn start(
        version: Version,
        settings: impl FnOnce(standalone::Site, &Site) -> standalone::Site,
    ) -> KickTier {
        KickTier::start_proxy(version, |homing, site| {
            let address = site.address(PROXY);
            let listener =
                format!("[[listener]]\ntype = \"imap\"\naddress = \"{address}:{IMAP_PORT}\"\n");
            settings(homing.append(&listener), site)
        })
    }

    /// Starts Homing without a mail listener.
    fn start_proxy(
        version: Version,
        settings: impl FnOnce(standalone::Site, &Site) -> standalone::Site,
    ) -> KickTier {
        let site = Site::new();
        write_shared_files(&site);
        let names = [ANN, BOB, FORGOTTEN, DASHED]
            .into_iter()
            .chain(UNSAFE_NAMES);
        let row = |name| {
            format!(
                "{name}:{{plain}}{}:65534:65534::/nonexistent::\n",
                site.password
            )
        };
        fs::write(
            site.path().join("users"),
            names.map(row).collect::<String>(),
        )
        .expect("a file");
        let more = imap_settings(version);
        let backends = BACKENDS.map(|host| start_dovecot_with(&site, version, host, &more));
        let check_ports = BACKENDS.map(|host| listen_for_checks(site.address(host)));

        let own = standalone::Site::new().alone();
        fs::set_permissions(own.path(""), Permissions::from_mode(0o777)).expect("chmod");
        let [first, second] = BACKENDS.map(|host| site.address(host));
        let tables = format!(
            "[[health_check]]\nprotocol = \"tcp\"\nport = {CHECK_PORT}\ninterval = \"1 s\"\nfall = 1\nrise = 1\n\
             [[listener]]\ntype = \"admin\"\npath = {:?}\n\
             [[listener]]\ntype = \"http\"\npath = {:?}\n",
            own.path("admin"),
            own.path("http"),
        );
        let own = own
            .set("cores", "2")
            .set("log_level", "\"info\"")
            .set("user", "\"nobody\"")
            .set("director_mail_servers", &format!("\"{first} {second}\""))
            .set("director_user_kick_delay", "0")
            .set("imap_backend_port", &IMAP_PORT.to_string())
            .set("health_slow_start", "0")
            .set("health_relapse_wait", "0")
            .append(&tables);
        let homing = Line::start(settings(own, &site));
        let mixed = MixedBackends {
            homing,
            backends,
            site,
        };
        KickTier { mixed, check_ports }
    }

    /// A session at the proxy or at a backend, with its mailbox open.
    fn log_in(&self, host: u8, user: &str) -> PlainClient {
        let site = &self.mixed.site;
        let mut client = PlainClient::connect((site.address(host), IMAP_PORT));
        let login = format!("a LOGIN \"{user}\" {}\r\n", site.password);
        let answer = client.ask(&login, "a ");
        assert!(answer.contains("a OK"), "{user}: {answer}");
        assert!(client.ask("b SELECT INBOX\r\n", "b ").contains("b OK"));
        client
    }

    /// A session through the proxy, at the first backend.
    fn log_in_at_first(&self, user: &str) -> PlainClient {
        self.mixed.give(&["move", user, &self.mixed.backend(0)]);
        self.log_in(PROXY, user)
    }

    /// The users that have processes at the first backend.
    fn who(&self) -> BTreeSet<String> {
        let (said, status) = self.mixed.backends[0].doveadm(&["-f", "tab", "who"]);
        assert_eq!(status, Some(0), "{said}");
        let names = said
            .lines()
            .skip(1)
            .filter_map(|row| row.split('\t').next());
        names.map(str::to_owned).collect()
    }

    #[track_caller]
    fn assert_who(&self, users: &[&str]) {
        let expected: BTreeSet<String> = users.iter().map(|user| (*user).to_owned()).collect();
        assert_eq!(self.who(), expected);
    }

    /// Fails the first backend's check, and waits until its users have left.
    fn fail_first(&mut self) {
        self.check_ports[0] = None;
        self.mixed.wait_log(&["health orders flush"]);
    }

    fn recover_first(&mut self) {
        self.check_ports[0] = listen_for_checks(self.mixed.site.address(BACKENDS[0]));
    }

    /// The first backend starts no process while its master is stopped, so its doveadm port is silent.
    fn signal_first_master(&self, signal: Signal) {
        let master = self.mixed.backends[0].master().cast_signed();
        kill(Pid::from_raw(master), signal).expect("it runs");
    }
}

fn is_alive(client: &mut PlainClient) -> bool {
    client.ask("n NOOP\r\n", "n ").contains("n OK")
}

#[test]
fn health_kicks_old_processes_at_dovecot_23_before_its_return() {
    return_by_health(Version::V23, "none");
}

#[test]
fn health_kicks_old_processes_at_dovecot_24_before_its_return() {
    return_by_health(Version::V24, "starttls");
}

fn return_by_health(version: Version, backend_tls: &str) {
    let mut tier = KickTier::start(version, |homing, site| {
        with_doveadm(homing, site).set("mail_backend_tls", &format!("{backend_tls:?}"))
    });
    let mut first_session = tier.log_in_at_first(ANN);
    tier.fail_first();
    wait_until("the session ends", PATIENCE, || {
        !is_alive(&mut first_session)
    });
    let mut new_session = tier.log_in(PROXY, ANN);
    let _old = [ANN, ANN, FORGOTTEN, DASHED].map(|user| tier.log_in(BACKENDS[0], user));
    tier.assert_who(&[ANN, FORGOTTEN, DASHED]);

    tier.recover_first();
    tier.mixed.wait_log(&["health orders up"]);
    tier.assert_who(&[]);
    let log = tier.mixed.homing.log();
    let (before_return, _) = log.split_once("health orders up").expect("it is logged");
    assert!(
        before_return.contains("doveadm has kicked 3 users"),
        "{log}"
    );
    assert!(is_alive(&mut new_session));
    tier.mixed.wait_counted(&["homing_backend_kicks_total 3"]);
}

#[test]
fn an_operators_up_kicks_only_users_of_other_backends_at_dovecot_23() {
    return_by_command(Version::V23);
}

#[test]
fn an_operators_up_kicks_only_users_of_other_backends_at_dovecot_24() {
    return_by_command(Version::V24);
}

/// Only the first backend's tag has the port and the password. The map gives all users but one another tag.
fn return_by_command(version: Version) {
    let tier = KickTier::start(version, |mut homing, site| {
        let map = homing.path("users");
        fs::write(&map, format!("{BOB} old\n* new\n")).expect("a map");
        let [first, second] = BACKENDS.map(|host| site.address(host));
        let servers = format!("\"{first}@old {second}@new\"");
        homing.change("director_mail_servers", &servers);
        homing.set("user_map", &format!("{map:?}")).append(&format!(
            "[[tag]]\nname = \"old\"\ndoveadm_backend_port = {DOVEADM_PORT}\n\
             doveadm_backend_password_file = {:?}\n",
            site.path().join("password")
        ))
    });
    let mut resident = tier.log_in(PROXY, "Bob@Example.org");
    let strays = [ANN, DASHED].into_iter().chain(UNSAFE_NAMES);
    let _old: Vec<_> = strays.map(|user| tier.log_in(BACKENDS[0], user)).collect();
    for backend in [0, 1].map(|number| tier.mixed.backend(number)) {
        tier.mixed.give(&["down", &backend]);
        tier.mixed.give(&["up", &backend]);
    }

    tier.mixed.wait_log(&["doveadm has kicked 2 users"]);
    tier.assert_who(&[&UNSAFE_NAMES[..], &[BOB]].concat());
    assert!(is_alive(&mut resident));
    for name in UNSAFE_NAMES {
        tier.mixed.wait_log(&[&format!("<{name}> may still run")]);
    }
    tier.mixed
        .wait_counted(&["homing_backend_kick_failures_total 3"]);
    let without_doveadm = format!("backend {} returns unchecked", tier.mixed.backend(1));
    tier.mixed.wait_log(&[
        &without_doveadm,
        "can damage mailboxes",
        "set doveadm_backend_port",
    ]);
}

#[test]
fn a_user_whom_a_crashed_proxy_has_not_saved_leaves_her_backend_only_after_a_kick() {
    for has_doveadm in [true, false] {
        let mut tier = KickTier::start(Version::V24, |mut homing, site| {
            let only = format!("\"{}\"", site.address(BACKENDS[0]));
            homing.change("director_mail_servers", &only);
            let state = format!("{:?}", homing.path("state"));
            match has_doveadm {
                true => with_doveadm(homing.set("state_path", &state), site),
                false => homing.set("state_path", &state),
            }
        });
        let mut unknown = tier.log_in(BACKENDS[0], FORGOTTEN);
        let proxy = &mut tier.mixed.homing;
        wait_until("the proxy has saved that it serves", PATIENCE, || {
            let records = fs::read_to_string(proxy.site.path("state.records"));
            records.is_ok_and(|records| records.contains("RECORD\t6\t"))
        });
        proxy.crash_and_restart();
        tier.mixed.wait_log(&["was lost without a clean stop"]);

        let [first, second] = [0, 1].map(|number| tier.mixed.backend(number));
        tier.mixed.give(&["backend", "add", &second]);
        let site = &tier.mixed.homing.site;
        let (status, _, said) = run(site.admin_command(&["backend", "disable", &first]));
        assert_eq!(status, if has_doveadm { 0 } else { 75 }, "{said}");
        assert_eq!(said.contains("new users stay"), !has_doveadm, "{said}");
        let (_, verdict, _) = run(site.admin_command(&["status", "--json", "--check"]));
        assert_eq!(
            verdict.contains("hash_ring_held"),
            !has_doveadm,
            "{verdict}"
        );

        if !has_doveadm {
            tier.mixed.give(&["backend", "enable", &first]);
        }
        let _again = tier.log_in(PROXY, FORGOTTEN);
        let (elsewhere, _) = tier.mixed.backends[1].doveadm(&["who"]);
        assert_eq!(elsewhere.contains(FORGOTTEN), has_doveadm, "{elsewhere}");
        assert_eq!(is_alive(&mut unknown), !has_doveadm);
    }
}

#[test]
fn a_backend_returns_though_its_doveadm_is_silent_and_the_kicks_follow() {
    let mut tier = KickTier::start(Version::V23, with_doveadm);
    let mut first_session = tier.log_in_at_first(ANN);
    tier.fail_first();
    wait_until("the session ends", PATIENCE, || {
        !is_alive(&mut first_session)
    });
    let mut old = tier.log_in(BACKENDS[0], ANN);

    tier.signal_first_master(Signal::SIGSTOP);
    tier.recover_first();
    tier.mixed.wait_log(&["returns unchecked", "no response"]);
    tier.mixed.wait_log(&["health orders up"]);
    assert!(is_alive(&mut old));
    tier.signal_first_master(Signal::SIGCONT);
    tier.mixed.wait_log(&["doveadm has kicked 1 user "]);
    tier.assert_who(&[]);
}

#[test]
fn a_proxy_without_mail_listeners_kicks_once_a_reload_brings_the_password() {
    let tier = KickTier::start_proxy(Version::V23, |homing, site| {
        fs::remove_file(site.path().join("password")).expect("it is there");
        with_doveadm(homing, site)
    });
    let mixed = &tier.mixed;
    mixed.wait_log(&[
        "doveadm_backend_password_file",
        "users are not kicked at backends",
    ]);
    wait_until("the status says so", PATIENCE, || {
        let (_, status, _) = run(mixed.homing.site.admin_command(&["status"]));
        status.contains("there is no password")
    });
    let reload_with = |password: &str| {
        let reloads = || mixed.homing.log().matches("reload: done").count();
        let before = reloads();
        fs::write(mixed.site.path().join("password"), password).expect("a file");
        mixed.homing.site.write();
        mixed.homing.signal(Signal::SIGHUP);
        wait_until("the reload is done", PATIENCE, || reloads() > before);
    };
    reload_with("wrong");
    mixed.give(&["move", ANN, &mixed.backend(1)]);
    let _old = tier.log_in(BACKENDS[0], ANN);
    mixed.give(&["down", &mixed.backend(0)]);
    mixed.give(&["up", &mixed.backend(0)]);
    mixed.wait_log(&["returns unchecked", "it rejects the password"]);
    tier.assert_who(&[ANN]);

    reload_with(&format!("wrong\n{}", mixed.site.password));
    mixed.wait_log(&["doveadm has kicked 1 user "]);
    tier.assert_who(&[]);
}

#[test]
fn a_primary_is_checked_at_its_return_and_at_the_failback() {
    let tier = KickTier::start(Version::V24, |mut homing, site| {
        let [primary, standby] = BACKENDS.map(|host| site.address(host));
        let servers = format!("\"{primary}@pair {standby}@pair\"");
        homing.change("director_mail_servers", &servers);
        let [map, state] = ["users", "state"].map(|name| homing.path(name));
        fs::write(&map, "* pair\n").expect("a map");
        with_doveadm(homing, site)
            .set("user_map", &format!("{map:?}"))
            .set("state_path", &format!("{state:?}"))
            .append(&format!(
                "[[tag]]\nname = \"pair\"\nstandby = \"{standby}\"\n"
            ))
    });
    let primary = tier.mixed.backend(0);
    tier.mixed.give(&["down", &primary]);
    let _at_standby = tier.log_in(PROXY, ANN);
    let _old = tier.log_in(BACKENDS[0], ANN);
    tier.mixed.give(&["up", &primary]);
    tier.mixed
        .wait_log(&[&primary, "doveadm has kicked 1 user "]);
    tier.assert_who(&[]);

    // This user lives at the primary after the failback.
    let _early = tier.log_in(BACKENDS[0], BOB);
    tier.mixed.give(&["failback", "pair"]);
    tier.mixed
        .wait_log(&[&primary, "doveadm has kicked 0 users"]);
    tier.assert_who(&[BOB]);
}

#[test]
fn a_move_waits_for_the_kick_at_dovecot_23() {
    move_from_stopped_process(Version::V23);
}

#[test]
fn a_move_waits_for_the_kick_at_dovecot_24() {
    move_from_stopped_process(Version::V24);
}

/// The stopped process does not close its connection, so Homing resets it. The client has typed another name than the
/// backend lists.
fn move_from_stopped_process(version: Version) {
    let tier = KickTier::start(version, with_doveadm_without_tls);
    let _sessions = ["Ann@Example.org", ANN].map(|user| tier.log_in_at_first(user));
    tier.mixed.backends[0].signal_service("imap", libc::SIGSTOP);
    let _old = tier.log_in(BACKENDS[0], ANN);
    let mut resident = tier.log_in_at_first(BOB);

    let mut moving = tier.mixed.command(&["move", ANN, &tier.mixed.backend(1)]);
    let mut moving = moving.stdout(Stdio::null()).spawn().expect("it starts");
    tier.mixed.wait_counted(&["homing_backend_kicks_total 1"]);
    assert!(moving.try_wait().expect("a child").is_none());
    tier.mixed.backends[0].signal_service("imap", libc::SIGCONT);
    assert!(moving.wait().expect("a child").success());
    tier.assert_who(&[BOB]);
    tier.mixed.wait_log(&[ANN, "was kicked by doveadm"]);
    assert!(is_alive(&mut resident));
}

#[test]
fn moves_by_timeouts_stop_waiting_for_a_frozen_backend_and_spare_a_user_who_is_back() {
    let tier = KickTier::start(Version::V24, |homing, site| {
        with_doveadm_without_tls(homing, site).set("director_fencing", "false")
    });
    let _sessions = [ANN, BOB].map(|user| tier.log_in_at_first(user));
    tier.mixed.backends[0].signal_service("imap", libc::SIGSTOP);
    let [_old, mut of_returned_user] = [ANN, BOB].map(|user| tier.log_in(BACKENDS[0], user));
    tier.signal_first_master(Signal::SIGSTOP);

    // Ann's line has "no response" or "not responded", by which timeout comes first.
    for (user, why) in [(ANN, " respon"), (BOB, "the backend is stalled")] {
        tier.mixed.give(&["move", user, &tier.mixed.backend(1)]);
        drop(tier.log_in(PROXY, user));
        tier.mixed.wait_log(&[user, "may still run", why]);
    }
    tier.mixed.give(&["move", BOB, &tier.mixed.backend(0)]);
    tier.signal_first_master(Signal::SIGCONT);
    tier.mixed.wait_counted(&["homing_backend_kicks_total 1"]);
    tier.mixed.backends[0].signal_service("imap", libc::SIGCONT);
    tier.mixed.wait_log(&["doveadm has kicked 1 user "]);
    tier.assert_who(&[BOB]);
    assert!(is_alive(&mut of_returned_user));
}
