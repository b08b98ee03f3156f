//! Mail clients that connect to Homing itself, which logs them in to real backends.

use std::process::Command;

use serde_json::{Value, json};

use crate::interop::rig::cases::{ALL_23, ALL_24};
use homing_kit::e2e::dovecot::HOMING;
use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE, User,
    wait_until,
};

/// In front of the listeners that the rig adds; for each driver.
macro_rules! settings {
    ($driver:literal) => {
        concat!(
            "io_driver = \"",
            $driver,
            r#""
imap_backend_port = 10143
pop3_backend_port = 10110
managesieve_backend_port = 10419
submission_backend_port = 10587

[[listener]]
type = "imap"
address = "@ADDRESS@:1143"

[[listener]]
type = "imap"
address = "@ADDRESS@:993"

[[listener]]
type = "pop3"
address = "@ADDRESS@:1110"

[[listener]]
type = "pop3"
address = "@ADDRESS@:1995"
ssl = true

[[listener]]
type = "managesieve"
address = "@ADDRESS@:4190"

[[listener]]
type = "submission"
address = "@ADDRESS@:1587"

[[listener]]
type = "submission"
address = "@ADDRESS@:465"
"#
        )
    };
}
/// Settings that use io_uring where the machine allows it.
pub const BY_DEFAULT: &str = settings!("auto");
pub const BY_EPOLL: &str = settings!("epoll");

#[test]
fn both_ways_in_lead_to_one_backend_23() {
    both(ALL_23, BY_DEFAULT);
}

#[test]
fn both_ways_in_lead_to_one_backend_24() {
    both(ALL_24, BY_DEFAULT);
}

#[test]
fn both_ways_in_lead_to_one_backend_by_epoll_23() {
    both(ALL_23, BY_EPOLL);
}

#[test]
fn both_ways_in_lead_to_one_backend_by_epoll_24() {
    both(ALL_24, BY_EPOLL);
}

/// A command for a client of Homing's own proxy.
pub fn order(tier: &DirectorTier, action: &str, port: u16, user: &str) -> Value {
    let mut order = tier.order(action, user);
    order["host"] = json!(tier.site.address(31));
    order["port"] = json!(port);
    order
}

/// Reads a user's mail through Homing's own proxy; the backend that had it.
pub fn visit(
    tier: &DirectorTier,
    client: &mut Client,
    action: &str,
    port: u16,
    user: &str,
) -> String {
    let answer = client.ask(&order(tier, action, port, user));
    let backend = answer["backend"].as_str();
    backend
        .unwrap_or_else(|| panic!("{user} by {action} at {port}: {answer}"))
        .to_owned()
}

fn both(case: Case, director_settings: &'static str) {
    let names = ["ann", "ben", "cleo", "dan"];
    let spec = DirectorTierSpec {
        director_settings,
        has_stranger: true,
        ..DirectorTierSpec::new(
            case.homing(DirectorPlacement::SystemdLike),
            [&names[..], &["eve"]]
                .concat()
                .into_iter()
                .map(User::proxied)
                .collect(),
        )
    };
    let tier = DirectorTier::start(&spec);
    let mut client = Client::new();
    for name in names {
        let home = visit(&tier, &mut client, "imap.visit", 1143, name);
        for (action, port) in [
            ("pop3.visit", 1110),
            ("sieve.visit", 4190),
            ("submission.visit", 1587),
        ] {
            assert_eq!(visit(&tier, &mut client, action, port, name), home);
        }
        assert_eq!(
            tier.visit(&mut client, "imap", name),
            home,
            "{name} by Dovecot's proxy"
        );
    }
    let trust = "of 3 backends 2 trust this proxy, 1 do not, and 0 do not show it";
    tier.director.wait_log(trust);
    readers_that_finish_are_answered(&tier, &mut client);
    backends_prove_themselves(&tier, &mut client);
    wrong_passwords_enter_nobody(&tier, &mut client);
    a_move_ends_the_session(&tier, &mut client);
    a_graceful_move_lets_a_message_be_stored(&tier, &mut client);
}

fn readers_that_finish_are_answered(tier: &DirectorTier, client: &mut Client) {
    let answer = client.ask(&order(tier, "imap.script", 1143, "cleo"));
    let said = answer["said"].as_str().unwrap_or_default();
    assert!(said.contains("\na OK "), "{answer}");
    let mut order = order(tier, "imap.end_tls", 993, "cleo");
    order["tls"] = json!(true);
    let answer = client.ask(&order);
    assert_eq!(answer["ok"], true, "{answer}");
}

