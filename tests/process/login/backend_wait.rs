//! `mail_backend_wait`: logins wait for a backend that is absent, judged at the backends.

use std::io::Write;
use std::net::{Shutdown, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use socket2::SockRef;

use crate::process::rig::stage::{BACKEND_PORT, Ground, Stage, give, lone, metric};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Site, clock, wait_until};

/// A backend that says to each client that it shuts down.
struct ShuttingDown {
    listener: TcpListener,
    connections: Arc<AtomicU64>,
}

impl ShuttingDown {
    fn start(address: SocketAddr) -> ShuttingDown {
        let listener = TcpListener::bind(address).unwrap();
        let connections = Arc::<AtomicU64>::default();
        let (arrivals, count) = (listener.try_clone().unwrap(), Arc::clone(&connections));
        thread::spawn(move || {
            for mut socket in arrivals.incoming().map_while(Result::ok) {
                count.fetch_add(1, Ordering::SeqCst);
                // The proxy may have gone.
                let _ = socket.write_all(b"* BYE Server shutting down.\r\n");
            }
        });
        ShuttingDown {
            listener,
            connections,
        }
    }

    fn connections(&self) -> u64 {
        self.connections.load(Ordering::SeqCst)
    }

    /// Frees the port at once. A close would not, while a child that another test has just forked holds the socket.
    fn stop(self) {
        let listener = SockRef::from(&self.listener);
        listener.shutdown(Shutdown::Both).unwrap();
    }
}

/// Backend 0 is at address 11, and nobody listens at address 12. `backends`: those of the two that the proxy has.
fn stage(backends: &[u8], settings: impl FnOnce(Site) -> Site) -> Stage {
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let address = |last: &u8| ground.network.address(*last).to_string();
    let backends = Vec::from_iter(backends.iter().map(address));
    let site = lone(ground.site)
        .set("director_mail_servers", &format!("{backends:?}"))
        .set("mail_unlimited_networks", "\"127.0.0.0/8\"")
        .set("log_level", "\"info\"")
        .set("mail_backend_wait", "\"2 min\"");
    Stage {
        homing: settings(site).start(),
        backends: ground.backends,
        imap: ground.imap,
        network: ground.network,
    }
}

fn begin(stage: &Stage, user: &str, password: &str) -> Client {
    let (mut client, _) = Client::connect(stage.imap);
    client.send(format!("a LOGIN {user} {password}\r\n").as_bytes());
    client
}

fn queued(stage: &Stage) -> f64 {
    metric(&stage.homing.site, "homing_mail_backend_logins_waiting")
}

#[test]
fn few_logins_probe_a_backend_that_restarts_and_all_get_in_gradually() {
    const CLIENTS: usize = 100;
    let stage = stage(&[12], |site| site);
    let address = SocketAddr::from((stage.network.address(12), BACKEND_PORT));
    let old = ShuttingDown::start(address);
    let log_in = |number| begin(&stage, &format!("user{number}"), "secret");
    let clients: Vec<Client> = (0..CLIENTS).map(log_in).collect();
    let mut guesser = begin(&stage, "guesser", "wrong");
    let impatient = begin(&stage, "impatient", "secret");
    wait_until("they wait", || {
        old.connections() >= 3 && queued(&stage) >= 90.0
    });

    let start = clock::now();
    let before = old.connections();
    wait_until("the status names the wait", || {
        let status = stage.http("/api/v1/status");
        status.contains("the user's backend accepts no connections")
    });
    drop(impatient);
    stage.homing.wait_said("proxy(impatient,");
    let probes = old.connections() - before;
    // Health checks and capability probes connect too.
    let allowed = 5 * (start.elapsed().as_secs() + 3);
    assert!((1..=allowed).contains(&probes), "{probes} of {allowed}");

    old.stop();
    let new = Backend::start(address, OFFER, 7);
    new.delay_logins(Duration::from_millis(100));
    for mut client in clients {
        let answer = client.line();
        assert!(answer.ends_with("Logged in at 7"), "{answer}");
    }
    assert!(new.most_logins() <= 70, "{}", new.most_logins());
    assert!(guesser.line().starts_with("a NO [AUTHENTICATIONFAILED]"));
    assert_eq!(new.count_read("\"guesser\""), 1);
    assert!(!new.has_read("\"impatient\""));
}

