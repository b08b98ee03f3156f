//! What proxies tell each other: over TLS, and to nobody else.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::interop::health::backends::Mood;
use crate::interop::health::rig::{Checker, checked_mocks, wait_votes};
use homing_kit::authority::{Authority, write};
use homing_kit::e2e::{PATIENCE, wait_until};
use homing_kit::tier::{HEALTH_PORT, RING_PORT};

#[test]
fn votes_are_told_over_tls() {
    let authority = Authority::new();
    let tier = checked_mocks(2)
        .proxies(2)
        .configure(move |settings, proxy| {
            let pair = authority.give(proxy.ip.into());
            let [cert, key, ca] = write(&settings.path(""), &pair, &authority.pem());
            settings
                .set("director_ring_tls_cert", &format!("{cert:?}"))
                .set("director_ring_tls_key", &format!("{key:?}"))
                .set("director_ring_tls_ca", &format!("{ca:?}"))
        })
        .start();
    wait_votes(&tier, 0);
    tier.backends[0].be(Mood::Busy);
    for homing in &tier.proxies {
        homing.wait_down(tier.backend_ip(0), true);
    }
    // Anyone who speaks plain is not understood, and hears nothing.
    let mut plain = dial(tier.proxy_ip(1), tier.proxy_ip(0));
    let _ = plain.write_all(b"HOMING-HEALTH\t1\t0\t127.0.0.1\t9090\n");
    let mut said = Vec::new();
    let _ = plain.read_to_end(&mut said);
    assert!(!String::from_utf8_lossy(&said).contains("HOMING-HEALTH"));
}

/// From one address to the health port of another.
fn dial(from: Ipv4Addr, to: Ipv4Addr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from((from, 0)).into()).unwrap();
    socket
        .connect(&SocketAddr::from((to, HEALTH_PORT)).into())
        .unwrap();
    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

#[test]
fn only_proxies_are_listened_to_and_only_in_their_own_name() {
    let mut tier = checked_mocks(2).proxies(2).without_proxies();
    tier.proxies.push(tier.settings(0).start());
    let (homing, first) = (&tier.proxies[0], tier.backend_ip(0));
    let (own, other, stranger) = (tier.proxy_ip(0), tier.proxy_ip(1), tier.site.address(77));
    homing.wait_state(first, "imap", "up");
    let rest = |mut stream: TcpStream| {
        let mut said = String::new();
        // It may be reset.
        let _ = stream.read_to_string(&mut said);
        said
    };
    assert_eq!(rest(dial(stranger, own)), "", "hung up on without a word");
    let greeting = format!("HOMING-HEALTH\t1\t7\t{own}\t{RING_PORT}\n");
    for wrong in [
        "VERSION\tdirector\t1\t9\n".to_owned(),
        // In the name of whom it speaks to, or of somebody else.
        greeting.clone(),
        format!("HOMING-HEALTH\t1\t7\t{stranger}\t{RING_PORT}\n"),
        format!("HOMING-HEALTH\t2\t0\t{other}\t{RING_PORT}\n"),
        "x".repeat(5000),
    ] {
        let mut stream = dial(other, own);
        let _ = stream.write_all(wrong.as_bytes());
        assert!(greeting.starts_with(&rest(stream)), "after {wrong}");
    }
    // One that is right has a vote as long as it is there.
    let mut stream = dial(other, own);
    // It may be of a later version.
    let hello = format!("HOMING-HEALTH\t1\t8\t{other}\t{RING_PORT}\n");
    let vote = format!("VOTE\t{first}\tfailed\t0\tby hand\nBEAT\t7\n");
    stream
        .write_all((hello.clone() + &vote).as_bytes())
        .unwrap();
    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap() + "\n", greeting);
    assert_eq!(lines.next().unwrap().unwrap(), "HEARD\t7");
    wait_until("its vote counts", PATIENCE, || {
        homing.health(first, "imap").failed == 1
    });
    // Silent, it counts no more.
    std::thread::sleep(Duration::from_secs(5));
    wait_until("it does not count", PATIENCE, || {
        homing.health(first, "imap").failed == 0
    });
    drop(stream);
    // One that reads no answers is not heard for ever, or they would take all memory.
    let mut stream = dial(other, own);
    stream
        .set_write_timeout(Some(Duration::from_secs(2)))
        .unwrap();
    stream.write_all(hello.as_bytes()).unwrap();
    let beats = format!("BEAT\t{}\n", u64::MAX).repeat(1000);
    let heard = (0..3000).take_while(|_| stream.write_all(beats.as_bytes()).is_ok());
    assert!(heard.count() < 3000);
    assert!(homing.down().is_empty());
}
