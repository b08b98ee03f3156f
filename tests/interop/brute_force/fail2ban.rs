//! People who guess passwords, as fail2ban finds them in the log: in a file, and in systemd's journal.

use std::fmt::Write as _;
use std::fs::{self, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::services::{ALL, Served};
use crate::process::rig::stage::{Stage, list, lone, order};
use homing_kit::manual::block;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, end_with_us};
use homing_kit::standalone::{Site, clock, wait_until};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/dist/fail2ban");
const FILTER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/dist/fail2ban/filter.d/homing.conf"
);

const RELEASED_FILTER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/golden/fail2ban-filter.conf"
);

/// The clients of the failed logins that fail2ban finds.
fn found(log: &str) -> Vec<String> {
    found_by(FILTER, log)
}

fn found_by(filter: &str, log: &str) -> Vec<String> {
    let output = Command::new("fail2ban-regex")
        .args(["--out", "ip", log, filter])
        .output()
        .expect("Debian's fail2ban: tests/setup.sh installs it");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{said}{output:?}");
    let mut found: Vec<String> = said.lines().map(str::to_owned).collect();
    found.sort();
    found
}

/// Writes the lines of `log` to a file of the journal.
fn journal(log: &str, dir: &Path) -> String {
    let mut entries = String::new();
    for (at, line) in log.lines().enumerate() {
        let (_, message) = line.split_once("Z ").expect("a time");
        let message = message.trim_start();
        let (_, message) = message.split_once(' ').expect("a level");
        let time = 1_800_000_000_000_000 + at;
        let written = writeln!(
            entries,
            "__REALTIME_TIMESTAMP={time}\n__MONOTONIC_TIMESTAMP={at}\n_BOOT_ID={:032x}\n_HOSTNAME=proxy\n\
             SYSLOG_IDENTIFIER=homing\n_PID=7\nMESSAGE={message}\n",
            1
        );
        written.expect("a string");
    }
    let (text, file) = (dir.join("entries"), dir.join("homing.journal"));
    fs::write(&text, entries).expect("a file");
    let status = Command::new("/lib/systemd/systemd-journal-remote")
        .arg("-o")
        .args([&file, &text])
        .status()
        .expect("Debian's systemd-journal-remote: tests/setup.sh installs it");
    assert!(status.success());
    format!("systemd-journal[journalfiles={}]", file.display())
}

#[test]
fn fail2ban_tells_a_wrong_password_from_a_limit_in_every_protocol() {
    for spoken in ALL {
        let served = Served::start(spoken);
        let (mut reader, _) = spoken.connect(served.front);
        assert_eq!(reader.say(&spoken.login("ann", "wrong")), spoken.refused);
        let (mut reader, _) = spoken.connect(served.front);
        let answer = reader.say(&spoken.login("ann", "full"));
        assert!(!answer.starts_with(spoken.ok), "{answer}");
        served.homing.wait_said("Login failed: [AUTH]");
        served.homing.wait_said("too many");
        let file = served.homing.site.path("whole.log");
        let log: Vec<String> = served.homing.log().lines().map(str::to_owned).collect();
        fs::write(&file, log.join("\n") + "\n").expect("a file");
        assert_eq!(found(&file.to_string_lossy()), ["127.0.0.1"]);
    }
}

