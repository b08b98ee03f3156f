//! The test of whether backends check passwords, judged by what mock backends have read.

use std::time::Duration;

use super::auth_server::Server;
use crate::process::rig::services::{OPEN_SUBMISSION, SUBMISSION, Service};
use homing_kit::clock::now;
use homing_kit::e2e::{self, backend_address};
use homing_kit::imap_backend::Backend;
use homing_kit::shifted_clocks::ShiftedClocks;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Homing, Site, wait_until};
use homing_kit::tier::{Member, Tier};

const UNAVAILABLE: &str = "a NO [UNAVAILABLE]";
const SUBMISSION_PORT: u16 = 1587;

fn is_paging(tier: &Tier<Backend>, proxy: usize) -> bool {
    let (status, verdict, _) = tier.run(proxy, &["status", "--check", "--json"]);
    status == 2 && verdict.contains("wrong_password_accepted")
}

/// A user whom the hash ring gives to this backend.
fn user_of(tier: &Tier<Backend>, backend: usize, prefix: &str) -> String {
    let is_there = |user: &String| {
        tier.json(0, &["status", user])[0]["hashed"].as_str() == Some(&tier.backend(backend))
    };
    let mut users = (0..100).map(|number| format!("{prefix}{number}"));
    users.find(is_there).expect("a user for each backend")
}

#[test]
fn a_sound_backend_is_tested_once_and_no_account_twice_by_any_proxy() {
    let builder = Tier::builder().proxies(3).imap_backends(2);
    let mut tier = builder.set_path("state_path", "state").start();
    let ann = user_of(&tier, 0, "ann");
    let at_once = [0, 1, 2].map(|proxy| tier.begin_login(proxy, &ann));
    for mut client in at_once {
        assert!(client.line().starts_with("a OK"));
    }
    wait_until("the test", || !tier.backends[0].tested_users().is_empty());
    let bob = user_of(&tier, 0, "bob");
    for proxy in 0..3 {
        tier.log_in(proxy, &bob);
    }
    tier.answer(0, &["user", "move", &ann, &tier.backend(1)]);
    tier.log_in(1, &ann);

    // No proxy is left to tell the others, so only their files can.
    tier.proxies.iter_mut().for_each(Homing::terminate);
    tier.proxies.iter_mut().for_each(Homing::start_again);
    tier.wait_for_ring();
    tier.log_in(2, &bob);
    tier.answer(0, &["user", "move", &ann, &tier.backend(1)]);
    tier.log_in(2, &ann);
    let carl = user_of(&tier, 1, "carl");
    tier.log_in(0, &carl);
    wait_until("the test", || !tier.backends[1].tested_users().is_empty());
    let tested = [0, 1].map(|backend| tier.backends[backend].tested_users());
    assert_eq!(tested, [[ann], [carl]]);
    let failures = tier.answer(0, &["user", "failures"]);
    assert!(!failures.contains("carl"), "{failures}");
    assert!(!is_paging(&tier, 0));
}

#[test]
fn a_backend_that_accepts_it_gets_no_client_at_any_proxy_and_nobody_is_moved() {
    let tier = Tier::builder().proxies(2).imap_backends(2).start();
    tier.backends[0].accept_any_password(true);
    let (mut stranger, _) = Client::connect(tier.imap(0));
    let response = stranger.ask(&format!("a LOGIN {} guess", user_of(&tier, 0, "ann")));
    assert!(response.starts_with(UNAVAILABLE), "{response}");
    wait_until("the other proxy pages", || is_paging(&tier, 1));

    let bob = user_of(&tier, 0, "bob");
    let (_, response) = tier.try_login(1, &bob);
    assert!(response.starts_with(UNAVAILABLE), "{response}");
    assert!(!tier.backends.iter().any(|backend| backend.has_read(&bob)));
    assert!(!tier.answer(0, &["dump"]).contains("\"down\""));
    tier.log_in(1, &user_of(&tier, 1, "carl"));
}

