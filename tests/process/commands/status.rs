//! "Can everybody log in?" follows what happens to logins, to deliveries and to the state's disk. No stranger can change
//! the answer.

use std::fs::{self, Permissions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::process::rig::stage::{
    BACKEND_PORT, Ground, Stage, http, lone, lone_site, metric, open_to_all, order, without_root,
};
use homing_kit::clock;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::run;
use homing_kit::standalone::{Homing, Site, wait_until};

/// A client that disconnects after this long has waited in vain.
const GIVES_UP_AFTER: Duration = Duration::from_secs(4);
/// Logins that wait for moves page only after this long.
const MOVE_PAGES_AFTER: Duration = Duration::from_secs(10);
/// The fewest users whose failures page.
const TWO_USERS: [&str; 2] = ["ann", "bob"];

fn logins(site: &Site) -> Value {
    let status: Value = serde_json::from_str(&http(site, "/api/v1/status")).unwrap();
    status["logins"].clone()
}

fn summary(site: &Site) -> String {
    logins(site)["summary"].as_str().unwrap().to_owned()
}

/// Waits until the status counts this many failures with this reason.
#[track_caller]
fn wait_failures(site: &Site, reason: &str, count: u64) {
    wait_until(&format!("{count} failures for {reason}"), || {
        let logins = logins(site);
        let mut failures = logins["failures"].as_array().unwrap().iter();
        failures.any(|failure| failure["reason"] == reason && failure["count"] == count)
    });
}

/// The proxy's own answer is "partly" for this cause. Load balancers must not learn of it.
#[track_caller]
fn assert_partly(site: &Site, cause: &str) {
    let summary = summary(site);
    assert!(
        summary.starts_with("Partly: ") && summary.ends_with(cause),
        "{summary}"
    );
    assert_eq!(logins(site)["everybody"], "partly");
    assert_eq!(http(site, "/readyz"), "ok\n");
}

/// Runs `test` while the users are being moved. The moves do not end until the file `stalled` is removed.
fn during_stalled_moves(users: &[&str], test: impl FnOnce(&Stage)) {
    let stage = Stage::with_offers(&[OFFER; 2], |site| {
        open_to_all(&site);
        let (script, stalled) = (site.path("flush.sh"), site.path("stalled"));
        let text = format!(
            "#!/bin/sh\necho >> {stalled:?}\nwhile [ -e {stalled:?} ]; do sleep 0.2; done\n"
        );
        fs::write(&script, text).unwrap();
        fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
        lone(site)
            .set("director_flush_command", &format!("{script:?}"))
            .set("move_timeout", "\"5 min\"")
    });
    let site = &stage.homing.site;
    thread::scope(|scope| {
        for user in users {
            // This login also makes the client known, so that its failures count for the verdict.
            let other = stage
                .network
                .address(if stage.home(user) == 0 { 12 } else { 11 });
            scope.spawn(move || order(site, &["move", user, &other.to_string()]));
        }
        wait_until("the flush scripts run", || {
            fs::read(site.path("stalled")).is_ok_and(|lines| lines.len() == users.len())
        });
        test(&stage);
        let _ = fs::remove_file(site.path("stalled"));
    });
}

#[test]
fn a_login_that_waits_shows_before_its_timeout_and_only_while_it_waits() {
    during_stalled_moves(&["ann"], |stage| {
        let site = &stage.homing.site;
        let mut client = stalled_logins(stage, &["ann"]).remove(0);
        assert_partly(
            site,
            "1 login waiting for more than 5 s: the user is being moved",
        );
        assert_eq!(metric(site, "homing_mail_logins_stalled"), 1.0);
        fs::remove_file(site.path("stalled")).unwrap();
        assert!(client.line().starts_with("a OK"));
        wait_until("the answer is yes", || summary(site) == "Yes");
        assert_eq!(metric(site, "homing_mail_logins_stalled"), 0.0);
    });
}

#[test]
fn a_client_that_gives_up_on_a_move_is_counted_with_that_cause() {
    during_stalled_moves(&["ann"], |stage| {
        let site = &stage.homing.site;
        let client = stalled_logins(stage, &["ann"]).remove(0);
        drop(client);
        wait_failures(site, "user_moving", 1);
        wait_until("no login is stalled", || {
            logins(site)["stalled_logins"] == 0
        });
        assert_partly(site, "the user was being moved");
    });
}

/// Sends a login for each user, and waits until all have waited for 5 s.
fn stalled_logins(stage: &Stage, users: &[&str]) -> Vec<Client> {
    let clients = Vec::from_iter(users.iter().map(|user| {
        let (mut client, _) = Client::connect(stage.imap);
        client.send(format!("a LOGIN {user} secret\r\n").as_bytes());
        client
    }));
    wait_until("the logins count as stalled", || {
        logins(&stage.homing.site)["stalled_logins"] == users.len()
    });
    clients
}

#[test]
fn logins_that_have_waited_as_long_as_for_a_graceful_move_do_not_page() {
    during_stalled_moves(&TWO_USERS, |stage| {
        let (site, began) = (&stage.homing.site, clock::now());
        let clients = stalled_logins(stage, &TWO_USERS);
        fs::remove_file(site.path("stalled")).unwrap();
        for mut client in clients {
            assert!(client.line().starts_with("a OK"));
        }
        // A busy machine may take so long that the page is right.
        let may_page = began.elapsed() > MOVE_PAGES_AFTER;
        let (status, verdict) = order(site, &["status", "--check"]);
        assert!(status == 0 || may_page, "{verdict}");
    });
}

#[test]
fn logins_that_wait_for_a_hung_move_page() {
    during_stalled_moves(&TWO_USERS, |stage| {
        let (site, began) = (&stage.homing.site, clock::now());
        let _clients = stalled_logins(stage, &TWO_USERS);
        wait_until("the verdict names the moves", || {
            let (_, verdict) = order(site, &["status", "--check"]);
            verdict.contains("users who are being moved wait")
        });
        assert!(began.elapsed() > MOVE_PAGES_AFTER);
    });
}

#[test]
fn a_guesser_who_does_not_wait_for_the_backends_delay_changes_nothing() {
    let stage = Stage::with_offers(&[OFFER], lone);
    let (site, backend) = (&stage.homing.site, &stage.backends[0]);
    let _delay = backend.hold_logins();
    let (mut guesser, _) = Client::connect(stage.imap);
    guesser.send(b"a LOGIN ann guess\r\n");
    wait_until("the backend has the guess", || backend.has_read("guess"));
    thread::sleep(GIVES_UP_AFTER);
    drop(guesser);
    wait_failures(site, "client_left", 1);
    assert_eq!(summary(site), "Yes");
}

/// Serves as a backend that passes health checks, and hangs up on each login, as Dovecot does on one that is too long.
fn hang_up_on_logins(address: SocketAddr) {
    let converse = |mut stream: &TcpStream| -> io::Result<()> {
        write!(stream, "* OK [CAPABILITY IMAP4rev1 LITERAL+] ready\r\n")?;
        for line in BufReader::new(stream).lines() {
            let line = line?;
            match line.split_once(' ') {
                Some((tag, command)) if !command.starts_with("LOGIN") => {
                    write!(
                        stream,
                        "* CAPABILITY IMAP4rev1 LITERAL+\r\n{tag} OK done\r\n"
                    )?;
                }
                _ => break,
            }
        }
        Ok(())
    };
    let listener = TcpListener::bind(address).unwrap();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || converse(&stream));
        }
    });
}

