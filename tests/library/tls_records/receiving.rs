//! What the record layer takes, and what it refuses. The peer's explicit nonces are its own choice, so all tests show R4.

use homing::tls::Plain;
use homing::wire::time::Mono;

use crate::library::tls_records::link::{
    BAD_RECORD_MAC, DECODE_ERROR, ILLEGAL_PARAMETER, RECORD_OVERFLOW, TlsPair, UNEXPECTED_MESSAGE,
    any, links, tls12, tls13,
};
use crate::library::tls_records::rig::{
    ALERT, DATA, HANDSHAKE, all_setups, key_update, message, ticket,
};

const USER_CANCELED: [u8; 2] = [1, 90];

#[test]
fn r1_a_header_with_another_type_or_version_is_refused() {
    for start in [
        [20, 3, 3],
        [24, 3, 3],
        [DATA, 3, 1],
        [DATA, 3, 4],
        [DATA, 2, 3],
        [HANDSHAKE, 3, 3],
    ] {
        for mut link in links(|it| it.is_tls13() || start[0] != HANDSHAKE) {
            let record = link.sends.seal_raw(start, vec![b'x', DATA]);
            link.refuses_bytes(&record[..5], UNEXPECTED_MESSAGE);
        }
    }
}

#[test]
fn r2_a_wrong_length_is_refused_at_its_header() {
    for mut link in links(any) {
        link.takes(DATA, &[b'x'; 16_384]);
        let record = link.sends.seal(DATA, &[b'x'; 16_385]);
        link.refuses_bytes(&record[..5], RECORD_OVERFLOW);
    }
    for mut link in links(tls13) {
        let record = link.sends.seal_padded(DATA, b"x", 16_384);
        link.refuses_bytes(&record[..5], RECORD_OVERFLOW);
    }
    for mut link in links(any) {
        let mut record = link.sends.seal(DATA, b"");
        record[4] -= 1;
        link.refuses_bytes(&record[..5], BAD_RECORD_MAC);
    }
}

#[test]
fn r3_a_record_with_any_changed_byte_gives_no_plain_text() {
    for setup in all_setups() {
        for at in 0..setup.sends.clone().seal(DATA, b"x").len() {
            let mut link = TlsPair::new(setup);
            let mut record = link.sends.seal(DATA, b"x");
            record[at] ^= 1 << (at % 8);
            // A greater length needs more bytes.
            record.resize(3000, 0);
            assert!(link.open(&record).is_err(), "{at} in {:?}", setup.suite);
        }
    }
}

#[test]
fn r3_a_repeated_missing_or_reflected_record_is_a_fault() {
    for setup in all_setups() {
        let [mut repeated, mut missing, mut reflected] = [setup; 3].map(TlsPair::new);
        let record = repeated.sends.seal(DATA, b"x");
        assert_eq!(repeated.open(&record).unwrap(), b"x");
        repeated.refuses_bytes(&record, BAD_RECORD_MAC);
        missing.sends.seal(DATA, b"lost");
        missing.refuses(DATA, b"x", BAD_RECORD_MAC);
        reflected.seal(b"x");
        let record = reflected.out.clone();
        reflected.refuses_bytes(&record, BAD_RECORD_MAC);
    }
}

#[test]
fn r5_the_type_is_the_last_byte_that_is_not_zero() {
    for kind in [0, 20, 24, 255] {
        for mut link in links(tls13) {
            let record = link.sends.seal_padded(DATA, b"\0x\0\0", 700);
            assert_eq!(link.open(&record).unwrap(), b"\0x\0\0");
            link.refuses(kind, &[0; 3], UNEXPECTED_MESSAGE);
        }
    }
}

#[test]
fn r6_records_without_data_are_limited_also_across_an_export() {
    for mut link in links(any) {
        for text in [&b"x"[..], b""] {
            (0..31).for_each(|_| link.takes(DATA, b""));
            link.takes(DATA, text);
        }
        link.moved().refuses(DATA, b"", UNEXPECTED_MESSAGE);
    }
    for mut link in links(tls13) {
        (0..32).for_each(|_| link.takes_update(0));
        link.takes(DATA, b"x");
        (0..32).for_each(|_| link.takes_update(1));
        link.moved()
            .refuses(HANDSHAKE, &key_update(0), UNEXPECTED_MESSAGE);
    }
    for mut link in links(any) {
        for _ in 0..4 {
            link.takes(ALERT, &USER_CANCELED);
            link.takes(DATA, b"x");
        }
        link.moved()
            .refuses(ALERT, &USER_CANCELED, UNEXPECTED_MESSAGE);
    }
}

