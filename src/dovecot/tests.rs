//! Turns of a relay, with a client and an auth that a test speaks for.

use std::io::{ErrorKind, Read as _, Write as _};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};

use super::*;
use homing_core::lookup::Socket;
use homing_kit::clock::{PATIENCE, wait_for, wait_until};
use homing_kit::dead_socket;
use homing_kit::drivers::{self, NewDriver};
use homing_kit::user_table::with_backends;
use homing_os::wake::Wake;
use homing_settings::Config;

/// A few turns, which usually pass on all that there is to read. Only silence may be asserted after them.
fn turn(relay: &mut Relay) {
    for _ in 0..4 {
        relay.wait(Duration::from_millis(1)).unwrap();
        assert!(relay.next_event().is_none());
        relay.end_turn();
    }
}

fn turn_until(relay: &mut Relay, what: &str, mut is_done: impl FnMut(&Relay) -> bool) {
    wait_until(what, PATIENCE, || {
        turn(relay);
        is_done(relay)
    });
}

/// Turns until the relay has connected to `listener`.
fn accept(relay: &mut Relay, listener: &UnixListener) -> UnixStream {
    listener.set_nonblocking(true).unwrap();
    let (auth, _) = wait_for("a connection to auth", PATIENCE, || {
        turn(relay);
        listener.accept().ok()
    });
    auth.set_nonblocking(true).unwrap();
    auth
}

fn relay(user_table: &Arc<UserTable>, new: NewDriver) -> (Relay, Wake) {
    let wake = Wake::new().unwrap();
    let setup = Setup {
        io: new(wake.as_fd()).unwrap(),
        user_table: Arc::clone(user_table),
        waits: Arc::new(Waits::default()),
        waker: Arc::new(drop),
        seed: 1,
    };
    (Relay::new(setup), wake)
}

/// What has come, without waiting for more.
fn heard(stream: &mut UnixStream) -> String {
    let mut bytes = [0; 1024];
    match stream.read(&mut bytes) {
        Ok(count) => String::from_utf8(bytes[..count].to_vec()).unwrap(),
        Err(error) if error.kind() == ErrorKind::WouldBlock => String::new(),
        Err(error) => panic!("{error}"),
    }
}

/// Turns until at least `count` lines have come, and returns all that has.
fn read_lines(relay: &mut Relay, stream: &mut UnixStream, count: usize) -> String {
    let mut text = String::new();
    turn_until(relay, "lines from the relay", |_| {
        text += &heard(stream);
        text.matches('\n').count() >= count
    });
    text
}

/// A relay with one login process and its connection to auth.
struct Rig {
    relay: Relay,
    user_table: Arc<homing_user_table::UserTable>,
    client: UnixStream,
    auth: UnixStream,
    _files: tempfile::TempDir,
    _wake: Wake,
}

impl Rig {
    /// `minor`: of the protocol that auth speaks.
    fn new(driver: NewDriver, minor: u32) -> Rig {
        Rig::with(driver, minor, 1)
    }

    /// A rig with this many backends.
    fn with(driver: NewDriver, minor: u32, backends: u8) -> Rig {
        let files = tempfile::tempdir().unwrap();
        let path = files.path().join("auth");
        let listener = UnixListener::bind(&path).unwrap();
        let user_table = with_backends(backends);
        user_table.config().store(Config {
            auth_login_path: path.clone(),
            lookup_timeout: Duration::from_secs(60),
            ..Config::default()
        });
        let user_table = Arc::new(user_table);
        let (mut relay, wake) = relay(&user_table, driver);
        let (mut client, ours) = UnixStream::pair().unwrap();
        ours.set_nonblocking(true).unwrap();
        client.set_nonblocking(true).unwrap();
        relay.adopt(Role::Relay(Socket::Login), ours.into());
        client.write_all(b"VERSION\t1\t4\n").unwrap();
        let auth = accept(&mut relay, &listener);
        let mut rig = Rig {
            relay,
            user_table,
            client,
            auth,
            _files: files,
            _wake: wake,
        };
        let version = format!("VERSION\t1\t{minor}\n");
        assert_eq!(rig.answered(&version), version);
        read_lines(&mut rig.relay, &mut rig.auth, 1);
        rig
    }

    /// What auth hears about what the client says.
    fn asked(&mut self, text: &str) -> String {
        self.client.write_all(text.as_bytes()).unwrap();
        read_lines(&mut self.relay, &mut self.auth, text.lines().count())
    }

    /// What the client hears about what auth says.
    fn answered(&mut self, text: &str) -> String {
        self.auth.write_all(text.as_bytes()).unwrap();
        read_lines(&mut self.relay, &mut self.client, text.lines().count())
    }

    /// Asserts that the client hears nothing of what auth says, and that this many lookups wait then.
    fn assert_withheld(&mut self, text: &str, parked: usize) {
        self.auth.write_all(text.as_bytes()).unwrap();
        turn_until(&mut self.relay, "the count of parked lookups", |relay| {
            relay.cx.parking.len() == parked
        });
        assert_eq!(heard(&mut self.client), "");
    }
}

const CANCEL: &str = "CANCEL\t1\n";