#[test]
fn waiting_logins_follow_a_move_and_a_failover() {
    let check =
        "[[health_check]]\nprotocol = \"imap\"\nport = 10143\ninterval = \"1 s\"\nfall = 2\n";
    let mut stage = stage(&[11, 12], |site| {
        site.set("health_act", "false").append(check)
    });
    let log_in = |number| begin(&stage, &format!("user{number}"), "secret");
    let mut clients: Vec<Client> = (0..50).map(log_in).collect();
    let line = stage.homing.wait_log("reconnecting (attempt #1)");
    wait_until("they wait", || queued(&stage) >= 5.0);
    let number = line.split_once("proxy(user").unwrap().1;
    let number: usize = number.split_once(',').unwrap().0.parse().unwrap();
    let other = stage.network.address(11).to_string();
    give(&stage.homing, &["move", &format!("user{number}"), &other]);
    assert!(clients.remove(number).line().ends_with("Logged in at 0"));

    stage.homing.site.change("health_act", "true");
    stage.homing.site.write();
    stage.homing.signal(Signal::SIGHUP);
    for mut client in clients {
        let answer = client.line();
        assert!(answer.ends_with("Logged in at 0"), "{answer}");
    }
}

#[test]
fn logins_fail_temporarily_when_the_wait_is_over() {
    let stage = stage(&[12], |site| site.set("mail_backend_wait", "\"5 s\""));
    let start = clock::now();
    let log_in = |number| begin(&stage, &format!("user{number}"), "secret");
    for mut client in Vec::from_iter((0..30).map(log_in)) {
        assert!(client.line().starts_with("a NO [UNAVAILABLE]"));
        assert!(start.elapsed() >= Duration::from_secs(4));
    }
    stage.homing.wait_said("s (mail_backend_wait)");
    wait_until("none is left", || queued(&stage) == 0.0);
}

const NOT_WAITING: &str = "not waiting: it has been down for over 1 s (mail_backend_wait)";

fn check(keys: &str) -> String {
    format!("[[health_check]]\nprotocol = \"imap\"\nport = 10143\ninterval = \"1 s\"\n{keys}")
}

#[test]
fn a_login_does_not_wait_for_a_backend_that_has_refused_its_checks_for_long() {
    let mut stage = stage(&[12], |site| {
        site.set("mail_backend_wait", "\"1 s\"").append(&check(""))
    });
    stage.homing.wait_said("fails check");
    let answer = begin(&stage, "ann", "secret").line();
    assert!(answer.starts_with("a NO [UNAVAILABLE]"), "{answer}");
    let line = stage.homing.wait_log("proxy(ann,");
    assert!(line.contains(NOT_WAITING), "{line}");

    let address = SocketAddr::from((stage.network.address(12), BACKEND_PORT));
    let _returned = Backend::start(address, OFFER, 7);
    let answer = begin(&stage, "ann", "secret").line();
    assert!(answer.ends_with("Logged in at 7"), "{answer}");
}

#[test]
fn logins_wait_for_a_stopped_backend_only_while_its_failover_is_under_way() {
    // The check does not come to its verdict within the test.
    let stage = stage(&[11, 12], |site| {
        site.set("mail_backend_wait", "\"1 s\"")
            .append(&check("fall = 60\n"))
    });
    let is_refused = |user: &String| begin(&stage, user, "secret").line().starts_with("a NO");
    let mut users = (0..50).map(|number| format!("user{number}"));
    let user = users
        .find(is_refused)
        .expect("a user of the stopped backend");
    assert!(is_refused(&user));
    wait_until("both logins have waited", || {
        stage.homing.log().matches(" - waited ").count() == 2
    });

    let stopped = stage.network.address(12).to_string();
    give(&stage.homing, &["backend", "health", "hold", &stopped]);
    wait_until("a login fails at once", || {
        assert!(is_refused(&user));
        stage.homing.log().contains(NOT_WAITING)
    });
}
