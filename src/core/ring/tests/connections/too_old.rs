//! Proxies of a release that is refused (docs/protocol/ring-extensions.md, releases that are too old). The tested one
//! is .32.

use super::*;
use crate::members::Rejection;

const OLD: &str = "VERSION\tdirector\t1\t9\thoming=16";
const HOMING: &str = "VERSION\tdirector\t1\t9\thoming=21";

fn greet(s: &mut Scripted, conn: ConnId, proxy: u8, version: &str) {
    let me = s.me(proxy);
    s.batch(conn, &[version, &me]);
}

fn too_old(s: &Scripted) -> Vec<MemberId> {
    let rejections = s.ring.split().rejections.into_iter();
    let too_old = rejections.filter(|(_, rejection)| *rejection == Rejection::TooOld);
    too_old.map(|(member, _)| member).collect()
}

fn was_told_the_way(s: &mut Scripted, conn: ConnId) -> bool {
    let lines = s.all(conn);
    let last = lines.last().expect("a greeting");
    s.is_closed(conn) && last.starts_with("QUIT\t") && last.ends_with("upgrade to 1.4.0 first")
}

/// Time passes in which nobody listens but the `old` proxy. Returns who was dialled.
fn pass_beside(s: &mut Scripted, old: Option<u8>, seconds: u64) -> Vec<u8> {
    let mut dialled = Vec::new();
    for _ in 0..seconds * 10 {
        s.pass_ms(100);
        while let Some((conn, to)) = s.dials.pop_front() {
            dialled.push(to);
            if Some(to) == old {
                s.input(Input::Connected(conn));
                greet(s, conn, to, OLD);
                assert!(s.is_closed(conn) && s.all(conn).is_empty(), "not a word");
            } else {
                s.input(Input::DialFailed(conn));
            }
        }
    }
    dialled
}

/// The proxy has started, and has found .33 too old for two minutes.
fn waiting() -> Scripted {
    let mut s = Scripted::started(&Setup::default());
    let right = s.reached(33);
    greet(&mut s, right, 33, OLD);
    assert!(was_told_the_way(&mut s, right));
    let dialled = pass_beside(&mut s, Some(33), 120);
    assert!(dialled.len() > 20 && dialled.iter().all(|&to| to == 33));
    assert!(!s.synced());
    assert_eq!(too_old(&s), [d(33)]);
    s
}

#[test]
fn every_level_below_20_is_refused() {
    for (level, is_refused) in [(0, false), (1, true), (19, true), (20, false), (24, false)] {
        let mut s = Scripted::started(&Setup::default());
        let right = s.reached(33);
        greet(&mut s, right, 33, &format!("{VERSION}\thoming={level}"));
        assert_eq!(s.is_closed(right), is_refused, "{level}");
    }
}

#[test]
fn a_waiting_start_lets_nobody_in_until_the_proxy_is_upgraded() {
    let mut s = waiting();
    let early = s.accept(31);
    assert!(s.is_closed(early));
    s.pass(6);
    let right = s.reached(33);
    greet(&mut s, right, 33, HOMING);
    s.say(right, "DONE");
    let left = s.joined(31);
    s.round(left, right);
    assert_eq!(too_old(&s), []);
}

#[test]
fn the_start_begins_anew_when_the_proxy_is_stopped_or_removed() {
    for is_removed in [false, true] {
        let mut s = waiting();
        if is_removed {
            s.ask(1, &Request::Command(TierCommand::RemoveProxy(d(33))));
        }
        assert!(pass_beside(&mut s, None, 15).contains(&31));
        assert!(!s.synced() && too_old(&s).is_empty());
        pass_beside(&mut s, None, 15);
        assert!(s.synced(), "removed: {is_removed}");
    }
}

#[test]
fn a_start_that_is_dialled_by_such_a_proxy_leaves_the_others() {
    let mut s = Scripted::started(&Setup::default());
    let right = s.answered(33);
    let left = s.accept(31);
    greet(&mut s, left, 31, OLD);
    assert!(was_told_the_way(&mut s, left) && s.is_closed(right));
    assert!(!pass_beside(&mut s, Some(31), 60).contains(&33));
    assert!(!s.synced());
}

#[test]
fn an_old_program_that_is_no_member_stops_nobody() {
    let mut s = Scripted::started(&Setup::default());
    let right = s.answered(33);
    for me in ["ME\t127.77.0.31\t1".to_owned(), s.me(33)] {
        let stray = s.accept(31);
        s.batch(stray, &[OLD, &me]);
        assert!(s.is_closed(stray) && too_old(&s).is_empty());
    }
    let left = s.joined(31);
    s.round(left, right);
}

#[test]
fn a_running_ring_names_such_a_proxy_and_serves_on() {
    let mut s = Scripted::started(&five(32));
    let right = s.answered(33);
    let left = s.joined(35);
    s.round(left, right);
    s.forget();
    let better = s.accept(31);
    greet(&mut s, better, 31, OLD);
    assert!(was_told_the_way(&mut s, better));
    assert_eq!(too_old(&s), [d(31)]);
    assert!(s.synced() && s.sent(left).is_empty() && s.sent(right).is_empty());

    // A proxy that has stood still is no starting one.
    s.input(Input::Stalled(10 * Mono::SECOND));
    assert!(!s.synced());
    s.pass(1);
    let right = s.answered(33);
    let left = s.joined(35);
    s.round(left, right);
    assert_eq!(too_old(&s), [d(31)]);
}
