//! Whether a command is under way, what a hold lets pass, and where the wake-up line fits, in any pieces.

use proptest::prelude::*;

use super::Activity::{Answered, Busy, Idle, Quiet, Unknown};
use super::tests::{CYRUS, DOVECOT};
use super::*;
use crate::Protocol::{Imap, ManageSieve, Pop3, Submission};

const LONG: Duration = Duration::from_secs(60);

/// The scanner as the next process gets it.
fn handed_over(scanner: &Scanner) -> Scanner {
    postcard::from_bytes(postcard::to_slice(scanner, &mut [0; 1024]).unwrap()).unwrap()
}

/// Plays a dialogue in which `|` stands between the turns of client and backend, and a hold begins at `#`. Returns
/// the scanner, and what has passed during the hold.
fn play(protocol: Protocol, dialogue: &str) -> (Scanner, String) {
    let in_pieces = |size: usize| {
        let (mut scanner, mut passed) = (Scanner::new(protocol, DOVECOT), Vec::new());
        for (turn, text) in dialogue.split('|').enumerate() {
            for (part, text) in text.split('#').enumerate() {
                if part > 0 {
                    scanner.hold(LONG);
                }
                let mut bytes: Vec<u8> = text.chars().map(|it| it as u8).collect();
                for piece in bytes.chunks_mut(size) {
                    if turn % 2 == 1 {
                        scanner.scan_backend(piece).unwrap();
                    } else {
                        let count = scanner.scan_client(piece).unwrap();
                        passed.extend(scanner.held_until().map_or(&[][..], |_| &piece[..count]));
                    }
                    scanner = handed_over(&scanner);
                }
            }
        }
        (scanner, String::from_utf8(passed).unwrap())
    };
    let seen = |(it, passed): &(Scanner, String)| {
        let opaque = (it.opaque_from_client(), it.opaque_from_backend());
        (it.activity(), it.wake_up_line(LONG), opaque, passed.clone())
    };
    let whole = in_pieces(usize::MAX);
    for size in [1, 2, 3, 7, 17] {
        assert_eq!(
            seen(&in_pieces(size)),
            seen(&whole),
            "by {size}: {dialogue:?}"
        );
    }
    whole
}

#[track_caller]
fn check(protocol: Protocol, cases: &[(&str, Activity)]) {
    for (dialogue, expected) in cases {
        assert_eq!(
            play(protocol, dialogue).0.activity(),
            *expected,
            "{dialogue:?}"
        );
    }
}

#[test]
fn imap_is_quiet_when_every_tag_is_answered() {
    check(
        Imap,
        &[
            ("", Quiet),
            ("a", Busy),
            ("a NOOP\r\n|* 1 EXISTS\r\n* OK Searched 50%\r\n", Busy),
            ("a NOOP\r\n|a OK Done {5}\r\n* OK {7}\r\n", Quiet),
            ("a NOOP\r\n|a OK Done\r\n* 1 EXI", Busy),
            ("a NOOP\r\nb NOOP\r\n|b ok\r\n", Busy),
            ("a NOOP\r\nb NOOP\r\n|b ok\r\na NO Never\r\n", Quiet),
            (". NOOP\r\n. NOOP\r\n|. OK\r\n. BAD\r\n", Quiet),
            (
                "a FETCH 1 X\r\n|* 1 FETCH (BODY[] {8}\r\n\r\na OK\r\n",
                Busy,
            ),
            (
                "a FETCH 1 X\r\n|* 1 FETCH (X ~{6}\r\na OK\r\n Y {0}\r\n)\r\na OK\r\n",
                Quiet,
            ),
            ("a IDLE\r\n", Busy),
            ("a idle\r\n|+ idling\r\n* 2 EXISTS\r\n", Idle),
            ("a IDLE\r\n|+ idling\r\n|DONE\r\n", Busy),
            ("a IDLE\r\nDONE\r\n|+ idling\r\na OK\r\n", Quiet),
            ("a IDLE\r\n|a BAD\r\n|b NOOP\r\n|b OK\r\n", Quiet),
            ("a APPEND x {6}\r\n|+ OK\r\n", Busy),
            (
                "a APPEND x {6}\r\n|+ OK\r\n|b X\r\n. {1}\r\n|+\r\n|x\r\n|a OK\r\n",
                Quiet,
            ),
            (
                "a APPEND nope {5}\r\n|a NO [TRYCREATE]\r\n|b NOOP\r\n|b OK\r\n",
                Quiet,
            ),
            ("a NOOP\r\nb APPEND x {9+}\r\nhalf|a OK\r\n", Busy),
            ("a APPEND nope {9+}\r\nhalf|a NO\r\n", Busy),
            ("a COMPRESS DEFLATE\r\n|a NO\r\n|b NOOP\r\n|b OK\r\n", Quiet),
        ],
    );
}

