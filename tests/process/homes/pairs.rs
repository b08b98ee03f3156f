//! A standby that is behind, manual failover, a command that promotes the storage, and the checks of a witness.

use std::fs::{self, Permissions};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;

use homing_kit::manual::block;
use socket2::{Domain, Socket, Type};

use crate::process::rig::stage::{begin_order, give, list, order};
use homing_kit::e2e::{Site, backend_address};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{HEALTH_PORT, IMAP_BACKEND_PORT, Tier};

pub(super) const PRIMARY: usize = 0;
pub(super) const STANDBY: usize = 1;

/// A primary and a standby, which a test stops and starts, and the scripts of their tag.
pub(super) struct Pair {
    /// A backend that is down is `None`.
    pub(super) tier: Tier<Option<Backend>>,
}

fn start_backend(site: &Site, number: usize) -> Backend {
    let address = (backend_address(site, number), IMAP_BACKEND_PORT);
    Backend::start(address.into(), OFFER, number)
}

/// Writes a script, which runs in the directory of the test.
fn install(site: &Site, name: &str, text: &str) {
    let (path, directory) = (site.path().join(name), site.path().display());
    let script = format!("#!/bin/sh\ncd {directory}\nPATH={directory}:$PATH\n{text}\n");
    fs::write(&path, script).unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
}

impl Pair {
    /// Three fenced proxies. `keys` go into the tag's table; `FILES` there is the directory of the test.
    pub(super) fn start(keys: &str, running: &[usize]) -> Pair {
        let builder = Tier::builder().proxies(3).backends(2, |site, number| {
            running
                .contains(&number)
                .then(|| start_backend(site, number))
        });
        let site = builder.site();
        fs::set_permissions(site.path(), Permissions::from_mode(0o777)).unwrap();
        install(site, "promote", "");
        let keys = keys.replace("FILES", &site.path().display().to_string());
        let standby = backend_address(site, STANDBY);
        let tier = builder
            .imap()
            .tags(&["pair", "pair"])
            .set("director_fencing", "true")
            .set_file("user_map", "users", "* pair\n")
            .set_path("state_path", "state")
            .set("mail_backend_wait", "0")
            .set("health_slow_start", "0")
            .set("health_relapse_wait", "0")
            .tcp_check(IMAP_BACKEND_PORT, "fall = 2\nrise = 1")
            .append(&format!(
                "[[tag]]\nname = \"pair\"\nstandby = \"{standby}\"\n{keys}\n"
            ))
            .start();
        Pair { tier }
    }

    pub(super) fn run(&mut self, backend: usize) {
        self.tier.backends[backend] = Some(start_backend(&self.tier.site, backend));
    }

    pub(super) fn fail(&mut self, backend: usize) {
        self.tier.backends[backend].take().unwrap().close_port();
    }

    /// The backend's host drops connection attempts until the result is dropped, since a listener's queue is full.
    fn silence(&self, backend: usize) -> (Socket, Option<TcpStream>) {
        let address = SocketAddr::from((self.tier.backend_ip(backend), IMAP_BACKEND_PORT));
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        listener.set_reuse_address(true).unwrap();
        listener.bind(&address.into()).unwrap();
        listener.listen(0).unwrap();
        // A probe may have filled the queue first.
        let queued = TcpStream::connect_timeout(&address, std::time::Duration::from_secs(1));
        (listener, queued.ok())
    }

    pub(super) fn connect(&self, proxy: usize) -> Client {
        Client::connect(self.tier.imap(proxy)).0
    }

    #[track_caller]
    pub(super) fn log_in_at(&self, backend: usize) -> Client {
        let mut client = None;
        wait_until("a login succeeds", || {
            let answer = client.insert(self.connect(2)).ask("a LOGIN ann secret");
            assert!(
                answer.contains("[UNAVAILABLE]") || answer.ends_with(&format!(" at {backend}")),
                "{answer}"
            );
            answer.starts_with("a OK")
        });
        client.unwrap()
    }

    fn wait_for_status(&self, text: &str) {
        wait_until(text, || {
            order(&self.tier.proxies[1].site, &["status"])
                .1
                .contains(text)
        });
    }

