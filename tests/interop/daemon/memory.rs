//! Slow clients and unfinished handshakes under a real memory cap: a control group where one can be made, else a
//! resource limit.

use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use socket2::{Domain, SockRef, Socket, Type};

use crate::process::limits::login_storms::address;
use crate::process::rig::stage::{lone, lone_site, metric, open_to_all};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::PROGRAM;
use homing_kit::standalone::{Homing, SOON, Site, many_descriptors, wait_until};
use homing_kit::wrong_password;

const CAP: u64 = 128 << 20;
const CLIENTS: usize = 2000;
/// The buffers of the test's own sockets, which would take gigabytes.
const OWN_BUFFER: usize = 16 * 1024;

/// A memory control group below the test's own. It is removed when this is dropped.
struct Group {
    path: PathBuf,
    is_v1: bool,
}

impl Group {
    fn make() -> Option<Group> {
        let own = fs::read_to_string("/proc/self/cgroup").ok()?;
        let v1 = own.lines().find_map(|it| it.split_once(":memory:"));
        let path = match v1 {
            Some((_, group)) => format!("/sys/fs/cgroup/memory{group}"),
            None => format!("/sys/fs/cgroup{}", own.trim().strip_prefix("0::")?),
        };
        let path = PathBuf::from(path).join(format!("homing-test-{}", std::process::id()));
        fs::create_dir(&path).ok()?;
        let group = Group {
            path,
            is_v1: v1.is_some(),
        };
        let limit =
            |file: &str, bytes: u64| fs::write(group.path.join(file), bytes.to_string()).ok();
        if group.is_v1 {
            // Version 1 counts the buffers of sockets apart, and only if they have a limit.
            limit("memory.kmem.tcp.limit_in_bytes", 16 * CAP);
            limit("memory.limit_in_bytes", CAP)?;
        } else {
            limit("memory.max", CAP)?;
        }
        Some(group)
    }

    /// Bytes that the kernel cannot reclaim, with its own.
    fn used(&self) -> u64 {
        let read = |file: &str| fs::read_to_string(self.path.join(file)).unwrap_or_default();
        let number = |text: &str| text.trim().parse::<u64>().unwrap_or(0);
        let stat = read("memory.stat");
        let field = |name: &str| {
            stat.lines()
                .find_map(|it| it.strip_prefix(name))
                .map_or(0, number)
        };
        match self.is_v1 {
            true => {
                field("rss ")
                    + number(&read("memory.kmem.usage_in_bytes"))
                    + number(&read("memory.kmem.tcp.usage_in_bytes"))
            }
            false => number(&read("memory.current")).saturating_sub(field("file ")),
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // The keeper ends a moment after the proxy.
        wait_until("the control group is empty", || {
            fs::remove_dir(&self.path).is_ok()
        });
    }
}

fn start(site: Site, group: Option<&Group>) -> Homing {
    site.write();
    open_to_all(&site);
    let mut command = Command::new("sh");
    match group {
        Some(group) => command
            .args(["-c", "echo $$ > \"$0/cgroup.procs\" && exec \"$@\""])
            .arg(&group.path),
        None => command.args(["-c", "exec prlimit --data=\"$0\" \"$@\"", &CAP.to_string()]),
    };
    command.arg(PROGRAM).args(site.command().get_args());
    Homing::start(site, command)
}

/// A backend that hands over each connection after its login.
fn backend(address: SocketAddr) -> Receiver<TcpStream> {
    let listener = TcpListener::bind(address).unwrap();
    SockRef::from(&listener)
        .set_send_buffer_size(OWN_BUFFER)
        .unwrap();
    let (sender, sessions) = channel();
    thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let sender = sender.clone();
            thread::spawn(move || {
                socket
                    .write_all(b"* OK [CAPABILITY IMAP4rev1 AUTH=PLAIN] ready\r\n")
                    .ok()?;
                for line in BufReader::new(socket.try_clone().ok()?)
                    .lines()
                    .map_while(Result::ok)
                {
                    if let Some(rejection) = wrong_password::imap_rejection(&line) {
                        socket.write_all(rejection.as_bytes()).ok()?;
                        continue;
                    }
                    let answer = format!("{} OK done\r\n", line.split(' ').next()?);
                    socket.write_all(answer.as_bytes()).ok()?;
                    if line.contains(" LOGIN ") {
                        return sender.send(socket).ok();
                    }
                }
                None
            });
        }
    });
    sessions
}

fn connect(number: usize, to: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_recv_buffer_size(OWN_BUFFER).unwrap();
    socket
        .bind(&SocketAddr::from((address(number), 0)).into())
        .unwrap();
    socket.connect(&to.into()).unwrap();
    socket.into()
}

/// Both ends of a session, and how many bytes are under way to its client.
struct Session {
    client: TcpStream,
    backend: TcpStream,
    due: usize,
}

/// Bytes that a call has moved. A connection that has ended fails the test.
fn moved(result: std::io::Result<usize>) -> usize {
    match result {
        Ok(count @ 1..) => count,
        Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
        ended => panic!("a session has ended: {ended:?}"),
    }
}

