//! How long lookups took, as the proxy tells it, and HdrHistogram's Python port reads it.

use std::time::Duration;

use serde_json::Value;

use crate::process::commands::admin_socket::{Stand, USERS};
use homing_kit::standalone::{EchoAuth, Homing, Peer, Site};

/// The histograms of a list that are called so, one for each core that is told by itself.
fn named<'a>(all: &'a Value, name: &str) -> Vec<&'a Value> {
    let all = all.as_array().expect("a list").iter();
    all.filter(|it| it["name"] == name).collect()
}

fn count(all: &Value, name: &str) -> u64 {
    let counts = named(all, name).into_iter().map(|it| &it["count"]);
    counts.map(|it| it.as_u64().expect("a number")).sum()
}

/// Two lookups at the userdb socket and three at the authreply socket, of users who are known.
fn look_up_elsewhere(homing: &Homing) {
    EchoAuth::spawn(&homing.site.path("auth-userdb"), true);
    let mut client = Peer::connect(&homing.site.path("userdb-socket"));
    client.send("VERSION\t1\t0\n");
    client.until("SPID\t7");
    for id in 1..=2 {
        client.send(format!("PASS\t{id}\tuser{id}\tservice=lmtp\n"));
        assert!(client.line().contains("host="));
    }
    let mut client = Peer::connect(&homing.site.path("authreply-socket"));
    client.line();
    client.send("VERSION\tdirector-authreply-client\t1\t0\n");
    for id in 1..=3 {
        client.send(format!("OK\t{id}\tuser=user{id}\tproxy\n"));
        assert!(client.line().contains("host="));
    }
}

#[test]
fn lookups_are_counted_by_socket_by_what_they_waited_for_and_by_core() {
    // Longer than a busy machine needs to ask for a user who is being moved.
    let stand = Stand::of(Site::new().arg("--cores=3"), "8 s");
    let all = stand.json(&["histogram"]);
    let kinds: Vec<&str> = all
        .as_array()
        .expect("a list")
        .iter()
        .map(|it| it["kind"].as_str().expect("text"))
        .collect();
    assert_eq!(kinds, [vec!["socket"; 3], vec!["delay"; 5]].concat());
    assert_eq!(count(&all, "login"), USERS as u64);
    assert_eq!((count(&all, "userdb"), count(&all, "authreply")), (0, 0));
    look_up_elsewhere(&stand.0);
    let sockets = stand.json(&["histogram", "sockets"]);
    let counts = ["login", "userdb", "authreply"].map(|name| count(&sockets, name));
    assert_eq!(counts, [USERS as u64, 2, 3]);
    // One that has to wait: its user is being moved.
    let place = stand.json(&["why", "user1"])[0]["current"].clone();
    let mut others = ["10.2.0.1", "10.2.0.2"].into_iter();
    let other = others.find(|ip| place != *ip).expect("one of them");
    stand.ok(&["move", "user1", other]);
    let moved = Peer::login(&stand.0.login()).ask(2, "user=user1|proxy");
    assert!(moved.contains(&format!("host={other}")), "{moved}");
    // Another: nobody can take it for a while.
    for last in 1..=4 {
        stand.ok(&["down", &format!("10.2.0.{last}")]);
    }
    let mut client = Peer::login(&stand.0.login());
    let wait = Duration::from_millis(300);
    client.request(2, "user=late|proxy");
    client.expect_silence(wait);
    stand.ok(&["up", "10.2.0.1"]);
    assert!(client.line().contains("host=10.2.0.1"));
    let delays = stand.json(&["histogram", "delays"]);
    let reasons = [
        ("ring not handshaked", 0),
        ("ring not synced", 0),
        ("weak user", 0),
        ("kill waiting", 1),
        ("no hosts", 1),
    ];
    for (reason, lookups) in reasons {
        assert_eq!(count(&delays, reason), lookups, "{reason}: {delays}");
    }
    let longest = named(&delays, "no hosts")[0]["max"]
        .as_u64()
        .expect("a number");
    // The proxy may have read the request some time after it was sent.
    assert!(u128::from(longest) >= wait.as_nanos() / 2, "{delays}");
    assert_eq!(
        count(&stand.json(&["histogram", "login"]), "login"),
        USERS as u64
    );
    // By core: whichever served them, together they are all.
    let by_core = stand.json(&["histogram", "--by-core"]);
    assert_eq!(named(&by_core, "login").len(), 3);
    assert_eq!(count(&by_core, "login"), USERS as u64);
    assert_eq!(count(&by_core, "no hosts"), 1);
    let second = stand.json(&["histogram", "login", "--core", "1"]);
    assert_eq!(second[0]["counts"], named(&by_core, "login")[1]["counts"]);
    let said = stand.failed(&["histogram", "--core", "3"], 64);
    assert!(said.contains("from 0 to 2"), "{said}");
    let said = stand.failed(&["histogram", "imap"], 64);
    assert!(said.contains("login, userdb, authreply"), "{said}");
    let text = stand.ok(&["histogram"]);
    assert!(
        text.starts_with("core  kind    name") && text.contains("ring not synced"),
        "{text}"
    );
    // Nobody logs in during this second.
    let quiet = stand.json(&["histogram", "--seconds", "1"]);
    assert_eq!(count(&quiet, "login"), 0);
    stand.0.stop();
}

#[cfg(feature = "interop")]
mod interop {
    use std::process::Command;

    use super::*;

    /// As `tests/setup.sh` installs it; elsewhere for those who are not root.
    const PYTHON: &str = "/var/cache/homing/hdrhistogram/bin/python";

    const PYTHON_SETTING: &str = "LOADGEN_HDRHISTOGRAM_PYTHON";

    #[test]
    fn a_distribution_is_what_another_implementation_makes_of_the_counts() {
        let stand = Stand::new();
        let dir = tempfile::tempdir().expect("a directory");
        let [json, hgrm] = ["a.json", "a.hgrm"].map(|name| dir.path().join(name));
        std::fs::write(&json, stand.ok(&["histogram", "--json", "sockets"])).expect("a file");
        std::fs::write(&hgrm, stand.ok(&["histogram", "--hgrm"])).expect("a file");
        let python = std::env::var(PYTHON_SETTING).unwrap_or_else(|_| PYTHON.to_owned());
        let script = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/process/commands/admin_socket/read_back.py"
        );
        let output = Command::new(&python)
            .arg(script)
            .args([json, hgrm])
            .output();
        let output = output.unwrap_or_else(|error| {
        panic!(
            "{python}: {error}; run tests/setup.sh, or name a Python with the package hdrhistogram in \
             {PYTHON_SETTING}"
        )
    });
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{error}");
        let said = String::from_utf8_lossy(&output.stdout);
        assert_eq!(said.trim(), format!("{USERS} lookups"));
        stand.0.stop();
    }
}
