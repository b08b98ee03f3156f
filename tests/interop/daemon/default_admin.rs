//! The admin socket of a proxy without an admin listener. Each test has a /run of its own, and needs root.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use homing_kit::child;
use nix::sys::signal::Signal;
use nix::unistd::User;

use crate::process::rig::stage::{lone_site, open_to_all};
use homing_kit::networks::Network;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};

const SOCKET: &str = "/run/homing/admin";
const VARIABLE: &str = "HOMING_ADMIN_SOCKET";

/// Runs the calling test again with an empty /run and without /etc/homing. True: this is inside.
fn enter() -> bool {
    if !child::is_inside() {
        let script = format!(
            "mount -t tmpfs -o mode=0755 tmpfs /run && \
             {{ [ ! -d /etc/homing ] || mount -t tmpfs tmpfs /etc/homing; }} && unset {VARIABLE} && exec \"$@\""
        );
        child::pass_in_namespaces(&["--mount", "sh", "-c", &script, "sh"], &[]);
    }
    child::is_inside()
}

fn nobody() -> User {
    User::from_name("nobody").unwrap().expect("the user nobody")
}

fn site(network: &Network) -> Site {
    let site = lone_site(network).set("user", "\"nobody\"");
    open_to_all(&site);
    site
}

/// What `homing status` says, with the site's configuration file or without any.
fn status(site: &Site, is_named: bool) -> String {
    let mut command = Command::new(PROGRAM);
    command.arg("status");
    if is_named {
        command.arg("-c").arg(site.config());
    }
    let (_, out, error) = run(command);
    out + &error
}

/// Whether the proxy with this network's backend answers.
fn answers(site: &Site, is_named: bool, network: &Network) -> bool {
    status(site, is_named).contains(&network.address(11).to_string())
}

fn inode() -> u64 {
    fs::metadata(SOCKET).unwrap().ino()
}

#[test]
fn other_tests_leave_the_socket_and_the_state_of_this_machine_alone() {
    assert_eq!(std::env::var(VARIABLE).as_deref(), Ok(""));
    assert_eq!(std::env::var("STATE_DIRECTORY").as_deref(), Ok(""));
}

#[test]
fn it_lasts_over_a_reload_and_upgrades_and_belongs_to_one_homing() {
    if !enter() {
        return;
    }
    // As a killed process leaves it.
    fs::create_dir("/run/homing").unwrap();
    chown("/run/homing", Some(4711), None).unwrap();
    drop(std::os::unix::net::UnixListener::bind(SOCKET).unwrap());
    let (ours, theirs) = (Network::claim(), Network::claim());
    let mut first = Line::start(site(&ours));
    let socket = fs::metadata(SOCKET).unwrap();
    assert_eq!(
        (socket.uid(), socket.mode() & 0o777),
        (nobody().uid.as_raw(), 0o600)
    );
    assert!(answers(&first.site, false, &ours) && answers(&first.site, true, &ours));

    let second = Line::start(site(&theirs));
    wait_until("a warning", || {
        second.log().contains("belongs to another process")
    });
    let said = status(&second.site, true);
    assert!(
        said.contains("a Homing with another configuration file"),
        "{said}"
    );

    first.signal(Signal::SIGHUP);
    first.hear("STATUS=reload 1: done");
    for _ in 0..2 {
        first.upgrade();
        assert!(answers(&first.site, true, &ours));
    }
    second.stop();
    assert_eq!(inode(), socket.ino());
    assert!(answers(&first.site, false, &ours));
    first.stop();
    assert!(!Path::new(SOCKET).exists());
}

#[test]
fn a_proxy_that_cannot_make_it_starts_upgrades_and_makes_it_later() {
    if !enter() {
        return;
    }
    let network = Network::claim();
    let site = site(&network);
    let mut command = site.command();
    command
        .uid(nobody().uid.as_raw())
        .gid(nobody().gid.as_raw());
    let mut line = Line::start_with(site, command);
    // As from a release without this socket.
    line.upgrade();
    wait_until("a warning of each process", || {
        line.log()
            .matches("in /run/homing: Permission denied")
            .count()
            == 2
    });
    let said = status(&line.site, true);
    assert!(said.contains("its log says why"), "{said}");
    // As homing-upgrade does, or RuntimeDirectory= of a unit with User=.
    fs::create_dir("/run/homing").unwrap();
    chown("/run/homing", Some(nobody().uid.as_raw()), None).unwrap();
    wait_until("an answer", || answers(&line.site, true, &network));
    line.stop();
}

#[test]
fn a_read_only_run_fails_no_start() {
    if !enter() {
        return;
    }
    let remount = Command::new("mount")
        .args(["-o", "remount,ro", "/run"])
        .status();
    assert!(remount.unwrap().success());
    let network = Network::claim();
    let log = Line::start(site(&network)).stop();
    assert!(
        log.contains("no admin socket") && log.contains("ead-only"),
        "{log}"
    );
}
