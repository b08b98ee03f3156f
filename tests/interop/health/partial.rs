//! Backends that fail together, one after the other and again; reloads and orders while they do.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::interop::health::backends::{Mock, Mood};
use crate::interop::health::checks::spec;
use crate::interop::health::homing::{Homing, Spec};
use crate::interop::health::operators::quick;
use homing_kit::e2e::{Heartbeat, PATIENCE, Site, now, wait_until};

/// Half of what `quick` and a mock that is late take until a backend is down.
const SLOW: Duration = Duration::from_secs(5);
/// Users of a dead backend leave within a second or two. Those that had to wait for a minute would be far beyond.
const AT_ONCE: Duration = Duration::from_secs(25);

/// Mock backends, and a director whose checks of them change by reloads.
struct CheckedMocks<'a> {
    mocks: Vec<Mock>,
    spec: Spec<'a>,
    homing: Homing,
}

impl<'a> CheckedMocks<'a> {
    fn start(site: &'a Site, count: u8) -> CheckedMocks<'a> {
        let hosts: Vec<u8> = (11..11 + count).collect();
        let mock = |&host: &u8| Mock::start(site.address(host));
        let mocks = hosts.iter().map(mock).collect();
        let mut spec = spec(site, &hosts, quick());
        spec.settings = "health_slow_start = \"0\"\n".to_owned();
        let homing = Homing::start(&spec);
        let rig = CheckedMocks {
            mocks,
            spec,
            homing,
        };
        for ip in &rig.spec.backends {
            rig.homing.wait_state(*ip, "imap", "up");
        }
        rig
    }

    fn backend(&self, at: usize) -> Ipv4Addr {
        self.spec.backends[at]
    }

    fn be(&self, mood: Mood, which: std::ops::Range<usize>) {
        which.for_each(|at| self.mocks[at].be(mood));
    }

    fn place(&self, user: &str, at: usize) {
        let host = self.backend(at).to_string();
        self.homing.command(&["move", user, &host]);
    }

    fn users(&self, at: usize) -> u64 {
        self.homing.hosts()[&self.backend(at)].2
    }

    fn reload(&mut self, settings: &str, checks: String) {
        self.spec.settings = format!("health_slow_start = \"0\"\n{settings}");
        self.spec.checks = checks;
        self.homing.write(&self.spec);
        self.homing.signal(libc::SIGHUP);
    }

    fn reason(&self, at: usize, check: &str) -> String {
        self.homing.health(self.backend(at), check).reason
    }
}

#[test]
fn together_one_after_the_other_and_again() {
    let site = Site::new();
    let rig = CheckedMocks::start(&site, 6);
    for at in 0..6 {
        rig.place(&format!("user{at}"), at);
    }
    // Storage is slow for all of them.
    rig.be(Mood::Late, 0..6);
    wait_until("it is said why none goes down", PATIENCE, || {
        let log = rig.homing.log_text();
        log.contains("6 of 6 backends fail at about the same time")
    });
    std::thread::sleep(SLOW);
    assert!(rig.homing.down().is_empty());
    let reason = "should be down: 6 of 6 fail together, 3 must serve (health_floor)";
    assert_eq!(rig.reason(0, "imap"), reason);
    rig.be(Mood::Good, 0..6);
    for at in 0..6 {
        rig.homing.wait_state(rig.backend(at), "imap", "up");
    }
    assert!((0..6).all(|at| rig.users(at) == 1), "nobody has moved");

    // Three die, and are found out one after the other.
    rig.be(Mood::Busy, 0..1);
    rig.be(Mood::Late, 1..3);
    for at in 0..3 {
        rig.homing.wait_down(rig.backend(at), true);
        wait_until("its users leave", PATIENCE, || rig.users(at) == 0);
    }
    let log = rig.homing.log_text();
    let last_down = log.rfind("health orders down").expect("three");
    let first_flush = log.find("health orders flush").expect("three");
    assert!(
        last_down < first_flush,
        "all are down before users move:\n{log}"
    );
    assert!(log.contains("health takes backend"), "{log}");
    assert!(!log.contains("an operator takes backend"), "{log}");

    // One comes back, gets a user and dies again.
    rig.be(Mood::Good, 0..1);
    rig.homing.wait_down(rig.backend(0), false);
    rig.place("again", 0);
    assert_eq!(rig.users(0), 1);
    let heartbeat = Heartbeat::start();
    rig.be(Mood::Busy, 0..1);
    rig.homing.wait_down(rig.backend(0), true);
    let since = now();
    let all_left = || rig.users(0) == 0;
    wait_until("its users leave again", PATIENCE, all_left);
    heartbeat.in_time("leaving", now() - since, AT_ONCE);
}

#[test]
fn a_check_that_changes_while_it_is_under_way() {
    let site = Site::new();
    let mut rig = CheckedMocks::start(&site, 2);
    let first = rig.backend(0);
    let patient = quick().replace("\"1 s\"", "\"2 s\"");
    // Most of the time a probe waits for its greeting.
    rig.be(Mood::Late, 0..1);
    for turn in 0..6 {
        let source = if turn % 2 == 0 {
            "source = \"127.0.0.1\"\n"
        } else {
            ""
        };
        rig.reload("", format!("{patient}{source}"));
        std::thread::sleep(Duration::from_millis(700));
    }
    rig.be(Mood::Busy, 0..1);
    rig.homing.wait_state(first, "imap", "down");
    rig.be(Mood::Good, 0..1);
    rig.homing.wait_state(first, "imap", "up");
}

#[test]
fn settings_and_orders_that_would_leave_a_backend_out() {
    let site = Site::new();
    let mut rig = CheckedMocks::start(&site, 4);
    let [first, second] = [0, 1].map(|at| rig.backend(at));
    rig.mocks[0].be(Mood::Busy);
    rig.homing.wait_down(first, true);
    // It is good again while health may not act, or does not look.
    let name = |rig: &CheckedMocks<'_>, check: &str, reason: &str| {
        wait_until(reason, PATIENCE, || rig.reason(0, check).contains(reason));
        assert!(rig.homing.is_down(first));
    };
    rig.reload("health_act = false\n", quick());
    rig.mocks[0].be(Mood::Good);
    name(
        &rig,
        "imap",
        "health_act is off, homing backend enable brings it back",
    );
    rig.reload("", String::new());
    name(&rig, "", "no check concerns it any more");
    rig.reload("", format!("{}backends = \"{second}\"\n", quick()));
    name(&rig, "", "no check concerns it any more");
    assert!(rig.homing.command(&["health"]).contains(&first.to_string()));
    rig.reload("", quick());
    rig.homing.wait_down(first, false);

    // Health takes one of a tag down, an operator the other.
    let [third, fourth] = [2, 3].map(|at| rig.backend(at).to_string());
    for host in [&third, &fourth] {
        rig.homing.command(&["remove", host]);
        rig.homing.command(&["add", "--tag", "b", host]);
    }
    rig.homing.wait_state(rig.backend(3), "imap", "up");
    rig.mocks[2].be(Mood::Busy);
    rig.homing.wait_down(rig.backend(2), true);
    let said = rig.homing.errors_of(&["down", &fourth]);
    let expected = "this leaves no backend with tag b in service";
    assert!(said.contains(expected), "{said}");
    wait_until("the log says it", PATIENCE, || {
        let log = rig.homing.log_text();
        log.contains("no backend of tag b is in service")
    });
    assert_eq!(rig.homing.errors_of(&["down", &second.to_string()]), "");
}
