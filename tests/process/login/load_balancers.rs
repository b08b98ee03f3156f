//! Load balancers in front, which name their clients: by hand, and Debian's HAProxy.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::stage::{Stage, lone, order};
use homing_kit::imap_backend::OFFER;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{SOON, Site, wait_until};

/// The address of the load balancer in the stage's network.
const BALANCER: u8 = 200;
const CLIENT: &str = "192.0.2.9";
/// A header of version 2 for a connection from 192.0.2.9 to 192.0.2.1, without what it says of TLS.
const VERSION_2: &[u8] =
    b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x09\xc0\0\x02\x01\x12\x67\0\x8f";
/// A header of version 2 for a connection with TLS at the load balancer.
const WITH_TLS: &[u8] =
    b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x14\xc0\0\x02\x09\xc0\0\x02\x01\x12\x67\0\x8f\x20\0\x05\x01\0\0\0\0";

/// A stage whose load balancers are in this network. They may be as slow as the machine is.
fn stage(networks: &str, more: &str) -> Stage {
    stage_with_timeout(networks, more, "1 min")
}

fn stage_with_timeout(networks: &str, more: &str, timeout: &str) -> Stage {
    let more = format!("haproxy = true\n{more}");
    let networks = format!("{networks:?}");
    Stage::start(|site: Site| {
        site.set("haproxy_trusted_networks", &networks)
            .set("haproxy_timeout", &format!("{timeout:?}"))
            .append(&more)
    })
}

/// An address of 127.0.0.0/8 that no client of these tests has, and its network.
fn balancer() -> (Ipv4Addr, String) {
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let address = Ipv4Addr::new(127, high | 0x80, low, BALANCER);
    (address, format!("{address}/32"))
}

fn connect(from: Ipv4Addr, to: SocketAddr, pieces: &[&[u8]]) -> Client {
    let mut socket = connect_from(from, to);
    socket.set_nodelay(true).unwrap();
    for piece in pieces {
        socket.write_all(piece).unwrap();
        std::thread::sleep(Duration::from_millis(20));
    }
    let (reader, greeting) = Client::over(socket);
    assert!(greeting.starts_with("* OK "), "{greeting}");
    reader
}

#[test]
fn one_that_hides_its_clients_is_named() {
    let stage = Stage::start(|site| site);
    // Each of the two cores counts its own thousand.
    for number in 0..2000 {
        let (mut reader, _) = Client::connect(stage.imap);
        let answer = reader.ask(&format!("a LOGIN user{} secret", number % 150));
        assert!(answer.starts_with("a OK"), "{answer}");
    }
    stage
        .homing
        .wait_said("practically all logins come from 127.0.0.1");
}

#[test]
fn a_header_names_the_client_and_says_whether_it_has_tls() {
    let (from, network) = balancer();
    let stage = stage(&network, "");
    let version_1 = format!("PROXY TCP4 {CLIENT} 192.0.2.1 4711 143\r\n").into_bytes();
    let (start, rest) = VERSION_2.split_at(7);
    for pieces in [&[&version_1[..]][..], &[VERSION_2], &[start, rest]] {
        let mut reader = connect(from, stage.imap, pieces);
        let answer = reader.ask("a LOGIN ann secret");
        assert!(answer.starts_with("a NO [PRIVACYREQUIRED]"), "{answer}");
        let (mut reader, _) = reader.start_tls("mail.example");
        assert!(reader.ask("b LOGIN ann secret").starts_with("b OK"));
    }
    let mut reader = connect(from, stage.imap, &[WITH_TLS]);
    assert!(reader.ask("a LOGIN bob secret").starts_with("a OK"));
    stage.homing.wait_said(&format!(
        "user=<bob>, method=PLAIN, rip={CLIENT}, lip=192.0.2.1, TLS"
    ));
    let ann = format!("secs): user=<ann>, method=PLAIN, rip={CLIENT}, lip=192.0.2.1, TLS");
    wait_until("three logins of ann", || {
        stage.homing.log().matches(&ann).count() == 3
    });

    // One port serves those who come by themselves too; for them a header is no command.
    let (mut direct, greeting) = Client::connect(stage.imap);
    assert!(greeting.starts_with("* OK "));
    let answer = direct.say(&format!("PROXY TCP4 {CLIENT} 192.0.2.1 4711 143"));
    assert!(answer.starts_with("PROXY BAD "), "{answer}");
    assert!(direct.ask("a LOGIN carl secret").starts_with("a OK"));
    stage
        .homing
        .wait_said("user=<carl>, method=PLAIN, rip=127.0.0.1");
}

