//! `homing events`.

use std::fs::{self, File};

use homing_kit::standalone::homing::end_with_us;
use homing_kit::standalone::wait_until;
use homing_kit::tier::Tier;

/// Each line without its time and its operator.
fn commands(events: &str) -> Vec<&str> {
    events
        .lines()
        .filter_map(|line| Some(line.split_once(": ")?.1))
        .collect()
}

#[test]
fn commands_are_listed_as_typed_and_in_order_at_all_proxies_and_after_an_upgrade() {
    let mut tier = Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .start_upgradable();
    let file = tier.path("followed");
    let mut follow = tier.command(1, &["events", "--commands", "--follow"]);
    end_with_us(&mut follow);
    let mut follower = follow.stdout(File::create(&file).unwrap()).spawn().unwrap();
    let followed = || fs::read_to_string(&file).unwrap();

    let backend = tier.backend(0);
    let mut typed = Vec::from(
        ["disable", "enable", "disable", "enable"].map(|verb| format!("backend {verb} {backend}")),
    );
    typed.push(format!("user move --now ann@example.org {backend}"));
    typed.extend((1..=12).map(|host| format!("ban 192.0.2.{host} --for 60")));
    for line in &typed {
        tier.answer(0, &Vec::from_iter(line.split(' ')));
    }
    let own = ["events", "--commands", "--local", "--since", "1h"];
    assert_eq!(commands(&tier.answer(0, &own)), typed);
    wait_until("the other proxy and the follower have all", || {
        commands(&tier.answer(1, &own)) == typed && commands(&followed()) == typed
    });
    assert_eq!(tier.answer(0, &["events", "--since", "2999-01-01"]), "");

    tier.proxies[1].upgrade();
    tier.answer(1, &["reload"]);
    typed.push("reload".to_owned());
    wait_until("the events go on", || {
        commands(&tier.answer(1, &own)) == typed && followed().contains("reload")
    });
    follower.kill().unwrap();
    follower.wait().unwrap();
    assert_eq!(commands(&followed()), typed);
}
