//! What clients read, as they read it from Dovecot 2.4.

use super::*;
use crate::dialogue::client::End;
use crate::dialogue::client::UnlistedMechanism;
use crate::features::Features;
use crate::sasl::Credentials;

const LIST: &str = "IMAP4rev1 LOGIN-REFERRALS ID ENABLE IDLE SASL-IR LITERAL+";

fn offer(protocol: Protocol) -> Arc<Offer> {
    Arc::new(Offer {
        host: "proxy.example.org".into(),
        greeting: "Dovecot ready.".into(),
        keeps_client_id: false,
        mechanisms: vec![Mechanism::XOauth2, Mechanism::OauthBearer],
        unlisted: UnlistedMechanism::Unsupported,
        passwords: true,
        features: Features::usual(protocol),
        starttls: true,
    })
}

fn front(protocol: Protocol, private: bool) -> Front {
    let protection = Protection {
        tls: false,
        private,
        is_trusted: false,
    };
    Front::new(protocol, offer(protocol), protection, None)
}

fn said(front: &mut Front) -> String {
    String::from_utf8(std::mem::take(front.out())).unwrap()
}

/// What `text` is answered, which has no wish in it.
fn answer(front: &mut Front, text: &str) -> String {
    front.receive(text.as_bytes());
    assert_eq!(front.next_wish(), None, "{text}");
    said(front)
}

fn login(front: &mut Front, text: &str) -> Credentials {
    front.receive(text.as_bytes());
    match front.next_wish() {
        Some(ClientRequest::Login(credentials)) => credentials,
        other => panic!("{text}: {other:?}"),
    }
}

#[test]
fn imap_greets_with_what_it_offers() {
    let all = "AUTH=PLAIN AUTH=LOGIN AUTH=XOAUTH2 AUTH=OAUTHBEARER";
    let mut open = front(Protocol::Imap, true);
    assert_eq!(
        said(&mut open),
        format!("* OK [CAPABILITY {LIST} STARTTLS {all}] Dovecot ready.\r\n")
    );
    let mut strict = front(Protocol::Imap, false);
    assert_eq!(
        said(&mut strict),
        format!("* OK [CAPABILITY {LIST} STARTTLS LOGINDISABLED] Dovecot ready.\r\n")
    );
    strict.receive(b"a STARTTLS\r\n");
    assert_eq!(strict.next_wish(), Some(ClientRequest::StartTls));
    assert_eq!(said(&mut strict), "a OK Begin TLS negotiation now.\r\n");
    strict.secured();
    assert_eq!(
        answer(&mut strict, "b CAPABILITY\r\n"),
        format!(
            "* CAPABILITY {LIST} {all}\r\n\
             b OK Pre-login capabilities listed, post-login capabilities have more.\r\n"
        )
    );
    assert_eq!(
        answer(&mut strict, "c STARTTLS\r\n"),
        "c BAD TLS is already active.\r\n"
    );
}

#[test]
fn passwords_are_refused_where_others_can_listen() {
    let mut imap = front(Protocol::Imap, false);
    said(&mut imap);
    let alert = "* BAD [ALERT] cleartext authentication not allowed without SSL/TLS, but your client did it anyway. \
If anyone was listening, the password was exposed.\r\n";
    let no = "NO [PRIVACYREQUIRED] Cleartext authentication disallowed on non-secure (SSL/TLS) connections.\r\n";
    assert_eq!(
        answer(&mut imap, "a LOGIN ok secret\r\n"),
        format!("{alert}a {no}")
    );
    assert_eq!(
        answer(&mut imap, "b AUTHENTICATE PLAIN AG9rAHNlY3JldA==\r\n"),
        format!("{alert}b {no}")
    );
    let mut pop3 = front(Protocol::Pop3, false);
    said(&mut pop3);
    let no =
        "-ERR [AUTH] Cleartext authentication disallowed on non-secure (SSL/TLS) connections.\r\n";
    for command in ["USER ok", "PASS secret", "AUTH PLAIN AG9rAHNlY3JldA=="] {
        assert_eq!(answer(&mut pop3, &format!("{command}\r\n")), no);
    }
    assert!(answer(&mut pop3, "CAPA\r\n").ends_with("STLS\r\nSASL\r\n.\r\n"));
}

