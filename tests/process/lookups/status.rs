//! What a proxy behind Dovecot's login processes says, and what it does not claim.

use crate::process::rig::stage::order;
use homing_kit::networks::Network;
use homing_kit::standalone::peer::host;
use homing_kit::standalone::{EchoAuth, Homing, Peer, Site};
use homing_kit::tier::RING_PORT;

fn start(site: Site) -> Homing {
    let homing = site.listen_unix("admin", "admin").start();
    EchoAuth::spawn(&homing.site.path("auth-login"), false);
    homing
}

#[test]
fn unchecked_backends_are_a_note_and_a_risk_with_a_health_listener() {
    let network = Network::claim();
    let site = || {
        Site::new().set(
            "director_mail_servers",
            &format!("'{}'", network.address(11)),
        )
    };
    let votes = |host| site().listen("health", (network.address(host), 9092).into(), "");

    let plain = start(site());
    assert_eq!(order(&plain.site, &["status", "--check"]).0, 0);
    let (_, said) = order(&plain.site, &["status", "--check", "--json"]);
    assert!(said.contains("the backends have no health check"), "{said}");

    let expecting = start(votes(1));
    let (status, said) = order(&expecting.site, &["status", "--check"]);
    assert!(
        status == 1 && said.contains("but no health check"),
        "{said}"
    );
    // The site may have poolmon, so the listener brings no default check.
    let (_, settings) = order(&expecting.site, &["config", "show"]);
    assert!(
        settings.contains("listener.health") && !settings.contains("health_check."),
        "{settings}"
    );

    let checking = start(votes(2).append("[[health_check]]\nprotocol = 'imap'\n"));
    let (_, said) = order(&checking.site, &["status", "--check", "--json"]);
    assert!(
        said.contains("\"answer\"") && !said.contains("no health check"),
        "{said}"
    );
}

#[test]
fn no_text_denies_the_sessions_of_login_processes() {
    let homing = start(Site::new());
    let reply = Peer::login(&homing.login()).ask(1, "user=ann|proxy");
    assert!(host(&reply).is_some(), "{reply}");
    let commands: [(&[&str], &str); 5] = [
        (&["user", "show", "ann"], "are not listed here"),
        (&["why", "ann", "--ring"], "are not listed here"),
        (&["user", "sessions"], "are not listed here"),
        (&["user", "sessions", "--local"], "are not listed here"),
        (&["top"], "are not counted"),
    ];
    for (words, expected) in commands {
        let (status, said) = order(&homing.site, words);
        assert!(status == 0 && said.contains(expected), "{words:?}: {said}");
        // That sentence is about Homing's own sessions.
        let rest = said.strip_prefix("Homing has no session of ann. ");
        assert_eq!(rest.is_some(), words[1..] == ["show", "ann"], "{said}");
        let said = rest.unwrap_or(&said);
        assert!(
            !said.contains("no session") && !said.contains("0 sessions"),
            "{said}"
        );
    }
}

#[test]
fn a_proxy_that_waits_for_other_rules_fails_lookups_at_once() {
    let network = Network::claim();
    let members = [1, 2, 3].map(|host| network.address(host).to_string());
    let site = |host| {
        Site::new()
            .set("director_servers", &format!("{:?}", members.join(" ")))
            .set("lookup_timeout", "'1 hour'")
            .listen("ring", (network.address(host), RING_PORT).into(), "")
    };
    let serving = [1, 2].map(|host| start(site(host)));
    for proxy in &serving {
        let reply = Peer::login(&proxy.login()).ask(1, "user=ann|proxy");
        assert!(host(&reply).is_some(), "{reply}");
    }
    let waiting = start(site(3).set("auth_master_user_separator", "'*'"));
    let reply = Peer::login(&waiting.login()).ask(1, "user=ann|proxy");
    assert_eq!(reply, "FAIL\t1\tcode=temp_fail");
    waiting.wait_said("User ann host lookup failed: placement rules differ");

    homing_kit::standalone::wait_until("all proxies answer", || {
        order(&serving[0].site, &["proxy", "can-stop"]).0 == 0
    });
    let (_, said) = order(&serving[0].site, &["proxy", "can-stop"]);
    assert!(said.contains("does not count the clients"), "{said}");
}
