//! What `homing check` says, and what becomes of a start with the same settings.

use std::os::unix::net::UnixDatagram;
use std::process::Command;

use nix::sys::signal::Signal;

use homing_kit::standalone::homing::{PROGRAM, open_to_all, run, without_root};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::peer::{HELLO, host};
use homing_kit::standalone::{EchoAuth, Homing, Peer, SOON, Site, wait_until};

pub(super) fn check(site: &Site, more: &[&str]) -> (i32, String, String) {
    let mut command = Command::new(PROGRAM);
    command.arg("check").arg("--config").arg(site.config());
    command.args(more);
    run(command)
}

/// Both find this fault, and neither needs the other's help.
#[track_caller]
pub(super) fn both_refuse(site: &Site, fault: &str) {
    let (status, out, err) = check(site, &["--can-start"]);
    assert_eq!((status, err.contains(fault)), (78, true), "{out}{err}");
    let (status, _, err) = run(site.command());
    assert!(status != 0 && err.contains(fault), "{status}: {err}");
    assert!(!err.contains("ready:"), "{err}");
}

#[test]
fn notes_name_what_the_health_checks_would_miss() {
    let imap = "[[health_check]]\nprotocol = 'imap'\n";
    let login = format!("{imap}user = 'health'\npassword_file = FILE\n");
    let pop3 = "[[health_check]]\nprotocol = 'pop3'\n";
    let cases: [(&str, &[&str]); 4] = [
        ("", &["no health check logs in"]),
        (&login, &["pop3 has no health check"]),
        (&format!("{login}{pop3}"), &[]),
        (
            &format!("{login}tag = 'new'\n{pop3}"),
            &[
                "no health check logs in at 10.2.0.1",
                "imap has no health check at 10.2.0.1",
            ],
        ),
    ];
    for (tables, expected) in cases {
        let site = without_root(Site::new().alone())
            .set("director_mail_servers", "'10.2.0.1 10.2.0.2@new'")
            .listen("imap", ([127, 0, 0, 1], 1143).into(), "")
            .listen("pop3", ([127, 0, 0, 1], 1110).into(), "");
        let password = site.path("password");
        std::fs::write(&password, "secret\n").unwrap();
        let site = site.append(&tables.replace("FILE", &format!("{password:?}")));
        site.write();
        open_to_all(&site);
        let (status, out, err) = check(&site, &[]);
        let notes = out
            .lines()
            .filter_map(|line| line.strip_prefix("note: ")?.split(',').next());
        let notes = Vec::from_iter(notes.filter(|note| note.contains("health check")));
        assert_eq!((status, &notes[..]), (0, expected), "{out}{err}");
    }
}

#[test]
fn a_listener_that_dovecots_service_does_not_open_fails_the_check_but_can_start() {
    let site = Site::new()
        .alone()
        .listen("health", ([127, 0, 0, 1], 9092).into(), "");
    site.write();
    let fault = "This health listener is not opened";
    let (status, _, err) = check(&site, &["--dovecot-service"]);
    assert!(status == 78 && err.contains(fault), "{err}");
    let (status, out, err) = check(&site, &["--dovecot-service", "--can-start"]);
    assert!(status == 0 && out.contains(fault), "{out}{err}");
}

#[test]
fn a_spool_that_cannot_be_written_fails_the_check_but_can_start() {
    use std::os::unix::fs::PermissionsExt;

    let site = without_root(Site::new().alone()).listen_unix("lmtp", "lmtp");
    let spool = site.path("spool");
    let site = site.set("lmtp_spool_dir", &format!("{spool:?}"));
    site.write();
    open_to_all(&site);
    std::fs::create_dir(&spool).unwrap();
    for (mode, expected) in [(0o555, 78), (0o777, 0)] {
        std::fs::set_permissions(&spool, PermissionsExt::from_mode(mode)).unwrap();
        let (status, out, err) = check(&site, &[]);
        let is_named = err.contains(&format!("lmtp_spool_dir {}", spool.display()));
        assert_eq!((status, is_named), (expected, expected != 0), "{out}{err}");
        assert_eq!(check(&site, &["--can-start"]).0, 0);
    }
}

#[test]
fn what_check_accepts_run_starts_with() {
    let site = Site::new();
    let whole = site.text();
    let (without, _) = whole.split_once("[[listener]]").unwrap();
    std::fs::write(site.config(), without).unwrap();
    both_refuse(&site, "no [[listener]]");
    assert_eq!(check(&site, &["--dovecot-service"]).0, 0);

    let long = "a".repeat(9000);
    for (backends, fault) in [
        ("10.2.0.1 10.2.0.1@a", "10.2.0.1 is listed with the tags"),
        (&format!("10.2.0.1@{long}"), "too long for the ring"),
    ] {
        let site = Site::new().set("director_mail_servers", &format!("{backends:?}"));
        site.write();
        both_refuse(&site, fault);
    }

    let site = Site::new();
    site.write();
    std::fs::write(site.path("login-socket"), "notes").unwrap();
    both_refuse(&site, "login-socket exists and is not a socket");
    assert!(site.path("login-socket").is_file(), "it is somebody's");

    let elsewhere =
        "[[listener]]\ntype = \"login\"\naddress = \"192.0.2.1:4555\"\nallow = \"192.0.2.0/24\"\n";
    let site = Site::new().append(elsewhere);
    site.write();
    let fault = "no interface of this machine has that address";
    let (status, _, err) = check(&site, &["--can-start"]);
    assert_eq!((status, err.contains(fault)), (78, true), "{err}");
    // A start waits for the address, until it is stopped.
    let command = site.command();
    let waiting = Line::begin(site, command);
    let told = waiting.hear("STATUS=waits for the network: ");
    assert!(told.contains(fault), "{told}");
    assert!(!waiting.stop().contains("ready:"));
}

