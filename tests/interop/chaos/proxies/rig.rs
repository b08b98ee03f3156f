//! Up to three proxies, three backends and the clients, each on a host of the test's own network.

use std::env;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;

use super::backends::{Backend, Protocol, State};
use super::client::Client;
use super::judge::{Judge, Login};
use crate::interop::chaos::network::{Network, address};
use homing_kit::e2e::clock::wait_for;
use homing_kit::e2e::process::{self, Proc};
use homing_kit::e2e::{HOMING, Heartbeat, PATIENCE, Site, admin, now, wait_until};
use homing_kit::http_client::{At, Request};
use homing_kit::standalone::homing::{DISTINCT_NAMES, PLAIN_RING};

/// The numbers of the hosts.
pub const PROXIES: [usize; 3] = [0, 1, 2];
pub const BACKENDS: [usize; 3] = [3, 4, 5];
pub const CLIENTS: usize = 6;
/// Names another program than the one that cargo has built, such as a release.
const PROGRAM: &str = "HOMING_CHAOS_PROGRAM";
/// Switches off a guard of S1 in a test build.
const WITHOUT_GUARD: &str = "HOMING_TEST_KEEP_MOVED_SESSIONS=1";
/// The timeout for a command of `homing`. Each of its own waits is over after a minute.
const COMMAND_LIMIT: &str = "180s";
/// The system calls in which a mail thread waits for events.
const WAITING_CALLS: &[libc::c_long] = &[
    libc::SYS_io_uring_enter,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_epoll_wait,
];

/// What differs between tiers. All timers of the ring have their defaults.
#[derive(Clone, Copy)]
pub struct Spec {
    pub proxies: usize,
    pub is_fenced: bool,
    /// The last proxy has no listeners for clients.
    pub has_witness: bool,
    pub health: Health,
    /// For the control of the judge: the proxies do not end the sessions of moved users.
    pub lacks_guard: bool,
    /// `mail_backend_wait` has its default, and is not 0.
    pub lets_logins_wait: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// The proxies exchange no votes, and take no backend down.
    Off,
    /// Health checks run every 2 s.
    On,
}

impl Spec {
    /// A ring with `director_fencing = false`.
    pub const RING: Spec = Spec {
        proxies: 3,
        is_fenced: false,
        has_witness: false,
        health: Health::On,
        lacks_guard: false,
        lets_logins_wait: true,
    };
    pub const FENCED: Spec = Spec {
        is_fenced: true,
        ..Spec::RING
    };
    pub const LONE: Spec = Spec {
        proxies: 1,
        health: Health::Off,
        ..Spec::FENCED
    };
}

/// What a command of `homing` has said.
#[derive(Debug)]
pub struct Said {
    pub is_ok: bool,
    pub stdout: String,
    pub stderr: String,
}

/// Bytes that wait in a proxy's socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queues {
    pub unread: u64,
    pub unacknowledged: u64,
}

pub struct Rig {
    // Before the site, which looks at the logs when it is dropped.
    processes: Vec<Mutex<Option<Proc>>>,
    pub spec: Spec,
    pub judge: Arc<Judge>,
    pub heartbeat: Heartbeat,
    backends: [Backend; 3],
    network: Network,
    program: String,
    site: Site,
}

fn port(host: usize, port: u16) -> SocketAddr {
    SocketAddr::new(address(host).parse().expect("an address"), port)
}

pub fn imap(host: usize) -> SocketAddr {
    port(host, 143)
}

pub fn imaps(host: usize) -> SocketAddr {
    port(host, 993)
}

pub fn pop3(host: usize) -> SocketAddr {
    port(host, 110)
}

/// All proxies but one.
pub fn others(proxy: usize) -> Vec<usize> {
    PROXIES.into_iter().filter(|it| *it != proxy).collect()
}

/// A backend that is not this one.
pub fn next_backend(backend: usize) -> usize {
    BACKENDS[(backend - BACKENDS[0] + 1) % BACKENDS.len()]
}

