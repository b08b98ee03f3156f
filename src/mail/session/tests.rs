//! Whole logins with a scripted placement and scripted backends, in simulated time.

use super::*;
use crate::check::Verdict;
use crate::dialogue::client::UnlistedMechanism;
use crate::features::Features;
use crate::log::{BackendFailureKind, Event};
use crate::sasl::Mechanism;
use homing_wire::identity::BackendService;

const GREETING: &[u8] = b"* OK [CAPABILITY IMAP4rev1] ready\r\n";
pub(super) const WELCOME: &[u8] = b"L OK [CAPABILITY IMAP4rev1 SORT] Logged in\r\n";

pub(super) fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(super) fn place(n: u8) -> Destination {
    Destination {
        address: BackendService::from(([10, 0, 0, n], 143)),
        starttls: StartTls::Never,
    }
}

pub(super) fn session() -> Session {
    session_by(Protocol::Imap)
}

pub(super) fn session_by(protocol: Protocol) -> Session {
    session_of(protocol, false)
}

/// `is_trusted`: the client is a proxy that may name its own client.
fn session_of(protocol: Protocol, is_trusted: bool) -> Session {
    session_with(protocol, Vec::new(), is_trusted)
}

/// A session that offers `mechanisms` in addition to `PLAIN` and `LOGIN`.
pub(super) fn session_offering(protocol: Protocol, mechanisms: Vec<Mechanism>) -> Session {
    session_with(protocol, mechanisms, false)
}

fn session_with(protocol: Protocol, mechanisms: Vec<Mechanism>, is_trusted: bool) -> Session {
    let policy = Policy {
        protocol,
        offer: Arc::new(Offer {
            host: "proxy.example.org".into(),
            greeting: "Homing ready.".into(),
            keeps_client_id: false,
            mechanisms,
            unlisted: UnlistedMechanism::Unsupported,
            passwords: true,
            features: Features::default(),
            starttls: false,
        }),
        names: Rules::default(),
        is_checked: false,
        login_timeout: at(180),
        backend_timeout: at(30),
        reconnects: 3,
        backend_wait: Duration::ZERO,
        closes_on_failure: false,
        skips_smtp_auth: false,
    };
    let origin = Origin::sample();
    let protection = Protection {
        tls: false,
        private: true,
        is_trusted,
    };
    let mut session = Session::new(Arc::new(policy), origin, protection, None, at(0));
    session.client_out().clear();
    session
}

pub(super) fn said(session: &mut Session) -> String {
    String::from_utf8(std::mem::take(session.client_out())).unwrap()
}

/// A session whose user waits for the first backend's answer.
pub(super) fn logging_in() -> Session {
    let mut session = session();
    session.from_client(b"a LOGIN Ann secret\r\nb NOOP\r\n", at(1));
    assert_eq!(session.next_action(), Some(Action::Place(b"ann".to_vec())));
    session.placed(Some(place(1)), at(1));
    assert_eq!(session.next_action(), Some(Action::Dial(place(1))));
    session.connected();
    session.from_backend(GREETING, at(1));
    let sent = session.backend_out().unwrap();
    assert_eq!(**sent, *b"L LOGIN \"Ann\" \"secret\"\r\n");
    sent.clear();
    session
}

#[test]
fn a_user_is_entered_after_the_backend_has_said_yes() {
    let mut session = logging_in();
    assert_eq!(session.next_action(), None);
    session.from_backend(WELCOME, at(1));
    let claim = Action::Claim(b"ann".to_vec(), place(1).address.id());
    assert_eq!(session.next_action(), Some(claim));
    assert_eq!(said(&mut session), "", "the reader waits for the claim");
    session.claimed(Claim::Granted, at(1));
    assert_eq!(
        said(&mut session),
        "a OK [CAPABILITY IMAP4rev1 SORT] Logged in\r\n"
    );
    let behind = Secret::new(b"b NOOP\r\n".to_vec());
    assert_eq!(session.next_action(), Some(Action::Relay(behind)));
    assert_eq!(session.deadline(), None);
}

#[test]
fn behind_a_proxy_header_ehlo_has_the_name_of_the_client() {
    let mut session = session_by(Protocol::Submission);
    session.from_client(b"EHLO laptop\r\nAUTH PLAIN AGFubgB4\r\n", at(1));
    session.placed(Some(place(1)), at(1));
    session.set_manner(BackendManner {
        speaks_as_client: true,
        ..BackendManner::default()
    });
    session.connected();
    session.from_backend(b"220 ready\r\n", at(1));
    assert_eq!(**session.backend_out().unwrap(), *b"EHLO laptop\r\n");
}