#[test]
fn an_ipv4_address_in_the_clothes_of_ipv6_is_itself() {
    let mapped = "[[listener]]\ntype = \"login\"\naddress = \"[::ffff:127.0.0.1]:4556\"\nallow = \"127.0.0.1\"\n";
    let homing = Site::new().append(mapped).start();
    assert_eq!(check(&homing.site, &[]).0, 0);
    assert!(homing.log().contains("listening on 127.0.0.1:4556"));
    homing.stop();
}

#[test]
fn of_two_tags_the_last_one_counts_where_nobody_is_left_without_backend() {
    let site = Site::new().set(
        "director_mail_servers",
        "\"10.2.0.1@a 10.2.0.1@b 10.2.0.2@a\"",
    );
    site.write();
    let fault = "10.2.0.1 is listed with the tags 'a' and 'b': 'b', the last one, applies";
    let (status, _, err) = check(&site, &[]);
    assert!(status == 78 && err.contains(fault), "{status}: {err}");
    let (status, out, _) = check(&site, &["--can-start"]);
    assert!(status == 0 && out.contains(fault), "{status}: {out}");
    let homing = site.start();
    assert!(homing.log().contains(fault), "{}", homing.log());
    EchoAuth::spawn(&homing.site.path("auth-login"), false);
    let mut client = Peer::login(&homing.login());
    for id in 1..20 {
        for (tag, backend) in [("a", "10.2.0.2"), ("b", "10.2.0.1")] {
            let reply = client.ask(id, &format!("user=u{id}|proxy|director_tag={tag}"));
            assert_eq!(host(&reply), Some(backend), "{reply}");
        }
    }
    homing.stop();
}

#[test]
fn what_will_not_work_is_an_error_of_the_settings() {
    let site = Site::new()
        .set("director_flush_command", "\"/nowhere/flush\"")
        .set("health_fence_command", "\"/usr/bin\"")
        .set("state_path", "\"/proc/version/state\"");
    let secret = site.path("password");
    let health = format!(
        "[[health_check]]\nprotocol = \"imap\"\nuser = \"a\"\npassword_file = {secret:?}\n"
    );
    let site = site.append(&health);
    site.write();
    let (status, _, err) = check(&site, &[]);
    assert_eq!(status, 78);
    for key in [
        "director_flush_command: ",
        "health_fence_command: /usr/bin cannot be run",
        "state_path: ",
        "health_check imap-143: ",
    ] {
        assert!(err.contains(key), "{key}{err}");
    }
    assert_eq!(check(&site, &["--can-start"]).0, 0);
}

#[test]
fn the_directory_of_the_state_is_made_for_whoever_runs() {
    let site = Site::new();
    let state = site.path("var/state");
    let site = site.set("state_path", &format!("{state:?}"));
    let homing = site.set("state_interval", "\"1 s\"").start();
    wait_until("the state is written", || state.is_file());
    homing.stop();
}

#[test]
fn what_needs_a_restart_is_said_by_every_reload_and_done_by_none() {
    let mut homing = Site::new().set("auth_login_path", "\"auth-login\"").start();
    let auth = homing_kit::standalone::listen(&homing.site.path("auth-login"));
    let other = homing.site.path("other");
    homing.site.change("base_dir", &format!("{other:?}"));
    homing.site.change("log_format", "\"json\"");
    homing.site.write();
    for _ in 0..2 {
        let said = homing.reload();
        for key in ["base_dir", "log_format"] {
            let line = said.lines().find(|line| line.contains(&format!("{key}: ")));
            assert!(
                line.is_some_and(|it| it.contains("needs a restart")),
                "{said}"
            );
        }
        assert!(!said.contains("auth_login_path"), "{said}");
    }
    // Auth is asked where it was.
    Peer::connect(&homing.login()).send(HELLO);
    auth.accept();
    homing.stop();
}

