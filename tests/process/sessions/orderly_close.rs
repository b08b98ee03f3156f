//! How the proxy closes its connection to a backend. The tests play the backend's process themselves.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::process::rig::stage::{give, http, list};
use homing_kit::e2e::{Site, backend_address};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Homing, SOON, wait_until};
use homing_kit::tier::{Builder, IMAP_BACKEND_PORT, Proxy, Tier};
use homing_kit::wrong_password;

/// Long enough for a command that does not wait to return, and far below the proxy's limit.
const A_WHILE: Duration = Duration::from_millis(700);

/// Answers commands up to a login, and then hands the connection to the test.
fn log_in(mut socket: TcpStream, sessions: &Sender<TcpStream>) -> std::io::Result<()> {
    socket.write_all(b"* OK [CAPABILITY IMAP4rev1] ready\r\n")?;
    for line in BufReader::new(socket.try_clone()?).lines() {
        let line = line?;
        if let Some(rejection) = wrong_password::imap_rejection(&line) {
            socket.write_all(rejection.as_bytes())?;
            continue;
        }
        let tag = line.split(' ').next().unwrap_or_default();
        socket.write_all(format!("{tag} OK [CAPABILITY IMAP4rev1] done\r\n").as_bytes())?;
        if line.contains(" LOGIN ") {
            socket.set_read_timeout(Some(SOON))?;
            // The test may be over.
            let _ = sessions.send(socket);
            break;
        }
    }
    Ok(())
}

/// Starts a proxy before two backends, and logs ann in. Returns also her client, and the backend's end of her session.
pub(super) fn start_session() -> (Tier<()>, Client, TcpStream) {
    start_session_with(|builder| builder)
}

/// As [`start_session`], with further settings.
pub(super) fn start_session_with(
    configure: impl FnOnce(Builder<()>) -> Builder<()>,
) -> (Tier<()>, Client, TcpStream) {
    start_session_by(|builder| configure(builder).start())
}

/// As [`start_session`], with a tier that `start` starts.
pub(super) fn start_session_by<P: Proxy>(
    start: impl FnOnce(Builder<()>) -> Tier<(), P>,
) -> (Tier<(), P>, Client, TcpStream) {
    let (sender, sessions) = channel();
    let start_backend = |site: &Site, number| {
        let address = (backend_address(site, number), IMAP_BACKEND_PORT);
        let (listener, sender) = (TcpListener::bind(address).unwrap(), sender.clone());
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let sender = sender.clone();
                thread::spawn(move || log_in(socket, &sender));
            }
        });
    };
    let builder = Tier::builder()
        .backends(2, start_backend)
        .imap()
        .set("director_user_kick_delay", "0");
    let tier = start(builder);
    let client = Client::log_in(tier.imap(0), "ann");
    (tier, client, sessions.recv_timeout(SOON).unwrap())
}

/// The backend that does not have this session.
pub(super) fn other_backend(tier: &Tier<(), impl Proxy>, session: &TcpStream) -> String {
    let is_at_first = session.local_addr().unwrap().ip() == tier.backend_ip(0);
    tier.backend(usize::from(is_at_first))
}

pub(super) fn resets(proxy: &Homing, reason: &str) -> String {
    let metrics = http(&proxy.site, "/metrics");
    let name = format!("homing_mail_backend_resets_total{{reason=\"{reason}\"}} ");
    let mut samples = metrics.lines().filter_map(|line| line.strip_prefix(&name));
    samples.next().expect(&name).to_owned()
}

/// All that the proxy still sends. A reset fails the test.
pub(super) fn read_to_close(backend: &mut TcpStream) -> String {
    let mut rest = String::new();
    backend.read_to_string(&mut rest).expect("an orderly close");
    rest
}

#[test]
fn a_move_is_confirmed_only_when_the_backend_has_closed() {
    let (tier, mut client, mut backend) = start_session();
    let proxy = &tier.proxies[0];
    let new = other_backend(&tier, &backend);
    thread::scope(|scope| {
        let moving = scope.spawn(|| give(proxy, &["move", "ann", &new]));
        assert_eq!(read_to_close(&mut backend), "");
        assert_eq!(client.line(), "", "the client need not wait");
        // More than all buffers hold: the proxy goes on reading.
        backend.write_all(&vec![b'x'; 16 << 20]).unwrap();
        thread::sleep(A_WHILE);
        let is_waiting =
            !moving.is_finished() && list(proxy, &["user", "sessions", "--local"]).len() == 1;
        // A very slow machine may have used up the proxy's limit.
        assert!(is_waiting || proxy.log().contains("has not closed"));
        drop(backend);
    });
    assert_eq!(list(proxy, &["user", "sessions", "--local"]).len(), 0);
}

#[test]
fn a_half_command_stays_half() {
    const HALF: &str = "b APPEND INBOX {20+}\r\nSubject: cut";
    let (tier, mut client, mut backend) = start_session();
    let proxy = &tier.proxies[0];
    client.send(HALF.as_bytes());
    backend.read_exact(&mut [0; HALF.len()]).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| give(proxy, &["kick", "ann"]));
        assert_eq!(read_to_close(&mut backend), "");
        drop(backend);
    });
    assert_eq!(resets(proxy, "timeout"), "0.0");
}

