use super::{HealthDialogue as Dialogue, *};
use crate::sasl::Mechanism;
use proptest::prelude::*;

fn login(mechanism: Mechanism) -> Option<Credentials> {
    Credentials::of_password(mechanism, b"", b"probe", b"se\"cr\\et")
}

const GREETING: &str = "* OK [CAPABILITY IMAP4rev1 AUTH=PLAIN] ready";
const POP3_LIST: &str = "+OK\r\nUSER\r\nSASL PLAIN\r\n.";

/// What a driver does after these bytes, or why the check has failed.
fn answer(dialogue: &mut Dialogue, bytes: &[u8]) -> Result<String, DialogueError> {
    let progress = dialogue.receive(bytes)?;
    let sent = String::from_utf8_lossy(&dialogue.take_output()).replace("\r\n", "|");
    Ok(match progress {
        Progress::Pending => sent,
        Progress::StartTls => {
            dialogue.secured();
            format!("{sent}<tls>{}", answer(dialogue, b"")?)
        }
        Progress::Done(()) => format!("<done {}>", sent.trim_end_matches('|')),
    })
}

/// Lines of the server, each with what must follow from it.
fn talk(mut dialogue: Dialogue, script: &[(&str, &str)]) {
    assert_eq!(answer(&mut dialogue, b"").unwrap(), "");
    for (said, expected) in script {
        let done = answer(&mut dialogue, format!("{said}\r\n").as_bytes());
        assert_eq!(done.unwrap(), *expected, "after {said}");
    }
}

fn fails(mut dialogue: Dialogue, said: &[&str]) -> String {
    let failure = |line| answer(&mut dialogue, format!("{line}\r\n").as_bytes()).err();
    let error = said.iter().find_map(failure).expect("a failure");
    dialogue.explain(&error)
}

#[test]
fn a_connection_is_enough_for_tcp() {
    let mut dialogue = Dialogue::new(Protocol::Tcp, false, None);
    assert_eq!(answer(&mut dialogue, b"").unwrap(), "<done >");
}

#[test]
fn a_check_goes_on_after_preauth_and_stops_at_an_answer_out_of_turn() {
    talk(
        Dialogue::new(Protocol::Imap, false, None),
        &[("* PREAUTH ready", "h NOOP|")],
    );
    for (protocol, said) in [
        (Protocol::Imap, [GREETING, "h OK"]),
        (Protocol::Pop3, ["+OK\r\n-ERR no CAPA", "+OK"]),
    ] {
        let dialogue = Dialogue::new(protocol, false, login(Mechanism::Plain).as_ref());
        assert_eq!(
            fails(dialogue, &said),
            format!("it responds out of turn: {}", said[1])
        );
    }
}

#[test]
fn a_late_imap_greeting_is_prompted_once_and_the_response_is_skipped() {
    let prompt = |dialogue: &mut Dialogue| {
        dialogue.prompt_greeting();
        answer(dialogue, b"").unwrap()
    };
    assert_eq!(prompt(&mut Dialogue::new(Protocol::Pop3, false, None)), "");
    let mut dialogue = Dialogue::new(Protocol::Imap, false, None);
    assert_eq!(prompt(&mut dialogue), "w NOOP|");
    assert_eq!(prompt(&mut dialogue), "");
    talk(
        dialogue,
        &[
            ("* OK Waiting for authentication process", "h NOOP|"),
            (GREETING, ""),
            ("w OK NOOP completed.", ""),
            ("h OK NOOP completed.", "<done h LOGOUT>"),
        ],
    );
}