#[test]
fn what_cannot_be_followed_is_guessed() {
    check(
        Imap,
        &[
            ("a NOOP\r\n|b OK\r\n", Answered),
            ("|a OK\r\n* 1 EXISTS\r\n|b NOOP\r\n", Busy),
            ("a NOOP\r\n|+ What\r\n", Answered),
            ("( X\r\n|* BAD No tag\r\n|a NOOP\r\n|a OK\r\n", Answered),
            ("a APPEND nope {2}\r\nhi\r\n|a NO\r\n", Answered),
            ("a COMPRESS DEFLATE\r\n|a OK\r\n|b NOOP\r\n", Busy),
            (
                "a COMPRESS DEFLATE\r\n|a OK\r\n|b NOOP\r\n|b OK\r\n",
                Unknown,
            ),
        ],
    );
    check(Submission, &[("DATA\r\n.\r\n|354 Go\r\n", Answered)]);
}

#[test]
fn pop3_and_managesieve_are_quiet_behind_the_last_line_of_an_answer() {
    let many = format!(
        "{}|{}",
        "TOP 1 0\r\nNOOP\r\n".repeat(40),
        "+OK\r\nA: b\r\n+OK\r\n.\r\n+OK\r\n".repeat(40)
    );
    check(
        Pop3,
        &[
            ("LIST\r\n|+OK 2 messages\r\n", Busy),
            ("list\r\nUIDL 1\r\n|+OK\r\n.\r\n+OK 1 x\r\n", Answered),
            ("TOP 1 9\r\n|+OK\r\n+OK\r\n..\r\n", Busy),
            (
                "TOP 9 9\r\nSTAT\r\n|-ERR No such message\r\n+OK 0 0\r\n",
                Answered,
            ),
            (&many, Answered),
            (&many[..many.len() - 5], Busy),
            ("DELE 1\r\n|+OK\r\n", Answered),
        ],
    );
    check(
        ManageSieve,
        &[
            ("GETSCRIPT \"a\"\r\n|{4}\r\nOK\r\n\r\n", Busy),
            (
                "GETSCRIPT \"a\"\r\n|{4}\r\nOK\r\n\r\nOK \"Done\"\r\n",
                Quiet,
            ),
            ("PUTSCRIPT \"a\" {3+}\r\nx\r\n\r\n|NO {5}\r\n", Busy),
            (
                "PUTSCRIPT \"a\" {3}\r\nx\r\n\r\n|NO {5}\r\nerror\r\n",
                Quiet,
            ),
        ],
    );
}

#[test]
fn submission_is_busy_from_mail_to_the_answer_to_the_message() {
    let begun = "MAIL FROM:<a>\r\nRCPT TO:<b>\r\n|250 Ok\r\n250 Ok\r\n|";
    for (rest, expected) in [
        ("", Busy),
        ("DATA\r\n|354 Go\r\n|x\r\n.\r\n", Busy),
        ("DATA\r\n|354 Go\r\n|x\r\n.\r\n|250 Queued\r\n", Answered),
        ("BDAT 1\r\nx|250 Ok\r\n", Busy),
        ("BDAT 1 LAST\r\nx|250 Ok\r\n", Answered),
        ("RSET\r\n|250 Ok\r\n", Answered),
        ("MAIL FROM:<a>\r\n|503 Nested\r\n", Busy),
        ("BURL imap://x LAST\r\n|250 Ok\r\n", Answered),
    ] {
        check(Submission, &[(&format!("{begun}{rest}"), expected)]);
    }
    check(
        Submission,
        &[
            ("NOOP\r\nMAIL FROM:<a>\r\n|250 Ok\r\n550 No\r\n", Answered),
            ("EHLO a\r\n|250-b\r\n", Busy),
        ],
    );
}

