//! Real Dovecots that greet and then say nothing more: their checks go through a relay that passes on no more than
//! the greeting.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::interop::health::backends::PORTS;
use crate::interop::health::checks::{CHECKS, fully_checked};
use crate::interop::health::rig::Checker;
use crate::interop::health::tls::IMAPS;
use homing_kit::e2e::Version;

/// What stands between a Dovecot and anyone who connects to another address. Its threads end with the test program.
struct Between(Arc<AtomicBool>);

impl Between {
    fn start(from: Ipv4Addr, to: Ipv4Addr) -> Between {
        let wedged = Arc::new(AtomicBool::new(false));
        for port in [PORTS.imap, PORTS.pop3, PORTS.lmtp, IMAPS] {
            let listener = TcpListener::bind((from, port)).unwrap();
            let wedged = Arc::clone(&wedged);
            thread::spawn(move || {
                for client in listener.incoming().flatten() {
                    let wedged = wedged.load(Ordering::SeqCst);
                    thread::spawn(move || {
                        // An error means that one side has gone, and the other one is to see it.
                        let _ = pass(&client, (to, port), wedged);
                        let _ = client.shutdown(Shutdown::Both);
                    });
                }
            });
        }
        Between(wedged)
    }

    /// Sets whether new connections hang.
    fn wedge(&self, wedged: bool) {
        self.0.store(wedged, Ordering::SeqCst);
    }
}

fn pass(mut client: &TcpStream, to: (Ipv4Addr, u16), wedged: bool) -> io::Result<()> {
    let server = TcpStream::connect(to)?;
    let (mut from, mut into) = (client.try_clone()?, server.try_clone()?);
    let asks = thread::spawn(move || {
        let _ = io::copy(&mut from, &mut into);
        let _ = into.shutdown(Shutdown::Both);
    });
    if !wedged {
        io::copy(&mut &server, &mut client)?;
        return Ok(());
    }
    // Inside TLS the greeting cannot be told from the rest.
    if to.1 != IMAPS {
        let mut greeting = Vec::new();
        BufReader::new(&server).read_until(b'\n', &mut greeting)?;
        client.write_all(&greeting)?;
    }
    // Until the client hangs up.
    let _ = asks.join();
    Ok(())
}

#[test]
fn a_2_3_that_is_wedged_after_its_greeting_is_found_out() {
    wedged(Version::V23);
}

#[test]
fn a_2_4_that_is_wedged_after_its_greeting_is_found_out() {
    wedged(Version::V24);
}

fn wedged(version: Version) {
    // The second Dovecot listens at the address of a third backend, and the relay has its place.
    let tier = fully_checked(|site, number, certified| {
        certified.dovecot_known_as(site, [0, 2][number], number, version)
    });
    let (homing, second) = (&tier.proxies[0], tier.backend_ip(1));
    let between = Between::start(second, tier.backend_ip(2));
    for check in CHECKS {
        homing.wait_state(second, check, "up");
    }
    between.wedge(true);
    for check in CHECKS.into_iter().filter(|check| *check != "tcp") {
        homing.wait_state(second, check, "down");
        let what = match check {
            "imap" | "pop3" => "a greeting, and no response to NOOP",
            "lmtp" | "lmtp_tls" => "no response to LHLO",
            "imaps" => "TLS does not begin",
            "imap_tls" | "pop3_tls" => "no response to STARTTLS",
            _ => "no response to the login",
        };
        let error = homing.health(second, check).error;
        assert_eq!(error, format!("{what} within 4 s"), "{check}");
    }
    homing.wait_down(second, true);
    assert_eq!(homing.health(second, "tcp").state, "up");
    between.wedge(false);
    homing.wait_down(second, false);
}
