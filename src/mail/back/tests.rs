//! What backends read, as they read it from Dovecot 2.4, and what follows from their answers.

use super::*;
use crate::Refusal;
use crate::backend_dialogue::MAX_DIALOGUE;
use crate::outbound::Word;
use crate::sasl::{self, Mechanism};

fn origin() -> Arc<Origin> {
    Arc::new(Origin::sample())
}

pub(super) fn back(protocol: Protocol, user: &str, starttls: StartTls) -> BackendLogin {
    let credentials =
        Credentials::of_password(Mechanism::Plain, b"", user.as_bytes(), b"secret").unwrap();
    BackendLogin::new(protocol, Arc::new(credentials), origin(), starttls)
}

pub(super) fn sent(back: &mut BackendLogin) -> String {
    String::from_utf8(std::mem::take(&mut **back.out())).unwrap()
}

/// What is sent after `text`, which ends nothing.
pub(super) fn answer(back: &mut BackendLogin, text: &str) -> String {
    back.receive(text.as_bytes());
    assert_eq!(back.next_outcome(), None, "{text}");
    sent(back)
}

pub(super) fn outcome(back: &mut BackendLogin, text: &str) -> Outcome {
    back.receive(text.as_bytes());
    back.next_outcome().expect(text)
}

const ID: &str = "I ID (\"x-session-id\" \"SID\" \"x-originating-ip\" \"192.0.2.7\" \"x-originating-port\" \"51322\" \
\"x-connected-ip\" \"192.0.2.1\" \"x-connected-port\" \"143\" \"x-proxy-ttl\" \"6\" \"x-client-transport\" \"insecure\")\r\n";

#[test]
fn imap_tells_who_comes_and_logs_in_at_once() {
    let mut imap = back(Protocol::Imap, "ok", StartTls::IfOffered);
    let greeting = "* OK [CAPABILITY IMAP4rev1 SASL-IR ID AUTH=PLAIN] mock ready.\r\n";
    assert_eq!(
        answer(&mut imap, greeting),
        format!("{ID}L LOGIN \"ok\" \"secret\"\r\n")
    );
    answer(
        &mut imap,
        "* ID (\"name\" \"mock\")\r\nI OK ID completed.\r\n",
    );
    let end = "L OK [CAPABILITY IMAP4rev1 SORT] Logged in\r\n* OK [ALERT] pushed\r\n";
    let Outcome::Accepted(welcome, rest) = outcome(&mut imap, end) else {
        panic!("not accepted");
    };
    assert_eq!(welcome.capabilities, b"IMAP4rev1 SORT");
    assert_eq!(welcome.text, b"Logged in");
    assert_eq!(welcome.before, b"");
    assert_eq!(**rest, *b"* OK [ALERT] pushed\r\n");
}

#[test]
fn imap_asks_where_the_greeting_says_nothing() {
    let mut imap = back(Protocol::Imap, "ok", StartTls::IfOffered);
    assert_eq!(answer(&mut imap, "* OK ready\r\n"), "C CAPABILITY\r\n");
    let list = "* CAPABILITY IMAP4rev1 UIDPLUS\r\nC OK caps\r\n";
    assert_eq!(answer(&mut imap, list), "L LOGIN \"ok\" \"secret\"\r\n");
    let end = "* OK [ALERT] Quota nearly full\r\n* BYE soon\r\nL OK LOGIN Ok.\r\n";
    let Outcome::Accepted(welcome, _) = outcome(&mut imap, end) else {
        panic!("not accepted");
    };
    assert_eq!(welcome.before, b"* OK [ALERT] Quota nearly full\r\n");
    assert_eq!(welcome.capabilities, b"", "the login may have changed them");
    assert_eq!(welcome.text, b"LOGIN Ok.");
}