/// By SCRAM client and backend see that the other one knows the password, which the proxy never hears.
fn backends_prove_themselves(tier: &DirectorTier, client: &mut Client) {
    let home = visit(tier, client, "imap.visit", 1143, "ben");
    for (protocol, action, port) in [
        ("imap", "imap.visit", 1143),
        ("pop3", "pop3.visit", 1110),
        ("managesieve", "sieve.visit", 4190),
        ("submission", "submission.visit", 1587),
    ] {
        let offer = "backends in service can use: SCRAM-SHA-1 SCRAM-SHA-256";
        let offered =
            format!("{protocol}: mechanisms in addition to PLAIN and LOGIN that the 3 {offer}");
        tier.director.wait_log(&offered);
        let mut order = order(tier, action, port, "Ben");
        order["scram"] = json!(true);
        let answer = client.ask(&order);
        assert_eq!(answer["backend"], home.as_str(), "{protocol}: {answer}");
        order["password"] = json!("wrong");
        let answer = client.ask(&order);
        let error = answer["error"].as_str().unwrap_or_default();
        assert!(error.contains("Authentication failed."), "{answer}");
    }
    tier.director.wait_log("user=<Ben>, method=SCRAM-SHA-256");
}

fn wrong_passwords_enter_nobody(tier: &DirectorTier, client: &mut Client) {
    let before = tier.director.users().total;
    let mut wrong = order(tier, "imap.visit", 1143, "nobody-knows");
    wrong["password"] = json!("wrong");
    let answer = client.ask(&wrong);
    let error = answer["error"].as_str().unwrap_or_default();
    assert!(
        error.contains("[AUTHENTICATIONFAILED] Authentication failed."),
        "{answer}"
    );
    assert_eq!(tier.director.users().total, before);
}

fn a_move_ends_the_session(tier: &DirectorTier, client: &mut Client) {
    let mut open = order(tier, "imap.open", 1143, "ann");
    open["session"] = json!("ann");
    open["starttls"] = json!(true);
    assert_eq!(client.ask(&open)["ok"], true);
    let home = client.session("imap.whereami", "ann")["backend"].clone();
    let elsewhere = (0..BACKENDS.len())
        .find(|number| home != BACKENDS[*number])
        .expect("three backends");
    let target = tier.backend(elsewhere);
    let (said, status) = tier.order_director(&["move", "ann", &target]);
    assert_eq!(status, Some(0), "{said}");
    let ended = json!({"do": "imap.wait_end", "session": "ann", "seconds": PATIENCE.as_secs()});
    assert_eq!(client.ask(&ended)["ok"], true, "the old session ends");
    wait_until("ann is at her new backend", PATIENCE, || {
        visit(tier, client, "imap.visit", 1143, "ann") == BACKENDS[elsewhere]
    });
}

/// Nobody knows what is under way in sessions at Dovecot's login processes: this user has had none.
fn a_graceful_move_lets_a_message_be_stored(tier: &DirectorTier, client: &mut Client) {
    let mut open = order(tier, "imap.open", 1143, "eve");
    open["session"] = json!("eve");
    assert_eq!(client.ask(&open)["ok"], true);
    let home = client.session("imap.whereami", "eve")["backend"].clone();
    let elsewhere = (0..BACKENDS.len())
        .find(|number| home != BACKENDS[*number])
        .expect("three backends");
    let target = tier.backend(elsewhere);
    assert_eq!(client.session("imap.append_half", "eve")["ok"], true);
    std::thread::scope(|scope| {
        let mut command = Command::new(HOMING);
        command.args(["user", "move", "--within", "1 hours", "eve", &target, "-a"]);
        command.arg(tier.director.admin_socket());
        let moving = scope.spawn(move || command.output().expect("homing"));
        tier.director.wait_log("HOMING-GENTLY");
        assert_eq!(visit(tier, client, "imap.visit", 1143, "eve"), home);
        assert!(!moving.is_finished(), "a message is being stored");
        let rest = client.session("imap.append_rest", "eve");
        assert_eq!(rest["ok"], true, "{rest}");
        wait_until("the order is done", PATIENCE, || moving.is_finished());
        let said = moving.join().expect("no panic");
        assert!(said.status.success(), "{said:?}");
    });
    let ended = json!({"do": "imap.wait_end", "session": "eve", "seconds": PATIENCE.as_secs()});
    assert_eq!(client.ask(&ended)["ok"], true, "the old session ends");
    assert_eq!(
        visit(tier, client, "imap.visit", 1143, "eve"),
        BACKENDS[elsewhere]
    );
}
