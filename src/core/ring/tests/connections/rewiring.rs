//! How Homing proxies change neighbours: CONNECT, JOINED and RING-OPEN. The tested proxy is .33 of five.

use super::*;

const HOMING: &str = "VERSION\tdirector\t1\t9\thoming=21";

fn introduce(s: &mut Scripted, conn: ConnId, n: u8) {
    let me = s.me(n);
    s.batch(conn, &[HOMING, &me]);
}

/// With .32 to the left and .35 to the right, since .34 was not there; the ring is synced.
fn without_the_best() -> (Scripted, ConnId, ConnId) {
    let mut s = Scripted::started(&five(33));
    s.refused(34);
    let right = s.reached(35);
    introduce(&mut s, right, 35);
    s.say(right, "DONE");
    let left = s.accept(32);
    introduce(&mut s, left, 32);
    s.batch(left, &["HOST-HAND-START\t0", "HOST-HAND-END\t0", "DONE"]);
    s.round(left, right);
    s.forget();
    (s, left, right)
}

#[test]
fn the_right_stays_until_the_better_one_is_done() {
    let (mut s, _, right) = without_the_best();
    s.say(right, &naming("CONNECT", 34));
    s.pass(2);
    let better = s.reached(34);
    introduce(&mut s, better, 34);
    assert_eq!((s.right(), s.synced()), (Some(d(35)), true));
    s.say(better, "DONE");
    assert_eq!(s.right(), Some(d(34)));
    assert!(s.is_closed(right) && !s.is_closed(better));
}

/// A joining proxy serves before its handshake ends, so a move must not complete without it.
#[test]
fn a_move_waits_for_the_proxy_that_joins() {
    let (mut s, left, right) = without_the_best();
    s.say(right, &naming("CONNECT", 34));
    s.pass(2);
    let (joiner, me) = (s.reached(34), s.me(34));
    s.batch(joiner, &[&format!("{HOMING}\tjoining"), &me]);
    s.forget();
    let moved = from("USER-MOVE", 31, 1, "5\t10.0.0.2");
    s.batch(left, &[&moved, "USER-KILLED\t5"]);
    assert_eq!(s.sent(right), [moved.as_str()]);
    assert_eq!(s.sent(joiner), [moved]);
    s.say(joiner, "DONE");
    assert!(s.sent(joiner).contains(&"USER-KILLED\t5".to_owned()));
}

#[test]
fn who_sends_us_away_is_not_waited_for() {
    let mut s = Scripted::started(&five(33));
    s.refused(34);
    let conn = s.reached(35);
    introduce(&mut s, conn, 35);
    s.say(conn, &naming("CONNECT", 34));
    s.pass_ms(1);
    assert!(s.is_closed(conn) && s.right().is_none());
}

#[test]
fn who_has_joined_is_told_on_once() {
    let (mut s, left, right) = without_the_best();
    let joined = format!("{}\t7", naming("JOINED", 31));
    s.say(left, &joined);
    assert_eq!(s.sent(right), [joined.as_str()]);
    s.say(left, &joined);
    assert_eq!(s.sent(right), Vec::<String>::new());
}

#[test]
fn the_list_of_a_proxy_that_joins_is_no_news() {
    let (mut s, _, right) = without_the_best();
    let conn = s.accept(31);
    introduce(&mut s, conn, 31);
    s.say(conn, &naming("DIRECTOR", 32));
    assert_eq!(s.sent(right), Vec::<String>::new());
    s.say(conn, &naming("DIRECTOR", 36));
    assert_eq!(s.sent(right), [naming("DIRECTOR", 36)]);
}

#[test]
fn a_gap_that_is_closed_does_not_open_the_ring() {
    let (mut s, left, _) = without_the_best();
    s.say(left, &format!("{}\t9", naming("SYNC", 31)));
    s.say(left, &from("RING-OPEN", 31, 5, "8"));
    assert!(!s.ring.standing().open);
    s.say(left, &from("RING-OPEN", 31, 6, "9"));
    assert!(s.ring.standing().open);
}