#[test]
fn passwords_follow_tls() {
    let greeting = "* OK [CAPABILITY IMAP4rev1 STARTTLS LOGINDISABLED] ready\r\n";
    let mut imap = back(Protocol::Imap, "ok", StartTls::IfOffered);
    assert_eq!(answer(&mut imap, greeting), "S STARTTLS\r\n");
    assert_eq!(outcome(&mut imap, "S OK Begin\r\n"), Outcome::StartTls);
    imap.secured();
    assert_eq!(sent(&mut imap), "C CAPABILITY\r\n");
    let list = "* CAPABILITY IMAP4rev1\r\nC OK\r\n";
    assert_eq!(answer(&mut imap, list), "L LOGIN \"ok\" \"secret\"\r\n");
    let Outcome::Accepted(welcome, _) = outcome(&mut imap, "L OK\r\n") else {
        panic!("not accepted");
    };
    assert_eq!(welcome.capabilities, b"");
    let mut injected = back(Protocol::Imap, "ok", StartTls::IfOffered);
    answer(&mut injected, greeting);
    let outcome_of_more = outcome(&mut injected, "S OK Begin\r\nL OK come in\r\n");
    assert!(matches!(outcome_of_more, Outcome::Failed { .. }));
    for (protocol, greeting, end) in [
        (Protocol::Imap, "* OK [CAPABILITY IMAP4rev1] ready\r\n", ""),
        (
            Protocol::Imap,
            "* OK [CAPABILITY IMAP4rev1 STARTTLSX] ready\r\n",
            "",
        ),
        (Protocol::Pop3, "+OK ready\r\n", "+OK\r\nUSER\r\n.\r\n"),
        (Protocol::ManageSieve, "\"STARTTLSX\"\r\n", "OK\r\n"),
        (
            Protocol::Submission,
            "220 ready\r\n",
            "250-me\r\n250 AUTH PLAIN\r\n",
        ),
    ] {
        let mut strict = back(protocol, "ok", StartTls::Required);
        strict.receive(greeting.as_bytes());
        strict.receive(end.as_bytes());
        let outcome = strict.next_outcome();
        assert!(
            matches!(outcome, Some(Outcome::Failed { again: false, .. })),
            "{outcome:?}"
        );
        assert!(!sent(&mut strict).contains("secret"));
    }
}

#[test]
fn names_that_quotes_cannot_hold_are_encoded() {
    let mut imap = back(Protocol::Imap, "jürgen", StartTls::Never);
    let greeting = "* OK [CAPABILITY IMAP4rev1 SASL-IR AUTH=PLAIN] ready\r\n";
    assert_eq!(
        answer(&mut imap, greeting),
        "L AUTHENTICATE PLAIN AGrDvHJnZW4Ac2VjcmV0\r\n"
    );
    let mut old = back(Protocol::Imap, "jürgen", StartTls::Never);
    assert_eq!(
        answer(&mut old, "* OK [CAPABILITY IMAP4rev1 AUTH=PLAIN] ready\r\n"),
        "L AUTHENTICATE PLAIN\r\n"
    );
    assert_eq!(answer(&mut old, "+\r\n"), "AGrDvHJnZW4Ac2VjcmV0\r\n");
    let mut odd = back(Protocol::Imap, "we\"ird\\", StartTls::Never);
    assert_eq!(
        answer(&mut odd, "* OK [CAPABILITY IMAP4rev1] ready\r\n"),
        "L LOGIN \"we\\\"ird\\\\\" \"secret\"\r\n"
    );
}

