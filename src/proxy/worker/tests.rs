//! Mail threads with real sockets and no ring, so that a test decides which events they get.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::time::Duration;

use homing_core::ring::{Input, Kick, Limits, Now, Output, Ring, Table, Tls};
use homing_core::snapshot::{RingState, Snapshot};
use homing_core::snapshot_builder::SnapshotBuilder;
use homing_core::users::{Shard, shard_of};
use homing_core::{Refusal, TagId, UserHash, UserKey};
use homing_mail::Protocol;
use homing_net::clock;
use homing_net::threads::{self, Cpus};
use homing_settings::{Config, ListenAddress, Listener, ListenerKind, SharedConfig};
use homing_shared::local_proxy::LocalProxy as _;
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;
use nix::poll::PollFlags;

use crate::config::ServiceBuilder;
use crate::registry::{LoginGuard, Registry, SessionInfo, SessionOwner, SessionProtocol};
use crate::relay::FOUND_BY_SWEEP;
use crate::{MailThreads, SpawnMail};

const BACKENDS: [[u8; 4]; 2] = [[127, 0, 0, 1], [127, 0, 0, 2]];

struct Rig {
    mail: MailThreads,
    listener: TcpListener,
    registry: Arc<Registry>,
    user_table: Arc<UserTable>,
    director: SnapshotBuilder,
}

/// An IMAP backend that answers every command with OK and its own address.
fn serve(backend: TcpListener) {
    std::thread::spawn(move || {
        for mut proxy in backend.incoming().map_while(Result::ok) {
            std::thread::spawn(move || {
                write!(proxy, "* OK [CAPABILITY IMAP4rev1] ready\r\n")?;
                let here = proxy.local_addr()?.ip();
                for line in BufReader::new(proxy.try_clone()?).lines() {
                    let line = line?;
                    let tag = line.split(' ').next().unwrap_or_default();
                    proxy.write_all(
                        format!("{tag} OK [CAPABILITY IMAP4rev1] done at {here}\r\n").as_bytes(),
                    )?;
                }
                std::io::Result::Ok(())
            });
        }
    });
}

impl Rig {
    /// Only the first backend listens, and only that one is up.
    fn start() -> Rig {
        let bind = || TcpListener::bind(SocketAddr::from((BACKENDS[0], 0))).unwrap();
        let (listener, backend) = (bind(), bind());
        listener.set_nonblocking(true).unwrap();
        let address = ListenAddress::Tcp(listener.local_addr().unwrap());
        let config = SharedConfig::new(Config {
            listeners: vec![Listener::new(
                ListenerKind::Mail(Protocol::Imap),
                address,
                0,
            )],
            backend_port: Protocol::ALL.map(|_| backend.local_addr().unwrap().port()),
            ..Default::default()
        });
        serve(backend);
        let mut director = homing_kit::user_table::director(&BACKENDS.map(|ip| (ip.into(), "")));
        director
            .change_backends()
            .down(BACKENDS[1].into(), clock::wall())
            .unwrap();
        let snapshot = Arc::new(director.snapshot(RingState::alone()));
        let user_table = Arc::new(UserTable::new(snapshot, config.clone(), 1).unwrap());
        let (services, registry) = (ServiceBuilder::of(&config).unwrap(), Arc::default());
        let spawn: SpawnMail = |_, work| threads::spawn("mail", Cpus::All, work);
        let mail = MailThreads::start(services, &user_table, &registry, 2, spawn).unwrap();
        mail.listen(0, listener.try_clone().unwrap().into(), Protocol::Imap)
            .unwrap();
        Rig {
            mail,
            listener,
            registry,
            user_table,
            director,
        }
    }

    fn connect(&self) -> TcpStream {
        let client = TcpStream::connect(self.listener.local_addr().unwrap()).unwrap();
        client
            .set_read_timeout(Some(Duration::from_secs(60)))
            .unwrap();
        client
    }

    fn log_in(&self) -> (TcpStream, UserKey) {
        let mut client = self.connect();
        read_line(&client, "* OK");
        client.write_all(b"a LOGIN ann secret\r\n").unwrap();
        read_line(&client, "a OK");
        let hash = self.registry.sessions.of_name(b"ann")[0].about.hash;
        (
            client,
            UserKey {
                tag: TagId(0),
                hash,
            },
        )
    }

