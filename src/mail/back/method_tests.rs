//! Odd but legal backends: each is logged in to by a method that it offers, and read by its protocol's grammar.

use super::tests::sent;
use super::*;
use crate::Protocol::{Imap, ManageSieve, Pop3, Submission};
use crate::sasl::Mechanism;

/// `\0ann\0secret`, `ann` and `secret` in base64.
const WORDS: [(&str, &str); 3] = [
    ("$plain", "AGFubgBzZWNyZXQ="),
    ("$user", "YW5u"),
    ("$password", "c2VjcmV0"),
];

pub(super) fn password(mailbox: &str, password: &str) -> Credentials {
    let (mailbox, password) = (mailbox.as_bytes(), password.as_bytes());
    Credentials::of_password(Mechanism::Plain, mailbox, b"ann", password).unwrap()
}

pub(super) fn begin(protocol: Protocol, credentials: Credentials) -> BackendLogin {
    let mut origin = Origin::sample();
    (origin.hello.own, origin.hello.client) = ("proxy".into(), "laptop".into());
    BackendLogin::new(
        protocol,
        credentials.into(),
        origin.into(),
        StartTls::IfOffered,
    )
}

pub(super) fn ann(protocol: Protocol) -> BackendLogin {
    begin(protocol, password("", "secret"))
}

/// Plays what the backend says, byte by byte, each time with what it must be sent then. `|` ends a line.
#[track_caller]
pub(super) fn play(back: &mut BackendLogin, script: &[(&str, &str)]) -> Outcome {
    let spelled = |text: &str| {
        let text = text.replace('|', "\r\n");
        WORDS
            .iter()
            .fold(text, |text, (word, value)| text.replace(word, value))
    };
    let mut end = None;
    for (said, expected) in script {
        for byte in spelled(said).bytes() {
            assert_eq!(end, None, "in {said}");
            back.receive(&[byte]);
            match back.next_outcome() {
                Some(Outcome::StartTls) => back.secured(),
                outcome => end = outcome,
            }
        }
        assert_eq!(sent(back), spelled(expected), "after {said}");
    }
    end.expect("an outcome")
}

#[track_caller]
pub(super) fn accepted(
    mut back: BackendLogin,
    script: &[(&str, &str)],
) -> crate::dialogue::Welcome {
    match play(&mut back, script) {
        Outcome::Accepted(welcome, _) => welcome,
        other => panic!("{other:?}"),
    }
}

#[test]
fn imap_uses_literals_where_plain_is_missing() {
    let greeting = "* OK [CAPABILITY IMAP4rev1 AUTH=NTLM] ready|";
    let long = "x".repeat(2000);
    for text in ["päss", &long] {
        let command = format!("L LOGIN \"ann\" {{{}}}|", text.len());
        let script = [
            (greeting, &*command),
            ("+ go|", &format!("{text}|")),
            ("L OK|", ""),
        ];
        accepted(begin(Imap, password("", text)), &script);
    }
}

#[test]
fn the_login_mechanism_serves_where_it_is_the_only_one() {
    let imap = [
        (
            "* OK [CAPABILITY IMAP4rev1 SASL-IR LOGINDISABLED auth=login] ready|",
            "L AUTHENTICATE LOGIN|",
        ),
        ("+ VXNlcg==|", "$user|"),
        ("+ UGFzcw==|", "$password|"),
        ("L OK|", ""),
    ];
    accepted(ann(Imap), &imap);
    let pop3 = [
        ("+OK|", "CAPA|"),
        ("+OK|SASL LOGIN|.|", "AUTH LOGIN|"),
        ("+ |", "$user|"),
        ("+ |", "$password|"),
        ("+OK|", ""),
    ];
    accepted(ann(Pop3), &pop3);
    let sieve = [
        ("{4}|SASL {5}|LOGIN|OK {4}|OK||", "AUTHENTICATE \"LOGIN\"|"),
        ("{0}||", "\"$user\"|"),
        ("\"\"|", "\"$password\"|"),
        ("\"SIEVE\" \"fileinto\"|OK|", ""),
    ];
    accepted(ann(ManageSieve), &sieve);
    let smtp = [
        ("220-wait|220 go|", "EHLO proxy|"),
        ("250-me|250 AUTH=LOGIN|", "AUTH LOGIN|"),
        ("334 |", "$user|"),
        ("334 |", "$password|"),
        ("235 in|", ""),
    ];
    accepted(ann(Submission), &smtp);
}