#[test]
fn a_user_who_lives_elsewhere_is_logged_in_there() {
    let mut session = logging_in();
    session.from_backend(WELCOME, at(1));
    session.next_action();
    session.claimed(Claim::Elsewhere(place(2)), at(1));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert_eq!(session.next_action(), Some(Action::Dial(place(2))));
    session.connected();
    session.from_backend(GREETING, at(1));
    session.from_backend(WELCOME, at(1));
    let claim = Action::Claim(b"ann".to_vec(), place(2).address.id());
    assert_eq!(session.next_action(), Some(claim));
}

#[test]
fn a_user_who_is_being_moved_is_logged_in_afterwards() {
    let mut session = logging_in();
    session.from_backend(WELCOME, at(1));
    session.next_action();
    session.claimed(Claim::Moving, at(1));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    let mailbox = Action::Place(b"ann".to_vec());
    assert_eq!(session.next_action(), Some(mailbox));
    session.placed(Some(place(2)), at(4));
    assert_eq!(session.next_action(), Some(Action::Dial(place(2))));
    assert_eq!(said(&mut session), "");
}

#[test]
fn a_wrong_password_is_answered_late_and_enters_nobody() {
    let mut session = logging_in();
    session.from_backend(b"L NO [AUTHENTICATIONFAILED] No such user\r\n", at(1));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    let client = session.origin().client.ip();
    assert_eq!(session.next_action(), Some(Action::Delay(client)));
    session.delayed(at(2), at(1));
    session.tick(at(2));
    assert_eq!(said(&mut session), "");
    assert_eq!(session.deadline(), Some(at(3)));
    session.tick(at(3));
    let error = "a NO [AUTHENTICATIONFAILED] Authentication failed.\r\n";
    assert_eq!(
        said(&mut session),
        format!("{error}b OK NOOP completed.\r\n")
    );
}

#[test]
fn a_backend_that_is_down_is_tried_four_times() {
    let mut session = session();
    session.from_client(b"a LOGIN ann secret\r\n", at(0));
    for second in 0..4 {
        session.tick(at(second));
        assert_eq!(session.next_action(), Some(Action::Place(b"ann".to_vec())));
        session.placed(Some(place(1)), at(second));
        assert_eq!(session.next_action(), Some(Action::Dial(place(1))));
        let why = "connection refused".into();
        session.backend_failed(why, BackendFailureKind::Connection, at(second));
    }
    assert_eq!(
        said(&mut session),
        "a NO [UNAVAILABLE] Account is temporarily unavailable.\r\n"
    );
    let events = session.take_events();
    assert_eq!(events.len(), 4);
    let line = events[3].line(session.credentials(), session.origin());
    assert_eq!(
        line,
        "proxy(ann,10.0.0.1:143): connection refused: user=<ann>, method=PLAIN, rip=192.0.2.7, lip=192.0.2.1, \
session=<SID>"
    );
    session.from_client(b"b LOGIN ann secret\r\n", at(4));
    assert_eq!(session.next_action(), Some(Action::Place(b"ann".to_vec())));
}

#[test]
fn a_backend_that_is_silent_is_left_in_time() {
    let mut session = logging_in();
    assert_eq!(session.deadline(), Some(at(31)));
    session.tick(at(31));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert!(said(&mut session).starts_with("a NO [UNAVAILABLE]"));
}

#[test]
fn a_silent_reader_is_left_after_three_minutes() {
    let mut session = session();
    session.tick(at(179));
    assert_eq!(session.next_action(), None);
    session.tick(at(180));
    assert_eq!(session.next_action(), Some(Action::Close));
    assert_eq!(said(&mut session), "* BYE Disconnected for inactivity.\r\n");
    let events = session.take_events();
    assert!(matches!(
        events[0],
        Event::Aborted {
            how: Ended::Silent,
            ..
        }
    ));
}

#[test]
fn a_reader_that_hangs_up_is_not_entered() {
    let mut session = logging_in();
    session.client_lost(at(2));
    assert_eq!(session.next_action(), None);
    assert!(!session.wants_client());
    session.from_backend(WELCOME, at(2));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert_eq!(session.next_action(), Some(Action::Close));
    assert_eq!(session.next_action(), None);
    assert_eq!(session.deadline(), None);
}