#[test]
fn imap_logs_in_in_every_form() {
    for text in [
        "a LOGIN ann secret\r\n",
        "a login \"ann\" \"secret\"\n",
        "a LOGIN {3+}\r\nann {6+}\r\nsecret\r\n",
        "a LOGIN  ann  secret  \r\n",
        "a LOGIN \"ann\"\"secret\"\r\n",
        "a LOGIN ann \"se\\cret\"\r\n",
        "a AUTHENTICATE PLAIN AGFubgBzZWNyZXQ=\r\n",
        "a AUTHENTICATE PLAIN\r\nAGFubgBzZWNyZXQ=\r\n",
        "a AUTHENTICATE LOGIN\r\nYW5u\r\nc2VjcmV0\r\n",
    ] {
        let mut imap = front(Protocol::Imap, true);
        let credentials = login(&mut imap, text);
        assert_eq!(credentials.user, b"ann", "{text}");
        assert_eq!(**credentials.initial_response(), *b"AGFubgBzZWNyZXQ=");
        imap.receive(b"b SELECT INBOX\r\n");
        assert_eq!(imap.next_wish(), None, "the rest belongs to the backend");
        said(&mut imap);
        let welcome = Welcome {
            before: b"* OK [ALERT] Quota nearly full\r\n".to_vec(),
            capabilities: b"IMAP4rev1 SORT".to_vec(),
            text: b"Logged in".to_vec(),
            ..Welcome::default()
        };
        assert_eq!(**imap.accept(&welcome), *b"b SELECT INBOX\r\n");
        assert_eq!(
            said(&mut imap),
            "* OK [ALERT] Quota nearly full\r\na OK [CAPABILITY IMAP4rev1 SORT] Logged in\r\n"
        );
    }
}

#[test]
fn a_refused_reader_may_try_again() {
    let mut imap = front(Protocol::Imap, true);
    let refusals = [
        (
            Refusal::Credentials,
            "[AUTHENTICATIONFAILED] Authentication failed.",
        ),
        (
            Refusal::Temporary(None),
            "[UNAVAILABLE] Account is temporarily unavailable.",
        ),
        (
            Refusal::Temporary(Some(b"busy".to_vec())),
            "[UNAVAILABLE] busy",
        ),
        (
            Refusal::Other {
                code: b"LIMIT".to_vec(),
                text: b"Too many connections".to_vec(),
            },
            "[LIMIT] Too many connections",
        ),
        (
            Refusal::Broken,
            "[SERVERBUG] Account is temporarily unavailable.",
        ),
    ];
    for (refusal, words) in refusals {
        login(&mut imap, "x LOGIN ann secret\r\n");
        said(&mut imap);
        imap.refuse(&refusal);
        assert_eq!(said(&mut imap), format!("x NO {words}\r\n"));
    }
    let mut pop3 = front(Protocol::Pop3, true);
    login(&mut pop3, "USER ann\r\nPASS a secret \r\n");
    said(&mut pop3);
    pop3.refuse(&Refusal::Credentials);
    assert_eq!(said(&mut pop3), "-ERR [AUTH] Authentication failed.\r\n");
    assert_eq!(
        answer(&mut pop3, "PASS x\r\n"),
        "-ERR No username given.\r\n"
    );
}

#[test]
fn who_asks_for_more_than_anybody_reads_is_hung_up_on() {
    for (protocol, command) in [
        (Protocol::Imap, "a CAPABILITY\r\n"),
        (Protocol::Pop3, "CAPA\r\n"),
        (Protocol::Submission, "EHLO x\r\n"),
        (Protocol::ManageSieve, "CAPABILITY\r\n"),
    ] {
        let mut front = front(protocol, true);
        front.receive(command.repeat(100).as_bytes());
        assert_eq!(front.next_wish(), None, "{protocol:?}");
        said(&mut front);
        front.receive(command.repeat(3000).as_bytes());
        let end = ClientRequest::Close(End::TooManyFaults);
        assert_eq!(front.next_wish(), Some(end), "{protocol:?}");
        assert!(said(&mut front).len() < 70_000, "{protocol:?}");
    }
}

