//! A proxy stands still, is fenced, is upgraded or is still stopping. No user gets onto two backends by that.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::process::rig::client::Client;
use crate::process::rig::stage::{
    Ground, http, list, lone, open_to_all, order, ring_member, start_ring,
};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Homing, Site, wait_until};

fn backends(network: &Network) -> [Backend; 3] {
    [0, 1, 2].map(|at| Backend::start((network.address(11 + at), 10_143).into(), OFFER, at.into()))
}

fn imap(network: &Network, proxy: u8) -> SocketAddr {
    (network.address(1 + proxy), 1143).into()
}

/// A session in the middle of a command, which a process that is ending waits for.
fn busy(imap: SocketAddr, name: &str) -> Client {
    let mut client = Client::log_in(imap, name);
    assert_eq!(client.ask("b NOOP"), "b OK done NOOP");
    client.send_raw(b"c NO");
    client
}

#[test]
fn a_proxy_that_stood_still_relays_nothing_for_a_user_who_was_moved() {
    let network = Network::claim();
    let backends = backends(&network);
    let proxies = start_ring((0..3).map(|at| ring_member(&network, at, 3)).collect());
    let [mut ann, mut ben] = ["ann", "ben"].map(|name| Client::log_in(imap(&network, 2), name));
    let home = || list(&proxies[0], &["status", "ann"])[0]["current"].clone();
    wait_until("proxy 0 knows the user", || !home().is_null());
    let all = [11, 12, 13].map(|last| network.address(last).to_string());
    let new = all.iter().find(|it| home() != **it).unwrap();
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
    let sleeper = json!([format!("{}:19190", network.address(3))]);
    wait_until("the ring has given it up", || {
        unconfirmed(&["kick", "cleo"]).0 == sleeper
    });
    assert_eq!(unconfirmed(&["move", "ann", new]), (sleeper, true));
    ann.send_raw(b"x APPEND stale\r\n");
    proxies[2].signal(Signal::SIGCONT);

    assert_eq!(ben.ask("b NOOP"), "b OK done NOOP");
    assert!(ann.is_cut_off());
    assert!(!backends.iter().any(|it| it.has_read("stale")));
    assert_eq!(list(&proxies[2], &["status", "ann"])[0]["current"], **new);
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
    let network = Network::claim();
    let _backends = backends(&network);
    let _other = ring_member(&network, 1, 2).start();
    let site = ring_member(&network, 0, 2).set("shutdown_timeout", "\"60 s\"");
    open_to_all(&site);
    let mut line = Line::start(site);
    let mut old = busy(imap(&network, 0), "ann");
    line.succeed();
    sleep(Duration::from_secs(6));
    assert_eq!(old.say("OP"), "c OK done NOOP");
}

#[test]
fn a_proxy_serves_with_a_witness_and_is_fenced_without_a_majority() {
    let network = Network::claim();
    let _backends = backends(&network);
    let fenced = |site: Site| site.set("director_fencing", "true");
    let directors = [1, 2, 3].map(|last| format!("{}:19190", network.address(last)));
    let witness = lone(Site::new())
        .set("director_servers", &format!("{:?}", directors.join(" ")))
        .set(
            "director_mail_servers",
            &format!("\"{}\"", network.address(11)),
        )
        .append(&format!(
            "[[listener]]\ntype = \"ring\"\naddress = \"{}\"\n",
            directors[2]
        ));
    let mut witness = fenced(witness).start();
    let mut other = fenced(ring_member(&network, 1, 3)).start();
    let site = fenced(ring_member(&network, 0, 3)).set("shutdown_timeout", "\"60 s\"");
    open_to_all(&site);
    let mut line = Line::start(site);
    let is_fenced = |line: &Line| {
        let metrics = http(&line.site, "/metrics");
        let (_, rest) = metrics
            .split_once("\nhoming_fencing_lease_seconds ")
            .unwrap();
        rest.lines().next().unwrap().parse::<f64>().unwrap() < 1.0
    };
    wait_until("it has a lease", || !is_fenced(&line));
    let proxy = imap(&network, 0);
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
