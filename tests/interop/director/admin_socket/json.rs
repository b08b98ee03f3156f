//! Any command as JSON in `HOMING-REQUEST`.

use std::fs;

use homing::api::Response;
use homing::api::requests::ApiError;
use homing::wire::admin::parse;

use crate::interop::director::admin_socket::stage::Stage;
use homing_kit::e2e::{DirectorKind, PATIENCE, wait_until};

/// The answer to a command in JSON, turned into the lines of the released protocol.
fn ask_json(stage: &Stage, command: &str) -> String {
    let said = stage.ask(&format!("HOMING-REQUEST\t{{\"Command\":{command}}}"));
    assert_eq!(said.lines().count(), 1, "{command}: {said}");
    let reply: Result<Response, ApiError> = serde_json::from_str(&said).expect(&said);
    let mut lines = Vec::new();
    reply.expect(command).write(&mut lines);
    String::from_utf8(lines).expect("text")
}

#[test]
fn a_command_as_json_has_the_result_and_the_log_line_of_its_released_line() {
    let stage = Stage::start(DirectorKind::Homing);
    let changes: [(&[u8], &str, &str); 5] = [
        (
            b"HOST-SET\t127.61.0.20@t1\t7",
            r#"{"HOST-SET":{"ip":"127.61.0.20","tag":"t1","vhosts":7}}"#,
            "OK\n",
        ),
        (
            b"HOST-UP\t127.61.0.99",
            r#"{"HOST-UP":"127.61.0.99"}"#,
            "NOTFOUND\n",
        ),
        (
            b"HOST-UPDATE\t127.61.0.11\t1001",
            r#"{"HOST-UPDATE":{"ip":"127.61.0.11","vhosts":1001}}"#,
            "vhost count too large\n",
        ),
        (
            b"USER-KICK\tan\xff",
            r#"{"USER-KICK":{"user":[97,110,255]}}"#,
            "OK\n",
        ),
        (b"HOMING-LEAVE\t5", r#"{"HOMING-LEAVE":5}"#, "NOTFOUND\n"),
    ];
    for (line, json, answer) in changes {
        assert_eq!(ask_json(&stage, json), answer, "{json}");
        let mut client = stage.client();
        client.say(&[line, b"\nbye\n"].concat());
        assert_eq!(client.rest(), answer, "{json}");
        let logged = format!(": {}\n", line.escape_ascii()).replace("\\t", " ");
        wait_until(&logged, PATIENCE, || {
            let log = fs::read_to_string(stage.director.log()).expect("the log");
            log.matches(&logged).count() == 2
        });
    }
    for user in [r#""ann""#, "77"] {
        let json = format!(r#"{{"USER-MOVE":{{"user":{user},"host":"127.61.0.12"}}}}"#);
        assert_eq!(ask_json(&stage, &json), "OK\n");
    }
    assert_eq!(stage.ask("USER-LIST").lines().count(), 3);
    for line in [
        "HOST-LIST",
        "HOST-LIST-REMOVED",
        "DIRECTOR-LIST",
        "USER-LIST",
        "USER-LIST\t127.61.0.11",
        "USER-LOOKUP\tann",
        "HOMING-DRAIN-LIST",
        "HOMING-BAN-LIST",
    ] {
        let json = serde_json::json!(parse(line.as_bytes()).expect(line)).to_string();
        assert_eq!(ask_json(&stage, &json), stage.ask(line), "{line}");
    }
}

#[test]
fn each_command_of_a_connection_is_answered_in_its_own_form() {
    let stage = Stage::start(DirectorKind::Homing);
    let up = "HOST-UP\t127.61.0.99";
    let carried = [
        r#"{"HOST-UP":"127.61.0.99"}"#,
        r#"{"USER-LIST":null}"#,
        r#"{"HOMING-REQUEST":"{}"}"#,
    ];
    let lines = carried.map(|it| format!("HOMING-REQUEST\t{{\"Command\":{it}}}\n{up}"));
    let replies = [
        r#"{"Ok":{"status":"not_found"}}"#,
        r#"{"Ok":{"users":[]}}"#,
        r#"{"Err":{"detail":"HOMING-REQUEST cannot carry itself","kind":"invalid"}}"#,
    ];
    let replies = replies.map(|it| format!("{it}\nNOTFOUND\n"));
    assert_eq!(stage.ask(&lines.join("\n")), replies.concat());
}
