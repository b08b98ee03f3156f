//! A running director, started with the state that a release left: what it answers on all its sockets, and to the
//! commands.

use std::fs;
use std::os::unix::net::UnixStream;
use std::process::Command;

use serde_json::Value;

use crate::compat::released::{documents, homing, start};
use homing_kit::http_client::{At, Request};
use homing_kit::networks::Network;
use homing_kit::released::record::{self, Facts, Release, program};
use homing_kit::standalone::{EchoAuth, Homing, Peer, Site, wait_until};

const SETTINGS: &str = "every-default.toml";
/// The load generator's result is shared with its own tests.
const RESULT: &str = "result.json";
/// A day that is over, on every machine that runs these tests.
const LONG_AGO: &str = "@2025-06-01 12:00:00";

/// What is said to the admin socket, in this order. True: it answers with rows.
const ORDERS: [(&str, bool); 38] = [
    ("HOST-LIST", true),
    ("USER-LIST", true),
    ("USER-LIST\t127.61.0.11", true),
    ("DIRECTOR-LIST", true),
    ("HOST-LIST-REMOVED", true),
    ("USER-LOOKUP\tuser1", false),
    ("USER-LOOKUP\tuser1\t\twhy", false),
    ("USER-LOOKUP\tnobody\tt1", false),
    ("USER-LOOKUP\tnobody\tt1\twhy", false),
    ("HOST-SET\t127.61.0.15\t70", false),
    ("HOST-SET\t127.61.0.15\t1001", false),
    ("HOST-SET\t127.61.0.15@t2\t70", false),
    ("HOST-SET\t127.61.0.16@t2", false),
    ("HOST-UPDATE\t127.61.0.15\t30", false),
    ("HOST-UPDATE\t127.61.0.99\t30", false),
    ("HOST-DOWN\t127.61.0.15", false),
    ("HOST-DOWN\t127.61.0.99", false),
    ("HOST-UP\t127.61.0.15", false),
    ("HOST-FLUSH\t127.61.0.16", false),
    ("HOST-RESET-USERS\t127.61.0.16\t10", false),
    ("HOST-REMOVE\t127.61.0.16", false),
    ("HOST-REMOVE\t127.61.0.99", false),
    ("DIRECTOR-REMOVE\t127.61.0.99", false),
    ("USER-MOVE\tuser1\t127.61.0.99", false),
    ("USER-KICK\tnobody", false),
    ("USER-KICK-ALT\tfield\tvalue", false),
    ("HOMING-SESSIONS\tuser\tuser1", false),
    ("HOMING-SESSIONS\tname\tuser1", false),
    ("HOMING-SESSIONS\tbackend\t127.61.0.11", false),
    ("HOMING-SESSIONS-LEFT", false),
    ("HOMING-DRAIN\t127.61.0.15\t10", false),
    ("HOMING-DRAIN-LIST", true),
    ("HOMING-DRAIN-CANCEL\t127.61.0.15", false),
    ("HOMING-HEALTH", true),
    ("HOMING-HEALTH-HOLD\t127.61.0.15", false),
    ("HOMING-HEALTH-RELEASE\t127.61.0.15", false),
    ("HOMING-HISTOGRAMS\t0", true),
    ("HOMING-HISTOGRAMS", true),
];

/// Fields that say how far something is, what health makes of failures, or why, in words for people.
const PASSING: [(&str, usize); 9] = [
    ("DIRECTOR-LIST", 6),
    ("HOMING-DRAIN-LIST", 3),
    ("HOMING-HEALTH", 6),
    ("HOMING-HEALTH", 7),
    ("HOMING-HEALTH", 9),
    ("HOMING-HEALTH", 10),
    ("HOMING-HEALTH", 14),
    ("HOMING-HEALTH", 15),
    ("HOMING-HEALTH", 16),
];

/// Commands whose results programs read.
const DOCUMENTS: [&str; 23] = [
    "status",
    "status user1",
    "map -u user1",
    "map -f @USERS@",
    "add 127.61.0.17 40 -t t3",
    "update 127.61.0.17 50",
    "down 127.61.0.17",
    "up 127.61.0.17",
    "backend add 127.61.0.18 --dry-run",
    "backend disable 127.61.0.11 --keep-users --dry-run",
    "backend remove 127.61.0.11 --dry-run",
    "why user1",
    "why nobody",
    "move user2 127.61.0.13",
    "kick user3",
    "backend drain 127.61.0.13 --now --rate 100",
    "backend list",
    "backend health",
    "backend health hold 127.61.0.13",
    "flush 127.61.0.17",
    "remove 127.61.0.17",
    "ring status",
    "histogram",
];