/// Otherwise nobody would learn of a wrong password whose answer the client does not wait for.
#[test]
fn the_delay_of_a_wrong_proof_counts_from_the_answer_to_its_challenge() {
    let mut session = session_offering(Protocol::Imap, vec![Mechanism::ScramSha256]);
    Arc::get_mut(&mut session.policy).unwrap().is_checked = true;
    session.from_client(b"a AUTHENTICATE SCRAM-SHA-256 biwsbj1hbm4scj14\r\n", at(1));
    session.authenticated(Verdict::Challenge(b"PDE+".to_vec()), "", at(1));
    assert!(session.is_challenged());
    session.from_client(b"YW5uIDAw\r\n", at(20));
    assert_eq!(session.asked(), Some(at(20)));
}

#[test]
fn a_password_is_checked_to_the_end_though_the_reader_has_gone() {
    let mut session = logging_in();
    session.client_lost(at(2));
    session.from_backend(b"L NO [AUTHENTICATIONFAILED] No such user\r\n", at(3));
    let client = session.origin().client.ip();
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert_eq!(session.next_action(), Some(Action::Delay(client)));
    session.delayed(at(8), at(3));
    assert_eq!(session.next_action(), Some(Action::Close));
    let events = session.take_events();
    assert!(
        matches!(
            events[..],
            [
                Event::Refused { .. },
                Event::Aborted {
                    how: Ended::Gone,
                    failures: 1,
                    ..
                }
            ]
        ),
        "{events:?}"
    );
}

#[test]
fn a_backend_that_has_waited_itself_is_not_waited_for_twice() {
    let mut session = logging_in();
    session.from_backend(b"L NO [AUTHENTICATIONFAILED] No such user\r\n", at(5));
    session.delayed(at(2), at(5));
    session.tick(at(5));
    assert!(said(&mut session).starts_with("a NO [AUTHENTICATIONFAILED]"));
}

#[test]
fn a_login_that_is_held_begins_at_its_release() {
    let mut session = session();
    session.from_client(b"a LOGIN ann secret\r\n", at(1));
    let asked = Some(Action::Place(b"ann".to_vec()));
    assert_eq!(session.next_action(), asked);
    session.hold(true, at(1));
    session.tick(at(60));
    assert_eq!(session.next_action(), None);
    session.release(at(69));
    assert_eq!(session.next_action(), asked);
    let backend = place(1);
    session.placed(Some(backend), at(69));
    assert_eq!(session.next_action(), Some(Action::Dial(backend)));
    assert_eq!(
        session.deadline(),
        Some(at(69 + 30)),
        "a backend has all its time"
    );
}

/// Some clients ask for a new password after any answer.
#[test]
fn a_failure_may_close_the_connection() {
    let mut session = logging_in();
    Arc::make_mut(&mut session.policy).closes_on_failure = true;
    session.backend_distrusted("invalid peer certificate".into(), at(2));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert_eq!(session.next_action(), Some(Action::Close));
    assert_eq!(said(&mut session), "");
}

#[test]
fn a_claim_that_is_decided_too_late_changes_nothing() {
    let mut session = logging_in();
    session.from_backend(WELCOME, at(1));
    session.tick(at(31));
    assert!(said(&mut session).starts_with("a NO [UNAVAILABLE]"));
    session.claimed(Claim::Granted, at(40));
    session.delayed(at(2), at(40));
    session.from_client(b"c NOOP\r\n", at(41));
    assert!(said(&mut session).ends_with("c OK NOOP completed.\r\n"));
}

/// In the words of Dovecot 2.4. Operators find the clients that have no TLS.
#[test]
fn passwords_that_others_could_hear_are_logged() {
    let mut session = session();
    session.front = Front::new(
        Protocol::Imap,
        session.policy.offer.clone(),
        Protection {
            tls: false,
            private: false,
            is_trusted: false,
        },
        None,
    );
    session.from_client(b"a LOGIN ann secret\r\nb AUTHENTICATE PLAIN\r\n", at(1));
    session.client_lost(at(3));
    let events = session.take_events();
    let user = b"ann".to_vec();
    assert_eq!(events[0], Event::TlsRequired { user });
    let line = events[1].line(None, session.origin());
    assert!(
        line.starts_with(
            "Login aborted: Connection closed (tried to use disallowed cleartext auth, 2 attempts in 3 secs) \
             (cleartext_auth_disabled): user=<>"
        ),
        "{line}"
    );
}