#[test]
fn a_backend_that_hangs_up_counts_unless_the_client_can_have_caused_it() {
    let network = Network::claim();
    hang_up_on_logins((network.address(11), BACKEND_PORT).into());
    let site = lone(lone_site(&network)).set("imap_backend_port", &BACKEND_PORT.to_string());
    let proxy = without_root(site).start();
    let fail = |commands: &[&str]| {
        let (mut client, _) = Client::connect((network.address(1), 1143).into());
        let answers = Vec::from_iter(commands.iter().map(|command| client.ask(command)));
        assert!(answers.last().unwrap().starts_with("a NO ["), "{answers:?}");
    };
    fail(&[&format!("a LOGIN ann {}", "x".repeat(7000))]);
    fail(&["i ID (\"x-proxy-ttl\" \"1\")", "a LOGIN ann guess"]);
    wait_failures(&proxy.site, "client_request", 2);
    assert_eq!(summary(&proxy.site), "Yes");
    fail(&["a LOGIN ann secret"]);
    wait_failures(&proxy.site, "backend_connection", 1);
    assert_partly(&proxy.site, "the backend did not answer");
    // One mailbox pages nobody.
    assert_eq!(
        order(&proxy.site, &["status", "--check"]),
        (0, "Yes\n".to_owned())
    );
    assert_eq!(
        metric(&proxy.site, "homing_everybody_can_log_in{answer=\"yes\"}"),
        1.0
    );
}

