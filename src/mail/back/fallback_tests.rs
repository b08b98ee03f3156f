//! Backends that do not keep to what they list, or answer out of turn.

use super::method_tests::{accepted, ann, begin, password, play};
use super::tests::{answer, outcome, sent};
use super::*;
use crate::Protocol::{Imap, ManageSieve, Pop3, Submission};
use crate::denial::other;
use crate::sasl::{self, Exchange, Mechanism};

const IMAP_LOGIN: (&str, &str) = (
    "* OK [CAPABILITY IMAP4rev1] hi|",
    "L LOGIN \"ann\" \"secret\"|",
);

#[track_caller]
fn refusal(back: &mut BackendLogin, script: &[(&str, &str)]) -> Refusal {
    match play(back, script) {
        Outcome::Refused(refusal, _) => refusal,
        end => panic!("{end:?}"),
    }
}

#[test]
fn a_login_that_is_accepted_before_the_password_fails() {
    let imap = "* OK [CAPABILITY IMAP4rev1 LOGINDISABLED AUTH=LOGIN] hi|+|L OK|";
    let literal = "* OK [CAPABILITY IMAP4rev1] hi|L OK|";
    let first = Exchange::begin(Mechanism::ScramSha1, Some(b"n,,n=ann,r=x")).1;
    let sasl::Step::Done(scram) = first else {
        panic!("{first:?}");
    };
    for (mut back, said, expected) in [
        (
            begin(Imap, scram),
            "* OK [CAPABILITY AUTH=SCRAM-SHA-1] hi|+|L OK|",
            "L AUTHENTICATE SCRAM-SHA-1|biwsbj1hbm4scj14|",
        ),
        (ann(Imap), imap, "L AUTHENTICATE LOGIN|$user|"),
        (
            begin(Imap, password("", "ä")),
            literal,
            "L LOGIN \"ann\" {2}|",
        ),
        (ann(Pop3), "+OK|+OK|SASL LOGIN|.|+OK|", "CAPA|AUTH LOGIN|"),
        (
            ann(ManageSieve),
            "\"SASL\" \"LOGIN\"|OK|OK|",
            "AUTHENTICATE \"LOGIN\"|",
        ),
        (
            ann(Submission),
            "220 me|250 AUTH LOGIN|235 in|",
            "EHLO proxy|AUTH LOGIN|",
        ),
    ] {
        let why = "it accepts the login before it has had the credentials";
        assert_eq!(play(&mut back, &[(said, expected)]), Outcome::broken(why));
    }
}

#[test]
fn in_pop3_only_dovecot_gets_an_initial_response() {
    let list = "+OK|USER|SASL PLAIN|.|";
    let script = [
        ("+OK|", "CAPA|"),
        (list, "AUTH PLAIN|"),
        ("+ |+OK|", "AGFubgDDpA==|"),
    ];
    accepted(begin(Pop3, password("", "ä")), &script);
    let script = [
        ("+OK Dovecot|", "CAPA|"),
        (list, "AUTH PLAIN AGFubgDDpA==|"),
        ("+OK|", ""),
    ];
    accepted(begin(Pop3, password("", "ä")), &script);
}

#[test]
fn user_is_the_last_try_in_pop3() {
    for (list, expected) in [
        ("USER|SASL LOGIN|.|", "CAPA|USER ann|"),
        ("SASL CRAM-MD5|.|", "CAPA|USER ann|"),
        (
            "AUTH-RESP-CODE|SASL LOGIN|.|-ERR no|",
            "CAPA|AUTH LOGIN|USER ann|",
        ),
    ] {
        let start = format!("+OK|+OK|{list}");
        let script = |end| [(&*start, expected), ("+OK|", "PASS secret|"), (end, "")];
        accepted(ann(Pop3), &script("+OK|"));
        let wrong = refusal(&mut ann(Pop3), &script("-ERR [AUTH] no|"));
        assert_eq!(wrong, Refusal::Credentials);
    }
}

#[test]
fn managesieve_without_a_sasl_line_gets_plain() {
    let start = ("\"SIEVE\" \"x\"|OK|", "AUTHENTICATE \"PLAIN\" \"$plain\"|");
    accepted(ann(ManageSieve), &[start, ("OK|", "")]);
    let wrong = refusal(&mut ann(ManageSieve), &[start, ("NO|", "")]);
    assert_eq!(wrong, Refusal::Credentials);
}

#[test]
fn ehlo_falls_back_once_and_a_policy_is_passed_on() {
    let by_xclient = (
        "220 me|250 XCLIENT HELO|220 me|",
        "EHLO proxy|XCLIENT HELO=laptop|EHLO laptop|",
    );
    for (has_header, start) in [(false, by_xclient), (true, ("220 me|", "EHLO laptop|"))] {
        let back = || {
            let mut back = ann(Submission);
            if has_header {
                back.context().backend.speak_as_client();
            }
            back
        };
        let invalid = ("501-invalid|501 name|", "EHLO proxy|");
        let login = ("250 AUTH PLAIN|235 in|", "AUTH PLAIN $plain|");
        accepted(back(), &[start, invalid, login]);
        let twice = play(&mut back(), &[start, invalid, ("500 no|", "")]);
        assert_eq!(twice, Outcome::broken("EHLO failed: 500 no"));
        let policy = refusal(&mut back(), &[start, ("550 5.7.1 Not you|", "")]);
        assert_eq!(policy, other(b"550 5.7.1", b"Not you"));
        let busy = play(&mut back(), &[start, ("421 busy|", "")]);
        assert_eq!(busy, Outcome::unexpected(b"421 busy"));
    }
}

