//! Dovecot's auth says who may log in, and is not always there.

use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::process::rig::lmtp_backend::{codes, connect, envelope, lmtp_tier};
use crate::process::rig::stage::{Ground, Stage, give, lone, open_to_all};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{SOON, Site, wait_until};

pub const GREETING: &[u8] = b"VERSION\t1\t2\nMECH\tPLAIN\tplaintext\nMECH\tXOAUTH2\tplaintext\n\
    MECH\tSCRAM-SHA-256\nSPID\t1\nCUID\t1\nCOOKIE\t0123456789abcdef0123456789abcdef\nDONE\n";

/// An auth that lets everybody in, but for `wait`, who gets no answer. It reports each connection that has asked, so that
/// a test can end it. Only `gold` has a tag, and only `hasty` does not wait.
/// The backend hangs up after the first login of `once`.
pub fn start(path: &Path) -> Receiver<UnixStream> {
    let listener = listen(path);
    let (asked, connections) = channel();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let asked = asked.clone();
            // An error means that the other side has gone.
            thread::spawn(move || serve(&stream, &asked));
        }
    });
    connections
}

/// A proxy that runs already must not find the socket before it has its mode.
pub fn listen(path: &Path) -> UnixListener {
    let new = path.with_extension("new");
    let listener = UnixListener::bind(&new).unwrap();
    std::fs::set_permissions(&new, PermissionsExt::from_mode(0o777)).unwrap();
    std::fs::rename(&new, path).unwrap();
    listener
}

fn serve(mut stream: &UnixStream, asked: &Sender<UnixStream>) -> std::io::Result<()> {
    stream.write_all(GREETING)?;
    for line in BufReader::new(stream).lines() {
        let line = line?;
        let fields: Vec<&str> = line.split('\t').collect();
        let ["AUTH", id, ..] = fields[..] else {
            continue;
        };
        // What `wait` and a password say as PLAIN.
        if line.contains("resp=AHdhaXQA") {
            let _ = asked.send(stream.try_clone()?);
        } else if line.contains("resp=AGdvbGQA") {
            writeln!(
                stream,
                "OK\t{id}\tuser=gold\tproxy\tdirector_tag=gold\tpass=secret"
            )?;
        } else if line.contains("resp=AGhhc3R5A") {
            writeln!(
                stream,
                "OK\t{id}\tuser=hasty\tproxy\tproxy_timeout=1\tpass=secret"
            )?;
        } else if line.contains("resp=AG9uY2UA") {
            writeln!(stream, "OK\t{id}\tuser=once\tproxy\tpass=once")?;
        } else {
            writeln!(stream, "OK\t{id}\tuser=ann\tproxy\tpass=secret")?;
        }
    }
    Ok(())
}

#[test]
fn logins_wait_while_auth_is_started_again() {
    let stage = Stage::start(|site| {
        open_to_all(&site);
        lone(site).set("mail_auth", "\"dovecot\"")
    });
    let auth = stage.homing.site.path("auth-login");
    let login = {
        let imap = stage.imap;
        thread::spawn(move || {
            let (mut reader, _) = Client::connect(imap);
            reader.ask("a LOGIN ann x")
        })
    };
    let connections = start(&auth);
    let answer = login.join().unwrap();
    assert!(answer.starts_with("a OK"), "{answer}");

    // Who waits when the connection is lost reads of it, and keeps the password.
    let (mut reader, _) = Client::connect(stage.imap);
    reader.send_raw(b"a LOGIN wait x\r\n");
    let connection = connections.recv_timeout(SOON).expect("auth is asked");
    connection.shutdown(std::net::Shutdown::Both).unwrap();
    let answer = reader.line();
    let text = "a NO [UNAVAILABLE] Temporary authentication failure. [";
    assert!(answer.starts_with(text), "{answer}");
    let answer = reader.ask("b LOGIN ann x");
    assert!(answer.starts_with("b OK"), "{answer}");
}

#[test]
fn recipients_wait_while_auth_is_started_again() {
    let tier = lmtp_tier(1).set("mail_auth", "\"dovecot\"").start();
    let proxy = &tier.proxies[0];
    let mut client = connect(&tier);
    assert_eq!(envelope(&mut client, &["ann"]), ["451"], "auth stays away");

    client.send(b"RCPT TO:<ben>\r\n");
    thread::sleep(Duration::from_millis(1500));
    let userdb = listen(&proxy.site.path("auth-userdb"));
    thread::spawn(move || {
        let mut stream = &userdb.accept()?.0;
        stream.write_all(b"VERSION\t1\t1\nSPID\t7\n")?;
        for line in BufReader::new(stream).lines() {
            if let ["PASS", id, user, ..] = Vec::from_iter(line?.split('\t'))[..] {
                writeln!(stream, "PASS\t{id}\tuser={user}\tproxy")?;
            }
        }
        std::io::Result::Ok(())
    });
    assert_eq!(codes(&mut client, 1), ["250"]);
    assert!(tier.backends[0].has_read("<ben>"));
}

#[test]
fn after_a_reload_auth_is_asked_and_readers_are_offered_what_it_lists() {
    let mut stage = Stage::start(|site| {
        open_to_all(&site);
        start(&site.path("auth-login"));
        lone(site)
    });
    let imap = stage.imap;
    let greeting = || Client::connect(imap).1;
    assert!(greeting().contains(" AUTH=PLAIN AUTH=LOGIN]"));
    let site = &mut stage.homing.site;
    site.change("mail_auth", "\"dovecot\"");
    site.write();
    stage.homing.signal(Signal::SIGHUP);
    wait_until("the offer of auth", || {
        greeting().contains(" AUTH=PLAIN AUTH=LOGIN AUTH=XOAUTH2 AUTH=SCRAM-SHA-256]")
    });
    // It lets everybody in, with another password than this one.
    let (mut reader, _) = Client::connect(imap);
    let answer = reader.ask("a LOGIN ann x");
    assert!(answer.starts_with("a OK"), "{answer}");
}

