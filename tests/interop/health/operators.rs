//! What operators and their tools set, health leaves alone.

use std::thread::sleep;
use std::time::Duration;

use crate::interop::health::backends::Mood;
use crate::interop::health::rig::{Checker, checked_mocks};
use crate::interop::http::logins::at_terminal;
use homing_kit::e2e::{PATIENCE, wait_until};

/// Longer than health takes for anything.
const A_WHILE: Duration = Duration::from_secs(6);

#[test]
fn states_that_were_set_by_hand_stay_until_they_are_released() {
    let tier = checked_mocks(4).set("health_slow_start", "\"4 s\"").start();
    let (homing, mocks) = (&tier.proxies[0], &tier.backends);
    let [first, second] = [0, 1].map(|number| tier.backend_ip(number));
    homing.wait_state(second, "imap", "up");
    // Held up, and bad.
    tier.answer(0, &["backend", "health", "hold", &first.to_string()]);
    mocks[0].be(Mood::Wedged);
    homing.wait_state(first, "imap", "down");
    sleep(A_WHILE);
    assert!(homing.down().is_empty());
    assert_eq!(homing.health(first, "imap").reason, "manual override");
    tier.answer(0, &["backend", "health", "release", &first.to_string()]);
    homing.wait_down(first, true);
    // Down by poolmon while health has it down already: its state is poolmon's from then on.
    homing.say_and_leave(&format!("HOST-DOWN\t{first}\nHOST-FLUSH\t{first}\n"));
    mocks[0].be(Mood::Good);
    homing.wait_state(first, "imap", "up");
    sleep(A_WHILE);
    assert!(homing.is_down(first));
    homing.say_and_leave(&format!("HOST-UP\t{first}\n"));
    homing.wait_down(first, false);
    mocks[0].be(Mood::Wedged);
    homing.wait_state(first, "imap", "down");
    sleep(A_WHILE);
    assert!(!homing.is_down(first));
    // By our own command, and good.
    tier.answer(0, &["down", &second.to_string()]);
    sleep(A_WHILE);
    assert!(homing.is_down(second));
    tier.answer(0, &["backend", "health", "release", &second.to_string()]);
    homing.wait_down(second, false);
}

#[test]
fn enable_leaves_a_backend_to_health_and_the_status_names_each_override() {
    let tier = checked_mocks(4).start();
    let (homing, first) = (&tier.proxies[0], tier.backend_ip(0));
    tier.answer(0, &["backend", "health", "hold", &tier.backend(1)]);
    tier.answer(0, &["backend", "disable", &tier.backend(2)]);
    tier.backends[0].be(Mood::Busy);
    homing.wait_down(first, true);
    tier.answer(0, &["backend", "enable", &tier.backend(0)]);
    homing.wait_down(first, true);
    let (_, _, notes) = tier.run(0, &["status"]);
    let overrides = Vec::from_iter(
        notes
            .lines()
            .filter(|line| line.contains("manual override")),
    );
    assert_eq!(overrides.len(), 2, "{notes}");
    assert!(
        overrides[0].ends_with(&format!("health release {}", tier.backend(1))),
        "{notes}"
    );
    assert!(
        overrides[1].ends_with(&format!("backend enable {}", tier.backend(2))),
        "{notes}"
    );
}

#[test]
fn rows_say_what_is_so() {
    let tier = checked_mocks(4).set("health_slow_start", "\"4 s\"").start();
    let (homing, mocks) = (&tier.proxies[0], &tier.backends);
    let first = tier.backend_ip(0);
    mocks[0].be(Mood::Busy);
    homing.wait_down(first, true);
    wait_until("it says so", PATIENCE, || {
        homing.health(first, "imap").decision == "down"
    });
    let (code, text, _) = tier.run(0, &["backend", "health"]);
    assert_eq!(code, 0, "{text}");
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), 5, "{text}");
    for word in ["down by health", "* BYE", "1 bad, 0 good of 1"] {
        assert!(lines[1].contains(word), "{word}: {text}");
    }
    assert!(lines[2].contains("in service"), "{text}");
    let screen = at_terminal(&tier.proxies[0].site.path("admin"), "backend health --wide");
    assert!(screen.contains("1 down, 0 up, quorum 1"), "{screen}");
    let status = tier.answer(0, &["status"]);
    let is_first = |line: &&str| line.starts_with(&first.to_string());
    let row = status.lines().find(is_first).unwrap();
    assert!(
        status.contains("  down by\n") && row.ends_with("  health"),
        "{status}"
    );
    let (code, json, _) = tier.run(0, &["backend", "health", "--json"]);
    assert_eq!(code, 0, "{json}");
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    let row = &json[0];
    assert_eq!(row["address"], first.to_string());
    assert_eq!(
        (&row["state"], &row["decision"]),
        (&"down".into(), &"down".into())
    );
    assert_eq!(
        (&row["votes_failed"], &row["quorum"]),
        (&1.into(), &1.into())
    );
    assert_eq!(
        (&row["weight"], &row["set_by"]),
        (&100.into(), &"health".into())
    );
    assert_eq!(json.as_array().unwrap().len(), 4);
}

#[test]
fn a_slow_start_never_makes_its_weight_the_operators() {
    // Longer than the test.
    let mut tier = checked_mocks(4).set("health_slow_start", "\"1 h\"").start();
    let (homing, mocks) = (&tier.proxies[0], &tier.backends);
    let first = tier.backend_ip(0);
    let before = tier.answer(0, &["dump"]);
    mocks[0].be(Mood::Wedged);
    homing.wait_down(first, true);
    mocks[0].be(Mood::Good);
    homing.wait_down(first, false);
    assert_eq!(homing.hosts()[&first].1, 20);
    assert_eq!(tier.answer(0, &["dump"]), before);
    let file = tier.path("dump.toml");
    std::fs::write(&file, &before).unwrap();
    let said = tier.answer(0, &["restore", file.to_str().unwrap()]);
    assert!(said.starts_with("nothing to do"), "{said}");
    assert_eq!(homing.hosts()[&first].1, 20, "it goes on");
    let homing = &mut tier.proxies[0];
    homing.reload_with(|settings| settings.change("health_act", "false"));
    wait_until("it has the operator's weight", PATIENCE, || {
        homing.hosts()[&first] == (false, 100, 0)
    });
}

#[test]
fn a_reload_changes_checks_and_limits() {
    let mut tier = checked_mocks(4).set("health_act", "false").start();
    let first = tier.backend_ip(0);
    let (homing, mocks) = (&mut tier.proxies[0], &tier.backends);
    mocks[0].be(Mood::Wedged);
    wait_until("it is told", PATIENCE, || {
        homing.health(first, "imap").reason == "should be down: health_act is off"
    });
    assert!(!homing.is_down(first));
    homing.reload_with(|settings| settings.remove("health_act"));
    homing.wait_down(first, true);
    homing.reload_with(|settings| settings.replace_tables("health_check", ""));
    wait_until("nothing is checked", PATIENCE, || {
        homing.health(first, "imap").state.is_empty()
    });
    assert!(
        homing.is_down(first),
        "without checks nobody knows that it is good"
    );
}
