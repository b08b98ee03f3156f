//! LOGIN: each line is followed once, and yields to the ring's own lines.

use super::scripted::{Scripted, Setup, from, whole};
use super::*;
use homing_wire::ring::RingLevel;

const ASK: &str = "192.0.2.7\tann\t0\t1";

fn ring_with_right(level: RingLevel) -> (Scripted, ConnId, ConnId) {
    let (mut s, left, right) = whole(&Setup::default());
    s.ring
        .tier
        .mesh
        .connection_mut(left)
        .pretend_level(RingLevel::OWN);
    s.ring.tier.mesh.connection_mut(right).pretend_level(level);
    (s, left, right)
}

#[test]
fn news_goes_on_once_and_not_to_dovecot() {
    let (mut s, left, right) = ring_with_right(RingLevel::OWN);
    s.say(left, &from("LOGIN", 31, 7, ASK));
    // The copy from the other side, our own, and one of no member.
    for (origin, number) in [(31, 7), (31, 6), (32, 9), (99, 9)] {
        s.say(right, &from("LOGIN", origin, number, ASK));
    }
    assert_eq!(s.read(right), [from("LOGIN", 31, 7, ASK)]);
    assert_eq!(s.read(left), [""; 0]);
    // It has started again, with its clock set back.
    s.pass(10);
    s.say(left, &from("LOGIN", 31, 1, ASK));
    assert!(s.all(right).contains(&from("LOGIN", 31, 1, ASK)));

    let (mut s, left, right) = ring_with_right(RingLevel::Dovecot);
    s.say(left, &from("LOGIN", 31, 7, ASK));
    assert_eq!(s.read(right), [""; 0]);
}

#[test]
fn a_neighbour_that_does_not_read_loses_news_and_not_its_connection() {
    let (mut s, left, right) = ring_with_right(RingLevel::OWN);
    let limits = Limits {
        output_buffer: 64 << 10,
        ..*s.ring.tier.limits()
    };
    s.ring.set_limits(limits);
    let lines = (1..3000).map(|number| from("LOGIN", 31, number, ASK) + "\n");
    let (bytes, now) = (String::from_iter(lines), s.now());
    s.ring
        .handle(Input::Received(left, bytes.as_bytes()), now, &mut s.users);
    let waiting = s
        .ring
        .tier
        .mesh
        .connection(right)
        .expect("it is open")
        .waiting();
    assert!((16_000..17_000).contains(&waiting), "{waiting}");
}