#[test]
fn a_user_gets_a_backend_with_the_tag_that_auth_says() {
    let ground = Ground::new(4, |at, address| Backend::start(address, OFFER, at));
    let [first, last, tagged] = [11, 13, 14].map(|host| ground.network.address(host));
    open_to_all(&ground.site);
    start(&ground.site.path("auth-login"));
    let servers = format!("\"{first}-{last} {tagged}@gold\"");
    let site = lone(ground.site)
        .set("director_mail_servers", &servers)
        .set("mail_auth", "\"dovecot\"");
    let stage = Stage {
        homing: site.start(),
        backends: ground.backends,
        imap: ground.imap,
        network: ground.network,
    };
    assert_eq!(stage.home("gold"), 3);
    assert!(stage.home("ann") < 3, "no tag");
}

#[test]
fn a_login_that_waits_too_long_for_its_turn_at_the_backend_fails_temporarily() {
    let stage = Stage::with_offers(&[OFFER], |site| {
        open_to_all(&site);
        start(&site.path("auth-login"));
        let site = lone(site).set("mail_auth", "\"dovecot\"");
        site.set("mail_backend_max_logins", "1")
    });
    let held = stage.backends[0].hold_logins();
    let [(mut ann, _), (mut hasty, _)] = [stage.imap; 2].map(Client::connect);
    ann.send_raw(b"a LOGIN ann x\r\n");
    wait_until("it is there", || stage.backends[0].has_read(" LOGIN "));
    let answer = hasty.ask("a LOGIN hasty x");
    assert!(answer.starts_with("a NO [UNAVAILABLE]"), "{answer}");
    stage.homing.wait_said("mail_backend_max_logins = 1");
    drop(held);
    assert!(ann.line().starts_with("a OK"));
    assert!(!stage.backends[0].has_read("hasty"));
    assert!(hasty.ask("b LOGIN ann x").starts_with("b OK"));
}

#[test]
fn a_claim_that_waits_for_the_ring_ends_with_its_login() {
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    open_to_all(&ground.site);
    start(&ground.site.path("auth-login"));
    let [own, other, backend] = [1, 2, 11].map(|host| ground.network.address(host));
    let member = |site: Site, host: Ipv4Addr| {
        let listener = format!("[[listener]]\ntype = \"ring\"\naddress = \"{host}:9090\"\n");
        site.set("director_servers", &format!("\"{own}:9090 {other}:9090\""))
            .append(&listener)
    };
    let other = member(Site::new().alone(), other)
        .set("director_mail_servers", &format!("\"{backend}\""))
        .start();
    let site = lone(member(ground.site, own)).set("mail_auth", "\"dovecot\"");
    let stage = Stage {
        homing: site.start(),
        backends: ground.backends,
        imap: ground.imap,
        network: ground.network,
    };
    let is_synced = || stage.http("/metrics").contains("\nhoming_ring_synced 1");
    wait_until("the ring is synced", is_synced);

    // The ring loses its sync while the backend checks both passwords.
    let held = stage.backends[0].hold_logins();
    let [(mut once, _), (mut hasty, _)] = [stage.imap; 2].map(Client::connect);
    once.send_raw(b"a LOGIN once x\r\n");
    hasty.send_raw(b"a LOGIN hasty x\r\n");
    wait_until("both logins are at the backend", || {
        stage.backends[0].count_read(" LOGIN ") == 2
    });
    other.signal(Signal::SIGSTOP);
    thread::scope(|scope| {
        scope.spawn(|| give(&stage.homing, &["update", &backend.to_string(), "99"]));
        wait_until("the ring is not synced", || !is_synced());
        drop(held);
        let answer = hasty.line();
        assert!(answer.starts_with("a NO [UNAVAILABLE]"), "{answer}");
        stage.homing.wait_said("connection closed by the backend");
        other.signal(Signal::SIGCONT);
    });
    let answer = once.line();
    assert!(answer.starts_with("a OK"), "{answer}");
    assert_eq!(once.ask("b NOOP"), "b OK done NOOP");
    assert!(hasty.ask("b NOOP").starts_with("b OK"));
    assert_eq!(stage.homing.users(), 1, "hasty has not logged in");
    let answer = hasty.ask("c LOGIN ann x");
    assert!(answer.starts_with("c OK"), "{answer}");
}

/// Auth gives all ways to type a mailbox's name one name, whatever the settings say.
#[test]
fn sessions_whose_mailbox_auth_has_named_outlive_new_rules_for_names() {
    let mut stage = Stage::start(|site| {
        open_to_all(&site);
        start(&site.path("auth-login"));
        lone(site).set("mail_auth", "\"dovecot\"")
    });
    let (mut reader, _) = Client::connect(stage.imap);
    assert!(reader.ask("a LOGIN ann x").starts_with("a OK"));
    let site = &mut stage.homing.site;
    site.change("auth_default_domain", "\"example.org\"");
    site.write();
    stage.homing.signal(Signal::SIGHUP);
    stage.homing.wait_said("reload: auth_default_domain");
    // Sessions are looked after once a second.
    for _ in 0..25 {
        assert!(reader.ask("b NOOP").starts_with("b OK"));
        thread::sleep(Duration::from_millis(100));
    }
}
