//! What real logins add to the verdict. `homing_kit::situations` has the rules, and the cases that must not page.

use std::net::Ipv4Addr;
use std::thread::sleep;
use std::time::Duration;

use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::stage::{Stage, begin_order, lone, order};
use homing_kit::imap_backend::OFFER;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Site, wait_until};
use homing_kit::tier::Tier;

/// Waits until the status pages with this cause, and returns it.
fn wait_for_page(site: &Site, cause: &str) -> String {
    let mut verdict = String::new();
    wait_until(cause, || {
        sleep(Duration::from_millis(500));
        let status;
        (status, verdict) = order(site, &["status", "--check", "--json"]);
        status == 2 && verdict.contains(cause)
    });
    verdict
}

#[test]
fn a_backend_whose_users_are_all_at_their_session_limit_pages() {
    let stage = Stage::with_offers(&[OFFER], lone);
    let begin = |(user, password): (u8, &str)| {
        let from = Ipv4Addr::new(127, 0, 8, user);
        let (mut client, _) = Client::over(connect_from(from, stage.imap));
        client.send(format!("a LOGIN user{user} {password}\r\n").as_bytes());
        client
    };
    let log_in_all = |passwords: [&str; 5], response: &str| {
        for mut client in Vec::from_iter((1..).zip(passwords).map(begin)) {
            let line = client.line();
            assert!(line.starts_with(response), "{line}");
        }
    };
    log_in_all(["secret"; 5], "a OK");
    log_in_all(["full", "full", "full", "stuck", "stuck"], "a NO");
    let verdict = wait_for_page(&stage.homing.site, "session_limit");
    assert!(verdict.contains("whether its mount hangs"), "{verdict}");
    assert!(!verdict.contains("logins_rejected"), "{verdict}");
}

#[test]
fn a_backend_is_blamed_for_its_own_delay_and_not_for_the_wait_after_a_restart() {
    let mut tier = Tier::builder()
        .proxies(3)
        .imap_backends(1)
        .set("director_fencing", "true")
        .start();
    tier.proxies[2].stop_and_start();
    wait_until("the proxy serves", || {
        tier.try_login(2, "ann").1.starts_with("a OK")
    });
    // New users wait for this change until the restarted proxy has run for 10 s.
    let weight = ["backend", "weight", &tier.backend(0), "50"];
    let command = begin_order(&tier.proxies[0].site, &weight);
    let log_in_new_users = |prefix: &str| {
        let begin = |number: usize| {
            sleep(Duration::from_millis(200));
            tier.begin_login(number % 3, &format!("{prefix}{number}"))
        };
        for mut client in Vec::from_iter((0..6).map(begin)) {
            let line = client.line();
            assert!(line.starts_with("a OK"), "{line}");
        }
    };
    log_in_new_users("waiting");
    assert!(command.join().unwrap().status.success());
    let (_, verdict, _) = tier.run(0, &["status", "--check", "--json"]);
    assert!(verdict.contains("\"answer\""), "{verdict}");
    assert!(!verdict.contains(&tier.backend(0)), "{verdict}");

    tier.backends[0].delay_logins(Duration::from_millis(5500));
    log_in_new_users("delayed");
    wait_for_page(&tier.proxies[0].site, "logins_slow");
}