#[test]
fn the_check_says_unknown_without_a_proxy() {
    let site = Site::new();
    let check = |words: &[&str]| run(site.admin_command(words));
    let (status, line, _) = check(&["status", "--check"]);
    assert_eq!(status, 3);
    assert!(line.starts_with("Unknown: cannot connect to "), "{line}");
    let (status, json, _) = check(&["status", "--check", "--json"]);
    assert_eq!(status, 3);
    assert_eq!(
        serde_json::from_str::<Value>(&json).unwrap()["answer"],
        "unknown"
    );
}

#[test]
fn a_proxy_that_is_full_of_sessions_says_so() {
    // Two for each of 8 sessions, beside the reserve.
    const DESCRIPTORS: &str = "--nofile=528";
    let ground = Ground::new(1, |number, address| Backend::start(address, OFFER, number));
    let proxy = start_through(&["prlimit", DESCRIPTORS], lone(ground.site));
    let _sessions = [(); 8].map(|()| Client::log_in(ground.imap, "ann"));
    assert_eq!(summary(&proxy.site), "Yes");
    wait_until("a client is refused", || {
        Client::connect(ground.imap).1.starts_with("* BYE")
    });
    assert_partly(&proxy.site, "this proxy was at its connection limit");
}

/// Starts a proxy through a program that ends by executing its last arguments.
fn start_through(wrapper: &[&str], site: Site) -> Homing {
    site.write();
    let plain = site.command();
    let mut command = Command::new(wrapper[0]);
    command
        .args(&wrapper[1..])
        .arg(plain.get_program())
        .args(plain.get_args());
    Homing::start(site, command)
}

#[cfg(feature = "interop")]
mod interop {
    use std::fs::File;
    use std::path::PathBuf;

    use super::*;
    use crate::process::rig::lmtp_backend::{connect, deliver, lmtp_tier};

    #[test]
    fn a_full_spool_counts_and_an_address_that_the_backend_cannot_accept_does_not() {
        let tier = lmtp_tier(1)
            .set_path("lmtp_spool_dir", "disk")
            .set("lmtp_spool_memory", "0")
            .without_proxies();
        let proxy = start_with_small_disk(tier.settings(0));
        let mut client = connect(&tier);
        assert!(
            client
                .say("MAIL FROM:<a@example.org> SMTPUTF8")
                .starts_with("250 ")
        );
        let answer = client.say("RCPT TO:<j\u{f6}rg@example.org>");
        assert!(answer.contains("no SMTPUTF8"), "{answer}");
        wait_failures(&proxy.site, "client_request", 1);
        assert_eq!(summary(&proxy.site), "Yes");
        let message = "a line\r\n".repeat(100_000);
        let answer = deliver(&mut connect(&tier), "ann", message.as_bytes());
        assert!(answer.starts_with("452 "), "{answer}");
        wait_failures(&proxy.site, "spool", 1);
        assert_partly(&proxy.site, "the spool could not hold the message");
    }

    /// Starts a proxy in a mount namespace of its own, in which the directory `disk` is a tmpfs of 64 KiB.
    fn start_with_small_disk(site: Site) -> Homing {
        let disk = site.path("disk").display().to_string();
        fs::create_dir(&disk).unwrap();
        let script = "mount -t tmpfs -o size=64k,mode=1777 disk \"$0\" && exec \"$@\"";
        start_through(&["unshare", "--mount", "sh", "-c", script, &disk], site)
    }