    pub(super) fn wait_for_state(&self, backend: usize, state: &str) {
        wait_until(state, || {
            let row = |proxy| list(proxy, &["backend", "list"]).swap_remove(backend);
            self.tier
                .proxies
                .iter()
                .all(|proxy| row(proxy)["state"] == state)
        });
    }

    #[track_caller]
    fn refuses(&self, words: &[&str], text: &str) {
        let (status, said) = order(&self.tier.proxies[0].site, words);
        assert!(status == 75 && said.contains(text), "{status}: {said}");
    }
}

#[test]
fn a_standby_that_was_down_when_its_primary_failed_takes_over_only_by_command() {
    let mut pair = Pair::start("", &[PRIMARY]);
    pair.log_in_at(PRIMARY);
    pair.wait_for_state(STANDBY, "down");
    pair.run(STANDBY);
    pair.wait_for_state(STANDBY, "up");
    pair.fail(STANDBY);
    pair.wait_for_state(STANDBY, "down");
    pair.fail(PRIMARY);
    let failure = format!("backend {} fails check", pair.tier.backend(PRIMARY));
    for proxy in &mut pair.tier.proxies {
        proxy.wait_log(&failure);
    }
    pair.run(STANDBY);
    pair.wait_for_status("its standby was down when the primary failed");
    assert!(
        pair.connect(0)
            .ask("a LOGIN ann secret")
            .contains("[UNAVAILABLE]")
    );
    pair.refuses(&["failover", "pair"], "--force");
    give(&pair.tier.proxies[0], &["failover", "pair", "--force"]);
    pair.log_in_at(STANDBY);
    pair.wait_for_status("Do not overwrite either copy");
}

#[test]
fn a_tag_with_manual_failover_waits_for_the_operator() {
    let mut pair = Pair::start("failover = \"manual\"", &[PRIMARY, STANDBY]);
    pair.log_in_at(PRIMARY);
    pair.fail(PRIMARY);
    pair.wait_for_status("`homing failover pair` lets its standby take over");
    assert!(
        pair.connect(0)
            .ask("a LOGIN ann secret")
            .contains("[UNAVAILABLE]")
    );
    give(&pair.tier.proxies[0], &["failover", "pair"]);
    pair.log_in_at(STANDBY);
    pair.refuses(&["failover", "pair"], "has failed over already");
}

#[test]
fn the_promote_command_runs_between_the_old_sessions_and_the_first_new_one() {
    let mut pair = Pair::start("promote_command = \"FILES/promote\"", &[PRIMARY]);
    let [primary, standby] = [PRIMARY, STANDBY].map(|backend| pair.tier.backend(backend));
    install(
        &pair.tier.site,
        "promote",
        &block("docs/guides/pairs.md", "bash", "drbdadm"),
    );
    let ssh = "[ -e broken ] && { echo 'Need access to UpToDate data'; exit 17; }\n\
               echo \"$*\" >> commands\n\
               for i in $(seq 3000); do [ -e hold ] || break; sleep 0.02; done";
    install(&pair.tier.site, "ssh", ssh);
    let mut old = pair.log_in_at(PRIMARY);

    // A standby without a mail server stays up, so a failure of the primary makes the tag fail over.
    fs::write(pair.tier.path("broken"), "").unwrap();
    pair.fail(PRIMARY);
    pair.wait_for_status("It has failed, and is repeated");
    pair.wait_for_status("Need access to UpToDate data");
    let (_, line) = order(&pair.tier.proxies[1].site, &["status", "--check"]);
    assert!(line.contains("promote_command"), "{line}");
    wait_until("the old session ends", || old.line().is_empty());
    pair.run(STANDBY);
    let mut waiting = pair.connect(0);
    waiting.send(b"a LOGIN ben secret\r\n");
    fs::write(pair.tier.path("hold"), "").unwrap();
    fs::remove_file(pair.tier.path("broken")).unwrap();
    pair.wait_for_status("promote_command has succeeded at proxy");
    wait_until("the command runs", || {
        !pair.tier.read("commands").is_empty()
    });
    assert!(
        !pair.tier.backends[STANDBY]
            .as_ref()
            .unwrap()
            .has_read("ben")
    );
    fs::remove_file(pair.tier.path("hold")).unwrap();
    let mut session = pair.log_in_at(STANDBY);
    let promotions = |pair: &Pair, backend: &str| {
        let commands = pair.tier.read("commands");
        commands
            .lines()
            .filter(|line| line.contains(backend) && line.contains("drbdadm primary"))
            .count()
    };
    assert_eq!(
        [promotions(&pair, &primary), promotions(&pair, &standby)],
        [0, 1]
    );

    pair.refuses(&["failback", "pair"], "no primary is up");
    give(&pair.tier.proxies[0], &["backend", "enable", &primary]);
    fs::write(pair.tier.path("hold"), "").unwrap();
    let before = pair.tier.read("commands");
    let failback = begin_order(&pair.tier.proxies[1].site, &["failback", "pair"]);
    wait_until("the command runs", || pair.tier.read("commands") != before);
    assert!(
        pair.tier
            .proxies
            .iter()
            .all(|proxy| list(proxy, &["user", "sessions", "--local"]).is_empty())
    );
    wait_until("the session ends", || session.line().is_empty());
    pair.fail(STANDBY);
    pair.run(PRIMARY);
    fs::remove_file(pair.tier.path("hold")).unwrap();
    assert!(failback.join().unwrap().status.success());
    pair.log_in_at(PRIMARY);
    assert_eq!(
        [promotions(&pair, &primary), promotions(&pair, &standby)],
        [1, 1]
    );
}