    /// Gives the user the second backend, in the table alone.
    fn move_user(&self, key: UserKey) {
        let (snapshot, now) = (self.user_table.snapshot(), clock::wall());
        let to = self
            .director
            .backends()
            .find(BACKENDS[1].into())
            .unwrap()
            .slot;
        self.user_table.with_shard(shard_of(key.hash), |shard| {
            shard
                .start_move(key, to, now, &snapshot, 0, || Ok(()))
                .unwrap();
            shard.end_move(key, now, &snapshot);
        });
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        self.mail.leave();
    }
}

fn read_line(client: &TcpStream, start: &str) {
    let mut lines = BufReader::new(client).lines();
    assert!(
        lines.any(|line| line.unwrap().starts_with(start)),
        "{start}"
    );
}

fn assert_closed(mut client: TcpStream) {
    assert_eq!(client.read_to_end(&mut Vec::new()).unwrap(), 0);
}

#[test]
fn the_sweep_ends_and_counts_only_a_session_that_no_kick_has_reached() {
    let rig = Rig::start();
    let (client, key) = rig.log_in();
    rig.move_user(key);
    assert_closed(client);
    assert_eq!(FOUND_BY_SWEEP.get(), 1);

    let rig = Rig::start();
    let (client, key) = rig.log_in();
    rig.move_user(key);
    rig.registry.kick(&Kick::Moved(key));
    assert_closed(client);
    assert_eq!(FOUND_BY_SWEEP.get(), 1);
}

#[test]
fn the_sessions_of_displaced_users_end_without_the_sweep() {
    for is_named in [true, false] {
        let rig = Rig::start();
        let (client, key) = rig.log_in();
        rig.move_user(key);
        rig.registry.check_places(is_named.then_some(key.hash));
        assert_closed(client);
        assert_eq!(FOUND_BY_SWEEP.get(), 0);
    }
}

/// The mail threads' user table, as a ring sees it.
struct RingTable(Arc<UserTable>);

impl Table for RingTable {
    fn publish(&mut self, snapshot: &Arc<Snapshot>) {
        self.0.publish(Arc::clone(snapshot));
    }

    fn with<R>(&mut self, shard: usize, action: impl FnOnce(&mut Shard) -> R) -> R {
        self.0.with_shard(shard, action)
    }

    fn room(&self) -> Result<(), Refusal> {
        self.0.room()
    }
}

fn now() -> Now {
    Now {
        mono: clock::mono(),
        wall: clock::wall(),
    }
}

/// A ring of one director that takes over the rig's backends, and publishes to its user table.
fn start_ring(rig: &mut Rig) -> (Ring, RingTable) {
    let limit = Duration::from_secs(60);
    let limits = Limits {
        ping_idle: limit,
        ping_max: limit,
        kick_delay: limit,
        move_limit: limit,
        max_parallel_moves: 1,
        max_parallel_kicks: 1,
        output_buffer: 1 << 20,
        flush_script: false,
        tls: Tls::Off,
        jitter: 0,
    };
    let backends = std::mem::replace(&mut rig.director, homing_kit::user_table::director(&[]));
    let me = MemberId::new([127, 0, 0, 1].into(), 0);
    let mut ring = Ring::new(backends, me, [], limits, now()).unwrap();
    let mut table = RingTable(Arc::clone(&rig.user_table));
    ring.handle(Input::Start, now(), &mut table);
    (ring, table)
}

fn assert_served_at(mut client: &TcpStream, address: IpAddr) {
    client.write_all(b"b NOOP\r\n").unwrap();
    let mut reply = String::new();
    BufReader::new(client).read_line(&mut reply).unwrap();
    assert!(reply.ends_with(&format!(" at {address}\r\n")), "{reply}");
}

