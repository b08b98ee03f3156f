//! Mail threads with real sockets and no ring, so that a test decides which events they get.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::time::Duration;

use homing_core::registry::EndSessions;
use homing_core::ring::Kick;
use homing_core::snapshot::RingState;
use homing_core::snapshot_builder::SnapshotBuilder;
use homing_core::users::shard_of;
use homing_core::{TagId, UserHash, UserKey};
use homing_mail::Protocol;
use homing_os::clock;
use homing_os::threads::{self, Cpus};
use homing_settings::bound_listener::{BoundListener, Service as _};
use homing_settings::{Config, ListenAddress, Listener, ListenerKind, SharedConfig};
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;
use nix::poll::PollFlags;

use crate::config::ServiceBuilder;
use crate::registry::{LoginGuard, Registry, SessionInfo, SessionOwner, SessionProtocol};
use crate::relay::FOUND_BY_SWEEP;
use crate::{MailThreads, SpawnMail};

const USER: &str = "ann@example.org";
const BACKENDS: [[u8; 4]; 2] = [[127, 0, 0, 1], [127, 0, 0, 2]];

struct Rig {
    mail: MailThreads,
    listener: TcpListener,
    registry: Arc<Registry>,
    user_table: Arc<UserTable>,
    proxy: SnapshotBuilder,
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
        let mut proxy =
            homing_kit::user_table::snapshot_builder(&BACKENDS.map(|ip| (ip.into(), "")));
        proxy
            .change_backends()
            .down(BACKENDS[1].into(), clock::wall())
            .unwrap();
        let snapshot = Arc::new(proxy.snapshot(RingState::alone()));
        let user_table = Arc::new(UserTable::new(snapshot, config.clone(), 1).unwrap());
        let services = ServiceBuilder::of(&config).unwrap();
        let spawn: SpawnMail = |_, work| threads::spawn("mail", Cpus::All, work);
        let mail = MailThreads::start(services, &user_table, &Arc::default(), 2, spawn).unwrap();
        let (fd, kind) = (
            listener.try_clone().unwrap(),
            ListenerKind::Mail(Protocol::Imap),
        );
        mail.listen(0, BoundListener::open(fd.into(), kind))
            .unwrap();
        Rig {
            registry: Arc::clone(&mail.link.registry),
            mail,
            listener,
            user_table,
            proxy,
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
        write!(client, "a LOGIN {USER} secret\r\n").unwrap();
        read_line(&client, "a OK");
        let hash = self.registry.sessions.of_name(USER.as_bytes())[0]
            .about
            .hash;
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
        let to = self.proxy.backends().find(BACKENDS[1].into()).unwrap().slot;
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
        rig.registry
            .end_sessions(EndSessions::Displaced(is_named.then_some(key.hash)));
        assert_closed(client);
        assert_eq!(FOUND_BY_SWEEP.get(), 0);
    }
}

#[test]
fn a_new_locator_ends_the_sessions_and_logins_at_its_backend_and_moves_no_user() {
    let rig = Rig::start();
    let (client, key) = rig.log_in();
    let login = pending_login(&rig, key.hash);
    let [backend, other] = BACKENDS.map(BackendId::from);
    rig.registry.end_sessions(EndSessions::Relocated(other));
    assert_eq!(rig.registry.ending_users(), []);

    rig.registry.end_sessions(EndSessions::Relocated(backend));
    assert!(login.live().is_kicked());
    assert_closed(client);
    assert!(rig.registry.ending_users().contains(&key.hash));
    let home = rig.user_table.home_of(key.hash, clock::wall());
    assert_eq!(home, Some(backend));
}

/// A login of `user` at the first backend that no thread serves, so that only the test ends it.
fn pending_login(rig: &Rig, user: UserHash) -> LoginGuard {
    let about = SessionInfo {
        protocol: SessionProtocol::PendingLogin(Protocol::Imap),
        hash: user,
        tag: Some(Box::default()),
        is_relayed: false,
        user: USER.as_bytes().into(),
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
    rig.registry.end_sessions(EndSessions::Displaced(None));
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
    let backends = rig.proxy.change_backends();
    backends.down(BACKENDS[0].into(), clock::wall()).unwrap();
    backends.up(BACKENDS[1].into(), clock::wall()).unwrap();
    let previous = rig.user_table.snapshot();
    let current = Arc::new(rig.proxy.snapshot(RingState::alone()));
    rig.user_table.publish(Arc::clone(&current));
    rig.mail.link.proxy.snapshot_published(&previous, &current);
    assert!(login.live().is_kicked());
}

#[test]
fn the_sessions_of_a_removed_backend_end_without_the_sweep() {
    let mut rig = Rig::start();
    let (client, _) = rig.log_in();
    let backends = rig.proxy.change_backends();
    backends.remove(BACKENDS[0].into()).unwrap();
    backends.up(BACKENDS[1].into(), clock::wall()).unwrap();
    let snapshot = rig.proxy.snapshot(RingState::alone());
    rig.user_table.publish(Arc::new(snapshot));
    assert_closed(client);
    assert_eq!(FOUND_BY_SWEEP.get(), 0);
}

#[test]
fn clients_wait_in_the_queue_during_an_upgrade() {
    let rig = Rig::start();
    read_line(&rig.connect(), "* OK");
    rig.mail.pause();
    for client in &[rig.connect(), rig.connect()] {
        homing_os::io::wait(&rig.listener, PollFlags::POLLIN, 10_000u16).unwrap();
        let (_, from) = rig
            .listener
            .accept()
            .expect("the threads have left it there");
        assert_eq!(from, client.local_addr().unwrap());
    }
    rig.mail.resume();
    read_line(&rig.connect(), "* OK");
}
