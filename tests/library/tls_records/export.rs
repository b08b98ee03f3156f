//! The state as bytes, and the ledger that shows a state which was used twice.

use std::process::Command;

use homing::os::driver::Sock;
use homing::tls::{ImportError, Stream, TlsSession};
use homing_kit::child;
use homing_kit::nonce_ledger::{NonceLedger, Tally, VARIABLE};

use crate::library::tls_records::link::{TlsPair, any, links};
use crate::library::tls_records::rig::{DATA, all_setups};

/// Version, whether there is TLS, and the bytes that were sent.
const STREAM_HEADER: usize = 10;

/// Each case: an exported stream, what its peer sends next, and what it then sends for `pong`.
fn golden() -> Vec<[Vec<u8>; 3]> {
    let bytes = |hex: &str| -> Vec<u8> {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (0..hex.len()).step_by(2).map(byte).collect()
    };
    let rows = include_str!("../../golden/tls_records.tsv").lines().skip(1);
    let case = |row: &str| [1, 2, 3].map(|at| bytes(row.split('\t').nth(at).unwrap()));
    rows.map(case).collect()
}

#[test]
fn e1_states_of_version_1_go_on() {
    assert_eq!(golden().len(), 6);
    for [state, mut next, answer] in golden() {
        let stream = Stream::import(Sock(3), &state).unwrap();
        assert!(stream.is_movable() && stream.has_tls() && stream.buffered() == 9);
        assert_eq!((stream.sock, stream.sent), (Sock(3), 0x1_0000_0002));
        assert_eq!(*stream.export().unwrap(), state);
        let (mut session, mut out) = (
            TlsSession::import(&state[STREAM_HEADER..]).unwrap(),
            Vec::new(),
        );
        assert_eq!(&*session.open(&mut next, &mut out).unwrap(), b"ping");
        session.seal(b"pong", &mut out);
        assert_eq!(out, answer);
    }
}

#[test]
fn e1_a_stream_without_tls_keeps_its_count() {
    let mut stream = Stream::new(Sock(1));
    stream.sent = 258;
    let state = stream.export().unwrap();
    assert_eq!(*state, [1, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
    let stream = Stream::import(Sock(2), &state).unwrap();
    assert!(stream.sent == 258 && stream.is_movable() && !stream.has_tls());
    assert!(Stream::import(Sock(2), &[&state[..], &[0]].concat()).is_err());
}

#[test]
fn e1_a_session_moves_after_each_byte() {
    for mut link in links(any) {
        let wire = [b"one", b"two"]
            .map(|it| link.sends.seal(DATA, it))
            .concat();
        let mut plain = Vec::new();
        for byte in wire {
            plain.extend(link.open(&[byte]).unwrap());
            link = link.moved();
            link.seal(&[byte]);
            assert_eq!(link.heard(), [(DATA, vec![byte])]);
        }
        assert_eq!(plain, b"onetwo");
    }
}

#[test]
fn e2_a_session_in_rustls_is_not_exported() {
    let link = TlsPair::fresh(&all_setups()[0]);
    assert!(!link.ours.is_movable());
    assert_eq!(link.ours.export(&mut Default::default()), None);
}

#[test]
fn e3_a_damaged_state_is_refused() {
    let [state, ..] = &golden()[0];
    let import = |bytes: &[u8]| Stream::import(Sock(0), bytes).err();
    for length in 0..state.len() {
        assert_eq!(
            import(&state[..length]),
            Some(ImportError::Damaged),
            "{length}"
        );
    }
    assert_eq!(
        import(&[&state[..], &[0]].concat()),
        Some(ImportError::Damaged)
    );
    let changed = |at: usize, byte| {
        let mut state = state.clone();
        state[at] = byte;
        import(&state)
    };
    assert_eq!(changed(0, 2), Some(ImportError::Version(2)));
    // Choices; an update in TLS 1.2; a message without a header; both sequence numbers; the partial record's type.
    let choices = [(1, 2), (10, 2), (11, 3), (12, 3), (13, 2), (14, 2)];
    for (at, byte) in [
        &choices[..],
        &[(10, 0), (19, 5), (19, 0), (118, 255), (218, 255), (228, 0)],
    ]
    .concat()
    {
        assert_eq!(changed(at, byte), Some(ImportError::Damaged), "{at}");
    }
}

/// This compiles only while neither type is `Clone` or `Debug`: else the call is ambiguous.
#[test]
fn m4_the_state_cannot_be_copied_or_printed() {
    trait Check<Which> {
        fn check() {}
    }
    impl<T> Check<()> for T {}
    impl<T: Clone> Check<u8> for T {}
    impl<T: std::fmt::Debug> Check<u16> for T {}
    <TlsSession as Check<_>>::check();
    <Stream as Check<_>>::check();
}

#[test]
fn the_ledger_finds_a_state_that_two_processes_have_used() {
    if std::env::var_os(VARIABLE).is_some() {
        let mut link = TlsPair::new(&all_setups()[0]);
        link.seal(b"one");
        return link.moved().seal(b"two");
    }
    let ledger = NonceLedger::new();
    for (entries, duplicates) in [(2, 0), (4, 2)] {
        let [program, arguments @ ..] = child::command_line();
        let mut command = Command::new(program);
        let output = command
            .args(arguments)
            .env(VARIABLE, ledger.path())
            .output();
        assert!(output.unwrap().status.success());
        assert_eq!(
            ledger.tally(),
            Tally {
                entries,
                duplicates
            }
        );
    }
}
