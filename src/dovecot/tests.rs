//! Turns of a relay, with a client and an auth that a test speaks for.

use std::io::{ErrorKind, Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};

use super::*;
use homing_core::lookup::Socket;
use homing_kit::user_table::with_backends;
use homing_os::wake::Wake;
use homing_settings::Config;

type New = fn(BorrowedFd<'_>) -> io::Result<driver::Any>;
const DRIVERS: [New; 2] = [driver::by_epoll, driver::by_io_uring];

/// Turns until all that was there to read has been passed on.
fn turn(relay: &mut Relay) {
    for _ in 0..4 {
        relay.wait(Duration::from_millis(1)).unwrap();
        assert!(relay.next_event().is_none());
        relay.end_turn();
    }
}

fn relay(user_table: &Arc<UserTable>, new: New) -> (Relay, Wake) {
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
    fn new(driver: New, minor: u32) -> Rig {
        Rig::with(driver, minor, 1)
    }

    /// A rig with this many backends.
    fn with(driver: New, minor: u32, backends: u8) -> Rig {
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
        turn(&mut relay);
        let (auth, _) = listener.accept().unwrap();
        auth.set_nonblocking(true).unwrap();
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
        heard(&mut rig.auth);
        rig
    }

    /// What auth hears about what the client says.
    fn asked(&mut self, text: &str) -> String {
        self.client.write_all(text.as_bytes()).unwrap();
        turn(&mut self.relay);
        heard(&mut self.auth)
    }

    /// What the client hears about what auth says.
    fn answered(&mut self, text: &str) -> String {
        self.auth.write_all(text.as_bytes()).unwrap();
        turn(&mut self.relay);
        heard(&mut self.client)
    }
}

const CANCEL: &str = "CANCEL\t1\n";

#[test]
fn a_lookup_that_waits_is_forgotten_when_its_client_takes_it_back() {
    for driver in DRIVERS {
        let mut rig = Rig::with(driver, 4, 0);
        rig.asked("AUTH\t1\tPLAIN\tresp=\nAUTH\t2\tPLAIN\tresp=\n");
        let waits = "\tuser=ann\tproxy\n";
        assert_eq!(rig.answered(&format!("OK\t1{waits}OK\t2{waits}")), "");
        assert_eq!(rig.relay.cx.parking.len(), 2);
        assert_eq!(rig.asked(CANCEL), CANCEL);
        assert_eq!(rig.relay.cx.parking.len(), 1, "the other one waits on");
        assert_eq!(rig.answered("CANCELLED\t1\n"), "CANCELLED\t1\n");
    }
}

#[test]
fn nobody_is_placed_for_a_request_that_was_taken_back() {
    for driver in DRIVERS {
        let mut rig = Rig::new(driver, 4);
        rig.asked("AUTH\t1\tPLAIN\tresp=\n");
        rig.asked(CANCEL);
        // Auth had answered before it heard that.
        assert_eq!(rig.answered("OK\t1\tuser=ann\tproxy\n"), "");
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
        assert_eq!(heard(&mut rig.auth), said);
    }
}

/// Auth restarts just then: what the client has said is kept, and it may leave.
#[test]
fn a_client_waits_for_an_auth_that_is_not_there_yet() {
    for driver in DRIVERS {
        let files = tempfile::tempdir().unwrap();
        let path = files.path().join("auth");
        drop(UnixListener::bind(&path).unwrap());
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
        listener.set_nonblocking(true).unwrap();
        // Both are tried again within a tenth of a second.
        let end = clock::mono().after(30 * Mono::SECOND);
        let mut auths = Vec::new();
        while auths.len() < 2 && clock::mono() < end {
            turn(&mut relay);
            auths.extend(listener.accept().map(|(auth, _)| auth));
        }
        turn(&mut relay);
        let said = auths.iter_mut().map(|auth| {
            auth.set_nonblocking(true).unwrap();
            heard(auth)
        });
        let mut said: Vec<String> = said.collect();
        said.sort();
        assert_eq!(said, ["VERSION\t1\t2\n", "VERSION\t1\t2\nCPID\t7\n"]);
        drop(clients);
        turn(&mut relay);
        assert_eq!(relay.connections(), 0);
    }
}

/// Auth hangs, and clients that have asked much leave: their connections do not stay.
#[test]
fn a_client_that_leaves_a_hanging_auth_is_seen_to_leave() {
    for driver in DRIVERS {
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
