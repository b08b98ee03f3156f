//! The sandbox of a real process: what its threads can no longer do, and what the status says. Needs a kernel with
//! Landlock.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use homing_kit::seccomp;
use nix::sys::signal::Signal;

use crate::process::rig::io_uring::proxies_get_io_uring;
use crate::process::rig::lmtp_backend::{LmtpBackend, connect, deliver, lmtp_tier};
use crate::process::rig::stage::{give, http, order};
use homing_kit::standalone::homing::run;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Homing, Site, wait_until};
use homing_kit::tier::Tier;

const MESSAGE: &[u8] = b"Subject: hello\r\n\r\nhello\r\n";

/// A proxy that writes every message to the spool, and has threads for Dovecot's login processes.
fn site() -> (Tier<LmtpBackend>, Site) {
    let tier = lmtp_tier(2).set("lmtp_spool_memory", "0").without_proxies();
    let mut site = tier.settings(0).listen_unix("login", "login-socket");
    if !proxies_get_io_uring() {
        site.change("io_driver", "\"epoll\"");
    }
    (tier, site)
}

/// The command of a test build whose threads try what the sandbox forbids.
fn probing(site: &Site) -> Command {
    site.write();
    let mut command = site.command();
    command.env("HOMING_SANDBOX_PROBE", "1");
    command
}

/// Waits for this try of a thread, and returns the name of its error, or `ok`.
fn result(log: &impl Fn() -> String, thread: &str, what: &str) -> String {
    let find = || {
        let log = log();
        let mut probes = log
            .lines()
            .filter_map(|it| it.split_once("sandbox probe: "));
        probes.find_map(|(_, probe)| {
            let (name, result) = probe.split_once(&format!(" {what}: "))?;
            name.starts_with(thread).then(|| result.to_owned())
        })
    };
    wait_until(&format!("{thread} has tried {what}"), || find().is_some());
    find().unwrap()
}

/// Each kind of thread that reads from the network; whether it may call `open` at all; whether it has a ring.
const THREADS: [(&str, bool, bool); 13] = [
    ("mail-0", false, true),
    ("mail-1", false, true),
    ("serve-0", false, true),
    ("ring-", false, true),
    ("health", false, true),
    ("admin", false, true),
    ("sessions", false, true),
    ("http", true, false),
    ("mail-probe", false, false),
    ("mail-passwords", false, false),
    ("mail-reload", true, false),
    ("mail-tls", false, false),
    ("mail-spool", true, false),
];

/// Whether each layer is in force. The command and the metric must agree.
fn layers(site: &Site) -> BTreeMap<String, bool> {
    let (status, said) = order(site, &["status", "--sandbox", "--json"]);
    assert_eq!(status, 0, "{said}");
    let (metrics, mut layers) = (http(site, "/metrics"), BTreeMap::new());
    for row in serde_json::from_str::<Vec<serde_json::Value>>(&said).unwrap() {
        let (name, in_force) = (row["layer"].as_str().unwrap(), row["in_force"] == true);
        let sample = format!(
            "homing_sandbox{{layer=\"{name}\"}} {}.0\n",
            u8::from(in_force)
        );
        assert!(metrics.contains(&sample), "no {sample} in {metrics}");
        assert_eq!(row["why"].is_null(), in_force, "{said}");
        layers.insert(name.to_owned(), in_force);
    }
    layers
}

/// The layers of a process in which these are not in force.
fn all_but(missing: &[&str]) -> BTreeMap<String, bool> {
    let all = ["no_new_privs", "landlock", "seccomp"].into_iter();
    let all = all.chain(proxies_get_io_uring().then_some("io_uring"));
    all.map(|it| (it.to_owned(), !missing.contains(&it)))
        .collect()
}