    /// A proxy with its state on the small disk, and what must live as long as it does.
    struct StateOnDisk {
        proxy: Homing,
        imap: SocketAddr,
        _network: Network,
    }

    impl StateOnDisk {
        fn start(state_interval: &str) -> StateOnDisk {
            let ground = Ground::new(1, |number, address| Backend::start(address, OFFER, number));
            let state = format!("{:?}", ground.site.path("disk/state"));
            let site = lone(ground.site)
                .set("state_path", &state)
                .set("state_interval", state_interval);
            let tier = StateOnDisk {
                proxy: start_with_small_disk(site),
                imap: ground.imap,
                _network: ground.network,
            };
            tier.wait_writable();
            tier
        }

        /// A file of the small disk, as seen from outside of the namespace.
        fn file(&self, name: &str) -> PathBuf {
            let inside = self.proxy.site.path("disk").join(name);
            format!("/proc/{}/root{}", self.proxy.pid(), inside.display()).into()
        }

        fn remount(&self, option: &str) {
            let mut command = Command::new("nsenter");
            command.args(["--mount", "--target", &self.proxy.pid().to_string()]);
            command.args([
                "mount",
                "--options-mode=ignore",
                "-o",
                &format!("remount,{option}"),
            ]);
            command.arg(self.proxy.site.path("disk"));
            // It fails while the proxy writes a file.
            wait_until("the disk is remounted", || {
                command.status().unwrap().success()
            });
        }

        /// Waits until JSON, the metric and `homing status` warn with this error. Logins must go on.
        #[track_caller]
        fn wait_warning(&self, error: &str) {
            let site = &self.proxy.site;
            let warning = format!(
                "the state cannot be saved in {}: {error}",
                site.path("disk/state").display()
            );
            wait_until(&warning, || {
                summary(site).starts_with(&format!("Yes: {warning}"))
            });
            assert_eq!(logins(site)["state_unwritable"], true);
            assert_eq!(logins(site)["reasons"][0]["code"], "state_unwritable");
            assert_eq!(metric(site, "homing_state_unwritable"), 1.0);
            wait_until("the verdict has the warning", || {
                let (status, said) = order(site, &["status"]);
                status == 0 && said.contains(&warning)
            });
            let series = "homing_tier_finding{code=\"state_unwritable\"}";
            assert_eq!(metric(site, series), 1.0);
            assert_eq!(http(site, "/readyz"), "ok\n");
            Client::log_in(self.imap, "ann");
        }

        #[track_caller]
        fn wait_writable(&self) {
            let site = &self.proxy.site;
            wait_until("there is no warning", || summary(site) == "Yes");
            assert_eq!(metric(site, "homing_state_unwritable"), 0.0);
        }
    }

    #[test]
    fn a_full_state_disk_shows_long_before_the_next_write_and_until_it_has_room() {
        let tier = StateOnDisk::start("\"1 h\"");
        let full = File::create(tier.file("ballast"))
            .unwrap()
            .write_all(&vec![0; 1 << 17]);
        full.expect_err("the disk is smaller");
        tier.wait_warning("No space left on device");
        fs::remove_file(tier.file("ballast")).unwrap();
        tier.wait_writable();
        wait_until("the state is written at once", || {
            tier.file("state").exists()
        });
    }

    #[test]
    fn a_read_only_state_disk_shows_even_if_the_state_is_written_only_at_the_end() {
        let tier = StateOnDisk::start("\"0\"");
        tier.remount("ro");
        tier.wait_warning("Read-only file system");
        tier.remount("rw");
        tier.wait_writable();
    }

    #[test]
    fn a_write_that_fails_on_a_healthy_disk_shows_too() {
        let tier = StateOnDisk::start("\"1 s\"");
        let set_mode =
            |mode| fs::set_permissions(tier.file(""), Permissions::from_mode(mode)).unwrap();
        set_mode(0o555);
        tier.wait_warning("Permission denied");
        set_mode(0o1777);
        tier.wait_writable();
    }
}