#[test]
fn a_running_director_with_a_releases_state() {
    let release = Release::last();
    if record::is_recording() {
        leave_files(&release);
    }
    let (homing, _network) = run(&release);
    let http = At::Unix(homing.site.path("http"));
    let get = |path| Request::new("GET", path).send(&http).expect(200);
    wait_until("all checks have answered", || {
        get("/metrics")
            .body
            .matches("\nhoming_backend_check_up{")
            .count()
            >= 4
    });
    let metrics_with_faults = || {
        let mut body = String::new();
        wait_until("the verdict has each backend whose checks fail", || {
            body = get("/metrics").body;
            has_all_faults(&body)
        });
        body
    };
    metrics_with_faults();
    let topics = [
        ("state", saved(&release)),
        ("admin", orders(&homing)),
        ("dump", dump(&homing, &release)),
        ("json", results(&homing)),
        ("http", documents::routes(&get("/api/openapi.json").json())),
        ("metrics", metrics(&metrics_with_faults())),
    ];
    homing.stop();
    release.hold_all(&topics.each_ref().map(|(topic, facts)| (*topic, facts)));
}

#[test]
fn the_state_files_and_dumps_of_earlier_releases_open_whole() {
    for release in Release::earlier() {
        let (homing, _network) = run(&release);
        let state = saved(&release);
        let dump = dump(&homing, &release);
        let backends = json(&command(&homing, "status --json"));
        homing.stop();
        release.hold_all(&[("state", &state), ("dump", &dump)]);
        let users = backends.as_array().into_iter().flatten();
        let users = users.filter_map(|backend| backend["users"].as_u64());
        assert_eq!(users.sum::<u64>(), 13, "{backends}");
    }
}

fn has_all_faults(exposition: &str) -> bool {
    let is_at_fault = |backend: &str| {
        let start = "homing_tier_fault{answer=\"no\"";
        (exposition.lines()).any(|line| line.starts_with(start) && line.contains(backend))
    };
    exposition.contains("\nhoming_everybody_can_log_in{")
        && exposition.contains("\nhoming_tier_verdict{answer=\"no\"} 1")
        && ["127.61.0.11", "127.61.0.12", "127.61.0.14"]
            .into_iter()
            .all(is_at_fault)
}

/// The facts of an exposition. The records are of processes with io_uring. Where it is denied, no release lists that
/// layer of the sandbox, so it is not demanded there.
fn metrics(exposition: &str) -> Facts {
    // The drained backend is at fault only in a verdict that was cached before its last user has left.
    let is_lasting =
        |line: &&str| !(line.starts_with("homing_tier_fault{") && line.contains("127.61.0.13"));
    let lasting = String::from_iter(exposition.split_inclusive('\n').filter(is_lasting));
    let mut facts = documents::metrics(&lasting);
    if exposition.contains("\nhoming_io_uring 0") {
        facts.add("homing_sandbox", "has layer \"io_uring\"");
    }
    facts
}

/// A director with the release's state.
fn run(release: &Release) -> (Homing, Network) {
    let site = Site::new();
    fs::copy(release.file("state"), site.path("state")).expect("a state");
    begin(site, &[])
}

fn begin(site: Site, environment: &[(&str, &str)]) -> (Homing, Network) {
    let network = Network::claim();
    let text = start::settings(SETTINGS, &site.path(""), &network);
    fs::write(site.config(), text).expect("settings");
    EchoAuth::spawn(&site.path("auth-login"), false);
    let mut command = Command::new(homing());
    command.arg("run").arg("--config").arg(site.config());
    command.envs(environment.iter().copied());
    (Homing::start(site, command), network)
}