#[test]
fn a_standby_without_a_mail_server_is_behind_if_its_host_was_down() {
    let mut pair = Pair::start("promote_command = \"FILES/promote\"", &[PRIMARY]);
    install(&pair.tier.site, "promote", "echo \"$1\" >> promoted");
    pair.log_in_at(PRIMARY);
    let silence = pair.silence(STANDBY);
    pair.wait_for_state(STANDBY, "down");
    pair.fail(PRIMARY);
    let failure = format!("backend {} fails check", pair.tier.backend(PRIMARY));
    for proxy in &mut pair.tier.proxies {
        proxy.wait_log(&failure);
    }
    // Frees the port even if a child that another test has just forked holds the socket.
    silence.0.shutdown(std::net::Shutdown::Both).unwrap();
    drop(silence);
    pair.wait_for_status("its standby was down when the primary failed");
    pair.refuses(&["failover", "pair"], "--force");
    assert_eq!(pair.tier.read("promoted"), "");
    give(&pair.tier.proxies[0], &["failover", "pair", "--force"]);
    pair.run(STANDBY);
    pair.log_in_at(STANDBY);
    assert_eq!(
        pair.tier.read("promoted").trim(),
        pair.tier.backend(STANDBY)
    );
}

#[test]
fn a_witness_makes_the_default_checks_of_the_proxies() {
    let builder = Tier::builder()
        .proxies(2)
        .listener("health", HEALTH_PORT, "")
        .configure(|site, member| {
            let [near, far] = [0, 1].map(|number| member.backend_ip(number));
            let site = site.set("director_mail_servers", &format!("\"{near} {far}@far\""));
            match member.number {
                0 => site
                    .set("pop3_backend_port", "10110")
                    .listen("pop3", member.at(1110), "")
                    .append("[[tag]]\nname = \"far\"\npop3_backend_port = 995\n"),
                _witness => site,
            }
        });
    let backend = backend_address(builder.site(), 0);
    let server = std::net::TcpListener::bind((backend, 10_110)).unwrap();
    std::thread::spawn(move || {
        for mut probe in server.incoming().flatten() {
            let _ = std::io::Write::write_all(&mut probe, b"+OK ready\r\n+OK bye\r\n");
            let _ = std::io::copy(&mut probe, &mut std::io::sink());
        }
    });
    let mut tier = builder.start();
    let ring = &mut tier.proxies;
    ring[1].wait_log("the checks of this witness are now pop3-10110, pop3-995@far");
    ring[1].wait_log(&format!("backend {backend} passes check pop3-10110"));
    let checks = |member| {
        Vec::from_iter(
            list(member, &["backend", "health"])
                .iter()
                .map(|row| row["check"].clone()),
        )
    };
    assert_eq!(checks(&ring[1]), ["pop3-10110", "pop3-995@far"]);
}
