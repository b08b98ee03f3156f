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

struct Tier<'a> {
    mocks: Vec<Mock>,
    spec: Spec<'a>,
    homing: Homing,
}

impl<'a> Tier<'a> {
    fn start(site: &'a Site, count: u8) -> Tier<'a> {
        let hosts: Vec<u8> = (11..11 + count).collect();
        let mock = |&host: &u8| Mock::start(site.address(host));
        let mocks = hosts.iter().map(mock).collect();
        let mut spec = spec(site, &hosts, quick());
        spec.settings = "health_slow_start = \"0\"\n".to_owned();
        let homing = Homing::start(&spec);
        let tier = Tier {
            mocks,
            spec,
            homing,
        };
        for ip in &tier.spec.backends {
            tier.homing.wait_state(*ip, "imap", "up");
        }
        tier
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
    let tier = Tier::start(&site, 6);
    for at in 0..6 {
        tier.place(&format!("user{at}"), at);
    }
    // Storage is slow for all of them.
    tier.be(Mood::Late, 0..6);
    wait_until("it is said why none goes down", PATIENCE, || {
        let log = tier.homing.log_text();
        log.contains("6 of 6 backends fail at about the same time")
    });
    std::thread::sleep(SLOW);
    assert!(tier.homing.down().is_empty());
    let reason = "should be down: 6 of 6 fail together, 3 must serve (health_floor)";
    assert_eq!(tier.reason(0, "imap"), reason);
    tier.be(Mood::Good, 0..6);
    for at in 0..6 {
        tier.homing.wait_state(tier.backend(at), "imap", "up");
    }
    assert!((0..6).all(|at| tier.users(at) == 1), "nobody has moved");

    // Three die, and are found out one after the other.
    tier.be(Mood::Busy, 0..1);
    tier.be(Mood::Late, 1..3);
    for at in 0..3 {
        tier.homing.wait_down(tier.backend(at), true);
        wait_until("its users leave", PATIENCE, || tier.users(at) == 0);
    }
    let log = tier.homing.log_text();
    let last_down = log.rfind("health orders down").expect("three");
    let first_flush = log.find("health orders flush").expect("three");
    assert!(
        last_down < first_flush,
        "all are down before users move:\n{log}"
    );
    assert!(log.contains("health takes backend"), "{log}");
    assert!(!log.contains("an operator takes backend"), "{log}");

    // One comes back, gets a user and dies again.
    tier.be(Mood::Good, 0..1);
    tier.homing.wait_down(tier.backend(0), false);
    tier.place("again", 0);
    assert_eq!(tier.users(0), 1);
    let heartbeat = Heartbeat::start();
    tier.be(Mood::Busy, 0..1);
    tier.homing.wait_down(tier.backend(0), true);
    let since = now();
    let all_left = || tier.users(0) == 0;
    wait_until("its users leave again", PATIENCE, all_left);
    heartbeat.in_time("leaving", now() - since, AT_ONCE);
}

#[test]
fn a_check_that_changes_while_it_is_under_way() {
    let site = Site::new();
    let mut tier = Tier::start(&site, 2);
    let first = tier.backend(0);
    let patient = quick().replace("\"1 s\"", "\"2 s\"");
    // Most of the time a probe waits for its greeting.
    tier.be(Mood::Late, 0..1);
    for turn in 0..6 {
        let source = if turn % 2 == 0 {
            "source = \"127.0.0.1\"\n"
        } else {
            ""
        };
        tier.reload("", format!("{patient}{source}"));
        std::thread::sleep(Duration::from_millis(700));
    }
    tier.be(Mood::Busy, 0..1);
    tier.homing.wait_state(first, "imap", "down");
    tier.be(Mood::Good, 0..1);
    tier.homing.wait_state(first, "imap", "up");
}

#[test]
fn settings_and_orders_that_would_leave_a_backend_out() {
    let site = Site::new();
    let mut tier = Tier::start(&site, 4);
    let [first, second] = [0, 1].map(|at| tier.backend(at));
    tier.mocks[0].be(Mood::Busy);
    tier.homing.wait_down(first, true);
    // It is good again while health may not act, or does not look.
    let name = |tier: &Tier<'_>, check: &str, reason: &str| {
        wait_until(reason, PATIENCE, || tier.reason(0, check).contains(reason));
        assert!(tier.homing.is_down(first));
    };
    tier.reload("health_act = false\n", quick());
    tier.mocks[0].be(Mood::Good);
    name(
        &tier,
        "imap",
        "health_act is off, homing backend enable brings it back",
    );
    tier.reload("", String::new());
    name(&tier, "", "no check concerns it any more");
    tier.reload("", format!("{}backends = \"{second}\"\n", quick()));
    name(&tier, "", "no check concerns it any more");
    assert!(
        tier.homing
            .command(&["health"])
            .contains(&first.to_string())
    );
    tier.reload("", quick());
    tier.homing.wait_down(first, false);

    // Health takes one of a tag down, an operator the other.
    let [third, fourth] = [2, 3].map(|at| tier.backend(at).to_string());
    for host in [&third, &fourth] {
        tier.homing.command(&["remove", host]);
        tier.homing.command(&["add", "--tag", "b", host]);
    }
    tier.homing.wait_state(tier.backend(3), "imap", "up");
    tier.mocks[2].be(Mood::Busy);
    tier.homing.wait_down(tier.backend(2), true);
    let said = tier.homing.errors_of(&["down", &fourth]);
    let expected = "this leaves no backend with tag b in service";
    assert!(said.contains(expected), "{said}");
    wait_until("the log says it", PATIENCE, || {
        let log = tier.homing.log_text();
        log.contains("no backend of tag b is in service")
    });
    assert_eq!(tier.homing.errors_of(&["down", &second.to_string()]), "");
}
