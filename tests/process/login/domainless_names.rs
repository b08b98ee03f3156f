//! A name without a domain is refused until the settings say what it means.

use crate::process::rig::lmtp_backend::{connect, envelope, lmtp_tier};
use crate::process::rig::stage::{Stage, give, lone, order};
use homing_kit::imap_backend::OFFER;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Site, wait_until};
use homing_kit::tier::Tier;

const CHOICES: [&str; 3] = ["auth_default_domain", "%Ln", "distinct_domainless_names"];

/// The kit would write the decision.
fn undecided(site: Site) -> Site {
    site.set("distinct_domainless_names", "false")
}

fn is_served(stage: &Stage, name: &str) -> bool {
    let response = Client::connect(stage.imap)
        .0
        .ask(&format!("a LOGIN {name} secret"));
    assert!(
        response.starts_with("a OK") || response.starts_with("a NO [UNAVAILABLE]"),
        "{response}"
    );
    response.starts_with("a OK")
}

#[test]
fn no_backend_gets_the_name_and_nobody_is_paged() {
    let mut stage = Stage::start(|site| undecided(lone(site)));
    for number in 0..200 {
        assert!(!is_served(&stage, &format!("stranger{number}")));
    }
    assert!(!stage.backends.iter().any(|it| it.has_read("stranger")));
    let logged = stage.homing.wait_log("the name has no domain");
    assert!(CHOICES.iter().all(|it| logged.contains(it)), "{logged}");
    let (status, said) = order(&stage.homing.site, &["status", "--check"]);
    assert_eq!(status, 0, "{said}");
    assert!(is_served(&stage, "ann@example.org"));
    let shown = ["ben", "ben@example.org"].map(|name| {
        let (_, said) = order(&stage.homing.site, &["user", "show", name]);
        said.contains("names without a domain are refused")
    });
    assert_eq!(shown, [true, false]);
}

#[test]
fn each_choice_lets_the_name_in() {
    for (setting, value) in [
        ("auth_default_domain", "'example.org'"),
        ("distinct_domainless_names", "true"),
    ] {
        let mut stage = Stage::start(|site| undecided(lone(site)));
        assert!(!is_served(&stage, "ann"));
        stage.homing.site.change(setting, value);
        stage.homing.site.write();
        give(&stage.homing, &["reload"]);
        wait_until(setting, || is_served(&stage, "ann"));
    }
    let stage = Stage::start(|site| undecided(site).set("director_username_hash", "'%Ln'"));
    assert_eq!(stage.home("ann"), stage.home("ann@example.org"));
}

#[test]
fn the_name_is_judged_after_aliases_and_only_among_several_backends() {
    let alone = Stage::with_offers(&[OFFER], undecided);
    assert!(is_served(&alone, "ann"));

    let tier = Tier::builder()
        .imap_backends(3)
        .tags(&["many", "many", "one"])
        .configure(|site, _| undecided(site))
        .set_file("user_map", "users", "* many\nlocal one\n")
        .set_file(
            "username_alias_file",
            "aliases",
            "ann ann@example.org\nsales@example.org ben\n",
        )
        .start();
    for (name, is_served) in [
        ("ann", true),
        ("local", true),
        ("ben", false),
        ("sales@example.org", false),
    ] {
        let (_, response) = tier.try_login(0, name);
        assert_eq!(response.starts_with("a OK"), is_served, "{name}");
    }
}

#[test]
fn a_recipient_fails_temporarily() {
    let tier = lmtp_tier(2).configure(|site, _| undecided(site)).start();
    let codes = envelope(&mut connect(&tier), &["ann", "ann@example.org"]);
    assert_eq!(codes, ["451", "250"]);
    assert!(!tier.backends.iter().any(|it| it.has_read("<ann>")));
}
