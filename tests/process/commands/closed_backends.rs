//! Each request that closes a backend, as clients see it: with and without fencing, and with each kind of placement.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::{fs, thread};

use serde_json::Value;

use crate::process::rig::lmtp_backend::{connect, deliver, envelope, lmtp_ring};
use homing_kit::e2e::backend_address;
use homing_kit::http_client::{Answer, At, Request};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_BACKEND_PORT, Tier};

/// How users come to backend 0, which the requests close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Placement {
    /// Backend 1 has the same tag.
    Hash,
    /// The user map names a tag that has no other backend.
    Map,
    /// Backend 1 is the standby.
    Pair,
    /// The auth server names the backend.
    AuthServer,
}

const PLACEMENTS: [Placement; 4] = [
    Placement::Hash,
    Placement::Map,
    Placement::Pair,
    Placement::AuthServer,
];

/// What the users of backend 0 notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    /// Sessions end, and all users log in at backend 1.
    Moved,
    /// Sessions end, and all logins fail temporarily.
    LockedOut,
    /// Sessions end, and logins of new users fail temporarily. Those of known users do so only without fencing.
    Kicked,
    /// Sessions go on, and all logins fail temporarily.
    Forgotten,
    /// Known users stay, and new ones log in at backend 1.
    NewOnesMoved,
    /// Known users stay, and logins of new ones fail temporarily.
    NewOnesLockedOut,
    /// The request succeeds, and all users stay.
    Unchanged,
    /// The request is refused, and all users stay.
    Refused,
}

/// A request in both of its forms, with its effect for each of [`PLACEMENTS`]. `HOST` stands for backend 0.
struct Row {
    commands: &'static [&'static str],
    /// Method, path and perhaps a body. `DUMP` stands for the backends, with the first one down.
    routes: &'static [&'static str],
    effects: [Effect; 4],
}

const TABLE: &[Row] = {
    use Effect::{
        Forgotten, Kicked, LockedOut, Moved, NewOnesLockedOut, NewOnesMoved, Refused, Unchanged,
    };
    &[
        Row {
            commands: &["backend disable HOST"],
            routes: &["POST /backends/HOST/down", "POST /backends/HOST/flush"],
            effects: [Moved, LockedOut, Moved, Unchanged],
        },
        Row {
            commands: &["backend disable HOST --keep-users"],
            routes: &["POST /backends/HOST/down"],
            effects: [NewOnesMoved, NewOnesLockedOut, Moved, Unchanged],
        },
        Row {
            commands: &["backend drain HOST --now --wait"],
            routes: &[r#"PUT /backends/HOST/drain {"rate":100}"#],
            effects: [Moved, Refused, Refused, Unchanged],
        },
        Row {
            commands: &["backend weight HOST 0"],
            routes: &[r#"PATCH /backends/HOST {"vhosts":0}"#],
            effects: [NewOnesMoved, NewOnesLockedOut, NewOnesLockedOut, Unchanged],
        },
        Row {
            commands: &["down HOST", "backend rebalance --now"],
            routes: &["POST /backends/HOST/down", "POST /flush"],
            effects: [Moved, Kicked, Moved, Unchanged],
        },
        Row {
            commands: &["down HOST", "flush --force-flush HOST"],
            routes: &[
                "POST /backends/HOST/down",
                r#"POST /backends/HOST/flush {"force":true}"#,
            ],
            effects: [Moved, Forgotten, Moved, Unchanged],
        },
        Row {
            commands: &["restore dump.toml"],
            routes: &["POST /restore DUMP"],
            effects: [NewOnesMoved, NewOnesLockedOut, Moved, Unchanged],
        },
        Row {
            commands: &["failover one"],
            routes: &["POST /tags/one/failover"],
            effects: [Refused, Refused, Moved, Refused],
        },
        Row {
            commands: &["backend remove HOST"],
            routes: &["DELETE /backends/HOST"],
            effects: [Moved, LockedOut, Forgotten, Unchanged],
        },
    ]
};

/// Starts an auth server that sends every user to this backend. Returns the value of `mail_auth`.
fn auth_server(address: Ipv4Addr, backend: Ipv4Addr) -> String {
    let listener = TcpListener::bind((address, 0)).unwrap();
    let url = format!("\"http://{}/auth\"", listener.local_addr().unwrap());
    let response = format!(
        "HTTP/1.0 200 OK\r\nAuth-Status: OK\r\nAuth-Server: {backend}\r\nAuth-Port: {IMAP_BACKEND_PORT}\r\n\r\n"
    );
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            if lines.any(|line| line.is_empty()) {
                // An error means that the proxy has gone.
                let _ = stream.write_all(response.as_bytes());
            }
        }
    });
    url
}

