//! Sockets with a ring that does what a test says.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc;
use std::time::Duration;

use tempfile::TempDir;

use super::accept::{CONNS_MAX, CONNS_OF_PEER};
use super::admin_thread::AdminThread;
use super::*;
use crate::DaemonHandles;
use homing_api::features::{CLIENT_GREETING, Features};
use homing_api::{Context, Uncounted};
use homing_cluster::messages::ring::{self, Replies};
use homing_core::ring::{Answer, Request, TierCommand};
use homing_core::snapshot::RingState;
use homing_core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing_core::user_hash::Template;
use homing_core::users::{RemoteUpdate, shard_of};
use homing_core::{BackendSlot, TagId, UserHash, UserKey};
use homing_dovecot::cores::Cores;
use homing_settings::ListenerKind;
use homing_settings::SharedConfig;
use homing_settings::bound_listener::{BoundListener, Service};
use homing_user_table::UserTable;
use homing_wire::admin::GREETING;
use homing_wire::identity::BackendId;

const LIMIT: Duration = Duration::from_secs(20);

struct Stage {
    thread: AdminThread,
    user_table: Arc<UserTable>,
    /// What the ring is asked.
    asked: Arc<Mailbox<ring::Message>>,
    replies: Arc<Replies>,
    /// Lets the settings be read.
    settings: mpsc::Sender<Option<Vec<BackendId>>>,
    dir: TempDir,
}

fn ip(n: u8) -> BackendId {
    [10, 0, 0, n].into()
}

impl Stage {
    /// Backends 10.0.0.1 and 10.0.0.2.
    fn new() -> Stage {
        let config = Config {
            expire_secs: 900,
            username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
            master_user_separator: None,
            hasher: ahash::RandomState::with_seed(1),
        };
        let context = Context {
            ring_port: 9090,
            username_hash: Arc::clone(&config.username_hash),
            names: None,
        };
        let seeds = [1, 2].map(|n| Seed {
            backend: ip(n),
            name: None,
            tag: "",
            weight: 100,
        });
        let mut proxy = SnapshotBuilder::new(config, seeds.into_iter()).unwrap();
        let initial = Arc::new(proxy.snapshot(RingState::alone()));
        let shared_config = SharedConfig::new(homing_settings::Config {
            user_table_limit: 1_000_000,
            auth_login_path: "/nonexistent".into(),
            auth_userdb_path: "/nonexistent".into(),
            ..Default::default()
        });
        let user_table = Arc::new(UserTable::new(Arc::clone(&initial), shared_config, 1).unwrap());
        let asked = Arc::new(Mailbox::new().unwrap());
        let replies = Arc::new(Replies::new().unwrap());
        let (settings, read) = mpsc::channel();
        let read = parking_lot::Mutex::new(read);
        let daemon = DaemonHandles {
            mail: Arc::default(),
            copies: Arc::new(homing_migration::Copies::new(&Default::default())),
            state_disk: Arc::default(),
            state_saver: Arc::default(),
            process: Arc::new(crate::ProcessRecord::new("homing.toml".as_ref())),
            verdict: Default::default(),
            user_map: homing_cluster::user_map::UserMapLoader::new(
                Arc::clone(&user_table),
                Arc::new(homing_proxy::registry::Registry::default()),
            ),
            ring_history: Arc::default(),
            health: Arc::new(homing_cluster::messages::health::HealthHandle::new().unwrap()),
            user_table: Arc::clone(&user_table),
            cores: Arc::new(Cores::new(0, 1).unwrap()),
            ring: Arc::clone(&asked),
        };
        let thread = AdminThread::new(Setup {
            daemon: Arc::new(daemon),
            initial,
            configured: Arc::new(move || read.lock().recv_timeout(LIMIT).unwrap()),
            count: Arc::new(|_| Err(Uncounted::Unknown("nobody tells".to_owned()))),
            context,
            replies: Arc::clone(&replies),
        })
        .unwrap();
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("admin")).unwrap();
        listener.set_nonblocking(true).unwrap();
        accept(&thread, 0, listener.into(), Gate::default());
        Stage {
            thread,
            user_table,
            asked,
            replies,
            settings,
            dir,
        }
    }

    fn connect(&self) -> UnixStream {
        let stream = UnixStream::connect(self.dir.path().join("admin")).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        stream
    }

    /// A client that has said hello.
    fn client(&self) -> UnixStream {
        let mut stream = self.connect();
        stream.write_all(GREETING).unwrap();
        assert_eq!(read(&mut stream, GREETING.len()).as_bytes(), GREETING);
        stream
    }

    /// The next request that the ring is asked.
    fn request(&self) -> (Ticket, Request) {
        let end = clock::mono().after(LIMIT.as_secs() * Mono::SECOND);
        while clock::mono() < end {
            // The logs of others come as well.
            let is_request = |it: &ring::Message| !matches!(it, ring::Message::Audit(_));
            let mut messages = self.asked.take().into_iter().filter(is_request);
            if let Some(ring::Message::Request(ticket, request)) = messages.next() {
                assert!(messages.next().is_none(), "one at a time");
                return (ticket, request);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("the ring was asked nothing");
    }

    fn answer(&self, ticket: Ticket) {
        let done = ring::Reply::Answer(Answer::Done);
        self.replies.send((ticket, done));
    }

    fn add_users(&self, count: u32) {
        let snapshot = self.user_table.snapshot();
        for n in 0..count {
            // Spread over all shards.
            let hash = UserHash(n.wrapping_mul(0x9e37_79b1).max(1));
            let (tag, backend) = (TagId(0), BackendSlot((n % 2) as u16));
            let heard = RemoteUpdate {
                key: UserKey { tag, hash },
                backend,
                stamp: None,
                weak: false,
                from: 0,
                past: Default::default(),
                handed: false,
                started: homing_core::Wall(0),
            };
            let now = clock::wall();
            self.user_table.with_shard(shard_of(hash), |shard| {
                shard.hear(heard, now, &snapshot, || self.user_table.room())
            });
        }
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        self.thread.leave();
    }
}

fn read(stream: &mut impl std::io::Read, length: usize) -> String {
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).unwrap();
    String::from_utf8(bytes).unwrap()
}

