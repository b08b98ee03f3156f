//! The steps of an operation, and their responses, travel as JSON.

use std::collections::BTreeSet;
use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::Response;
use homing_wire::admin::{Command, parse};

/// Lines and their answers. A blank stands for a tab, and `~` for a byte that is not UTF-8.
const EXCHANGES: &[(&str, &str)] = &[
    ("HOST-LIST", "::0.1.0.2 100 3 t~ D 5\n10.0.0.1 1 0 t U 0\n"),
    ("HOST-LIST-REMOVED", "10.0.0.1\n"),
    (
        "DIRECTOR-LIST tls",
        "10.0.0.1 9090 self 0 synced 3 77\n10.0.0.2 9090 left 5 synced 1 2 3 4 5 0 7 tls\n\
             10.0.0.3 9090 removed 0 \nsyncing 1 2 3 4 5 6 0\n",
    ),
    ("DIRECTOR-ADD 10.0.0.1 9090", "OK"),
    ("DIRECTOR-REMOVE 10.0.0.1", "NOTFOUND"),
    ("HOST-SET 10.0.0.1@t~", "unforeseen"),
    ("HOST-UPDATE 10.0.0.1 5", "OK"),
    ("HOST-UP ::0.1.0.2", "OK"),
    ("HOST-DOWN 10.0.0.1", "OK"),
    ("HOST-REMOVE 10.0.0.1", "OK"),
    ("HOST-FLUSH", "OK"),
    ("HOST-RESET-USERS  7", "OK"),
    ("USER-LOOKUP ann~ t why", "10.0.0.1 5 10.0.0.2  hash=7"),
    ("USER-LIST 10.0.0.1", "7 5 10.0.0.1\n"),
    ("USER-MOVE 7 10.0.0.1", "TRYAGAIN"),
    ("USER-KICK ann~ nowait", "OK"),
    ("USER-KICK-ALT field value~", "OK"),
    ("HOMING-DRAIN 10.0.0.1 20", "OK"),
    ("HOMING-DRAIN-CANCEL 10.0.0.1", "OK"),
    (
        "HOMING-DRAIN-LIST",
        "10.0.0.1 20 draining 1 100 5 10.0.0.9:9090 77\n",
    ),
    ("HOMING-GENTLY 5 USER-MOVE ann~ 10.0.0.1", "OK"),
    ("HOMING-CONFIRMED", "OK 10.0.0.2:9090"),
    ("HOMING-SESSIONS user ann~ 10.0.0.1", "OK 3"),
    ("HOMING-SESSIONS name ann~", "OK 3"),
    ("HOMING-SESSIONS backend", "OK 3"),
    ("HOMING-SESSIONS-LEFT astray", "OK 1 stuck"),
    (
        "HOMING-MAIL-SESSIONS ann~",
        "ann imap 192.0.2.7 10.0.0.1 1 2 3 4 tls id fixed\n",
    ),
    ("HOMING-MAIL-TRUST", "10.0.0.1 yes 10.0.0.9\n"),
    (
        "HOMING-FAILURES ann~",
        "ann t reason text detail 1 2 3 imap 192.0.2.7  10.0.0.1 proxy\n",
    ),
    (
        "HOMING-HEALTH",
        "10.0.0.1 t imap up 1 0 1 1 held why hand 40 100 error 1 2 3 4 HOST-UP ann 5\n",
    ),
    ("HOMING-HEALTH-HOLD 10.0.0.1", "OK"),
    ("HOMING-HEALTH-RELEASE 10.0.0.1", "OK"),
    ("HOMING-HISTOGRAMS 0", "cores 4 1\nsocket login 1023:5\n"),
    (
        r#"HOMING-REQUEST {"Join":{}}"#,
        r#"{"Ok":{"state":"done"}}"#,
    ),
    (
        "HOMING-REQUEST {}",
        r#"{"Err":{"kind":"invalid","detail":"empty"}}"#,
    ),
];

fn bytes(text: &str) -> Vec<u8> {
    let byte = |byte| match byte {
        b' ' => b'\t',
        b'~' => 0xff,
        other => other,
    };
    text.bytes().map(byte).collect()
}

fn exchanges() -> (Vec<Command>, Vec<Response>) {
    let read = |(line, answer): &(&str, &str)| {
        let command = parse(&bytes(line)).expect(line);
        let mut lines = answer.split('\n').map(bytes);
        let response = Response::read(&command, || lines.next().ok_or("no more lines"));
        (command, response.expect(line))
    };
    EXCHANGES.iter().map(read).unzip()
}

/// Each sample survives JSON, and each variant has a sample. Serde's error names all variants.
fn assert_all_variants_survive<T: Serialize + DeserializeOwned + Debug + PartialEq>(samples: &[T]) {
    let error = serde_json::from_str::<T>(r#""?""#)
        .expect_err("no variant")
        .to_string();
    let variants: BTreeSet<_> = error
        .split('`')
        .skip(3)
        .step_by(2)
        .map(String::from)
        .collect();
    let mut seen = BTreeSet::new();
    for sample in samples {
        let text = serde_json::to_string(sample).expect("JSON");
        assert_eq!(&serde_json::from_str::<T>(&text).expect(&text), sample);
        seen.extend(text.split('"').nth(1).map(String::from));
    }
    assert_eq!(seen, variants);
}

#[test]
fn every_command_and_every_response_survives_json() {
    let (mut commands, mut responses) = exchanges();
    let (network, why) = ("192.0.2.0/24".parse().unwrap(), "why".into());
    let ban = Command::Ban {
        network,
        seconds: 60,
        why,
    };
    commands.extend([
        ban,
        Command::BanEnd(network),
        Command::Leave(Some(5)),
        Command::Join,
    ]);
    responses.push(Response::UnderWay);
    assert_all_variants_survive(&commands);
    assert_all_variants_survive(&responses);
}

#[test]
fn the_document_of_a_session_does_not_say_whether_it_is_fixed() {
    let line = bytes("ann imap 192.0.2.7 10.0.0.1 1 2 3 4 tls id fixed");
    let row = homing_wire::admin::MailSessionRow::read(&line).expect("a row");
    assert_eq!(json!(row)["is_fixed"], true);
    assert_eq!(
        json!(crate::documents::MailSession::of(row, None)).get("is_fixed"),
        None
    );
}