#[test]
fn r7_alerts_are_whole_and_have_a_known_level() {
    for alert in [&[][..], &[1], &[1, 0, 0], &[1, 90, 1, 90], &[3, 0]] {
        links(any).for_each(|it| it.refuses(ALERT, alert, DECODE_ERROR));
    }
    links(tls13).for_each(|it| it.refuses(ALERT, &[1, 112], DECODE_ERROR));
    links(tls12).for_each(|mut it| it.takes(ALERT, &[1, 112]));
}

#[test]
fn r8_bytes_after_close_notify_are_ignored_and_homing_may_still_send() {
    for mut link in links(any) {
        let records = [
            (DATA, &b"last"[..]),
            (ALERT, &[1, 0]),
            (DATA, b"late"),
            (DATA, b"later"),
        ];
        let [last, close, late, later] = records.map(|(kind, it)| link.sends.seal(kind, it));
        assert!(!link.ours.has_finished());
        assert_eq!(link.open(&[last, close, late].concat()).unwrap(), b"last");
        link = link.moved();
        assert_eq!(link.open(&later).unwrap(), b"");
        assert!(link.ours.has_finished());
        link.seal(b"answer");
        assert_eq!(link.heard(), [(DATA, b"answer".into())]);
    }
}

#[test]
fn r9_a_handshake_message_may_span_records_with_nothing_between() {
    for mut link in links(tls13) {
        for byte in key_update(1) {
            link.takes(HANDSHAKE, &[byte]);
            link = link.moved();
        }
        link.sends.update();
        link.takes(DATA, b"x");
    }
    for (cut, kind) in [(1, DATA), (4, DATA), (4, ALERT)] {
        for mut link in links(any) {
            link.takes(HANDSHAKE, &key_update(0)[..cut]);
            link.refuses(kind, &[1, 0], UNEXPECTED_MESSAGE);
        }
    }
    links(any).for_each(|it| it.refuses(HANDSHAKE, &[4, 1, 0, 0], DECODE_ERROR));
}

#[test]
fn r10_a_key_update_has_a_known_value_and_ends_its_record() {
    for body in [&[2][..], &[], &[0, 0]] {
        links(tls13).for_each(|it| it.refuses(HANDSHAKE, &message(24, body), ILLEGAL_PARAMETER));
    }
    for more in [vec![24], key_update(0)] {
        let content = [key_update(0), more].concat();
        links(tls13).for_each(|it| it.refuses(HANDSHAKE, &content, UNEXPECTED_MESSAGE));
    }
    for mut link in links(tls13) {
        link.takes(HANDSHAKE, &key_update(0));
        link.refuses(DATA, b"with the old key", BAD_RECORD_MAC);
    }
    links(tls12).for_each(|it| it.refuses(HANDSHAKE, &key_update(0), UNEXPECTED_MESSAGE));
}

#[test]
fn r11_only_tickets_of_a_backend_are_skipped() {
    for mut link in links(|it| it.is_tls13() && it.is_client) {
        for part in [ticket(40_000), ticket(1), key_update(0)]
            .concat()
            .chunks(16_000)
        {
            link.takes(HANDSHAKE, part);
            assert_eq!(link.ours.buffered(), 0);
            link = link.moved();
        }
        link.sends.update();
        link.takes(DATA, b"x");
    }
    for link in links(|it| !it.is_tls13() || !it.is_client) {
        link.refuses(HANDSHAKE, &ticket(1), UNEXPECTED_MESSAGE);
    }
    for kind in [0, 1, 13, 20] {
        links(tls13).for_each(|it| it.refuses(HANDSHAKE, &message(kind, &[]), UNEXPECTED_MESSAGE));
    }
}

