//! A Homing with a listener for mail clients, and its backends.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixStream;
use std::process::Output;
use std::thread::JoinHandle;

use serde_json::Value;

use homing_kit::http_client::{Answer, At, Request};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::run;
use homing_kit::standalone::{Homing, SOON, Site, clock};

pub use homing_kit::standalone::homing::{open_to_all, without_root};

pub const BACKEND_PORT: u16 = 10143;

/// Settings for mail clients alone, who need neither Dovecot nor a user.
pub fn lone_site(network: &Network) -> Site {
    let imap = SocketAddr::from((network.address(1), 1143));
    let servers = format!("\"{}\"", network.address(11));
    without_root(Site::new())
        .alone()
        .set("cores", "2")
        .set("director_mail_servers", &servers)
        .append(&format!(
            "[[listener]]\ntype = \"imap\"\naddress = \"{imap}\"\n"
        ))
}

/// Clients, operators and HTTP are all that there is.
pub fn lone(site: Site) -> Site {
    site.alone()
        .listen_unix("admin", "admin")
        .listen_unix("http", "http")
}

/// Backends, and settings for them.
pub struct Ground {
    pub site: Site,
    pub backends: Vec<Backend>,
    pub imap: SocketAddr,
    pub network: Network,
}

impl Ground {
    /// This many backends, each by its number and address.
    pub fn new(count: usize, backend: impl Fn(usize, SocketAddr) -> Backend) -> Ground {
        let network = Network::claim();
        let address = |at: usize| network.address(u8::try_from(at + 11).expect("few of them"));
        let start = |at: usize| backend(at, (address(at), BACKEND_PORT).into());
        let backends: Vec<Backend> = (0..count).map(start).collect();
        let imap = SocketAddr::from((network.address(1), 1143));
        let servers = format!("\"{}-{}\"", address(0), address(backends.len() - 1));
        let site = Site::new()
            .set("cores", "2")
            .set("director_mail_servers", &servers)
            .set("imap_backend_port", &BACKEND_PORT.to_string())
            .append(&format!(
                "[[listener]]\ntype = \"imap\"\naddress = \"{imap}\"\n"
            ));
        Ground {
            site: without_root(site),
            backends,
            imap,
            network,
        }
    }
}

/// An operator's command; its exit status, and what it says. Only with [`lone`].
pub fn order(site: &Site, words: &[&str]) -> (i32, String) {
    let (status, out, error) = run(site.admin_command(words));
    (status, out + &error)
}

/// An operator's command that takes its time. The thread returns what it has printed.
pub fn begin_order(site: &Site, words: &[&str]) -> JoinHandle<Output> {
    let mut command = site.admin_command(words);
    std::thread::spawn(move || command.output().expect("the program"))
}

/// A port that passes TCP checks until it is dropped. Nobody accepts them, so its queue must hold all of a slow test.
pub fn checked_port(address: impl Into<SocketAddr>) -> TcpListener {
    let listener = TcpListener::bind(address.into()).unwrap();
    socket2::SockRef::from(&listener).listen(4096).unwrap();
    listener
}

/// An operator's command that succeeds.
pub fn give(proxy: &Homing, words: &[&str]) {
    let (status, said) = order(&proxy.site, words);
    assert_eq!(status, 0, "{words:?}: {said}");
}

/// What a command lists.
pub fn list(proxy: &Homing, words: &[&str]) -> Vec<Value> {
    let (status, said, warnings) = run(proxy.site.admin_command(&[words, &["--json"]].concat()));
    assert_eq!(status, 0, "{words:?}: {said}{warnings}");
    serde_json::from_str(&said).unwrap_or_else(|error| panic!("{error}: {said}"))
}

/// An answer over HTTP, without its head. Only with [`lone`].
pub fn http(site: &Site, path: &str) -> String {
    let mut stream = UnixStream::connect(site.path("http")).unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: homing\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200"), "{text}");
    body.to_owned()
}

/// Sends a request to the API on the HTTP socket. `path` is what follows `/api/v1`.
pub fn request(site: &Site, method: &str, path: &str, body: &str) -> Answer {
    let request = Request::new(method, &format!("/api/v1{path}"));
    request.body(body).send(&At::Unix(site.path("http")))
}

/// The sum of a metric's samples, over all their labels.
pub fn metric(site: &Site, name: &str) -> f64 {
    let text = http(site, "/metrics");
    let samples = text.lines().filter_map(|it| it.strip_prefix(name));
    let values = samples.filter(|it| it.starts_with([' ', '{']));
    let value = |it: &str| it.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap();
    values.map(value).reduce(|a, b| a + b).expect(name)
}

pub struct Stage {
    pub homing: Homing,
    pub backends: Vec<Backend>,
    pub imap: SocketAddr,
    pub network: Network,
}

impl Stage {
    /// Eight backends that offer the same.
    pub fn start(settings: impl FnOnce(Site) -> Site) -> Stage {
        Stage::with_offers(&[OFFER; 8], settings)
    }

    /// One backend for each offer.
    pub fn with_offers(offers: &[&str], settings: impl FnOnce(Site) -> Site) -> Stage {
        let backend = |at: usize, address| Backend::start(address, offers[at], at);
        Stage::with_backends(offers.len(), backend, settings)
    }

    /// This many backends, each by its number and address.
    pub fn with_backends(
        count: usize,
        backend: impl Fn(usize, SocketAddr) -> Backend,
        settings: impl FnOnce(Site) -> Site,
    ) -> Stage {
        let ground = Ground::new(count, backend);
        Stage {
            homing: settings(ground.site).start(),
            backends: ground.backends,
            imap: ground.imap,
            network: ground.network,
        }
    }

    /// Logs in; the number of the backend, which has read the name as it was typed.
    pub fn home(&self, name: &str) -> usize {
        let (mut reader, _) = Client::connect(self.imap);
        let answer = reader.ask(&format!("a LOGIN \"{name}\" secret"));
        assert!(answer.starts_with("a OK"), "{name}: {answer}");
        let (_, number) = answer.rsplit_once(" at ").expect("its number");
        let home: usize = number.parse().expect("a number");
        assert!(self.backends[home].has_read(&format!("LOGIN \"{name}\" ")));
        home
    }

    /// As [`http`].
    pub fn http(&self, path: &str) -> String {
        http(&self.homing.site, path)
    }

    /// The metrics that begin with this name. Only with [`lone`].
    pub fn metrics(&self, name: &str) -> Vec<String> {
        let text = self.http("/metrics");
        let lines = text.lines().filter(|line| line.starts_with(name));
        lines.map(str::to_owned).collect()
    }

    /// Waits until [`Stage::metrics`] are these. A counter may change a moment after the client has its answer.
    #[track_caller]
    pub fn wait_metrics(&self, name: &str, expected: &[String]) {
        let end = clock::now() + SOON;
        while self.metrics(name) != expected && clock::now() < end {
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        assert_eq!(self.metrics(name), expected);
    }
}
