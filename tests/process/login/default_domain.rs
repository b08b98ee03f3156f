//! `ann` beside `ann@example.org`: the warnings.

use std::process::Command;

use crate::process::rig::stage::{Stage, give, http, lone, order};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::PROGRAM;

const WARNING: &str = "user names have two spellings, such as ann and ben@example.org";

#[test]
fn the_status_warns_until_the_configuration_decides() {
    for (setting, value) in [
        ("auth_default_domain", "\"example.org\""),
        ("distinct_domainless_names", "true"),
    ] {
        let mut stage = Stage::start(lone);
        let warns = |stage: &Stage| {
            let site = &stage.homing.site;
            let in_document = http(site, "/api/v1/status").contains(WARNING);
            assert_eq!(order(site, &["status"]).1.contains(WARNING), in_document);
            in_document
        };
        stage.home("Ann");
        assert!(
            Client::connect(stage.imap)
                .0
                .ask("a LOGIN eve@example.net wrong")
                .starts_with("a NO")
        );
        assert!(!warns(&stage));
        stage.home("ben@example.org");
        assert!(warns(&stage));
        stage.homing.site.change(setting, value);
        stage.homing.site.write();
        give(&stage.homing, &["reload"]);
        assert!(!warns(&stage), "{setting}");
    }
}

#[test]
fn check_warns_of_an_lmtp_listener_without_a_decision() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("homing.toml");
    for (decision, warns) in [
        ("", true),
        ("auth_default_domain = \"example.org\"", false),
        ("distinct_domainless_names = true", false),
        ("director_username_hash = \"%Ln\"", false),
    ] {
        let listener =
            "[[listener]]\ntype = \"lmtp\"\naddress = \"127.0.0.1:1\"\nallow = [\"127.0.0.1\"]";
        std::fs::write(
            &file,
            format!("backends = \"127.0.0.11\"\nuser = \"nobody\"\n{decision}\n{listener}\n"),
        )
        .unwrap();
        let output = Command::new(PROGRAM)
            .args(["check", "--can-start"])
            .arg(&file)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout).contains("Set auth_default_domain"),
            warns,
            "{output:?}"
        );
    }
}
