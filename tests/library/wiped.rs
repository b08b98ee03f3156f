//! Memory that held a password is wiped before it is freed.
//!
//! An allocator that looks into every block as it is given back. The only test of its binary, so
//! that no other thread's memory is looked at.

use std::alloc::{GlobalAlloc, Layout, System};
use std::io::{Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use homing::core::snapshot::RingState;
use homing::core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing::core::user_hash::Template;
use homing::dovecot::login_process::{Greeting, Role};
use homing::dovecot::waits::Waits;
use homing::dovecot::{Relay, Setup};
use homing::os::driver::{self, Event};
use homing::os::wake::Wake;
use homing::os::wiping_allocator::{Wiping, wipe_freed_memory};
use homing::settings::SharedConfig;
use homing::tls::key_exchange::ServerConfigs;
use homing::tls::{Tls, TlsSession};
use homing::user_table::UserTable;
use homing::wire::auth::parse_reply;
use homing::wire::line::Splitter;
use homing::wire::wiping::append;
use homing_kit::tls_client::trusting;
use homing_mail::Secret;
use homing_mail::check::{About, Verdict};
use homing_mail::dialogue::backend::StartTls;
use homing_mail::dialogue::client::UnlistedMechanism;
use homing_mail::dialogue::client::{Offer, Protection};
use homing_mail::dovecot::Client;
use homing_mail::features::Features;
use homing_mail::name::Rules;
use homing_mail::origin::{Hello, Origin};
use homing_mail::sasl::{Credentials, Mechanism};
use homing_mail::session::{Action, Claim, Destination, Policy, Session};
use homing_mail::{Protocol, nginx};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection};

/// Bytes that occur nowhere else.
const SECRET: [u8; 12] = *b"\xf1s3cr3t-\xf2\xf3\xf4\xf5";

static LEFT_BEHIND: AtomicUsize = AtomicUsize::new(0);

struct Watching;

