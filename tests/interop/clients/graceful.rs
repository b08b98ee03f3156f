//! Roundcube and mbsync work without a pause while a backend is drained and proxies leave their tier.
//!
//! Two proxies stand before two Dovecots that share their mail directory. Roundcube sends through one proxy and files
//! the copy through the other.

use std::fs::{self, Permissions};
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use homing_kit::standalone::{self, Homing};
use serde_json::{Value, json};

use crate::interop::clients::fetchers::read_all;
use crate::interop::clients::webmail::start_roundcube;
use crate::interop::rig::cases::ALL_24;
use homing_kit::e2e::{
    BACKENDS, Client, DirectorTierSpec, HOMING, PATIENCE, Relay, Site, User, wait_until,
};
use homing_kit::e2e::{backend_address, backend_ports, start_backend};

const IMAP: u16 = 1143;
const SUBMISSION: u16 = 1587;
/// Between two rounds of a client: far less than the silence that a graceful command waits for.
const BREATH: Duration = Duration::from_millis(200);

fn start_proxy(site: &Site, spec: &DirectorTierSpec, host: u8) -> Homing {
    let own = standalone::Site::new().alone();
    fs::set_permissions(own.path(""), Permissions::from_mode(0o777)).expect("chmod");
    let admin = own.path("admin");
    let [me, one, two] = [host, 1, 2].map(|host| site.address(host));
    let ports = backend_ports(spec);
    let first_backend = backend_address(site, 0);
    own.set("cores", "2")
        .set("user", "\"nobody\"")
        .set("log_level", "\"info\"")
        .set("director_servers", &format!("\"{one}:19190 {two}:19190\""))
        .set("director_mail_servers", &format!("\"{first_backend}\""))
        .set("imap_backend_port", &ports.imap.to_string())
        .set("submission_backend_port", &ports.submission.to_string())
        .append(&format!(
            "[[listener]]\ntype = \"admin\"\npath = {admin:?}\n\
             [[listener]]\ntype = \"ring\"\naddress = \"{me}:19190\"\n\
             [[listener]]\ntype = \"imap\"\naddress = \"{me}:{IMAP}\"\n\
             [[listener]]\ntype = \"submission\"\naddress = \"{me}:{SUBMISSION}\"\n"
        ))
        .start()
}

/// What a command prints. It must succeed.
#[track_caller]
fn homing(proxy: &Homing, words: &[&str]) -> String {
    let mut command = Command::new(HOMING);
    command.args(words).arg("-a").arg(proxy.site.path("admin"));
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// A load balancer that gives each client to the first proxy that greets. It listens until the test program ends.
fn balance(address: SocketAddr, proxies: [SocketAddr; 2]) {
    let listener = TcpListener::bind(address).expect("a port");
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || forward(&client, proxies));
        }
    });
}

fn forward(mut client: &TcpStream, proxies: [SocketAddr; 2]) -> Option<()> {
    let mut first = [0];
    let proxy = proxies.into_iter().find_map(|address| {
        let mut proxy = TcpStream::connect(address).ok()?;
        proxy.read_exact(&mut first).ok().map(|()| proxy)
    })?;
    client.write_all(&first).ok()?;
    thread::scope(|scope| {
        for (mut from, mut to) in [(client, &proxy), (&proxy, client)] {
            scope.spawn(move || {
                // The client reports a connection that has ended too early.
                let _ = io::copy(&mut from, &mut to);
                let _ = to.shutdown(Shutdown::Write);
            });
        }
    });
    Some(())
}

/// Clients that repeat their work until the operator is done.
#[derive(Default)]
struct Load {
    /// Complete rounds of Roundcube, and of mbsync.
    rounds: [AtomicUsize; 2],
    is_over: AtomicBool,
}

/// Ends the load, also when a thread of the test panics.
struct EndOfLoad<'a>(&'a Load);

impl Drop for EndOfLoad<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

impl Load {
    fn repeat(&self, client: usize, mut work: impl FnMut(usize)) {
        let _end = EndOfLoad(self);
        while !self.is_over.load(Ordering::Relaxed) {
            work(self.counts()[client]);
            self.rounds[client].fetch_add(1, Ordering::Relaxed);
            thread::sleep(BREATH);
        }
    }

    fn counts(&self) -> [usize; 2] {
        let rounds = self.rounds.each_ref();
        rounds.map(|count| count.load(Ordering::Relaxed))
    }

    /// Waits until each client has ended the round that it is in, and another one.
    fn wait_for_rounds(&self) {
        let before = self.counts();
        wait_until("both clients go on", PATIENCE, || {
            assert!(!self.is_over.load(Ordering::Relaxed), "a client has failed");
            let mut counts = self.counts().into_iter().zip(before);
            counts.all(|(now, before)| now >= before + 2)
        });
    }
}

fn subject(round: usize) -> String {
    format!("Subject: Number {round} of many")
}