#[test]
fn bad_commands_end_the_connection_at_the_third() {
    let mut imap = front(Protocol::Imap, true);
    said(&mut imap);
    let error = "a BAD Error in IMAP command received by server.\r\n";
    assert_eq!(answer(&mut imap, "a SELECT x\r\n"), error);
    assert_eq!(
        answer(&mut imap, "a ENABLE X\r\n"),
        "* ENABLED\r\na OK ENABLE ignored in non-authenticated state.\r\n"
    );
    assert_eq!(answer(&mut imap, "a FOO\r\n"), error);
    imap.receive(b"GET / HTTP/1.0\r\n");
    assert_eq!(
        imap.next_wish(),
        Some(ClientRequest::Close(End::TooManyFaults))
    );
    assert_eq!(said(&mut imap), "* BYE Too many invalid IMAP commands.\r\n");
    let mut pop3 = front(Protocol::Pop3, true);
    said(&mut pop3);
    assert_eq!(
        answer(&mut pop3, "FOO\r\nFOO\r\n"),
        "-ERR Unknown command.\r\n".repeat(2)
    );
    pop3.receive(b"FOO\r\n");
    assert_eq!(
        pop3.next_wish(),
        Some(ClientRequest::Close(End::TooManyFaults))
    );
    assert_eq!(
        said(&mut pop3),
        "-ERR Unknown command.\r\n-ERR Too many invalid bad commands.\r\n"
    );
}

#[test]
fn messages_of_a_login_are_checked() {
    let mut imap = front(Protocol::Imap, true);
    said(&mut imap);
    assert_eq!(
        answer(&mut imap, "c AUTHENTICATE FOO\r\n"),
        "c NO [ALERT] Unsupported authentication mechanism.\r\n"
    );
    assert_eq!(answer(&mut imap, "d AUTHENTICATE PLAIN\r\n"), "+ \r\n");
    assert_eq!(
        answer(&mut imap, "*\r\n"),
        "d BAD Authentication aborted by client.\r\n"
    );
    assert_eq!(
        answer(&mut imap, "e AUTHENTICATE PLAIN !!!\r\n"),
        "e BAD Invalid base64 data in initial response\r\n"
    );
    assert_eq!(
        answer(&mut imap, "f AUTHENTICATE PLAIN =\r\n"),
        "f NO [AUTHENTICATIONFAILED] Authentication failed.\r\n"
    );
    assert_eq!(
        answer(&mut imap, "g LOGIN ann {8+}\r\na\r\nDELE \r\n"),
        "g NO [AUTHENTICATIONFAILED] Authentication failed.\r\n",
        "a line feed in a password is no password"
    );
}

proptest::proptest! {
    #[test]
    fn any_bytes_are_survived(pieces in proptest::collection::vec(proptest::collection::vec(proptest::prelude::any::<u8>(), 0..200), 0..20)) {
        for protocol in Protocol::ALL {
            let mut front = front(protocol, true);
            for piece in &pieces {
                front.receive(piece);
                for _ in 0..300 {
                    match front.next_wish() {
                        None => break,
                        Some(ClientRequest::Login(_)) => front.refuse(&Refusal::Credentials),
                        Some(_) => {}
                    }
                }
            }
            assert!(front.waiting() <= pieces.iter().map(Vec::len).sum());
        }
    }
}