#[test]
fn serving_threads_open_no_file_run_no_program_and_use_no_other_operation() {
    let (tier, site) = site();
    let command = probing(&site);
    let mut line = Line::start_with(site, command);
    // The log goes on through an upgrade. Each process gets its own part.
    let mut start = 0;
    for _ in 0..2 {
        assert!(deliver(&mut connect(&tier), "ann", MESSAGE).starts_with("250 "));
        assert_eq!(layers(&line.site), all_but(&[]));
        let log = || line.log().split_off(start);
        for (thread, may_open, has_ring) in THREADS {
            // Landlock says EACCES, and seccomp ENOSYS.
            let denied = if may_open { "EACCES" } else { "ENOSYS" };
            assert_eq!(result(&log, thread, "open"), denied, "{thread}");
            let denied = if thread == "mail-spool" {
                "EACCES"
            } else {
                "ENOSYS"
            };
            assert_eq!(result(&log, thread, "write"), denied, "{thread}");
            assert_eq!(result(&log, thread, "run"), "ENOSYS", "{thread}");
            assert_eq!(result(&log, thread, "new-ring"), "ENOSYS", "{thread}");
            if has_ring && proxies_get_io_uring() {
                assert_eq!(result(&log, thread, "operation"), "EACCES", "{thread}");
            }
        }
        start = line.log().len();
        line.upgrade();
    }
    let log = line.stop();
    let is_success = |it: &&str| it.contains("sandbox probe: ") && it.ends_with(": ok");
    assert_eq!(log.lines().find(is_success), None);
}

