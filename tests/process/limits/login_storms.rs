//! Many clients at once: logins take longer, and nothing else happens.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};

use nix::sys::signal::Signal;

use crate::process::limits::silent_clients::{connect_from, is_open, start_small};
use crate::process::rig::stage::{Ground, Stage, lone};
use crate::process::tls::key_exchange::client_hello;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Homing, SOON, Site, many_descriptors, wait_until};

/// An address for each client.
pub fn address(number: usize) -> Ipv4Addr {
    Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + u32::try_from(number).unwrap())
}

fn one_core() -> Stage {
    Stage::with_offers(&[OFFER], |site| {
        let site = lone(site).set("mail_backend_max_logins", "0");
        site.set("cores", "1").set("log_level", "\"info\"")
    })
}

/// Stops the process, and waits until all its threads stand.
fn stop(homing: &Homing) {
    homing.signal(Signal::SIGSTOP);
    wait_until("it stands", || {
        let mut tasks = std::fs::read_dir(format!("/proc/{}/task", homing.pid()))
            .unwrap()
            .flatten();
        tasks.all(|it| {
            std::fs::read_to_string(it.path().join("stat")).is_ok_and(|it| it.contains(") T "))
        })
    });
}

/// Clients that are about to send their ClientHello.
fn after_starttls(imap: SocketAddr, count: usize) -> Vec<TcpStream> {
    let begin = |number| {
        let socket = connect_from(address(number), imap);
        let (mut client, _) = Client::over(socket.try_clone().unwrap());
        assert!(client.ask("a STARTTLS").starts_with("a OK"));
        socket
    };
    (0..count).map(begin).collect()
}

#[test]
fn logins_that_a_penalty_holds_make_room_before_silent_connections() {
    let mut ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let homing = start_small(std::mem::replace(&mut ground.site, Site::new()), 1);
    let greeted = |from| {
        let socket = connect_from(address(from), ground.imap);
        Client::over(socket.try_clone().unwrap());
        socket
    };
    let silent: Vec<TcpStream> = (1..=12).map(greeted).collect();
    // With the NOOP answered, the proxy has read the guess behind it.
    let guess = |number: usize| {
        let (mut client, _) = Client::over(connect_from(address(0), ground.imap));
        client.send_raw(format!("n NOOP\r\na LOGIN ann guess{number}\r\n").as_bytes());
        assert!(client.line().starts_with("n OK"));
        homing.wait_said("Login failed");
        client
    };
    let _held: Vec<Client> = (0..12).map(guess).collect();
    let _new: Vec<Client> = (0..4).map(|_| Client::log_in(ground.imap, "ben")).collect();
    wait_until("four have made room", || {
        homing.log().matches("(no_room): user=<ann>").count() == 4
    });
    assert!(silent.iter().all(is_open));
}

#[test]
fn a_client_that_has_hung_up_gets_no_handshake() {
    let stage = one_core();
    let mut sockets = after_starttls(stage.imap, 2);
    stop(&stage.homing);
    for socket in &mut sockets {
        socket.write_all(&client_hello()).unwrap();
    }
    sockets[0].shutdown(Shutdown::Write).unwrap();
    stage.homing.signal(Signal::SIGCONT);
    let answered = sockets.iter().map(|mut it| it.read(&mut [0]).unwrap());
    assert_eq!(answered.collect::<Vec<_>>(), [0, 1]);
}

/// The log has the order of the work: each of these handshakes fails there, and the session ends there.
#[test]
fn a_session_does_not_wait_for_the_handshakes_that_came_before_its_bytes() {
    many_descriptors();
    let stage = one_core();
    let session = Client::log_in(stage.imap, "ann");
    let mut sockets = after_starttls(stage.imap, 2000);
    stop(&stage.homing);
    for socket in &mut sockets {
        socket.set_read_timeout(Some(SOON)).unwrap();
        socket
            .write_all(&[22, 3, 1, 0, 6, 1, 0, 0, 2, 3, 3])
            .unwrap();
    }
    drop(session);
    stage.homing.signal(Signal::SIGCONT);
    let failed = "(tls_handshake_not_finished)";
    wait_until("all have failed", || {
        stage.homing.log().matches(failed).count() == sockets.len()
    });
    let log = stage.homing.log();
    let (before, _) = log.split_once("Disconnected by client").unwrap();
    assert!(before.matches(failed).count() < sockets.len() * 3 / 4);
}

#[cfg(feature = "interop")]
mod long {
    use super::*;

    /// Connections before their login that one core serves at a time.
    const SLOTS: usize = 4096;

    #[test]
    fn new_clients_wait_in_their_order_and_no_login_at_a_backend_is_evicted() {
        many_descriptors();
        let stage = one_core();
        let backend = &stage.backends[0];
        let held = backend.hold_logins();
        let send = |number| {
            let mut socket = connect_from(address(number), stage.imap);
            let login = format!("a LOGIN user{number} secret\r\n");
            socket.write_all(login.as_bytes()).unwrap();
            socket
        };
        let mut sockets = Vec::new();
        // In steps, so that no listen queue overflows.
        for count in (1..=SLOTS / 128).map(|step| step * 128 - 1) {
            sockets.extend((sockets.len()..count).map(send));
            wait_until("the passwords are at the backend", || {
                backend.count_read(" LOGIN ") == count
            });
        }
        let silent = Client::over(connect_from(address(2 * SLOTS), stage.imap));
        let first = sockets.len();
        sockets.extend((first..first + 100).map(send));
        let waiting = "homing_mail_clients_waiting";
        // The silent client is evicted if this takes long.
        wait_until("the others wait", || {
            let found = stage.metrics(waiting);
            found == [format!("{waiting} 100.0")] || found == [format!("{waiting} 99.0")]
        });
        drop(silent);
        wait_until("the last slot is taken", || {
            backend.count_read(" LOGIN ") == SLOTS
        });
        assert!(backend.has_read(&format!("user{first}")));
        drop(held);
        for (number, socket) in sockets.into_iter().enumerate() {
            let answer = Client::over(socket).0.line();
            assert!(answer.starts_with("a OK"), "{number}: {answer}");
        }
    }
}
