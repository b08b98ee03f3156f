//! A proxy whose clock is wrong, and is then corrected.

use std::fs;
use std::net::Ipv4Addr;

use rcgen::date_time_ymd;

use crate::process::brute_force::bans::is_turned_away;
use homing::os::clock;
use homing_kit::authority::Authority;
use homing_kit::shifted_clocks::{DAY, ShiftedClocks};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Homing, wait_for, wait_until};
use homing_kit::tier::{Builder, HEALTH_PORT, Tier};

/// Proxy 0 has `clocks`, and the others those of the machine.
fn start(builder: Builder<()>, clocks: &ShiftedClocks) -> Tier {
    builder.imap_backends(1).start_with(|settings, number| {
        if number != 0 {
            return settings.start();
        }
        settings.write();
        let command = clocks.apply(settings.command());
        Homing::start(settings, command)
    })
}

#[test]
fn bans_and_events_follow_a_step_at_once_and_users_keep_their_place() {
    for error in [-DAY, DAY] {
        let clocks = ShiftedClocks::new();
        clocks.step_date(error);
        let tier = start(Tier::builder().proxies(2), &clocks);
        tier.log_in(0, "ann");
        clocks.step_date(-error);

        let began = clock::real().0;
        tier.answer(0, &["ban", "127.0.0.5", "--for", "1h"]);
        for proxy in 0..2 {
            wait_until("the ban", || {
                is_turned_away(Ipv4Addr::new(127, 0, 0, 5), tier.imap(proxy))
            });
            assert_eq!(tier.backend_of(proxy, "ann"), Some(0));
        }
        let ban = &tier.json(1, &["ban"])[0];
        assert!(ban["seconds_left"].as_u64().unwrap() <= 3600, "{ban}");
        let event = wait_for("the event", || {
            let events = tier.json(0, &["events"]);
            let mut events = events["items"].as_array().unwrap().iter();
            events
                .find(|event| event.to_string().contains("127.0.0.5"))
                .cloned()
        });
        for date in [&ban["since"], &event["at"]] {
            assert!(
                (began..=clock::real().0).contains(&date.as_u64().unwrap()),
                "{ban} {event}"
            );
        }
    }
}

#[test]
fn a_renewed_certificate_is_served_once_the_clock_is_corrected() {
    let authority = Authority::new();
    let valid_from = |year| {
        let (certificate, key) = authority.give_with(Ipv4Addr::LOCALHOST.into(), |params| {
            params.not_before = date_time_ymd(year, 1, 1);
        });
        certificate + &authority.pem() + &key
    };
    let clocks = ShiftedClocks::new();
    let in_2001 = 1_000_000_000 - clock::real().0.cast_signed();
    clocks.step_date(in_2001);
    let builder = Tier::builder()
        .set_file("ssl_server_cert_file", "mail.pem", &valid_from(2000))
        .set_path("ssl_server_key_file", "mail.pem");
    let tier = start(builder, &clocks);
    let shown = || {
        Client::connect(tier.imap(0))
            .0
            .start_tls("mail.example.org")
            .1
    };
    let old = shown();
    fs::write(tier.proxies[0].site.path("mail.pem"), valid_from(2020)).unwrap();
    tier.wait_status("not yet valid");
    assert!(shown() == old);

    clocks.step_date(-in_2001);
    wait_until("the renewal", || shown() != old);
    wait_until("no warning", || {
        !tier.answer(0, &["status"]).contains("not yet valid")
    });
    clocks.step_date(in_2001);
    tier.wait_status("not yet valid");
}

#[test]
fn the_status_names_the_proxy_whose_clock_is_wrong_until_it_is_corrected() {
    let clocks = ShiftedClocks::new();
    clocks.step_date(-3);
    let builder = Tier::builder()
        .proxies(3)
        .listener("health", HEALTH_PORT, "");
    let tier = start(builder, &clocks);
    let wait_verdict = |status, text: &str| {
        for proxy in 0..3 {
            wait_until(text, || {
                let (found, verdict, _) = tier.run(proxy, &["status", "--check"]);
                found == status && verdict.contains(text)
            });
        }
    };
    wait_verdict(0, "Yes");
    clocks.step_date(-600);
    wait_verdict(
        1,
        &format!("proxy {}: its clock is 10 min behind", tier.proxy(0)),
    );
    assert_eq!(tier.answer(1, &["status"]).matches("ahead of").count(), 0);
    clocks.step_date(600);
    wait_verdict(0, "Yes");
}

#[test]
fn a_proxy_that_returns_with_a_late_clock_leaves_a_disabled_backend_disabled() {
    let builder = Tier::builder().proxies(2).imap_backends(2);
    let mut tier = builder.set_path("state_path", "state").start();
    let backend = tier.backend(0);
    for command in ["disable", "enable"] {
        tier.answer(0, &["backend", command, &backend]);
    }
    // A stop saves the state.
    tier.proxies[1].terminate();
    tier.answer(0, &["backend", "disable", &backend]);

    let clocks = ShiftedClocks::new();
    clocks.step_date(-3600);
    let command = clocks.apply(tier.proxies[1].site.command());
    tier.proxies[1].start_again_with(command);
    tier.wait_for_ring();
    for user in 0..20 {
        let (_, answer) = tier.try_login(user % 2, &format!("user{user}"));
        assert!(answer.ends_with("Logged in at 1"), "{answer}");
    }
}
