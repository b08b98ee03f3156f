//! Two proxies with default settings: one is lost, is stopped, or is removed by force.

use homing_kit::http_client::{At, Request};
use homing_kit::manual::block;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_BACKEND_PORT, Tier};
use nix::sys::signal::Signal;

const WAY_OUT: &str = "homing proxy remove --force";

/// Returns when each proxy has a session of Ann.
fn start() -> (Tier, [Client; 2]) {
    let tier = Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .set("log_level", "\"info\"")
        .set("director_user_kick_delay", "\"0 s\"")
        .set("mail_backend_wait", "0")
        .set_path("state_path", "state")
        .tcp_check(IMAP_BACKEND_PORT, "")
        .start();
    let sessions = [0, 1].map(|proxy| log_in_soon(&tier, proxy, "ann"));
    (tier, sessions)
}

fn log_in_soon(tier: &Tier, proxy: usize, user: &str) -> Client {
    wait_until("a login", || {
        tier.try_login(proxy, user).1.starts_with("a OK")
    });
    tier.log_in(proxy, user)
}

fn http(tier: &Tier, proxy: usize) -> At {
    At::Unix(tier.proxies[proxy].site.path("http"))
}

fn is_ready(tier: &Tier, proxy: usize) -> bool {
    Request::new("GET", "/readyz")
        .send(&http(tier, proxy))
        .status
        == 200
}

/// Waits until the verdict has all these texts, and returns it.
#[track_caller]
fn wait_status(tier: &Tier, proxy: usize, texts: &[&str]) -> String {
    let mut status = String::new();
    wait_until(&texts.join(", "), || {
        status = tier.run(proxy, &["status", "--check", "--json"]).1;
        texts.iter().all(|text| status.contains(text))
    });
    status
}

/// Moves Ann at proxy 0, and sees her log in at the other backend.
fn move_ann(tier: &Tier) {
    let new = 1 - tier.backend_of(0, "ann").unwrap();
    wait_until("the move is accepted", || {
        tier.run(0, &["user", "move", "ann", &tier.backend(new), "--now"])
            .0
            == 0
    });
    let (_, response) = tier.try_login(0, "ann");
    assert!(
        response.contains(&format!("Logged in at {new}")),
        "{response}"
    );
}

#[test]
fn a_half_serves_and_moves_nobody_until_the_other_is_removed_by_force() {
    let (mut tier, [mut session, _]) = start();
    tier.proxies[1].kill();
    let lost = tier.proxy_ip(1).to_string();
    wait_status(&tier, 0, &["at_risk", &lost, WAY_OUT]);
    assert!(is_ready(&tier, 0));
    tier.log_in(0, "newcomer");
    let other = tier.backend(1 - tier.backend_of(0, "ann").unwrap());
    tier.expect(&["user", "move", "ann", &other, "--now"], 75, WAY_OUT);
    tier.expect(&["backend", "disable", &other], 75, WAY_OUT);
    assert!(session.is_answered());
    let health = tier.answer(0, &["backend", "health", "--json"]);
    assert!(
        health.contains("in-service") && !health.contains("held"),
        "{health}"
    );

    let command = block("docs/guides/fencing.md", "bash", "remove --force");
    let command = command.replace("10.1.0.3", &tier.proxy(1));
    let words = Vec::from_iter(command.split_whitespace().skip(1));
    tier.expect(&words, 0, "reach no backend");
    // The removal does not end the processes that the lost proxy has left at the backend.
    wait_until("the move names the lost proxy", || {
        let (status, _, errors) = tier.run(0, &["user", "move", "ann", &other, "--now"]);
        assert_eq!(status, 75, "{errors}");
        errors.contains("health overrule")
    });
    let old = tier.backend(tier.backend_of(0, "ann").unwrap());
    tier.answer(0, &["backend", "health", "overrule", &old]);
    move_ann(&tier);
    assert!(!session.is_answered());

    // The file still lists both.
    tier.proxies[0].stop_and_start();
    log_in_soon(&tier, 0, "ann");
}

#[test]
fn after_a_goodbye_the_other_is_a_majority_and_fails_over() {
    let (mut tier, [mut session, other_session]) = start();
    drop(other_session);
    tier.answer(1, &["proxy", "drain", "--now", "--wait"]);
    tier.proxies[1].signal(Signal::SIGTERM);
    wait_until("it has stopped", || !tier.proxies[1].is_running());
    let status = wait_status(&tier, 0, &["has stopped"]);
    assert!(!status.contains(WAY_OUT), "{status}");
    assert!(tier.run(0, &["status", "--check"]).1.starts_with("Yes"));
    assert!(is_ready(&tier, 0) && session.is_answered());

    let failed = tier.backend_of(0, "ann").unwrap();
    tier.backends[failed].close_port();
    wait_until("the failover", || {
        let (_, response) = tier.try_login(0, "ann");
        response.contains(&format!("Logged in at {}", 1 - failed))
    });
}

#[test]
fn a_start_without_the_other_names_it_and_serves_after_its_removal() {
    let (mut tier, _) = start();
    let state = tier.proxies[1].site.path("state");
    wait_until("the partner is saved", || state.exists());
    tier.proxies[0].kill();
    // The setting is no way out.
    let only_itself = format!("[\"{}\"]", tier.proxy(1));
    tier.proxies[1]
        .site
        .change("director_servers", &only_itself);
    tier.proxies[1].start_again();
    let missing = tier.proxy(0);
    wait_status(&tier, 1, &[&missing, WAY_OUT]);
    assert!(tier.proxies[1].wait_log(WAY_OUT).contains(&missing));
    assert!(!is_ready(&tier, 1));
    let path = format!("/api/v1/ring/{}?force=true", tier.proxy_ip(0));
    Request::new("DELETE", &path)
        .send(&http(&tier, 1))
        .expect(200);
    log_in_soon(&tier, 1, "bob");
}

#[test]
fn a_proxy_that_was_removed_by_force_is_told_and_stays_out_until_it_is_added() {
    let (tier, [mut staying, mut removed]) = start();
    let address = tier.proxy_ip(1).to_string();
    tier.proxies[1].signal(Signal::SIGSTOP);
    tier.answer(0, &["proxy", "remove", &address, "--force"]);
    tier.proxies[1].signal(Signal::SIGCONT);
    wait_status(&tier, 1, &["has removed this proxy", "homing proxy add"]);
    assert!(!removed.is_answered() && !is_ready(&tier, 1));
    assert!(staying.is_answered());

    tier.answer(0, &["proxy", "add", &address]);
    log_in_soon(&tier, 1, "ann");
    assert!(staying.is_answered());
}
