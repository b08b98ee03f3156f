//! A wrong map does not win by a restart, by the stop of another proxy, or by an outage of the socketmap.

use std::fs;

use homing_kit::socketmap::{Behaviour, SocketmapServer};

use crate::process::homes::migration::{NEW, OLD, TwoTags};
use crate::process::rig::stage::{give, order};
use homing_kit::standalone::homing::run;
use homing_kit::standalone::wait_until;

fn log_in(tier: &TwoTags, user: &str) -> String {
    tier.try_login(0, user).1
}

fn status_says(tier: &TwoTags, text: &str) -> bool {
    order(&tier.proxies[0].site, &["status"]).1.contains(text)
}

#[test]
fn a_start_refuses_the_map_that_a_reload_has_refused_and_a_reload_names_changed_homes() {
    let mut tier = TwoTags::start();
    let lines = |count| String::from_iter((0..count).map(|number| format!("u{number}@x new\n")));
    let map = |count| format!("@x old\n{}", lines(count));
    tier.set_maps(&map(300));
    tier.proxies[0].wait_log("user_map: it changes 200 more homes");
    assert_eq!(
        tier.proxies[0]
            .log()
            .matches("@x from the tag 'old' to 'new'")
            .count(),
        100
    );

    fs::write(tier.path("map0"), map(150)).unwrap();
    tier.expect(&["user-map", "--reload"], 75, "truncated export");
    tier.proxies[0].kill();
    let site = &tier.proxies[0].site;
    let (status, _, error) = run(site.command());
    assert!(
        status == 78 && error.contains("a reload has rejected this map"),
        "{status}: {error}"
    );
    fs::write(tier.path("map0"), map(300)).unwrap();
    tier.proxies[0].start_again();
    assert_eq!(tier.home("u299@x"), Some(NEW));

    fs::write(tier.path("map0"), map(150)).unwrap();
    let said = tier.expect(&["user-map", "--reload"], 75, "--confirm ");
    let digest = &said.split_once("--confirm ").unwrap().1[..16];
    tier.expect(&["user-map", "--confirm", digest], 0, "151 names");
    tier.proxies[0].stop_and_start();
}

#[test]
fn a_dispute_outlasts_the_other_proxy_until_the_maps_are_equal_or_one_is_confirmed() {
    // With fencing the proxy would be a half, at which each changed name waits.
    let mut tier = TwoTags::with(|builder| builder.set("director_fencing", "false"));
    let new = "@x old\nann@x new\ndan@x new\n";
    fs::write(tier.path("map1"), new).unwrap();
    give(&tier.proxies[1], &["user-map", "--reload"]);
    wait_until("the other proxy has learnt of the new map", || {
        log_in(&tier, "dan@x").contains("[UNAVAILABLE]")
    });
    assert_eq!(tier.home("dan@x"), None);
    tier.proxies[1].kill();
    wait_until("the status says so", || {
        status_says(&tier, "had another user_map and has gone")
    });
    // Nobody has asked for this user while the other proxy ran.
    assert!(log_in(&tier, "ann@x").contains("[UNAVAILABLE]"));
    assert!(log_in(&tier, "ben@x").ends_with("Logged in at 0"));

    fs::write(tier.path("map0"), "@x old\nann@x new\n").unwrap();
    let said = tier.expect(&["user-map", "--reload"], 0, "digest ");
    wait_until("the equal line counts", || {
        log_in(&tier, "ann@x").ends_with("Logged in at 1")
    });
    assert!(log_in(&tier, "dan@x").contains("[UNAVAILABLE]"));
    let digest = &said.split_once("digest ").unwrap().1[..16];
    tier.expect(&["user-map", "--confirm", digest], 0, "");
    wait_until("the map counts", || {
        log_in(&tier, "dan@x").ends_with("Logged in at 0")
    });
    wait_until("the warning ends", || !status_says(&tier, "has gone"));
}

#[test]
fn a_line_counts_for_both_spellings_of_its_domain() {
    let tier = TwoTags::start();
    tier.set_maps("* old\n@bücher.example new\nben@xn--bcher-kva.example old\n");
    assert_eq!(tier.home("ann@xn--bcher-kva.example"), Some(NEW));
    tier.expect(&["user", "home", "ben@BÜCHER.example"], 0, "tag old");
    fs::write(
        tier.path("map0"),
        "ann@bücher.example new\nann@xn--bcher-kva.example old\n",
    )
    .unwrap();
    tier.expect(&["user-map", "--reload"], 75, "remove one line");
}

#[test]
fn the_last_answers_of_a_socketmap_serve_through_its_outage_and_the_status_shows_it() {
    let server = SocketmapServer::start(&[("*", "old"), ("ann@x", "new")]);
    let tier = TwoTags::with(|builder| {
        builder
            .set("user_map", &format!("{:?}", server.table()))
            .set("user_map_outage_cache", "\"1 hour\"")
    });
    assert_eq!(
        [tier.home("ann@x"), tier.home("ben@x")],
        [Some(NEW), Some(OLD)]
    );
    server.set("@bücher.example", "new");
    assert_eq!(tier.home("ann@xn--bcher-kva.example"), Some(NEW));
    server.set("ben@x", "new");
    assert_eq!(tier.home("ben@x"), Some(NEW));
    server.behave(Behaviour::Replies("TEMP no database"));
    assert_eq!(
        ["ann@x", "ben@x", "cleo@x"].map(|user| tier.home(user)),
        [Some(NEW), Some(NEW), None]
    );
    tier.wait_status("no database: users without a cached response fail temporarily");
    server.behave(Behaviour::Answers);
    wait_until("the status sees the recovery", || {
        !status_says(&tier, "homes are unknown")
    });
}

#[test]
fn the_status_shows_an_unknown_tag_of_a_socketmap_until_that_user_has_a_home() {
    let server = SocketmapServer::start(&[("*", "old"), ("ann@x", "nwe")]);
    let tier = TwoTags::with_socketmap(&server);
    assert_eq!([tier.home("ann@x"), tier.home("ben@x")], [None, Some(OLD)]);
    for _ in 0..2 {
        let said = tier.expect(&["status"], 0, "no backend has the tag 'nwe'");
        assert!(said.contains("ann@x"), "{said}");
    }
    tier.wait_metric("homing_user_map_failures_total 1.0");
    server.set("ann@x", "new");
    wait_until("the status sees the correction", || {
        !status_says(&tier, "homes are unknown")
    });
}