#[test]
fn sloppy_commands_get_dovecots_answers() {
    let bad = "a BAD Error in IMAP command received by server.\r\n";
    for (protocol, text, end) in [
        (Protocol::Imap, "a\r\n", bad),
        (Protocol::Imap, "a \r\n", bad),
        (Protocol::Imap, "a NOOP x\r\n", "a OK NOOP completed.\r\n"),
        (Protocol::Imap, "a ID\r\n", "a OK ID completed.\r\n"),
        (Protocol::Imap, "a ENABLE\r\n", "authenticated state.\r\n"),
        (
            Protocol::Imap,
            "a LOGIN {3}\r\nann {6}\r\ns",
            "+ OK\r\n+ OK\r\n",
        ),
        (Protocol::Pop3, "AUTH PLAIN \r\n", "+ \r\n"),
        (Protocol::Pop3, "NOOP\r\n", "-ERR Unknown command.\r\n"),
        (Protocol::Pop3, "CAPA x\r\n", "OAUTHBEARER\r\n.\r\n"),
        (
            Protocol::Pop3,
            "USER\r\nPASS x\r\n",
            "+OK\r\n-ERR [AUTH] Authentication failed.\r\n",
        ),
        (
            Protocol::ManageSieve,
            "NOOP\r\n",
            "OK \"NOOP Completed\"\r\n",
        ),
        (Protocol::Submission, "EHLO\r\n", "501 Missing hostname\r\n"),
        (
            Protocol::Submission,
            "EHLO x\r\nAUTH PLAIN \r\n",
            "334 \r\n",
        ),
    ] {
        let said = answer(&mut front(protocol, true), text);
        assert!(said.ends_with(end), "{text}: {said}");
    }
    let mut pop3 = front(Protocol::Pop3, true);
    pop3.receive(b"STLS x\r\n");
    assert_eq!(pop3.next_wish(), Some(ClientRequest::StartTls));
}

#[test]
fn known_commands_reset_the_count_of_bad_ones_where_they_do_in_dovecot() {
    for (protocol, between, last_round) in [
        (Protocol::Imap, "a NOOP", Some(3)),
        (Protocol::ManageSieve, "NOOP", Some(3)),
        (Protocol::Pop3, "USER ann", None),
        (Protocol::Pop3, "PASS secret", None),
        (Protocol::Pop3, "AUTH", Some(3)),
        (Protocol::Pop3, "AUTH FOO", Some(3)),
        (Protocol::Submission, "NOOP", None),
        (Protocol::Submission, "MAIL FROM:<ann@example.org>", None),
        (Protocol::Submission, "AUTH FOO", None),
        (Protocol::Submission, "EHLO", Some(6)),
    ] {
        let mut front = front(protocol, true);
        let end = (1..=13).find(|_| {
            front.receive(format!("X X\r\n{between}\r\n").as_bytes());
            front.next_wish() == Some(ClientRequest::Close(End::TooManyFaults))
        });
        assert_eq!(end, last_round, "{protocol:?}: {between}");
    }
}

#[test]
fn a_syntax_error_is_named_and_leaves_the_connection_open() {
    let mut imap = front(Protocol::Imap, true);
    said(&mut imap);
    for (password, why) in [
        ("s(e", "Invalid characters in atom"),
        ("s)e", "Unexpected ')'"),
        ("s\re", "CR sent without LF"),
        ("\"open", "Missing '\"'"),
        ("\"open\\", "Missing '\"'"),
        ("\"s\re\"", "Missing '\"'"),
        ("\"s\\\re\"", "Missing '\"'"),
        ("\"s\0e\"", "NULs not allowed in strings"),
        ("\"s\\\0e\"", "NULs not allowed in strings"),
        ("(open", "Missing ')'"),
        ("(a (b))", "Too many '('"),
        ("{x", "Invalid literal size"),
        ("{x {6+}\r\nsecret", "Invalid literal size"),
    ] {
        let said = answer(&mut imap, &format!("a LOGIN ann {password}\r\n"));
        assert_eq!(said, format!("a BAD {why}\r\n"), "{password:?}");
    }
    assert_eq!(login(&mut imap, "a LOGIN ann s{ä\"\r\n").user, b"ann");
    let mut sieve = front(Protocol::ManageSieve, true);
    said(&mut sieve);
    let said = answer(&mut sieve, &"NOOP \"x\r\n".repeat(4));
    assert_eq!(said, "NO \"Missing '\\\"'\"\r\n".repeat(4));
}
