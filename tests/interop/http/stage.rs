//! A proxy alone, with HTTP on an address and on a path.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;

use nix::unistd::User;
use socket2::{Domain, Socket, Type};

use homing_kit::e2e::seat::Seat;
use homing_kit::e2e::{
    Director, DirectorKind, DirectorPlacement, DirectorSpec, PATIENCE, Site, Sockets, StubAuth,
    wait_until,
};
use homing_kit::http_client::{Answer, At, Request};
use homing_kit::imap_backend::{Backend, OFFER};

pub const READ: &str = "a-token-that-may-only-read-0123456789";
pub const ADMIN: &str = "a-token-that-may-do-everything-0123456789";
pub const WRONG: &str = "a-token-that-nobody-has-0123456789";
const PORT: u16 = 8080;

/// A proxy without others, and what belongs to it. Its backends are only names.
pub struct Stage {
    // Before the site, which looks at the logs when it is dropped.
    pub director: Director,
    pub site: Site,
}

impl Stage {
    /// Backends 127.61.0.11 to 127.61.0.13 and, with tag t1, 127.61.0.14.
    pub fn start() -> Stage {
        Stage::with("")
    }

    /// The usual stage with more settings.
    pub fn with(settings: &str) -> Stage {
        Stage::at(|_| settings.to_owned())
    }

    /// The usual stage with a listener for mail clients. `port`: of IMAP at the backends.
    pub fn with_mail(port: u16) -> Stage {
        Stage::at(|site| as_proxy(site, 1, port, ""))
    }

    /// The usual stage with a listener for mail clients and a `state_path`.
    pub fn with_mail_and_state(port: u16) -> Stage {
        let state = |site: &Site| format!("state_path = {:?}\n", site.path().join("state"));
        Stage::at(|site| as_proxy(site, 1, port, &state(site)))
    }

    /// Tag `pair`: 127.61.0.11, and its standby 127.61.0.12.
    pub fn with_pair() -> Stage {
        let site = Site::new();
        prepare(&site);
        let settings = format!(
            "state_path = {:?}\n[[tag]]\nname = \"pair\"\nstandby = \"127.61.0.12\"\n",
            site.path().join("state")
        );
        let mut spec = spec(&site, 1, &settings, None);
        spec.backends = "127.61.0.11@pair 127.61.0.12@pair".to_owned();
        let director = Director::start(&site, spec);
        Stage { director, site }
    }

    /// `settings`: more of them.
    fn at(settings: impl FnOnce(&Site) -> String) -> Stage {
        let site = Site::new();
        prepare(&site);
        let settings = settings(&site);
        let director = Director::start(&site, spec(&site, 1, &settings, None));
        Stage { director, site }
    }

    /// The first of three proxies, and the others. The backends are six; those that `settings` checks are
    /// checked by all.
    pub fn in_ring(settings: &str) -> (Stage, Vec<Director>) {
        Stage::in_ring_of(3, settings)
    }

    /// The first of `count` proxies in a ring, and the others.
    pub fn in_ring_of(count: u8, settings: &str) -> (Stage, Vec<Director>) {
        Stage::ring(count, |_, _| settings.to_owned())
    }

    /// A ring of `count` proxies, with a listener for mail clients at each. The first has no sockets for Dovecot.
    /// `port`: of IMAP at the backends.
    pub fn proxies(count: u8, port: u16, settings: &str) -> (Stage, Vec<Director>) {
        let (mut stage, others) =
            Stage::ring(count, |site, number| as_proxy(site, number, port, settings));
        let director = &mut stage.director;
        director.stop();
        let text = fs::read_to_string(director.settings()).expect("its settings");
        let for_dovecot = ["login", "userdb", "notify"].map(|it| format!("\ntype = \"{it}\""));
        let parts = text.split("[[listener]]");
        let parts = parts.filter(|part| !for_dovecot.iter().any(|it| part.starts_with(it)));
        let text = parts.collect::<Vec<_>>().join("[[listener]]");
        fs::write(director.settings(), text).expect("its settings");
        director.run_until_ready();
        (stage, others)
    }