impl Rig {
    /// Returns when the ring is synced. The calling thread is on the clients' host from then on.
    pub fn start(spec: Spec) -> Rig {
        process::adopt_orphans();
        let (site, network) = (Site::new(), Network::start(CLIENTS + 1));
        let judge = Arc::<Judge>::default();
        let backends = BACKENDS.map(|host| {
            let backend = Backend::new(host, &judge);
            for (at, protocol) in [(imap(host), Protocol::Imap), (pop3(host), Protocol::Pop3)] {
                let listener = network.on(host, || TcpListener::bind(at));
                backend.serve(listener.expect("a backend's port"), protocol);
            }
            backend
        });
        network.enter(CLIENTS);
        // Another program may have no switch for its guard.
        let program = env::var(PROGRAM).ok().filter(|_| !spec.lacks_guard);
        let program = program.unwrap_or_else(|| HOMING.to_owned());
        let rig = Rig {
            processes: (0..spec.proxies).map(|_| Mutex::default()).collect(),
            spec,
            judge,
            heartbeat: Heartbeat::start(),
            backends,
            network,
            program,
            site,
        };
        let proxies = &PROXIES[..spec.proxies];
        for &proxy in proxies {
            fs::create_dir(rig.path(proxy, "")).expect("a directory");
            rig.run(proxy);
        }
        rig.wait_synced(proxies);
        rig
    }

    fn path(&self, proxy: usize, name: &str) -> PathBuf {
        self.site.path().join(format!("p{proxy}/{name}"))
    }

    fn log_path(&self, proxy: usize) -> PathBuf {
        self.site.path().join(format!("p{proxy}.log"))
    }

    pub fn log(&self, proxy: usize) -> String {
        fs::read_to_string(self.log_path(proxy)).unwrap_or_default()
    }

    fn settings(&self, proxy: usize, spec: Spec) -> String {
        let clients = address(CLIENTS);
        let mut keys = format!(
            "director_mail_servers = \"{}\"\nbase_dir = {:?}\ncores = 2\nshutdown_timeout = \"8 s\"\n\
             user = \"nobody\"\nmail_backends_without_tls = \"10.77.0.0/24\"\n\
             login_plain_networks = \"{clients}\"\nmail_unlimited_networks = \"{clients}\"\n",
            BACKENDS.map(address).join(" "),
            self.path(proxy, ""),
        );
        let mut tables = String::new();
        let listener = |kind: &str, number| {
            format!(
                "[[listener]]\ntype = \"{kind}\"\naddress = \"{}\"\n",
                port(proxy, number)
            )
        };
        if !(spec.has_witness && proxy + 1 == spec.proxies) {
            tables += &(listener("imap", 143) + &listener("imap", 993) + &listener("pop3", 110));
        }
        if spec.proxies > 1 {
            let proxies: Vec<String> = (0..spec.proxies).map(address).collect();
            keys += &format!("director_servers = \"{}\"\n", proxies.join(" "));
            keys += PLAIN_RING;
            tables += &listener("ring", 9090);
        }
        if !spec.is_fenced {
            keys += "director_fencing = false\n";
        }
        if !spec.lets_logins_wait {
            keys += "mail_backend_wait = 0\n";
        }
        match spec.health {
            Health::Off => keys += "health_act = false\n",
            Health::On => {
                tables += &listener("health", 9092);
                tables += "[[health_check]]\nprotocol = \"imap\"\ninterval = \"2 s\"\n";
            }
        }
        keys + DISTINCT_NAMES + &tables
    }

    fn operator_listeners(&self, proxy: usize) -> String {
        let listener = |kind| {
            let path = self.path(proxy, kind);
            format!("[[listener]]\ntype = \"{kind}\"\npath = {path:?}\n")
        };
        listener("admin") + &listener("http")
    }

    /// Starts a proxy, and waits until it is ready.
    pub fn run(&self, proxy: usize) {
        self.run_with(proxy, &self.operator_listeners(proxy));
    }

    /// Starts a proxy with other listeners in place of those for operators. Returns the process that the proxy had before.
    pub fn run_with(&self, proxy: usize, listeners: &str) -> Option<Proc> {
        let settings = self.settings(proxy, self.spec) + listeners;
        self.run_program(proxy, &self.program, &settings)
    }

