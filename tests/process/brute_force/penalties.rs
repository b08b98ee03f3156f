//! The delay after a wrong password limits guessing, and spares honest users at the same address.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use crate::process::limits::login_storms::address;
use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::stage::{Stage, lone, open_to_all, order};
use homing_kit::imap_backend::OFFER;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{SOON, clock, wait_until};

/// Sends a login from one of the addresses. When it returns, the proxy has read it.
pub fn send(imap: SocketAddr, from: usize, user: &str, password: &str) -> Client {
    let (mut client, _) = Client::over(connect_from(address(from), imap));
    client.send_raw(format!("n NOOP\r\na LOGIN {user} {password}\r\n").as_bytes());
    assert!(client.line().starts_with("n OK"));
    client
}

/// The sum of the delays between this many wrong passwords from one address. A slow machine only adds to it.
pub fn least_time_for(checks: usize) -> Duration {
    let delays = [2, 4, 8].into_iter().chain(std::iter::repeat(15));
    Duration::from_secs(delays.take(checks - 1).sum())
}

/// One wrong password, then forty at once. `checked`: how many have reached the service that checks them.
fn assert_one_check_at_a_time(stage: &Stage, checked: impl Fn() -> usize) {
    let begin = clock::now();
    let _first = send(stage.imap, 0, "ann", "guess");
    stage.homing.wait_said("Login failed");
    let guess = |n| send(stage.imap, 0, "ann", &format!("guess{n}"));
    let _held: Vec<Client> = (0..40).map(guess).collect();
    wait_until("the third check", || checked() >= 3);
    let checked = checked();
    let elapsed = begin.elapsed();
    assert!(
        elapsed >= least_time_for(checked),
        "{checked} checks in {elapsed:?}"
    );
}

/// A service on a Unix socket that refuses every password at once. `answer` counts them.
pub fn refusing(
    path: &Path,
    answer: fn(UnixStream, &AtomicUsize) -> std::io::Result<()>,
) -> Arc<AtomicUsize> {
    let (listener, count) = (
        UnixListener::bind(path).unwrap(),
        Arc::<AtomicUsize>::default(),
    );
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o777)).unwrap();
    let counted = Arc::clone(&count);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let counted = Arc::clone(&counted);
            thread::spawn(move || answer(stream, &counted));
        }
    });
    count
}

pub fn refuse_as_nginx(mut stream: UnixStream, count: &AtomicUsize) -> std::io::Result<()> {
    let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
    if !lines.any(|line| line.is_empty()) {
        return Ok(());
    }
    count.fetch_add(1, Ordering::Relaxed);
    stream.write_all(b"HTTP/1.0 200 OK\r\nAuth-Status: Invalid login\r\nAuth-Wait: 1\r\n\r\n")
}

#[test]
fn a_penalised_address_gets_one_check_at_a_time_at_the_backend() {
    let stage = Stage::with_offers(&[OFFER], lone);
    assert_one_check_at_a_time(&stage, || stage.backends[0].count_read("guess"));
}

#[test]
fn the_same_holds_if_an_auth_server_asks_for_a_shorter_delay() {
    let mut count = Arc::default();
    let stage = Stage::with_offers(&[OFFER], |site| {
        open_to_all(&site);
        let path = site.path("http-auth");
        count = refusing(&path, refuse_as_nginx);
        lone(site).set("mail_auth", &format!("\"unix:{}:/mail\"", path.display()))
    });
    assert_one_check_at_a_time(&stage, || count.load(Ordering::Relaxed));
}

#[test]
fn a_temporary_failure_of_an_auth_server_is_no_guess() {
    let stage = Stage::with_offers(&[OFFER], |site| {
        open_to_all(&site);
        let path = site.path("http-auth");
        refusing(&path, |mut stream, _| {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.find(String::is_empty);
            let status = "Auth-Status: Database is down\r\nAuth-Error-Code: 451 4.3.0";
            write!(stream, "HTTP/1.0 200 OK\r\n{status}\r\n\r\n")
        });
        lone(site).set("mail_auth", &format!("\"unix:{}:/mail\"", path.display()))
    });
    // As guesses they would take minutes: each from the fourth on delays the next by 15 s.
    let end = clock::now() + SOON;
    for number in 0..12 {
        let (mut client, _) = Client::connect(stage.imap);
        let answer = client.ask(&format!("a LOGIN user{number} secret"));
        assert_eq!(answer, "a NO [UNAVAILABLE] Database is down");
        assert!(
            clock::now() < end,
            "login {number} has waited for a penalty"
        );
    }
}

#[test]
fn the_same_holds_if_dovecots_auth_has_no_delay() {
    let mut count = Arc::default();
    let stage = Stage::with_offers(&[OFFER], |site| {
        open_to_all(&site);
        count = refusing(&site.path("auth-login"), |mut stream, count| {
            stream.write_all(crate::process::login::dovecot_auth::GREETING)?;
            for line in BufReader::new(stream.try_clone()?).lines() {
                if let ["AUTH", id, ..] = line?.split('\t').collect::<Vec<_>>()[..] {
                    count.fetch_add(1, Ordering::Relaxed);
                    writeln!(stream, "FAIL\t{id}\tuser=ann")?;
                }
            }
            Ok(())
        });
        lone(site).set("mail_auth", "\"dovecot\"")
    });
    assert_one_check_at_a_time(&stage, || count.load(Ordering::Relaxed));
}

