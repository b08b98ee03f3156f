//! Three proxies, of which one is cut off.

use std::net::Ipv4Addr;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use crate::interop::health::backends::{Mock, Mood};
use crate::interop::health::own_network::{cut, enter};
use crate::interop::health::rig::{Checker, proxies, quick, wait_votes};
use homing_kit::e2e::dovecot::HOMING;
use homing_kit::e2e::{Heartbeat, PATIENCE, now, wait_until};
use homing_kit::standalone::Homing;
use homing_kit::tier::{Builder, Tier};

/// Longer than health takes for anything.
const A_WHILE: Duration = Duration::from_secs(10);
/// By then the first line says what is wrong.
const SOON: Duration = Duration::from_secs(5);
const BACKENDS: usize = 4;

/// Each proxy checks from its own address, so that its routes to the backends can be cut.
fn three_proxies() -> Builder<Mock> {
    proxies()
        .backends(BACKENDS, Mock::start)
        .proxies(3)
        .set("director_ping_idle_timeout", "\"4 s\"")
        .set("director_ping_max_timeout", "\"8 s\"")
        .set("health_slow_start", "\"0\"")
        .configure(|settings, proxy| {
            settings.append(&format!("{}source = \"{}\"\n", quick(), proxy.ip))
        })
}

/// Starts the proxies, and waits until each hears the votes of all.
fn start(builder: Builder<Mock>) -> Tier<Mock> {
    let tier = builder.start();
    wait_votes(&tier, 3);
    tier
}

/// The routes of a proxy to the backends.
fn cut_from_backends(tier: &Tier<Mock>, at: usize, is_cut: bool) {
    for backend in 0..BACKENDS {
        cut(tier.proxy_ip(at), tier.backend_ip(backend), is_cut);
    }
}

/// Cuts or restores a proxy's routes to the backends and to the other proxies.
fn cut_off(tier: &Tier<Mock>, at: usize, is_cut: bool) {
    cut_from_backends(tier, at, is_cut);
    for other in (0..3).filter(|other| *other != at) {
        cut(tier.proxy_ip(at), tier.proxy_ip(other), is_cut);
        cut(tier.proxy_ip(other), tier.proxy_ip(at), is_cut);
    }
}

#[track_caller]
fn wait_down(tier: &Tier<Mock>, which: &[usize], down: &[usize]) {
    let down: Vec<Ipv4Addr> = down.iter().map(|&at| tier.backend_ip(at)).collect();
    for &at in which {
        let what = format!("at {} down are {down:?}", tier.proxy(at));
        wait_until(&what, PATIENCE, || tier.proxies[at].down() == down);
    }
}

#[test]
fn a_proxy_that_is_cut_off_empties_nothing() {
    if !enter() {
        return;
    }
    let tier = start(three_proxies());
    // It sees all backends fail, and hears nobody. It would decide, were there a quorum.
    cut_off(&tier, 0, true);
    for at in 0..4 {
        tier.proxies[0].wait_state(tier.backend_ip(at), "imap", "down");
    }
    sleep(A_WHILE);
    wait_down(&tier, &[0, 1, 2], &[]);
    let alone = tier.proxies[0].health(tier.backend_ip(0), "imap");
    assert_eq!(
        alone.reason,
        "should be down: only 1 proxy heard, 2 must agree"
    );
    // The others go on without it.
    tier.backends[2].be(Mood::Wedged);
    wait_down(&tier, &[1, 2], &[2]);
    assert!(tier.proxies[0].down().is_empty());
    let health = tier.proxies[1].health(tier.backend_ip(2), "imap");
    assert_eq!((health.failed, health.good), (2, 0));
    // It comes back, takes over what the others know, and decides again.
    cut_off(&tier, 0, false);
    wait_down(&tier, &[0, 1, 2], &[2]);
    wait_until("it has learnt who has taken it down", PATIENCE, || {
        let health = tier.proxies[0].health(tier.backend_ip(2), "imap");
        health.by == "health" && health.failed == 3
    });
    tier.backends[2].be(Mood::Good);
    wait_down(&tier, &[0, 1, 2], &[]);
}

/// The connections between proxies stay, and no end of theirs says a word.
#[test]
fn a_network_that_swallows_packets_is_seen_in_the_first_line() {
    if !enter() {
        return;
    }
    let heartbeat = Heartbeat::start();
    let tier = start(three_proxies());
    wait_until("all is well", PATIENCE, || {
        tier.proxies
            .iter()
            .all(|homing| homing.everybody() == "Yes")
    });
    cut_off(&tier, 2, true);
    let began = now();
    let silent = format!("2 of 3 proxies heard: {} is silent", tier.proxy(2));
    wait_until("the first line names it", PATIENCE, || {
        tier.proxies[..2]
            .iter()
            .all(|homing| homing.everybody().contains(&silent))
    });
    heartbeat.in_time("a silent director", began.elapsed(), SOON);
    cut_off(&tier, 2, false);
    wait_until("it is heard again", PATIENCE, || {
        tier.proxies
            .iter()
            .all(|homing| homing.everybody() == "Yes")
    });
}