#[test]
fn a_banner_is_a_greeting_and_an_answer() {
    talk(
        Dialogue::new(Protocol::Imap, false, None),
        &[
            ("* OK [CAPABILITY IMAP4rev1] ready", "h NOOP|"),
            ("* whatever", ""),
            ("h OK NOOP completed.", "<done h LOGOUT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::Pop3, false, None),
        &[
            ("+OK Dovecot ready.", "NOOP|"),
            ("-ERR Unknown command.", "<done QUIT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::Lmtp, false, None),
        &[
            ("220-wait", ""),
            ("220 ready", "LHLO homing.invalid|"),
            ("250-mx", ""),
            ("250 8BITMIME", "NOOP|"),
            ("250 2.0.0 OK", "<done QUIT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::Submission, false, None),
        &[
            ("220 ready", "EHLO homing.invalid|"),
            ("250 SIZE", "NOOP|"),
            ("250 2.0.0 OK", "<done QUIT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::ManageSieve, false, None),
        &[
            ("\"SASL\" \"PLAIN\"", ""),
            ("OK", "NOOP|"),
            ("NO \"what?\"", "<done LOGOUT>"),
        ],
    );
}

#[test]
fn starttls_comes_before_everything_else() {
    talk(
        Dialogue::new(Protocol::Imap, true, login(Mechanism::Login).as_ref()),
        &[
            ("* OK ready", "h STARTTLS|"),
            ("h OK Begin", "<tls>C CAPABILITY|"),
            (
                "* CAPABILITY IMAP4rev1\r\nC OK",
                "h LOGIN \"probe\" \"se\\\"cr\\\\et\"|",
            ),
            ("* CAPABILITY IMAP4rev1", ""),
            ("h OK Logged in", "h EXAMINE INBOX|"),
            ("* 3 EXISTS", ""),
            ("h OK [READ-ONLY] done", "<done h LOGOUT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::Pop3, true, None),
        &[
            ("+OK ready", "STLS|"),
            ("+OK Begin TLS", "<tls>NOOP|"),
            ("-ERR no", "<done QUIT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::Lmtp, true, None),
        &[
            ("220 ready", "LHLO homing.invalid|"),
            ("250 STARTTLS", "STARTTLS|"),
            ("220 go", "<tls>LHLO homing.invalid|"),
            ("250 x", "NOOP|"),
            ("250 OK", "<done QUIT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::ManageSieve, true, None),
        &[
            ("OK \"ready\"", "STARTTLS|"),
            ("OK", "<tls>"),
            ("\"SASL\" \"PLAIN\"", ""),
            ("OK", "NOOP|"),
            ("OK", "<done LOGOUT>"),
        ],
    );
}

#[test]
fn logins_by_plain_and_by_commands() {
    // printf '\0probe\0se"cr\et' | base64
    let plain = "AHByb2JlAHNlImNyXGV0|";
    talk(
        Dialogue::new(Protocol::Imap, false, login(Mechanism::Plain).as_ref()),
        &[
            (GREETING, "h AUTHENTICATE PLAIN|"),
            ("+ ", plain),
            ("h OK Logged in", "h EXAMINE INBOX|"),
            ("h OK done", "<done h LOGOUT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::Pop3, false, login(Mechanism::Plain).as_ref()),
        &[
            ("+OK ready", "CAPA|"),
            (POP3_LIST, "AUTH PLAIN|"),
            ("+ ", plain),
            ("+OK Logged in.", "STAT|"),
            ("+OK 0 0", "<done QUIT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::Pop3, false, login(Mechanism::Login).as_ref()),
        &[
            ("+OK ready", "CAPA|"),
            (POP3_LIST, "USER probe|"),
            ("+OK", "PASS se\"cr\\et|"),
            ("+OK Logged in.", "STAT|"),
            ("+OK 0 0", "<done QUIT>"),
        ],
    );
}

#[test]
fn a_check_logs_in_by_what_is_offered() {
    let imap = |mechanism| Dialogue::new(Protocol::Imap, false, login(mechanism).as_ref());
    talk(
        imap(Mechanism::Login),
        &[
            (
                "* OK [CAPABILITY IMAP4rev1 LOGINDISABLED AUTH=LOGIN] hi",
                "h AUTHENTICATE LOGIN|",
            ),
            ("+ ", "cHJvYmU=|"),
            ("+ ", "c2UiY3JcZXQ=|"),
            ("h OK", "h EXAMINE INBOX|"),
            ("* LIST () \"/\" {6}\r\nh NO\r\n", ""),
            ("h OK", "<done h LOGOUT>"),
        ],
    );
    let eight_bit = Credentials::of_password(Mechanism::Plain, b"", b"probe", "ä".as_bytes());
    talk(
        Dialogue::new(Protocol::Imap, false, eight_bit.as_ref()),
        &[
            ("* OK [CAPABILITY IMAP4rev1] hi", "h LOGIN \"probe\" {2}|"),
            ("+", "ä|"),
        ],
    );
    talk(
        Dialogue::new(Protocol::Pop3, false, login(Mechanism::Plain).as_ref()),
        &[("+OK", "CAPA|"), ("+OK\r\nUSER\r\n.", "USER probe|")],
    );
    talk(
        Dialogue::new(Protocol::ManageSieve, false, None),
        &[("\"SIEVE\" {4}\r\nNO\r\n", ""), ("OK", "NOOP|")],
    );
    assert_eq!(
        fails(
            imap(Mechanism::Plain),
            &["* OK [CAPABILITY LOGINDISABLED AUTH=NTLM] hi"]
        ),
        "it offers no way to log in with a password (its mechanisms: NTLM, and LOGINDISABLED): enable PLAIN or LOGIN there"
    );
}

#[test]
fn what_is_wrong_is_told_in_the_servers_words() {
    let imap = |login: Option<Credentials>| Dialogue::new(Protocol::Imap, false, login.as_ref());
    assert_eq!(
        fails(imap(None), &["* BYE Too many connections"]),
        "it greets with * BYE Too many connections"
    );
    assert_eq!(
        fails(imap(None), &["SSH-2.0\x07"]),
        "it greets with SSH-2.0?"
    );
    assert_eq!(
        fails(imap(None), &["* OK", "* BYE dying"]),
        "it ends the session: * BYE dying"
    );
    assert_eq!(
        fails(
            imap(login(Mechanism::Login)),
            &[GREETING, "h NO [AUTHENTICATIONFAILED] x"]
        ),
        "it rejects the login: h NO [AUTHENTICATIONFAILED] x"
    );
    assert_eq!(
        fails(imap(login(Mechanism::Login)), &[GREETING, "h OK", "h NO x"]),
        "it does not open INBOX: h NO x"
    );
    assert_eq!(
        fails(
            Dialogue::new(Protocol::Pop3, true, None),
            &["+OK", "-ERR no TLS"]
        ),
        "it rejects STARTTLS: -ERR no TLS"
    );
    assert_eq!(
        fails(
            Dialogue::new(Protocol::Lmtp, false, None),
            &["421 4.3.2 Too busy"]
        ),
        "it greets with 421 4.3.2 Too busy"
    );
    // What looks like a line before others is no answer of SMTP.
    assert_eq!(
        fails(
            Dialogue::new(Protocol::Submission, false, None),
            &["SSH-2.0-OpenSSH_9.2"]
        ),
        "it greets with SSH-2.0-OpenSSH_9.2"
    );
    assert_eq!(fails(imap(None), &[""]), "it greets with nothing");
}

#[test]
fn plain_words_behind_the_answer_to_starttls_are_refused() {
    let mut dialogue = Dialogue::new(Protocol::Imap, true, None);
    answer(&mut dialogue, b"* OK\r\n").unwrap();
    let why = answer(&mut dialogue, b"h OK go\r\n* OK injected\r\n");
    assert!(
        dialogue
            .explain(&why.unwrap_err())
            .contains("sent plaintext")
    );
}

#[test]
fn any_sign_of_a_working_server_is_enough() {
    talk(
        Dialogue::new(Protocol::Lmtp, true, None),
        &[
            ("250 ready", "LHLO homing.invalid|"),
            ("200ok", "STARTTLS|"),
            ("250 go", "<tls>LHLO homing.invalid|"),
            ("220 me", "NOOP|"),
            ("221", "<done QUIT>"),
        ],
    );
    talk(
        Dialogue::new(Protocol::Imap, true, None),
        &[
            ("* ok[ALERT] ready", "h STARTTLS|"),
            ("x y", ""),
            ("h ok.", "<tls>h NOOP|"),
        ],
    );
    talk(
        Dialogue::new(Protocol::ManageSieve, true, None),
        &[("OK", "STARTTLS|"), ("\"SASL\" \"\"", ""), ("OK", "<tls>")],
    );
    talk(
        Dialogue::new(Protocol::Pop3, false, None),
        &[("+ok", "NOOP|")],
    );
}

#[test]
fn each_response_has_its_own_limit() {
    let long = "* x\r\n".repeat(10_000) + "h OK";
    talk(
        Dialogue::new(Protocol::Imap, false, login(Mechanism::Login).as_ref()),
        &[
            (
                &format!("{GREETING} {}", "x".repeat(9000)),
                "h LOGIN \"probe\" \"se\\\"cr\\\\et\"|",
            ),
            (&long, "h EXAMINE INBOX|"),
            (&long, "<done h LOGOUT>"),
        ],
    );
}

#[test]
fn what_is_missing_is_named() {
    let mut dialogue = Dialogue::new(Protocol::Imap, false, None);
    assert_eq!(dialogue.waits_for(), "no greeting");
    answer(&mut dialogue, b"* OK\r\n").unwrap();
    assert_eq!(dialogue.waits_for(), "a greeting, and no response to NOOP");
}

#[test]
fn a_backend_that_talks_for_ever_is_cut() {
    let mut dialogue = Dialogue::new(Protocol::Imap, false, None);
    let why = (0..100).find_map(|_| answer(&mut dialogue, &[b'x'; 1000]).err());
    assert_eq!(
        dialogue.explain(&why.unwrap()),
        "a line of more than 8192 bytes"
    );
    let mut dialogue = Dialogue::new(Protocol::Lmtp, false, None);
    let why = (0..10_000).find_map(|_| answer(&mut dialogue, b"220-again\r\n").err());
    assert!(dialogue.explain(&why.unwrap()).contains("65536"));
}

proptest! {
    #[test]
    fn any_words_in_any_pieces_end_or_go_on(
        protocol in prop::sample::select(vec![
            Protocol::Tcp, Protocol::Imap, Protocol::Pop3, Protocol::Lmtp, Protocol::ManageSieve, Protocol::Submission,
        ]),
        starttls: bool,
        with_login: bool,
        pieces in prop::collection::vec(
            prop_oneof![
                "(\\* OK|h OK|\\+OK|\\+ |220 |250 |250-|h NO|-ERR|OK|NO|\"SASL\")[ a-z]{0,5}\r\n".prop_map(String::into_bytes),
                prop::collection::vec(any::<u8>(), 0..30),
            ],
            0..30,
        ),
    ) {
        let login = with_login.then(|| login(Mechanism::Plain)).flatten();
        let mut dialogue = Dialogue::new(protocol, starttls, login.as_ref());
        let mut sent = String::new();
        for piece in pieces {
            let Ok(more) = answer(&mut dialogue, &piece) else { break };
            sent += &more;
            if more.contains("<done") {
                break;
            }
        }
        let before_tls = sent.split("<tls>").next().unwrap();
        prop_assert!(!starttls || !before_tls.contains("AUTH"), "{}", sent);
        prop_assert!(sent.matches('|').count() < 8, "{}", sent);
    }
}

#[test]
fn a_rejected_account_differs_from_a_temporary_failure() {
    for (response, expected) in [
        ("h NO [AUTHENTICATIONFAILED] Authentication failed.", true),
        ("h NO [EXPIRED] Password expired", true),
        ("h NO Login failed.", true),
        (
            "h NO [UNAVAILABLE] Temporary authentication failure.",
            false,
        ),
        ("h NO [SERVERBUG] Internal error", false),
        ("h BAD Error", false),
        ("* BYE Internal error", false),
        ("-ERR [AUTH] Authentication failed.", true),
        ("-ERR", true),
        ("-ERR [SYS/TEMP] Temporary authentication failure.", false),
    ] {
        let (protocol, before) = if response.starts_with('-') {
            (Protocol::Pop3, &["+OK", POP3_LIST, "+ "][..])
        } else {
            (Protocol::Imap, &[GREETING, "+ "][..])
        };
        let mut dialogue = Dialogue::new(protocol, false, login(Mechanism::Plain).as_ref());
        for line in before {
            assert!(!dialogue.awaits_login());
            answer(&mut dialogue, format!("{line}\r\n").as_bytes()).unwrap();
        }
        assert!(dialogue.awaits_login());
        let error = answer(&mut dialogue, format!("{response}\r\n").as_bytes()).unwrap_err();
        assert_eq!(is_rejection(&error), expected, "{response}");
    }
}

#[test]
fn a_check_that_follows_logins_asks_for_tls_only_where_it_is_offered() {
    let login = login(Mechanism::Plain).unwrap();
    let pop3 = |starttls| Dialogue::as_login(Protocol::Pop3, starttls, &login);
    let with_tls = "+OK\r\nSTLS\r\n.";
    for starttls in [StartTls::Required, StartTls::IfOffered] {
        talk(pop3(starttls), &[("+OK", "CAPA|"), (with_tls, "STLS|")]);
    }
    let after_list = |starttls| {
        let mut dialogue = pop3(starttls);
        assert_eq!(answer(&mut dialogue, b"+OK\r\n").unwrap(), "CAPA|");
        answer(&mut dialogue, format!("{POP3_LIST}\r\n").as_bytes())
    };
    assert!(
        after_list(StartTls::IfOffered)
            .unwrap()
            .starts_with("AUTH PLAIN")
    );
    assert!(matches!(
        after_list(StartTls::Required),
        Err(DialogueError::NoTls)
    ));
}