#[test]
fn a_lookup_that_waits_is_forgotten_when_its_client_takes_it_back() {
    for driver in drivers::available() {
        let mut rig = Rig::with(driver, 4, 0);
        rig.asked("AUTH\t1\tPLAIN\tresp=\nAUTH\t2\tPLAIN\tresp=\n");
        let waits = "\tuser=ann\tproxy\n";
        rig.assert_withheld(&format!("OK\t1{waits}OK\t2{waits}"), 2);
        assert_eq!(rig.asked(CANCEL), CANCEL);
        assert_eq!(rig.relay.cx.parking.len(), 1, "the other one waits on");
        assert_eq!(rig.answered("CANCELLED\t1\n"), "CANCELLED\t1\n");
    }
}

#[test]
fn nobody_is_placed_for_a_request_that_was_taken_back() {
    for driver in drivers::available() {
        let mut rig = Rig::new(driver, 4);
        rig.asked("AUTH\t1\tPLAIN\tresp=\n");
        rig.asked(CANCEL);
        // Auth had answered before it heard that.
        rig.assert_withheld("OK\t1\tuser=ann\tproxy\n", 0);
        assert_eq!(rig.user_table.users(), 0);
        // The same number again is another request.
        rig.asked("AUTH\t1\tPLAIN\tresp=\n");
        assert!(rig.answered("OK\t1\tuser=ann\tproxy\n").contains("host="));
        assert_eq!(rig.user_table.users(), 1);
    }
}

#[test]
fn a_name_that_would_blind_anvil_is_turned_away() {
    let name = "x".repeat(980);
    for (minor, fields, let_in) in [(2, "\tproxy", true), (3, "\tproxy", false), (3, "", false)] {
        let mut rig = Rig::new(driver::by_epoll, minor);
        rig.asked("AUTH\t1\tPLAIN\tresp=\n");
        let answer = rig.answered(&format!("OK\t1\tuser={name}{fields}\n"));
        assert_eq!(answer.starts_with("OK\t1\t"), let_in, "{answer}");
        assert_eq!(answer.contains("name is too long"), !let_in, "{answer}");
        assert_eq!(rig.user_table.users(), u64::from(let_in));
        // Auth keeps the request of a user who is not proxied.
        let said = if fields.is_empty() { CANCEL } else { "" };
        let count = said.lines().count();
        assert_eq!(read_lines(&mut rig.relay, &mut rig.auth, count), said);
    }
}

/// Auth restarts just then: what the client has said is kept, and it may leave.
#[test]
fn a_client_waits_for_an_auth_that_is_not_there_yet() {
    for driver in drivers::available() {
        let files = tempfile::tempdir().unwrap();
        let path = files.path().join("auth");
        dead_socket::at_path(&path);
        let shared = with_backends(1);
        shared.config().store(Config {
            auth_login_path: path.clone(),
            ..Config::default()
        });
        let (mut relay, _wake) = relay(&Arc::new(shared), driver);
        let mut clients = [(); 2].map(|()| {
            let (mut client, ours) = UnixStream::pair().unwrap();
            ours.set_nonblocking(true).unwrap();
            client.set_nonblocking(true).unwrap();
            relay.adopt(Role::Relay(Socket::Login), ours.into());
            client.write_all(b"VERSION\t1\t2\n").unwrap();
            client
        });
        turn(&mut relay);
        assert_eq!(relay.connections(), 2);
        clients[0].write_all(b"CPID\t7\n").unwrap();
        std::fs::remove_file(&path).unwrap();
        let listener = UnixListener::bind(&path).unwrap();
        // Both are tried again within a tenth of a second.
        let mut auths = [(); 2].map(|()| accept(&mut relay, &listener));
        let mut said = [String::new(), String::new()];
        turn_until(&mut relay, "auth has all lines", |_| {
            for (text, auth) in said.iter_mut().zip(&mut auths) {
                text.push_str(&heard(auth));
            }
            said.concat().matches('\n').count() >= 3
        });
        said.sort();
        assert_eq!(said, ["VERSION\t1\t2\n", "VERSION\t1\t2\nCPID\t7\n"]);
        drop(clients);
        turn_until(&mut relay, "both have left", |relay| {
            relay.connections() == 0
        });
    }
}

/// Auth hangs, and clients that have asked much leave: their connections do not stay.
#[test]
fn a_client_that_leaves_a_hanging_auth_is_seen_to_leave() {
    for driver in drivers::available() {
        let mut rig = Rig::new(driver, 4);
        let line = format!("AUTH\t1\tPLAIN\tresp={}\n", "x".repeat(1000));
        let end = clock::mono().after(30 * Mono::SECOND);
        // Until nothing more is read from it.
        let mut refused = 0;
        while refused < 3 && clock::mono() < end {
            match rig.client.write(line.as_bytes()) {
                Ok(_) => refused = 0,
                Err(_) => refused += 1,
            }
            turn(&mut rig.relay);
        }
        assert_eq!(refused, 3);
        drop(rig.client);
        while rig.relay.connections() > 0 && clock::mono() < end {
            rig.relay.wait(Duration::from_millis(100)).unwrap();
            assert!(rig.relay.next_event().is_none());
            rig.relay.end_turn();
        }
        assert_eq!(rig.relay.connections(), 0);
    }
}
