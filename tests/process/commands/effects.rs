//! Clients see the effect of the requests that bring backends and proxies into service, and of those that only warn.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};

use homing_kit::e2e::backend_address;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_PORT, Tier};
use serde_json::json;

use crate::process::brute_force::bans::is_turned_away;
use crate::process::rig::stage::{checked_port, request};

/// New users of one sample. Their names are fixed, and so is their backend in a given hash ring.
const SAMPLE: usize = 60;
const CHECKED_PORT: u16 = 10_007;

/// Logs in users that the tier has not seen before.
#[derive(Default)]
struct NewUsers(Cell<usize>);

impl NewUsers {
    /// The backends at which the next sample is logged in, through the last proxy.
    fn backends(&self, tier: &Tier) -> Vec<usize> {
        let first = self.0.replace(self.0.get() + SAMPLE);
        let backend_of = |number| {
            let (_, response) = tier.try_login(tier.proxies.len() - 1, &format!("user{number}"));
            response.rsplit_once("Logged in at ")?.1.parse().ok()
        };
        Vec::from_iter(BTreeSet::from_iter(
            (first..first + SAMPLE).filter_map(backend_of),
        ))
    }
}

#[test]
fn new_users_go_to_the_backends_that_the_commands_have_put_into_service() {
    let tier = Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .configure(|settings, proxy| {
            settings.set(
                "director_mail_servers",
                &format!("\"{}\"", proxy.backend_ip(0)),
            )
        })
        .start();
    let (users, backend) = (NewUsers::default(), tier.backend(1));
    assert_eq!(users.backends(&tier), [0]);
    let follows = |line: &str, expected: &[usize]| {
        tier.answer(
            0,
            &Vec::from_iter(line.replace("HOST", &backend).split(' ')),
        );
        assert_eq!(users.backends(&tier), expected, "{line}");
    };
    follows("backend add HOST", &[0, 1]);
    fs::write(tier.path("dump"), tier.answer(0, &["dump", "--json"])).unwrap();
    follows("backend weight HOST 0", &[0]);
    follows("backend weight HOST 100", &[0, 1]);
    follows("backend disable --keep-users HOST", &[0]);
    follows("backend enable HOST", &[0, 1]);
    follows("backend drain HOST", &[0]);
    follows("backend drain --cancel HOST", &[0, 1]);
    follows("backend weight HOST 0", &[0]);
    follows("restore dump", &[0, 1]);
    follows("backend remove HOST", &[0]);
}

#[test]
fn a_held_backend_gets_users_although_its_check_fails_until_it_is_released() {
    let builder = Tier::builder().imap_backends(5);
    let listen = |number| checked_port((backend_address(builder.site(), number), CHECKED_PORT));
    let mut checked = Vec::from_iter((0..5).map(listen));
    let tier = builder.tcp_check(CHECKED_PORT, "fall = 1").start();
    let users = NewUsers::default();
    tier.answer(0, &["backend", "health", "hold", &tier.backend(4)]);
    // Backend 3 shows when health has acted.
    checked.truncate(3);
    wait_until("only the held backend stays", || {
        users.backends(&tier) == [0, 1, 2, 4]
    });
    assert_eq!(users.backends(&tier), [0, 1, 2, 4]);
    tier.answer(0, &["backend", "health", "release", &tier.backend(4)]);
    wait_until("it gets no users", || users.backends(&tier) == [0, 1, 2]);
}

#[test]
fn a_kick_reaches_a_proxy_only_while_that_is_in_the_ring() {
    // With fencing a removed proxy serves nobody.
    let builder = Tier::builder().set("director_fencing", "false");
    let tier = builder.proxies(2).imap_backends(1).start();
    let other = tier.proxy_ip(1).to_string();
    let kick_reaches = || {
        let mut session = tier.log_in(1, "ann");
        let (status, ..) = tier.run(0, &["user", "kick", "ann"]);
        status == 0 && !session.is_answered()
    };
    assert!(kick_reaches());
    tier.answer(0, &["proxy", "remove", &other, "--force"]);
    wait_until("the proxy serves alone", || !kick_reaches());
    tier.answer(0, &["proxy", "add", &other]);
    wait_until("the proxy is back", kick_reaches);
}

