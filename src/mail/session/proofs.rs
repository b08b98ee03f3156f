//! Logins by SCRAM, whose proof works once.

use super::tests::{WELCOME, at, place, said, session_offering};
use super::*;
use crate::sasl::Mechanism;

/// `n,,n=Ann,r=fyko`, `r=fyko7,s=x,i=1`, `c=biws,r=fyko7,p=x` and `v=x`, in base64.
const FIRST: &str = "biwsbj1Bbm4scj1meWtv";
const ASKED: &str = "cj1meWtvNyxzPXgsaT0x";
const PROOF: &str = "Yz1iaXdzLHI9ZnlrbzcscD14";
const LAST: &str = "dj14";

fn tell(session: &mut Session, line: &str, second: u64) {
    session.from_client(format!("{line}\r\n").as_bytes(), at(second));
}

/// A session whose client has the backend's question.
fn asked() -> Session {
    let mut session = session_offering(Protocol::Imap, vec![Mechanism::ScramSha256]);
    tell(&mut session, "a AUTHENTICATE SCRAM-SHA-256", 1);
    assert_eq!(said(&mut session), "+ \r\n");
    tell(&mut session, FIRST, 1);
    assert_eq!(session.next_action(), Some(Action::Place(b"ann".to_vec())));
    session.placed(Some(place(1)), at(1));
    assert_eq!(session.next_action(), Some(Action::Dial(place(1))));
    session.connected();
    let greeting = b"* OK [CAPABILITY IMAP4rev1 AUTH=SCRAM-SHA-256] ready\r\n";
    session.from_backend(greeting, at(1));
    session.from_backend(format!("+ \r\n+ {ASKED}\r\n").as_bytes(), at(1));
    let sent = session.backend_out().unwrap();
    let login = format!("L AUTHENTICATE SCRAM-SHA-256\r\n{FIRST}\r\n");
    assert_eq!(**sent, *login.as_bytes());
    sent.clear();
    assert_eq!(said(&mut session), format!("+ {ASKED}\r\n"));
    // Somebody who never answers keeps no other login of the user waiting.
    assert!(!session.waits_for_backend());
    session
}

/// One whose backend has accepted the user.
fn accepted() -> Session {
    let mut session = asked();
    tell(&mut session, PROOF, 2);
    session.from_backend(format!("+ {LAST}\r\n").as_bytes(), at(2));
    assert_eq!(said(&mut session), format!("+ {LAST}\r\n"));
    tell(&mut session, "", 2);
    let sent = session.backend_out().unwrap();
    assert_eq!(**sent, *format!("{PROOF}\r\n\r\n").as_bytes());
    session.from_backend(WELCOME, at(2));
    let claim = Action::Claim(b"ann".to_vec(), place(1).address.id());
    assert_eq!(session.next_action(), Some(claim));
    session
}

const UNAVAILABLE: &str = "a NO [UNAVAILABLE] Account is temporarily unavailable.\r\n";

#[test]
fn reader_and_backend_prove_themselves_to_each_other() {
    let mut session = accepted();
    assert_eq!(said(&mut session), "");
    session.claimed(Claim::Granted, at(2));
    assert!(said(&mut session).starts_with("a OK [CAPABILITY"));
    let name = session.credentials().map(|it| it.user.clone());
    assert_eq!(name, Some(b"Ann".to_vec()));
}

#[test]
fn a_proof_is_not_taken_to_another_backend() {
    let mut session = accepted();
    session.claimed(Claim::Elsewhere(place(2)), at(2));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert_eq!(session.next_action(), None);
    assert_eq!(said(&mut session), UNAVAILABLE);
}

#[test]
fn a_backend_that_asks_again_and_again_is_left() {
    let mut session = asked();
    // The client answers before it is asked.
    session.from_client(&b"\r\n".repeat(10_000), at(2));
    session.from_backend(&b"+ \r\n".repeat(6000), at(2));
    let events = format!("{:?}", session.take_events());
    assert!(
        events.contains("it sent too many SASL challenges"),
        "{events}"
    );
    let said = said(&mut session);
    assert!(said.contains(UNAVAILABLE), "{said}");
}