#[test]
fn pop3_names_the_client_where_it_is_trusted() {
    let mut pop3 = back(Protocol::Pop3, "ok", StartTls::Never);
    assert_eq!(
        answer(&mut pop3, "+OK [XCLIENT] mock ready.\r\n"),
        "CAPA\r\nXCLIENT ADDR=192.0.2.7 PORT=51322 SESSION=SID TTL=6 CLIENT-TRANSPORT=insecure\r\nUSER ok\r\n"
    );
    assert_eq!(answer(&mut pop3, "+OK\r\nUSER\r\n.\r\n"), "");
    assert_eq!(answer(&mut pop3, "+OK Updated\r\n"), "");
    assert_eq!(answer(&mut pop3, "+OK\r\n"), "PASS secret\r\n");
    let Outcome::Accepted(welcome, _) = outcome(&mut pop3, "+OK Logged in.\r\n") else {
        panic!("not accepted");
    };
    assert_eq!(welcome.text, b"Logged in.");
}

#[test]
fn a_token_goes_where_it_has_room() {
    let token = |length: usize| {
        let message = format!("user=ann\x01auth=Bearer {}\x01\x01", "T".repeat(length));
        match sasl::Exchange::begin(Mechanism::XOauth2, Some(message.as_bytes())).1 {
            sasl::Step::Done(credentials) => Arc::new(credentials),
            other => panic!("{other:?}"),
        }
    };
    for (length, in_command) in [(100, true), (2000, false)] {
        let credentials = token(length);
        let message = String::from_utf8(credentials.initial_response().to_vec()).unwrap();
        let begin =
            |protocol| BackendLogin::new(protocol, credentials.clone(), origin(), StartTls::Never);
        let mut pop3 = begin(Protocol::Pop3);
        let list = "+OK Dovecot ready.\r\n+OK\r\nSASL XOAUTH2\r\n.\r\n";
        let command = answer(&mut pop3, list).replace("CAPA\r\n", "");
        if in_command {
            assert_eq!(command, format!("AUTH XOAUTH2 {message}\r\n"));
        } else {
            assert_eq!(command, "AUTH XOAUTH2\r\n");
            assert_eq!(answer(&mut pop3, "+ \r\n"), format!("{message}\r\n"));
        }
        assert_eq!(answer(&mut pop3, "+ eyJzdGF0dXMi\r\n"), "AQ==\r\n");
        let mut imap = begin(Protocol::Imap);
        let command = answer(
            &mut imap,
            "* OK [CAPABILITY IMAP4rev1 SASL-IR AUTH=XOAUTH2] ready\r\n",
        );
        assert_eq!(command, format!("L AUTHENTICATE XOAUTH2 {message}\r\n"));
    }
}

#[test]
fn refusals_say_whose_fault_it_is() {
    let imap = [
        (
            "L NO [AUTHENTICATIONFAILED] No such user here",
            Refusal::Credentials,
        ),
        ("L NO Login incorrect", Refusal::Credentials),
        ("L BAD what", Refusal::Broken),
        (
            "L NO [UNAVAILABLE] Backend is busy",
            Refusal::Temporary(Some(b"Backend is busy".to_vec())),
        ),
        (
            "L NO [REFERRAL imap://ok@10.0.0.9:20000/] Try there.",
            Refusal::Broken,
        ),
        (
            "L NO [CONTACTADMIN] Pay first",
            Refusal::Other {
                code: b"CONTACTADMIN".to_vec(),
                text: b"Pay first".to_vec(),
            },
        ),
        ("L NO [SERVERBUG] Oops", Refusal::Broken),
    ];
    for (line, expected) in imap {
        let mut imap = back(Protocol::Imap, "ok", StartTls::Never);
        answer(&mut imap, "* OK [CAPABILITY IMAP4rev1] ready\r\n");
        match outcome(&mut imap, &format!("{line}\r\n")) {
            Outcome::Refused(refusal, _) => assert_eq!(refusal, expected, "{line}"),
            other => panic!("{line}: {other:?}"),
        }
    }
    let pop3 = [
        ("-ERR [AUTH] No such user here", Refusal::Credentials),
        ("-ERR Login incorrect", Refusal::Credentials),
        (
            "-ERR [SYS/TEMP] busy",
            Refusal::Temporary(Some(b"busy".to_vec())),
        ),
        (
            "-ERR [IN-USE] locked",
            Refusal::Other {
                code: b"IN-USE".to_vec(),
                text: b"locked".to_vec(),
            },
        ),
    ];
    for (line, expected) in pop3 {
        let mut pop3 = back(Protocol::Pop3, "ok", StartTls::Never);
        answer(&mut pop3, "+OK ready\r\n-ERR no CAPA\r\n+OK\r\n");
        match outcome(&mut pop3, &format!("{line}\r\n")) {
            Outcome::Refused(refusal, _) => assert_eq!(refusal, expected, "{line}"),
            other => panic!("{line}: {other:?}"),
        }
    }
}

