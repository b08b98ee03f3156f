//! What the record layer sends.

use crate::library::tls_records::link::{TlsPair, any, links, tls12, tls13};
use crate::library::tls_records::rig::{ALERT, DATA, HANDSHAKE, all_setups, key_update};

#[test]
fn s1_s2_all_nine_suites_send_the_bytes_of_rustls_in_both_roles() {
    assert_eq!(all_setups().len(), 2 * 9);
    for setup in all_setups() {
        let [ours, rustls] = [true, false].map(|is_ours| {
            let mut link = TlsPair::fresh(setup);
            if !is_ours {
                link.ours = setup.session(None);
            }
            link.open(&setup.handshake).unwrap();
            link.takes(DATA, b"first");
            assert_eq!(link.ours.is_movable(), is_ours);
            for length in [0, 1, 100, 16_383, 16_384, 16_385, 70_000] {
                link.seal(&vec![b'x'; length]);
                // More than one byte of the sequence number.
                (0..50).for_each(|_| link.seal(b"y"));
                if setup.is_tls13() && length == 16_385 {
                    link.takes_update(1);
                }
            }
            link.ours.close(&mut link.out);
            link.out
        });
        assert!(ours.len() > 120_000 && ours == rustls, "{:?}", setup.suite);
    }
}

#[test]
fn s3_a_gcm_key_seals_a_limited_number_of_records() {
    for link in links(any) {
        let (is_gcm, is_tls13) = (link.hears.is_gcm(), link.setup.is_tls13());
        let mut link = link.at_sequence((1 << 24) - 2);
        link.seal(&[b'x'; 16_385]);
        link.seal(b"y");
        let mut expected = vec![(DATA, vec![b'x'; 16_384])];
        expected.extend(match (is_gcm, is_tls13) {
            (true, true) => Some((HANDSHAKE, key_update(1))),
            (true, false) => Some((ALERT, vec![1, 0])),
            (false, _) => None,
        });
        let is_closed = is_gcm && !is_tls13;
        if !is_closed {
            expected.extend([(DATA, b"x".into()), (DATA, b"y".into())]);
        }
        assert!(link.heard() == expected, "{:?}", link.setup.suite);
        assert_eq!(link.ours.has_finished(), is_closed);
    }
}

#[test]
fn s4_one_key_update_answers_all_requests_before_the_next_record() {
    for mut link in links(tls13) {
        link.takes_update(0);
        link.seal(b"a");
        (0..3).for_each(|_| link.takes_update(1));
        link.takes_update(0);
        link = link.moved();
        link.seal(b"b");
        link.seal(b"c");
        let data = |text: &[u8]| (DATA, text.to_vec());
        let expected = [
            data(b"a"),
            (HANDSHAKE, key_update(0)),
            data(b"b"),
            data(b"c"),
        ];
        assert_eq!(link.heard(), expected);
    }
}

#[test]
fn s5_nothing_is_sealed_after_close_notify() {
    for mut link in links(any) {
        link.ours.close(&mut link.out);
        link = link.moved();
        if link.setup.is_tls13() {
            link.takes_update(1);
        }
        link.seal(b"late");
        link.ours.close(&mut link.out);
        link.takes(DATA, b"the peer goes on");
        assert!(link.open(&[0; 5]).is_err());
        assert_eq!(link.heard(), [(ALERT, vec![1, 0])]);
    }
}

#[test]
fn s2_the_explicit_nonce_of_tls_12_never_repeats() {
    for mut link in links(|it| tls12(it) && it.hears.is_gcm()) {
        (0..300).for_each(|_| link.seal(b"x"));
        let nonces = link.out.chunks(5 + 8 + 1 + 16).map(|it| &it[5..13]);
        assert_eq!(nonces.collect::<std::collections::BTreeSet<_>>().len(), 300);
    }
}