#[test]
fn a_wrong_proof_counts_before_the_reader_can_go() {
    let mut session = asked();
    tell(&mut session, PROOF, 2);
    // `e=invalid-proof`
    session.from_backend(b"+ ZT1pbnZhbGlkLXByb29m\r\n", at(2));
    assert_eq!(said(&mut session), "");
    assert_eq!(session.next_action(), Some(Action::HangUp));
    let client = session.origin().client.ip();
    assert_eq!(session.next_action(), Some(Action::Delay(client)));
}

#[test]
fn a_backend_that_is_lost_is_named_when_the_reader_has_answered() {
    for floods in [false, true] {
        let mut session = asked();
        match floods {
            true => session.from_backend(&[b'x'; 10_000], at(2)),
            false => session.backend_failed("closed".into(), BackendFailureKind::Connection, at(2)),
        }
        assert_eq!(said(&mut session), "");
        assert_eq!(session.next_action(), floods.then_some(Action::HangUp));
        tell(&mut session, PROOF, 50);
        assert_eq!(said(&mut session), UNAVAILABLE);
        assert_eq!(session.next_action(), None);
    }
    // Before the first question all is as with a password.
    let mut session = session_offering(Protocol::Imap, vec![Mechanism::ScramSha256]);
    tell(
        &mut session,
        &format!("a AUTHENTICATE SCRAM-SHA-256 {FIRST}"),
        1,
    );
    session.next_action();
    session.placed(Some(place(1)), at(1));
    session.next_action();
    session.backend_failed("refused".into(), BackendFailureKind::Connection, at(1));
    session.tick(at(2));
    assert_eq!(session.next_action(), Some(Action::Place(b"ann".to_vec())));
}

#[test]
fn what_a_backend_says_meanwhile_counts_after_the_answer() {
    let mut session = asked();
    session.from_backend(b"L NO [UNAVAILABLE] Too slow\r\n", at(40));
    assert_eq!(said(&mut session), "");
    tell(&mut session, PROOF, 41);
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert_eq!(said(&mut session), "a NO [UNAVAILABLE] Too slow\r\n");
}

#[test]
fn a_reader_may_think_better_of_it() {
    let mut session = asked();
    assert_eq!(session.deadline(), Some(at(180)));
    tell(&mut session, "*", 2);
    assert_eq!(session.next_action(), Some(Action::HangUp));
    let aborted = "a BAD Authentication aborted by client.\r\n";
    assert_eq!(said(&mut session), aborted);
    tell(&mut session, "b NOOP", 2);
    assert_eq!(said(&mut session), "b OK NOOP completed.\r\n");
}

#[test]
fn a_wrong_proof_is_a_wrong_password() {
    let mut session = asked();
    tell(&mut session, PROOF, 2);
    session.from_backend(b"L NO [AUTHENTICATIONFAILED] no\r\n", at(2));
    assert_eq!(session.next_action(), Some(Action::HangUp));
    assert!(matches!(session.next_action(), Some(Action::Delay(_))));
}

#[test]
fn who_wants_a_binding_reads_what_would_be_right() {
    // `p=tls-unique,,n=ann,r=x`.
    let bound = "cD10bHMtdW5pcXVlLCxuPWFubixyPXg=";
    let rows = [
        (
            Protocol::Imap,
            "a AUTHENTICATE SCRAM-SHA-256 ",
            "a NO [CANNOT] ",
        ),
        (Protocol::Pop3, "AUTH SCRAM-SHA-256 ", "-ERR [AUTH] "),
        (
            Protocol::ManageSieve,
            "AUTHENTICATE \"SCRAM-SHA-256\" ",
            "NO ",
        ),
        (Protocol::Submission, "AUTH SCRAM-SHA-256 ", "535 5.7.8 "),
    ];
    for (protocol, command, refusal) in rows {
        let mut session = session_offering(protocol, vec![Mechanism::ScramSha256]);
        let quote = if protocol == Protocol::ManageSieve {
            "\""
        } else {
            ""
        };
        tell(&mut session, &format!("{command}{quote}{bound}{quote}"), 1);
        let text = "TLS ends at this proxy: sign in without channel binding, or with a password.";
        let expected = format!("{refusal}{quote}{text}{quote}\r\n");
        assert_eq!(said(&mut session), expected);
        assert_eq!(session.next_action(), None);
    }
}
