//! Real backends that want another login than the usual one.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};

use homing_kit::authority::Pem;
use homing_kit::base64::base64;
use rcgen::{CertifiedKey, generate_simple_self_signed};

use crate::interop::delivery::postfix::Postfix;
use crate::interop::rig::cases::{ALL_23, ALL_24};
use crate::interop::rig::mail_only as lone;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{
    Case, DirectorTierSpec, Dovecot, PATIENCE, Relay, Site, User, Version, backend_address,
    start_backends, wait_until,
};

/// Each protocol with the usual port of the rig's backends, which the proxy has too.
const PORTS: [(&str, u16); 4] = [
    ("imap", 10143),
    ("pop3", 10110),
    ("managesieve", 10419),
    ("submission", 10587),
];

#[test]
fn dovecot_with_the_login_mechanism_alone_23() {
    login_mechanism_alone(ALL_23);
}

#[test]
fn dovecot_with_the_login_mechanism_alone_24() {
    login_mechanism_alone(ALL_24);
}

/// The first backend trusts the proxy. The second does not, and shows its mechanisms only after STARTTLS.
fn login_mechanism_alone(case: Case) {
    let site = Site::new();
    let relay = Relay::start(site.address(9));
    let spec = DirectorTierSpec {
        proxy_is_backend: true,
        has_stranger: true,
        ..DirectorTierSpec::new(case, vec![User::proxied("ann")])
    };
    let mut backends = start_backends(&site, &spec, relay.address);
    let tls = tls_settings(&site, backends[0].version());
    let password = site.path().join("password");
    fs::write(&password, &site.password).expect("a file");
    for ((dovecot, more), number) in backends.iter_mut().zip(["", &tls]).zip(1..) {
        reconfigure(dovecot, &format!("auth_mechanisms = login\n{more}"));
        let (backend, proxy) = (
            backend_address(&site, number),
            site.address(30 + number as u8),
        );
        let mut settings = format!("director_mail_servers = \"{backend}\"\n");
        for (protocol, port) in PORTS {
            settings = format!(
                "{protocol}_backend_port = {port}\n{settings}[[listener]]\ntype = \"{protocol}\"\naddress = \"{proxy}:{port}\"\n"
            );
        }
        let check_tls = if more.is_empty() {
            ""
        } else {
            "tls = \"starttls\"\ntls_verify = false\n"
        };
        for (protocol, port) in &PORTS[..2] {
            settings += &format!(
                "[[health_check]]\nprotocol = \"{protocol}\"\nport = {port}\nuser = \"checker\"\npassword_file = {password:?}\n\
                 interval = \"1 s\"\n{check_tls}"
            );
        }
        let _homing = lone::start(&site, &settings);
        all_protocols_log_in(proxy, &site.password);
        wait_until("the health checks have logged in", PATIENCE, || {
            let log = dovecot.log_text();
            let has = |process: &str| {
                let mut lines = log.lines().filter(|line| line.contains(process));
                lines.any(|line| {
                    line.contains("user=<checker>, method=LOGIN") && line.contains("mpid=")
                })
            };
            has("imap-login") && has("pop3-login")
        });
    }
}

fn tls_settings(site: &Site, version: Version) -> String {
    let CertifiedKey { cert, signing_key } =
        generate_simple_self_signed(["backend.example.org".to_owned()]).expect("a certificate");
    let file = site.path().join("backend.pem");
    fs::write(&file, cert.pem() + &signing_key.pem()).expect("a file");
    let file = file.display();
    match version {
        Version::V23 => format!("ssl = required\nssl_cert = <{file}\nssl_key = <{file}\n"),
        Version::V24 => {
            format!(
                "ssl = yes\nauth_allow_cleartext = no\nssl_server_cert_file = {file}\nssl_server_key_file = {file}\n"
            )
        }
    }
}

fn reconfigure(dovecot: &mut Dovecot, more: &str) {
    let text = fs::read_to_string(dovecot.config()).expect("its settings");
    fs::write(dovecot.config(), text + more).expect("its settings");
    dovecot.restart();
}