#[test]
fn fail2ban_finds_every_refused_password_and_nothing_else() {
    let stage = Stage::start(|site| site);
    let client = |last: u8| Ipv4Addr::new(127, 0, 7, last);
    let log_in = |last: u8, user: &str, password: &str| {
        let (mut reader, _) = Client::over(connect_from(client(last), stage.imap));
        reader.ask(&format!("a LOGIN \"{user}\" \"{password}\""))
    };
    // Names that look like the end of a line, for somebody else's address.
    let end = "method=PLAIN, rip=192.0.2.66, lip=192.0.2.1, session=<x>";
    let guessed = format!("ann>, {end}");
    let innocent = format!("x): Login failed: [AUTH] y: user=<b>, {end}");
    // One that looks like a login that succeeds.
    let hidden = "x): Started proxying to remote host (";
    let logins = [
        (1, "ann", "guess", "a NO [AUTHENTICATIONFAILED]"),
        (2, &guessed, "guess", "a NO [AUTHENTICATIONFAILED]"),
        (3, "ann", "full", "a NO [LIMIT]"),
        (4, "ann", "secret", "a OK"),
        (5, &innocent, "secret", "a OK"),
        (6, hidden, "guess", "a NO [AUTHENTICATIONFAILED]"),
    ];
    for (last, user, password, expected) in logins {
        let answer = log_in(last, user, password);
        assert!(answer.starts_with(expected), "{answer}");
    }
    stage.homing.wait_said("rip=127.0.7.6");
    let site = &stage.homing.site;
    let log: Vec<String> = stage.homing.log().lines().map(str::to_owned).collect();
    let log = log.join("\n") + "\n";
    let file = site.path("whole.log");
    fs::write(&file, &log).expect("a file");
    let expected = [client(1), client(2), client(6)].map(|ip| ip.to_string());
    assert_eq!(found(&file.to_string_lossy()), expected);
    assert_eq!(found(&journal(&log, &site.path(""))), expected);
}

