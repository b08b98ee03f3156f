//! Clients that an operator has had turned away.

use std::io::{ErrorKind, Read};
use std::net::{Ipv4Addr, SocketAddr};

use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::stage::{Stage, give, list, lone, order};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Homing, SOON, Site, wait_until};
use homing_kit::tier::Tier;

/// Whether Homing closes the connection without a word.
pub fn is_turned_away(from: Ipv4Addr, to: SocketAddr) -> bool {
    let mut socket = connect_from(from, to);
    socket.set_read_timeout(Some(SOON)).unwrap();
    match socket.read(&mut [0; 64]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

#[test]
fn a_ban_ends_connections_before_their_login_and_no_session() {
    let stage = Stage::start(lone);
    let connect = |last: u8| {
        let from = Ipv4Addr::new(127, 0, 0, last);
        Client::over(connect_from(from, stage.imap)).0
    };
    let (mut guesser, mut session, mut other) = (connect(5), connect(5), connect(6));
    assert!(session.ask("a LOGIN ann secret").starts_with("a OK"));
    let ban = ["ban", "127.0.0.5", "--for", "1 hour", "--why", "guesses"];
    assert_eq!(order(&stage.homing.site, &ban), (0, String::new()));
    assert_eq!(guesser.line(), "", "closed without a word");
    assert_eq!(session.ask("b NOOP"), "b OK done NOOP");
    assert!(other.ask("a LOGIN ben secret").starts_with("a OK"));
}

#[test]
fn clients_are_turned_away_until_their_ban_ends() {
    let trusted = "\"127.0.0.9\"";
    let stage = Stage::start(|site| lone(site).set("mail_unlimited_networks", trusted));
    let site = &stage.homing.site;
    let [bad, good] = [5, 6].map(|last| Ipv4Addr::new(127, 0, 0, last));
    assert!(!is_turned_away(bad, stage.imap));
    let ban = ["ban", "127.0.0.4/31", "--for", "1 hour", "--why", "guesses"];
    assert_eq!(order(site, &ban), (0, String::new()));
    assert!(is_turned_away(bad, stage.imap));
    let counter = "homing_mail_banned_connections_total";
    stage.wait_metrics(counter, &[format!("{counter} 1.0")]);
    let (mut reader, _) = Client::over(connect_from(good, stage.imap));
    assert!(reader.ask("a LOGIN ann secret").starts_with("a OK"));

    let (status, text) = order(site, &["ban", "--json"]);
    let bans: serde_json::Value = serde_json::from_str(&text).expect(&text);
    assert_eq!((status, bans.as_array().map(Vec::len)), (0, Some(1)));
    assert_eq!(bans[0]["network"], "127.0.0.4/31");
    assert_eq!(bans[0]["why"], "guesses");
    let left = bans[0]["seconds_left"].as_u64();
    assert!(left > Some(3500) && left <= Some(3600), "{text}");
    let by = bans[0]["by"].as_str().unwrap_or_default();
    assert!(by.contains("uid "), "{text}");

    let (status, text) = order(site, &["ban", "127.0.0.5", "--end"]);
    assert!(
        status == 68 && text.contains("end that of 127.0.0.4/31"),
        "{text}"
    );
    assert_eq!(order(site, &["ban", "127.0.0.4/31", "--end"]).0, 0);
    assert!(!is_turned_away(bad, stage.imap));
    assert_eq!(order(site, &["ban", "127.0.0.4/31", "--end"]).0, 68);
    // fail2ban's way to say: for good.
    assert_eq!(order(site, &["ban", "192.0.2.7", "--for", "-1"]).0, 0);
    assert_eq!(order(site, &["ban", "192.0.2.7", "--end"]).0, 0);
    let (status, text) = order(site, &["ban", "127.0.0.0/24", "--for", "60"]);
    assert_eq!(status, 75);
    assert!(text.contains("never banned"), "{text}");
    for wrong in [&["ban", "127.0.0.5"][..], &["ban", "ann", "--for", "60"]] {
        assert_ne!(order(site, wrong).0, 0, "{wrong:?}");
    }
}

#[test]
fn a_ban_holds_at_all_proxies_survives_a_restart_and_ends_everywhere() {
    let mut tier = Tier::builder()
        .proxies(3)
        .imap_backends(3)
        .set_path("state_path", "state")
        .start();
    let client = Ipv4Addr::new(127, 0, 0, 5);
    let imap = [0, 1, 2].map(|proxy| tier.imap(proxy));
    let refuses = |proxy: usize| is_turned_away(client, imap[proxy]);
    let proxies = &mut tier.proxies;
    let is_saved = |site: &Site| {
        let records = std::fs::read_to_string(site.path("state.records"));
        records.is_ok_and(|it| it.contains("127.0.0.5/32"))
    };
    give(
        &proxies[0],
        &["ban", "127.0.0.5", "--for", "1 hour", "--why", "guesses"],
    );
    wait_until("all have the ban", || {
        proxies.iter().all(|it| is_saved(&it.site))
    });
    assert_eq!([0, 1, 2].map(refuses), [true; 3]);
    assert_eq!(list(&proxies[2], &["ban"])[0]["why"], "guesses");

    // A power cut. The first to return has only its own disk.
    proxies.iter_mut().for_each(Homing::kill);
    proxies[1].start_again();
    assert!(refuses(1));
    proxies[2].start_again();
    give(&proxies[2], &["ban", "127.0.0.5", "--end"]);
    wait_until("the ban has ended at the other one", || !refuses(1));
    // This one has missed the end.
    proxies[0].start_again();
    wait_until("it has ended there too", || !refuses(0));
    assert!(proxies.iter().all(|it| list(it, &["ban"]).is_empty()));
}

#[test]
fn a_ban_expires() {
    let stage = Stage::start(lone);
    give(&stage.homing, &["ban", "127.0.0.5", "--for", "1"]);
    let client = Ipv4Addr::new(127, 0, 0, 5);
    wait_until("it has expired", || !is_turned_away(client, stage.imap));
    assert!(list(&stage.homing, &["ban"]).is_empty());
}