/// The proxy splices a large literal, and then waits for room at the client before it reads on.
#[test]
fn a_client_that_reads_nothing_does_not_keep_the_backend_from_closing() {
    const SIZE: usize = 64 << 20;
    let (tier, mut client, mut backend) = start_session();
    let proxy = &tier.proxies[0];
    client.send(b"b FETCH 1 BODY[]\r\n");
    write!(backend, "* 1 FETCH (BODY[] {{{SIZE}}}\r\n").unwrap();
    backend.set_write_timeout(Some(A_WHILE)).unwrap();
    let stalled = backend.write_all(&vec![b'x'; SIZE]).unwrap_err();
    assert_eq!(stalled.kind(), ErrorKind::WouldBlock);
    thread::scope(|scope| {
        scope.spawn(|| give(proxy, &["kick", "ann"]));
        assert_eq!(read_to_close(&mut backend), "b FETCH 1 BODY[]\r\n");
        drop(backend);
    });
    assert_eq!(resets(proxy, "timeout"), "0.0");
}

#[test]
fn without_fencing_a_backend_that_does_not_close_is_reset_and_counted() {
    let (tier, _client, mut backend) =
        start_session_with(|builder| builder.set("director_fencing", "false"));
    let proxy = &tier.proxies[0];
    give(proxy, &["move", "ann", &other_backend(&tier, &backend)]);
    assert_eq!(read_to_close(&mut backend), "");
    assert!(backend.write_all(b"* 1 EXISTS\r\n").is_err());
    assert_eq!(resets(proxy, "timeout"), "1.0");
    let address = backend.local_addr().unwrap();
    let line = format!("reset the connection to {address}: the backend has not closed it in time");
    proxy.wait_said(&line);
    proxy.wait_said("its storage: user=<ann>, session=<");
}

#[test]
fn the_session_of_a_client_that_is_gone_lasts_until_the_backend_has_closed() {
    let (tier, client, mut backend) = start_session();
    let proxy = &tier.proxies[0];
    drop(client);
    assert_eq!(read_to_close(&mut backend), "");
    let is_listed = list(proxy, &["user", "sessions", "--local"]).len() == 1;
    assert!(is_listed || proxy.log().contains("has not closed"));
    drop(backend);
    wait_until("no session is left", || {
        list(proxy, &["user", "sessions", "--local"]).is_empty()
    });
}

#[test]
fn a_stop_reads_until_the_backend_has_closed() {
    let (tier, mut client, mut backend) = start_session();
    let proxy = &tier.proxies[0];
    // A command without an answer, so that the session lasts until the time is over.
    client.send(b"b SEARCH ALL\r\n");
    backend.peek(&mut [0]).unwrap();
    proxy.signal(Signal::SIGTERM);
    assert_eq!(read_to_close(&mut backend), "b SEARCH ALL\r\n");
    // A socket that the proxy has closed answers the first bytes with a reset, and the next write fails.
    backend.write_all(&vec![b'x'; 1 << 20]).unwrap();
    backend.write_all(b"\r\nb OK done\r\n").unwrap();
    drop(backend);
    proxy.wait_said("stopped");
}

/// As [`start_session`]. Then ann's backend fails its check, and never closes her connection.
pub(super) fn fail_backend(fence_command: Option<&str>) -> (Tier<()>, Client, TcpStream) {
    const CHECK_PORT: u16 = IMAP_BACKEND_PORT + 7;
    let check = format!(
        "[[health_check]]\nprotocol = 'imap'\nport = {CHECK_PORT}\ninterval = '1 s'\nrise = 1\n"
    );
    let (tier, client, backend) = start_session_with(|builder| {
        match fence_command {
            Some(command) => builder.set("health_fence_command", &format!("{command:?}")),
            None => builder,
        }
        .append(&check)
    });
    let has_failed = Arc::new(AtomicBool::new(false));
    for number in 0..2 {
        let listener = TcpListener::bind((tier.backend_ip(number), CHECK_PORT)).unwrap();
        let is_victim = backend.local_addr().unwrap().ip() == tier.backend_ip(number);
        let has_failed = Arc::clone(&has_failed);
        thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                // The check may hang up first.
                let _ = if is_victim && has_failed.load(Ordering::Relaxed) {
                    socket.write_all(b"nonsense\r\n")
                } else {
                    log_in(socket, &channel().0)
                };
            }
        });
    }
    wait_until("the checks pass", || {
        let rows = list(&tier.proxies[0], &["backend", "health"]);
        rows.iter().filter(|row| row["state"] == "up").count() == 2
    });
    has_failed.store(true, Ordering::Relaxed);
    (tier, client, backend)
}

#[test]
fn a_move_does_not_wait_for_a_backend_that_the_fence_command_has_stopped() {
    let (tier, _client, _backend) = fail_backend(Some("/bin/true"));
    let proxy = &tier.proxies[0];
    wait_until("the session ends", || {
        list(proxy, &["user", "sessions", "--local"]).is_empty()
    });
    assert_eq!(resets(proxy, "backend_fenced"), "1.0");
    assert_eq!(resets(proxy, "timeout"), "0.0");
    wait_until("the status says so", || {
        tier.run(0, &["status", "--check"])
            .1
            .contains("Homing has fenced")
    });
}

#[test]
fn a_move_waits_for_a_backend_whose_fence_command_was_overruled() {
    let (tier, _client, backend) = fail_backend(Some("/bin/false"));
    let proxy = &tier.proxies[0];
    proxy.wait_said("exit status: 1");
    let victim = backend.local_addr().unwrap().ip().to_string();
    give(proxy, &["backend", "health", "overrule", &victim]);
    wait_until("the session ends", || {
        list(proxy, &["user", "sessions", "--local"]).is_empty()
    });
    // It responds to its check, so it is not switched off.
    proxy.wait_said("has not closed a connection in time");
    assert_eq!(resets(proxy, "backend_fenced"), "0.0");
}
