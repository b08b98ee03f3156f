//! Mechanisms that auth lists, and logins that it never sees.

use super::*;

/// RFC 1939. Auth checks the digest, and accepts only timestamps with its own numbers in them.
#[test]
fn pop3_has_apop_where_auth_has_it() {
    let timestamp = "<9.3c.6b28f8a0.BwcHBwcHBwcHBwcHBwcHBw==@proxy>";
    let digest = "c4c9334bac560ecc979e58001B3E22FB";
    let mut scene = Scene::new(Protocol::Pop3);
    for (argument, answer) in [
        ("ann", "Invalid parameters."),
        ("ann c4c9", "Invalid parameters."),
        (
            "ann +4c9334bac560ecc979e58001b3e22fb",
            "Invalid characters in MD5 response.",
        ),
    ] {
        assert_eq!(scene.says(&format!("APOP {argument}\r\n")), "");
        assert_eq!(scene.read(), format!("-ERR {answer}\r\n"), "{argument}");
    }
    let listed = scene.says("AUTH\r\n") + &scene.read();
    assert_eq!(
        listed,
        "+OK\r\nPLAIN\r\nLOGIN\r\nXOAUTH2\r\nSCRAM-SHA-256\r\n.\r\n"
    );
    scene.says("AUTH APOP\r\n");
    let unsupported = "-ERR [AUTH] Unsupported authentication mechanism.\r\n";
    assert_eq!(scene.read(), unsupported);

    let asked = scene.says(&format!("APOP ann {digest}\r\n"));
    assert!(
        asked.starts_with("AUTH\t1\tAPOP\tservice=pop3\t"),
        "{asked}"
    );
    let message = asked.trim_end().split_once("\tresp=").unwrap().1;
    let message = decode(message.as_bytes()).unwrap();
    let expected = b"\xc4\xc9\x33\x4b\xac\x56\x0e\xcc\x97\x9e\x58\x00\x1b\x3e\x22\xfb";
    assert_eq!(
        *message,
        [timestamp.as_bytes(), b"ann", expected].join(&0),
        "{message:?}"
    );
    scene.hears("OK\t1\tuser=ann\tproxy\tpass=of-the-passdb");
    assert_eq!(
        scene.session.next_action(),
        Some(Action::Place(b"ann".to_vec()))
    );
}

#[test]
fn apop_needs_the_auth_of_its_greeting() {
    let mut scene = Scene::new(Protocol::Pop3);
    scene.client = Client::new(4712);
    let other = GREETING.replace("CUID\t60", "CUID\t61");
    scene.client.receive(other.as_bytes()).unwrap();
    scene.asked();
    let apop = format!("APOP ann {}\r\n", "0".repeat(32));
    assert_eq!(
        scene.says(&apop),
        "",
        "auth would take it for a wrong password"
    );
    let answer = format!("-ERR [SYS/TEMP] Temporary authentication failure. [{STAMP}]\r\n");
    assert_eq!(scene.verdict(), answer);
}

/// Auth hangs up on a longer line, and on everybody else who waits there.
#[test]
fn a_login_that_is_too_long_for_auth_is_refused_alone() {
    let mut scene = Scene::new(Protocol::Pop3);
    scene.says("USER ann\r\n");
    scene.read();
    let asked = scene.says(&format!("PASS {}\r\n", "x".repeat(12_500)));
    assert_eq!(asked, "");
    assert_eq!(scene.verdict(), "-ERR [AUTH] Authentication failed.\r\n");

    scene.says("AUTH SCRAM-SHA-256\r\n");
    assert_eq!(scene.hears("CONT\t2\t"), "+ \r\n");
    let long = encode(&[b'x'; 12_285]);
    let answer = format!("{}\r\n", String::from_utf8_lossy(&long));
    scene.session.from_client(answer.as_bytes(), NOW);
    match scene.session.next_action() {
        Some(Action::Authenticate(Request::Answer(message))) => scene.client.answer(2, &message),
        other => panic!("{other:?}"),
    }
    assert_eq!(scene.asked(), "CANCEL\t2\n");
    assert_eq!(scene.verdict(), "-ERR [AUTH] Authentication failed.\r\n");
    assert!(scene.client.is_idle());
}