#[test]
fn a_backend_that_never_stops_is_left() {
    let mut endless = back(Protocol::Imap, "ok", StartTls::Never);
    endless.receive(&[b'x'; MAX_LINE + 1]);
    let too_long = Outcome::failed("a line of more than 8192 bytes");
    assert_eq!(endless.next_outcome(), Some(too_long));
    assert_eq!(endless.next_outcome(), None);
    let mut chatty = back(Protocol::Imap, "ok", StartTls::Never);
    answer(&mut chatty, "* OK [CAPABILITY IMAP4rev1] ready\r\n");
    let line = format!("* OK {}\r\n", "x".repeat(1000));
    let end = (0..100).find_map(|_| {
        chatty.receive(line.as_bytes());
        chatty.next_outcome()
    });
    let flood = Outcome::failed("more than 65536 bytes before the response to the login");
    assert_eq!(end, Some(flood));
}

#[test]
fn empty_lines_without_end_are_a_flood_too() {
    for protocol in Protocol::ALL {
        let mut back = back(protocol, "ok", StartTls::Never);
        let end = (0..=MAX_DIALOGUE / 2).find_map(|_| {
            back.receive(b"\r\n");
            back.next_outcome()
        });
        assert!(matches!(end, Some(Outcome::Failed { .. })), "{protocol:?}");
    }
}

/// A login with a token of this many bytes, and its message.
fn by_token(protocol: Protocol, length: usize) -> (BackendLogin, String) {
    let token = "T".repeat(length);
    let message = format!("n,a=ann,\x01auth=Bearer {token}\x01\x01");
    let step = sasl::Exchange::begin(Mechanism::OauthBearer, Some(message.as_bytes())).1;
    let sasl::Step::Done(credentials) = step else {
        panic!("{step:?}");
    };
    let message = String::from_utf8(credentials.initial_response().to_vec()).unwrap();
    let back = BackendLogin::new(protocol, Arc::new(credentials), origin(), StartTls::Never);
    (back, message)
}

#[test]
fn managesieve_takes_tokens_and_says_why_not() {
    let (mut short, message) = by_token(Protocol::ManageSieve, 100);
    let login = answer(&mut short, "\"SASL\" \"OAUTHBEARER\"\r\nOK\r\n");
    assert_eq!(
        login,
        format!("AUTHENTICATE \"OAUTHBEARER\" \"{message}\"\r\n")
    );
    assert_eq!(answer(&mut short, "{4}\r\n"), "");
    assert_eq!(answer(&mut short, "eyJ9\r\n"), "\"AQ==\"\r\n");
    let no = outcome(&mut short, "NO\r\n");
    assert_eq!(no, Outcome::Refused(Refusal::Credentials, Vec::new()));
    let (mut long, message) = by_token(Protocol::ManageSieve, 2000);
    let size = message.len();
    assert_eq!(
        answer(&mut long, "OK\r\n"),
        format!("AUTHENTICATE \"OAUTHBEARER\" {{{size}+}}\r\n{message}\r\n")
    );
}