#[test]
fn a_listener_without_haproxy_takes_a_header_for_a_bad_command() {
    let (from, network) = balancer();
    let stage = Stage::start(|site| site.set("haproxy_trusted_networks", &format!("{network:?}")));
    let header = format!("PROXY TCP4 {CLIENT} 192.0.2.1 4711 143\r\n");
    let mut reader = connect(from, stage.imap, &[header.as_bytes()]);
    let answer = reader.line();
    assert!(answer.starts_with("PROXY BAD "), "{answer}");
    assert!(reader.ask("a LOGIN ann secret").starts_with("a OK"));
    let line = format!("user=<ann>, method=PLAIN, rip={from}");
    stage.homing.wait_said(&line);
}

#[test]
fn a_load_balancer_without_headers_is_closed_and_named_once() {
    let (from, network) = balancer();
    let stage = stage_with_timeout(&network, "", "1 s");
    for bytes in [&b""[..], b"", b"a LOGIN ann secret\r\n"] {
        let mut socket = connect_from(from, stage.imap);
        socket.write_all(bytes).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        let mut nothing = [0; 64];
        let read = std::io::Read::read(&mut socket, &mut nothing);
        assert!(!matches!(read, Ok(1..)), "it was greeted");
    }
    let named = format!("a connection from {from} was closed: no PROXY header came");
    stage.homing.wait_said(&named);
    assert_eq!(stage.homing.log().matches(&named).count(), 1);
    assert_eq!(stage.homing.log().matches("was closed").count(), 1);
}

#[test]
fn lost_users_and_lost_headers_page_until_somebody_logs_in() {
    let (from, network) = balancer();
    let stage = Stage::with_offers(&[OFFER], |site| {
        let site = site.append("haproxy = true\n");
        lone(site)
            .set("haproxy_trusted_networks", &format!("{network:?}"))
            .set("login_plain_networks", "\"192.0.2.0/24\"")
    });
    let log_in = |user: u8, password: &str| {
        let header = format!("PROXY TCP4 192.0.2.{user} 192.0.2.1 4711 143\r\n");
        connect(from, stage.imap, &[header.as_bytes()])
            .ask(&format!("a LOGIN user{user} {password}"))
    };
    let check = || order(&stage.homing.site, &["status", "--check", "--json"]);
    for (password, response) in [("secret", "a OK"), ("lost", "a NO")] {
        for user in 11..=15 {
            assert!(log_in(user, password).starts_with(response));
        }
    }
    wait_until("both faults page", || {
        connect_from(from, stage.imap)
            .write_all(b"a NOOP\r\n")
            .unwrap();
        std::thread::sleep(Duration::from_secs(1));
        let (status, verdict) = check();
        status == 2
            && verdict.contains("logins_rejected")
            && verdict.contains("proxy_headers_stopped")
    });
    assert!(log_in(16, "secret").starts_with("a OK"));
    wait_until("the page ends", || check().0 == 0);
}

#[test]
fn a_listener_may_count_its_load_balancer_as_secured() {
    let (from, network) = balancer();
    let stage = stage(&network, "haproxy_secured = true\n");
    let mut reader = connect(from, stage.imap, &[VERSION_2]);
    assert!(reader.ask("a LOGIN ann secret").starts_with("a OK"));
}

#[test]
fn passwords_without_tls_are_a_right_of_its_own() {
    let (from, network) = balancer();
    let stage = Stage::start(|site: Site| {
        site.set("haproxy_trusted_networks", &format!("{network:?}"))
            .set("login_plain_networks", "\"198.51.100.0/24\"")
            .set("login_trusted_networks", "\"192.0.2.0/24\"")
            .append("haproxy = true\n")
    });
    for (client, expected) in [
        ("198.51.100.9", "a OK"),
        ("192.0.2.9", "a NO [PRIVACYREQUIRED]"),
        ("203.0.113.9", "a NO [PRIVACYREQUIRED]"),
    ] {
        let header = format!("PROXY TCP4 {client} 192.0.2.1 4711 143\r\n");
        let mut reader = connect(from, stage.imap, &[header.as_bytes()]);
        let answer = reader.ask("a LOGIN ann secret");
        assert!(answer.starts_with(expected), "{client}: {answer}");
    }
}

/// HAProxy passes on the server name that the client has chosen, whatever it is.
#[test]
fn a_server_name_in_a_header_starts_no_command() {
    let (from, network) = balancer();
    let stage = stage(&network, "");
    for name in ["mail.example", "evil.example\r\nx DELETE INBOX\r\n"] {
        let mut header = [WITH_TLS, &[2, 0, name.len() as u8], name.as_bytes()].concat();
        header[15] += 3 + name.len() as u8;
        let mut client = connect(from, stage.imap, &[&header]);
        assert!(client.ask("a LOGIN ann secret").starts_with("a OK"));
    }
    let has_read = |text| stage.backends.iter().any(|it| it.has_read(text));
    assert!(has_read("\"x-connected-name\" \"mail.example\""));
    assert!(!has_read("evil") && !has_read("DELETE"));
}

#[cfg(feature = "interop")]
mod interop {
    use std::fs;
    use std::net::TcpStream;
    use std::process::{Command, Stdio};

    use std::process::Child;

