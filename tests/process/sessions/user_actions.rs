//! A graceful end lets a user's action complete, also one that spans two sessions at two proxies.

use std::thread;
use std::time::Duration;

use homing_mail::ACTION_PAUSE;
use nix::sys::signal::Signal;

use homing_kit::imap_backend::Backend;
use homing_kit::standalone::line::Line;
use homing_kit::tier::Tier;

/// Long enough for a proxy to end a session that it takes for quiet: it looks once a second.
const A_LOOK: Duration = Duration::from_millis(1200);

fn start() -> Tier<Backend, Line> {
    Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .set_path("state_path", "state")
        .set("log_level", "\"info\"")
        .start_upgradable()
}

/// Ann's session at the first proxy is silent while she sends at the second. Then she files the copy in several commands.
/// `prepare` gets her backend and the other one, and returns what ends her sessions.
fn sends_and_files<End: FnOnce() -> T + Send, T: Send>(
    tier: &Tier<Backend, Line>,
    prepare: impl FnOnce([String; 2]) -> End,
) {
    let mut filing = tier.log_in(0, "ann");
    let mut sending = tier.log_in(1, "ann");
    let home = tier.backend_of(0, "ann").expect("she has logged in");
    let end = prepare([home, 1 - home].map(|backend| tier.backend(backend)));
    sending.send_raw(b"b NO");
    thread::scope(|scope| {
        scope.spawn(end);
        thread::sleep(ACTION_PAUSE + A_LOOK);
        assert_eq!(sending.say("OP"), "b OK done NOOP");
        drop(sending);
        for command in ["c LIST", "d APPEND"] {
            thread::sleep(A_LOOK);
            let answer = filing.ask(command);
            assert!(answer.contains(" OK done"), "{command}: {answer:?}");
        }
        assert_eq!(filing.line(), "", "silence ends it");
    });
}

#[test]
fn a_move_waits_for_the_copy() {
    let tier = &start();
    sends_and_files(tier, |[_, other]| {
        move || tier.answer(0, &["user", "move", "--within", "5 min", "ann", &other])
    });
}

#[test]
fn a_drain_waits_for_the_copy() {
    let tier = &start();
    sends_and_files(tier, |[home, _]| {
        move || tier.answer(0, &["backend", "drain", &home, "--within", "5 min"])
    });
}

#[test]
fn a_flush_waits_for_the_copy() {
    let tier = &start();
    sends_and_files(tier, |[home, _]| {
        tier.answer(0, &["update", &home, "0"]);
        move || tier.answer(0, &["backend", "rebalance", "--within", "5 min", &home])
    });
}

#[test]
fn a_kick_waits_for_the_copy() {
    let tier = &start();
    sends_and_files(tier, |_| {
        || tier.answer(0, &["user", "kick", "--within", "5 min", "ann"])
    });
}

#[test]
fn a_leave_waits_for_the_copy() {
    let tier = &start();
    sends_and_files(tier, |_| || tier.answer(0, &["leave", "--gentle", "5 min"]));
}

#[test]
fn a_suspension_waits_for_the_copy() {
    let tier = &start();
    sends_and_files(tier, |_| || tier.answer(0, &["user", "suspend", "ann"]));
}

#[test]
fn a_stop_waits_for_the_copy() {
    let tier = &start();
    sends_and_files(tier, |_| {
        tier.proxies[0].signal(Signal::SIGTERM);
        || {}
    });
}
