//! The switch from rustls.

use std::sync::Arc;

use rustls::NoKeyLog;

use crate::library::tls_records::link::TlsPair;
use crate::library::tls_records::rig::{DATA, HANDSHAKE, all_setups, key_update, ticket};

#[test]
fn w1_no_byte_is_lost_wherever_the_bytes_around_the_switch_are_cut() {
    for setup in all_setups() {
        for before_end in 0..75 {
            let mut link = TlsPair::fresh(setup);
            let [one, two] = [b"one", b"two"].map(|it| link.sends.seal(DATA, it));
            let wire = [&setup.handshake[..], &one, &two].concat();
            let (first, second) = wire.split_at(wire.len() - before_end);
            let plain = [first, second].map(|it| link.open(it).unwrap()).concat();
            assert_eq!(plain, b"onetwo");
            assert!(link.ours.is_movable());
        }
    }
}

#[test]
fn w2_w3_a_client_switches_at_its_finished_and_a_backend_at_its_first_plain_text() {
    for setup in all_setups() {
        let mut link = TlsPair::shaken(setup);
        assert!(link.ours.is_ready());
        assert_eq!(link.ours.is_movable(), !setup.is_client);
        if setup.is_client && setup.is_tls13() {
            link.takes(HANDSHAKE, &ticket(100));
            assert!(!link.ours.is_movable());
        }
        link.seal(b"early");
        link.takes(DATA, b"* OK");
        assert!(link.ours.is_movable());
        link.seal(b"late");
        assert_eq!(
            link.heard(),
            [(DATA, b"early".into()), (DATA, b"late".into())]
        );
    }
}

#[test]
fn w4_a_greeting_that_has_waited_for_the_handshake_is_sent() {
    for setup in all_setups() {
        let mut link = TlsPair::fresh(setup);
        link.seal(b"* OK");
        let first = link.sends.seal(DATA, b"first");
        link.open(&[&setup.handshake[..], &first].concat()).unwrap();
        link.seal(b"next");
        let length = link.hears.clone().seal(DATA, b"four").len();
        link.out.drain(..link.out.len() - 2 * length);
        assert_eq!(
            link.heard(),
            [(DATA, b"* OK".into()), (DATA, b"next".into())]
        );
    }
}

#[test]
fn w4_w5_a_backend_may_update_keys_before_its_first_plain_text() {
    for setup in all_setups()
        .iter()
        .filter(|it| it.is_client && it.is_tls13())
    {
        let mut link = TlsPair::shaken(setup);
        (0..32).for_each(|_| link.takes_update(1));
        link.takes(DATA, b"* OK");
        link.seal(b"a");
        link.takes_update(1);
        link.takes(DATA, b"more");
        link.seal(b"b");
        let update = (HANDSHAKE, key_update(0));
        let expected = [
            update.clone(),
            (DATA, b"a".into()),
            update,
            (DATA, b"b".into()),
        ];
        assert_eq!(link.heard(), expected);
    }
}

#[test]
fn w5_a_session_without_its_secrets_fails() {
    for setup in all_setups().iter().filter(|it| it.is_tls13()) {
        let mut link = TlsPair::fresh(setup);
        link.ours = setup.session(Some(Arc::new(NoKeyLog)));
        link.ours.use_own_records();
        let first = link.sends.seal(DATA, b"first");
        let failure = link.open(&[&setup.handshake[..], &first].concat());
        assert!(format!("{failure:?}").contains("cannot be taken over"));
        link.out.clear();
        link.seal(b"text");
        assert!(link.out.is_empty() && !link.ours.is_movable() && !link.ours.is_ready());
    }
}

#[test]
fn s5_a_session_that_is_closed_before_the_switch_stays_in_rustls() {
    for setup in all_setups().iter().filter(|it| it.is_client) {
        let mut link = TlsPair::shaken(setup);
        link.ours.close(&mut link.out);
        link.takes(DATA, b"* OK");
        assert!(!link.ours.is_movable());
    }
}