/// Three proxies before two backends. Requests go to proxy 0, and clients to the others.
struct Site {
    tier: Tier,
    placement: Placement,
    has_fencing: bool,
    /// How many names were tried for users.
    names: usize,
}

impl Site {
    fn start(placement: Placement, has_fencing: bool) -> Site {
        let builder = Tier::builder()
            .proxies(3)
            .imap_backends(2)
            .set("director_fencing", &has_fencing.to_string())
            .set("director_user_kick_delay", "\"0 s\"")
            .set_path("state_path", "state");
        let [first, second] = [0, 1].map(|number| backend_address(builder.site(), number));
        let builder = match placement {
            Placement::Hash => builder,
            Placement::Map => builder
                .tags(&["one", "two"])
                .set_file("user_map", "users", "* one\n"),
            Placement::Pair => builder
                .tags(&["one", "one"])
                .set_file("user_map", "users", "* one\n")
                .append(&format!(
                    "[[tag]]\nname = \"one\"\nstandby = \"{second}\"\n"
                )),
            Placement::AuthServer => builder.set("mail_auth", &auth_server(second, first)),
        };
        Site {
            tier: builder.start(),
            placement,
            has_fencing,
            names: 0,
        }
    }

    /// A name that has not logged in yet, and that belongs to backend 0.
    fn new_user(&mut self) -> String {
        let mut user = String::new();
        wait_until("a name has the hash of backend 0", || {
            self.names += 1;
            user = format!("user{}", self.names);
            self.placement != Placement::Hash
                || self.http(&format!("GET /users/{user}")).json()["places"][0]["hashed"]
                    == self.tier.backend(0)
        });
        user
    }

    /// Opens a session, which must be at this backend. Temporary failures before it are normal while users move.
    #[track_caller]
    fn log_in(&self, proxy: usize, user: &str, backend: usize) -> Client {
        let mut session = None;
        wait_until("the user is served", || {
            let (client, response) = self.tier.try_login(proxy, user);
            let is_served = response.ends_with(&format!(" at {backend}"));
            assert!(is_served || is_temporary(&response), "{user}: {response}");
            session = is_served.then_some(client);
            is_served
        });
        session.unwrap()
    }

    fn http(&self, route: &str) -> Answer {
        let route = route.replace("HOST", &self.tier.backend(0));
        let route = route.replace("DUMP", &self.tier.read("dump.json"));
        let mut words = route.splitn(3, ' ');
        let (method, path) = (words.next().unwrap(), words.next().unwrap());
        let request = Request::new(method, &format!("/api/v1{path}"));
        let request = words.fold(request, Request::body);
        request.send(&At::Unix(self.tier.proxies[0].site.path("http")))
    }

    fn run(&self, command: &str) -> (i32, String, String) {
        let command = command.replace("HOST", &self.tier.backend(0));
        self.tier.run(0, &Vec::from_iter(command.split(' ')))
    }

    /// Saves the backends for the restores, with backend 0 down.
    fn write_dumps(&self) {
        let toml = self.tier.answer(0, &["dump"]);
        let toml = toml.replacen("\"up\"", "\"down\"", 1);
        fs::write(self.tier.path("dump.toml"), toml).unwrap();
        let mut json = self.tier.json(0, &["dump"]);
        json["backends"][0]["state"] = "down".into();
        fs::write(self.tier.path("dump.json"), json.to_string()).unwrap();
    }

    /// Puts backend 0 back into service, whatever has closed it.
    fn reopen(&self) {
        let body = match self.placement {
            Placement::Map | Placement::Pair => r#"{"vhosts":100,"tag":"one"}"#,
            Placement::Hash | Placement::AuthServer => r#"{"vhosts":100}"#,
        };
        self.http(&format!("PUT /backends/HOST {body}")).expect(200);
        self.http("POST /backends/HOST/up").expect(200);
        if self.http("GET /backends/HOST").json()["role"] == "inactive-primary" {
            self.http("POST /tags/one/failback").expect(200);
        }
    }

