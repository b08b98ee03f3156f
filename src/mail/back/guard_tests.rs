//! What a backend is kept from reading, during the login and after it.

use super::tests::{answer, back, outcome, sent};
use super::*;
use crate::sasl::Mechanism;

/// The constructors of credentials refuse such text. The writer does not rely on that.
#[test]
fn a_line_end_in_any_field_fails_the_login_and_reaches_no_backend() {
    for (protocol, greeting) in [
        (Protocol::Imap, "* OK [CAPABILITY IMAP4rev1] ready\r\n"),
        (Protocol::Pop3, "+OK ready\r\n"),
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
            assert_eq!(sent(&mut back), "");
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
            false => b"IMAP4rev1",
        };
        assert_eq!(welcome.capabilities, list, "{end}");
        assert_eq!(welcome.extensions.lacks_unauthenticate, may_compress);
    }
}
