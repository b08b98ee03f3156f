//! A user's time means the same at every proxy, whatever their clocks show (S2).

use super::scripted::*;
use super::*;

const USER: u32 = 500;

/// A proxy whose left neighbour has a clock that is `ahead` of its own. The test answers that neighbour's PINGs.
struct Hop {
    s: Scripted,
    left: ConnId,
    right: ConnId,
    ahead: i64,
}

impl Hop {
    /// `off`: by how much the proxy's own clock is wrong.
    fn new(off: i64, ahead: i64) -> Hop {
        let mut s = Scripted::started(&Setup {
            begins: START.saturating_add_signed(off),
            ..Setup::default()
        });
        let (right, left) = (s.answered(33), s.accept(31));
        let time = s.clock().saturating_add_signed(ahead);
        let me = format!("{}\t{time}", naming("ME", 31));
        s.batch(left, &[VERSION, &me, OPTIONS, "DONE"]);
        s.round(left, right);
        let mut hop = Hop {
            s,
            left,
            right,
            ahead,
        };
        hop.answer_ping();
        hop
    }

    fn left_clock(&self) -> u64 {
        self.s.clock().saturating_add_signed(self.ahead)
    }

    fn answer_ping(&mut self) {
        let lines = self.s.all(self.left);
        if lines.iter().any(|line| line.starts_with("PING\t")) {
            let pong = format!("PONG\t{}\t0", self.left_clock());
            self.s.say(self.left, &pong);
        }
    }

    /// The left neighbour announces a login of this second.
    fn login_at_left(&mut self, hash: u32) {
        let line = format!("USER\t{hash}\t10.0.0.1\t{}", self.left_clock());
        self.s.say(self.left, &line);
    }

    /// What the proxy passes on to its right.
    fn pass_on(&mut self, line: &str) -> Option<String> {
        self.s.say(self.left, line);
        self.s.sent(self.right).pop()
    }

    fn age(&self, hash: u32) -> Option<u64> {
        self.s.known(hash).map(|it| it.1)
    }
}

#[test]
fn a_login_is_as_recent_behind_proxies_whose_clocks_are_further_and_further_ahead() {
    for step in [12, 39, 40, 3600] {
        let mut line = format!("USER\t{USER}\t10.0.0.1\t{START}");
        for hops in 1..=4 {
            let mut hop = Hop::new(hops * step, -step);
            let next = hop.pass_on(&line);
            assert_eq!(hop.age(USER), Some(0), "{hops} times {step} s");
            line = next.expect("news are passed on");
        }
    }
}

#[test]
fn refreshes_by_a_clock_that_is_behind_keep_a_user_recent() {
    let mut hop = Hop::new(0, -40);
    for _ in 0..100 {
        hop.login_at_left(USER);
        assert!(matches!(hop.age(USER), Some(0..=3)), "{:?}", hop.age(USER));
        hop.s.pass(1);
        hop.answer_ping();
    }
}

/// Two steps of 9 s are not corrected, and the step back is. So the time is later after each round.
#[test]
fn a_line_that_gains_time_round_the_ring_comes_to_rest() {
    let mut ring = [Hop::new(18, -18), Hop::new(9, 9), Hop::new(0, 9)];
    let mut line = Some(format!("USER\t{USER}\t10.0.0.1\t{}", START - 30));
    for _ in 0..5 {
        for hop in &mut ring {
            line = line.and_then(|line| hop.pass_on(&line));
        }
        for hop in &mut ring {
            hop.s.pass(1);
            hop.answer_ping();
        }
    }
    assert_eq!(line, None);
}

#[test]
fn a_slow_pong_leaves_the_correction_of_a_clock_as_it_is() {
    let mut hop = Hop::new(0, -40);
    hop.s.pass(2);
    let pong = format!("PONG\t{}\t0", hop.left_clock() + 20);
    for _ in 0..20 {
        hop.s.pass(1);
        hop.login_at_left(USER + 1);
    }
    hop.s.say(hop.left, &pong);
    hop.login_at_left(USER);
    assert_eq!(hop.age(USER), Some(0));
}

#[test]
fn a_clock_that_is_put_right_is_noticed_on_a_busy_connection() {
    let mut hop = Hop::new(0, 40);
    hop.ahead = 0;
    for _ in 0..10 {
        hop.s.pass(1);
        hop.login_at_left(USER + 1);
        hop.answer_ping();
    }
    hop.login_at_left(USER);
    assert_eq!(hop.age(USER), Some(0));
}

#[test]
fn a_clock_that_drifts_is_corrected_on_a_busy_connection() {
    let mut hop = Hop::new(0, 0);
    for second in 1..=120 {
        hop.s.pass(1);
        hop.ahead = -i64::from(second) / 2;
        hop.login_at_left(USER + second);
        hop.answer_ping();
        let age = hop.age(USER + second);
        assert!(matches!(age, Some(0..=11)), "{age:?} after {second} s");
    }
}
