//! Five proxies, what is beside each of them, and whether they agree.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use crate::interop::chaos::backends::{self, Backends as Servers};
use crate::interop::chaos::faults::Deeds;
use crate::interop::chaos::login::{Sessions, hash};
use crate::interop::chaos::network::{Network, PROXIES, address};
use homing_kit::e2e::{Heartbeat, PATIENCE, StubAuth, admin, now, wait_until};
use homing_kit::standalone::{Homing, Site};
use homing_kit::tier::{HEALTH_PORT, Tier};
use nix::sys::signal::Signal;

pub const BACKENDS: u8 = 20;
/// How soon proxies agree that can reach each other again.
const AGREED: Duration = Duration::from_secs(10);
/// Has a process see another time of day.
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1";

/// Each backend's weight, and whether it is down.
pub type Backends = BTreeMap<Ipv4Addr, (u32, bool)>;

/// Proxies without mail listeners, each in a network namespace that can be cut off.
pub struct Proxies {
    /// The tier's backends are in `servers`.
    tier: Tier<()>,
    pub network: Network,
    pub servers: Servers,
    pub sessions: Arc<Sessions>,
    heartbeat: Heartbeat,
}

/// One line to a proxy, and its answer. A command waits for the ring twice.
pub fn ask(socket: &Path, line: &str) -> io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(2 * PATIENCE))?;
    stream.write_all(format!("VERSION\tdirector-doveadm\t1\t0\n{line}\n").as_bytes())?;
    let answer = BufReader::new(stream).lines().nth(1);
    answer.ok_or(io::ErrorKind::UnexpectedEof)?
}

pub fn backend(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 1, number)
}

pub fn backends() -> Backends {
    (1..=BACKENDS)
        .map(|number| (backend(number), (100, false)))
        .collect()
}

/// Runs a proxy in its network namespace, with a clock that is off by this many seconds.
fn command(settings: &Site, namespace: &str, offset: i64) -> Command {
    let mut command = Command::new("nsenter");
    command.args([namespace, "env"]);
    if offset != 0 {
        command.arg(format!("LD_PRELOAD={FAKETIME}"));
        command.arg(format!("FAKETIME={offset:+}s"));
        command.arg("FAKETIME_DONT_FAKE_MONOTONIC=1");
    }
    let run = settings.command();
    command.arg(run.get_program()).args(run.get_args());
    command
}

impl Proxies {
    /// Proxies that notice soon when a neighbour stands still.
    pub fn start() -> Proxies {
        Proxies::start_with(&[
            ("director_ping_idle_timeout", "\"2 s\""),
            ("director_ping_max_timeout", "\"4 s\""),
        ])
    }

    /// Starts the proxies with further keys and their values.
    pub fn start_with(more: &[(&str, &str)]) -> Proxies {
        let network = Network::start(PROXIES);
        let servers = Servers::start(&network);
        let sessions = Arc::new(Sessions::default());
        let builder = Tier::builder();
        let auth = builder.site().path().join("auth");
        StubAuth::start(&auth);
        let mut builder = builder
            .backends(BACKENDS.into(), |_, _| ())
            .proxies(PROXIES)
            .addresses(
                |at| address(at).parse().expect("an address"),
                |number| backend(number as u8 + 1),
            )
            .unset("user")
            .unset("group")
            .set("auth_login_path", &format!("{auth:?}"))
            .set("director_user_expire", "\"60 s\"")
            .set("director_fencing", "false")
            .set("cores", "1")
            .set("log_level", "\"info\"")
            .set("kick_service", "\"ipc\"")
            .set("health_slow_start", "\"0\"")
            .configure(|settings, _| settings.listen_unix("login", "login-socket"))
            .configure(|settings, _| settings.listen_unix("notify", "notify"))
            .listener("health", HEALTH_PORT, "")
            .append(&format!(
                "[[health_check]]\nprotocol = \"imap\"\nport = {}\ninterval = \"1 s\"\n",
                backends::PORT
            ));
        for (key, value) in more {
            builder = builder.set(key, value);
        }
        let tier = builder.start_with(|settings, at| {
            sessions.serve_ipc(at, &settings.path("ipc"));
            settings.write();
            let command = command(&settings, &network.namespace(at), 0);
            Homing::start(settings, command)
        });
        let proxies = Proxies {
            tier,
            network,
            servers,
            sessions,
            heartbeat: Heartbeat::start(),
        };
        (0..PROXIES).for_each(|at| proxies.wait_synced(at));
        proxies
    }

    fn path(&self, at: usize, name: &str) -> PathBuf {
        self.tier.proxies[at].site.path(name)
    }

    pub fn login(&self, at: usize) -> PathBuf {
        self.tier.proxies[at].login()
    }

