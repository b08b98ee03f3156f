//! A name cannot give commands to a terminal, or reorder what an operator reads.

use serde_json::Value;

use crate::process::rig::stage::{Stage, list, lone, order};
use homing_kit::standalone::client::Client;

const NAME: &str = "ann\u{202e}\u{2028}\u{2066}\u{9b}";

fn assert_escaped(text: &str) {
    assert!(!text.contains(|c| NAME[3..].contains(c)), "{text}");
    assert!(text.contains(r"ann\u202e\u2028\u2066"), "{text}");
}

#[test]
fn names_are_escaped_in_the_log_and_by_commands() {
    for format in ["plain", "json"] {
        let stage = Stage::start(|site| lone(site).set("log_format", &format!("{format:?}")));
        let _session = Client::log_in(stage.imap, NAME);
        stage.homing.wait_said("Started proxying");
        let log = stage.homing.log();
        assert_escaped(&log);
        if format == "json" {
            let line = log.lines().find(|it| it.contains("Started proxying"));
            let event: Value = serde_json::from_str(line.unwrap()).expect("JSON");
            let message = event["message"].as_str().unwrap();
            assert!(message.contains("user=<ann\u{202e}"), "{message}");
        }
        for words in [
            &["user", "sessions", "--local"][..],
            &["user", "sessions", "--local", "--json"],
            &["why", NAME],
        ] {
            assert_escaped(&order(&stage.homing.site, words).1);
        }
        assert_eq!(
            list(&stage.homing, &["user", "sessions", "--local"])[0]["user"],
            NAME
        );
    }
}