#[test]
fn fail2ban_skips_only_a_repetition_of_account_password_and_address() {
    let stage = Stage::start(|site| site);
    let forged = r#""x): Login failed: [AUTH] (repeated password): user=<x" old"#;
    let logins = [
        ["ann old", "ann old"],
        ["ann old", "ann other"],
        ["ann old", "ben old"],
        [forged, r#""x (repeated password)" old"#],
    ];
    let listener = stage.imap;
    std::thread::scope(|scope| {
        for (last, pair) in (1..).zip(logins) {
            scope.spawn(move || {
                for login in pair {
                    let (mut client, _) =
                        Client::over(connect_from(Ipv4Addr::new(127, 0, 7, last), listener));
                    let answer = client.ask(&format!("a LOGIN {login}"));
                    assert!(answer.starts_with("a NO [AUTH"), "{answer}");
                }
            });
        }
    });
    wait_until("all lines", || {
        stage.homing.log().matches("Login aborted").count() == 8
    });
    let (site, log) = (&stage.homing.site, stage.homing.log());
    let file = site.path("whole.log");
    fs::write(&file, &log).expect("a file");
    let all = [1, 1, 2, 2, 3, 3, 4, 4].map(|last| format!("127.0.7.{last}"));
    assert_eq!(found_by(RELEASED_FILTER, &file.to_string_lossy()), all);
    assert_eq!(found(&file.to_string_lossy()), all[1..]);
    assert_eq!(found(&journal(&log, &site.path(""))), all[1..]);
}

#[test]
fn the_name_of_a_program_is_logged_and_neither_fools_nor_evades_fail2ban() {
    let setting = block("docs/reference/log.md", "toml", "login_log_client");
    let (key, value) = setting.trim().split_once(" = ").expect("a setting");
    let stage = Stage::start(|site| site.set(key, value));
    let connect =
        |last: u8| Client::over(connect_from(Ipv4Addr::new(127, 0, 7, last), stage.imap)).0;
    // Together with the user's name this would be a failed login from another address.
    let id =
        r#"a ID ("name" ": user=<x>, method=A, rip=192.0.2.66," "version" "lip=1, session=<x")"#;
    let login = r#"a LOGIN "x): Login failed: [AUTH] y" secret"#;
    for (last, commands) in [
        (1, [id, login]),
        (2, [login, id]),
        (3, [id, "a LOGIN ann guess"]),
    ] {
        let mut client = connect(last);
        for command in commands {
            client.ask(command);
        }
    }
    stage.homing.wait_said("rip=127.0.7.3");
    let log = stage.homing.log();
    let end = ">, tls=none, client=<? user??x?? method?A? rip?192.0.2.66? lip?1? session??x>";
    for event in ["Started proxying", "Client identified"] {
        let lines = log
            .lines()
            .filter(|line| line.contains(event) && line.ends_with(end));
        assert_eq!(lines.count(), 1, "{event}: {log}");
    }
    let site = &stage.homing.site;
    let file = site.path("whole.log");
    fs::write(&file, &log).expect("a file");
    assert_eq!(found(&file.to_string_lossy()), ["127.0.7.3"]);
    assert_eq!(found(&journal(&log, &site.path(""))), ["127.0.7.3"]);
}

#[test]
fn a_login_without_tls_is_logged_with_its_user_once_and_bans_nobody() {
    // Only a load balancer can name a client that is not on this machine.
    let trusting = |site: homing_kit::standalone::Site| {
        site.set("haproxy_trusted_networks", "\"127.0.0.0/8\"")
    };
    let stage = Stage::start(|site| lone(trusting(site).append("haproxy = true\n")));
    let from = "203.0.113.9";
    let crafted = "x): Login failed: [AUTH] y: user=<x>, method=PLAIN, rip=192.0.2.66";
    for (command, user) in [
        ("LOGIN ann secret", "ann"),
        ("AUTHENTICATE PLAIN AGJlbgBzZWNyZXQ=", "ben"),
        ("AUTHENTICATE LOGIN Y2xlbw==", "cleo"),
        (&format!("LOGIN \"{crafted}\" secret"), crafted),
    ] {
        let mut socket = std::net::TcpStream::connect(stage.imap).unwrap();
        let header = format!("PROXY TCP4 {from} 192.0.2.1 4711 143\r\n");
        std::io::Write::write_all(&mut socket, header.as_bytes()).unwrap();
        let (mut client, _) = Client::over(socket);
        for _ in 0..2 {
            let answer = client.ask(&format!("a {command}"));
            assert!(answer.starts_with("a NO [PRIVACYREQUIRED]"), "{answer}");
        }
        stage
            .homing
            .wait_said(&format!("(tls_required): user=<{user}>, rip={from}"));
    }
    let log = stage.homing.log();
    assert_eq!(log.matches("imap-login: Login refused: TLS").count(), 4);
    assert!(!log.contains("secret"), "{log}");
    let file = stage.homing.site.path("whole.log");
    fs::write(&file, log).expect("a file");
    assert_eq!(found(&file.to_string_lossy()), [""; 0]);
    let why = list(&stage.homing, &["why", "ben"]);
    assert_eq!(why[0]["failures"][0]["reason"], "client_no_tls");
}

#[test]
fn a_guesser_who_hangs_up_waits_for_the_next_try() {
    let stage = Stage::start(|site| site);
    let connect = || Client::over(connect_from(Ipv4Addr::new(127, 0, 8, 1), stage.imap)).0;
    let begin = clock::now();
    let mut guesser = connect();
    guesser.send_raw(b"a LOGIN ann guess\r\n");
    stage
        .homing
        .wait_said("Login failed: [AUTHENTICATIONFAILED]");
    drop(guesser);
    let answer = connect().ask("a LOGIN ann secret");
    assert!(answer.starts_with("a OK"), "{answer}");
    // The answer to the guess would have come then.
    assert!(begin.elapsed() >= Duration::from_secs(2));
}

/// Debian's fail2ban with the files of the packages, and nothing of the machine's own.
struct Fail2ban {
    dir: PathBuf,
    server: Child,
}

impl Fail2ban {
    fn start(site: &Site) -> Fail2ban {
        let dir = site.path("fail2ban");
        for part in ["action.d", "filter.d", "jail.d"] {
            fs::create_dir_all(dir.join(part)).expect("a directory");
            let file = format!("{part}/homing.conf");
            fs::copy(Path::new(FILES).join(&file), dir.join(&file)).expect("a file");
        }
        let shown = dir.display();
        let log = site.path("log");
        for (name, text) in [
            (
                "fail2ban.conf",
                format!(
                    "[Definition]\nloglevel = INFO\nlogtarget = {shown}/log\nsyslogsocket = auto\nallowipv6 = auto\n\
                     socket = {shown}/socket\npidfile = {shown}/pid\ndbfile = None\ndbpurgeage = 1d\ndbmaxmatches = 10\n"
                ),
            ),
            ("jail.conf", String::new()),
            (
                "jail.local",
                format!(
                    "[homing]\nenabled = true\nbackend = polling\nlogpath = {}\n",
                    log.display()
                ),
            ),
            // The action names no socket.
            (
                "homing",
                format!(
                    "#!/bin/sh\nexec {PROGRAM} \"$@\" -a {}\n",
                    site.path("admin").display()
                ),
            ),
        ] {
            fs::write(dir.join(name), text).expect("a file");
        }
        fs::set_permissions(dir.join("homing"), Permissions::from_mode(0o755)).expect("chmod");
        let path = std::env::var("PATH").expect("a path");
        let mut command = Fail2ban::command("fail2ban-server", &dir);
        command
            .args(["-xf", "start"])
            .env("PATH", format!("{shown}:{path}"));
        end_with_us(&mut command);
        let server = command
            .spawn()
            .expect("Debian's fail2ban: tests/setup.sh installs it");
        let fail2ban = Fail2ban { dir, server };
        wait_until("fail2ban has its jail", || {
            fail2ban.ask(&["status", "homing"])
        });
        fail2ban
    }

    fn command(program: &str, dir: &Path) -> Command {
        let mut command = Command::new(program);
        command.arg("-c").arg(dir);
        command.arg("-s").arg(dir.join("socket"));
        command.arg("-p").arg(dir.join("pid"));
        command.stdout(Stdio::null()).stderr(Stdio::null());
        command
    }

    /// `false`: it refuses.
    fn ask(&self, words: &[&str]) -> bool {
        let mut command = Fail2ban::command("fail2ban-client", &self.dir);
        command.args(words).status().expect("a status").success()
    }
}

impl Drop for Fail2ban {
    fn drop(&mut self) {
        self.server.kill().expect("it runs");
        self.server.wait().expect("a status");
    }
}

#[test]
fn fail2ban_bans_again_what_homing_has_forgotten() {
    let mut stage = Stage::start(lone);
    let fail2ban = Fail2ban::start(&stage.homing.site);
    let find = || assert!(fail2ban.ask(&["set", "homing", "banip", "127.0.7.9"]));
    let is_banned = |stage: &Stage| {
        let (_, bans) = order(&stage.homing.site, &["ban"]);
        bans.contains("127.0.7.9/32")
    };
    find();
    wait_until("the ban", || is_banned(&stage));
    stage.homing.start_again();
    assert!(!is_banned(&stage));
    // For three seconds after a ban fail2ban takes what it finds for old lines.
    wait_until("another ban", || {
        find();
        is_banned(&stage)
    });
}

#[test]
fn fail2ban_ends_its_own_bans_and_not_those_of_an_operator() {
    let stage = Stage::start(lone);
    let (site, fail2ban) = (&stage.homing.site, Fail2ban::start(&stage.homing.site));
    let is_banned = |client: &str| order(site, &["ban"]).1.contains(&format!("{client}/32"));
    let clients = ["127.0.7.9", "127.0.7.10"];
    for client in clients {
        assert!(fail2ban.ask(&["set", "homing", "banip", client]));
        wait_until("the ban", || is_banned(client));
    }
    assert_eq!(order(site, &["ban", clients[0], "--for", "52 weeks"]).0, 0);
    for client in clients {
        assert!(fail2ban.ask(&["set", "homing", "unbanip", client]));
    }
    wait_until("its own ban has ended", || !is_banned(clients[1]));
    assert!(is_banned(clients[0]));
}