    fn ring(count: u8, settings: impl Fn(&Site, u8) -> String) -> (Stage, Vec<Director>) {
        let site = Site::new();
        prepare(&site);
        let seat = Seat {
            proxies: (1..=count).map(|number| site.address(number)).collect(),
            port: 9090,
            ping_idle: 30,
            ipv6: false,
        };
        let start = |number| {
            let settings = settings(&site, number);
            let health = format!(
                "{settings}[[listener]]\ntype = \"health\"\naddress = \"{}:9092\"\n",
                site.address(number)
            );
            let mut spec = spec(&site, number, &health, Some(seat.clone()));
            spec.backends = "127.61.0.11-127.61.0.15 127.61.0.16@archive".to_owned();
            Director::start(&site, spec)
        };
        let director = start(1);
        let others = (2..=count).map(start).collect();
        let stage = Stage { director, site };
        wait_until("the ring is synced", PATIENCE, || {
            let status = stage.get("/api/v1/status");
            status["synced"] == true && status["logins"]["directors_heard"] == count
        });
        (stage, others)
    }

    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.site.address(1).into(), PORT)
    }

    pub fn tcp(&self) -> At {
        At::Tcp(self.address())
    }

    pub fn path(&self) -> At {
        At::Unix(self.site.path().join("http"))
    }

    /// A connection from another address of this machine, which is another peer.
    pub fn connect_from(&self, last: u8) -> TcpStream {
        self.connect_to(self.address(), last)
    }

    pub fn connect_to(&self, to: SocketAddr, last: u8) -> TcpStream {
        let own = SocketAddr::new(self.site.address(last).into(), 0);
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
        socket.bind(&own.into()).expect("an address of the site");
        socket.connect(&to.into()).expect("a listener");
        socket.set_read_timeout(Some(PATIENCE)).expect("a limit");
        socket.into()
    }

    /// Has users `user0` and so on looked up.
    pub fn log_in(&self, count: usize) {
        let names: Vec<_> = (0..count).map(|at| format!("user{at}")).collect();
        let users: Vec<_> = names.iter().map(|name| (name.as_bytes(), "")).collect();
        let hosts = StubAuth::ask(&self.director.sockets().login, &users);
        assert!(hosts.iter().all(Option::is_some), "{hosts:?}");
    }

    #[track_caller]
    pub fn wait_until_ready(&self) {
        wait_until("/readyz succeeds", PATIENCE, || {
            Request::new("GET", "/readyz").send(&self.tcp()).status == 200
        });
    }

    /// An IMAP session through the first proxy.
    #[track_caller]
    pub fn session(&self, user: &str) -> TcpStream {
        let mut client = TcpStream::connect((self.site.address(1), 1143)).expect("the proxy");
        client.set_read_timeout(Some(PATIENCE)).expect("a limit");
        let login = format!("a LOGIN {user} secret\r\n");
        client.write_all(login.as_bytes()).expect("room");
        let mut lines = BufReader::new(&client).lines().map_while(Result::ok);
        let answer = lines.find(|it| it.starts_with("a ")).expect("an answer");
        assert!(answer.starts_with("a OK"), "{answer}");
        client
    }

    /// Asks over TCP with the token of an administrator.
    #[track_caller]
    pub fn admin(&self, method: &str, path: &str, body: &str) -> Answer {
        Request::new(method, path)
            .token(ADMIN)
            .body(body)
            .send(&self.tcp())
    }

    /// A document that must be there.
    #[track_caller]
    pub fn get(&self, path: &str) -> serde_json::Value {
        self.admin("GET", path, "").expect(200).json()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.director.log()).expect("the log")
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.site.path().join(name)
    }
}

/// IMAP servers at these addresses of 127.61.0.0/24, and the port that they all have.
pub fn imap_backends(lasts: &[u8]) -> (Vec<Backend>, u16) {
    let address = |last: u8, port| SocketAddr::from(([127, 61, 0, last], port));
    let free = TcpListener::bind(address(11, 0)).and_then(|it| it.local_addr());
    let port = free.expect("a port").port();
    let start = |&last: &u8| Backend::start(address(last, port), OFFER, 0);
    (lasts.iter().map(start).collect(), port)
}

/// The settings of a proxy, with `more` among them. Mail clients are never served as root.
fn as_proxy(site: &Site, number: u8, port: u16, more: &str) -> String {
    let nobody = User::from_name("nobody").expect("users").expect("him");
    let open = fs::Permissions::from_mode(0o777);
    // The daemon reaches the auth stub as `nobody`.
    for path in [site.path(), &site.path().join("auth")] {
        fs::set_permissions(path, open.clone()).expect("its mode");
    }
    let tokens = site.path().join("tokens");
    chown(tokens, Some(nobody.uid.as_raw()), None).expect("the tests run as root");
    let own = site.address(number);
    format!(
        "user = \"nobody\"\nimap_backend_port = {port}\n{more}\
         [[listener]]\ntype = \"imap\"\naddress = \"{own}:1143\"\n"
    )
}

fn prepare(site: &Site) {
    StubAuth::start(&site.path().join("auth"));
    let tokens = site.path().join("tokens");
    let file = format!("# who\nscraper read {READ}\nann admin {ADMIN}\n");
    fs::write(&tokens, file).expect("a file of tokens");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o600)).expect("its mode");
}

fn spec(site: &Site, number: u8, settings: &str, seat: Option<Seat>) -> DirectorSpec {
    let socket = |name: &str| match number {
        1 => site.path().join(name),
        number => site.path().join(format!("{name}{number}")),
    };
    let auth = site.path().join("auth");
    DirectorSpec {
        kind: DirectorKind::Homing,
        placement: DirectorPlacement::Standalone,
        name: format!("director{number}"),
        address: site.address(number),
        backends: "127.61.0.11 127.61.0.12 127.61.0.13 127.61.0.14@t1".to_owned(),
        expire: 900,
        sockets: Sockets {
            login: socket("login"),
            userdb: socket("userdb"),
            notify: socket("notify"),
            authreply: None,
        },
        auth_login: auth.clone(),
        auth_userdb: auth,
        director_settings: format!(
            "http_tokens = {:?}\n{settings}\n\
             [[listener]]\ntype = \"http\"\naddress = \"{}:{PORT}\"\nallow = [\"127.0.0.0/8\"]\n\
             [[listener]]\ntype = \"http\"\npath = {:?}\n",
            site.path().join("tokens"),
            site.address(number),
            socket("http"),
        ),
        seat,
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let log = self.log();
            for token in [READ, ADMIN, WRONG] {
                assert!(!log.contains(token), "a token is in the log");
            }
        }
    }
}
