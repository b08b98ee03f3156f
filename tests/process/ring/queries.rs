//! One complaint, one command: any proxy answers for the whole ring, and each log says why a session has ended.

use std::net::{SocketAddr, TcpListener};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::process::rig::client::Client;
use crate::process::rig::stage::{give, http, list, ring_member, start_ring};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::{Homing, wait_until};

/// With four, a stopped neighbour stands between the asker and another proxy.
const COUNT: u8 = 4;
const CHECK_PORT: u16 = 10_999;

struct Tier {
    proxies: Vec<Homing>,
    _backends: Vec<Backend>,
    /// A backend fails its health check without its listener here, and keeps its sessions.
    checked: Vec<Option<TcpListener>>,
    network: Network,
}

impl Tier {
    fn start() -> Tier {
        let network = Network::claim();
        let backend =
            |it: u8| Backend::start((network.address(11 + it), 10_143).into(), OFFER, it.into());
        let checked =
            |it: u8| Some(TcpListener::bind((network.address(11 + it), CHECK_PORT)).unwrap());
        let site = |it: u8| {
            let own = network.address(1 + it);
            ring_member(&network, it.into(), COUNT.into())
                .set("director_user_kick_delay", "\"0 s\"")
                .append(&format!(
                    "[[listener]]\ntype = \"health\"\naddress = \"{own}:19192\"\n\
                     [[health_check]]\nprotocol = \"tcp\"\nport = {CHECK_PORT}\ninterval = \"1 s\"\n"
                ))
        };
        Tier {
            _backends: (0..COUNT).map(backend).collect(),
            checked: (0..COUNT).map(checked).collect(),
            proxies: start_ring((0..COUNT).map(site).collect()),
            network,
        }
    }

    fn backend(&self, number: u8) -> String {
        self.network.address(11 + number).to_string()
    }

    fn director(&self, number: u8) -> String {
        format!("{}:19190", self.network.address(1 + number))
    }

    fn imap(&self, proxy: u8) -> SocketAddr {
        (self.network.address(1 + proxy), 1143).into()
    }

    /// A command at proxy 0: its exit status, its output, and its standard error.
    fn ask(&self, words: &[&str]) -> (i32, String, String) {
        let site = &self.proxies[0].site;
        let mut command = std::process::Command::new(PROGRAM);
        command.args(words).arg("-a").arg(site.path("admin"));
        run(command, &site.path(""))
    }

    fn get(&self, path: &str) -> Value {
        serde_json::from_str(&http(&self.proxies[0].site, path)).unwrap()
    }

    /// A session at proxy 2, on this backend.
    fn session_on(&self, backend: u8, name: &str) -> Client {
        give(&self.proxies[2], &["move", name, &self.backend(backend)]);
        let client = Client::log_in(self.imap(2), name);
        wait_until("proxy 0 knows the user", || {
            list(&self.proxies[0], &["status", name])[0]["current"] == self.backend(backend)
        });
        client
    }

    /// The cause in the log of a proxy for the end of a user's session.
    fn cause(&self, proxy: usize, name: &str) -> String {
        let end = format!("): user=<{name}>");
        let find = || {
            let log = self.proxies[proxy].log();
            let is_it = |it: &&str| {
                it.contains("): Disconnected by proxy: Kicked by admin (") && it.contains(&end)
            };
            log.lines().find(is_it).map(str::to_owned)
        };
        wait_until("the log has the end of the session", || find().is_some());
        let line = find().unwrap();
        let cause = line.split_once(") (cause: ").expect(&line).1;
        cause.split_once(&end).unwrap().0.to_owned()
    }
}

fn directors_of(rows: &Value) -> Vec<&str> {
    let rows = rows.as_array().expect("rows").iter();
    rows.map(|it| it["director"].as_str().unwrap()).collect()
}