fn send_by_roundcube(load: &Load, site: &Site, roundcube: SocketAddr) {
    let mut browser = Client::new();
    let mut ask = |order: Value| {
        let answer = browser.ask(&order);
        assert_eq!(answer["ok"], true, "{}: {answer}", order["do"]);
    };
    ask(json!({
        "do": "webmail.open", "session": "ann", "address": format!("http://{roundcube}"),
        "user": "ann", "password": site.password,
    }));
    load.repeat(0, |round| {
        let subject = subject(round).replace("Subject: ", "");
        ask(json!({"do": "webmail.send", "session": "ann", "subject": subject}));
    });
}

/// Each round uploads one new message of Ben's.
fn sync_by_mbsync(load: &Load, site: &Site, imap: SocketAddr) {
    let near = site.path().join("mbsync");
    for part in ["cur", "new", "tmp"] {
        fs::create_dir_all(near.join(part)).expect("a Maildir");
    }
    let settings = site.path().join("mbsyncrc");
    let text = format!(
        "IMAPStore far\nHost {}\nPort {}\nUser ben\nPass \"{}\"\nSSLType None\nAuthMechs LOGIN\n\n\
         MaildirStore near\nInbox {}\n\nChannel ben\nFar :far:\nNear :near:\nSyncState *\n",
        imap.ip(),
        imap.port(),
        site.password,
        near.display()
    );
    fs::write(&settings, text).expect("its settings");
    load.repeat(1, |round| {
        let message = format!("{}\n\nHello.\n", subject(round));
        fs::write(near.join(format!("new/{round}.ben")), message).expect("a message");
        let mut mbsync = Command::new("timeout");
        mbsync.arg(PATIENCE.as_secs().to_string());
        mbsync
            .args(["mbsync", "--config"])
            .arg(&settings)
            .arg("ben");
        let output = mbsync.output().expect("tests/setup.sh installs it");
        assert!(output.status.success(), "round {round}: {output:?}");
    });
}

fn drain_and_leave(load: &Load, site: &Site, proxies: &[Homing; 2]) {
    let _end = EndOfLoad(load);
    let [old, new] = [0, 1].map(|number| backend_address(site, number).to_string());
    load.wait_for_rounds();
    homing(&proxies[0], &["add", &new]);
    homing(
        &proxies[0],
        &["backend", "drain", &old, "--within", "10 min"],
    );
    wait_until("the backend is empty", 2 * PATIENCE, || {
        load.wait_for_rounds();
        let list = homing(&proxies[0], &["backend", "list", "--local", "--json"]);
        let backends: Vec<Value> = serde_json::from_str(&list).expect("JSON");
        backends
            .iter()
            .any(|row| row["address"] == old && row["drain"]["state"] == "done")
    });
    for proxy in proxies {
        // With a session in progress, which the command must not cut.
        wait_until("a session", PATIENCE, || {
            homing(proxy, &["user", "sessions", "--local", "--json"]).contains("\"protocol\"")
        });
        homing(proxy, &["leave", "--gentle", "10 min"]);
        load.wait_for_rounds();
        homing(proxy, &["proxy", "resume"]);
    }
}

/// Each of the first `count` subjects is in this Maildir once.
#[track_caller]
fn assert_has_each_once(maildir: &Path, count: usize) {
    let messages = ["cur", "new"].map(|part| read_all(&maildir.join(part)));
    let messages = messages.concat();
    for round in 0..count {
        let copies = messages.matches(&subject(round)).count();
        assert_eq!(copies, 1, "round {round} in {}", maildir.display());
    }
}

#[test]
fn no_request_of_roundcube_or_mbsync_fails_in_a_drain_and_a_leave() {
    let site = Site::new();
    let relay = Relay::start(site.address(9));
    let spec = DirectorTierSpec::new(ALL_24, ["ann", "ben"].map(User::proxied).into());
    let start = |number| start_backend(&site, &spec, number, backend_ports(&spec), relay.address);
    let backends = [0, 1].map(start);
    let [mail, other] = [0, 1].map(|number| site.path().join(format!("{}.mail", BACKENDS[number])));
    fs::remove_dir_all(&other).expect("its own mail directory");
    symlink(&mail, &other).expect("shared storage");
    let proxies = [1, 2].map(|host| start_proxy(&site, &spec, host));
    let at = |host: u8, port: u16| SocketAddr::from((site.address(host), port));
    balance(at(3, IMAP), [at(1, IMAP), at(2, IMAP)]);
    balance(at(3, SUBMISSION), [at(2, SUBMISSION), at(1, SUBMISSION)]);
    let roundcube = at(61, 8000);
    let _php = start_roundcube(&site, roundcube, at(3, IMAP), at(3, SUBMISSION));

    let load = Load::default();
    thread::scope(|scope| {
        scope.spawn(|| send_by_roundcube(&load, &site, roundcube));
        scope.spawn(|| sync_by_mbsync(&load, &site, at(3, IMAP)));
        drain_and_leave(&load, &site, &proxies);
    });

    let [sent, synced] = load.counts();
    for round in 0..sent {
        assert!(relay.has_read(&subject(round)), "round {round}");
    }
    assert_has_each_once(&mail.join("ann/.Sent"), sent);
    assert_has_each_once(&mail.join("ben"), synced);
    for backend in &backends {
        let log = backend.log_text();
        assert!(log.contains("user=<ann>") && log.contains("user=<ben>"));
    }
}
