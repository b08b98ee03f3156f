//! Another mail proxy in front, which names its clients.

use std::net::{Ipv4Addr, SocketAddr};
use std::thread;

use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::services::{ALL, Spoken};
use crate::process::rig::stage::{Stage, lone, lone_site, order, without_root};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Homing, Site, wait_until};

/// Where proxies of this machine connect from.
const PROXY: Ipv4Addr = Ipv4Addr::LOCALHOST;

fn client(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 9, last)
}

#[test]
fn a_homing_in_front_names_its_clients() {
    let trusted = format!("\"{PROXY}\"");
    let behind = Stage::start(|site| lone(site).set("login_trusted_networks", &trusted));
    let network = Network::claim();
    let front = lone_site(&network)
        .set(
            "director_mail_servers",
            &format!("\"{}\"", behind.imap.ip()),
        )
        .set("imap_backend_port", &behind.imap.port().to_string())
        .start();
    let imap = SocketAddr::from((network.address(1), 1143));
    let (mut reader, _) = Client::over(connect_from(client(1), imap));
    let answer = reader.ask("a LOGIN ann secret");
    assert!(answer.starts_with("a OK"), "{answer}");

    // Both logs have the same words for the login, with the name of the session.
    let who = format!(
        "user=<ann>, method=PLAIN, rip={}, lip={}",
        client(1),
        imap.ip()
    );
    front.wait_said(&who);
    let log = front.log();
    let at = log.find(&who).expect("it was there");
    let whole = log[at..].lines().next().unwrap_or_default();
    assert!(whole.contains("session=<"), "{whole}");
    behind.homing.wait_said(whole);
    let told = |text: &str| behind.backends.iter().any(|it| it.has_read(text));
    assert!(told(&format!("\"x-originating-ip\" \"{}\"", client(1))));
    assert!(told("\"x-proxy-ttl\" \"5\""));

    // A ban is one of the client, not of the proxy.
    let ban = ["ban", &client(2).to_string(), "--for", "1 hour"];
    assert_eq!(order(&behind.homing.site, &ban), (0, String::new()));
    for (last, is_banned) in [(2, true), (3, false)] {
        let (mut reader, _) = Client::over(connect_from(PROXY, behind.imap));
        let id = format!("a ID (\"x-originating-ip\" \"{}\")\r\n", client(last));
        reader.send_raw(id.as_bytes());
        assert_eq!(reader.is_cut_off(), is_banned, "{last}");
    }
    let ban = ["ban", &PROXY.to_string(), "--for", "1 hour"];
    assert_eq!(order(&behind.homing.site, &ban).0, 75);
}

#[test]
fn a_client_cannot_change_its_own_address() {
    let trusted = format!("\"{PROXY}\"");
    let stage = Stage::start(|site| site.set("login_trusted_networks", &trusted));
    let (mut reader, _) = Client::over(connect_from(client(4), stage.imap));
    let answer = reader.ask("a ID (\"x-originating-ip\" \"192.0.2.9\" \"x-session-id\" \"mine\")");
    assert_eq!(answer, "a OK ID completed.");
    assert!(reader.ask("b LOGIN ann secret").starts_with("b OK"));
    let who = format!("user=<ann>, method=PLAIN, rip={}, ", client(4));
    stage.homing.wait_said(&who);
    let told = |text: &str| stage.backends.iter().any(|it| it.has_read(text));
    assert!(told(&format!("\"x-originating-ip\" \"{}\"", client(4))));
    assert!(!told("192.0.2.9") && !told("mine"));
}

/// Two proxies, each the only backend of the other, without a word on trust.
fn circle(spoken: Spoken, network: &Network) -> [Homing; 2] {
    let [one, two] = [1, 2].map(|host| SocketAddr::from((network.address(host), 10_000)));
    [(one, two), (two, one)].map(|(own, other)| {
        let name = spoken.name;
        without_root(lone(Site::new()))
            .set("director_mail_servers", &format!("\"{}\"", other.ip()))
            .set(&format!("{name}_backend_port"), &other.port().to_string())
            .append(&format!(
                "[[listener]]\ntype = \"{name}\"\naddress = \"{own}\"\n"
            ))
            .start()
    })
}

#[test]
fn a_login_that_goes_in_a_circle_ends() {
    let try_login = |spoken: Spoken| {
        let network = Network::claim();
        let proxies = circle(spoken, &network);
        let (mut reader, _) = spoken.connect((network.address(1), 10_000).into());
        let answer = reader.say(&spoken.login("ann", "secret"));
        let is_known = answer.starts_with(spoken.ok) || answer == spoken.refused;
        assert!(!is_known, "a temporary failure: {answer}");
        wait_until("a proxy logs the loop", || {
            let log = proxies.each_ref().map(Homing::log).concat();
            log.contains("proxies appear to be looping?")
        });
    };
    // At the same time: each takes as long as a client waits for a backend.
    thread::scope(|scope| {
        for spoken in ALL {
            scope.spawn(move || try_login(spoken));
        }
    });
}