#[test]
fn a_quorum_and_the_floor_are_kept() {
    if !enter() {
        return;
    }
    let tier = start(three_proxies());
    // One has no way to the backends, and is outvoted.
    cut_from_backends(&tier, 1, true);
    for at in 0..4 {
        tier.proxies[1].wait_state(tier.backend_ip(at), "imap", "down");
    }
    sleep(A_WHILE);
    wait_down(&tier, &[0, 1, 2], &[]);
    // Two have none: they would be a quorum, and see that the backends cannot all have failed at a time.
    cut_from_backends(&tier, 2, true);
    let kept = "should be down: 4 of 4 fail together, 2 must serve (health_floor)";
    wait_until("it sees that", PATIENCE, || {
        tier.proxies[2].health(tier.backend_ip(0), "imap").reason == kept
    });
    sleep(A_WHILE);
    wait_down(&tier, &[0, 1, 2], &[]);
    cut_from_backends(&tier, 1, false);
    cut_from_backends(&tier, 2, false);
    wait_votes(&tier, 3);
    // One after the other fails, and half of them stay.
    for at in 0..3 {
        tier.backends[at].be(Mood::Wedged);
        tier.proxies[0].wait_state(tier.backend_ip(at), "imap", "down");
        wait_down(&tier, &[0, 1, 2], &[0, 1][..2.min(at + 1)]);
    }
    wait_until("the floor keeps it", PATIENCE, || {
        let kept = tier.proxies[0].health(tier.backend_ip(2), "imap");
        kept.reason == "should be down: 2 serve, 2 must (health_floor)"
    });
}

#[test]
fn the_settings_of_one_proxy_do_not_switch_health_off() {
    let mut tier = start(three_proxies());
    tier.proxies[0].reload_with(|settings| settings.change("health_act", "false"));
    wait_until("it is reloaded", PATIENCE, || {
        tier.proxies[0].log().contains("reload: done")
    });
    tier.backends[1].be(Mood::Busy);
    wait_down(&tier, &[0, 1, 2], &[1]);
    tier.proxies[0].reload_with(|settings| settings.replace_tables("health_check", ""));
    wait_until("it has no checks", PATIENCE, || {
        tier.proxies[0]
            .health(tier.backend_ip(3), "imap")
            .state
            .is_empty()
    });
    tier.backends[2].be(Mood::Busy);
    wait_down(&tier, &[0, 1, 2], &[1, 2]);
    assert!(!tier.proxies[0].log().contains("health orders"));
}

#[test]
fn marks_and_slow_starts_outlive_the_proxy_that_decides() {
    if !enter() {
        return;
    }
    let mut tier = start(three_proxies().set("health_slow_start", "\"20 s\""));
    let (first, held) = (tier.backend_ip(0), tier.backend_ip(1));
    tier.answer(2, &["backend", "health", "hold", &held.to_string()]);
    for (at, homing) in tier.proxies.iter().enumerate() {
        wait_until("each director says who has done it", PATIENCE, || {
            let health = homing.health(held, "imap");
            let is_elsewhere = health.ordered_by.starts_with("at proxy ");
            health.order == format!("HOMING-HEALTH-HOLD {held}")
                && health
                    .ordered_by
                    .contains(&format!("uid {}", nix::unistd::getuid()))
                && is_elsewhere == (at != 2)
        });
    }
    tier.backends[0].be(Mood::Wedged);
    tier.backends[1].be(Mood::Wedged);
    wait_down(&tier, &[0, 1, 2], &[0]);
    tier.proxies[0].kill();
    tier.backends[0].be(Mood::Good);
    // The next one decides, and brings it back in steps.
    wait_down(&tier, &[1, 2], &[]);
    let health = tier.proxies[2].health(first, "imap");
    assert!(
        health.current_weight < 100 && health.full_weight == 100,
        "{health:?}"
    );
    // The first one is back in the middle of it, and knows what has been held and what is under way.
    tier.proxies[0].start_again();
    wait_until("it has learnt what is held", PATIENCE, || {
        tier.proxies[0].health(held, "imap").by == "hand"
    });
    for homing in &tier.proxies {
        wait_until("all of its weight is back", PATIENCE, || {
            homing.health(first, "imap").decision == "in-service" && homing.hosts()[&first].1 == 100
        });
        assert!(!homing.is_down(held));
    }
}

#[test]
fn after_a_power_cut_of_all_what_was_set_by_hand_stays_and_health_goes_on() {
    if !enter() {
        return;
    }
    let with_state = three_proxies().set_path("state_path", "state");
    let mut tier = start(with_state.set("state_interval", "\"1 s\""));
    let by_hand = tier.backend(1);
    tier.answer(1, &["down", &by_hand]);
    tier.backends[0].be(Mood::Wedged);
    wait_down(&tier, &[0, 1, 2], &[0, 1]);
    for proxy in &tier.proxies {
        let file = proxy.site.path("state");
        let file = file.to_str().expect("a path");
        wait_until("the file says who has set what", PATIENCE, || {
            let said = homing(&["state", "--json", file]);
            let said: serde_json::Value = serde_json::from_str(&said).unwrap_or_default();
            said["backends"][0]["by_health"] == true && said["backends"][1]["by_hand"] == true
        });
    }
    tier.proxies.iter_mut().for_each(Homing::kill);
    tier.proxies.iter_mut().for_each(Homing::start_again);
    wait_down(&tier, &[0, 1, 2], &[0, 1]);
    tier.backends[0].be(Mood::Good);
    wait_down(&tier, &[0, 1, 2], &[1]);
    sleep(A_WHILE);
    for homing in &tier.proxies {
        assert_eq!(homing.down(), [tier.backend_ip(1)]);
        assert_eq!(homing.health(tier.backend_ip(1), "imap").by, "hand");
    }
    tier.answer(2, &["backend", "health", "release", &by_hand]);
    wait_down(&tier, &[0, 1, 2], &[]);
}

/// What a command of ours prints that asks no proxy.
fn homing(words: &[&str]) -> String {
    let output = Command::new(HOMING).args(words).output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}
