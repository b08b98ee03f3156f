//! What proxies in front say, as it was recorded of Dovecot, and what they must not say.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::Protocol;
use crate::dialogue::client::UnlistedMechanism;
use crate::dialogue::client::{Offer, Protection};
use crate::features::Features;
use crate::front::Front;
use crate::origin::Hello;

const ID: &str = "a ID (\"name\" \"Client\" \"x-originating-ip\" \"192.0.2.9\" \"x-originating-port\" \"4711\" \
\"x-connected-ip\" \"192.0.2.1\" \"x-connected-port\" \"143\" \"x-session-id\" \"abc\" \"x-proxy-ttl\" \"3\" \
\"x-forward-colour\" \"blue\" \"x-client-transport\" \"TLS\" \"x-connected-name\" \"imap.example.org\")";

fn front(protocol: Protocol, is_trusted: bool) -> Front {
    let offer = Offer {
        host: "proxy.example.org".into(),
        greeting: "Dovecot ready.".into(),
        keeps_client_id: false,
        mechanisms: Vec::new(),
        unlisted: UnlistedMechanism::Unsupported,
        passwords: true,
        features: Features::default(),
        starttls: false,
    };
    let protection = Protection {
        tls: false,
        private: true,
        is_trusted,
    };
    Front::new(protocol, Arc::new(offer), protection, None)
}

fn said(front: &mut Front) -> String {
    String::from_utf8(std::mem::take(front.out())).unwrap()
}

/// What `line` is answered.
fn answer(front: &mut Front, line: &str) -> String {
    said(front);
    front.receive(format!("{line}\r\n").as_bytes());
    assert_eq!(front.next_wish(), None, "{line}");
    said(front)
}

/// A connection of the proxy itself, and what it has said of its client.
fn origin(front: &Front) -> Origin {
    let mut origin = Origin {
        client: "192.0.2.50:39000".parse().unwrap(),
        local: "192.0.2.60:10143".parse().unwrap(),
        session: "own".into(),
        ..Origin::sample()
    };
    if let Some(forwarded) = front.forwarded() {
        forwarded.apply(&mut origin);
    }
    origin
}

#[test]
fn the_first_id_names_the_client() {
    let mut imap = front(Protocol::Imap, true);
    let trusted = "* ID (\"name\" \"Homing\")\r\na OK Trusted ID completed.\r\n";
    assert_eq!(answer(&mut imap, ID), trusted);
    let named = origin(&imap);
    let expected = Origin {
        client: "192.0.2.9:4711".parse().unwrap(),
        session: "abc".into(),
        ttl: 2,
        tls: true,
        name: Some("imap.example.org".into()),
        forward: vec![(b"colour".to_vec(), b"blue".to_vec())],
        ..Origin::sample()
    };
    assert_eq!(named, expected);
    let second = "a ID (\"x-originating-ip\" \"198.51.100.1\")";
    assert_eq!(answer(&mut imap, second), trusted);
    assert_eq!(origin(&imap), expected);
}

#[test]
fn xclient_names_the_client() {
    let fields = "ADDR=192.0.2.9 PORT=4711 SESSION=abc TTL=3";
    let mut pop3 = front(Protocol::Pop3, true);
    assert_eq!(said(&mut pop3), "+OK [XCLIENT] Dovecot ready.\r\n");
    let line = format!("XCLIENT {fields} DESTADDR=192.0.2.1 FORWARD=Y29sb3VyPWJsdWU=");
    assert_eq!(answer(&mut pop3, &line), "+OK Updated\r\n");
    assert_eq!(origin(&pop3).local, "192.0.2.1:10143".parse().unwrap());
    let colour = vec![(b"colour".to_vec(), b"blue".to_vec())];
    assert_eq!(origin(&pop3).forward, colour);

    let mut sieve = front(Protocol::ManageSieve, true);
    let greeting = said(&mut sieve);
    assert!(greeting.contains("\r\n\"XCLIENT\"\r\nOK "), "{greeting}");
    let line = format!("XCLIENT {fields} CLIENT-TRANSPORT=TLS");
    assert_eq!(answer(&mut sieve, &line), "OK \"Updated\"\r\n");
    assert!(origin(&sieve).tls);

    let mut smtp = front(Protocol::Submission, true);
    let hello = answer(&mut smtp, "EHLO a.example");
    assert!(hello.contains("\r\n250 XCLIENT ADDR PORT "), "{hello}");
    let line = format!("XCLIENT {fields} HELO=orig.example PROTO=ESMTP FORWARD=Y29sb3VyPWJsdWU+3D");
    let greeting = "220 proxy.example.org Dovecot ready.\r\n";
    assert_eq!(answer(&mut smtp, &line), greeting);
    assert_eq!(origin(&smtp).forward, colour);
    answer(&mut smtp, "HELO proxy.example");
    let client = smtp.hello();
    assert_eq!(
        (&*client.client, client.is_extended),
        ("orig.example", true)
    );

    for front in [&pop3, &sieve, &smtp] {
        let named = origin(front);
        assert_eq!(named.client, "192.0.2.9:4711".parse().unwrap());
        assert_eq!((&*named.session, named.ttl), ("abc", 2));
    }
    let line = "XCLIENT ADDR=IPV6:2001:db8::9 SESSION=L+2BCqy";
    assert_eq!(answer(&mut smtp, line), greeting);
    let named = origin(&smtp);
    assert_eq!(named.client, "[2001:db8::9]:4711".parse().unwrap());
    assert_eq!(&*named.session, "L+Cqy");
}

