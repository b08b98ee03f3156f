//! A real backend restarts under logins, and none of them fails (`mail_backend_wait`).

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use homing_kit::standalone;

use crate::interop::rig::cases::{ALL_23, ALL_24};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{
    Case, DirectorTierSpec, PATIENCE, Site, User, backend_address, backend_ports, start_backend,
    wait_until,
};

const USERS: usize = 6;
/// Longer than the three more tries that a login gets without the wait.
const DOWNTIME: Duration = Duration::from_secs(5);

#[test]
fn no_login_fails_while_dovecot_23_restarts() {
    restart(ALL_23);
}

#[test]
fn no_login_fails_while_dovecot_24_restarts() {
    restart(ALL_24);
}

fn restart(case: Case) {
    let site = Site::new();
    let user = |number| User::proxied(format!("user{number}"));
    let spec = DirectorTierSpec::new(case, (0..USERS).map(user).collect());
    let no_relay = SocketAddr::from((site.address(9), 1));
    let mut backend = start_backend(&site, &spec, 0, backend_ports(&spec), no_relay);
    let listener = |kind: &str, port: u16| {
        let address = site.address(31);
        format!("[[listener]]\ntype = \"{kind}\"\naddress = \"{address}:{port}\"\n")
    };
    let backends = format!("\"{}\"", backend_address(&site, 0));
    let proxy = standalone::Site::new()
        .alone()
        .set("log_level", "\"info\"")
        .set("director_mail_servers", &backends)
        .set("imap_backend_port", "10143")
        .set("pop3_backend_port", "10110")
        .append(&(listener("imap", 1143) + &listener("pop3", 1110)))
        .start();

    let is_back = AtomicBool::new(false);
    let logins = AtomicUsize::new(0);
    let address = site.address(31);
    let password = site.password.as_str();
    let visit = |number: usize| {
        let is_imap = number.is_multiple_of(2);
        let mut client = PlainClient::connect((address, if is_imap { 1143 } else { 1110 }));
        if is_imap {
            let answer = client.ask(&format!("a LOGIN user{number} {password}\r\n"), "a ");
            assert!(answer.contains("a OK"), "{answer}");
        } else {
            client.ask(&format!("USER user{number}\r\n"), "");
            let answer = client.ask(&format!("PASS {password}\r\n"), "");
            assert!(answer.starts_with("+OK"), "{answer}");
        }
        logins.fetch_add(1, Ordering::SeqCst);
    };
    let keep_visiting = |number: usize| {
        for _ in 0..200 {
            let is_last = is_back.load(Ordering::SeqCst);
            visit(number);
            if is_last {
                break;
            }
            thread::sleep(Duration::from_millis(300));
        }
    };
    thread::scope(|scope| {
        for number in 0..USERS {
            scope.spawn(move || keep_visiting(number));
        }
        wait_until("logins work", PATIENCE, || {
            logins.load(Ordering::SeqCst) >= USERS
        });
        backend.stop();
        proxy.wait_said("Connection refused");
        thread::sleep(DOWNTIME);
        backend.run();
        is_back.store(true, Ordering::SeqCst);
    });
    let log = proxy.log();
    assert!(log.contains("reconnecting (attempt #4)"), "{log}");
}