    /// Starts a proxy without `director_fencing`, and waits until it is ready.
    pub fn run_unfenced(&self, proxy: usize) {
        let spec = Spec {
            is_fenced: false,
            ..self.spec
        };
        let settings = self.settings(proxy, spec) + &self.operator_listeners(proxy);
        self.run_program(proxy, &self.program, &settings);
    }

    /// Writes other settings for a proxy's next upgrade.
    pub fn configure(&self, proxy: usize, spec: Spec) {
        let settings = self.settings(proxy, spec) + &self.operator_listeners(proxy);
        fs::write(self.path(proxy, "homing.toml"), settings).expect("settings");
    }

    /// Starts a proxy, and returns at once.
    pub fn begin(&self, proxy: usize) {
        let settings = self.settings(proxy, self.spec) + &self.operator_listeners(proxy);
        *self.processes[proxy].lock() = Some(self.spawn(proxy, &self.program, &settings));
    }

    fn run_program(&self, proxy: usize, program: &str, settings: &str) -> Option<Proc> {
        let known = self.log(proxy).len();
        let mut new = self.spawn(proxy, program, settings);
        wait_until(&format!("proxy {proxy} is ready"), PATIENCE, || {
            assert!(new.is_running(), "proxy {proxy} has not started");
            self.log(proxy)[known..].contains("ready: ")
        });
        self.processes[proxy].lock().replace(new)
    }

    fn spawn(&self, proxy: usize, program: &str, settings: &str) -> Proc {
        let config = self.path(proxy, "homing.toml").display().to_string();
        fs::write(&config, settings).expect("settings");
        let namespace = self.network.namespace(proxy);
        let mut words = vec![namespace.as_str()];
        if self.spec.lacks_guard {
            words.extend(["env", WITHOUT_GUARD]);
        }
        words.extend([program, "run", "--config", &config]);
        Proc::start("nsenter", &words, &self.log_path(proxy))
    }

    /// Stops a proxy as its service manager does, and waits for its end.
    pub fn stop(&self, proxy: usize) {
        let mut process = self.processes[proxy].lock().take().expect("a process");
        process.stop(process.pid());
    }

    pub fn pid(&self, proxy: usize) -> u32 {
        self.processes[proxy]
            .lock()
            .as_ref()
            .expect("a process")
            .pid()
    }

    pub fn signal(&self, proxy: usize, number: i32) {
        process::signal(self.pid(proxy), number);
    }

    pub fn kill(&self, proxy: usize) {
        self.processes[proxy]
            .lock()
            .take()
            .expect("a process")
            .kill();
    }

    /// Stops a proxy while its mail threads wait for events. No process can prevent a write if it is stopped between
    /// its last look at the clock and that write.
    pub fn pause(&self, proxy: usize) {
        let pid = self.pid(proxy);
        wait_until("mail threads are stopped in their wait", PATIENCE, || {
            self.signal(proxy, libc::SIGSTOP);
            let is_waiting = wait_for("all threads stop", PATIENCE, || do_mail_threads_wait(pid));
            if !is_waiting {
                self.resume(proxy);
            }
            is_waiting
        });
    }

    pub fn resume(&self, proxy: usize) {
        self.signal(proxy, libc::SIGCONT);
    }

    /// Has a new process take over, and does something while the old one still has sessions.
    pub fn upgrade(&self, proxy: usize, meanwhile: impl FnOnce()) {
        let known = self.log(proxy).len();
        self.signal(proxy, libc::SIGUSR2);
        let successor = wait_for("a new process takes over", PATIENCE, || {
            let log = self.log(proxy);
            let (_, rest) = log[known..].split_once("upgrade: process ")?;
            rest.split_once(" has taken over")?.0.parse().ok()
        });
        // The new process must end with the test, also if that fails.
        let result = catch_unwind(AssertUnwindSafe(meanwhile));
        let mut process = self.processes[proxy].lock();
        process.as_mut().expect("a process").upgraded_to(successor);
        result.unwrap_or_else(|panic| resume_unwind(panic));
    }

    #[track_caller]
    pub fn assert_running(&self) {
        for (proxy, process) in self.processes.iter().enumerate() {
            let is_running = process.lock().as_mut().is_none_or(Proc::is_running);
            assert!(is_running, "proxy {proxy} has ended by itself");
        }
    }