    use super::*;
    use crate::process::rig::stage::Ground;
    use homing_kit::authority::Pem;
    use homing_kit::imap_backend::{Backend, OFFER};
    use homing_kit::standalone::clock::now;

    /// The port where TLS begins with the first byte.
    const TLS_PORT: u16 = 1993;

    /// A stage for any load balancer of this machine, with a second listener where TLS begins behind the header.
    fn stage_with_tls() -> Stage {
        let ground = Ground::new(2, |at, address| Backend::start(address, OFFER, at));
        let own = ground.network.address(1);
        let site = ground
        .site
        .set("haproxy_trusted_networks", "\"127.0.0.0/8\"")
        .append(&format!(
            "haproxy = true\n\
             [[listener]]\ntype = \"imap\"\naddress = \"{own}:{TLS_PORT}\"\nssl = true\nhaproxy = true\n"
        ));
        Stage {
            homing: site.start(),
            backends: ground.backends,
            imap: ground.imap,
            network: ground.network,
        }
    }

    /// HAProxy, which ends with this.
    struct Haproxy(Child);

    impl Drop for Haproxy {
        fn drop(&mut self) {
            self.0.kill().expect("it runs");
            self.0.wait().expect("a status");
        }
    }

    /// Four ways through one HAProxy: both versions of the header before STARTTLS, and TLS from the first byte on, which ends
    /// at HAProxy or behind it.
    fn haproxy(stage: &Stage) -> (Haproxy, [SocketAddr; 4]) {
        let site = &stage.homing.site;
        let pem = site.path("haproxy.pem");
        let made = rcgen::generate_simple_self_signed(vec!["mail.example".to_owned()]).unwrap();
        fs::write(&pem, made.cert.pem() + &made.signing_key.pem()).unwrap();
        let ways = [1, 2, 3, 4].map(|at| SocketAddr::from((stage.network.address(100 + at), 1143)));
        let ssl = format!(" ssl crt {}", pem.display());
        let sends = [
            "send-proxy",
            "send-proxy-v2",
            "send-proxy-v2-ssl",
            "send-proxy-v2",
        ];
        let mut text =
            "defaults\n mode tcp\n timeout connect 5s\n timeout client 60s\n timeout server 60s\n"
                .to_owned();
        for (at, way) in ways.iter().enumerate() {
            let ssl = if at == 2 { ssl.as_str() } else { "" };
            let port = if at == 3 { TLS_PORT } else { stage.imap.port() };
            let (send, to) = (sends[at], SocketAddr::from((stage.imap.ip(), port)));
            // The interval is also the timeout of a check. A busy machine must not take the server down.
            text += &format!(
                "listen way{at}\n bind {way}{ssl}\n server homing {to} {send} check inter 100ms fall 1000 check-send-proxy\n"
            );
        }
        let file = site.path("haproxy.cfg");
        fs::write(&file, text).unwrap();
        let child = Command::new("/usr/sbin/haproxy")
            .arg("-db")
            .arg("-f")
            .arg(&file)
            .stdout(Stdio::null())
            .stderr(fs::File::create(site.path("haproxy.log")).unwrap())
            .spawn()
            .expect("Debian's haproxy: tests/setup.sh installs it");
        let haproxy = Haproxy(child);
        let end = now() + SOON;
        while TcpStream::connect(ways[3]).is_err() {
            assert!(now() < end, "HAProxy does not listen");
            std::thread::sleep(Duration::from_millis(20));
        }
        (haproxy, ways)
    }

    #[test]
    fn debians_haproxy_stands_in_front() {
        let stage = stage_with_tls();
        let (_haproxy, ways) = haproxy(&stage);
        let client = stage.network.address(77);
        let come = |at: usize| connect_from(client, ways[at]);
        for at in [0, 1] {
            let (reader, _) = Client::over(come(at));
            let (mut reader, _) = reader.start_tls("mail.example");
            let answer = reader.ask(&format!("a LOGIN way{at} secret"));
            assert!(answer.starts_with("a OK"), "{answer}");
        }
        for at in [2, 3] {
            let (mut reader, _) = Client::over_tls(come(at), "mail.example");
            let answer = reader.ask(&format!("a LOGIN way{at} secret"));
            assert!(answer.starts_with("a OK"), "{answer}");
        }
        for (at, way) in ways.iter().enumerate() {
            let line = format!(
                "user=<way{at}>, method=PLAIN, rip={client}, lip={}, TLS",
                way.ip()
            );
            stage.homing.wait_said(&line);
        }
        // Its checks come ten times a second, and are worth no line.
        std::thread::sleep(Duration::from_millis(500));
        let log = stage.homing.log();
        let odd = log
            .lines()
            .filter(|line| line.contains("imap-login") || line.contains("was closed"));
        let odd: Vec<_> = odd.filter(|line| !line.contains("user=<way")).collect();
        assert!(odd.is_empty(), "{odd:?}");
    }
}
