//! A listed proxy of a release that is refused. The test plays it: it greets, and reads until the connection ends.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use homing_kit::http_client::{At, Request};
use homing_kit::standalone::{SOON, clock, wait_until};
use homing_kit::tier::{HEALTH_PORT, RING_PORT, Tier};

/// Runs `test` while the second proxy's `port` sends this `greeting` on each connection.
fn while_greeting(tier: &Tier, port: u16, greeting: &str, test: impl FnOnce()) {
    let listener = TcpListener::bind((tier.proxy_ip(1), port)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let greet = |mut stream: TcpStream| {
        stream.set_read_timeout(Some(SOON)).unwrap();
        // The connection may be reset.
        let _ = stream.write_all(greeting.as_bytes());
        let _ = stream.read_to_end(&mut Vec::new());
    };
    let is_over = AtomicBool::new(false);
    let end = clock::now() + 3 * SOON;
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) && clock::now() < end {
                match listener.accept() {
                    Ok((stream, _)) => greet(stream),
                    Err(_) => thread::sleep(SOON / 1000),
                }
            }
        });
        test();
        is_over.store(true, Ordering::Relaxed);
    });
}

/// What `homing status` prints at the first proxy, whatever its exit status.
fn status(tier: &Tier) -> String {
    let (_, out, err) = tier.run(0, &["status"]);
    out + &err
}

fn is_ready(tier: &Tier) -> bool {
    let socket = At::Unix(tier.proxies[0].site.path("http"));
    Request::new("GET", "/readyz").send(&socket).status == 200
}

#[test]
fn a_start_beside_an_old_ring_level_waits_and_says_why_until_that_proxy_is_upgraded() {
    let mut tier = Tier::builder()
        .proxies(2)
        .imap_backends(1)
        .without_proxies();
    tier.proxies.push(tier.settings(0).start());
    let old = tier.proxy_ip(1);
    let greeting = format!("VERSION\tdirector\t1\t9\thoming=16\nME\t{old}\t{RING_PORT}\n");
    let sentence = format!(
        "{old}:{RING_PORT} cannot join this ring with Homing 1.2 or earlier: upgrade to 1.4.0 first"
    );
    while_greeting(&tier, RING_PORT, &greeting, || {
        wait_until(&sentence, || status(&tier).contains(&sentence));
        assert!(!is_ready(&tier));
    });
    tier.proxies.push(tier.settings(1).start());
    tier.wait_for_ring();
    tier.log_in(0, "ann");
    wait_until("it is ready, and the warning ends", || {
        is_ready(&tier) && !status(&tier).contains(&sentence)
    });
}

#[test]
fn a_voter_of_an_old_minor_version_is_named_while_logins_go_on() {
    let tier = Tier::builder()
        .proxies(2)
        .imap_backends(1)
        .configure(|settings, proxy| {
            // The test has the second proxy's health port.
            if proxy.number == 0 {
                settings.listen("health", proxy.at(HEALTH_PORT), "")
            } else {
                settings
            }
        })
        .start();
    let old = tier.proxy_ip(1);
    let greeting = format!("HOMING-HEALTH\t1\t6\t{old}\t{RING_PORT}\n");
    let sentence = format!(
        "{old}:{RING_PORT} cannot vote on backends with Homing 1.3 or earlier: upgrade to 1.4.0 first"
    );
    while_greeting(&tier, HEALTH_PORT, &greeting, || {
        wait_until(&sentence, || status(&tier).contains(&sentence));
        assert!(is_ready(&tier));
        tier.log_in(0, "ann");
    });
}
