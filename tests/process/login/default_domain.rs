//! `ann` beside `ann@example.org`: the warnings, and the manual's steps to set `auth_default_domain` in a running tier.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Command;

use homing_kit::manual::block;

use crate::process::rig::stage::{Stage, give, http, lone, order};
use homing_kit::standalone::SOON;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::PROGRAM;
use homing_kit::tier::Tier;

const WARNING: &str = "user names have two spellings, such as ann and ben@example.org";
const NOBODY: [usize; 0] = [];

#[test]
fn the_status_warns_until_the_configuration_decides() {
    for (setting, value) in [
        ("auth_default_domain", "\"example.org\""),
        ("distinct_domainless_names", "true"),
    ] {
        let mut stage = Stage::start(lone);
        let warns = |stage: &Stage| {
            let site = &stage.homing.site;
            let in_document = http(site, "/api/v1/status").contains(WARNING);
            assert_eq!(order(site, &["status"]).1.contains(WARNING), in_document);
            in_document
        };
        stage.home("Ann");
        assert!(
            Client::connect(stage.imap)
                .0
                .ask("a LOGIN eve@example.net wrong")
                .starts_with("a NO")
        );
        assert!(!warns(&stage));
        stage.home("ben@example.org");
        assert!(warns(&stage));
        stage.homing.site.change(setting, value);
        stage.homing.site.write();
        give(&stage.homing, &["reload"]);
        assert!(!warns(&stage), "{setting}");
    }
}

#[test]
fn check_warns_of_an_lmtp_listener_without_a_decision() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("homing.toml");
    for (decision, warns) in [
        ("", true),
        ("auth_default_domain = \"example.org\"", false),
        ("distinct_domainless_names = true", false),
        ("director_username_hash = \"%Ln\"", false),
    ] {
        let listener =
            "[[listener]]\ntype = \"lmtp\"\naddress = \"127.0.0.1:1\"\nallow = [\"127.0.0.1\"]";
        std::fs::write(
            &file,
            format!("backends = \"127.0.0.11\"\nuser = \"nobody\"\n{decision}\n{listener}\n"),
        )
        .unwrap();
        let output = Command::new(PROGRAM)
            .args(["check", "--can-start"])
            .arg(&file)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout).contains("Set auth_default_domain"),
            warns,
            "{output:?}"
        );
    }
}

/// A connection that may have been closed at any time.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(tier: &Tier, proxy: usize) -> Option<Connection> {
        let socket = TcpStream::connect(tier.imap(proxy)).ok()?;
        socket.set_read_timeout(Some(SOON)).unwrap();
        let mut connection = Connection(BufReader::new(socket));
        connection.0.read_line(&mut String::new()).ok()?;
        Some(connection)
    }

    /// The text behind OK.
    fn ask(&mut self, command: &str) -> Option<String> {
        self.0
            .get_mut()
            .write_all(format!("a {command}\r\n").as_bytes())
            .ok()?;
        let response = (&mut self.0)
            .lines()
            .map_while(Result::ok)
            .find(|line| line.starts_with("a "))?;
        Some(response.strip_prefix("a OK")?.to_owned())
    }
}

/// Clients that log in wherever they can, and keep their sessions.
#[derive(Default)]
struct Users {
    /// Each with its user, and the backend that has said OK.
    sessions: Vec<(usize, String, Connection)>,
}

impl Users {
    const COUNT: usize = 8;

    fn log_in(&mut self, user: usize, mut connection: Connection) {
        if let Some(response) = connection.ask(&format!("LOGIN user{user} secret")) {
            self.sessions.push((
                user,
                response.rsplit(" at ").next().unwrap().to_owned(),
                connection,
            ));
        }
    }

    /// Each logs in at each proxy. Returns those whose sessions then reach two backends.
    fn on_two_backends(&mut self, tier: &Tier) -> Vec<usize> {
        for user in 0..Users::COUNT {
            for connection in
                (0..tier.proxies.len()).filter_map(|proxy| Connection::open(tier, proxy))
            {
                self.log_in(user, connection);
            }
        }
        self.sessions
            .retain_mut(|(_, _, connection)| connection.ask("NOOP").is_some());
        let mut backends = BTreeMap::<usize, BTreeSet<&str>>::new();
        for (user, backend, _) in &self.sessions {
            backends.entry(*user).or_default().insert(backend);
        }
        backends
            .into_iter()
            .filter(|(_, own)| own.len() > 1)
            .map(|(user, _)| user)
            .collect()
    }
}

/// Three proxies with sessions, whose files have the new setting.
fn before_the_change() -> (Tier, Users) {
    let (mut tier, mut users) = (
        Tier::builder().proxies(3).imap_backends(3).start(),
        Users::default(),
    );
    assert_eq!(users.on_two_backends(&tier), NOBODY);
    for proxy in &mut tier.proxies {
        proxy.site.change("auth_default_domain", "\"example.org\"");
        proxy.site.write();
    }
    (tier, users)
}

#[test]
fn the_manuals_steps_keep_each_user_on_one_backend() {
    let (tier, mut users) = before_the_change();
    let early = Vec::from_iter((0..Users::COUNT).map(|_| Connection::open(&tier, 0).unwrap()));
    let steps = block(
        "docs/guides/user-names.md",
        "bash",
        "homing proxy drain --force",
    )
    .replace("30s", "1s");
    for step in steps
        .lines()
        .filter_map(|line| line.split('#').next()?.strip_prefix("homing "))
    {
        for proxy in &tier.proxies {
            give(proxy, &Vec::from_iter(step.split_whitespace()));
            assert_eq!(users.on_two_backends(&tier), NOBODY, "after {step}");
        }
    }
    // Connections from before the change have the old rules for names.
    early
        .into_iter()
        .enumerate()
        .for_each(|(user, connection)| users.log_in(user, connection));
    assert_eq!(users.on_two_backends(&tier), NOBODY);
    let with_domain = Connection::open(&tier, 2)
        .unwrap()
        .ask("LOGIN user0@example.org secret")
        .unwrap();
    assert!(
        with_domain.ends_with(&format!(" at {}", users.sessions[0].1)),
        "{with_domain}"
    );
}

/// The control of the test above.
#[test]
fn a_reload_of_one_proxy_after_the_other_puts_users_on_two_backends() {
    let (tier, mut users) = before_the_change();
    give(&tier.proxies[0], &["reload"]);
    assert_ne!(users.on_two_backends(&tier), NOBODY);
}