#[test]
fn clients_get_the_new_greeting_after_a_reload_and_after_an_upgrade() {
    let mut tier = Tier::builder().imap_backends(1).start_upgradable();
    for command in ["reload", "upgrade"] {
        let site = &mut tier.proxies[0].site;
        site.change("login_greeting", &format!("\"after the {command}\""));
        site.write();
        let greets = |tier: &Tier<_, _>| Client::connect(tier.imap(0)).1.ends_with(command);
        assert!(!greets(&tier));
        tier.answer(0, &[command]);
        if command == "upgrade" {
            tier.proxies[0].follow_log("has taken over");
        }
        assert!(greets(&tier), "{command}");
    }
}

#[test]
fn a_move_to_a_backend_that_is_down_warns() {
    let tier = Tier::builder().imap_backends(2).start();
    let [up, down] = [0, 1].map(|backend| tier.backend(backend));
    tier.answer(0, &["backend", "disable", &down]);
    let warning = format!("{down} is down");
    tier.expect(&["user", "move", "--dry-run", "ann", &down], 0, &warning);
    tier.expect(&["user", "move", "ann", &down], 0, &warning);
    assert!(tier.try_login(0, "ann").1.ends_with("Logged in at 1"));
    let body = json!({"backend": down}).to_string();
    let moved = request(&tier.proxies[0].site, "POST", "/users/ben/move", &body).expect(200);
    assert_eq!(moved.json()["is_down"], true);
    let said = tier.answer(0, &["user", "move", "cleo", &up]);
    assert!(!said.contains("is down"), "{said}");
}

#[test]
fn the_end_of_a_ban_names_a_wider_one_that_still_holds() {
    let tier = Tier::builder().imap_backends(1).start();
    let ban = |network| tier.answer(0, &["ban", network, "--for", "1h"]);
    let is_banned = || is_turned_away(Ipv4Addr::new(127, 0, 0, 5), tier.imap(0));
    let end_by_http = |path| {
        request(&tier.proxies[0].site, "DELETE", path, "")
            .expect(200)
            .json()
    };
    ban("127.0.0.4/30");
    ban("127.0.0.5");
    tier.expect(
        &["ban", "127.0.0.5", "--end"],
        0,
        "that of 127.0.0.4/30 still holds",
    );
    assert!(is_banned());
    ban("127.0.0.5");
    assert_eq!(
        end_by_http("/bans/127.0.0.5"),
        json!({"state": "done", "wider_bans": ["127.0.0.4/30"]})
    );

    ban("127.0.0.6");
    assert_eq!(
        end_by_http("/bans/127.0.0.4%2F30"),
        json!({"state": "done"})
    );
    assert!(!is_banned());
    assert_eq!(tier.answer(0, &["ban", "127.0.0.6", "--end"]), "");
}

#[test]
fn a_ban_of_what_top_prints_turns_away_the_whole_ipv6_network() {
    let tier = Tier::builder()
        .imap_backends(1)
        .set("haproxy_trusted_networks", "\"127.0.0.1\"")
        .listener(
            "imap",
            IMAP_PORT + 1,
            "haproxy = true\nhaproxy_secured = true",
        )
        .start();
    let connect = |client: &str| {
        let mut socket = TcpStream::connect((tier.proxy_ip(0), IMAP_PORT + 1)).unwrap();
        let header = format!("PROXY TCP6 {client} 2001:db8::1 4711 143\r\n");
        socket.write_all(header.as_bytes()).unwrap();
        Client::over(socket)
    };
    let _sessions = ["2001:db8:0:7::5", "64:ff9b::c000:205"].map(|client| {
        let (mut session, _) = connect(client);
        let response = session.ask("a LOGIN ann secret");
        assert!(response.starts_with("a OK"), "{response}");
        session
    });
    let top = tier.answer(0, &["top"]);
    let printed = |start| {
        top.split_whitespace()
            .find(|word| word.starts_with(start))
            .expect(&top)
    };
    assert_eq!(
        printed("64:ff9b:"),
        "64:ff9b::c000:205",
        "one client behind NAT64"
    );
    tier.answer(0, &["ban", printed("2001:db8:"), "--for", "1h"]);
    assert_eq!(connect("2001:db8:0:7::6").1, "");
    assert!(connect("2001:db8:0:8::6").1.starts_with("* OK"));

    let report = request(&tier.proxies[0].site, "GET", "/tier", "").json();
    let mut clients = report["clients"].as_array().unwrap().iter();
    let client = clients
        .find(|client| client["name"] == "2001:db8:0:7::")
        .unwrap();
    assert_eq!(client["network"], "2001:db8:0:7::/64");
}
