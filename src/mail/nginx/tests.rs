use std::sync::Arc;

use super::*;
use crate::origin::Origin;

fn credentials() -> Credentials {
    Credentials::of_password(
        Mechanism::Plain,
        b"",
        b"ann smith",
        "s%\u{fc}\t+".as_bytes(),
    )
    .unwrap()
}

fn read_all(text: &str) -> Verdict {
    let text = text.replace('\n', "\r\n");
    let whole = text.as_bytes();
    // Any part of the head is no answer yet.
    assert_eq!(
        read(&whole[..whole.len() / 2], &credentials(), Protocol::Imap),
        None
    );
    read(whole, &credentials(), Protocol::Imap).expect("it is whole")
}

#[test]
fn a_server_is_asked_as_nginx_asks() {
    let about = About {
        protocol: Protocol::Pop3,
        origin: Arc::new(Origin {
            client: "[::ffff:192.0.2.7]:51322".parse().unwrap(),
            local: "192.0.2.1:110".parse().unwrap(),
            tls: true,
            suite: Some(Suite {
                protocol: "TLSv1.3",
                cipher: "TLS_AES_128_GCM_SHA256",
            }),
            ..Origin::sample()
        }),
    };
    let server = Server {
        host: "auth.example.org",
        path: "/mail?x=1",
        headers: &headers(b"X-Auth-Key:  a b \n\nX-From: homing").unwrap(),
        escapes_utf8: false,
    };
    let request = request(server, &about, &credentials(), 2).unwrap();
    let expected = "GET /mail?x=1 HTTP/1.0\r\nHost: auth.example.org\r\nAuth-Method: plain\r\n\
                    Auth-User: ann%20smith\r\nAuth-Pass: s%25\u{fc}%09+\r\nAuth-Protocol: pop3\r\n\
                    Auth-Login-Attempt: 2\r\nClient-IP: 192.0.2.7\r\nClient-Port: 51322\r\n\
                    Auth-SSL: on\r\nAuth-SSL-Protocol: TLSv1.3\r\n\
                    Auth-SSL-Cipher: TLS_AES_128_GCM_SHA256\r\nX-Auth-Key: a b\r\nX-From: homing\r\n\r\n";
    assert_eq!(String::from_utf8(request.to_vec()).unwrap(), expected);
    let mut about = about;
    about.protocol = Protocol::Submission;
    Arc::make_mut(&mut about.origin).hello.client = "client.example".into();
    let request = super::request(server, &about, &credentials(), 1).unwrap();
    let text = String::from_utf8(request.to_vec()).unwrap();
    assert!(text.contains("\r\nAuth-Protocol: smtp\r\n"), "{text}");
    let smtp = "\r\nClient-Host: [UNAVAILABLE]\r\nAuth-SMTP-Helo: client.example\r\n";
    assert!(text.contains(smtp), "{text}");
    let ends = ["[2001:db8::9]:4711", "[2001:db8::1]:587"].map(|it| it.parse().unwrap());
    Arc::make_mut(&mut about.origin).proxy_header = Some(Box::new(ends));
    let request = super::request(server, &about, &credentials(), 1).unwrap();
    let text = String::from_utf8(request.to_vec()).unwrap();
    let balanced = "\r\nProxy-Protocol-Addr: 2001:db8::9\r\nProxy-Protocol-Port: 4711\r\n\
                    Proxy-Protocol-Server-Addr: 2001:db8::1\r\nProxy-Protocol-Server-Port: 587\r\n";
    assert!(text.contains(balanced), "{text}");
}

#[test]
fn a_configured_client_port_is_the_only_one() {
    let about = About {
        protocol: Protocol::Imap,
        origin: Arc::new(Origin::sample()),
    };
    let server = Server {
        host: "auth",
        path: "/",
        headers: b"A: 1\r\nclient-port: 0\r\n",
        escapes_utf8: false,
    };
    let request = request(server, &about, &credentials(), 1).unwrap();
    assert!(request.ends_with(b"Client-IP: 192.0.2.7\r\nA: 1\r\nclient-port: 0\r\n\r\n"));
}

#[test]
fn a_wrong_header_is_named_and_not_shown() {
    for text in [
        "X-Auth-Key",
        "\n: secret",
        "X Key: secret",
        "X-Key: a\u{1}b",
    ] {
        let at = text.lines().count();
        let fault = format!("line {at}: expected a header, as X-Auth-Key: SECRET");
        assert_eq!(headers(text.as_bytes()).unwrap_err(), fault);
    }
}