    /// Drops all packets between a host and others, without an error for either side.
    pub fn cut(&self, host: usize, from: &[usize]) {
        for &other in from {
            self.network
                .change_one(host, other, |way| way.is_cut = true);
            self.network
                .change_one(other, host, |way| way.is_cut = true);
        }
    }

    /// Ends all cuts.
    pub fn heal(&self) {
        (0..CLIENTS).for_each(|host| self.network.change(host, |way| way.is_cut = false));
    }

    pub fn backend(&self, host: usize) -> &Backend {
        &self.backends[host - BACKENDS[0]]
    }

    /// Runs `homing` with a proxy's admin socket.
    pub fn try_command(&self, proxy: usize, words: &str) -> Said {
        let mut command = Command::new("timeout");
        command.args([COMMAND_LIMIT, &self.program]);
        command
            .arg("-a")
            .arg(self.path(proxy, "admin"))
            .args(words.split(' '));
        let output = command.output().expect("the program");
        assert_ne!(
            output.status.code(),
            Some(124),
            "homing {words} at proxy {proxy} hangs"
        );
        Said {
            is_ok: output.status.success(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Runs `homing` with a proxy's admin socket. The command must succeed.
    #[track_caller]
    pub fn command(&self, proxy: usize, words: &str) -> Said {
        let said = self.try_command(proxy, words);
        assert!(said.is_ok, "homing {words} at proxy {proxy}: {said:?}");
        said
    }

    /// Runs a command, and once more after an overrule if it asks for one. These backends have no doveadm port that
    /// could show what a lost proxy has left there.
    pub fn try_overruling(&self, proxy: usize, words: &str) -> Said {
        let said = self.try_command(proxy, words);
        let overrules = BACKENDS.map(|it| format!("backend health overrule {}", address(it)));
        match overrules.iter().find(|it| said.stderr.contains(*it)) {
            Some(overrule) if self.try_command(proxy, overrule).is_ok => {
                self.try_command(proxy, words)
            }
            _ => said,
        }
    }

    /// The rows of a command's JSON.
    #[track_caller]
    pub fn list(&self, proxy: usize, words: &str) -> Vec<Value> {
        let said = self.command(proxy, &format!("--json {words}"));
        serde_json::from_str(&said.stdout).expect("a list")
    }

    /// A backend's row of `homing status`.
    pub fn status(&self, proxy: usize, backend: usize) -> Value {
        let mut rows = self.list(proxy, "status").into_iter();
        rows.find(|row| row["address"] == address(backend))
            .expect("a backend")
    }

    /// The proxy's own answer to whether everybody can log in.
    fn logins(&self, proxy: usize) -> Value {
        let status =
            Request::new("GET", "/api/v1/status").send(&At::Unix(self.path(proxy, "http")));
        status.expect(200).json()["logins"].clone()
    }

    /// That answer with its worst reason.
    pub fn summary(&self, proxy: usize) -> String {
        self.logins(proxy)["summary"]
            .as_str()
            .expect("a summary")
            .to_owned()
    }

    /// All reasons for that answer, one in each line.
    pub fn reasons(&self, proxy: usize) -> String {
        let logins = self.logins(proxy);
        let reasons = logins["reasons"].as_array().expect("a list").iter();
        Vec::from_iter(reasons.map(|reason| reason["text"].as_str().expect("a text"))).join("\n")
    }

    /// Waits until the ring has closed without a proxy that is gone. A change of a backend returns only then.
    pub fn close_ring_at(&self, proxy: usize) {
        self.command(proxy, &format!("update {} 101", address(BACKENDS[0])));
    }

    /// Waits until these proxies are a synced ring.
    pub fn wait_synced(&self, proxies: &[usize]) {
        let is_synced = |proxy: &usize| {
            let rows = admin::try_rows(&self.path(*proxy, "admin"), "DIRECTOR-LIST");
            let rows = rows.unwrap_or_default();
            let has = |other: &usize| {
                let state = if other == proxy {
                    "ring synced"
                } else {
                    "synced"
                };
                rows.iter()
                    .any(|row| row[0] == address(*other) && row[4] == state)
            };
            proxies.iter().all(has)
        };
        wait_until(
            &format!("{proxies:?} are a synced ring"),
            2 * PATIENCE,
            || proxies.len() == 1 || proxies.iter().all(is_synced),
        );
    }

    /// An IMAP session, and the backend's view of it.
    #[track_caller]
    pub fn log_in(&self, proxy: usize, user: &str) -> (Client, Login) {
        let mut client = Client::connect(imap(proxy)).expect("a proxy");
        client.log_in(user).expect("a login");
        (
            client,
            self.judge.logins(user).pop().expect("a login at a backend"),
        )
    }

    /// Opens an IMAP session for a user of this backend, whose name begins with `prefix`.
    #[track_caller]
    pub fn log_in_at(&self, proxy: usize, backend: usize, prefix: &str) -> (Client, Login) {
        let mut sessions = (0..100).map(|number| self.log_in(proxy, &format!("{prefix}{number}")));
        sessions
            .find(|it| it.1.backend == backend)
            .expect("a user of the backend")
    }

    /// Stalls the user's backend, and begins a login that waits for its greeting.
    pub fn begin_login(&self, proxy: usize, user: &str, backend: usize) -> Client {
        self.backend(backend).set(State::Stalled);
        let mut client = Client::connect(imap(proxy)).expect("a proxy");
        client.line().expect("a greeting");
        client
            .send(&format!("LOGIN {user} secret"))
            .expect("a proxy");
        // From outside its connection looks like those of health checks. A proxy that takes longer only makes a test easier.
        sleep(Duration::from_secs(1));
        client
    }

    /// The backend's view of a session now.
    pub fn seen(&self, login: &Login) -> Login {
        let mut logins = self.judge.logins(&login.user).into_iter();
        logins.find(|it| it.since == login.since).expect("a login")
    }

    /// Waits until a session has ended at its backend. Returns the commands that it has run.
    pub fn wait_closed(&self, login: &Login) -> Vec<String> {
        let what = format!("the backend closes the session of {}", login.user);
        wait_until(&what, PATIENCE, || !self.seen(login).is_open());
        self.seen(login).commands
    }

    /// Waits until a backend has no session.
    pub fn wait_empty(&self, backend: usize) {
        wait_until(&format!("host {backend} has no session"), PATIENCE, || {
            self.judge.open().iter().all(|it| it.backend != backend)
        });
    }

    /// Of a proxy's connection to a backend; `None`: its kernel has no such socket.
    pub fn queues(&self, proxy: usize, login: &Login) -> Option<Queues> {
        let (from, to) = (login.via.to_string(), address(login.backend));
        let list = || {
            Command::new("ss")
                .args(["-Htn", "src", &from, "dst", &to])
                .output()
        };
        let output = self.network.on(proxy, list).expect("ss of iproute2");
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8_lossy(&output.stdout);
        let mut numbers = text
            .split_whitespace()
            .skip(1)
            .map(|it| it.parse().expect("a count"));
        Some(Queues {
            unread: numbers.next()?,
            unacknowledged: numbers.next()?,
        })
    }

    /// Waits until a proxy's kernel has data for a session's backend.
    pub fn wait_unacknowledged(&self, proxy: usize, login: &Login) {
        wait_until("data waits for the backend", PATIENCE, || {
            self.queues(proxy, login)
                .is_some_and(|it| it.unacknowledged > 0)
        });
    }

    /// Does something that must not take longer than `limit`, unless the machine itself was slow.
    #[track_caller]
    pub fn within<T>(&self, what: &str, limit: Duration, work: impl FnOnce() -> T) -> T {
        let begun = now();
        let result = work();
        self.heartbeat.in_time(what, begun.elapsed(), limit);
        result
    }
}

/// Whether each mail thread of a stopped process is in the call that waits for events; `None`: not all have stopped.
fn do_mail_threads_wait(pid: u32) -> Option<bool> {
    let mut do_wait = true;
    for thread in fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten() {
        let read = |name| fs::read_to_string(thread.path().join(name)).ok();
        if ["mail-0\n", "mail-1\n"].contains(&read("comm")?.as_str()) {
            read("status")?.find("(stopped)")?;
            let call: i64 = read("syscall")?.split(' ').next()?.parse().ok()?;
            do_wait &= WAITING_CALLS.contains(&call);
        }
    }
    Some(do_wait)
}