#[test]
fn logins_follow_a_backends_locator_and_no_user_moves() {
    let mut rig = Rig::start();
    let (mut ring, mut table) = start_ring(&mut rig);
    let backend = BackendId::from(BACKENDS[0]);
    let port = rig.user_table.config().current().backend_port[0];
    let [first, second] = [3, 4].map(|last| IpAddr::from([127, 0, 0, last]));
    for address in [first, second] {
        serve(TcpListener::bind((address, port)).unwrap());
    }
    let home = |key: UserKey| rig.user_table.home_of(key.hash, clock::wall());

    ring.relocate_backend(backend, first, now(), &mut table)
        .unwrap();
    let (earlier, key) = rig.log_in();
    assert_served_at(&earlier, first);
    assert_eq!(home(key), Some(backend));

    let before = rig.user_table.snapshot();
    ring.relocate_backend(backend, second, now(), &mut table)
        .unwrap();
    let after = rig.user_table.snapshot();
    assert_eq!(home(key), Some(backend), "the user is not forgotten");
    assert!(
        Arc::ptr_eq(&before.rings, &after.rings),
        "no user is hashed elsewhere"
    );
    let is_kick = |output: &Output| matches!(output, Output::Kick(_));
    assert!(!ring.take_outputs().iter().any(is_kick));

    let (later, _) = rig.log_in();
    assert_served_at(&later, second);
    assert_served_at(&earlier, first);
    assert_eq!(home(key), Some(backend));
    // Dovecot's login processes are sent there too.
    let mut views = after.backends.iter().flatten();
    let view = views.find(|view| view.ip == backend).unwrap();
    assert!(view.suffix.ends_with(b"\thost=127.0.0.4"));
}

/// A login of `user` at the first backend that no thread serves, so that only the test ends it.
fn pending_login(rig: &Rig, user: UserHash) -> LoginGuard {
    let about = SessionInfo {
        protocol: SessionProtocol::PendingLogin(Protocol::Imap),
        hash: user,
        tag: Some(Box::default()),
        is_relayed: false,
        user: (*b"ann").into(),
        follows_rules: true,
        client: [127, 0, 0, 1].into(),
        backend: BACKENDS[0].into(),
        port: 143,
        tls: false,
    };
    let owner = SessionOwner::Predecessor { number: 1 };
    rig.registry.enter_login(owner, about, "SID", clock::mono())
}

#[test]
fn a_move_kicks_a_login_and_is_not_complete_before_that_has_left() {
    let rig = Rig::start();
    let (client, key) = rig.log_in();
    let login = pending_login(&rig, key.hash);
    assert_eq!(rig.registry.sessions.len(), 1, "a login is no session");
    rig.registry.check_places(None);
    assert!(!login.live().is_kicked(), "it is where its user lives");
    rig.move_user(key);
    let kicked = rig.registry.kick(&Kick::Moved(key));
    assert_closed(client);
    assert!(login.live().is_kicked());
    let number = login.live().position.number;
    let awaits_login = || {
        let mut left = kicked.iter().filter_map(Weak::upgrade);
        left.any(|live| live.position.number == number)
    };
    assert!(awaits_login());
    drop(login);
    assert!(!awaits_login());
}

#[test]
fn a_change_of_the_backends_kicks_the_login_of_a_user_without_an_entry() {
    let mut rig = Rig::start();
    let login = pending_login(&rig, UserHash(7));
    let backends = rig.director.change_backends();
    backends.down(BACKENDS[0].into(), clock::wall()).unwrap();
    backends.up(BACKENDS[1].into(), clock::wall()).unwrap();
    let previous = rig.user_table.snapshot();
    let current = Arc::new(rig.director.snapshot(RingState::alone()));
    rig.user_table.publish(Arc::clone(&current));
    rig.registry.snapshot_published(&previous, &current);
    assert!(login.live().is_kicked());
}

#[test]
fn the_sessions_of_a_removed_backend_end_without_the_sweep() {
    let mut rig = Rig::start();
    let (client, _) = rig.log_in();
    let backends = rig.director.change_backends();
    backends.remove(BACKENDS[0].into()).unwrap();
    backends.up(BACKENDS[1].into(), clock::wall()).unwrap();
    let snapshot = rig.director.snapshot(RingState::alone());
    rig.user_table.publish(Arc::new(snapshot));
    assert_closed(client);
    assert_eq!(FOUND_BY_SWEEP.get(), 0);
}

#[test]
fn clients_wait_in_the_queue_while_another_process_may_take_over() {
    let rig = Rig::start();
    read_line(&rig.connect(), "* OK");
    rig.mail.pause();
    for client in &[rig.connect(), rig.connect()] {
        homing_net::io::wait(&rig.listener, PollFlags::POLLIN, 10_000u16).unwrap();
        let (_, from) = rig
            .listener
            .accept()
            .expect("the threads have left it there");
        assert_eq!(from, client.local_addr().unwrap());
    }
    rig.mail.resume();
    read_line(&rig.connect(), "* OK");
}