#[test]
fn xoip_names_the_clients_address() {
    for (is_trusted, line, expected, client) in [
        (true, "XOIP 192.0.2.9", "+OK Updated", "192.0.2.9"),
        (true, "xoip 2001:db8::9", "+OK Updated", "2001:db8::9"),
        (true, "XOIP", "-ERR Invalid parameters", "192.0.2.50"),
        (
            false,
            "XOIP 192.0.2.9",
            "+OK You are not from trusted IP - ignoring",
            "192.0.2.50",
        ),
    ] {
        let mut pop3 = front(Protocol::Pop3, is_trusted);
        assert_eq!(answer(&mut pop3, line).trim_end(), expected);
        assert_eq!(origin(&pop3).client.ip().to_string(), client);
    }
}

#[test]
fn others_cannot_name_a_client() {
    for (protocol, line, expected) in [
        (
            Protocol::Imap,
            ID,
            "* ID (\"name\" \"Homing\")\r\na OK ID completed.\r\n",
        ),
        (
            Protocol::Pop3,
            "XCLIENT ADDR=192.0.2.9",
            "+OK You are not from trusted IP - ignoring\r\n",
        ),
        (
            Protocol::ManageSieve,
            "XCLIENT ADDR=192.0.2.9",
            "NO \"You are not from trusted IP\"\r\n",
        ),
        (
            Protocol::Submission,
            "XCLIENT ADDR=192.0.2.9",
            "550 5.7.14 You are not from trusted IP\r\n",
        ),
    ] {
        let mut front = front(protocol, false);
        assert!(!said(&mut front).contains("XCLIENT"));
        assert_eq!(answer(&mut front, line), expected);
        assert_eq!(front.forwarded(), None);
    }
}

#[test]
fn nothing_counts_beside_a_value_that_cannot_be_right() {
    let long = "x".repeat(MAX_SESSION + 1);
    for bad in [
        "ADDR=192.0.2",
        "PORT=65536",
        "SESSION=a\tb",
        "SESSION=a>b",
        "SESSION=a\"b",
        &format!("SESSION={long}"),
        "TTL=-1",
        "ADDR",
        "FORWARD=Y29s!",
        // `=blue`.
        "FORWARD=PWJsdWU=",
        &format!("FORWARD={}", "YT1i".repeat(2000)),
    ] {
        let mut pop3 = front(Protocol::Pop3, true);
        let line = format!("XCLIENT ADDR=192.0.2.9 {bad}");
        assert_eq!(answer(&mut pop3, &line), "-ERR Invalid parameters\r\n");
        assert_eq!(pop3.forwarded(), None, "{bad}");
    }
    let mut imap = front(Protocol::Imap, true);
    let line = format!("a ID (\"x-originating-ip\" \"192.0.2.9\" \"x-session-id\" \"{long}\")");
    assert_eq!(answer(&mut imap, &line), "a BAD Invalid ID parameters\r\n");
    assert_eq!(imap.forwarded(), None);
    // The client has chosen these, and does not hide its address by them.
    let mut pop3 = front(Protocol::Pop3, true);
    let line = format!(
        "XCLIENT ADDR=192.0.2.9 DESTNAME=a\x1b>b HELO={}",
        "x".repeat(256)
    );
    assert_eq!(answer(&mut pop3, &line), "+OK Updated\r\n");
    let named = origin(&pop3);
    assert_eq!(
        (named.client.ip(), named.name),
        ([192, 0, 2, 9].into(), None)
    );
    assert_eq!(pop3.hello(), Hello::default());
    // A value may be missing.
    let line = "a ID (\"x-originating-ip\" \"192.0.2.9\" \"x-session-id\" NIL)";
    assert!(answer(&mut imap, line).contains("Trusted"));
    assert_eq!(&*origin(&imap).session, "own");
}

#[test]
fn fields_of_a_passdb_come_apart_as_they_were_joined() {
    let odd = vec![
        (b"a".to_vec(), b"b\tc=d\x01\n".to_vec()),
        (b"flag".to_vec(), Vec::new()),
    ];
    assert_eq!(apart(&joined(&odd)), Some(odd));
    assert_eq!(apart(b"flag\t\tx=1").map(|it| it.len()), Some(2));
    let many = |count| apart("x=1\t".repeat(count).as_bytes()).is_some();
    assert!(many(MAX_FORWARD) && !many(MAX_FORWARD + 1));
}

proptest! {
    #[test]
    fn any_value_is_survived_and_none_harms_a_log(
        field in 0..NAMES.len() + 3,
        value in proptest::collection::vec(any::<u8>(), 0..300),
        text in "[ -~]{0,70}",
    ) {
        let names = NAMES.iter().map(|it| it.1).chain(["HELO", "PROTO", "FORWARD"]);
        let name = names.clone().nth(field).unwrap();
        for value in [&value[..], text.as_bytes()] {
            let mut forwarded = Forwarded::default();
            let _ = forwarded.note(name.as_bytes(), value);
            let texts = [forwarded.session, forwarded.name, forwarded.hello];
            for text in texts.iter().flatten() {
                prop_assert!(text.len() <= MAX_VALUE && text.bytes().all(|it| it.is_ascii_graphic()));
                prop_assert!(!text.contains(['"', '\\', '<', '>']));
            }
            for protocol in Protocol::ALL {
                let mut front = front(protocol, true);
                let before = if protocol == Protocol::Imap { "a ID (x " } else { "XCLIENT " };
                front.receive(&[before.as_bytes(), name.as_bytes(), b"=", value, b"\r\n"].concat());
                front.next_wish();
            }
        }
    }
}