/// The child of this test passes, as far as its own assertions go.
#[test]
fn a_refusal_of_any_layer_fails_the_test_in_which_it_occurs() {
    const CHILD: &str = "HOMING_TEST_WATCHED";
    if std::env::var_os(CHILD).is_some() {
        let (tier, site) = site();
        let mut command = probing(&site);
        command.env("HOMING_SANDBOX_PROBE", "watched");
        let proxy = Homing::start(site, command);
        assert!(deliver(&mut connect(&tier), "ann", MESSAGE).starts_with("250 "));
        let log = || proxy.log();
        assert_eq!(result(&log, "mail-0", "open"), "ENOSYS");
        assert_eq!(result(&log, "http", "open"), "EACCES");
        assert_eq!(result(&log, "mail-0", "new-ring"), "ENOSYS");
        if proxies_get_io_uring() {
            assert_eq!(result(&log, "mail-0", "operation"), "EACCES");
        }
        return;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/watch_sandbox.sh");
    let mut child = Command::new(script);
    child.args(homing_kit::child::command_line());
    let output = child.env(CHILD, "1").output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(said.contains("ok. 1 passed"), "{said}");
    assert!(!output.status.success(), "{said}");
    let mut refusals = vec![
        r#"to open "/etc/passwd" in thread "mail-0""#.to_owned(),
        r#"to open "/etc/passwd" in thread "http""#.to_owned(),
        r#"to open "/dev/null" in thread "mail-spool""#.to_owned(),
        format!(r#"call {} in thread "mail-0""#, libc::SYS_io_uring_setup),
    ];
    if proxies_get_io_uring() {
        refusals.push(r#"an operation of io_uring in thread "mail-0""#.to_owned());
    }
    for refusal in refusals {
        assert!(said.contains(&refusal), "no {refusal} in {said}");
    }
}

#[test]
fn tests_run_under_the_watch_and_a_process_outside_it_aborts_at_a_refusal() {
    assert!(std::env::var_os("HOMING_SANDBOX_REFUSALS").is_some());
    let (_tier, site) = site();
    let mut command = probing(&site);
    command.env("HOMING_SANDBOX_PROBE", "watched");
    command.env_remove("HOMING_SANDBOX_REFUSALS");
    let (status, _, log) = run(command);
    assert_eq!(status, -libc::SIGABRT, "{log}");
    assert!(log.contains("the sandbox has refused to open"), "{log}");
}

#[test]
fn without_the_sandbox_the_same_tries_succeed() {
    let (tier, site) = site();
    let site = site.set("sandbox", "false");
    let command = probing(&site);
    let proxy = Homing::start(site, command);
    assert!(deliver(&mut connect(&tier), "ann", MESSAGE).starts_with("250 "));
    for (thread, _, has_ring) in THREADS {
        let mut tries = vec!["open", "write", "run"];
        tries.extend(proxies_get_io_uring().then_some("new-ring"));
        tries.extend((has_ring && proxies_get_io_uring()).then_some("operation"));
        for what in tries {
            assert_eq!(
                result(&|| proxy.log(), thread, what),
                "ok",
                "{thread} {what}"
            );
        }
    }
    assert!(layers(&proxy.site).values().all(|in_force| !in_force));
    let (_, table) = order(&proxy.site, &["status", "--sandbox"]);
    assert!(table.contains("sandbox = false"), "{table}");
}

#[test]
fn a_layer_that_an_outer_filter_forbids_is_left_out_and_the_other_holds() {
    let landlock = [
        libc::SYS_landlock_create_ruleset,
        libc::SYS_landlock_add_rule,
        libc::SYS_landlock_restrict_self,
    ];
    for action in [seccomp::errno(libc::EPERM), libc::SECCOMP_RET_KILL_PROCESS] {
        for (layer, calls, open) in [
            ("landlock", &landlock[..], "ENOSYS"),
            ("seccomp", &[libc::SYS_seccomp], "EACCES"),
        ] {
            let (tier, site) = site();
            let mut command = probing(&site);
            seccomp::forbid(&mut command, calls, action);
            let mut proxy = Homing::start(site, command);
            proxy.wait_log(&format!("sandbox: {layer} is not in force: "));
            assert!(deliver(&mut connect(&tier), "ann", MESSAGE).starts_with("250 "));
            assert_eq!(layers(&proxy.site), all_but(&[layer]));
            let log = || proxy.log();
            assert_eq!(result(&log, "mail-0", "open"), open);
            assert_ne!(result(&log, "mail-0", "run"), "ok");
        }
    }
}

#[test]
fn the_spool_follows_a_reload_and_a_directory_that_was_made_anew() {
    let (tier, site) = site();
    let make = |path: &std::path::Path| {
        fs::create_dir(path).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o777)).unwrap();
    };
    let (first, second) = (site.path("first"), site.path("second"));
    make(&first);
    let site = site.set("cores", "1");
    let mut proxy = site.set("lmtp_spool_dir", &format!("{first:?}")).start();
    let code = || deliver(&mut connect(&tier), "ann", MESSAGE)[..3].to_owned();
    assert_eq!(code(), "250");
    proxy.site.change("lmtp_spool_dir", &format!("{second:?}"));
    proxy.site.write();
    proxy.signal(Signal::SIGHUP);
    proxy.wait_log("reload: done");
    wait_until("the missing directory is in force", || code() == "452");
    make(&second);
    assert_eq!(code(), "250");
    fs::rename(&second, proxy.site.path("old")).unwrap();
    make(&second);
    assert_eq!(code(), "250");
}

/// sudo does not work with `no_new_privs`.
#[test]
fn a_flush_script_is_as_free_as_the_process_was() {
    let (tier, site) = site();
    let (script, told) = (site.path("flush"), site.path("told"));
    let ask = "/bin/grep -E '^(NoNewPrivs|Seccomp):' /proc/self/status";
    fs::write(&script, format!("#!/bin/sh\n{ask} > {told:?}\n")).unwrap();
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    let site = site.set("director_flush_script", &format!("{script:?}"));
    let proxy = site.set("director_user_kick_delay", "\"0 s\"").start();
    assert!(deliver(&mut connect(&tier), "ann", MESSAGE).starts_with("250 "));
    let other = tier.backends.iter().find(|it| it.saved("ann").is_empty());
    give(
        &proxy,
        &["move", "ann", &other.unwrap().address.ip().to_string()],
    );
    let own = Command::new("sh")
        .args(["-c", ask])
        .output()
        .unwrap()
        .stdout;
    wait_until("the script has run", || {
        fs::read(&told).is_ok_and(|it| !it.is_empty())
    });
    assert_eq!(fs::read_to_string(&told).unwrap().as_bytes(), own);
}