/// A mail program that has lost its password is found in the log, and so is one that speaks nonsense.
#[test]
fn logins_that_no_backend_is_asked_about_are_logged() {
    let mut session = session();
    session.from_client(b"a LOGIN ann \"\"\r\n", at(1));
    // It delays nobody, and fail2ban's filter looks for another word.
    assert_eq!(session.next_action(), None);
    assert_eq!(said(&mut session), "");
    session.tick(at(3));
    assert!(said(&mut session).contains("a NO [AUTHENTICATIONFAILED]"));
    session.from_client(b"b LOGIN \"\" secret\r\nc AUTHENTICATE PLAIN ?\r\n", at(4));
    session.client_lost(at(5));
    let events = session.take_events();
    let lines = events
        .iter()
        .map(|it| it.line(session.credentials(), session.origin()));
    let lines: Vec<String> = lines.collect();
    let empty = "proxy(ann): Login failed: the password is empty: user=<ann>";
    assert!(lines[0].starts_with(empty), "{lines:?}");
    assert!(
        lines[1].contains("(auth failed, 3 attempts in 5 secs) (auth_failed)"),
        "{lines:?}"
    );
    assert_eq!(session.next_action(), Some(Action::Close));
}

/// Each waits for the one before: neither the stack nor the log grows with what has come at once.
#[test]
fn empty_passwords_without_end_are_refused_one_after_the_other() {
    let mut session = session();
    session.from_client(&b"a LOGIN ann \"\"\r\n".repeat(900), at(1));
    assert_eq!(session.take_events().len(), 1);
    for second in 2..60 {
        session.tick(at(second));
    }
    let refused = session.take_events().len();
    assert!((25..35).contains(&refused), "{refused}");
}

#[test]
fn who_logs_in_when_the_process_ends_keeps_the_password() {
    let mut session = logging_in();
    session.dismiss(at(2));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert_eq!(session.next_action(), Some(Action::Close));
    assert!(said(&mut session).starts_with("a NO [UNAVAILABLE]"));
    let mut silent = self::session();
    silent.dismiss(at(2));
    assert_eq!(said(&mut silent), "");
}

#[test]
fn a_byte_a_second_gains_no_time() {
    let mut reader = session();
    for second in 1..180 {
        reader.from_client(b"x", at(second));
        reader.tick(at(second));
        assert_eq!(reader.next_action(), None);
    }
    reader.tick(at(180));
    assert_eq!(reader.next_action(), Some(Action::Close));

    let mut session = logging_in();
    for second in 2..31 {
        session.from_backend(b"*", at(second));
        session.tick(at(second));
        assert_eq!(session.next_action(), None);
    }
    session.tick(at(31));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert!(said(&mut session).starts_with("a NO [UNAVAILABLE]"));
}

#[test]
fn a_backend_with_a_wrong_certificate_is_not_tried_again() {
    let mut session = logging_in();
    session.backend_distrusted("invalid peer certificate".into(), at(2));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert!(said(&mut session).starts_with("a NO [UNAVAILABLE]"));
    let events = session.take_events();
    let is_named = matches!(
        events[0],
        Event::Failed {
            trouble: BackendFailureKind::Certificate,
            ..
        }
    );
    assert!(is_named, "{events:?}");
}

#[test]
fn who_waits_in_vain_and_leaves_is_not_forgotten() {
    let given_up = |second| {
        let mut session = logging_in();
        session.client_lost(at(second));
        let events = session.take_events();
        events.iter().any(|it| matches!(it, Event::GivenUp { .. }))
    };
    assert!(given_up(9));
    assert!(!given_up(1));
    // Nobody had a password yet.
    let mut session = session();
    session.client_lost(at(50));
    assert!(!matches!(session.take_events()[0], Event::GivenUp { .. }));
}

#[test]
fn no_mail_reaches_a_backend_before_it_has_accepted_the_login() {
    let logging_in = |login: &[u8]| {
        let mut session = session_by(Protocol::Submission);
        session.from_client(login, at(1));
        session.placed(Some(place(1)), at(1));
        session.connected();
        session.from_backend(b"220 ready\r\n250-me\r\n250 AUTH PLAIN\r\n", at(1));
        let sent = session.backend_out().unwrap();
        let expected = b"EHLO proxy.example.org\r\nAUTH PLAIN AGFubgBzZWNyZXQ=\r\n";
        assert_eq!(**sent, *expected);
        sent.clear();
        session
    };
    let login = b"MAIL FROM:<>\r\nAUTH PLAIN AGFubgBzZWNyZXQ=\r\nMAIL FROM:<ann>\r\nDATA\r\n";
    let mut session = logging_in(login);
    assert_eq!(said(&mut session), "530 5.7.0 Authentication required.\r\n");
    session.from_client(b"hello\r\n.\r\n", at(1));
    assert!(session.backend_out().unwrap().is_empty());
    session.from_backend(b"235 2.7.0 hello\r\n", at(1));
    session.claimed(Claim::Granted, at(1));
    let behind = b"MAIL FROM:<ann>\r\nDATA\r\nhello\r\n.\r\n";
    let actions = std::iter::from_fn(|| session.next_action());
    assert_eq!(
        actions.last(),
        Some(Action::Relay(Secret::new(behind.to_vec())))
    );

    let mut refused = logging_in(login);
    said(&mut refused);
    refused.from_backend(b"535 5.7.8 no\r\n", at(1));
    refused.delayed(at(2), at(1));
    refused.tick(at(3));
    let no = "530 5.7.0 Authentication required.\r\n";
    assert_eq!(
        said(&mut refused),
        format!("535 5.7.8 Authentication failed.\r\n{no}{no}")
    );
}

