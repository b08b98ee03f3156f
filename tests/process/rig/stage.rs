//! A Homing with a listener for mail readers, and its backends.

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::process::{Command, Output};
use std::thread::JoinHandle;

use serde_json::Value;

use crate::process::rig::client::Client;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::{Homing, SOON, Site, clock, wait_until};

pub const BACKEND_PORT: u16 = 10143;
pub const RING_PORT: u16 = 19_190;

/// Settings for mail readers alone, who need neither Dovecot nor a user.
pub fn lone_site(network: &Network) -> Site {
    let imap = SocketAddr::from((network.address(1), 1143));
    let servers = format!("\"{}\"", network.address(11));
    Site::new()
        .alone()
        .set("cores", "2")
        .set("director_mail_servers", &servers)
        .append(&format!(
            "[[listener]]\ntype = \"imap\"\naddress = \"{imap}\"\n"
        ))
}

/// Readers, operators and HTTP are all that there is.
pub fn lone(site: Site) -> Site {
    let listener = |kind: &str| {
        let path = site.path(kind);
        format!("[[listener]]\ntype = \"{kind}\"\npath = {path:?}\n")
    };
    let listeners = listener("admin") + &listener("http");
    site.alone().append(&listeners)
}

/// With a listener for mail readers the process may not serve as root.
pub fn without_root(site: Site) -> Site {
    match nix::unistd::geteuid().is_root() {
        true => site.set("user", "\"nobody\""),
        false => site,
    }
}

/// Settings of a proxy in a ring of `count`, which has as many backends. Proxy 0 has address 1 of the network, and
/// backend 0 address 11.
pub fn ring_member(network: &Network, number: usize, count: usize) -> Site {
    let address = |last: usize| network.address(u8::try_from(last).expect("few of them"));
    let directors = (1..=count).map(|last| format!("{}:{RING_PORT}", address(last)));
    let directors: Vec<String> = directors.collect();
    let servers = format!("\"{}-{}\"", address(11), address(10 + count));
    let own = address(number + 1);
    let site = lone(Site::new())
        .set("cores", "2")
        .set("director_servers", &format!("{:?}", directors.join(" ")))
        .set("director_mail_servers", &servers)
        .set("imap_backend_port", &BACKEND_PORT.to_string())
        .append(&format!(
            "[[listener]]\ntype = \"ring\"\naddress = \"{own}:{RING_PORT}\"\n\
             [[listener]]\ntype = \"imap\"\naddress = \"{own}:1143\"\n"
        ));
    without_root(site)
}

/// Starts the proxies of a ring, and waits until they are connected.
pub fn start_ring(sites: Vec<Site>) -> Vec<Homing> {
    let proxies: Vec<Homing> = sites.into_iter().map(Site::start).collect();
    wait_until("the ring is whole", || {
        let is_synced = |it: &Homing| {
            let state = it.state();
            state
                .iter()
                .any(|line| line.contains("synced=true alone=false"))
        };
        proxies.iter().all(is_synced)
    });
    proxies
}

/// Proxies in a ring, with as many backends.
pub struct Proxies {
    pub all: Vec<Homing>,
    _backends: Vec<Backend>,
    pub network: Network,
}

impl Proxies {
    pub fn start(count: usize) -> Proxies {
        let network = Network::claim();
        let backends = (11..).zip(0..count).map(|(last, number)| {
            Backend::start((network.address(last), BACKEND_PORT).into(), OFFER, number)
        });
        Proxies {
            _backends: backends.collect(),
            all: start_ring(
                (0..count)
                    .map(|number| ring_member(&network, number, count))
                    .collect(),
            ),
            network,
        }
    }

    pub fn imap(&self, proxy: usize) -> SocketAddr {
        (
            self.network
                .address(1 + u8::try_from(proxy).expect("few of them")),
            1143,
        )
            .into()
    }

    pub fn backend(&self, number: u8) -> String {
        self.network.address(11 + number).to_string()
    }

    /// What a command at the first proxy says. It must succeed.
    #[track_caller]
    pub fn answer(&self, words: &[&str]) -> String {
        let (status, said) = order(&self.all[0].site, words);
        assert_eq!(status, 0, "{words:?}: {said}");
        said
    }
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

/// Lets the user who runs read and write in the directory.
pub fn open_to_all(site: &Site) {
    fs::set_permissions(site.path(""), Permissions::from_mode(0o777)).unwrap();
}

/// An operator's command; its exit status, and what it says. Only with [`lone`].
pub fn order(site: &Site, words: &[&str]) -> (i32, String) {
    let mut command = Command::new(PROGRAM);
    command.args(words).arg("-a").arg(site.path("admin"));
    let (status, out, error) = run(command, &site.path(""));
    (status, out + &error)
}

/// An operator's command that takes its time. The thread returns what it has printed.
pub fn begin_order(site: &Site, words: &[&str]) -> JoinHandle<Output> {
    let mut command = Command::new(PROGRAM);
    command.args(words).arg("-a").arg(site.path("admin"));
    std::thread::spawn(move || command.output().expect("the program"))
}

/// An operator's command that succeeds.
pub fn give(proxy: &Homing, words: &[&str]) {
    let (status, said) = order(&proxy.site, words);
    assert_eq!(status, 0, "{words:?}: {said}");
}

/// What a command lists.
pub fn list(proxy: &Homing, words: &[&str]) -> Vec<Value> {
    let (status, said) = order(&proxy.site, &[words, &["--json"]].concat());
    assert_eq!(status, 0, "{words:?}: {said}");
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
