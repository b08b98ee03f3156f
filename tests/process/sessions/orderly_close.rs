//! How the proxy closes its connection to a backend. The tests play the backend's process themselves.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::process::rig::client::Client;
use crate::process::rig::stage::{give, http, list, lone, lone_site, without_root};
use homing_kit::networks::Network;
use homing_kit::standalone::{Homing, SOON, wait_until};

/// Long enough for a command that does not wait to return, and far below the proxy's limit.
const A_WHILE: Duration = Duration::from_millis(700);

/// A proxy before two backends.
struct Tier {
    proxy: Homing,
    /// The backend's end of each session, behind its login.
    sessions: Receiver<TcpStream>,
    network: Network,
}

/// Answers commands up to a login, and then hands the connection to the test.
fn log_in(mut socket: TcpStream, sessions: &Sender<TcpStream>) -> std::io::Result<()> {
    socket.write_all(b"* OK [CAPABILITY IMAP4rev1] ready\r\n")?;
    for line in BufReader::new(socket.try_clone()?).lines() {
        let line = line?;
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

impl Tier {
    fn start() -> Tier {
        let network = Network::claim();
        let (sender, sessions) = channel();
        for host in [11, 12] {
            let listener = TcpListener::bind((network.address(host), 10143)).unwrap();
            let sender = sender.clone();
            thread::spawn(move || {
                for socket in listener.incoming().flatten() {
                    let sender = sender.clone();
                    thread::spawn(move || log_in(socket, &sender));
                }
            });
        }
        let servers = format!("\"{}-{}\"", network.address(11), network.address(12));
        let site = lone(without_root(lone_site(&network)))
            .set("director_mail_servers", &servers)
            .set("imap_backend_port", "10143")
            .set("director_user_kick_delay", "0");
        Tier {
            proxy: site.start(),
            sessions,
            network,
        }
    }

    /// The client of a new session of ann, and its backend's end.
    fn session(&self) -> (Client, TcpStream) {
        let imap = SocketAddr::from((self.network.address(1), 1143));
        let client = Client::log_in(imap, "ann");
        (client, self.sessions.recv_timeout(SOON).unwrap())
    }

    /// The backend that does not have this session.
    fn other_backend(&self, backend: &TcpStream) -> String {
        let own = backend.local_addr().unwrap().ip();
        let mut all = [11, 12].map(|host| self.network.address(host)).into_iter();
        all.find(|address| own != *address).unwrap().to_string()
    }

    fn resets(&self, reason: &str) -> String {
        let metrics = http(&self.proxy.site, "/metrics");
        let name = format!("homing_mail_backend_resets_total{{reason=\"{reason}\"}} ");
        let mut samples = metrics.lines().filter_map(|line| line.strip_prefix(&name));
        samples.next().expect(&name).to_owned()
    }

    fn wait_no_session(&self) {
        wait_until("no session is left", || {
            list(&self.proxy, &["sessions"]).is_empty()
        });
    }
}

/// All that the proxy still sends. A reset fails the test.
fn read_to_close(backend: &mut TcpStream) -> String {
    let mut rest = String::new();
    backend.read_to_string(&mut rest).expect("an orderly close");
    rest
}

#[test]
fn a_move_is_confirmed_only_when_the_backend_has_closed() {
    let tier = Tier::start();
    let (mut client, mut backend) = tier.session();
    let new = tier.other_backend(&backend);
    let proxy = &tier.proxy;
    thread::scope(|scope| {
        let moving = scope.spawn(|| give(proxy, &["move", "ann", &new]));
        assert_eq!(read_to_close(&mut backend), "");
        assert_eq!(client.line(), "", "the client need not wait");
        // More than all buffers hold: the proxy goes on reading.
        backend.write_all(&vec![b'x'; 16 << 20]).unwrap();
        thread::sleep(A_WHILE);
        let is_waiting = !moving.is_finished() && list(proxy, &["sessions"]).len() == 1;
        // A very slow machine may have used up the proxy's limit.
        assert!(is_waiting || tier.resets("timeout") == "1.0");
        drop(backend);
    });
    assert_eq!(list(proxy, &["sessions"]).len(), 0);
}

#[test]
fn a_half_command_stays_half() {
    const HALF: &str = "b APPEND INBOX {20+}\r\nSubject: cut";
    let tier = Tier::start();
    let (mut client, mut backend) = tier.session();
    client.send(HALF.as_bytes());
    backend.read_exact(&mut [0; HALF.len()]).unwrap();
    let proxy = &tier.proxy;
    thread::scope(|scope| {
        scope.spawn(|| give(proxy, &["kick", "ann"]));
        assert_eq!(read_to_close(&mut backend), "");
        drop(backend);
    });
    assert_eq!(tier.resets("timeout"), "0.0");
}

/// The proxy splices a large literal, and then waits for room at the client before it reads on.
#[test]
fn a_client_that_reads_nothing_does_not_keep_the_backend_from_closing() {
    const SIZE: usize = 64 << 20;
    let tier = Tier::start();
    let (mut client, mut backend) = tier.session();
    client.send(b"b FETCH 1 BODY[]\r\n");
    write!(backend, "* 1 FETCH (BODY[] {{{SIZE}}}\r\n").unwrap();
    backend.set_write_timeout(Some(A_WHILE)).unwrap();
    let stalled = backend.write_all(&vec![b'x'; SIZE]).unwrap_err();
    assert_eq!(stalled.kind(), ErrorKind::WouldBlock);
    let proxy = &tier.proxy;
    thread::scope(|scope| {
        scope.spawn(|| give(proxy, &["kick", "ann"]));
        assert_eq!(read_to_close(&mut backend), "b FETCH 1 BODY[]\r\n");
        drop(backend);
    });
    assert_eq!(tier.resets("timeout"), "0.0");
}

#[test]
fn a_backend_that_does_not_close_is_reset_and_counted() {
    let tier = Tier::start();
    let (_client, mut backend) = tier.session();
    give(&tier.proxy, &["move", "ann", &tier.other_backend(&backend)]);
    assert_eq!(read_to_close(&mut backend), "");
    assert!(backend.write_all(b"* 1 EXISTS\r\n").is_err());
    assert_eq!(tier.resets("timeout"), "1.0");
    let address = backend.local_addr().unwrap();
    let line = format!("reset the connection to {address}: the backend has not closed it in time");
    tier.proxy.wait_said(&line);
    tier.proxy.wait_said("its storage: user=<ann>, session=<");
}

#[test]
fn the_session_of_a_client_that_is_gone_lasts_until_the_backend_has_closed() {
    let tier = Tier::start();
    let (client, mut backend) = tier.session();
    drop(client);
    assert_eq!(read_to_close(&mut backend), "");
    let is_listed = list(&tier.proxy, &["sessions"]).len() == 1;
    assert!(is_listed || tier.resets("timeout") == "1.0");
    drop(backend);
    tier.wait_no_session();
}

#[test]
fn a_stop_reads_until_the_backend_has_closed() {
    let tier = Tier::start();
    let (mut client, mut backend) = tier.session();
    // A command without an answer, so that the session lasts until the time is over.
    client.send(b"b SEARCH ALL\r\n");
    backend.peek(&mut [0]).unwrap();
    tier.proxy.signal(Signal::SIGTERM);
    assert_eq!(read_to_close(&mut backend), "b SEARCH ALL\r\n");
    // A socket that the proxy has closed answers the first bytes with a reset, and the next write fails.
    backend.write_all(&vec![b'x'; 1 << 20]).unwrap();
    backend.write_all(b"\r\nb OK done\r\n").unwrap();
    drop(backend);
    tier.proxy.wait_said("stopped");
}