#[test]
fn the_client_behind_a_proxy_is_who_counts() {
    let mut session = session_of(Protocol::Imap, true);
    let id = "\"x-originating-ip\" \"192.0.2.9\" \"x-originating-port\" \"4711\" \"x-session-id\" \"abc\" \
              \"x-proxy-ttl\" \"3\" \"x-client-transport\" \"insecure\" \"x-forward-colour\" \"blue\"";
    session.from_client(format!("a ID ({id})\r\n").as_bytes(), at(1));
    // What it says holds in TLS too.
    session.client_secured(None, None, at(1));
    session.from_client(b"b LOGIN ann wrong\r\n", at(1));
    session.next_action();
    session.placed(Some(place(1)), at(1));
    session.next_action();
    session.connected();
    session.from_backend(b"* OK [CAPABILITY IMAP4rev1 ID] ready\r\n", at(1));
    let sent = String::from_utf8(session.backend_out().unwrap().to_vec()).unwrap();
    let expected = "I ID (\"x-session-id\" \"abc\" \"x-originating-ip\" \"192.0.2.9\" \"x-originating-port\" \"4711\" ";
    assert!(sent.starts_with(expected), "{sent}");
    let rest =
        "\"x-proxy-ttl\" \"2\" \"x-client-transport\" \"insecure\" \"x-forward-colour\" \"blue\")";
    assert!(sent.contains(rest), "{sent}");
    session.from_backend(b"L NO [AUTHENTICATIONFAILED] no\r\n", at(1));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    let delay = Action::Delay([192, 0, 2, 9].into());
    assert_eq!(session.next_action(), Some(delay));
}

#[test]
fn a_user_whose_backend_is_the_proxy_itself_is_not_sent_there() {
    let mut session = session_of(Protocol::Pop3, true);
    session.from_client(b"USER ann\r\nPASS secret\r\n", at(1));
    let address = session.origin().local;
    let place = Destination {
        address: BackendService::named(address),
        starttls: StartTls::Never,
    };
    session.placed(Some(place), at(1));
    let events = session.take_events();
    let [Event::Failed { why, .. }] = &events[..] else {
        panic!("{events:?}");
    };
    assert!(why.starts_with("this proxy itself"), "{why}");
    session.tick(at(1));
    let answer = said(&mut session);
    assert!(answer.contains("-ERR [SYS/TEMP]"), "{answer}");
}

#[test]
fn a_loop_of_proxies_ends() {
    let mut session = session_of(Protocol::Imap, true);
    session.from_client(b"a ID (\"x-proxy-ttl\" \"1\")\r\n", at(1));
    said(&mut session);
    session.from_client(b"b LOGIN ann secret\r\n", at(1));
    assert_eq!(session.next_action(), None, "no backend is asked");
    let events = session.take_events();
    let [Event::Failed { why, .. }] = &events[..] else {
        panic!("{events:?}");
    };
    assert!(why.starts_with("TTL reached zero"), "{why}");
    session.tick(at(1));
    let refused = "b NO [SERVERBUG] Account is temporarily unavailable.\r\n";
    assert_eq!(said(&mut session), refused);
    // Proxies that do not trust each other may stand in a loop too. The number never rises.
    for (ttl, left) in [("1", 0), ("3", 2), ("200", 6)] {
        let mut session = session_of(Protocol::Imap, false);
        let id =
            format!("a ID (\"x-proxy-ttl\" \"{ttl}\" \"x-originating-ip\" \"192.0.2.99\")\r\n");
        session.from_client(id.as_bytes(), at(1));
        session.from_client(b"b NOOP\r\n", at(1));
        assert_eq!(session.origin().ttl, left, "{ttl}");
        assert_eq!(session.origin().client, Origin::sample().client);
    }
}
