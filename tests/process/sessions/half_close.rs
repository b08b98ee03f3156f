//! One side says that nothing more comes, by TCP or by TLS, and goes on reading.

use crate::process::rig::stage::{Stage, list, lone};
use crate::process::tls::backend_verification::Authority;
use homing_kit::imap_backend::{Backend, LAST, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;

/// With each driver, without TLS and with it on both sides. No session may be left.
fn in_all_ways(test: impl Fn(&Stage, Client)) {
    for (driver, has_tls) in [
        ("auto", false),
        ("auto", true),
        ("epoll", false),
        ("epoll", true),
    ] {
        println!("{driver}, TLS: {has_tls}");
        let backend = |at, address| match has_tls {
            true => Backend::with_tls(address, Authority::new().server("backend")),
            false => Backend::start(address, OFFER, at),
        };
        let stage = Stage::with_backends(1, backend, |site| {
            lone(site).set("io_driver", &format!("{driver:?}"))
        });
        let (reader, _) = Client::connect(stage.imap);
        match has_tls {
            true => test(&stage, reader.start_tls("mail.example").0),
            false => test(&stage, reader),
        }
        wait_until("no session is left", || {
            list(&stage.homing, &["user", "sessions", "--local"]).is_empty()
        });
    }
}

#[test]
fn a_reader_that_finishes_before_a_login_is_closed() {
    in_all_ways(|_, mut reader| {
        reader.finish_with(b"a NOOP\r\n");
        assert_eq!(reader.line(), "a OK NOOP completed.");
        assert_eq!(reader.line(), "");
    });
}

#[test]
fn a_script_gets_the_answers_to_all_its_commands() {
    in_all_ways(|stage, mut reader| {
        reader.finish_with(b"a LOGIN ann secret\r\nb NOOP\r\nc CHECK\r\n");
        assert!(reader.line().starts_with("a OK"));
        for expected in ["b OK done NOOP", "c OK done CHECK", ""] {
            assert_eq!(reader.line(), expected);
        }
        stage.homing.wait_said("Disconnected by client");
    });
}

#[test]
fn a_slow_backend_gets_all_that_a_reader_has_said_before_it_finished() {
    const SIZE: usize = 8 << 20;
    in_all_ways(|_, mut reader| {
        assert!(reader.ask("a LOGIN ann secret").starts_with("a OK"));
        assert_eq!(reader.ask("b COUNT"), "b OK done COUNT");
        reader.finish_with(&vec![b'x'; SIZE]);
        assert_eq!(reader.line(), format!("* {SIZE} bytes"));
        assert_eq!(reader.line(), "");
    });
}

#[test]
fn a_backend_that_finishes_ends_the_session_behind_its_last_byte() {
    in_all_ways(|stage, mut reader| {
        assert!(reader.ask("a LOGIN ann secret").starts_with("a OK"));
        assert_eq!(reader.ask("b LAST"), "b OK done LAST");
        assert_eq!(reader.line().len(), LAST);
        stage.homing.wait_said("Disconnected by server");
    });
}

#[cfg(feature = "interop")]
mod interop {
    use super::*;

    /// The kernel goes on counting the bytes that such a client has never confirmed.
    #[test]
    fn a_reader_that_goes_in_the_middle_of_an_answer_leaves_no_connection() {
        for finishes_first in [false, true] {
            in_all_ways(|stage, mut reader| {
                assert!(reader.ask("a LOGIN ann secret").starts_with("a OK"));
                let socket = reader.other_end();
                assert_eq!(reader.ask("b FLOOD"), "b OK done FLOOD");
                if finishes_first {
                    reader.finish_with(b"");
                }
                wait_until("bytes wait for the reader", || {
                    stage.backends[0].flooded() > 256 << 10
                });
                let has_socket = || {
                    let all = std::fs::read_dir(format!("/proc/{}/fd", stage.homing.pid()));
                    let mut all = all.expect("run this test as root").flatten();
                    all.any(|fd| fd.path().read_link().is_ok_and(|it| it == socket))
                };
                assert!(has_socket());
                drop(reader);
                wait_until("the proxy has closed its socket", || !has_socket());
            });
        }
    }
}

#[cfg(feature = "interop")]
mod long {
    use super::*;
    use homing_kit::standalone::SOON;

    /// This waits for the proxy's two minutes. Without that limit the user would keep its place for ever.
    #[test]
    fn a_hung_backend_loses_a_finished_reader_and_keeps_an_idle_one() {
        let stage = Stage::with_offers(&[OFFER], lone);
        let mut idle = Client::log_in(stage.imap, "ann");
        let mut finished = Client::log_in(stage.imap, "bob");
        let _hung = stage.backends[0].hold_logins();
        finished.finish_with(b"b LOGIN bob again\r\n");
        let waits = 240 / SOON.as_secs();
        assert!((0..waits).any(|_| finished.is_cut_off()));
        stage.homing.wait_said("Disconnected by client");
        assert_eq!(idle.ask("b NOOP"), "b OK done NOOP");
        wait_until("the idle session alone is left", || {
            list(&stage.homing, &["user", "sessions", "--local"]).len() == 1
        });
    }
}