#[test]
fn submission_takes_tokens_and_says_why_not() {
    let (mut long, message) = by_token(Protocol::Submission, 2000);
    answer(&mut long, "220 ready\r\n");
    let login = answer(&mut long, "250-me\r\n250 AUTH OAUTHBEARER\r\n");
    assert_eq!(login, "AUTH OAUTHBEARER\r\n");
    assert_eq!(answer(&mut long, "334 \r\n"), format!("{message}\r\n"));
    assert_eq!(answer(&mut long, "334 eyJ9\r\n"), "AQ==\r\n");
    let Outcome::Accepted(welcome, rest) =
        outcome(&mut long, "235-2.7.0 hi\r\n235 2.7.0 ann\r\n220")
    else {
        panic!("not accepted");
    };
    assert_eq!(welcome.before, b"235-2.7.0 hi\r\n");
    assert_eq!(
        (welcome.text.as_slice(), rest.as_slice()),
        (&b"2.7.0 ann"[..], &b"220"[..])
    );
}

#[test]
fn a_malformed_name_is_left_out_of_xclient_and_stays_in_ehlo() {
    let valid = [
        "pc",
        "_pc-.example.org",
        "[192.0.2.7]",
        "[ipv6:2001:db8::1]",
    ];
    let malformed = [
        "pc.example.org.",
        ".pc",
        "a..b",
        "pc:8080",
        "[2001:db8::1]",
        "[192.0.2]",
        "[pc]",
        "[IPv6:x]",
        "[",
    ];
    for name in valid.into_iter().chain(malformed) {
        let mut origin = Origin::clone(&origin());
        origin.client = "192.0.2.7:4711".parse().unwrap();
        origin.hello.client = name.into();
        let credentials =
            Credentials::of_password(Mechanism::Plain, b"", b"ok", b"secret").unwrap();
        let mut back = BackendLogin::new(
            Protocol::Submission,
            Arc::new(credentials),
            Arc::new(origin),
            StartTls::Never,
        );
        answer(&mut back, "220 ready\r\n");
        let helo = if valid.contains(&name) {
            format!("HELO={name} ")
        } else {
            String::new()
        };
        let xclient = answer(&mut back, "250-me\r\n250 XCLIENT ADDR HELO\r\n");
        assert_eq!(xclient, format!("XCLIENT {helo}ADDR=192.0.2.7\r\n"));
        assert_eq!(
            answer(&mut back, "220 ready\r\n"),
            format!("EHLO {name}\r\n")
        );
    }
}

#[test]
fn submission_tells_only_what_the_backend_takes() {
    let mut far = Origin::clone(&origin());
    far.client = "[2001:db8::7]:4711".parse().unwrap();
    far.session = "a+b=".into();
    far.hello.client = Word::host(&[b'x'; 255]).unwrap();
    let credentials = Credentials::of_password(Mechanism::Plain, b"", b"ok", b"secret").unwrap();
    let never = StartTls::Never;
    let mut back = BackendLogin::new(
        Protocol::Submission,
        Arc::new(credentials),
        Arc::new(far),
        never,
    );
    let list = "250-me\r\n250-AUTH PLAIN\r\n250 XCLIENT ADDR HELO SESSION NAME\r\n";
    answer(&mut back, "220 ready\r\n");
    let name = Word::host(&[b'x'; 255]).unwrap();
    assert_eq!(
        answer(&mut back, list),
        format!(
            "XCLIENT HELO={name} ADDR=IPV6:2001:db8::7 NAME=[UNAVAILABLE] SESSION=a+2Bb+3D\r\n"
        )
    );
    assert!(answer(&mut back, "220 ready\r\n").starts_with("EHLO "));
    let login = answer(&mut back, list);
    assert_eq!(login, "AUTH PLAIN AG9rAHNlY3JldA==\r\n", "it is told once");
}