#[test]
fn a_hold_passes_only_what_open_commands_need() {
    for (protocol, dialogue, passed, held) in [
        (
            Imap,
            "a NO#OP\r\nb NOOP\r\n|a OK\r\n|c",
            "OP\r\n",
            "b NOOP\r\nc",
        ),
        (
            Imap,
            "a IDLE\r\n|+\r\n|#DONE\r\nb X\r\n|a OK\r\n",
            "DONE\r\n",
            "b X\r\n",
        ),
        (
            Imap,
            "a APPEND x {3}\r\n#|+\r\n|x\r\n\r\nb|a OK\r\n",
            "x\r\n\r\n",
            "b",
        ),
        (Imap, "a APPEND x {3}\r\n#|a NO\r\n|b X\r\n", "", "b X\r\n"),
        (
            Imap,
            "a COMPRESS DEFLATE\r\n#|a OK\r\n|b X\r\n",
            "b X\r\n",
            "",
        ),
        (Submission, "#MAIL\r\n", "MAIL\r\n", ""),
        (Submission, "NOOP\r\n|250\r\n|#QUIT\r\n", "QUIT\r\n", ""),
        (Submission, "NOOP\r\n|250\r\n|#NOOP\r\n", "", "NOOP\r\n"),
        (Pop3, "DELE 1\r\n#QUIT\r\n", "QUIT\r\n", ""),
        (
            Submission,
            "MAIL\r\n#DATA\r\n|250\r\n354\r\n|.\r\nMAIL\r\n|250\r\n",
            "DATA\r\n.\r\n",
            "MAIL\r\n",
        ),
    ] {
        let (mut scanner, seen) = play(protocol, dialogue);
        assert_eq!(seen, passed, "{dialogue:?}");
        assert_eq!(
            scanner.activity() == Quiet,
            !held.is_empty(),
            "{dialogue:?}"
        );
        assert_eq!(scanner.release(), held.as_bytes(), "{dialogue:?}");
        assert_eq!(scanner.held_until(), None);
    }
}

#[test]
fn the_wake_up_line_stands_between_two_responses() {
    let (idle, deflate) = ("a IDLE\r\n|+\r\n", "a COMPRESS DEFLATE\r\n|a OK\r\n|x|");
    for (before, rest, length) in [
        (idle, "", Some(17)),
        (idle, "* 1 FETCH (X {9}\r\nhalf\r\n", None),
        (idle, "* 1 EXI", None),
        (idle, "* BYE Shutting down\r\n", None),
        ("a NOOP\r\n|a OK\r\n", "", None),
        (deflate, "y\0\0\u{ff}\u{ff}", Some(22)),
        (deflate, "y\0\0\u{ff}\u{ff}z", None),
        (deflate, "y\0\0\u{ff}\u{ff}|x", None),
    ] {
        let scanner = play(Imap, &format!("{before}{rest}")).0;
        assert_eq!(
            scanner.wake_up_line(LONG).map(<[u8]>::len),
            length,
            "{rest:?}"
        );
        assert_eq!(
            scanner.wake_up_line(Duration::ZERO).is_some(),
            length == Some(17)
        );
    }
}

#[test]
fn a_spare_line_end_does_not_cost_the_wake_up_line() {
    for responses in ["a OK\r\n* BAD No tag\r\n+\r\n", "a OK\r\n+\r\n"] {
        for spare in ["\r\n", "\n", " \r\n"] {
            let mut scanner = Scanner::new(Imap, DOVECOT);
            let mut commands = format!("a APPEND x {{1+}}\r\nx\r\n{spare}b IDLE\r\n").into_bytes();
            scanner.scan_client(&mut commands).unwrap();
            scanner.scan_backend(responses.as_bytes()).unwrap();
            assert_eq!(scanner.activity(), Idle, "{spare:?} {responses:?}");
            assert!(scanner.wake_up_line(Duration::ZERO).is_some());
        }
    }
}

#[test]
fn a_session_is_answered_only_when_each_line_has_its_response() {
    for (protocol, line, response) in [
        (Imap, "a NOOP\r\n", "a OK\r\n"),
        (Imap, "a IDLE\r\n", "+ idling\r\n"),
        (Imap, "\r\n", "* BAD No tag\r\n"),
        (Imap, " a NOOP\r\n", "* BAD No tag\r\n"),
        (Pop3, "\r\n", "-ERR Unknown\r\n"),
        (ManageSieve, "\r\n", "NO\r\n"),
        (Submission, "\r\n", "500 Unknown\r\n"),
    ] {
        let mut scanner = Scanner::new(protocol, DOVECOT);
        scanner.scan_client(&mut Vec::from(line)).unwrap();
        assert!(!scanner.is_answered(), "{protocol:?} {line:?}");
        scanner.scan_backend(response.as_bytes()).unwrap();
        assert!(scanner.is_answered(), "{protocol:?} {line:?}");
    }
}

