//! Released commands as JSON: `HOMING-REQUEST` with `{"Command": …}` (docs/protocol/admin.md, any command as JSON).

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Response;
use crate::requests::ApiError;
use homing_wire::admin::{Command, UserRow, parse};

#[derive(Deserialize)]
enum Envelope {
    Command(Command),
}

/// The command in the argument of `HOMING-REQUEST`. `None`: the argument is meant as a typed request.
///
/// # Errors
/// The command is malformed, is `HOMING-REQUEST` again, or says what its released line cannot say.
pub fn read(json: &[u8]) -> Result<Option<Command>, ApiError> {
    if !serde_json::from_slice(json).is_ok_and(|it: Value| it.get("Command").is_some()) {
        return Ok(None);
    }
    let Envelope::Command(command) =
        serde_json::from_slice(json).map_err(|error| ApiError::Invalid(error.to_string()))?;
    // The types allow more than the lines do, such as port 0. Handlers and the log rely on the parser's checks.
    Err(ApiError::Invalid(match parse(&command.line()) {
        Ok(Command::Request(_)) => "HOMING-REQUEST cannot carry itself".to_owned(),
        Ok(parsed) if parsed == command => return Ok(Some(command)),
        Ok(_) => format!("{}: its line cannot have these arguments", command.word()),
        Err(error) => error.to_string(),
    }))
}

/// Writes the reply to one such command, as one line. A list of users may be written row by row.
#[derive(Debug, Default)]
pub(crate) struct JsonReply {
    has_rows: bool,
}

impl JsonReply {
    /// Appends the whole reply.
    pub(crate) fn write(self, response: &Response, out: &mut Vec<u8>) {
        append(&Ok::<_, ApiError>(response), out);
        out.push(b'\n');
    }

    /// Appends the next row of [`Response::Users`], which may be too long to keep in memory.
    pub(crate) fn write_user(&mut self, row: &UserRow, out: &mut Vec<u8>) {
        match std::mem::replace(&mut self.has_rows, true) {
            false => out.extend_from_slice(br#"{"Ok":{"users":["#),
            true => out.push(b','),
        }
        append(row, out);
    }

    /// Ends the list of users.
    pub(crate) fn end_users(self, out: &mut Vec<u8>) {
        match self.has_rows {
            false => self.write(&Response::Users(Vec::new()), out),
            true => out.extend_from_slice(b"]}}\n"),
        }
    }
}

fn append(value: &impl Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("replies have only strings as keys");
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fmt::Debug;

    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::*;

    /// Released lines and their answers. A blank stands for a tab, and `~` for a byte that is not UTF-8.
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
        ("HOMING-LOGINS", "no text look\n"),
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
        ("HOMING-BAN 192.0.2.0/24 60 why~", "OK"),
        ("HOMING-BAN-END 192.0.2.7", "OK"),
        ("HOMING-BAN-LIST", "192.0.2.0/24 5 60 why ann\n"),
        ("HOMING-LEAVE 5", "OK"),
        ("HOMING-JOIN", "OK"),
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
    fn assert_all_variants_survive<T: Serialize + DeserializeOwned + Debug + PartialEq>(
        samples: &[T],
    ) {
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
        let (commands, mut responses) = exchanges();
        responses.push(Response::UnderWay);
        assert_all_variants_survive(&commands);
        assert_all_variants_survive(&responses);
    }

    #[test]
    fn the_generic_line_carries_every_command_but_itself() {
        for command in exchanges().0 {
            let carried = read(json!({ "Command": command }).to_string().as_bytes());
            match command {
                Command::Request(_) => assert!(carried.is_err()),
                _ => assert_eq!(carried, Ok(Some(command))),
            }
        }
        assert_eq!(read(br#"{"Join":{}}"#), Ok(None));
    }

    #[test]
    fn json_cannot_say_more_than_a_line() {
        let gracefully = |inner| json!({ "HOMING-GENTLY": { "seconds": 1, "command": inner } });
        let kick = json!({ "USER-KICK": { "user": "ann" } });
        for (command, reason) in [
            (json!("DANCE"), "unknown variant `DANCE`"),
            (
                json!({ "USER-KICK": { "user": "ann", "now": 1 } }),
                "unknown field `now`",
            ),
            (json!({ "USER-KICK": { "user": [256] } }), "array of bytes"),
            (
                json!({ "DIRECTOR-ADD": { "ip": "10.0.0.1", "port": 0 } }),
                "port is",
            ),
            (
                json!({ "HOST-UPDATE": { "ip": "10.0.0.1" } }),
                "weight is missing",
            ),
            (
                json!({ "HOST-SET": { "ip": "10.0.0.1", "tag": "" } }),
                "cannot have",
            ),
            (json!({ "USER-LOOKUP": { "user": "7" } }), "cannot have"),
            (gracefully(json!("HOST-LIST")), "order is"),
            (gracefully(gracefully(kick)), "order is"),
            (gracefully(json!({ "HOMING-REQUEST": "{}" })), "order is"),
        ] {
            let carried = read(json!({ "Command": command }).to_string().as_bytes());
            let Err(ApiError::Invalid(detail)) = carried else {
                panic!("{command}: {carried:?}");
            };
            assert!(detail.contains(reason), "{command}: {detail}");
        }
    }

    #[test]
    fn users_written_row_by_row_are_the_whole_reply() {
        for count in 0..3 {
            let (expires, backend) = (5, [10, 0, 0, 1].into());
            let rows: Vec<_> = (0..count)
                .map(|hash| UserRow {
                    hash,
                    expires,
                    backend,
                })
                .collect();
            let (mut reply, mut streamed, mut whole) = (JsonReply::default(), vec![], vec![]);
            rows.iter()
                .for_each(|row| reply.write_user(row, &mut streamed));
            reply.end_users(&mut streamed);
            JsonReply::default().write(&Response::Users(rows), &mut whole);
            assert_eq!(streamed, whole);
        }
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
}