#[test]
fn refusals_of_smtp_keep_their_code() {
    for (line, expected) in [
        ("535 5.7.8 no", Refusal::Credentials),
        ("535 no", Refusal::Credentials),
        ("454 4.7.0 busy", Refusal::Temporary(Some(b"busy".to_vec()))),
        ("421 busy", Refusal::Temporary(Some(b"busy".to_vec()))),
        ("504 5.5.4 what", Refusal::Broken),
        (
            "525 5.7.13 Pay first",
            Refusal::Other {
                code: b"525 5.7.13".to_vec(),
                text: b"Pay first".to_vec(),
            },
        ),
    ] {
        let mut back = back(Protocol::Submission, "ok", StartTls::Never);
        answer(&mut back, "220 ready\r\n250-me\r\n250 AUTH PLAIN\r\n");
        match outcome(&mut back, &format!("{line}\r\n")) {
            Outcome::Refused(refusal, _) => assert_eq!(refusal, expected, "{line}"),
            other => panic!("{line}: {other:?}"),
        }
    }
}

/// The messages of RFC 7677, section 3, in base64.
const FIRST: &str = "biwsbj11c2VyLHI9ck9wck5HZndFYmVSV2diTkVrcU8=";
const SERVER: &str = "cj1yT3ByTkdmd0ViZVJXZ2JORWtxTw==";
const PROOF: &str = "Yz1iaXdzLHI9ck9wck5HZndFYmVSV2diTkVrcU8=";

#[test]
fn what_a_backend_asks_goes_to_the_reader() {
    let first = sasl::decode(FIRST.as_bytes()).unwrap();
    let proof = sasl::decode(PROOF.as_bytes()).unwrap();
    let rows = [
        (
            Protocol::Imap,
            "* OK [CAPABILITY IMAP4rev1 SASL-IR AUTH=SCRAM-SHA-256] ready\r\n",
            format!("L AUTHENTICATE SCRAM-SHA-256 {FIRST}\r\n"),
            format!("+ {SERVER}\r\n"),
            format!("{PROOF}\r\n"),
        ),
        (
            Protocol::Pop3,
            "+OK Dovecot ready.\r\n+OK\r\nSASL SCRAM-SHA-256\r\n.\r\n",
            format!("CAPA\r\nAUTH SCRAM-SHA-256 {FIRST}\r\n"),
            format!("+ {SERVER}\r\n"),
            format!("{PROOF}\r\n"),
        ),
        (
            Protocol::ManageSieve,
            "\"SASL\" \"SCRAM-SHA-256\"\r\nOK\r\n",
            format!("AUTHENTICATE \"SCRAM-SHA-256\" \"{FIRST}\"\r\n"),
            format!("{{{}}}\r\n{SERVER}\r\n", SERVER.len()),
            format!("\"{PROOF}\"\r\n"),
        ),
        (
            Protocol::Submission,
            "220 ready\r\n250-me\r\n250 AUTH SCRAM-SHA-256\r\n",
            format!("EHLO \r\nAUTH SCRAM-SHA-256 {FIRST}\r\n"),
            format!("334 {SERVER}\r\n"),
            format!("{PROOF}\r\n"),
        ),
    ];
    for (protocol, greeting, login, challenge, answered) in rows {
        let step = sasl::Exchange::begin(Mechanism::ScramSha256, Some(&first)).1;
        let sasl::Step::Done(credentials) = step else {
            panic!("{step:?}");
        };
        let mut back =
            BackendLogin::new(protocol, Arc::new(credentials), origin(), StartTls::Never);
        assert_eq!(answer(&mut back, greeting), login);
        let asked = Outcome::Challenge(SERVER.into());
        assert_eq!(outcome(&mut back, &challenge), asked, "{protocol:?}");
        back.answer(&proof);
        assert_eq!(sent(&mut back), answered);
    }
}