#[test]
fn guesses_in_one_packet_take_their_turns_too() {
    let stage = Stage::with_offers(&[OFFER], lone);
    let begin = clock::now();
    let mut client = send(stage.imap, 0, "ann", "one\r\nb LOGIN ann two");
    assert!(client.line().starts_with("a NO") && client.line().starts_with("b NO"));
    assert!(begin.elapsed() >= Duration::from_secs(6));
}

#[test]
fn a_login_forgives_only_the_failures_of_its_user() {
    let stage = Stage::with_offers(&[OFFER], lone);
    assert!(
        send(stage.imap, 0, "rector", "one")
            .line()
            .starts_with("a NO")
    );
    assert!(
        send(stage.imap, 0, "student", "secret")
            .line()
            .starts_with("a OK")
    );
    let begin = clock::now();
    assert!(
        send(stage.imap, 0, "rector", "two")
            .line()
            .starts_with("a NO")
    );
    assert!(begin.elapsed() >= Duration::from_secs(4));
}

#[test]
fn a_known_user_and_an_old_password_pass_the_queue_of_their_address() {
    let stage = Stage::with_offers(&[OFFER], lone);
    let checked = |text| stage.backends[0].count_read(text);
    assert!(
        send(stage.imap, 0, "ben", "secret")
            .line()
            .starts_with("a OK")
    );
    assert!(
        send(stage.imap, 0, "cleo", "old")
            .line()
            .starts_with("a NO")
    );
    // These take longer than the test waits for any answer.
    let guess = |n| send(stage.imap, 0, "ann", &format!("guess{n}"));
    let _held: Vec<Client> = (0..40).map(guess).collect();
    let _stranger = send(stage.imap, 0, "dave", "secret");
    assert!(
        send(stage.imap, 0, "ben", "secret")
            .line()
            .starts_with("a OK")
    );
    assert!(
        send(stage.imap, 0, "cleo", "old")
            .line()
            .starts_with("a NO")
    );
    assert!(
        send(stage.imap, 1, "erin", "secret")
            .line()
            .starts_with("a OK")
    );
    assert_eq!((checked("\"old\""), checked("dave")), (2, 0));
}

#[test]
fn one_address_cannot_fill_the_login_processes_of_a_backend() {
    let exempt = format!("\"{}\"", address(1));
    let stage = Stage::with_offers(&[OFFER], |site| {
        lone(site).set("mail_unlimited_networks", &exempt)
    });
    let backend = &stage.backends[0];
    let held = backend.hold_logins();
    let crowd = |from, name: &str| -> Vec<Client> {
        let log_in = |n| send(stage.imap, from, &format!("{name}{n}"), "secret");
        (0..120).map(log_in).collect()
    };
    let clients = [crowd(0, "office"), crowd(1, "webmail")];
    wait_until("all that may have come", || {
        backend.count_read("webmail") == 120 && backend.count_read("office") >= 50
    });
    assert_eq!(backend.count_read("office"), 50);
    drop(held);
    for mut client in clients.into_iter().flatten() {
        assert!(client.line().starts_with("a OK"));
    }
}

#[test]
fn logins_without_a_greeting_give_up_their_places_and_take_them_again_for_the_password() {
    let stage = Stage::with_offers(&[OFFER], lone);
    let backend = &stage.backends[0];
    // The proxy has learnt the backend's capabilities by now.
    stage.home("ann");
    let frozen = backend.hold_greetings();
    let mut guesser = send(stage.imap, 0, "office", "guess");
    let log_in = |number| send(stage.imap, 0, &format!("office{number}"), "secret");
    let clients: Vec<Client> = (0..70).map(log_in).collect();
    wait_until("all have connected", || backend.ungreeted() > clients.len());

    let held = backend.hold_logins();
    let thawed = clock::now();
    drop(frozen);
    wait_until("all that may have come", || {
        backend.ungreeted() == 0 && backend.count_read("office") >= 50
    });
    assert_eq!(backend.count_read("office"), 50);
    drop(held);
    assert!(guesser.line().starts_with("a NO [AUTHENTICATIONFAILED]"));
    assert!(thawed.elapsed() >= least_time_for(2));
    for mut client in clients {
        assert!(client.line().starts_with("a OK"));
    }
    assert_eq!(backend.count_read("office"), 71);
}

#[test]
fn the_status_notes_an_address_at_which_many_right_passwords_wait() {
    let stage = Stage::with_offers(&[OFFER], lone);
    let log_in = |from, number| send(stage.imap, from, &format!("user{number}"), "secret");
    let _first_typo = send(stage.imap, 0, "ann", "secert");
    stage.homing.wait_said("Login failed");
    let _second_typo = send(stage.imap, 0, "ben", "secert");
    let delayed = Vec::from_iter((0..5).map(|number| log_in(0, number)));
    let elsewhere = Vec::from_iter((0..9).map(|number| log_in(1, number)));
    for mut client in delayed.into_iter().chain(elsewhere) {
        assert!(client.line().starts_with("a OK"));
    }
    let (status, said) = order(&stage.homing.site, &["status"]);
    assert_eq!(status, 0, "{said}");
    assert!(
        said.contains("right passwords of 5 users have waited"),
        "{said}"
    );
    assert!(
        said.contains(&format!("logins from {} in", address(0))),
        "{said}"
    );
    let verdict = stage.http("/api/v1/verdict");
    let verdict: serde_json::Value = serde_json::from_str(&verdict).unwrap();
    assert_eq!(verdict["answer"], "yes", "{verdict}");
}