    /// Makes a request, and checks what users notice. `send` returns whether a step was accepted.
    fn check(&mut self, steps: &[&str], send: fn(&Site, &str) -> bool, effect: Effect) {
        let what = format!("{:?}: {steps:?}: {effect:?}", self.placement);
        println!("{what}");
        let (known, new) = (self.new_user(), self.new_user());
        let mut session = self.log_in(1, &known, 0);
        if self.placement != Placement::AuthServer {
            wait_until("proxy 0 knows the user", || {
                self.tier.backend_of(0, &known) == Some(0)
            });
        }
        let is_accepted = steps.iter().all(|step| send(self, step));
        assert_eq!(is_accepted, effect != Effect::Refused, "{what}");
        let (ends, homes) = match effect {
            Effect::Moved => (true, [Some(1), Some(1)]),
            Effect::Kicked if self.has_fencing => (true, [Some(0), None]),
            Effect::LockedOut | Effect::Kicked => (true, [None, None]),
            Effect::Forgotten => (false, [None, None]),
            Effect::NewOnesMoved => (false, [Some(0), Some(1)]),
            Effect::NewOnesLockedOut => (false, [Some(0), None]),
            Effect::Unchanged | Effect::Refused => (false, [Some(0), Some(0)]),
        };
        assert!(!ends || session.is_cut_off(), "{what}");
        if effect == Effect::Moved {
            // A failover or a drain goes on after its request. All proxies know of it once one serves at the new backend.
            drop(self.log_in(1, &known, 1));
        }
        let mut failing = Vec::new();
        for (user, home) in [known, new].iter().zip(homes) {
            match home {
                Some(backend) => drop(self.log_in(2, user, backend)),
                None => failing.push(self.tier.begin_login(2, user)),
            }
        }
        for mut client in failing {
            let response = client.line();
            assert!(is_temporary(&response), "{what}: {response}");
        }
        assert!(ends || session.ask("b NOOP").starts_with("b OK"), "{what}");
        self.reopen();
    }
}

fn is_temporary(response: &str) -> bool {
    response.starts_with("a NO [UNAVAILABLE]")
}

/// How the requests of the table are made.
struct Form {
    steps_of: fn(&Row) -> &[&'static str],
    /// Returns whether a step was accepted.
    send: fn(&Site, &str) -> bool,
}

const BY_COMMAND: Form = Form {
    steps_of: |row| row.commands,
    send: |site, words| site.run(words).0 == 0,
};
const BY_HTTP: Form = Form {
    steps_of: |row| row.routes,
    send: |site, route| site.http(route).status < 300,
};

/// Takes a site of each placement through the table. All run at the same time, since a login without a backend fails
/// only after three seconds.
fn check_table(has_fencing: bool, form: &Form) {
    thread::scope(|scope| {
        for (column, placement) in PLACEMENTS.into_iter().enumerate() {
            scope.spawn(move || {
                let mut site = Site::start(placement, has_fencing);
                site.write_dumps();
                for row in TABLE {
                    site.check((form.steps_of)(row), form.send, row.effects[column]);
                }
            });
        }
    });
}

#[test]
fn each_command_closes_a_backend_with_fencing() {
    check_table(true, &BY_COMMAND);
}

#[test]
fn each_route_closes_a_backend_without_fencing() {
    check_table(false, &BY_HTTP);
}

#[cfg(feature = "interop")]
mod long {
    use super::*;

    #[test]
    fn each_command_closes_a_backend_without_fencing() {
        check_table(false, &BY_COMMAND);
    }