#[test]
fn only_a_policy_about_the_client_is_passed_on_from_a_greeting() {
    for (line, after_xclient, after_header) in [
        ("554 5.7.1 Client host rejected", true, true),
        ("450 4.7.25 cannot find your hostname", true, true),
        ("554 me ESMTP not accepting connections", true, false),
        ("550 5.7.0 Error: insufficient authorization", false, false),
        ("550 5.7.14 You are not from trusted IP", false, false),
        ("501 5.5.4 Bad ADDR syntax", false, false),
        (
            "554 5.5.0 Error: SMTP protocol synchronization",
            false,
            false,
        ),
        ("421 4.7.0 too many connections", false, false),
    ] {
        let is_passed_on = |mut back: BackendLogin, before: &str, commands: &str| match play(
            &mut back,
            &[(&format!("{before}{line}|"), commands)],
        ) {
            Outcome::Refused(Refusal::Other { code, text }, _) => {
                assert_eq!([code, text].join(&b' '), line.as_bytes());
                true
            }
            Outcome::Failed { .. } => false,
            end => panic!("{end:?}"),
        };
        let mut with_header = ann(Submission);
        with_header.context().backend.speak_as_client();
        let seen = [
            is_passed_on(
                ann(Submission),
                "220 me|250 XCLIENT HELO|",
                "EHLO proxy|XCLIENT HELO=laptop|",
            ),
            is_passed_on(with_header, "", ""),
            // This backend has seen only the proxy's address.
            is_passed_on(ann(Submission), "", ""),
        ];
        assert_eq!(seen, [after_xclient, after_header, false], "{line}");
    }
}

#[test]
fn a_504_leads_to_the_login_mechanism() {
    let script = [
        (
            "220 me|250 AUTH PLAIN LOGIN|",
            "EHLO proxy|AUTH PLAIN $plain|",
        ),
        ("504 5.7.4 what|", "AUTH LOGIN|"),
        ("334 |334 |535 no|", "$user|$password|"),
    ];
    assert_eq!(refusal(&mut ann(Submission), &script), Refusal::Credentials);
}

#[test]
fn an_ignored_initial_response_is_sent_again_once() {
    let imap = "* OK [CAPABILITY IMAP4rev1 LOGINDISABLED SASL-IR AUTH=PLAIN] hi|";
    let smtp = [
        ("220 me|250 AUTH PLAIN|", "EHLO proxy|AUTH PLAIN $plain|"),
        ("334 |", "$plain|"),
        ("334 |235 in|", "|"),
    ];
    accepted(ann(Submission), &smtp);
    accepted(
        ann(Imap),
        &[
            (imap, "L AUTHENTICATE PLAIN $plain|"),
            ("+ |L OK|", "$plain|"),
        ],
    );
    let pop3 = [
        (
            "+OK Dovecot|+OK|USER|SASL PLAIN|.|",
            "CAPA|AUTH PLAIN AGFubgDDpA==|",
        ),
        ("+ |+OK|", "AGFubgDDpA==|"),
    ];
    accepted(begin(Pop3, password("", "ä")), &pop3);
}

#[test]
fn tagged_alerts_reach_the_client() {
    let mut back = ann(Imap);
    let bad = refusal(
        &mut back,
        &[IMAP_LOGIN, ("I OK [ALERT] a|L BAD [ALERT] b|", "")],
    );
    assert_eq!(bad, Refusal::Broken);
    assert_eq!(back.alerts(), b"* OK [ALERT] a\r\n* NO [ALERT] b\r\n");
    let web = refusal(
        &mut ann(Imap),
        &[IMAP_LOGIN, ("L NO [WEBALERT https://x/y] Go there|", "")],
    );
    assert_eq!(web, other(b"WEBALERT https://x/y", b"Go there"));
}

#[test]
fn no_literal_of_a_code_reaches_the_client() {
    let said = "* OK [ALERT {11}||a OK evil] hi|* OK [X ({1}|] {3}|abc)] a\rb|L OK [Y {3}|abc] in|";
    let welcome = accepted(ann(Imap), &[IMAP_LOGIN, (said, "")]);
    assert_eq!(welcome.before, b"* OK [ALERT] hi\r\n* OK [X] a b\r\n");
    assert_eq!(welcome.text, b"[Y] in");
}

#[test]
fn after_starttls_login_and_a_late_id_wait_for_the_list() {
    let secured = |names: &str| {
        let mut back = ann(Imap);
        answer(
            &mut back,
            &format!("* OK [CAPABILITY IMAP4rev1 {names}] Dovecot ready.\r\n"),
        );
        assert_eq!(outcome(&mut back, "S OK\r\n"), Outcome::StartTls);
        back.secured();
        (sent(&mut back), back)
    };
    let usual = secured("ID STARTTLS AUTH=PLAIN").0;
    assert!(
        usual.starts_with("C CAPABILITY\r\nI ID (")
            && usual.ends_with(")\r\nL AUTHENTICATE PLAIN AGFubgBzZWNyZXQ=\r\n"),
        "{usual}"
    );
    let (first, mut back) = secured("STARTTLS AUTH=PLAIN");
    assert_eq!(first, "C CAPABILITY\r\n");
    let then = answer(
        &mut back,
        "* CAPABILITY ID LOGINDISABLED AUTH=PLAIN\r\nC OK\r\n",
    );
    assert!(
        then.starts_with("I ID (") && then.ends_with(")\r\nL AUTHENTICATE PLAIN\r\n"),
        "{then}"
    );
}
