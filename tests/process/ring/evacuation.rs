//! A backend with many users is down, and another proxy flushes it.

use std::sync::{Arc, Barrier, mpsc};
use std::thread;

use crate::process::rig::lmtp_backend::{codes, connect, envelope, lmtp_ring, send};
use crate::process::rig::stage::begin_order;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::Tier;

/// The flush alone needs 20 s for its thousand users. The old backend works, and would take their mail until then.
#[test]
fn a_delivery_has_its_user_moved_ahead_of_the_flush() {
    let tier = lmtp_ring(2, 2)
        .set("director_user_kick_delay", "\"2 s\"")
        .start();
    let names = Vec::from_iter((0..2000).map(|number| format!("user{number}")));
    for recipients in names.chunks(100) {
        assert_eq!(envelope(&mut connect(&tier), recipients), ["250"; 100]);
    }
    let old = tier.backend(0);
    let users_left = || {
        tier.json(0, &["backend", "list"])[0]["users"]
            .as_u64()
            .unwrap()
    };
    let before = users_left();
    tier.answer(1, &["down", &old]);
    begin_order(&tier.proxies[1].site, &["flush", &old]);
    wait_until("the flush is at its limit", || users_left() <= before - 100);

    let was_there = |name: &&String| tier.backends[0].has_read(&format!("RCPT TO:<{name}>"));
    let recipients = Vec::from_iter(names.iter().filter(was_there).take(20));
    let mut clients = Vec::from_iter(recipients.iter().map(|_| connect(&tier)));
    for (client, name) in clients.iter_mut().zip(&recipients) {
        client.send_raw(format!("MAIL FROM:<>\r\nRCPT TO:<{name}>\r\n").as_bytes());
    }
    for (client, name) in clients.iter_mut().zip(recipients) {
        assert_eq!(codes(client, 2), ["250"; 2]);
        send(client, b"hello\r\n");
        assert_eq!(codes(client, 1), ["250"]);
        let copies = [0, 1].map(|backend| tier.backends[backend].saved(name).len());
        assert_eq!(copies, [0, 1], "{name}");
    }
}

/// The flush moves 100 users, and then no others for the length of this test.
#[test]
fn idle_clients_are_disconnected_before_the_flush_reaches_their_users() {
    let tier = Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .set("director_user_kick_delay", "\"5 min\"")
        .start();
    let names = Vec::from_iter((0..300).map(|number| format!("user{number}")));
    let is_hit = |name: &&String| tier.try_login(0, name).1.ends_with(" at 0");
    let (hit, others): (Vec<_>, Vec<_>) = names.iter().partition(is_hit);
    let mut others = Vec::from_iter(others.iter().map(|name| tier.log_in(0, name)));
    let (sender, disconnected) = mpsc::channel();
    // The clients' timeouts begin only after all logins, however long those take.
    let all_are_in = Arc::new(Barrier::new(hit.len() + 1));
    for name in hit {
        let (sender, address, name) = (sender.clone(), tier.imap(0), name.clone());
        let all_are_in = Arc::clone(&all_are_in);
        let (logged_in, login) = mpsc::channel();
        thread::spawn(move || {
            let mut client = Client::log_in(address, &name);
            logged_in.send(()).unwrap();
            all_are_in.wait();
            sender.send(client.is_cut_off())
        });
        login.recv().unwrap();
    }
    drop(sender);
    tier.answer(1, &["down", &tier.backend(0)]);
    all_are_in.wait();
    begin_order(&tier.proxies[1].site, &["flush", &tier.backend(0)]);
    assert_eq!(Vec::from_iter(disconnected.iter().take(105)), [true; 105]);
    assert!(
        others
            .iter_mut()
            .all(|client| client.ask("b NOOP").starts_with("b OK"))
    );
}