#[test]
fn r12_renegotiation_is_refused_once_by_a_warning() {
    let request =
        |of_server| [message(1, &[0; 200]), message(0, &[])][usize::from(of_server)].clone();
    for mut link in links(tls12) {
        let request = request(link.setup.is_client);
        link.takes(HANDSHAKE, &request);
        assert_eq!(link.heard(), [(ALERT, vec![1, 100])]);
        link.takes(DATA, b"x");
        link.moved()
            .refuses(HANDSHAKE, &request, UNEXPECTED_MESSAGE);
    }
    for link in links(tls12) {
        let of_wrong_side = request(!link.setup.is_client);
        link.refuses(HANDSHAKE, &of_wrong_side, UNEXPECTED_MESSAGE);
    }
}

#[test]
fn r13_e2_a_fault_is_final_for_both_directions() {
    for (level, alerts) in [(3, 1), (2, 0)] {
        for mut link in links(any) {
            let [fault, right] =
                [(ALERT, [level, 80]), (DATA, *b"ok")].map(|(kind, it)| link.sends.seal(kind, &it));
            assert!(link.open(&fault).is_err() && link.open(&right).is_err());
            link.seal(b"x");
            link.ours.close(&mut link.out);
            assert_eq!(link.heard().len(), alerts);
            assert!(!link.ours.is_movable() && !link.ours.has_finished());
            assert_eq!(link.ours.export(&mut Default::default()), None);
        }
    }
}

#[test]
fn m1_whole_records_are_opened_in_place_and_leave_no_buffer() {
    for mut link in links(any) {
        let mut wire = [b"one", b"two"]
            .map(|it| link.sends.seal(DATA, it))
            .concat();
        let plain = link.ours.open(&mut wire, &mut link.out).unwrap();
        assert!(matches!(plain, Plain::InPlace(text) if text == b"onetwo"));
        let record = link.sends.seal(DATA, &[b'x'; 9000]);
        link.open(&record[..8000]).unwrap();
        assert_eq!(link.ours.buffered(), 8000);
        assert_eq!(link.open(&record[8000..]).unwrap().len(), 9000);
        assert_eq!(link.ours.buffered(), 0);
    }
}

#[test]
fn m3_a_partial_record_ages_while_it_is_read_however_its_bytes_trickle() {
    let mut link = TlsPair::new(&all_setups()[0]);
    let wire = [0; 2].map(|_| link.sends.seal(DATA, &[b'x'; 100])).concat();
    let mut bytes = &wire[..];
    for (count, now, is_read, age) in [
        (0, 5, true, 0),
        (10, 10, true, 0),
        (1, 30, true, 20),
        (0, 40, false, 0),
        (1, 45, true, 5),
        // The next record.
        (130, 50, true, 0),
        (0, 57, true, 7),
    ] {
        link.open(bytes.split_off(..count).unwrap()).unwrap();
        assert_eq!(link.ours.partial_age(Mono(now), is_read), age);
    }
}

#[test]
fn r14_the_text_before_a_fault_is_passed_on_wherever_the_bytes_are_cut() {
    for setup in all_setups() {
        let mut keys = setup.sends.clone();
        let records = [keys.seal(DATA, b"first, "), keys.seal(DATA, b"last")].concat();
        let mut forged = keys.clone().seal(DATA, b"forged");
        *forged.last_mut().unwrap() ^= 1;
        let alert = keys.seal(ALERT, &[2, 80]);
        let behind = keys.seal(DATA, b"behind");
        for fault in [alert, forged] {
            let bytes = [&setup.handshake[..], &records, &fault, &behind].concat();
            // From within the last record of the handshake.
            for cut in setup.handshake.len() - 1..=bytes.len() {
                for mut session in [TlsPair::fresh(setup).ours, setup.session(None)] {
                    let mut plain = Vec::new();
                    let mut has_failed = false;
                    for piece in [&bytes[..cut], &bytes[cut..]] {
                        match session.open(&mut piece.to_vec(), &mut Vec::new()) {
                            Ok(text) => plain.extend_from_slice(&text),
                            Err(_) => has_failed = true,
                        }
                    }
                    assert_eq!(plain, b"first, last", "{:?} at {cut}", setup.suite);
                    assert!(has_failed || session.fault().is_some());
                    assert!(!session.is_movable() && !session.has_finished());
                }
            }
        }
    }
}