#[test]
fn the_reason_for_an_end_stands_between_two_responses() {
    for (protocol, dialogue, start) in [
        (Imap, "a NOOP\r\n|* 1 EXISTS\r\n", Some("* BYE XCLIENT is")),
        (Imap, "a X\r\n|* 1 FETCH (X {9}\r\nhalf\r\n", None),
        (Pop3, "", Some("-ERR XCLIENT is")),
        (Pop3, "RETR 1\r\n|+OK\r\nhalf\r\n", None),
        (ManageSieve, "", Some("BYE \"XCLIENT is")),
        (
            Submission,
            "NOOP\r\n|250 Ok\r\n",
            Some("421 4.5.0 XCLIENT is"),
        ),
        (Submission, "NOOP\r\n|25", None),
    ] {
        let scanner = play(protocol, dialogue).0;
        let response = scanner.last_response(Violation::Command("XCLIENT"));
        let seen = response
            .as_deref()
            .and_then(|text| text.split(" not").next());
        assert_eq!(seen, start, "{dialogue:?}");
    }
}

#[test]
fn only_certain_literals_and_chunks_pass_unseen() {
    for (protocol, dialogue, opaque, rest) in [
        (Imap, "a APPEND x {9}\r\n", (0, 0), ""),
        (Imap, "a APPEND x {9}\r\n|+\r\n|ab", (7, 0), "\r\n|a OK\r\n"),
        (
            Imap,
            "a X\r\n|* 1 FETCH (X {9}\r\nabc",
            (0, 6),
            "|)\r\na OK\r\n",
        ),
        (
            Submission,
            "MAIL\r\nBDAT 9 LAST\r\na",
            (8, 0),
            "|250\r\n250\r\n",
        ),
    ] {
        let mut scanner = play(protocol, dialogue).0;
        assert_eq!(
            (scanner.opaque_from_client(), scanner.opaque_from_backend()),
            opaque
        );
        scanner.skip_client(opaque.0);
        scanner.skip_backend(opaque.1);
        if let Some((client, backend)) = rest.split_once('|') {
            scanner
                .scan_client(&mut client.as_bytes().to_vec())
                .unwrap();
            scanner.scan_backend(backend.as_bytes()).unwrap();
            assert_ne!(scanner.activity(), Busy, "{dialogue:?}");
        }
    }
    let mut checked = Scanner::new(Imap, CYRUS);
    checked
        .scan_client(&mut b"a APPEND x {9+}\r\n".to_vec())
        .unwrap();
    assert_eq!(checked.opaque_from_client(), 0);
}

proptest! {
    #[test]
    fn no_state_that_deserializes_panics(
        protocol in 0..Protocol::ALL.len(),
        damage in prop::collection::vec((any::<prop::sample::Index>(), prop_oneof![0..10u8, 0..128u8]), 1..6),
        text in "(a|A OK|\\+OK|\\+|250|DATA|BDAT 2|IDLE|\\{2\\}|\\.| |\r\n|\r\n){0,20}",
    ) {
        let (fresh, mut room) = (Scanner::new(Protocol::ALL[protocol], DOVECOT), [0; 256]);
        let length = postcard::to_slice(&fresh, &mut room).unwrap().len();
        for (at, byte) in damage {
            room[at.index(length)] = byte;
        }
        if let Ok(mut scanner) = postcard::from_bytes::<Scanner>(&room) {
            let _ = scanner.scan_backend(text.as_bytes());
            let _ = scanner.scan_client(&mut text.clone().into_bytes());
            scanner.skip_backend(u64::MAX);
            scanner.skip_client(u64::MAX);
            let _ = (scanner.activity(), scanner.wake_up_line(LONG));
        }
    }
}

#[test]
fn the_backend_owes_responses_only_to_complete_commands() {
    for (dialogue, expected) in [
        ("a NOOP\r\n|a OK\r\n", Outstanding::Nothing),
        ("a NOOP\r\n", Outstanding::Response),
        ("a NO", Outstanding::Nothing),
        ("a NOOP\r\nb", Outstanding::Response),
        ("a APPEND x {5}\r\n|+ go\r\n|ab", Outstanding::Nothing),
        ("a NOOP\r\nb APPEND x {5+}\r\nab", Outstanding::Response),
        ("a IDLE\r\n", Outstanding::Response),
        ("a IDLE\r\n|+ idling\r\n* 1 EXI", Outstanding::Idle),
        ("a IDLE\r\n|+ idling\r\n|DO", Outstanding::Nothing),
        ("a IDLE\r\n|+ idling\r\n|DONE\r\n", Outstanding::Response),
        (
            "a IDLE\r\n|+ idling\r\n|DONE\r\n|a OK\r\n",
            Outstanding::Nothing,
        ),
        ("a IDLE\r\n|a BAD\r\n", Outstanding::Nothing),
        ("a COMPRESS DEFLATE\r\n|a OK\r\n", Outstanding::Unknown),
    ] {
        let (scanner, _) = play(Imap, dialogue);
        assert_eq!(scanner.outstanding(), expected, "{dialogue:?}");
    }
}