fn rest(mut stream: impl std::io::Read) -> String {
    let mut text = String::new();
    // A peer that closes with our bytes unread resets the connection.
    let _ = stream.read_to_string(&mut text);
    text
}

#[test]
fn lists_lookups_and_requests_are_answered_in_their_order() {
    let stage = Stage::new();
    stage.add_users(10);
    let mut client = stage.client();
    let lines = "HOST-LIST\nHOST-UP\t10.0.0.1\nUSER-LOOKUP\t0\nUSER-LIST\t10.0.0.9\n";
    client.write_all(lines.as_bytes()).unwrap();
    let (ticket, request) = stage.request();
    assert_eq!(request, Request::Command(TierCommand::Up(ip(1))));
    stage.answer(ticket);
    client.shutdown(Shutdown::Write).unwrap();
    let said = rest(client);
    let hosts = "10.0.0.1\t100\t5\t\tU\t0\n10.0.0.2\t100\t5\t\tU\t0\n\n";
    assert!(
        said.starts_with(&format!("{hosts}OK\n\t0\t10.0.0.")),
        "{said}"
    );
    assert!(said.ends_with("\n\n"), "{said}");
}

const DOWN: &str = r#"{"ChangeBackend":{"backend":"10.0.0.1","change":"down"}}"#;