#[test]
fn a_first_message_may_have_to_wait_for_leave() {
    let first = sasl::decode(FIRST.as_bytes()).unwrap();
    let sasl::Step::Done(credentials) = sasl::Exchange::begin(Mechanism::ScramSha1, Some(&first)).1
    else {
        panic!("no credentials");
    };
    let never = StartTls::Never;
    let mut old = BackendLogin::new(Protocol::Imap, Arc::new(credentials), origin(), never);
    let greeting = "* OK [CAPABILITY IMAP4rev1 AUTH=SCRAM-SHA-1] ready\r\n";
    assert_eq!(answer(&mut old, greeting), "L AUTHENTICATE SCRAM-SHA-1\r\n");
    assert_eq!(answer(&mut old, "+ \r\n"), format!("{FIRST}\r\n"));
    let asked = outcome(&mut old, &format!("+ {SERVER}\r\n"));
    assert_eq!(asked, Outcome::Challenge(SERVER.into()));
}

/// The quirks of a backend that reads one command at a time.
fn stepwise() -> BackendQuirks {
    BackendQuirks {
        is_stepwise: true,
        ..BackendQuirks::default()
    }
}

#[test]
fn some_backends_take_one_command_at_a_time() {
    let single = |protocol| back(protocol, "ok", StartTls::Never).with(stepwise(), &[]);
    let mut imap = single(Protocol::Imap);
    let greeting = "* OK [CAPABILITY IMAP4rev1 ID] ready\r\n";
    assert_eq!(answer(&mut imap, greeting), ID);
    assert_eq!(answer(&mut imap, "* ID NIL\r\n"), "");
    let login = "L LOGIN \"ok\" \"secret\"\r\n";
    assert_eq!(answer(&mut imap, "I OK done\r\n"), login);

    let mut pop3 = single(Protocol::Pop3);
    assert_eq!(answer(&mut pop3, "+OK [XCLIENT] ready\r\n"), "CAPA\r\n");
    let xclient = answer(&mut pop3, "+OK\r\nUSER\r\n.\r\n");
    assert!(xclient.starts_with("XCLIENT ") && xclient.matches("\r\n").count() == 1);
    assert_eq!(answer(&mut pop3, "+OK Updated\r\n"), "USER ok\r\n");
    assert_eq!(answer(&mut pop3, "+OK\r\n"), "PASS secret\r\n");

    let mut far = Origin::clone(&origin());
    far.hello.client = Word::host(&[b'x'; 255]).unwrap();
    far.session = Word::new(&[b'y'; 255]).unwrap();
    let credentials = Credentials::of_password(Mechanism::Plain, b"", b"ok", b"secret").unwrap();
    let never = StartTls::Never;
    let far = BackendLogin::new(
        Protocol::Submission,
        Arc::new(credentials),
        Arc::new(far),
        never,
    );
    let mut smtp = far.with(stepwise(), &[]);
    answer(&mut smtp, "220 ready\r\n");
    let list = "250-me\r\n250-AUTH PLAIN\r\n250 XCLIENT HELO SESSION\r\n";
    assert!(answer(&mut smtp, list).starts_with("XCLIENT HELO=x"));
    assert!(answer(&mut smtp, "220 ready\r\n").starts_with("XCLIENT SESSION=y"));
    assert!(answer(&mut smtp, "220 ready\r\n").starts_with("EHLO "));
}

#[test]
fn the_name_is_in_the_last_command_that_tells_who_comes() {
    let mut far = Origin::clone(&origin());
    far.hello.client = Word::host(&[b'x'; 255]).unwrap();
    let name = "u".repeat(200);
    let credentials = Credentials::of_password(Mechanism::Plain, b"", name.as_bytes(), b"secret");
    let (credentials, far) = (Arc::new(credentials.unwrap()), Arc::new(far));
    let back = BackendLogin::new(Protocol::Submission, credentials, far, StartTls::Never);
    let mut smtp = back.with(
        BackendQuirks {
            needs_no_login: true,
            ..BackendQuirks::default()
        },
        &[],
    );
    answer(&mut smtp, "220 ready\r\n");
    let list = "250-me\r\n250 XCLIENT HELO LOGIN ADDR NAME PORT\r\n";
    let said = answer(&mut smtp, list);
    let commands: Vec<&str> = said.lines().collect();
    assert_eq!(commands.len(), 2, "{said}");
    let last = format!("XCLIENT LOGIN={name} ADDR=192.0.2.7 NAME=[UNAVAILABLE]");
    assert_eq!(commands[1], last);
}