/// `systemctl reload` reads it there.
#[test]
fn the_status_says_what_came_of_a_reload() {
    let site = Site::new();
    site.write();
    let socket = site.path("notify");
    let told = UnixDatagram::bind(&socket).unwrap();
    told.set_read_timeout(Some(SOON)).unwrap();
    let mut command = site.command();
    command.env("NOTIFY_SOCKET", &socket);
    let mut homing = Homing::start(site, command);
    let next = |homing: &Homing| {
        homing.signal(Signal::SIGHUP);
        let mut bytes = [0; 500];
        let mut texts = std::iter::from_fn(|| {
            let length = told.recv(&mut bytes).expect("a status");
            Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
        });
        texts
            .find(|text| text.starts_with("STATUS=reload"))
            .unwrap()
    };
    assert_eq!(next(&homing), "STATUS=reload 1: done");
    homing.site.change("lookup_timeout", "\"never\"");
    homing.site.write();
    assert!(next(&homing).starts_with("STATUS=reload 2: refused"));
    homing.stop();
}

#[test]
fn a_file_of_nothing_but_mistakes_is_refused_at_once() {
    let site = Site::new();
    let mistakes = (0..40_000).map(|n| format!("unknown_key_{n} = {n}\n"));
    std::fs::write(site.config(), mistakes.collect::<String>()).unwrap();
    let (status, _, err) = check(&site, &[]);
    assert_eq!(status, 78);
    assert!(
        err.contains("40001 errors in the configuration"),
        "{}",
        err.len()
    );
    assert!(
        err.lines().count() < 300,
        "nobody reads {} lines",
        err.lines().count()
    );
}

#[cfg(feature = "interop")]
mod interop {
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;

    use super::*;

    fn set_mode(path: &Path, mode: u32) {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    }

    fn needs_root() {
        assert!(nix::unistd::geteuid().is_root(), "this test needs root");
    }

    /// A site whose `user` is nobody, who may reach its files.
    fn of_nobody() -> Site {
        needs_root();
        let site = Site::new().set("user", "\"nobody\"");
        set_mode(&site.path(""), 0o755);
        site
    }

    #[test]
    fn root_by_name_is_root_by_default() {
        needs_root();
        let homing = Site::new().set("user", "\"root\"").start();
        let (status, out, _) = check(&homing.site, &[]);
        assert!(status == 0 && out.contains("running as root"), "{out}");
        homing.stop();
    }

    #[test]
    fn files_are_read_as_the_user_who_will_run() {
        let site = of_nobody();
        let tokens = site.path("tokens");
        std::fs::write(&tokens, "me admin 0123456789abcdef0123456789abcdef\n").unwrap();
        set_mode(&tokens, 0o600);
        let site = site.set("http_tokens", &format!("{tokens:?}"));
        site.write();
        both_refuse(&site, "nobody, who will run, needs that right");
        std::os::unix::fs::chown(&tokens, Some(65534), None).unwrap();
        let (status, out, err) = check(&site, &[]);
        assert_eq!(status, 0, "{out}{err}");
    }

    /// As Ansible's `validate` does it.
    #[test]
    fn a_file_in_a_private_folder_passes_with_a_note() {
        let site = of_nobody();
        site.write();
        let copy = site.path("private/.source.toml");
        std::fs::create_dir(site.path("private")).unwrap();
        set_mode(&site.path("private"), 0o700);
        for (first_line, expected) in [("", 0), ("bakends = 1\n", 78)] {
            std::fs::write(&copy, first_line.to_owned() + &site.text()).unwrap();
            let mut command = Command::new(PROGRAM);
            command.args(["check", "-c"]).arg(&copy);
            let (status, out, err) = run(command);
            assert_eq!(status, expected, "{out}{err}");
            assert_eq!(out.contains("rights were not checked"), expected == 0);
        }
    }

    /// 2e0e5bd's kind of start: what will not work is told, and the rest works.
    #[test]
    fn settings_that_only_root_may_read_are_told_of_at_the_start() {
        let site = of_nobody();
        site.write();
        set_mode(&site.config(), 0o600);
        let fault = "every reload and upgrade will fail";
        let (status, _, err) = check(&site, &[]);
        assert!(status == 78 && err.contains(fault), "{status}: {err}");
        let (status, out, _) = check(&site, &["--can-start"]);
        assert!(status == 0 && out.contains(fault), "{status}: {out}");
        let command = site.command();
        let homing = Homing::start(site, command);
        let log = homing.log();
        assert!(
            log.lines()
                .any(|it| it.contains("WARN") && it.contains(fault)),
            "{log}"
        );
        homing.stop();
    }

    /// As beside keepalived, where a process may listen on addresses that its machine has not got.
    #[test]
    fn a_proxy_knows_its_own_address_where_any_can_be_listened_on() {
        needs_root();
        let ring = "[[listener]]\ntype = \"ring\"\naddress = \"*:9090\"\n";
        let site = Site::new()
            .set("director_servers", "\"127.0.0.1 192.0.2.1\"")
            .append(ring);
        site.write();
        let mut command = Command::new("unshare");
        let script = "ip link set lo up && echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind && exec \"$0\" check -c \"$1\"";
        command.args(["--net", "sh", "-c", script, PROGRAM]);
        command.arg(site.config());
        let (status, out, err) = run(command);
        assert_eq!(status, 0, "{out}{err}");
    }
}