#[test]
fn what_was_said_before_starttls_is_forgotten() {
    let mut imap = ann(Imap);
    let script = [
        ("* OK [ALERT] forged|", "C CAPABILITY|"),
        (
            "* CAPABILITY IMAP4rev1 SASL-IR STARTTLS|C OK|",
            "S STARTTLS|",
        ),
        ("S OK|", "C CAPABILITY|"),
        (
            "* CAPABILITY IMAP4rev1 LOGINDISABLED AUTH=PLAIN|C OK|",
            "L AUTHENTICATE PLAIN|",
        ),
        ("+|", "$plain|"),
        ("L NO wrong|", ""),
    ];
    let end = play(&mut imap, &script);
    assert_eq!(end, Outcome::Refused(Refusal::Credentials, b"wrong".into()));
    assert_eq!(imap.alerts(), b"");
    let pop3 = [
        ("+OK|", "CAPA|"),
        ("+OK|USER|STLS|.|", "STLS|"),
        ("+OK|", "CAPA|"),
        ("+OK|SASL PLAIN|.|", "AUTH PLAIN|"),
        ("+ |", "$plain|"),
        ("+OK|", ""),
    ];
    accepted(ann(Pop3), &pop3);
}

#[test]
fn dovecot_gets_the_login_behind_the_question_and_another_one_if_that_was_wrong() {
    let stranger = || {
        let quirks = BackendQuirks {
            is_stranger: true,
            ..BackendQuirks::default()
        };
        ann(Imap).with(quirks, &[])
    };
    let trusting = [
        (
            "* OK [CAPABILITY IMAP4rev1 STARTTLS AUTH=PLAIN] Dovecot ready.|",
            "S STARTTLS|",
        ),
        ("S OK|", "C CAPABILITY|L AUTHENTICATE PLAIN $plain|"),
        ("* CAPABILITY IMAP4rev1 AUTH=PLAIN|C OK|L OK|", ""),
    ];
    assert_eq!(accepted(stranger(), &trusting).capabilities, b"");
    let login_alone = [
        (
            "* OK [CAPABILITY IMAP4rev1 STARTTLS LOGINDISABLED] Dovecot ready.|",
            "S STARTTLS|",
        ),
        ("S OK|", "C CAPABILITY|L AUTHENTICATE PLAIN $plain|"),
        ("* CAPABILITY IMAP4rev1 LOGINDISABLED AUTH=LOGIN|C OK|", ""),
        (
            "L NO [ALERT] Unsupported authentication mechanism.|",
            "L AUTHENTICATE LOGIN|",
        ),
        ("+ |+ |L OK|", "$user|$password|"),
    ];
    accepted(stranger(), &login_alone);
    let pop3 = [
        ("+OK Dovecot ready.|+OK|STLS|.|", "CAPA|STLS|"),
        ("+OK|", "CAPA|USER ann|"),
        ("+OK|USER|SASL LOGIN|.|+OK|", "AUTH LOGIN|"),
        ("+ |+ |+OK|", "$user|$password|"),
    ];
    accepted(ann(Pop3), &pop3);
}

#[test]
fn a_refusal_of_the_form_leads_to_the_next_method() {
    let script = [
        (
            "* OK [CAPABILITY IMAP4rev1 AUTH=PLAIN] ready|",
            "L AUTHENTICATE PLAIN|",
        ),
        ("L NO not now|", "L LOGIN \"ann\" {2}|"),
        ("+ |L OK|", "ä|"),
    ];
    accepted(begin(Imap, password("", "ä")), &script);
    let script = [
        ("* OK [CAPABILITY IMAP4rev1] ready|", "L LOGIN \"ann\" {2}|"),
        ("+ |L BAD 8-bit data|", "ä|"),
    ];
    let end = play(&mut begin(Imap, password("", "ä")), &script);
    assert!(
        matches!(&end, Outcome::NoMethod(_, why) if why.ends_with("L BAD 8-bit data")),
        "{end:?}"
    );
}

#[test]
fn a_master_login_without_plain_needs_a_separator() {
    let greeting = "* OK [CAPABILITY IMAP4rev1] ready|";
    let master = |mailbox, master_separator| {
        let quirks = BackendQuirks {
            master_separator,
            ..BackendQuirks::default()
        };
        begin(Imap, password(mailbox, "secret")).with(quirks, &[])
    };
    let script = [(greeting, "L LOGIN \"ben*ann\" \"secret\"|"), ("L OK|", "")];
    accepted(master("ben", Some(b'*')), &script);
    for mut back in [master("ben", None), master("b*n", Some(b'*'))] {
        let end = play(&mut back, &[(greeting, "")]);
        assert!(
            matches!(&end, Outcome::NoMethod(_, why) if why.contains("auth_master_user_separator")),
            "{end:?}"
        );
    }
}