// SAFETY: everything is passed on to the system's allocator. A block is only read where it was
// handed out as at least that long; zeroed allocation leaves no byte of it uninitialised.
unsafe impl GlobalAlloc for Watching {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as for the caller.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller owns the block of this size until the call below.
        let bytes = unsafe { std::slice::from_raw_parts(block, layout.size()) };
        if bytes.windows(SECRET.len()).any(|window| window == SECRET) {
            LEFT_BEHIND.fetch_add(1, Ordering::Relaxed);
        }
        // SAFETY: as for the caller.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Wiping<Watching> = Wiping(Watching);

/// How many blocks with the secret were freed meanwhile.
fn left_behind(work: impl FnOnce()) -> usize {
    let before = LEFT_BEHIND.load(Ordering::Relaxed);
    work();
    LEFT_BEHIND.load(Ordering::Relaxed) - before
}

/// A line with the secret in the middle, on the stack.
fn line() -> [u8; 1200] {
    let mut line = [b'x'; 1200];
    line[300..300 + SECRET.len()].copy_from_slice(&SECRET);
    line[1199] = b'\n';
    line
}

#[test]
fn nothing_secret_is_left_in_freed_memory() {
    assert_eq!(left_behind(|| drop(SECRET.to_vec())), 1, "the test sees");
    let line = line();
    let in_pieces = |splitter: &mut Splitter, until: usize, skip: bool| {
        for piece in line[..until].chunks(7) {
            if skip {
                splitter.feed_skipping(piece, 2000, |_| {});
            } else {
                splitter.feed(piece, 2000, |_| {}).expect("short enough");
            }
        }
    };
    for skip in [false, true] {
        for until in [500, 1199, 1200] {
            let freed = left_behind(|| in_pieces(&mut Splitter::default(), until, skip));
            assert_eq!(
                freed, 0,
                "a splitter fed {until} bytes in pieces, skipping {skip}"
            );
        }
    }
    let freed = left_behind(|| {
        let mut splitter = Splitter::default();
        in_pieces(&mut splitter, 500, false);
        splitter.feed(&line, 600, |_| {}).expect_err("too long");
    });
    assert_eq!(freed, 0, "a line that became too long");

    let mut reply = [0; 64];
    let mut length = 0;
    for part in [&b"OK\t5\tuser=a\x01tb\tpass="[..], b"c\x01t", &SECRET] {
        reply[length..length + part.len()].copy_from_slice(part);
        length += part.len();
    }
    let freed = left_behind(|| drop(parse_reply(&reply[..length], false)));
    assert_eq!(freed, 0, "a reply with an escaped password");

    for end in [b"\tproxy\n", b"\tlocal\n"] {
        let freed = left_behind(|| drop(Relayed::new(true).replies(end)));
        assert_eq!(freed, 0, "replies that are answered or passed on at once");
    }
    let freed = left_behind(|| {
        let mut relayed = Relayed::new(false).replies(b"\tproxy\n");
        relayed.join();
    });
    assert_eq!(freed, 0, "lookups that had to wait");

    let freed = left_behind(|| {
        let mut client = Client::new(1);
        client
            .receive(b"MECH\tPLAIN\tplaintext\nDONE\n")
            .expect("it is right");
        let ids = [(); 5].map(|()| client.begin(&about(), &credentials()));
        assert_eq!(ids[4], 5);
        for part in [&b"OK\t5\tuser=ann\tpass=c\x01t"[..], &SECRET, b"\tproxy\n"] {
            client.receive(part).expect("a piece");
        }
        assert!(matches!(
            client.next_verdict(),
            Some((5, Verdict::Accepted(_)))
        ));
    });
    assert_eq!(freed, 0, "a login that Dovecot's auth has checked");
    let freed = left_behind(|| {
        let server = nginx::Server {
            host: "localhost",
            path: "/",
            headers: b"",
            escapes_utf8: false,
        };
        let asked = nginx::request(server, &about(), &credentials(), 1);
        assert!(asked.is_ok());
        let answer = b"HTTP/1.0 200 OK\r\nAuth-Status: OK\r\n\r\n";
        assert!(nginx::read(answer, &credentials(), Protocol::Imap).is_some());
    });
    assert_eq!(freed, 0, "a login that an auth server has checked");

    let freed = left_behind(through_a_session);
    assert_eq!(freed, 0, "a login from the reader's bytes to the backend's");

    nothing_is_left_by_tls();

    for new in homing_kit::drivers::available() {
        for passed in [false, true] {
            let freed = left_behind(|| through_a_driver(new, passed));
            assert_eq!(freed, 0, "bytes that waited for a mail client");
        }
    }
}

fn nothing_is_left_by_tls() {
    assert_ne!(
        left_behind(|| through_tls(false)),
        0,
        "rustls wipes: no need for our own allocator"
    );
    let freed = left_behind(|| {
        let thread = std::thread::spawn(|| {
            wipe_freed_memory();
            through_tls(false);
        });
        thread.join().expect("no panic");
    });
    assert_eq!(freed, 0, "a password that came by rustls");
    // Without the wiping allocator: so no buffer of rustls has had it, not even while the session lived.
    let freed = left_behind(|| through_tls(true));
    assert_eq!(freed, 0, "a password that came by the record layer");

    // Where the traffic secret, the key and the IV stand in an exported state.
    for at in [16, 64, 96] {
        let mut state = [0; 218];
        state[at..at + SECRET.len()].copy_from_slice(&SECRET);
        let freed = left_behind(|| {
            let session = TlsSession::import(&state).expect("a state");
            session
                .export(&mut Secret::default())
                .expect("it is movable");
        });
        assert_eq!(freed, 0, "the keys of the record layer");
    }
}

fn about() -> About {
    let socket = ["192.0.2.7:51322", "192.0.2.1:143"].map(|it| it.parse().expect("an address"));
    About {
        protocol: Protocol::Imap,
        origin: Arc::new(Origin {
            client: socket[0],
            local: socket[1],
            socket,
            proxy_header: None,
            session: "SID".into(),
            ttl: 6,
            tls: false,
            is_private: true,
            suite: None,
            certificate: Default::default(),
            name: None,
            hello: Hello::default(),
            forward: Vec::new(),
        }),
    }
}

fn credentials() -> Credentials {
    Credentials::of_password(Mechanism::Plain, b"", b"ann", &SECRET).expect("both can be carried")
}

/// A client's password comes in pieces, and goes on to a backend that lets the user in.
fn through_a_session() {
    let limit = Duration::from_secs(30);
    let policy = Policy {
        protocol: Protocol::Pop3,
        offer: Arc::new(Offer {
            host: "proxy.example.org".to_owned(),
            greeting: "ready".to_owned(),
            keeps_client_id: false,
            mechanisms: Vec::new(),
            unlisted: UnlistedMechanism::Unsupported,
            passwords: true,
            features: Features::default(),
            starttls: false,
        }),
        names: Rules::default(),
        is_checked: false,
        login_timeout: limit,
        backend_timeout: limit,
        reconnects: 0,
        backend_wait: Duration::ZERO,
        closes_on_failure: false,
        skips_smtp_auth: false,
    };
    let protection = Protection {
        tls: false,
        private: true,
        is_trusted: false,
    };
    let origin = Origin::clone(&about().origin);
    let now = Duration::ZERO;
    let mut session = Session::new(Arc::new(policy), origin, protection, None, now);
    for piece in [
        &b"USER ann\r\nPA"[..],
        b"SS ",
        &SECRET[..5],
        &SECRET[5..],
        b"\r\n",
    ] {
        session.from_client(piece, now);
    }
    assert!(matches!(session.next_action(), Some(Action::Place(_))));
    let place = Destination {
        address: "192.0.2.11:110".parse().expect("an address"),
        starttls: StartTls::Never,
    };
    session.placed(Some(place), now);
    assert_eq!(session.next_action(), Some(Action::Dial(place)));
    session.connected();
    session.from_backend(b"+OK ready\r\n-ERR no CAPA\r\n", now);
    session.from_backend(b"+OK\r\n", now);
    let told = session.backend_out().expect("a backend");
    assert!(told.windows(SECRET.len()).any(|window| window == SECRET));
    // As the driver does, which sends them.
    drop(std::mem::take(told));
    session.from_backend(b"+OK Logged in.\r\n", now);
    assert!(matches!(session.next_action(), Some(Action::Claim(..))));
    session.claimed(Claim::Granted, now);
    assert!(matches!(session.next_action(), Some(Action::Relay(_))));
}

/// Both ends of a connection by TLS. The secret goes to the server in one segment with the client's Finished, then in
/// pieces, and then behind other bytes. The client is as Homing before a backend, and sends before it has heard anything.
fn through_tls(has_own_records: bool) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let configs = ServerConfigs::new(|provider| {
        let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
        ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key)
    });
    let config = configs
        .expect("they belong together")
        .for_groups(std::iter::empty());
    let server = Tls::new(ServerConnection::new(config).expect("random numbers"));
    let client = Tls::client(trusting().into(), [127, 0, 0, 1].into(), None);
    let [mut server, mut client] = [server, client.expect("a name")].map(TlsSession::new);
    if has_own_records {
        server.use_own_records();
        client.use_own_records();
    }
    let (mut up, mut down) = (Vec::new(), Vec::new());
    client.seal(b"", &mut up);
    pass(&mut up, usize::MAX, &mut server, &mut down);
    pass(&mut down, usize::MAX, &mut client, &mut up);
    assert!(client.is_ready() && !server.is_ready());
    let long = Secret::new([line(); 30].concat());
    for (secret, piece) in [(&line()[..], usize::MAX), (&SECRET, 7), (&long, 9000)] {
        client.seal(secret, &mut up);
        assert_eq!(**pass(&mut up, piece, &mut server, &mut down), *secret);
        server.seal(b"OK", &mut down);
        assert_eq!(**pass(&mut down, piece, &mut client, &mut up), *b"OK");
    }
    assert_eq!(
        [server, client].map(|it| it.is_movable()),
        [has_own_records; 2]
    );
}

