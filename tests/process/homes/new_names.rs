//! New rules for names lift no suspension and no home record.

use std::fs;

use crate::process::homes::migration::{NEW, OLD, TwoTags};
use crate::process::rig::stage::http;
use homing_kit::manual::block;
use homing_kit::socketmap::SocketmapServer;
use homing_kit::standalone::{Homing, wait_until};
use homing_mail::name::DomainHistory;

/// Everybody lives at the old tag by the map. Both alias files rename the domain `x`, and are not in force yet.
fn before_an_alias() -> TwoTags {
    let tier = TwoTags::with(|builder| builder.set_file("username_alias_file", "aliases", ""));
    tier.set_maps("* old\n");
    write_aliases(&tier, "@x @y\n");
    tier
}

fn write_aliases(tier: &TwoTags, text: &str) {
    for proxy in &tier.proxies {
        fs::write(proxy.site.path("aliases"), text).unwrap();
    }
}

fn reload(tier: &TwoTags) {
    for proxy in 0..2 {
        tier.answer(proxy, &["reload"]);
    }
}

/// Runs a script with the configuration file of the first proxy.
fn run_script(tier: &TwoTags, script: &str) -> String {
    let file = tier.proxies[0].site.path("homing.toml");
    let script = script.replace("/etc/homing/homing.toml", file.to_str().unwrap());
    tier.try_recipe(&script, &[]).unwrap()
}

/// Runs the command that the status prints behind these words.
fn follow_status(tier: &TwoTags, words: &str) {
    let mut status = String::new();
    wait_until(words, || {
        status = Vec::from_iter(tier.answer(0, &["status"]).split_whitespace()).join(" ");
        status.contains(words)
    });
    let (_, advice) = status.split_once(words).unwrap();
    tier.run_recipe(advice.split('`').nth(1).unwrap());
}

/// Stops all proxies, and starts them with this default domain. The first one waits until the other confirms it.
fn restart_with_domain(tier: &mut TwoTags, domain: &str) {
    for proxy in &mut tier.proxies {
        proxy.kill();
        proxy
            .site
            .change("auth_default_domain", &format!("{domain:?}"));
    }
    tier.proxies.iter_mut().for_each(Homing::start_again);
    for proxy in &tier.proxies {
        wait_until("it is ready", || {
            http(&proxy.site, "/api/v1/status").contains("\"not_ready\":null")
        });
    }
}

#[test]
fn only_the_mailboxes_that_would_lose_a_record_fail_until_the_steps_of_the_status_are_taken() {
    let mut tier = before_an_alias();
    for [user, tag] in [["ann@x", "new"], ["same@x", "old"], ["other@z", "new"]] {
        tier.expect(&["user", "home", user, tag], 0, "");
    }
    tier.expect(&["user", "suspend", "ben@x"], 0, "");
    let displaced = "ann@y has a home record under its former name ann@x";
    let suspended = "ben@y is suspended under its former name ben@x";
    let said = run_script(&tier, "homing check /etc/homing/homing.toml");
    assert!(
        said.contains(displaced) && said.contains(suspended),
        "{said}"
    );
    assert_eq!(said.matches("former name").count(), 2, "{said}");

    let assert_only_they_fail = |tier: &TwoTags| {
        let served = ["same@x", "cleo@x", "other@z"].map(|user| tier.home(user));
        assert_eq!(served, [OLD, OLD, NEW].map(Some));
        let closed = ["ann@x", "ann@y", "ben@x", "ben@y"].map(|user| tier.home(user));
        assert_eq!(closed, [None; 4]);
    };
    reload(&tier);
    assert_only_they_fail(&tier);
    // One proxy reads the records from its files, and the other one gets them from the ring.
    tier.proxies.iter_mut().for_each(Homing::kill);
    for file in ["state.homes", "state.records"] {
        fs::remove_file(tier.proxies[1].site.path(file)).unwrap();
    }
    tier.proxies.iter_mut().for_each(Homing::start_again);
    assert_only_they_fail(&tier);
    tier.expect(&["user", "resume", "ben@y"], 75, "homing user resume ben@x");
    for (user, cause) in [("ann@y", displaced), ("ben@y", suspended)] {
        let migrate = [
            "user",
            "migrate",
            user,
            "new",
            "--run",
            "touch copied",
            "--timeout",
            "1",
        ];
        tier.expect(&migrate, 75, cause);
    }
    assert!(!tier.path("copied").exists());

    follow_status(&tier, displaced);
    follow_status(&tier, suspended);
    assert_eq!(
        [tier.home("ann@x"), tier.home("ben@x")],
        [Some(NEW), Some(OLD)]
    );
    tier.expect(&["user", "home", "ann@y", "old"], 0, "");
    assert_eq!(tier.home("ann@x"), Some(OLD));
    tier.expect(&["user", "home", "ann@y", "--forget"], 0, "");
    let records = tier.answer(0, &["user", "home", "--export"]);
    assert!(!records.contains("ann@"), "{records}");
}

