//! A ring with a proxy of 1.3.0. Its ring level is that of 1.4.0, so only its votes are refused.

use std::process::Command;

use crate::rig::{Homing, wait_until};
use homing_kit::tier::{IMAP_BACKEND_PORT, RING_PORT, Tier};

const OLD: usize = 2;

#[test]
fn a_proxy_of_1_3_0_shares_the_ring_and_is_named_as_a_missing_vote_until_it_is_upgraded() {
    let program = crate::too_old();
    let mut tier = Tier::builder()
        .proxies(3)
        .imap_backends(3)
        .tcp_check(IMAP_BACKEND_PORT, "")
        .start_with(|settings, number| {
            if number != OLD {
                return settings.start();
            }
            settings.write();
            let mut command = Command::new(&program);
            command.args(settings.command().get_args());
            Homing::start(settings, command)
        });
    let sentence = format!(
        "{}:{RING_PORT} cannot vote on backends with Homing 1.3 or earlier: upgrade to 1.4.0 first",
        tier.proxy_ip(OLD)
    );
    let is_named = |tier: &Tier| {
        let (_, out, err) = tier.run(0, &["status"]);
        (out + &err).contains(&sentence)
    };
    // The proxies that find the first backend good, as the first proxy counts them.
    let votes = |tier: &Tier| {
        let rows = crate::e2e::admin::rows(&tier.proxies[0].site.path("admin"), "HOMING-HEALTH");
        rows.first().map(|row| row[6].clone())
    };
    wait_until("it is named, and two vote", || {
        is_named(&tier) && votes(&tier).as_deref() == Some("2")
    });

    // There is one ring: a move that a new proxy orders holds at the old one.
    let (_session, response) = tier.try_login(OLD, "ann");
    assert!(response.starts_with("a OK"), "{response}");
    let other = (tier.backend_of(OLD, "ann").expect("a backend") + 1) % 3;
    tier.answer(0, &["user", "move", "ann", &tier.backend(other)]);
    assert!(!tier.backends[other].has_read("ann"));
    tier.log_in(OLD, "ann");
    assert!(tier.backends[other].has_read("ann"));
    assert_eq!(votes(&tier).as_deref(), Some("2"));

    tier.proxies[OLD].start_again();
    wait_until("the warning ends, and three vote", || {
        !is_named(&tier) && votes(&tier).as_deref() == Some("3")
    });
}
