//! What a backend is kept from reading, during the login and after it.

use super::tests::{answer, back, outcome, sent};
use super::*;
use crate::sasl::Mechanism;

/// The constructors of credentials refuse such text. The writer does not rely on that.
#[test]
fn a_line_end_in_any_field_fails_the_login_and_reaches_no_backend() {
    for (protocol, greeting) in [
        (Protocol::Imap, "* OK [CAPABILITY IMAP4rev1] ready\r\n"),
        (Protocol::Pop3, "+OK ready\r\n-ERR no CAPA\r\n"),
        (Protocol::Submission, "220 ready\r\n"),
    ] {
        for text in ["a\r\nb NOOP", "a\nb", "a\rb", "a\0b"] {
            let usual = Credentials::of_password(Mechanism::Plain, b"", b"ann", b"secret");
            let credentials = Credentials {
                user: text.into(),
                ..usual.unwrap()
            };
            let mut origin = Origin::sample();
            origin.hello.own = text.into();
            let mut back =
                BackendLogin::new(protocol, credentials.into(), origin.into(), StartTls::Never);
            let why = crate::outbound::UnsafeLine.to_string();
            assert_eq!(outcome(&mut back, greeting), Outcome::broken(why));
            assert_eq!(sent(&mut back).replace("CAPA\r\n", ""), "");
        }
    }
}

#[test]
fn compress_is_offered_only_where_unauthenticate_is_known_to_be_missing() {
    let greeting = "* OK [CAPABILITY IMAP4rev1 COMPRESS=DEFLATE] ready\r\n";
    for (end, may_compress) in [
        ("L OK [CAPABILITY IMAP4rev1 COMPRESS=DEFLATE] in", true),
        ("* CAPABILITY IMAP4rev1 COMPRESS=DEFLATE\r\nL OK in", true),
        (
            "L OK [CAPABILITY IMAP4rev1 Unauthenticate COMPRESS=DEFLATE] in",
            false,
        ),
        (
            "* CAPABILITY IMAP4rev1 COMPRESS=DEFLATE UNAUTHENTICATE\r\nL OK in",
            false,
        ),
        ("L OK in", false),
    ] {
        let mut imap = back(Protocol::Imap, "ann", StartTls::Never);
        answer(&mut imap, greeting);
        let Outcome::Accepted(welcome, _) = outcome(&mut imap, &format!("{end}\r\n")) else {
            panic!("{end}");
        };
        let list: &[u8] = match may_compress {
            true => b"IMAP4rev1 COMPRESS=DEFLATE",
            false if end == "L OK in" => b"",
            false => b"IMAP4rev1",
        };
        assert_eq!(welcome.capabilities, list, "{end}");
        assert_eq!(welcome.extensions.lacks_unauthenticate, may_compress);
    }
}

#[test]
fn passwords_that_a_backend_repeats_reach_no_log() {
    let plain = "AG9rAHNlY3JldA==";
    for (protocol, greeting, answer) in [
        (
            Protocol::Imap,
            "* OK [CAPABILITY IMAP4rev1] ready.\r\n",
            "L BAD Unknown command L LOGIN \"ok\" \"secret\"\r\n".to_owned(),
        ),
        (
            Protocol::Imap,
            "* OK [CAPABILITY IMAP4rev1] ready.\r\n",
            "X99 OK L LOGIN ok secret\r\n".to_owned(),
        ),
        (
            Protocol::Submission,
            "220 ready\r\n250 AUTH PLAIN\r\n",
            format!("500 unknown: AUTH PLAIN {plain}\r\n"),
        ),
        (
            Protocol::Submission,
            "220 ready\r\n250 AUTH PLAIN\r\n",
            format!("500 unknown: AUTH PLAIN {}...\r\n", &plain[..12]),
        ),
    ] {
        let mut back = back(protocol, "ok", StartTls::Never);
        answer_all(&mut back, greeting);
        let words = match outcome(&mut back, &answer) {
            Outcome::Refused(_, words) => String::from_utf8(words).unwrap(),
            Outcome::Failed { why, .. } => why,
            other => panic!("{other:?}"),
        };
        assert_eq!(words, "a response that repeats the password", "{answer}");
    }
    let mut imap = back(Protocol::Imap, "ok", StartTls::Never);
    answer_all(&mut imap, "* OK [CAPABILITY IMAP4rev1] ready.\r\n");
    let secretary = "L NO [AUTHENTICATIONFAILED] Ask the secretary.\r\n";
    let Outcome::Refused(_, words) = outcome(&mut imap, secretary) else {
        panic!("not refused");
    };
    assert_eq!(words, b"[AUTHENTICATIONFAILED] Ask the secretary.");
}

fn answer_all(back: &mut BackendLogin, lines: &str) {
    for line in lines.split_inclusive('\n') {
        answer(back, line);
    }
}