#[test]
fn without_a_method_no_password_is_called_wrong() {
    let token = Credentials::of_token(Mechanism::XOauth2, b"ann", b"token").unwrap();
    let no_plain = "+OK|-ERR [AUTH] Unsupported authentication mechanism.|";
    let rows = [
        (
            ann(Imap),
            "* OK [CAPABILITY IMAP4rev1 LOGINDISABLED AUTH=NTLM] hi|",
            "",
        ),
        (
            begin(Imap, token),
            "* OK [CAPABILITY IMAP4rev1 AUTH=NTLM] hi|",
            "",
        ),
        (
            ann(Pop3),
            "+OK|+OK|SASL NTLM|.|-ERR what|",
            "CAPA|USER ann|",
        ),
        (
            ann(Pop3),
            &format!("+OK|+OK|USER|SASL NTLM|.|{no_plain}"),
            "CAPA|USER ann|PASS secret|",
        ),
        (ann(ManageSieve), "\"SASL\" \"NTLM\"|OK|", ""),
        (
            ann(Submission),
            "220 me|250-me|250 AUTH NTLM|",
            "EHLO proxy|",
        ),
    ];
    for (mut back, said, expected) in rows {
        let end = play(&mut back, &[(said, expected)]);
        assert!(
            matches!(&end, Outcome::NoMethod(_, why) if why.contains("(its mechanisms: NTLM")),
            "{end:?}"
        );
    }
    let end = play(
        &mut ann(Pop3),
        &[("+OK|+OK|TOP|.|-ERR what|", "CAPA|USER ann|")],
    );
    assert!(matches!(end, Outcome::NoMethod(..)), "{end:?}");
}

#[test]
fn no_line_within_a_literal_is_a_response() {
    let imap = [
        ("* OK no literal {5}|", "C CAPABILITY|"),
        (
            "* X {6}|C OK| {0}||* CAPABILITY IMAP4rev1|C OK {3}|",
            "L LOGIN \"ann\" \"secret\"|",
        ),
        ("* ID (\"a\" {12}|x|L OK|+| \"b\" {6}|L OK|)|", ""),
        ("* NO [BADCHARSET ({6}|L OK|)] x|* OK [alert] at {9}|", ""),
        ("L NO wrong {2}|", ""),
    ];
    let mut back = ann(Imap);
    let end = play(&mut back, &imap);
    assert!(
        matches!(end, Outcome::Refused(Refusal::Credentials, _)),
        "{end:?}"
    );
    assert_eq!(back.alerts(), b"* OK [alert] at {9}\r\n");
    let greeting = (
        "\"X\" {5}|x|OK|\"SASL\" \"PLAIN\"|OK|",
        "AUTHENTICATE \"PLAIN\" \"$plain\"|",
    );
    let welcome = accepted(ann(ManageSieve), &[greeting, ("OK {4}|a|b|", "")]);
    assert_eq!(welcome.text, b"{4}\r\na\r\nb");
    let later = "NO (TRYLATER) {9}|too|busy|";
    let Outcome::Refused(refusal, _) = play(&mut ann(ManageSieve), &[greeting, (later, "")]) else {
        panic!("not refused");
    };
    assert_eq!(refusal, Refusal::Temporary(Some(b"too  busy".into())));
    let endless = play(
        &mut ann(ManageSieve),
        &[("\"X\" {99999999999999999999}|", "")],
    );
    assert!(matches!(endless, Outcome::Failed { .. }), "{endless:?}");
}

#[test]
fn a_managesieve_failure_without_a_code_is_told_from_a_wrong_password_by_its_text() {
    let limit =
        "Maximum number of connections from user+IP exceeded (mail_max_userip_connections=1)";
    let internal = "Internal error occurred. Refer to server log for more information.";
    let temporary = "Temporary authentication failure. [host:2026-01-01 00:00:00]";
    for (text, expected) in [
        (limit, crate::denial::other(b"TRYLATER", limit.as_bytes())),
        (internal, Refusal::Temporary(Some(internal.into()))),
        (temporary, Refusal::Temporary(Some(temporary.into()))),
        ("Plaintext authentication disabled.", Refusal::Broken),
        ("Authentication failed.", Refusal::Credentials),
        ("No such user here", Refusal::Credentials),
    ] {
        let greeting = (
            "\"SASL\" \"PLAIN\"|OK|",
            "AUTHENTICATE \"PLAIN\" \"$plain\"|",
        );
        let end = play(
            &mut ann(ManageSieve),
            &[greeting, (&format!("NO \"{text}\"|"), "")],
        );
        assert!(
            matches!(&end, Outcome::Refused(it, _) if *it == expected),
            "{text}: {end:?}"
        );
    }
}

#[test]
fn all_lines_of_an_smtp_refusal_reach_the_client() {
    let script = [
        (
            "220 me|250-me|250 AUTH PLAIN|",
            "EHLO proxy|AUTH PLAIN $plain|",
        ),
        ("534-5.7.9 Choose a new|534 5.7.9 password.|", ""),
    ];
    let expected = crate::denial::other(b"534 5.7.9", b"Choose a new password.");
    assert!(
        matches!(play(&mut ann(Submission), &script), Outcome::Refused(it, _) if it == expected)
    );
}

#[test]
fn the_ehlo_after_xclient_has_the_name_of_the_client() {
    let list = "250-me|250-AUTH PLAIN|250 XCLIENT HELO|";
    let script = [
        ("220 me|", "EHLO proxy|"),
        (list, "XCLIENT HELO=laptop|"),
        ("220 me|", "EHLO laptop|"),
        (list, "AUTH PLAIN $plain|"),
        ("235 in|", ""),
    ];
    accepted(ann(Submission), &script);
}
