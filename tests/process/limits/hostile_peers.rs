//! Clients and backends of ill will: others are undisturbed, memory has a limit, and no password is in the log.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;

use crate::process::rig::stage::Stage;
use homing_kit::imap_backend::Backend;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{SOON, wait_until};

/// What nobody may make Homing need, in KiB.
const ROOM: u64 = 32 * 1024;

/// Sends bytes as far as they are taken, and reads up to the end, which must come.
fn talk(to: SocketAddr, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(to).expect("Homing listens");
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream.set_write_timeout(Some(SOON)).unwrap();
    // It may hang up before it has taken all.
    let _ = stream.write_all(bytes);
    let mut said = Vec::new();
    if let Err(error) = stream.read_to_end(&mut said) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset, "it must end");
    }
    String::from_utf8_lossy(&said).into_owned()
}

#[test]
fn what_has_no_end_ends_the_connection() {
    let stage = Stage::start(|site| site);
    let mut other = Client::log_in(stage.imap, "ann");
    let before = stage.homing.memory();
    let endless = vec![b'x'; 8 << 20];
    for begin in [
        "",
        "a LOGIN ann ",
        "a LOGIN {999999999}\r\n",
        "a LOGIN {999999999+}\r\n",
        "a AUTHENTICATE PLAIN ",
        "a AUTHENTICATE PLAIN\r\n",
        "a ID (",
    ] {
        talk(stage.imap, &[begin.as_bytes(), &endless].concat());
    }
    let grown = stage.homing.memory().saturating_sub(before);
    assert!(grown < ROOM, "{grown} KiB more");
    assert_eq!(other.ask("b NOOP"), "b OK done NOOP");
}

#[test]
fn garbage_before_and_within_tls_ends_the_connection() {
    let stage = Stage::start(|site| site);
    let mut other = Client::log_in(stage.imap, "ann");
    let garbage: Vec<u8> = (0..20_000_u32).map(|n| ((n * 7919) >> 3) as u8).collect();
    talk(stage.imap, &garbage);
    talk(stage.imap, &[b"a STARTTLS\r\n", &garbage[..]].concat());
    let (mut reader, _) = Client::connect(stage.imap).0.start_tls("imap.example.org");
    reader.send_raw(&garbage);
    assert!(reader.is_cut_off());
    assert_eq!(other.ask("b NOOP"), "b OK done NOOP");
}

#[test]
fn commands_behind_starttls_in_one_packet_are_not_run() {
    let stage = Stage::start(|site| site);
    let said = talk(stage.imap, b"a STARTTLS\r\nb LOGIN ann secret\r\n");
    assert!(!said.contains("\nb "), "{said}");
    assert!(!stage.backends.iter().any(|it| it.has_read("LOGIN")));
}

#[test]
fn line_ends_in_names_and_passwords_reach_no_backend() {
    let stage = Stage::start(|site| site);
    // "\0ann\0hunter\r\nx DELETE", and the same with the line end in the name.
    for login in [
        "a LOGIN ann {16+}\r\nhunter\r\nx DELETE\r\n",
        "a LOGIN {13+}\r\nann\r\nx DELETE hunter\r\n",
        "a AUTHENTICATE PLAIN AGFubgBodW50ZXINCnggREVMRVRF\r\n",
        "a AUTHENTICATE PLAIN AGFubg0KeCBERUxFVEUAaHVudGVy\r\n",
    ] {
        let (mut reader, _) = Client::connect(stage.imap);
        reader.send_raw(login.as_bytes());
        let answer = reader.line();
        assert!(
            answer.starts_with("a NO") || answer.starts_with("a BAD"),
            "{login}: {answer}"
        );
    }
    assert!(!stage.backends.iter().any(|it| it.has_read("DELETE")));
    assert!(!stage.homing.log().contains("hunter"));
}

#[test]
fn a_reader_that_never_reads_holds_back_its_backend() {
    let stage = Stage::start(|site| site);
    let mut lazy = Client::log_in(stage.imap, "ann");
    let before = stage.homing.memory();
    lazy.send_raw(b"b FLOOD\r\n");
    let sent = || stage.backends.iter().map(Backend::flooded).sum::<u64>();
    wait_until("the flood", || sent() > 0);
    wait_until("the flood stands", || {
        let seen = sent();
        thread::sleep(std::time::Duration::from_millis(300));
        sent() == seen
    });
    let grown = stage.homing.memory().saturating_sub(before);
    assert!(grown < ROOM, "{grown} KiB more");
    let mut other = Client::log_in(stage.imap, "ann");
    assert_eq!(other.ask("b NOOP"), "b OK done NOOP");
}

#[test]
fn a_backend_that_lies_or_never_stops_costs_its_readers_a_temporary_failure() {
    for begin in [
        "",
        "* OK ",
        "* PREAUTH welcome\r\n",
        "HTTP/1.1 200 OK\r\n",
        "* OK hi\r\n* ",
    ] {
        let stage = Stage::with_backends(1, |_, it| Backend::babbling(it, begin), |site| site);
        let before = stage.homing.memory();
        let (mut reader, _) = Client::connect(stage.imap);
        let answer = reader.ask("a LOGIN ann hunter");
        assert!(
            answer.ends_with("] Account is temporarily unavailable."),
            "{begin:?}: {answer}"
        );
        assert!(stage.homing.memory().saturating_sub(before) < ROOM);
        assert!(!stage.homing.log().contains("hunter"));
    }
}
