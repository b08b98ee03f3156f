//! `director_username_hash` gives several mailboxes one hash. They share a backend, and nothing else.

use serde_json::Value;

use crate::process::rig::stage::{Stage, give, lone, open_to_all, order};
use homing_kit::standalone::client::Client;

fn hashed_by(template: &str) -> Stage {
    Stage::start(|site| {
        let state = format!("{:?}", site.path("state"));
        open_to_all(&site);
        lone(site)
            .set("state_path", &state)
            .set("director_username_hash", &format!("{template:?}"))
            .set("mail_max_userip_connections", "2")
    })
}

fn try_login(stage: &Stage, name: &str, password: &str) -> String {
    let (mut client, _) = Client::connect(stage.imap);
    client.ask(&format!("a LOGIN {name} {password}"))
}

#[test]
fn colleagues_have_their_own_limits_failures_and_suspensions() {
    let stage = hashed_by("%Ld");
    let [mut ann, _second, mut ben] =
        ["ann@x", "Ann+phone@x", "ben@x"].map(|name| Client::log_in(stage.imap, name));
    assert!(try_login(&stage, "ann@x", "secret").starts_with("a NO [LIMIT]"));
    assert!(try_login(&stage, "cleo@x", "wrong").starts_with("a NO"));

    let failures = |name| {
        let (_, said) = order(&stage.homing.site, &["why", name, "--json"]);
        let why: Value = serde_json::from_str(&said).expect(&said);
        why[0]["failures"].as_array().map_or(0, Vec::len)
    };
    assert_eq!(["cleo@x", "ben@x"].map(failures), [1, 0]);

    give(&stage.homing, &["user", "suspend", "ann@x"]);
    assert!(ann.is_cut_off());
    assert!(ben.ask("b NOOP").starts_with("b OK"));
    assert_eq!(stage.home("ben@x"), stage.home("dan@x"));
}

#[test]
fn a_kick_names_the_spelling_that_stays_connected() {
    let stage = hashed_by("%Ln");
    let [mut bare, mut full] =
        ["ann", "ann@example.org"].map(|name| Client::log_in(stage.imap, name));
    let (status, said) = order(&stage.homing.site, &["user", "kick", "ann"]);
    assert!(
        status == 0 && said.contains("ann@example.org stays connected"),
        "{said}"
    );
    assert!(bare.is_cut_off());
    assert!(full.ask("b NOOP").starts_with("b OK"));
}