#[test]
fn a_closed_backend_is_tried_each_minute_until_it_is_repaired() {
    let clocks = ShiftedClocks::new();
    let builder = Tier::builder().imap_backends(1);
    let mut tier = builder.set_path("state_path", "state").start();
    tier.backends[0].accept_any_password(true);
    assert!(tier.try_login(0, "ann").1.starts_with(UNAVAILABLE));

    tier.proxies[0].terminate();
    let command = clocks.apply(tier.proxies[0].site.command());
    tier.proxies[0].start_again_with(command);
    assert!(tier.try_login(0, "bob").1.starts_with(UNAVAILABLE));
    let backend = &tier.backends[0];
    // The steps are far apart, since one during a test would time it out.
    let wait_minutes = |what, condition: &dyn Fn() -> bool| {
        let mut next_step = now();
        wait_until(what, || {
            if next_step <= now() {
                clocks.age(61);
                next_step = now() + Duration::from_secs(8);
            }
            condition()
        });
    };
    wait_minutes("the next test", &|| backend.tested_users().len() >= 2);
    wait_until("the page", || is_paging(&tier, 0));
    let silence = backend.hold_tests();
    wait_minutes("a test times out", &|| {
        let log = tier.proxies[0].log();
        log.contains("still gets no client: its test fails: it is too slow")
    });
    assert!(tier.try_login(0, "bob").1.starts_with(UNAVAILABLE));
    drop(silence);
    backend.accept_any_password(false);
    wait_minutes("a login", &|| {
        tier.try_login(0, "bob").1.starts_with("a OK")
    });
    // Only another account shows that the first has not merely been deleted.
    wait_until("its test", || {
        backend.tested_users().ends_with(&["bob".into()])
    });
    wait_until("the end of the page", || !is_paging(&tier, 0));
}

#[test]
fn an_upgrade_keeps_the_result_without_a_state_file() {
    let mut tier = Tier::builder().imap_backends(1).start_upgradable();
    tier.backends[0].accept_any_password(true);
    assert!(tier.try_login(0, "ann").1.starts_with(UNAVAILABLE));
    tier.proxies[0].upgrade();
    assert!(tier.try_login(0, "bob").1.starts_with(UNAVAILABLE));
    assert!(!tier.backends[0].has_read("bob"));
}

#[test]
fn behind_an_auth_service_a_backend_may_accept_any_password() {
    let mut tier = Tier::builder().imap_backends(2).start();
    let [ann, bob] = [0, 1].map(|backend| user_of(&tier, backend, "user"));
    for backend in &tier.backends {
        backend.accept_any_password(true);
    }
    assert!(tier.try_login(0, &ann).1.starts_with(UNAVAILABLE));
    wait_until("the page", || is_paging(&tier, 0));

    let auth = format!("'http://127.0.0.1:{}/'", Server::default().on_tcp(None));
    tier.proxies[0].reload_with(|site| site.change("mail_auth", &auth));
    tier.log_in(0, &ann);
    tier.log_in(0, &bob);
    assert_eq!(tier.backends[1].tested_users(), [""; 0]);
    wait_until("the end of the page", || !is_paging(&tier, 0));
}

#[test]
fn another_backend_of_a_listener_stands_in() {
    let start = |site: &e2e::Site, number: usize| {
        let address = (backend_address(site, number), SUBMISSION_PORT);
        Service::start([OPEN_SUBMISSION, SUBMISSION][number], address.into())
    };
    let own_listener = |site: Site, member: &Member<'_>| {
        let own = [0, 1].map(|backend| format!("{}:{SUBMISSION_PORT}", member.backend_ip(backend)));
        site.listen(
            "submission",
            member.at(SUBMISSION_PORT),
            &format!("backends = {own:?}"),
        )
    };
    let tier = Tier::builder()
        .backends(2, start)
        .configure(own_listener)
        .start();
    let (mut client, _) = SUBMISSION.connect((tier.proxy_ip(0), SUBMISSION_PORT).into());
    assert_eq!(
        client.say(&SUBMISSION.login("ann", "secret")),
        "235 2.7.0 hello"
    );
    tier.wait_status(&format!(
        "accepted at {}:{SUBMISSION_PORT},",
        tier.backend(0)
    ));
}