#[test]
fn an_operation_runs_in_the_daemon_before_the_next_command() {
    let stage = Stage::new();
    let mut client = stage.connect();
    client.write_all(CLIENT_GREETING).unwrap();
    write!(client, "\nHOMING-REQUEST\t{DOWN}\nHOMING-SESSIONS-LEFT\n").unwrap();
    let (ticket, request) = stage.request();
    assert_eq!(request, Request::Command(TierCommand::Down(ip(1))));
    stage.answer(ticket);
    let lines = Vec::from_iter(BufReader::new(client).lines().take(7).map(Result::unwrap));
    assert!(Features::read(lines[1].as_bytes()).unwrap().is_homing);
    assert_eq!(lines[3], r#"{"Step":{"HOST-DOWN":"10.0.0.1"}}"#);
    assert!(lines[5].contains(r#""state":"done""#), "{lines:?}");
    assert_eq!(lines[6], "NOTFOUND");
}

#[test]
fn a_long_restore_runs_in_the_daemon_with_its_changes_at_once() {
    let stage = Stage::new();
    let mut client = stage.client();
    let removed = Vec::from_iter((0..2000).map(|n| format!("10.1.{}.{}", n / 256, n % 256)));
    let backends = [1, 2]
        .map(|n| serde_json::json!({ "address": ip(n).to_string(), "vhosts": 50, "state": "up" }));
    let dump = serde_json::json!({ "format": 1, "backends": backends, "removed": removed });
    let fields = format!(r#"{{"dump":{dump},"remove_others":false,"dry_run":false}}"#);
    writeln!(client, "HOMING-REQUEST\t{{\"RestoreBackends\":{fields}}}").unwrap();
    let end = clock::mono() + LIMIT;
    let mut tickets = Vec::new();
    while tickets.len() < 2 {
        assert!(clock::mono() < end, "the ring was not asked for both");
        for message in stage.asked.take() {
            if let ring::Message::Request(ticket, _) = message {
                tickets.push(ticket);
            }
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    tickets.into_iter().for_each(|ticket| stage.answer(ticket));
    let lines = Vec::from_iter(BufReader::new(client).lines().take(5).map(Result::unwrap));
    let kinds = Vec::from_iter(lines.iter().filter_map(|line| line.split('"').nth(1)));
    assert_eq!(kinds, ["Step", "Step", "Restored", "Restored", "Ok"]);
}

#[test]
fn an_operation_begins_no_step_after_its_client_has_hung_up() {
    let stage = Stage::new();
    let mut client = stage.client();
    // The first command holds the operation back until another client has seen the thread take a turn.
    write!(client, "HOST-UP\t10.0.0.2\nHOMING-REQUEST\t{DOWN}\n").unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let (ticket, _) = stage.request();
    drop(stage.client());
    stage.answer(ticket);
    assert_eq!(rest(client), "OK\n{\"Returned\":[]}\n");
    assert!(stage.asked.take().is_empty());
}

#[test]
fn a_move_of_user_hash_0_ends_the_connection_after_the_earlier_replies() {
    let stage = Stage::new();
    let mut client = stage.client();
    let lines = b"USER-LIST\nUSER-MOVE\t0\t10.0.0.1\nHOST-LIST\n";
    client.write_all(lines).unwrap();
    assert_eq!(rest(client), "\n");
    assert!(stage.asked.take().is_empty());
}

#[test]
fn the_words_of_a_request_in_the_log_are_no_command() {
    let stage = Stage::new();
    let mut client = stage.client();
    writeln!(client, "HOMING-REQUEST\t{{\"Leave\":{{\"gentle\":5}}}}").unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let json = r#"{"Err":{"detail":"this Homing has no mail listener","kind":"not_found"}}"#;
    assert_eq!(rest(client), format!("{json}\n"));
    let Some(ring::Message::Audit(entry)) = stage.asked.take().into_iter().next() else {
        panic!("the request is not logged");
    };
    assert_eq!(entry.command.to_string(), "HOMING-LEAVE 5");
    for line in [
        "HOMING-LEAVE\t5",
        "HOMING-JOIN",
        "HOMING-BAN\t192.0.2.7\t60",
        "HOMING-BAN-END\t192.0.2.7",
    ] {
        let mut client = stage.client();
        writeln!(client, "{line}").unwrap();
        assert_eq!(rest(client), "", "{line}");
        assert!(stage.asked.take().is_empty(), "{line}");
    }
}

#[test]
fn whoever_waits_keeps_nobody_else_waiting() {
    let stage = Stage::new();
    let (mut ordered, mut removed) = (stage.client(), stage.client());
    ordered.write_all(b"HOST-DOWN\t10.0.0.1\n").unwrap();
    let (ticket, _) = stage.request();
    removed.write_all(b"HOST-LIST-REMOVED\n").unwrap();
    let mut other = stage.client();
    other.write_all(b"USER-LIST\n").unwrap();
    assert_eq!(read(&mut other, 1), "\n");
    stage.settings.send(Some(vec![ip(1), ip(9)])).unwrap();
    assert_eq!(read(&mut removed, 10), "10.0.0.9\n\n");
    stage.answer(ticket);
    assert_eq!(read(&mut ordered, 3), "OK\n");
    // The settings are wrong: nothing of the start has gone.
    removed.write_all(b"HOST-LIST-REMOVED\n").unwrap();
    stage.settings.send(None).unwrap();
    assert_eq!(read(&mut removed, 1), "\n");
}

#[test]
fn a_client_that_has_gone_is_obeyed() {
    let stage = Stage::new();
    let mut client = stage.connect();
    client.write_all(GREETING).unwrap();
    client.write_all(b"HOST-DOWN\t10.0.0.1\n").unwrap();
    let (ticket, _) = stage.request();
    // More than may wait inside, and nothing is read.
    let lines = b"HOST-FLUSH\t10.0.0.2\n".repeat(2000);
    client.write_all(&lines).unwrap();
    drop(client);
    stage.answer(ticket);
    for _ in 0..2000 {
        let (ticket, request) = stage.request();
        assert_eq!(request, Request::Command(TierCommand::ForgetUsers(ip(2))));
        stage.answer(ticket);
    }
}

#[test]
fn a_long_list_is_written_as_it_is_read() {
    const COUNT: u32 = 200_000;
    let stage = Stage::new();
    stage.add_users(COUNT);
    let mut slow = stage.client();
    slow.write_all(b"USER-LIST\nUSER-LIST\t10.0.0.1\n").unwrap();
    assert_eq!(read(&mut slow, 1).len(), 1);
    // It reads nothing more for now; others are served.
    let mut other = stage.client();
    other.write_all(b"USER-LIST\nHOST-LIST\n").unwrap();
    other.shutdown(Shutdown::Write).unwrap();
    let said = rest(other);
    let (users, hosts) = said.split_once("\n\n").unwrap();
    assert_eq!(users.lines().count(), COUNT as usize);
    let half = COUNT / 2;
    assert!(
        hosts.starts_with(&format!("10.0.0.1\t100\t{half}\t")),
        "{hosts}"
    );
    slow.shutdown(Shutdown::Write).unwrap();
    let said = rest(slow);
    let (all, some) = said.split_once("\n\n").unwrap();
    assert_eq!(all.lines().count(), COUNT as usize);
    assert_eq!(some.trim_end().lines().count(), half as usize);
    assert!(
        some.trim_end()
            .lines()
            .all(|row| row.ends_with("\t10.0.0.1"))
    );
}

fn accept(thread: &AdminThread, number: usize, fd: OwnedFd, gate: Gate) {
    let listener = BoundListener {
        gate,
        ..BoundListener::open(fd, ListenerKind::Admin)
    };
    thread.listen(number, listener).unwrap();
}

/// Has clients with these addresses let in over TCP.
fn listen(stage: &Stage, allow: &str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let to = listener.local_addr().unwrap();
    let gate = Gate::new(ListenerKind::Admin, &[allow.parse().unwrap()]);
    accept(&stage.thread, 1, listener.into(), gate);
    to
}

/// A connection from 127.0.0.`last`.
fn from(last: u8, to: SocketAddr) -> TcpStream {
    let domain = socket2::Domain::IPV4;
    let socket = socket2::Socket::new(domain, socket2::Type::STREAM, None).unwrap();
    let own = SocketAddr::from((Ipv4Addr::new(127, 0, 0, last), 0));
    socket.bind(&own.into()).unwrap();
    socket.connect(&to.into()).unwrap();
    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream
}

#[test]
fn only_clients_of_the_allowed_networks_are_let_in() {
    let stage = Stage::new();
    let to = listen(&stage, "127.0.0.8/29");
    assert_eq!(rest(from(7, to)), "");
    let mut client = from(9, to);
    client.write_all(GREETING).unwrap();
    client.write_all(b"USER-LIST\nbye\n").unwrap();
    assert_eq!(rest(client).as_bytes(), [GREETING, b"\n"].concat());
}

#[test]
fn one_address_takes_not_all_connections() {
    let stage = Stage::new();
    let to = listen(&stage, "127.0.0.0/8");
    let greeted = |last| {
        let mut client = from(last, to);
        assert_eq!(read(&mut client, GREETING.len()).as_bytes(), GREETING);
        client
    };
    let mut clients: Vec<_> = (0..CONNS_OF_PEER).map(|_| greeted(7)).collect();
    for _ in 0..CONNS_MAX {
        assert_eq!(rest(from(7, to)), "", "it has its share");
    }
    // Others are let in, and it is as soon as one of its own has gone.
    greeted(8);
    let mut last = clients.pop().unwrap();
    last.write_all(GREETING).unwrap();
    last.write_all(b"bye\n").unwrap();
    rest(last);
    greeted(7);
}

#[test]
fn too_many_wait_until_some_have_gone() {
    let stage = Stage::new();
    let mut clients: Vec<_> = (0..CONNS_MAX).map(|_| stage.client()).collect();
    let mut late: Vec<_> = (0..10).map(|_| stage.connect()).collect();
    late[0]
        .set_read_timeout(Some(Duration::from_millis(200)))
        .unwrap();
    assert!(late[0].read(&mut [0]).is_err(), "nobody greets it yet");
    late[0].set_read_timeout(Some(LIMIT)).unwrap();
    clients.truncate(CONNS_MAX - 10);
    for client in &mut late {
        assert_eq!(read(client, GREETING.len()).as_bytes(), GREETING);
    }
    clients[0].write_all(b"USER-LIST\n").unwrap();
    assert_eq!(read(&mut clients[0], 1), "\n");
}