/// An expired password, or too many sessions: a firewall must not ban the address for it.
#[test]
fn only_wrong_passwords_are_marked_as_such() {
    for (answer, words, cause) in [
        ("", "[AUTH] Authentication failed.", Cause::Credentials),
        (
            "\treason=No such user",
            "[AUTH] No such user",
            Cause::Credentials,
        ),
        ("\tcode=pass_expired", "pass_expired", Cause::Other),
        ("\tcode=user_disabled\treason=Gone", "Gone", Cause::Other),
        (
            "\treason=[LIMIT] Too many",
            "[LIMIT] Too many",
            Cause::Limit,
        ),
    ] {
        let mut scene = Scene::new(Protocol::Imap);
        scene.logs_in();
        scene.hears(&format!("FAIL\t1\tuser=ann{answer}"));
        let events = scene.session.take_events();
        let refused = Event::Refused {
            backend: None,
            cause,
            words: words.to_owned(),
        };
        assert_eq!(events, [refused], "{answer}");
    }
}

#[test]
fn only_what_auth_lists_is_offered() {
    let mut client = Client::new(1);
    let listed = b"VERSION\t1\t2\nMECH\tXOAUTH2\tplaintext\nMECH\tEXTERNAL\tprivate\nDONE\n";
    client.receive(listed).unwrap();
    let names: Vec<&str> = client.mechanisms().iter().map(|it| it.name()).collect();
    assert_eq!(names, ["XOAUTH2"]);
}

#[test]
fn a_mechanism_is_passed_on_with_its_challenges() {
    let mut scene = Scene::new(Protocol::Imap);
    let names: Vec<&str> = scene
        .client
        .mechanisms()
        .iter()
        .map(|it| it.name())
        .collect();
    assert_eq!(names, ["PLAIN", "XOAUTH2", "SCRAM-SHA-256", "APOP"]);
    let asked = scene.says("a AUTHENTICATE SCRAM-SHA-256\r\n");
    assert!(asked.starts_with("AUTH\t1\tSCRAM-SHA-256\tservice=imap\t"));
    assert!(asked.ends_with("\trport=51322\n"), "{asked}");
    assert_eq!(scene.hears("CONT\t1\t"), "+ \r\n");
    assert_eq!(scene.says("Zmlyc3Q=\r\n"), "CONT\t1\tZmlyc3Q=\n");
    assert_eq!(scene.hears("CONT\t1\tc2Vjb25k"), "+ c2Vjb25k\r\n");
    assert_eq!(scene.says("dGhpcmQ=\r\n"), "CONT\t1\tdGhpcmQ=\n");
    // The last message needs an answer too, whatever it is.
    let last = "OK\t1\tuser=ann\tresp=bGFzdA==\tproxy=\tpass=secret";
    assert_eq!(scene.hears(last), "+ bGFzdA==\r\n");
    scene.session.from_client(b"\r\n", NOW);
    assert!(scene.backend().ends_with("L LOGIN \"ann\" \"secret\"\r\n"));
    assert_eq!(scene.session.credentials().unwrap().user, b"ann");
}

#[test]
fn a_token_is_refused_with_its_reason() {
    for protocol in [Protocol::Imap, Protocol::Pop3] {
        let mut scene = Scene::new(protocol);
        let (command, refused) = match protocol {
            Protocol::Imap => ("a AUTHENTICATE", "a NO [AUTHENTICATIONFAILED]"),
            _ => ("AUTH", "-ERR [AUTH]"),
        };
        scene.says(&format!(
            "{command} XOAUTH2 dXNlcj1hbm4BYXV0aD1CZWFyZXIgVAEB\r\n"
        ));
        assert_eq!(scene.session.credentials().unwrap().user, b"ann");
        let reason = "eyJzdGF0dXMiOiI0MDEifQ==";
        let asked = scene.hears(&format!("FAIL\t1\tuser=ann\tresp={reason}"));
        assert_eq!(asked, format!("+ {reason}\r\n"));
        assert_eq!(scene.says("AQ==\r\n"), "", "auth has decided");
        let told = String::from_utf8(scene.session.client_out().split_off(0)).unwrap();
        assert_eq!(told, format!("{refused} Authentication failed.\r\n"));
    }
}

#[test]
fn who_does_not_go_on_is_taken_back() {
    let mut scene = Scene::new(Protocol::Imap);
    scene.says("a AUTHENTICATE SCRAM-SHA-256\r\n");
    scene.hears("CONT\t1\t");
    assert_eq!(scene.says("*\r\nb NOOP\r\n"), "CANCEL\t1\n");
    let told = String::from_utf8(scene.session.client_out().split_off(0)).unwrap();
    assert_eq!(
        told,
        "a BAD Authentication aborted by client.\r\nb OK NOOP completed.\r\n"
    );
    assert_eq!(scene.hears("FAIL\t1\tuser=ann"), "", "nobody waits for it");
}