#[test]
fn any_proxy_lists_sessions_and_failed_logins_of_all_and_names_a_stopped_one() {
    let tier = Tier::start();
    let all: Vec<String> = (0..COUNT).map(|it| tier.director(it)).collect();
    let log_in = |proxy, name: &str| Client::log_in(tier.imap(proxy), name);
    let mut anns =
        [(0, "ann"), (1, "Ann"), (2, "ann"), (3, "ANN")].map(|(at, name)| log_in(at, name));
    let _ben = log_in(3, "ben");
    let answer = Client::connect(tier.imap(2)).0.ask("a LOGIN ann guess");
    assert!(answer.starts_with("a NO"), "{answer}");
    wait_until("proxy 2 has the failed login", || {
        !list(&tier.proxies[2], &["why"]).is_empty()
    });

    let report = tier.get("/api/v1/ring/why?user=ann");
    assert_eq!(directors_of(&report["sessions"]), all);
    assert_eq!(directors_of(&report["failures"]), [&all[2]]);
    assert_eq!(
        (&report["answered"], &report["unanswered"]),
        (&json!(all), &json!([]))
    );
    let (status, text, error) = tier.ask(&["why", "ann", "--ring"]);
    assert_eq!((status, &*error), (0, ""));
    assert!(
        all.iter().all(|it| text.contains(it)) && !text.contains("ben"),
        "{text}"
    );
    assert!(
        text.contains(&format!("last failed logins at {}:", all[2])),
        "{text}"
    );
    assert!(tier.ask(&["why", "--ring"]).1.contains(&all[2]));
    assert_eq!(
        tier.get("/api/v1/ring/sessions?limit=1")["truncated"],
        json!([all[3]])
    );
    let (status, _, error) = tier.ask(&["sessions", "--ring", &"x".repeat(900)]);
    assert!(
        status != 0 && error.contains("too long for the ring"),
        "{error}"
    );

    let names = |words: &[&str]| {
        let mut names: Vec<_> = list(&tier.proxies[0], words)
            .iter()
            .map(|it| it["user"].to_string())
            .collect();
        names.sort();
        names
    };
    assert_eq!(names(&["map", "--ring"]), ["\"ann\"", "\"ben\""]);
    assert_eq!(names(&["map"]), ["\"ann\"", "null"]);
    assert!(
        tier.get("/api/v1/users?names=true")
            .to_string()
            .contains("\"ann\"")
    );

    // More than an answer holds, from the proxy that is no neighbour of the asker.
    let long = "x".repeat(900);
    let _many: Vec<_> = (0..250)
        .map(|it| log_in(2, &format!("{long}{it}")))
        .collect();
    tier.proxies[1].signal(Signal::SIGSTOP);
    let (status, json, error) = tier.ask(&["sessions", "--ring", "--json"]);
    tier.proxies[1].signal(Signal::SIGCONT);
    let report: Value = serde_json::from_str(&json).expect(&error);
    assert_eq!(status, 75, "{error}");
    assert_eq!(report["answered"], json!([all[0], all[2], all[3]]));
    assert_eq!(
        report["unanswered"],
        json!([{"director": all[1], "reason": "timeout"}])
    );
    assert_eq!(report["truncated"], json!([all[2]]));
    assert!((200..250).contains(&directors_of(&report["sessions"]).len()));
    assert!(
        error.contains(&format!("no response from {}", all[1])),
        "{error}"
    );
    assert!(
        error.contains(&format!("response of {} is truncated", all[2])),
        "{error}"
    );
    assert_eq!(anns[2].say("b NOOP"), "b OK done NOOP");
    wait_until("the proxy answers again", || {
        tier.ask(&["sessions", "--ring", "ann"]).0 == 0
    });
}

#[test]
fn the_log_of_another_proxy_names_the_cause_of_each_kick() {
    let mut tier = Tier::start();
    let _sessions = [
        (0, "ann"),
        (0, "jörg"),
        (1, "cleo"),
        (2, "dora"),
        (3, "eve"),
    ]
    .map(|(backend, name)| tier.session_on(backend, name));
    let _local = Client::log_in(tier.imap(0), "ann");
    let at = format!(" at proxy {}", tier.director(0));
    let has_cause = |tier: &Tier, name, what: &str, rest: &str| {
        let cause = tier.cause(2, name);
        let is_right =
            cause.starts_with(&format!("{what} by pid ")) && cause.contains(&format!("{at}{rest}"));
        assert!(is_right, "{name}: {cause}");
    };

    give(&tier.proxies[0], &["kick", "jörg"]);
    has_cause(&tier, "jörg", "kick", "");
    give(&tier.proxies[0], &["move", "ann", &tier.backend(3)]);
    has_cause(
        &tier,
        "ann",
        "move",
        &format!(", new backend {}", tier.backend(3)),
    );
    let local = tier.cause(0, "ann");
    assert!(
        local.starts_with("move by pid ") && !local.contains(&at),
        "{local}"
    );

    tier.checked[1] = None;
    let cause = tier.cause(2, "cleo");
    assert!(
        cause.starts_with("failover: the backend is down, new backend "),
        "{cause}"
    );

    give(
        &tier.proxies[0],
        &["drain", &tier.backend(2), "--rate", "100"],
    );
    has_cause(&tier, "dora", "drain", ", new backend ");
    give(&tier.proxies[0], &["down", &tier.backend(3)]);
    give(&tier.proxies[0], &["flush", &tier.backend(3)]);
    has_cause(
        &tier,
        "eve",
        "flush",
        &format!(", new backend {}", tier.backend(0)),
    );
}