/// All backends send at once, until no client takes more.
fn flood(sessions: &mut [Session]) {
    wait_until("all sessions stand", || {
        let send = |it: &mut Session| {
            let count = moved(it.backend.write(&[b'x'; 4 * OWN_BUFFER]));
            it.due += count;
            count
        };
        thread::sleep(Duration::from_millis(300));
        // A window opens by some bytes now and then.
        sessions
            .iter_mut()
            .map(send)
            .filter(|&count| count > 0)
            .count()
            < CLIENTS / 100
    });
}

/// Each sends 15 KB of a ClientHello of 16 KB.
fn unfinished_handshakes(to: SocketAddr) -> Vec<TcpStream> {
    let hello = [&[22, 3, 1, 0x3c, 0, 1, 0, 0x40, 0][..], &[0; 0x3c00 - 4]].concat();
    let begin = |number| {
        let mut socket = connect(CLIENTS + number, to);
        // It may be turned away at once.
        let _ = socket.write_all(&hello);
        socket
    };
    (0..CLIENTS).map(begin).collect()
}

#[test]
fn slow_clients_and_unfinished_handshakes_end_no_session_under_a_cap_of_128_mib() {
    many_descriptors();
    let network = Network::claim();
    let [imap, imaps] = [1143, 1993].map(|port| SocketAddr::from((network.address(1), port)));
    let logged_in = backend((network.address(11), 10143).into());
    let site = lone(lone_site(&network))
        .set("imap_backend_port", "10143")
        .set("log_level", "\"warn,homing::daemon=info,homing::cluster=info,homing::admin=info,homing::dovecot=info\"")
        .append(&format!(
            "[[listener]]\ntype = \"imap\"\naddress = \"{imaps}\"\nssl = true\n"
        ));
    let group = Group::make();
    let homing = start(site, group.as_ref());
    let log_in = |number| {
        let client = connect(number, imap);
        let answer = Client::over(client.try_clone().unwrap())
            .0
            .ask(&format!("a LOGIN user{number} secret"));
        assert!(answer.starts_with("a OK"), "{number}: {answer}");
        let backend = logged_in.recv_timeout(SOON).unwrap();
        client.set_nonblocking(true).unwrap();
        backend.set_nonblocking(true).unwrap();
        Session {
            client,
            backend,
            due: 0,
        }
    };
    let mut sessions: Vec<Session> = (0..CLIENTS).map(log_in).collect();
    let early = unfinished_handshakes(imaps);
    wait_until("hundreds of handshakes are held", || {
        metric(&homing.site, "homing_mail_buffer_bytes") > f64::from(200 * (15 << 10))
    });
    flood(&mut sessions);
    let before = metric(&homing.site, "homing_mail_turned_away_total");
    drop(early);
    let handshakes = unfinished_handshakes(imaps);
    wait_until("new clients are turned away", || {
        metric(&homing.site, "homing_mail_turned_away_total") > before
    });
    // The kernel still holds the bytes of handshakes that the proxy is about to close.
    let mut used = 0;
    wait_until(
        "the group is within its cap while all clients stall",
        || {
            used = group
                .as_ref()
                .map_or_else(|| homing.memory() << 10, Group::used);
            used < CAP
        },
    );
    let buffers = metric(&homing.site, "homing_mail_buffer_bytes");
    eprintln!(
        "{} MiB are in use, {:.0} MiB of them count as buffers",
        used >> 20,
        buffers / f64::from(1 << 20)
    );
    assert!(buffers > 0.0);

    let mut buffer = vec![0; 8 * OWN_BUFFER];
    wait_until("each client has all its bytes", || {
        sessions
            .iter_mut()
            .for_each(|it| it.due -= moved(it.client.read(&mut buffer)));
        sessions.iter().all(|it| it.due == 0)
    });
    assert_eq!(metric(&homing.site, "homing_mail_sessions"), CLIENTS as f64);
    drop(handshakes);
    wait_until("the budget is free again", || {
        metric(&homing.site, "homing_mail_buffer_bytes") == 0.0
    });
    log_in(CLIENTS);
}

/// By a resource limit, so that this kind of cap is tested on every machine.
#[test]
fn silent_logins_from_an_unlimited_network_make_room_when_memory_is_short() {
    many_descriptors();
    let network = Network::claim();
    let imap = SocketAddr::from((network.address(1), 1143));
    let _logged_in = backend((network.address(11), 10143).into());
    let site = lone(lone_site(&network))
        .set("imap_backend_port", "10143")
        .set("log_level", "\"info\"")
        .set("mail_unlimited_networks", &format!("\"{}\"", address(0)));
    let homing = start(site, None);
    let begin = |_| {
        let mut socket = connect(0, imap);
        let line = format!("a LOGIN {}", "x".repeat(11_500));
        // It may have had to make room already.
        let _ = socket.write_all(line.as_bytes());
        socket
    };
    let mut silent: Vec<TcpStream> = (0..1500).map(begin).collect();
    wait_until("some make room", || {
        // Room is only made for a client that waits, and all may have been greeted before their bytes were read. The
        // number stays below the limit of connections, which makes room too.
        if silent.len() < 2400 {
            silent.push(begin(0));
        }
        homing.log().contains("no_room")
    });
    let (mut client, _) = Client::over(connect(1, imap));
    assert!(client.ask("a LOGIN ann secret").starts_with("a OK"));
}