/// Has a director of the release leave its files: a state with users and commands, a dump, and a result of its load
/// generator.
fn leave_files(release: &Release) {
    let faketime = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";
    let environment = [
        ("LD_PRELOAD", faketime),
        ("FAKETIME", LONG_AGO),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let (homing, _network) = begin(Site::new(), &environment);
    let mut client = Peer::login(&homing.login());
    for user in 1..=12 {
        let tag = if user > 9 { "|director_tag=t1" } else { "" };
        client.ask(user, &format!("user=user{user}|proxy{tag}"));
    }
    for words in [
        "update 127.61.0.12 50",
        "down 127.61.0.13",
        "move user1 127.61.0.12",
    ] {
        command(&homing, words);
    }
    fs::write(release.file("dump.toml"), command(&homing, "dump")).expect("a dump");
    let result = release.file(RESULT);
    let target = format!(
        "authreply:{}",
        homing.site.path("authreply-socket").display()
    );
    let output = Command::new(program("loadgen", "loadgen"))
        .args([
            "run",
            "--target",
            &target,
            "--lookups",
            "2000",
            "--users",
            "3",
            "--json",
        ])
        .arg(&result)
        .output()
        .expect("loadgen");
    assert!(output.status.success(), "{output:?}");
    // Where this has run is nobody's business.
    let text = fs::read_to_string(&result).expect("a result");
    let place = homing.site.path("").display().to_string();
    let mut it = json(&text.replace(&place, "/run/dovecot/"));
    it["machine"]["cpu"] = "a processor".into();
    it["machine"]["kernel"] = "Linux".into();
    fs::write(&result, format!("{it:#}\n")).expect("a result");
    let state = homing.site.path("state");
    // It is written at the end, and gone with the site.
    let kept = tempfile::tempdir().expect("a directory");
    let link = kept.path().join("state");
    wait_until("the moved user has arrived", || {
        command(&homing, "why user1").contains("normal")
    });
    homing.signal(nix::sys::signal::Signal::SIGTERM);
    wait_until("the state is written", || {
        fs::hard_link(&state, &link).is_ok()
    });
    homing.stop();
    fs::copy(&link, release.file("state")).expect("a state");
}

/// What a command says.
#[track_caller]
fn command(homing: &Homing, words: &str) -> String {
    let socket = homing.site.path("director-admin");
    let output = Command::new(crate::compat::released::homing())
        .args(words.split(' '))
        .arg("-a")
        .arg(socket)
        .arg("-c")
        .arg(homing.site.config())
        .output()
        .expect("homing");
    assert!(
        output.status.success(),
        "{words}: {output:?}\n{}",
        homing.log()
    );
    String::from_utf8(output.stdout).expect("text")
}

#[track_caller]
fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// What `homing state` finds in the file.
fn saved(release: &Release) -> Facts {
    let output = Command::new(homing())
        .args(["state", "--json"])
        .arg(release.file("state"))
        .output();
    let output = output.expect("homing");
    assert!(output.status.success(), "{output:?}");
    let mut facts = Facts::default();
    documents::values(
        "state",
        &json(&String::from_utf8_lossy(&output.stdout)),
        &mut facts,
    );
    facts
}

/// Every field of every answer on the admin socket.
fn orders(homing: &Homing) -> Facts {
    let path = homing.site.path("director-admin");
    let mut peer = Peer::new(UnixStream::connect(path).expect("the admin socket"));
    peer.send("VERSION\tdirector-doveadm\t1\t0\n");
    let mut facts = Facts::default();
    facts.add("greeting", format!("is {:?}", peer.line()));
    for (order, has_rows) in ORDERS {
        peer.send(format!("{order}\n"));
        let mut rows = vec![peer.line()];
        while has_rows && rows.last().is_some_and(|row| !row.is_empty()) {
            rows.push(peer.line());
        }
        let name = order.replace('\t', " ");
        for (row, line) in rows.iter().enumerate() {
            for (field, text) in line.split('\t').enumerate() {
                let place = format!("row {} field {}", row + 1, field + 1);
                let value = match PASSING.contains(&(order, field + 1)) {
                    true => "there".to_owned(),
                    false => steady(text),
                };
                facts.add(&name, format!("{place} is {value}"));
            }
        }
    }
    facts
}

/// Seconds since 1970.
#[expect(
    clippy::disallowed_methods,
    reason = "the real program says real times"
)]
fn wall() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.expect("a clock").as_secs()
}

/// A field as it is in each run: the present time is only called so.
fn steady(field: &str) -> String {
    let now = wall();
    let is_now = |time: u64| time.abs_diff(now) < 3600;
    match field.split_once('=') {
        Some((name, value)) if value.parse().is_ok_and(is_now) => format!("{name}=now"),
        None if field.parse().is_ok_and(is_now) => "now".to_owned(),
        _ => format!("{field:?}"),
    }
}

/// What a dump holds, and that the release's own can be restored.
fn dump(homing: &Homing, release: &Release) -> Facts {
    let file = release.file("dump.toml");
    command(
        homing,
        &format!("restore {} --remove-others", file.display()),
    );
    let text = command(homing, "dump");
    let table: toml::Table = text.parse().expect("a dump");
    let mut facts = Facts::default();
    documents::values(
        "dump",
        &serde_json::to_value(table).expect("a document"),
        &mut facts,
    );
    facts
}

/// The shape of what commands print with `--json`.
fn results(homing: &Homing) -> Facts {
    let users = homing.site.path("users");
    fs::write(&users, "user1\nuser2\n").expect("a list of users");
    let mut facts = Facts::default();
    for words in DOCUMENTS {
        if words == "backend list" {
            // Only a running drain has an end, and on a busy machine the one before is over by now.
            command(homing, "backend drain 127.61.0.11 --within 1h");
        }
        let text = command(
            homing,
            &format!("{words} --json").replace("@USERS@", &users.display().to_string()),
        );
        documents::shape(words, &json(&text), &mut facts);
        if words == "backend list" {
            // Once it is empty, the backend's failed check would be no fault in the metrics.
            command(homing, "backend drain --cancel 127.61.0.11");
        }
    }
    facts
}