#[test]
fn nobody_fails_after_the_recipe_of_the_manual_or_when_the_alias_is_undone() {
    let tier = before_an_alias();
    let users = ["ann@x", "o'hara@x", "-dash@x"];
    for user in users {
        tier.run_recipe(&format!("homing user home -- \"{user}\" new"));
    }
    run_script(
        &tier,
        &block("docs/guides/home-records.md", "bash", "fix: "),
    );
    tier.expect(&["user", "home", "late@x", "new"], 0, "");
    reload(&tier);
    assert_eq!(users.map(|user| tier.home(user)), [Some(NEW); 3]);
    assert_eq!(tier.home("late@x"), None);

    write_aliases(&tier, "sales@z ann@z\n");
    reload(&tier);
    assert_eq!(
        [tier.home("late@x"), tier.home("late@y")],
        [Some(NEW), Some(OLD)]
    );
}

#[test]
fn a_start_with_a_default_domain_keeps_the_records_beside_a_socketmap() {
    let server = SocketmapServer::start(&[("*", "old")]);
    let mut tier = TwoTags::with_socketmap(&server);
    tier.expect(&["user", "home", "ann", "new"], 0, "");
    tier.expect(&["user", "suspend", "ben"], 0, "");
    restart_with_domain(&mut tier, "x");
    let homes = ["cleo", "ann", "ben"].map(|user| tier.home(user));
    assert_eq!(homes, [Some(OLD), None, None]);
    follow_status(&tier, "ann@x has a home record under its former name ann");
    assert_eq!(tier.home("ann"), Some(NEW));
}

#[test]
fn a_removed_alias_of_a_domain_lifts_nothing() {
    let tier = before_an_alias();
    reload(&tier);
    tier.expect(&["user", "home", "ann@x", "new"], 0, "");
    tier.expect(&["user", "suspend", "ben@x"], 0, "");
    write_aliases(&tier, "sales@z ann@z\n");
    let displaced = "ann@x has a home record under its former name ann@y";
    wait_until("the check names it", || {
        run_script(&tier, "homing check /etc/homing/homing.toml").contains(displaced)
    });
    reload(&tier);
    let homes = || ["ann@x", "ben@x", "ann@y", "cleo@x"].map(|user| tier.home(user));
    assert_eq!(homes(), [None, None, Some(NEW), Some(OLD)]);
    follow_status(&tier, displaced);
    follow_status(&tier, "ben@x is suspended under its former name ben@y");
    assert_eq!(homes(), [NEW, OLD, NEW, OLD].map(Some));
    tier.expect(&["user", "home", "ann@x", "--forget"], 0, "");
    assert_eq!(homes(), [OLD, OLD, NEW, OLD].map(Some));
}

#[test]
fn a_start_with_another_default_domain_or_none_lifts_nothing_until_the_history_is_deleted() {
    let mut tier = TwoTags::with(|builder| builder.set("auth_default_domain", "\"x\""));
    tier.set_maps("* old\n");
    tier.expect(&["user", "home", "ann", "new"], 0, "");
    tier.expect(&["user", "suspend", "ben"], 0, "");
    let homes_with = |tier: &mut TwoTags, domain: &str| {
        restart_with_domain(tier, domain);
        ["cleo", "ann", "ben"].map(|user| tier.home(user))
    };
    assert_eq!(homes_with(&mut tier, "y"), [Some(OLD), None, None]);
    assert_eq!(homes_with(&mut tier, "x"), [Some(OLD), Some(NEW), None]);
    assert_eq!(homes_with(&mut tier, ""), [Some(OLD), None, None]);
    for proxy in &tier.proxies {
        fs::remove_file(proxy.site.path("state.domains")).unwrap();
    }
    assert_eq!(homes_with(&mut tier, ""), [Some(OLD); 3]);
}

#[test]
fn the_first_history_of_domains_names_only_what_led_to_a_mailbox_at_the_time() {
    let text = include_str!("../../golden/state/state.domains");
    let history = DomainHistory::parse(text).unwrap();
    assert_eq!(history.to_string(), text);
    let names = |at| history.names_at(b"ann@example.org", at).join(&b' ');
    assert_eq!(names(99), b"ann");
    assert_eq!(names(200), b"ann ann@example.com");
    assert_eq!(names(201), b"");
}