fn all_protocols_log_in(proxy: Ipv4Addr, password: &str) {
    let plain = base64(format!("\0ann\0{password}"));
    // The logout ends the connection, so a refusal is read too.
    let logins = [
        (
            format!("a LOGIN ann \"{password}\"\r\nb LOGOUT\r\n"),
            "a OK ",
        ),
        (
            format!("USER ann\r\nPASS {password}\r\nQUIT\r\n"),
            "+OK Logged in",
        ),
        (
            format!("AUTHENTICATE \"PLAIN\" \"{plain}\"\r\nLOGOUT\r\n"),
            "OK \"Logged in",
        ),
        (
            format!("EHLO pc_1\r\nAUTH PLAIN {plain}\r\nQUIT\r\n"),
            "235 ",
        ),
    ];
    for ((protocol, port), (login, welcome)) in PORTS.into_iter().zip(logins) {
        let said = PlainClient::connect((proxy, port)).ask(&login, welcome);
        let last = said.lines().last().unwrap_or_default();
        assert!(last.starts_with(welcome), "{protocol}: {said}");
    }
}

/// The next HTTP request and its connection. Homing's checks, which close without a word, are skipped.
fn next_request(auth: &TcpListener) -> (std::net::TcpStream, Vec<String>) {
    auth.set_nonblocking(true).expect("a socket");
    homing_kit::clock::wait_for("Homing asks", PATIENCE, || {
        let (stream, _) = auth.accept().ok()?;
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let request: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        (!request.is_empty()).then_some((stream, request))
    })
}

#[test]
fn postfix_gets_the_names_of_client_and_sender_without_a_password() {
    let site = Site::new();
    let relay = Relay::start(site.address(9));
    let postfix = Postfix::start(&site, Ipv4Addr::LOCALHOST, relay.address);
    let auth = TcpListener::bind((site.address(8), 0)).expect("a port");
    let proxy = site.address(31);
    let mut settings = format!(
        "director_mail_servers = \"{}\"\nmail_auth = \"http://{}/\"\nmail_backend_smtp_auth = false\n\
         haproxy_trusted_networks = \"127.0.0.1\"\nlogin_plain_networks = \"192.0.2.9\"\n",
        site.address(11),
        auth.local_addr().expect("its address")
    );
    for (port, server) in [(1587, postfix.trusting), (2587, postfix.other)] {
        settings += &format!(
            "[[listener]]\ntype = \"submission\"\naddress = \"{proxy}:{port}\"\nbackends = \"{server}\"\nhaproxy = true\n"
        );
    }
    let _homing = lone::start(&site, &settings);
    let log_in = |port| {
        let header = "PROXY TCP4 192.0.2.9 192.0.2.1 4711 587\r\n";
        let mut client = PlainClient::connect_with((proxy, port), header);
        client.ask("EHLO laptop.example.net\r\n", "250 ");
        let login = base64("\0ann\0known-to-the-auth-server-alone");
        client.ask(&format!("NOOP\r\nAUTH PLAIN {login}\r\n"), "250 ");
        let (mut stream, request) = next_request(&auth);
        let headers = "Proxy-Protocol-Addr: 192.0.2.9|Proxy-Protocol-Port: 4711|\
                       Proxy-Protocol-Server-Addr: 192.0.2.1|Proxy-Protocol-Server-Port: 587";
        assert!(request.join("|").contains(headers), "{request:?}");
        write!(stream, "HTTP/1.0 200 OK\r\nAuth-Status: OK\r\n\r\n").expect("Homing waits");
        (client.ask("", ""), client)
    };

    let (answer, mut client) = log_in(1587);
    assert!(answer.starts_with("235 "), "{answer}");
    let envelope = "MAIL FROM:<ann@example.org>\r\nRCPT TO:<ben@example.org>\r\nDATA\r\n";
    let said = client.ask(envelope, "354 ");
    assert!(said.contains("\n354 "), "{said}");
    client.ask("Subject: names\r\n\r\n.\r\nQUIT\r\n", "221 ");
    wait_until("the message and its sender", PATIENCE, || {
        relay.has_read("Received: from laptop.example.net (unknown [192.0.2.9])")
            && postfix.log().contains("sasl_username=ann")
    });

    // It would take the client for the proxy.
    let (answer, _) = log_in(2587);
    assert!(answer.starts_with("454 "), "{answer}");
}
