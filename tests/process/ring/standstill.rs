//! A proxy stands still, is fenced, is upgraded or is still stopping. No user gets onto two backends by that.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::process::rig::stage::{Ground, http, lone, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Homing, Site, wait_for, wait_until};
use homing_kit::tier::{RING_PORT, Tier};

/// A session in the middle of a command, which a process that is ending waits for.
fn busy(imap: SocketAddr, name: &str) -> Client {
    let mut client = Client::log_in(imap, name);
    assert_eq!(client.ask("b NOOP"), "b OK done NOOP");
    client.send_raw(b"c NO");
    client
}

#[test]
fn a_proxy_that_stood_still_relays_nothing_for_a_user_who_was_moved() {
    let tier = Tier::builder()
        .set("director_fencing", "false")
        .proxies(3)
        .imap_backends(3)
        .start();
    let proxies = &tier.proxies;
    let [mut ann, mut ben] = ["ann", "ben"].map(|name| tier.log_in(2, name));
    let old = wait_for("proxy 0 knows the user", || tier.backend_of(0, "ann"));
    let new = usize::from(old == 0);
    let unconfirmed = |words: &[&str]| {
        let (status, said) = order(&proxies[0].site, &[words, &["--json"]].concat());
        assert_eq!(status, 0, "{said}");
        let mut documents = serde_json::Deserializer::from_str(&said).into_iter::<Value>();
        let document = documents.next().unwrap().unwrap();
        (
            document["unconfirmed_directors"].clone(),
            said.contains("not confirmed by"),
        )
    };
    assert_eq!(unconfirmed(&["kick", "cleo"]), (json!([]), false));

    proxies[2].signal(Signal::SIGSTOP);
    let sleeper = json!([tier.proxy(2)]);
    wait_until("the ring has given it up", || {
        unconfirmed(&["kick", "cleo"]).0 == sleeper
    });
    assert_eq!(
        unconfirmed(&["move", "ann", &tier.backend(new)]),
        (sleeper, true)
    );
    ann.send_raw(b"x APPEND stale\r\n");
    proxies[2].signal(Signal::SIGCONT);

    assert_eq!(ben.ask("b NOOP"), "b OK done NOOP");
    assert!(ann.is_cut_off());
    assert!(!tier.backends.iter().any(|it| it.has_read("stale")));
    assert_eq!(tier.backend_of(2, "ann"), Some(new));
}

#[test]
fn no_login_comes_before_the_last_session_of_a_process_that_is_stopping() {
    let ground = Ground::new(2, |at, address| Backend::start(address, OFFER, at));
    let second = Site::new();
    let first = ground.site.alone().start();
    let mut old = busy(ground.imap, "ann");
    first.signal(Signal::SIGTERM);
    wait_until("the port is free", || {
        std::net::TcpStream::connect(ground.imap).is_err()
    });
    let command = second.command();
    std::fs::copy(first.site.config(), second.config()).unwrap();
    let _second = Homing::start(second, command);
    let mut new = Client::log_in(ground.imap, "ann");
    old.send_raw(b"OP\r\n");
    assert!(old.is_cut_off());
    assert_eq!(new.ask("b NOOP"), "b OK done NOOP");
}

#[test]
fn sessions_of_the_old_process_outlast_its_last_permit() {
    let mut tier = Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .set("shutdown_timeout", "\"60 s\"")
        .start_upgradable();
    let mut old = busy(tier.imap(0), "ann");
    tier.proxies[0].succeed();
    sleep(Duration::from_secs(6));
    assert_eq!(old.say("OP"), "c OK done NOOP");
}

#[test]
fn a_proxy_serves_with_a_witness_and_is_fenced_without_a_majority() {
    let tier = Tier::builder()
        .proxies(3)
        .imap_backends(3)
        .set("director_fencing", "true")
        .without_proxies();
    let members = [0, 1, 2].map(|proxy| tier.proxy(proxy)).join(" ");
    let mut witness = lone(Site::new())
        .set("director_servers", &format!("{members:?}"))
        .set("director_mail_servers", &format!("{:?}", tier.backend(0)))
        .set("director_fencing", "true")
        .listen("ring", (tier.proxy_ip(2), RING_PORT).into(), "")
        .start();
    let mut other = tier.settings(1).start();
    let mut line = Line::start(tier.settings(0).set("shutdown_timeout", "\"60 s\""));
    let is_fenced = |line: &Line| {
        let metrics = http(&line.site, "/metrics");
        let (_, rest) = metrics
            .split_once("\nhoming_fencing_lease_seconds ")
            .unwrap();
        rest.lines().next().unwrap().parse::<f64>().unwrap() < 1.0
    };
    wait_until("it has a lease", || !is_fenced(&line));
    let proxy = tier.imap(0);
    let [mut finished, mut left] = ["ann", "ben"].map(|name| busy(proxy, name));

    other.kill();
    line.succeed();
    let mut new = Client::log_in(proxy, "ann");
    assert_eq!(finished.say("OP"), "c OK done NOOP");

    witness.kill();
    wait_until("its lease has expired", || is_fenced(&line));
    assert!(new.is_cut_off() && left.is_cut_off());
    let answer = Client::connect(proxy).0.ask("a LOGIN ann secret");
    assert!(answer.starts_with("a NO [UNAVAILABLE]"), "{answer}");
    let said = http(&line.site, "/api/v1/status");
    assert!(said.contains("the proxy is fenced, with 1 of 3"), "{said}");
    assert!(said.contains(r#""not_ready":"fenced""#), "{said}");

    witness.start_again();
    other.start_again();
    wait_until("it has a lease again", || !is_fenced(&line));
    Client::log_in(proxy, "ann");
}