/// Delivers `wire` in pieces of this length, in buffers that are wiped as a driver's are. Returns the plain text.
fn pass(wire: &mut Vec<u8>, piece: usize, to: &mut TlsSession, out: &mut Vec<u8>) -> Secret {
    let mut plain = Secret::default();
    for piece in std::mem::take(wire).chunks(piece) {
        let mut piece = Secret::new(piece.to_vec());
        append(&mut plain, &to.open(&mut piece, out).expect("TLS works"));
    }
    plain
}

/// The secret comes from one side, and waits for another that never reads.
fn through_a_driver(new: fn(BorrowedFd<'_>) -> std::io::Result<driver::Any>, passed: bool) {
    let wake = Wake::new().expect("descriptors");
    let mut io = new(wake.as_fd()).expect("a driver");
    let pairs = [(); 2].map(|()| UnixStream::pair().expect("descriptors"));
    let [(mut source, from), (_deaf, to)] = pairs;
    let [from, to] = [from, to].map(|ours| {
        ours.set_nonblocking(true).expect("a socket");
        io.adopt(ours.into(), 0).expect("memory")
    });
    io.send(to, vec![b'x'; 1 << 20].into());
    for _ in 0..3 {
        io.read(from);
        source.write_all(&line()).expect("room in the socket");
        while !matches!(io.next(), Some(Event::Received(_))) {
            io.wait(Duration::from_millis(10)).expect("a wait");
        }
        assert_eq!(io.received(), line());
        if passed {
            io.pass(to);
        } else {
            let bytes = io.received().to_vec();
            io.send(to, bytes.into());
        }
    }
    assert!(io.waiting(to) > 3 * line().len());
}

/// Replies that come in one read: the buffers for them and their answers grow several times.
const REPLIES: usize = 40;

/// A relay with one client, which tells auth's replies itself.
struct Relayed {
    relay: Relay,
    user_table: Arc<UserTable>,
    director: SnapshotBuilder,
    client: UnixStream,
}

impl Relayed {
    /// `joined`: lookups are answered; else they wait.
    fn new(joined: bool) -> Relayed {
        let config = Config {
            expire_secs: 900,
            username_hash: Arc::new(Template::parse("%Lu", &|_| None).expect("a template")),
            master_user_separator: None,
            hasher: ahash::RandomState::with_seed(1),
        };
        let seed = Seed {
            backend: [10, 0, 0, 1].into(),
            name: None,
            tag: "",
            weight: 100,
        };
        let mut director = SnapshotBuilder::new(config, [seed].into_iter()).expect("a backend");
        let standing = RingState {
            handshaked: joined,
            ..RingState::alone()
        };
        let shared_config = SharedConfig::new(homing::settings::Config {
            user_table_limit: 1000,
            auth_login_path: "/nonexistent".into(),
            auth_userdb_path: "/nonexistent".into(),
            ..Default::default()
        });
        let snapshot = Arc::new(director.snapshot(standing));
        let user_table = Arc::new(UserTable::new(snapshot, shared_config, 1).expect("descriptors"));
        let wake = Wake::new().expect("descriptors");
        let setup = Setup {
            io: driver::new(wake.as_fd()).expect("a driver"),
            user_table: Arc::clone(&user_table),
            waits: Arc::new(Waits::default()),
            waker: Arc::new(drop),
            seed: 1,
        };
        let mut relay = Relay::new(setup);
        let (client, ours) = UnixStream::pair().expect("descriptors");
        ours.set_nonblocking(true).expect("a socket");
        client.set_nonblocking(true).expect("a socket");
        relay.adopt(Role::Authreply(Greeting::Awaited), ours.into());
        Relayed {
            relay,
            user_table,
            director,
            client,
        }
    }

    /// One turn with all that there is to read.
    fn turn(&mut self) {
        for _ in 0..3 {
            let wait = self.relay.wait(Duration::from_millis(1));
            wait.expect("a wait");
            assert!(self.relay.next_event().is_none());
            self.relay.end_turn();
        }
    }

    /// All that the client is told.
    fn told(&mut self) -> usize {
        let mut told = [0; 32 * 1024];
        let count = self.client.read(&mut told).unwrap_or_default();
        let lines = told[..count].split(|&byte| byte == b'\n');
        lines.filter(|line| line.starts_with(b"OK\t")).count()
    }

    /// The client says replies with the secret, each with this end; as many answers come, or none yet.
    fn replies(mut self, end: &[u8]) -> Relayed {
        // Never on the stack, where it would stay and come into other memory.
        let mut said = Secret::new(Vec::with_capacity(8 * 1024));
        let greeting = b"VERSION\tdirector-authreply-client\t1\t0\n";
        said.write_all(greeting).expect("room");
        for id in 0..REPLIES {
            write!(said, "OK\t{id}\tuser=u{id}\tpass=").expect("room");
            said.write_all(&SECRET).expect("room");
            said.write_all(end).expect("room");
        }
        self.client.write_all(&said).expect("room in the socket");
        self.turn();
        let expected = match self.user_table.snapshot().handshaked {
            true => REPLIES,
            false => 0,
        };
        assert_eq!(self.told(), expected);
        self
    }

    /// The ring comes together, and what has waited is answered.
    fn join(&mut self) {
        let snapshot = Arc::new(self.director.snapshot(RingState::alone()));
        self.user_table.publish(snapshot);
        self.turn();
        assert_eq!(self.told(), REPLIES);
    }
}
