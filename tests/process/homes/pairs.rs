//! A standby that is behind, manual failover, a command that promotes the storage, and the checks of a witness.

use std::fs::{self, Permissions};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;

use homing_kit::manual::block;
use socket2::{Domain, Socket, Type};

use crate::process::rig::client::Client;
use crate::process::rig::stage::{
    begin_order, give, list, lone, open_to_all, order, ring_member, start_ring,
};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::{Homing, Site, wait_until};

const PRIMARY: usize = 0;
const STANDBY: usize = 1;

struct Pair {
    proxies: Vec<Homing>,
    backends: [Option<Backend>; 2],
    files: Site,
    network: Network,
}

impl Pair {
    /// Three fenced proxies. `keys` go into the tag's table; `FILES/` there is the directory of the test.
    fn start(keys: &str, running: &[usize]) -> Pair {
        let mut pair = Pair {
            proxies: Vec::new(),
            backends: [None, None],
            files: Site::new(),
            network: Network::claim(),
        };
        open_to_all(&pair.files);
        running.iter().for_each(|backend| pair.run(*backend));
        pair.install("promote", "");
        let keys = keys.replace("FILES/", &pair.files.path("").display().to_string());
        let [primary, standby] = [PRIMARY, STANDBY].map(|backend| pair.address(backend));
        let site = |number: u8| {
            let site = ring_member(&pair.network, number.into(), 3);
            open_to_all(&site);
            fs::write(site.path("users"), "* pair\n").unwrap();
            let [map, state] = ["users", "state"].map(|name| format!("{:?}", site.path(name)));
            let own = pair.network.address(1 + number);
            site.set("director_mail_servers", &format!("\"{primary}@pair {standby}@pair\""))
                .set("director_fencing", "true")
                .set("user_map", &map)
                .set("state_path", &state)
                .set("mail_backend_wait", "0")
                .set("health_slow_start", "0")
                .set("health_relapse_wait", "0")
                .append(&format!(
                    "[[listener]]\ntype = \"health\"\naddress = \"{own}:19192\"\n\
                     [[health_check]]\nprotocol = \"tcp\"\nport = 10143\ninterval = \"1 s\"\nfall = 2\nrise = 1\n\
                     [[tag]]\nname = \"pair\"\nstandby = \"{standby}\"\n{keys}\n"
                ))
        };
        pair.proxies = start_ring([0, 1, 2].map(site).into());
        pair
    }

    fn address(&self, backend: usize) -> String {
        self.network.address(11 + backend as u8).to_string()
    }

    fn run(&mut self, backend: usize) {
        let address = (self.network.address(11 + backend as u8), 10_143);
        self.backends[backend] = Some(Backend::start(address.into(), OFFER, backend));
    }

    fn fail(&mut self, backend: usize) {
        self.backends[backend].take().unwrap().close_port();
    }

    /// Its host drops connection attempts until the result is dropped, since a listener's queue is full.
    fn silence(&self, backend: usize) -> (Socket, Option<TcpStream>) {
        let address = SocketAddr::from((self.network.address(11 + backend as u8), 10_143));
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        listener.set_reuse_address(true).unwrap();
        listener.bind(&address.into()).unwrap();
        listener.listen(0).unwrap();
        // A probe may have filled the queue first.
        let queued = TcpStream::connect_timeout(&address, std::time::Duration::from_secs(1));
        (listener, queued.ok())
    }