    pub fn notify(&self, at: usize) -> PathBuf {
        self.path(at, "notify")
    }

    /// Starts a killed proxy again, with a clock that is off by this many seconds.
    pub fn run(&mut self, at: usize, offset: i64) {
        let proxy = &mut self.tier.proxies[at];
        proxy.start_again_with(command(&proxy.site, &self.network.namespace(at), offset));
    }

    /// Kills a proxy. The site keeps its log, which the next start would overwrite.
    pub fn kill(&mut self, at: usize) {
        self.tier.proxies[at].kill();
        let name = format!("homing-{at}-earlier.log");
        let log = self.tier.read(&name) + &self.tier.proxies[at].log();
        fs::write(self.tier.path(&name), log).expect("a file");
    }

    pub fn signal(&self, at: usize, signal: Signal) {
        self.tier.proxies[at].signal(signal);
    }

    /// None has ended by itself.
    #[track_caller]
    pub fn are_running(&mut self) {
        for (at, proxy) in self.tier.proxies.iter_mut().enumerate() {
            assert!(proxy.is_running(), "director {at} has ended by itself");
        }
    }

    /// Where commands are given.
    pub fn admin(&self, at: usize) -> PathBuf {
        self.path(at, "admin")
    }

    /// A command; what the proxy has said.
    pub fn order(&self, at: usize, line: &str) -> String {
        ask(&self.admin(at), line).expect("an answer to an order")
    }

    fn rows(&self, at: usize, command: &str) -> Vec<Vec<String>> {
        admin::try_rows(&self.admin(at), command).unwrap_or_default()
    }

    /// Whether a proxy is in the ring with all others, and agrees with them on the backends.
    fn is_synced(&self, at: usize) -> bool {
        let rows = self.rows(at, "DIRECTOR-LIST");
        let connected = |kind: &str| rows.iter().any(|row| row[2] == kind && row[4] == "synced");
        let own = rows
            .iter()
            .any(|row| row[2] == "self" && row[4] == "ring synced");
        own && connected("left") && connected("right")
    }

    pub fn wait_synced(&self, at: usize) {
        wait_until(
            &format!("director {at} is in a synced ring"),
            PATIENCE,
            || self.is_synced(at),
        );
    }

    pub fn backends(&self, at: usize) -> Backends {
        let row = |row: Vec<String>| {
            let weight = row[1].parse().expect("a weight");
            (row[0].parse().expect("an address"), (weight, row[4] == "D"))
        };
        self.rows(at, "HOST-LIST").into_iter().map(row).collect()
    }

    /// Where users are, by their hashes.
    pub fn users(&self, at: usize) -> BTreeMap<u32, Ipv4Addr> {
        let row = |row: Vec<String>| {
            let (hash, ip) = (row[0].parse().expect("a hash"), row[2].parse());
            (hash, ip.expect("an address"))
        };
        self.rows(at, "USER-LIST").into_iter().map(row).collect()
    }

    /// What a proxy says otherwise than it should; empty: nothing.
    fn differs(&self, at: usize, wanted: &Backends) -> String {
        if !self.is_synced(at) {
            return format!(
                "director {at} is not synced: {:?}",
                self.rows(at, "DIRECTOR-LIST")
            );
        }
        let backends = self.backends(at);
        if backends != *wanted {
            let wrong = backends
                .iter()
                .filter(|(ip, is)| wanted.get(ip) != Some(is));
            return format!("director {at} has {:?}", wrong.collect::<Vec<_>>());
        }
        let users = self.users(at);
        let places = self.sessions.places();
        let wrong = places
            .iter()
            .filter(|(user, backend)| users.get(&hash(user)) != Some(backend));
        let wrong: Vec<_> = wrong
            .map(|(user, backend)| (user, backend, users.get(&hash(user))))
            .collect();
        match wrong.is_empty() {
            true => String::new(),
            false => format!("director {at} has other places than the sessions: {wrong:?}"),
        }
    }

    /// All proxies have what was commanded, and every session is where they say that its user is.
    pub fn agree(&mut self, deeds: &Deeds) {
        let begun = now();
        let mut last = String::new();
        loop {
            self.are_running();
            let doubles = self.sessions.doubles();
            let differences = (0..PROXIES).map(|at| self.differs(at, deeds.backends()));
            let difference = differences.chain(doubles).find(|it| !it.is_empty());
            let Some(difference) = difference else {
                break;
            };
            last = difference;
            assert!(begun.elapsed() < PATIENCE, "after {PATIENCE:?}: {last}");
            std::thread::sleep(Duration::from_millis(200));
        }
        self.heartbeat.in_time(
            &format!("that all agree (last: {last})"),
            begun.elapsed(),
            AGREED,
        );
    }
}
