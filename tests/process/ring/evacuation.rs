//! A backend with many users is down, and another proxy flushes it.

use crate::process::rig::lmtp_backend::{codes, connect, envelope, lmtp_ring, send};
use crate::process::rig::stage::begin_order;
use homing_kit::standalone::wait_until;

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