/// As with nginx in front, whose `xclient` is on: Postfix without SASL.
#[test]
fn a_submission_backend_without_auth_takes_the_name_of_a_checked_user() {
    let log_in = |quirks, list: &str, then: &str| {
        let mut smtp = back(Protocol::Submission, "ok", StartTls::Never).with(quirks, &[]);
        answer(&mut smtp, "220 ready\r\n");
        let said = answer(&mut smtp, list);
        assert!(said.starts_with("XCLIENT "), "{said}");
        answer(&mut smtp, "220 ready\r\n");
        (said.contains("LOGIN=ok"), outcome(&mut smtp, then))
    };
    let checked = BackendQuirks {
        may_need_no_login: true,
        ..BackendQuirks::default()
    };
    let without = "250-me\r\n250 XCLIENT ADDR LOGIN\r\n";
    // What it offers may depend on the client's address, which it knows now.
    for then in [without, "250-me\r\n250 AUTH PLAIN\r\n"] {
        let (is_named, end) = log_in(checked, without, then);
        assert!(is_named && matches!(end, Outcome::Accepted(..)), "{end:?}");
    }
    let nobody = "250-me\r\n250 XCLIENT ADDR\r\n";
    for (quirks, list) in [(checked, nobody), (BackendQuirks::default(), without)] {
        let (is_named, end) = log_in(quirks, list, list);
        assert!(
            !is_named && matches!(end, Outcome::Failed { .. }),
            "{end:?}"
        );
    }
}

#[test]
fn a_submission_backend_may_want_name_and_password_one_by_one() {
    let mut back = back(Protocol::Submission, "ok", StartTls::Never);
    back.login.quirks.wants_login = true;
    answer(&mut back, "220 mock ready.\r\n");
    let offer = "250-mock\r\n250 AUTH LOGIN\r\n";
    assert_eq!(answer(&mut back, offer), "AUTH LOGIN\r\n");
    assert_eq!(answer(&mut back, "334 VXNlcm5hbWU6\r\n"), "b2s=\r\n");
    assert_eq!(answer(&mut back, "334 UGFzc3dvcmQ6\r\n"), "c2VjcmV0\r\n");
    let end = outcome(&mut back, "235 2.7.0 Logged in.\r\n");
    assert!(matches!(end, Outcome::Accepted(..)), "{end:?}");
}

#[test]
fn a_backend_that_offers_starttls_and_rejects_it_gets_no_password() {
    for (protocol, offer, rejection) in [
        (
            Protocol::Imap,
            "* OK [CAPABILITY IMAP4rev1 STARTTLS] ready\r\n",
            "S NO Not now\r\n",
        ),
        (
            Protocol::Pop3,
            "+OK ready\r\n+OK\r\nSTLS\r\nUSER\r\n.\r\n",
            "-ERR Not now\r\n",
        ),
        (
            Protocol::ManageSieve,
            "\"STARTTLS\"\r\n\"SASL\" \"PLAIN\"\r\nOK\r\n",
            "NO\r\n",
        ),
        (
            Protocol::Submission,
            "220 b\r\n250-b\r\n250-AUTH PLAIN\r\n250 STARTTLS\r\n",
            "454 4.7.0 Not now\r\n",
        ),
    ] {
        let mut login = back(protocol, "ok", StartTls::IfOffered);
        assert!(answer(&mut login, offer).ends_with("TLS\r\n"), "{offer}");
        outcome(&mut login, rejection);
        assert_eq!(sent(&mut login), "", "{rejection}");
    }
}