    /// Writes a script, which runs in the directory of the test.
    fn install(&self, name: &str, text: &str) {
        let (path, directory) = (self.files.path(name), self.files.path(""));
        fs::write(
            &path,
            format!(
                "#!/bin/sh\ncd {0}\nPATH={0}:$PATH\n{text}\n",
                directory.display()
            ),
        )
        .unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.files.path(name)).unwrap_or_default()
    }

    fn connect(&self, proxy: u8) -> Client {
        Client::connect((self.network.address(1 + proxy), 1143).into()).0
    }

    #[track_caller]
    fn log_in_at(&self, backend: usize) -> Client {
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
            order(&self.proxies[1].site, &["status"]).1.contains(text)
        });
    }

    fn wait_for_state(&self, backend: usize, state: &str) {
        wait_until(state, || {
            let row = |proxy| list(proxy, &["backend", "list"]).swap_remove(backend);
            self.proxies
                .iter()
                .all(|proxy| row(proxy)["state"] == state)
        });
    }

    #[track_caller]
    fn refuses(&self, words: &[&str], text: &str) {
        let (status, said) = order(&self.proxies[0].site, words);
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
    let failure = format!("backend {} fails check", pair.address(PRIMARY));
    for proxy in &mut pair.proxies {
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
    give(&pair.proxies[0], &["failover", "pair", "--force"]);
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
    give(&pair.proxies[0], &["failover", "pair"]);
    pair.log_in_at(STANDBY);
    pair.refuses(&["failover", "pair"], "has failed over already");
}

#[test]
fn the_promote_command_runs_between_the_old_sessions_and_the_first_new_one() {
    let mut pair = Pair::start("promote_command = \"FILES/promote\"", &[PRIMARY]);
    let [primary, standby] = [PRIMARY, STANDBY].map(|backend| pair.address(backend));
    pair.install("promote", &block("docs/rules/pairs.md", "bash", "drbdadm"));
    let ssh = "[ -e broken ] && { echo 'Need access to UpToDate data'; exit 17; }\n\
               echo \"$*\" >> commands\n\
               for i in $(seq 3000); do [ -e hold ] || break; sleep 0.02; done";
    pair.install("ssh", ssh);
    let mut old = pair.log_in_at(PRIMARY);

    // A standby without a mail server stays up, so a failure of the primary makes the tag fail over.
    fs::write(pair.files.path("broken"), "").unwrap();
    pair.fail(PRIMARY);
    pair.wait_for_status("It has failed, and is repeated");
    pair.wait_for_status("Need access to UpToDate data");
    wait_until("the old session ends", || old.line().is_empty());
    pair.run(STANDBY);
    let mut waiting = pair.connect(0);
    waiting.send(b"a LOGIN ben secret\r\n");
    fs::write(pair.files.path("hold"), "").unwrap();
    fs::remove_file(pair.files.path("broken")).unwrap();
    pair.wait_for_status("promote_command has succeeded at proxy");
    wait_until("the command runs", || !pair.read("commands").is_empty());
    assert!(!pair.backends[STANDBY].as_ref().unwrap().has_read("ben"));
    fs::remove_file(pair.files.path("hold")).unwrap();
    let mut session = pair.log_in_at(STANDBY);
    let promotions = |pair: &Pair, backend: &str| {
        let commands = pair.read("commands");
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
    give(&pair.proxies[0], &["up", "--release", &primary]);
    fs::write(pair.files.path("hold"), "").unwrap();
    let before = pair.read("commands");
    let failback = begin_order(&pair.proxies[1].site, &["failback", "pair"]);
    wait_until("the command runs", || pair.read("commands") != before);
    assert!(
        pair.proxies
            .iter()
            .all(|proxy| list(proxy, &["sessions"]).is_empty())
    );
    wait_until("the session ends", || session.line().is_empty());
    pair.fail(STANDBY);
    pair.run(PRIMARY);
    fs::remove_file(pair.files.path("hold")).unwrap();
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
    pair.install("promote", "echo \"$1\" >> promoted");
    pair.log_in_at(PRIMARY);
    let silence = pair.silence(STANDBY);
    pair.wait_for_state(STANDBY, "down");
    pair.fail(PRIMARY);
    let failure = format!("backend {} fails check", pair.address(PRIMARY));
    for proxy in &mut pair.proxies {
        proxy.wait_log(&failure);
    }
    drop(silence);
    pair.wait_for_status("its standby was down when the primary failed");
    pair.refuses(&["failover", "pair"], "--force");
    assert_eq!(pair.read("promoted"), "");
    give(&pair.proxies[0], &["failover", "pair", "--force"]);
    pair.run(STANDBY);
    pair.log_in_at(STANDBY);
    assert_eq!(pair.read("promoted").trim(), pair.address(STANDBY));
}

#[test]
fn a_witness_makes_the_default_checks_of_the_proxies() {
    let network = Network::claim();
    let [proxy, witness, backend] = [1, 2, 11].map(|last| network.address(last));
    let member = |own, more: &str| {
        let site = lone(Site::new())
            .set(
                "director_servers",
                &format!("\"{proxy}:19190 {witness}:19190\""),
            )
            .set(
                "director_mail_servers",
                &format!("\"{backend} {}@far\"", network.address(12)),
            );
        site.append(&format!(
            "[[listener]]\ntype = \"ring\"\naddress = \"{own}:19190\"\n\
             [[listener]]\ntype = \"health\"\naddress = \"{own}:19192\"\n{more}"
        ))
    };
    let only_pop3 = format!(
        "[[listener]]\ntype = \"pop3\"\naddress = \"{proxy}:1110\"\n\
         [[tag]]\nname = \"far\"\npop3_backend_port = 995\n"
    );
    let server = std::net::TcpListener::bind((backend, 10_110)).unwrap();
    std::thread::spawn(move || {
        for mut probe in server.incoming().flatten() {
            let _ = std::io::Write::write_all(&mut probe, b"+OK ready\r\n+OK bye\r\n");
            let _ = std::io::copy(&mut probe, &mut std::io::sink());
        }
    });
    let mut ring = start_ring(vec![
        member(proxy, &only_pop3).set("pop3_backend_port", "10110"),
        member(witness, ""),
    ]);
    ring[1].wait_log("the checks of this witness are now pop3-10110, pop3-995@far");
    ring[1].wait_log(&format!("backend {backend} passes check pop3-10110"));
    let checks = |member| {
        Vec::from_iter(
            list(member, &["health"])
                .iter()
                .map(|row| row["check"].clone()),
        )
    };
    assert_eq!(checks(&ring[1]), ["pop3-10110", "pop3-995@far"]);
}
