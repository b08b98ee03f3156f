//! When a joining proxy says DONE (docs/protocol/ring-extensions.md, the ring stays closed). The tested proxy is .32 of
//! three.

use super::*;
use crate::ring::driver::Notice;

const HOMING: &str = "VERSION\tdirector\t1\t9\thoming=21";
const BLOCK: [&str; 5] = [
    "HOST-HAND-START\t1",
    "HOST\t10.0.0.1\t100",
    "HOST\t10.0.0.2\t100",
    "HOST\t10.0.0.3\t100",
    "HOST-HAND-END\t1",
];

fn greet(s: &mut Scripted, conn: ConnId, proxy: u8, version: &str) {
    let me = s.me(proxy);
    s.batch(conn, &[version, &me]);
    s.awake(conn);
}

/// The proxy has dialled its right, which is in a complete ring.
fn dialling() -> (Scripted, ConnId) {
    let mut s = Scripted::started(&Setup::default());
    let right = s.reached(33);
    greet(&mut s, right, 33, HOMING);
    (s, right)
}

/// The left has sent its backends, and its users are on their way.
fn being_fed(version: &str) -> (Scripted, ConnId, ConnId) {
    let (mut s, right) = dialling();
    let left = s.accept(31);
    greet(&mut s, left, 31, version);
    s.batch(left, &BLOCK);
    (s, left, right)
}

fn has_said_done(s: &mut Scripted, conn: ConnId) -> bool {
    s.sent(conn).iter().any(|line| line == "DONE")
}

/// Time passes in which the left sends a user each second.
fn feed(s: &mut Scripted, left: ConnId, seconds: u32) {
    for user in 100..100 + seconds {
        s.pass(1);
        s.say(left, &format!("U\t{user}\t10.0.0.1\t{}", s.clock()));
    }
}

#[test]
fn done_goes_to_the_right_behind_the_table_and_then_to_the_left() {
    let (mut s, left, right) = being_fed(HOMING);
    feed(&mut s, left, 100);
    assert!(!has_said_done(&mut s, right));
    s.batch(left, &[OPTIONS, "DONE"]);
    assert!(has_said_done(&mut s, right) && !has_said_done(&mut s, left));
    s.say(right, "DONE");
    assert!(has_said_done(&mut s, left));
}

#[test]
fn done_waits_for_the_backlog_behind_a_slow_table() {
    let (mut s, left, right) = being_fed(HOMING);
    feed(&mut s, left, 10);
    s.silent(left);
    s.batch(left, &[OPTIONS, "DONE"]);
    s.pass(3);
    s.say(left, "PONG");
    assert!(!has_said_done(&mut s, right));
    s.say(left, "PONG");
    assert!(has_said_done(&mut s, right));
}

#[test]
fn done_does_not_wait_beside_dovecot_or_after_an_upgrade() {
    let (mut s, _, right) = being_fed(VERSION);
    assert!(has_said_done(&mut s, right));

    let mut s = Scripted::new(&Setup::default());
    s.ring.restore_commands(Vec::new(), false);
    s.input(Input::Start);
    let right = s.reached(33);
    greet(&mut s, right, 33, HOMING);
    let lines = s.sent(right);
    assert_eq!(lines[0], format!("{HOMING}\tjoining\tupgraded"));
    assert!(lines.contains(&"DONE".to_owned()));
}

#[test]
fn done_waits_3_seconds_for_a_left_that_does_not_connect() {
    let (mut s, right) = dialling();
    s.pass_ms(2999);
    assert!(!has_said_done(&mut s, right));
    s.pass_ms(1);
    assert!(has_said_done(&mut s, right));
}

#[test]
fn done_waits_for_a_left_whose_greeting_hangs() {
    let (mut s, right) = dialling();
    let left = s.accept(31);
    s.pass(4);
    s.lost(left);
    s.pass(10);
    assert!(!has_said_done(&mut s, right));
}

#[test]
fn a_proxy_whose_table_stalls_stops_serving_and_says_so() {
    let (mut s, left, right) = being_fed(HOMING);
    s.pass_ms(4999);
    assert!(s.ring.standing().asks);
    s.pass_ms(1);
    assert!(!s.ring.standing().asks && s.is_closed(left) && s.is_closed(right));
    assert!(
        s.events
            .contains(&Event::Notice(Notice::TableStalled(d(31))))
    );
    let left = s.accept(31);
    assert_eq!(s.sent(left)[0], format!("{HOMING}\tjoining\tstalled"));
}

#[test]
fn a_move_that_has_overtaken_the_table_stays_and_is_held() {
    let (mut s, left, right) = being_fed(HOMING);
    let before = format!("U\t5\t10.0.0.1\t{}", s.clock());
    let stamp = s.clock() << 20;
    s.say(
        right,
        &from("USER-MOVE", 33, 1, &format!("5\t10.0.0.2\t{stamp}")),
    );
    // Nobody has confirmed that the old sessions have ended.
    feed(&mut s, left, 10);
    s.say(left, &before);
    assert!(matches!(s.login(5), Decision::Wait(_)));
    feed(&mut s, left, 25);
    s.say(left, &before);
    assert_eq!(s.known(5).map(|(backend, ..)| backend), Some(backend(2)));
    assert!(matches!(s.login(5), Decision::Go(_)));
}
