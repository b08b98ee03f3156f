//! Queries: who gets them, and how their answers yield to the ring's own lines.

use super::scripted::{Scripted, Setup, d, from, whole};
use super::*;
use homing_wire::ring::{QueryId, RingLevel};

/// .32 between .31, which reads queries, and .33 of this level.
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
fn dovecot_gets_no_query_and_is_named() {
    let (mut s, left, right) = ring_with_right(RingLevel::Dovecot);
    s.input(Input::Query(QueryInput::Ask(7, b"who")));
    assert_eq!(s.read(left), [from("QUERY", 32, 7, "63\twho")]);
    s.say(left, &from("QUERY", 31, 8, "63\twho"));
    assert_eq!(s.read(right), [""; 0]);
    let proxies = vec![(d(31), true), (d(32), true), (d(33), false)];
    assert_eq!(s.queries[0], QueryEvent::Sent(7, proxies));
}

#[test]
fn a_proxy_whose_version_is_still_unknown_is_not_taken_for_dovecot() {
    let mut s = Scripted::started(&Setup::default());
    s.reached(33);
    s.input(Input::Query(QueryInput::Ask(7, b"who")));
    let proxies = vec![(d(31), true), (d(32), true), (d(33), true)];
    assert_eq!(s.queries[0], QueryEvent::Sent(7, proxies));
}

#[test]
fn a_query_is_followed_once_and_answers_go_back_its_way() {
    let (mut s, left, right) = ring_with_right(RingLevel::OWN);
    s.say(left, &from("QUERY", 31, 7, "63\twho"));
    s.say(right, &from("QUERY", 31, 7, "62\twho"));
    // Its asker is no member.
    s.say(left, &from("QUERY", 99, 7, "63\twho"));
    assert_eq!(s.read(right), [from("QUERY", 31, 7, "62\twho")]);
    assert_eq!(s.queries.len(), 1);
    let answer = from("ANSWER", 31, 7, &from("", 33, 0, "1\tme")[1..]);
    s.say(right, &answer);
    assert_eq!(s.read(left), std::slice::from_ref(&answer));
    s.pass(5);
    s.say(right, &answer);
    assert_eq!(s.sent(left), [""; 0]);
    for number in 100..1000 {
        s.say(left, &from("QUERY", 31, number, "63\twho"));
    }
    assert_eq!(s.queries.len(), 1 + 256);
    // Another asker has its own limit.
    s.say(right, &from("QUERY", 33, 7, "63\twho"));
    assert_eq!(s.queries.len(), 1 + 256 + 1);
}

#[test]
fn a_local_query_sends_no_line_and_has_no_limit() {
    let (mut s, left, right) = ring_with_right(RingLevel::OWN);
    for number in 0..300 {
        s.input(Input::Query(QueryInput::AskSelf(number, b"who")));
        let id = QueryId {
            asker: d(32),
            number,
        };
        s.input(Input::Query(QueryInput::Answer(id, b"me")));
        let answer = s.queries.last();
        assert!(
            matches!(answer, Some(QueryEvent::Part(part)) if part.id == id),
            "{answer:?}"
        );
    }
    assert_eq!(s.queries[0], QueryEvent::Sent(0, vec![(d(32), true)]));
    assert!(s.read(left).is_empty() && s.read(right).is_empty());
}

#[test]
fn a_long_answer_waits_for_a_neighbour_that_does_not_read() {
    let (mut s, left, _) = ring_with_right(RingLevel::OWN);
    s.say(left, &from("QUERY", 31, 7, "63\twho"));
    let (asker, answer) = (d(31), vec![b'x'; 200_000]);
    let input = QueryInput::Answer(QueryId { asker, number: 7 }, &answer);
    let now = s.now();
    s.ring.handle(Input::Query(input), now, &mut s.users);
    assert!(s.ring.tier.mesh.connection(left).unwrap().waiting() < 10_000);
    s.say(left, "PING");
    let lines = s.all(left);
    let pong = lines.iter().position(|it| it.starts_with("PONG"));
    assert!(pong.is_some_and(|at| at < 12), "{pong:?}");
    assert_eq!(lines.concat().matches('x').count(), answer.len());
}