#[test]
fn a_server_may_name_the_backend_and_another_user() {
    let verdict =
        read_all("HTTP/1.0 200 OK\nauth-status: OK\nAuth-Server: 10.0.0.9\nAuth-Port: 1143\n\n");
    let Verdict::Accepted(grant) = verdict else {
        panic!("{verdict:?}");
    };
    assert_eq!(grant.route.backend, Some([10, 0, 0, 9].into()));
    assert_eq!(grant.route.port, Some(1143));
    assert_eq!(grant.credentials.user, b"ann smith");
    assert!(grant.credentials.proof == credentials().proof);

    let verdict =
        read_all("HTTP/1.1 200 OK\nAuth-Status: OK\nAuth-User: ann\nAuth-Pass: other\n\nbody");
    let Verdict::Accepted(grant) = verdict else {
        panic!("{verdict:?}");
    };
    assert_eq!(grant.route, Route::default());
    assert_eq!(grant.mailbox, Mailbox::Typed(b"ann".to_vec()));
    let other = Credentials::of_password(Mechanism::Plain, b"", b"ann", b"other").unwrap();
    assert_eq!(*grant.credentials, other);
}

#[test]
fn a_refusal_has_the_words_of_the_server() {
    for (wait, manner) in [
        (
            "Auth-Wait: 3\n",
            RefusalPolicy::After(Duration::from_secs(3)),
        ),
        ("Auth-Wait: 0\n", RefusalPolicy::Final),
        ("", RefusalPolicy::Final),
    ] {
        let verdict = read_all(&format!(
            "HTTP/1.0 200 OK\nAuth-Status: Invalid login or password\n{wait}Auth-Error-Code: 535 5.7.8\n\n"
        ));
        let Verdict::Refused(denial) = verdict else {
            panic!("{verdict:?}");
        };
        assert_eq!(denial.manner, manner);
        let refusal = Refusal::Other {
            code: Vec::new(),
            text: b"Invalid login or password".to_vec(),
        };
        assert_eq!(denial.refusal, refusal);
    }
    let later = read_all("HTTP/1.0 200 OK\nAuth-Status: WAIT\nAuth-Wait: 2\n\n");
    assert_eq!(later, Verdict::Later(Duration::from_secs(2)));
}

#[test]
fn the_log_tells_a_wrong_password_from_a_server_that_is_busy() {
    for (code, words) in [
        ("", "[AUTH] Not now"),
        ("Auth-Error-Code: 535 5.7.8\n", "[AUTH] Not now"),
        ("Auth-Error-Code: 454 4.7.0\n", "Not now"),
    ] {
        let verdict = read_all(&format!("HTTP/1.0 200 OK\nAuth-Status: Not now\n{code}\n"));
        let Verdict::Refused(denial) = verdict else {
            panic!("{verdict:?}");
        };
        assert_eq!(denial.words, words);
    }
}

#[test]
fn what_makes_no_sense_lets_nobody_in() {
    for (answer, why) in [
        (
            "HTTP/1.1 502 Bad Gateway\nServer: x\n\n",
            "no Auth-Status (HTTP status 502)",
        ),
        ("SSH-2.0-OpenSSH\n\n", "no HTTP"),
        (
            "HTTP/1.0 200 OK\nAuth-Status: OK\nAuth-Server: mail.example.org\n\n",
            "not an IP address",
        ),
        (
            "HTTP/1.0 200 OK\nAuth-Status: OK\nAuth-Server: 10.0.0.9\nAuth-Port: 0\n\n",
            "Auth-Port",
        ),
    ] {
        let whole = answer.replace('\n', "\r\n");
        let verdict = read(whole.as_bytes(), &credentials(), Protocol::Imap);
        let Some(Verdict::Failed(told)) = verdict else {
            panic!("{answer}: {verdict:?}");
        };
        assert!(told.contains(why), "{told}");
    }
    let endless = [b"HTTP/1.0 200 OK\r\nX: ".to_vec(), vec![b'x'; MAX_HEAD]].concat();
    assert!(matches!(
        read(&endless, &credentials(), Protocol::Imap),
        Some(Verdict::Failed(_))
    ));
}

proptest::proptest! {
    #[test]
    fn any_answer_is_survived(bytes: Vec<u8>, status in "[ -~]{0,20}") {
        read(&bytes, &credentials(), Protocol::Pop3);
        let text = format!("HTTP/1.0 200 OK\r\nAuth-Status: {status}\r\nAuth-Wait: {status}\r\n\r\n");
        proptest::prop_assert!(read(text.as_bytes(), &credentials(), Protocol::Pop3).is_some());
    }
}

#[test]
fn a_comment_is_no_header() {
    let found = headers(b"# Managed by: Puppet\r\nX-Auth-Key:  secret \r\n").unwrap();
    assert_eq!(&found[..], b"X-Auth-Key: secret\r\n");
}
