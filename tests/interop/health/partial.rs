//! Backends that fail together, one after the other and again; reloads and commands while they do.

use std::ops::Range;
use std::time::Duration;

use crate::interop::health::backends::{Mock, Mood};
use crate::interop::health::rig::{Checker, checked_mocks, quick};
use homing_kit::e2e::{Heartbeat, PATIENCE, now, wait_until};
use homing_kit::tier::Tier;

/// Half of what `quick` and a mock that is late take until a backend is down.
const SLOW: Duration = Duration::from_secs(5);
/// Users of a dead backend leave within a second or two. Those that had to wait for a minute would be far beyond.
const AT_ONCE: Duration = Duration::from_secs(25);

/// A proxy that has found its mock backends up.
fn start(count: usize) -> Tier<Mock> {
    let tier = checked_mocks(count)
        .set("health_slow_start", "\"0\"")
        // Behind Dovecot's login processes nobody would leave a backend that only fails its checks.
        .set("director_fencing", "false")
        .start();
    for at in 0..count {
        tier.proxies[0].wait_state(tier.backend_ip(at), "imap", "up");
    }
    tier
}

fn be(tier: &Tier<Mock>, mood: Mood, which: Range<usize>) {
    tier.backends[which].iter().for_each(|mock| mock.be(mood));
}

fn place(tier: &Tier<Mock>, user: &str, at: usize) {
    tier.answer(0, &["move", user, &tier.backend(at)]);
}

fn users(tier: &Tier<Mock>, at: usize) -> u64 {
    tier.proxies[0].hosts()[&tier.backend_ip(at)].2
}

fn reason(tier: &Tier<Mock>, at: usize, check: &str) -> String {
    tier.proxies[0].health(tier.backend_ip(at), check).reason
}

fn reload_checks(tier: &mut Tier<Mock>, may_act: bool, checks: &str) {
    tier.proxies[0].reload_with(|settings| {
        settings.change("health_act", &may_act.to_string());
        settings.replace_tables("health_check", checks);
    });
}

#[test]
fn together_one_after_the_other_and_again() {
    let tier = start(6);
    for at in 0..6 {
        place(&tier, &format!("user{at}"), at);
    }
    // Storage is slow for all of them.
    be(&tier, Mood::Late, 0..6);
    wait_until("it is said why none goes down", PATIENCE, || {
        let log = tier.proxies[0].log();
        log.contains("6 of 6 backends fail at about the same time")
    });
    std::thread::sleep(SLOW);
    assert!(tier.proxies[0].down().is_empty());
    let expected = "should be down: 6 of 6 fail together, 3 must serve (health_floor)";
    assert_eq!(reason(&tier, 0, "imap"), expected);
    be(&tier, Mood::Good, 0..6);
    for at in 0..6 {
        tier.proxies[0].wait_state(tier.backend_ip(at), "imap", "up");
    }
    assert!((0..6).all(|at| users(&tier, at) == 1), "nobody has moved");

    // Three die, and are found out one after the other.
    be(&tier, Mood::Busy, 0..1);
    be(&tier, Mood::Late, 1..3);
    for at in 0..3 {
        tier.proxies[0].wait_down(tier.backend_ip(at), true);
        wait_until("its users leave", PATIENCE, || users(&tier, at) == 0);
    }
    let log = tier.proxies[0].log();
    let last_down = log.rfind("health orders down").expect("three");
    let first_flush = log.find("health orders flush").expect("three");
    assert!(
        last_down < first_flush,
        "all are down before users move:\n{log}"
    );
    assert!(log.contains("health takes backend"), "{log}");
    assert!(!log.contains("an operator takes backend"), "{log}");

    // One comes back, gets a user and dies again.
    be(&tier, Mood::Good, 0..1);
    tier.proxies[0].wait_down(tier.backend_ip(0), false);
    place(&tier, "again", 0);
    assert_eq!(users(&tier, 0), 1);
    let heartbeat = Heartbeat::start();
    be(&tier, Mood::Busy, 0..1);
    tier.proxies[0].wait_down(tier.backend_ip(0), true);
    let since = now();
    let all_left = || users(&tier, 0) == 0;
    wait_until("its users leave again", PATIENCE, all_left);
    heartbeat.in_time("leaving", now() - since, AT_ONCE);
}

#[test]
fn a_check_that_changes_while_it_is_under_way() {
    let mut tier = start(2);
    let first = tier.backend_ip(0);
    let patient = quick().replace("\"1 s\"", "\"2 s\"");
    // Most of the time a probe waits for its greeting.
    be(&tier, Mood::Late, 0..1);
    for turn in 0..6 {
        let source = if turn % 2 == 0 {
            "source = \"127.0.0.1\"\n"
        } else {
            ""
        };
        reload_checks(&mut tier, true, &format!("{patient}{source}"));
        std::thread::sleep(Duration::from_millis(700));
    }
    be(&tier, Mood::Busy, 0..1);
    tier.proxies[0].wait_state(first, "imap", "down");
    be(&tier, Mood::Good, 0..1);
    tier.proxies[0].wait_state(first, "imap", "up");
}

#[test]
fn settings_and_orders_that_would_leave_a_backend_out() {
    let mut tier = start(4);
    let [first, second] = [0, 1].map(|at| tier.backend_ip(at));
    tier.backends[0].be(Mood::Busy);
    tier.proxies[0].wait_down(first, true);
    // It is good again while health may not act, or does not look.
    let name = |tier: &Tier<Mock>, check: &str, text: &str| {
        wait_until(text, PATIENCE, || reason(tier, 0, check).contains(text));
        assert!(tier.proxies[0].is_down(first));
    };
    reload_checks(&mut tier, false, &quick());
    tier.backends[0].be(Mood::Good);
    name(
        &tier,
        "imap",
        "health_act is off, homing backend enable brings it back",
    );
    reload_checks(&mut tier, true, "");
    name(&tier, "", "no check concerns it any more");
    reload_checks(
        &mut tier,
        true,
        &format!("{}backends = \"{second}\"\n", quick()),
    );
    name(&tier, "", "no check concerns it any more");
    assert!(
        tier.answer(0, &["backend", "health"])
            .contains(&first.to_string())
    );
    reload_checks(&mut tier, true, &quick());
    tier.proxies[0].wait_down(first, false);

    // Health takes one of a tag down, an operator the other.
    let [third, fourth] = [2, 3].map(|at| tier.backend(at));
    for host in [&third, &fourth] {
        tier.answer(0, &["remove", host]);
        tier.answer(0, &["add", "--tag", "b", host]);
    }
    tier.proxies[0].wait_state(tier.backend_ip(3), "imap", "up");
    tier.backends[2].be(Mood::Busy);
    tier.proxies[0].wait_down(tier.backend_ip(2), true);
    let (status, _, said) = tier.run(0, &["down", &fourth]);
    let expected = "this leaves no backend with tag b in service";
    assert!(status == 0 && said.contains(expected), "{status}: {said}");
    wait_until("the log says it", PATIENCE, || {
        let log = tier.proxies[0].log();
        log.contains("no backend of tag b is in service")
    });
    let (status, _, warnings) = tier.run(0, &["down", &second.to_string()]);
    assert_eq!((status, &*warnings), (0, ""));
}