    #[test]
    fn each_route_closes_a_backend_with_fencing() {
        check_table(true, &BY_HTTP);
    }
}

#[test]
fn with_fencing_the_last_backend_gets_no_mail_until_it_is_enabled() {
    let tier = lmtp_ring(3, 1).set("director_fencing", "true").start();
    let (backend, saved) = (tier.backend(0), || tier.backends[0].saved("ann").len());
    assert!(deliver(&mut connect(&tier), "ann", b"1\r\n").starts_with("250"));
    wait_until("proxy 1 knows the user", || {
        tier.backend_of(1, "ann").is_some()
    });
    tier.answer(1, &["backend", "disable", &backend]);
    assert_eq!(envelope(&mut connect(&tier), &["ann"]), ["451"]);
    assert_eq!(saved(), 1);

    tier.answer(1, &["backend", "enable", &backend]);
    assert!(deliver(&mut connect(&tier), "ann", b"2\r\n").starts_with("250"));
    assert_eq!(saved(), 2);
}

#[test]
fn sessions_that_the_auth_server_keeps_are_counted_at_all_proxies() {
    let site = Site::start(Placement::AuthServer, false);
    let _sessions = [(0, "ann"), (1, "bob"), (2, "eve")].map(|(at, user)| site.log_in(at, user, 0));
    let warning = format!("{} is not empty: 3 sessions go on", site.tier.backend(0));
    let rows_with_warning = |command: &str| {
        let (status, output, errors) = site.run(command);
        assert!(
            status == 0 && errors.contains(&warning),
            "{command}: {errors}"
        );
        assert_eq!(errors.matches("is not empty").count(), 1, "{errors}");
        serde_json::from_str::<Value>(&output).expect(&output)
    };
    let drains = rows_with_warning("backend drain HOST --now --wait --json");
    assert_eq!(drains[0]["sessions_fixed"], 3);
    let drain = site.http("GET /backends/HOST/drain").json();
    assert_eq!(drain["sessions_fixed"], 3);

    let other = site.tier.backend(1);
    let alone = rows_with_warning("backend disable HOST --json");
    let range = rows_with_warning(&format!("backend disable HOST-{other} --force --json"));
    let by_http = site.http("POST /backends/HOST/flush").json();
    for flush in [&alone[0], &range[0], &by_http] {
        assert_eq!(flush["sessions_fixed"], 3, "{flush}");
        assert_eq!(flush["sessions_survived"], 3, "{flush}");
    }
    assert_eq!(range[1]["sessions_survived"], 0);
    assert_eq!(range[1].get("sessions_fixed"), None);
}

#[test]
fn a_dry_run_is_refused_as_its_command_is() {
    let site = Site::start(Placement::Pair, false);
    let _session = site.log_in(0, "ann", 0);
    let standby = site.tier.backend(1);
    let refused = |command: &str, status: i32, text: &str| {
        for command in [&format!("{command} --dry-run"), command] {
            let (found, _, errors) = site.run(command);
            assert!(
                found == status && errors.contains(text),
                "{command}: {found}: {errors}"
            );
        }
    };
    refused("backend drain HOST", 75, "is a standby");
    refused(
        &format!("user move ann {standby} --now"),
        75,
        "is a standby",
    );
    refused("backend drain 192.0.2.1", 68, "doesn't exist");
    refused("backend weight 192.0.2.1 5", 75, "doesn't exist");
    assert_eq!(site.run("backend disable HOST").0, 0);
    refused("user move ann HOST --now", 75, "has failed over");
    refused(&format!("backend drain {standby}"), 75, "no other backend");
}

#[test]
fn a_dry_run_of_enable_has_the_weight_from_before_the_drain() {
    let mut site = Site::start(Placement::Hash, false);
    let shares = |site: &Site| {
        let (_, output, errors) = site.run("backend enable HOST --dry-run --json");
        let plan: Value = serde_json::from_str(&output).expect(&errors);
        assert_eq!(site.http("GET /plan?change=up&backend=HOST").json(), plan);
        ["share", "share_after"].map(|field| plan["backends"][0][field].as_f64().unwrap())
    };
    assert_eq!(site.run("backend weight HOST 30").0, 0);
    let ([before, _], user) = (shares(&site), site.new_user());
    assert_eq!(site.run("backend drain HOST --now --wait").0, 0);
    let [now, planned] = shares(&site);
    assert!(
        now < 1e-9 && (planned - before).abs() < 1e-9,
        "{now} {planned}"
    );
    assert_eq!(site.run("backend enable HOST").0, 0);
    site.log_in(1, &user, 0);

    // No drain has taken this weight, so it stays.
    assert_eq!(site.run("backend weight HOST 0").0, 0);
    assert!(shares(&site)[1] < 1e-9);
}
