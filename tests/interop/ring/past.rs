//! Proxies that have had a past: state files of different age, and a clock that is wrong. Homings only: a
//! Dovecot keeps nothing.

use std::time::UNIX_EPOCH;

use crate::interop::ring::rig::{Change, Ring, RingSpec, backend};
use homing_kit::e2e::{PATIENCE, wait_until};

/// What proxies say of a clock that is an hour off.
const CLOCK: [&str; 2] = ["its clock differs by 3", "its timestamps are adjusted"];

/// What one says that nobody answers.
const ALONE: &str = "no other proxy can be reached: serving alone";

/// Proxies count in seconds: only then is a command later than what one that has just ended knows.
fn wait_for_the_next_second() {
    let second = || UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs();
    let last = second();
    wait_until("the next second", PATIENCE, || second() > last);
}

/// One proxy is off while the others have commands. Then the power is cut, and all start together.
#[test]
fn orders_that_one_proxy_has_missed_count_when_all_start() {
    let mut ring = Ring::start(RingSpec {
        state: true,
        ..RingSpec::of("HHH")
    });
    let users = ring.add_users("user", 40);
    ring.agree();
    ring.stop(2);
    ring.agree();
    wait_for_the_next_second();
    ring.change(Change::Down(backend(1)));
    ring.change(Change::Update(backend(2), 30));
    ring.change(Change::Remove(backend(3)));
    for name in &users[..10] {
        // Those of the backend that was removed are forgotten.
        ring.move_user(name, backend(4));
    }
    ring.agree();
    // Each writes its file at its end.
    ring.stop(0);
    ring.stop(1);
    ring.start_all();
    ring.whole_again(&[]);
}

/// The one with the old file is the first to start, and serves alone before the others do.
#[test]
fn moves_that_a_proxy_has_missed_count_though_it_has_served_alone() {
    let mut ring = Ring::start(RingSpec {
        state: true,
        unfenced: true,
        ..RingSpec::of("HHH")
    });
    let users = ring.add_users("user", 40);
    ring.agree();
    ring.stop(2);
    ring.agree();
    wait_for_the_next_second();
    for name in &users[..20] {
        ring.move_user(name, backend(4));
    }
    ring.agree();
    ring.stop(0);
    ring.stop(1);
    ring.start_member(2);
    wait_until("it serves alone", PATIENCE, || ring.count_log(ALONE) > 0);
    ring.start_member(0);
    ring.start_member(1);
    ring.whole_again(&[ALONE]);
}

/// The users were moved away from where new ones would go: one that is forgotten shows.
#[test]
fn a_proxy_whose_clock_is_ahead_sends_nobody_elsewhere() {
    for ahead in [3600, -3600] {
        let mut ring = Ring::start_skewed(RingSpec::of("HHH"), 30);
        ring.stop(2);
        ring.clock_is_off(2, ahead);
        ring.start_member(2);
        ring.whole_again(&CLOCK);
    }
}
