use std::net::Ipv4Addr;

use super::*;

const OFFICE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7));
const ANN: u64 = 1;
const BEN: u64 = 2;

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn attempt(user: u64, password: u64) -> Attempt {
    Attempt {
        network: OFFICE,
        user: Some(user),
        password: Some(password),
    }
}

impl Penalties {
    fn wrong(&mut self, attempt: &Attempt, asked: Duration) -> Duration {
        self.refused(attempt, asked, false)
            .unwrap_or(Penalties::least())
    }
}

fn checks(penalties: &Penalties, attempt: Attempt, now: u64) -> usize {
    let lane = penalties.lane(&attempt);
    penalties.limit(attempt.network, lane, at(now)).checks
}

#[test]
fn each_wrong_password_waits_longer() {
    let mut penalties = Penalties::new(100, 100);
    let mut password = 0;
    let mut refused = |client: &str, now| {
        password += 1;
        let network = network(client.parse().unwrap());
        let attempt = Attempt {
            network,
            ..attempt(ANN, password)
        };
        penalties.wrong(&attempt, at(now)).as_secs()
    };
    let delays: Vec<u64> = (0..6).map(|now| refused("192.0.2.7", now)).collect();
    assert_eq!(delays, [2, 4, 8, 15, 15, 15]);
    assert_eq!(refused("192.0.2.8", 6), 2, "a neighbour");
    assert_eq!(refused("2001:db8::1", 6), 2);
    assert_eq!(refused("2001:db8::2", 6), 4, "the same customer");
    assert_eq!(refused("2001:db8:0:1::1", 6), 2);
    for translated in [
        "64:ff9b::192.0.2.1",
        "64:ff9b::192.0.2.2",
        "64:ff9b:1::1",
        "64:ff9b:1::2",
    ] {
        assert_eq!(
            [refused(translated, 6), refused(translated, 6)],
            [2, 4],
            "{translated}"
        );
    }
    assert_eq!(refused("::ffff:192.0.2.7", 310), 15, "still known");
    assert_eq!(refused("192.0.2.8", 5000), 2, "long ago");
}

#[test]
fn a_penalised_address_gets_one_check_at_a_time() {
    let mut penalties = Penalties::new(100, 100);
    assert_eq!(checks(&penalties, attempt(BEN, 2), 9), MAX_OPEN);
    penalties.wrong(&attempt(ANN, 1), at(10));
    let limits = [11, 12, 611, 612].map(|now| checks(&penalties, attempt(BEN, 2), now));
    assert_eq!(limits, [0, 1, 1, MAX_OPEN]);
}

#[test]
fn a_login_forgives_only_its_own_user() {
    let mut penalties = Penalties::new(100, 100);
    penalties.wrong(&attempt(ANN, 1), at(0));
    penalties.wrong(&attempt(BEN, 2), at(2));
    penalties.accepted(&attempt(BEN, 3), at(3));
    assert_eq!(penalties.wrong(&attempt(ANN, 4), at(3)), at(4));
    penalties.accepted(&attempt(ANN, 5), at(4));
    assert_eq!(checks(&penalties, attempt(3, 6), 4), MAX_OPEN);
}

#[test]
fn forgiven_failures_do_not_push_out_those_of_another_user() {
    let mut penalties = Penalties::new(1000, 100);
    penalties.wrong(&attempt(ANN, 1), at(0));
    for typo in 0..2 * MAX_PER_ADDRESS as u64 {
        penalties.wrong(&attempt(BEN, 100 + typo), at(3));
        penalties.accepted(&attempt(BEN, 2), at(3));
    }
    assert_eq!(checks(&penalties, attempt(ANN, 3), 4), 1);
}

#[test]
fn hashes_expire_on_a_quiet_proxy() {
    let mut penalties = Penalties::new(100, 100);
    penalties.accepted(&attempt(BEN, 2), at(0));
    penalties.wrong(&attempt(ANN, 1), at(0));
    penalties.wrong(&attempt(ANN, 3), at(0));
    penalties.wrong(&attempt(ANN, 3), at(0));
    let lanes = [3599, 3600, 7200, 8 * 86_400].map(|now| {
        penalties.expire(at(now));
        let attempts = [attempt(ANN, 1), attempt(ANN, 3), attempt(BEN, 2)];
        attempts.map(|attempt| penalties.lane(&attempt))
    });
    let (kept, known) = (Lane::Repeated, Lane::User(BEN));
    let expected = [
        [kept, kept, known],
        [kept, kept, known],
        [Lane::Address, kept, known],
        [Lane::Address; 3],
    ];
    assert_eq!(lanes, expected);
}

#[test]
fn a_password_that_is_set_later_leaves_the_lane_of_repetitions() {
    let mut penalties = Penalties::new(100, 100);
    penalties.wrong(&attempt(ANN, 1), at(0));
    penalties.wrong(&attempt(ANN, 1), at(60));
    penalties.accepted(&attempt(ANN, 1), at(120));
    assert_eq!(penalties.lane(&attempt(ANN, 1)), Lane::User(ANN));
}

#[test]
fn a_phone_with_the_old_password_adds_no_penalty() {
    let mut penalties = Penalties::new(100, 100);
    for minute in 0..60 {
        assert_eq!(penalties.wrong(&attempt(ANN, 1), at(minute * 60)), at(2));
        let expected = if minute < 10 { 1 } else { MAX_OPEN };
        assert_eq!(
            checks(&penalties, attempt(BEN, 2), minute * 60 + 2),
            expected
        );
    }
    // The laptop has the new one.
    penalties.accepted(&attempt(ANN, 3), at(3600));
    assert_eq!(penalties.lane(&attempt(ANN, 1)), Lane::Repeated);
    // Mechanisms that hide the password are never taken for a repetition.
    let hidden = Attempt {
        password: None,
        ..attempt(BEN, 0)
    };
    let delays = [3600, 3602].map(|now| penalties.wrong(&hidden, at(now)));
    assert_eq!(delays, [at(2), at(4)]);
}

#[test]
fn a_flood_of_guesses_does_not_push_out_a_repeated_password() {
    let mut penalties = Penalties::new(100, 100);
    penalties.wrong(&attempt(ANN, 1), at(0));
    penalties.wrong(&attempt(ANN, 1), at(60));
    (2..1000).for_each(|guess| _ = penalties.wrong(&attempt(BEN, guess), at(61)));
    assert_eq!(penalties.lane(&attempt(ANN, 1)), Lane::Repeated);
}

#[test]
fn a_known_user_waits_only_for_own_failures() {
    let mut penalties = Penalties::new(100, 100);
    penalties.accepted(&attempt(BEN, 2), at(0));
    (10..15).for_each(|guess| _ = penalties.wrong(&attempt(ANN, guess), at(1)));
    assert_eq!(checks(&penalties, attempt(ANN, 1), 2), 0);
    assert_eq!(checks(&penalties, attempt(BEN, 2), 2), 1);
    // Brute force on the known user is limited as any other, and the right password is not told apart.
    assert_eq!(penalties.wrong(&attempt(BEN, 20), at(2)), at(2));
    assert_eq!(checks(&penalties, attempt(BEN, 21), 3), 0);
    assert_eq!(checks(&penalties, attempt(BEN, 2), 3), 0);
    assert_eq!(penalties.wrong(&attempt(BEN, 21), at(4)), at(4));
}

#[test]
fn the_delays_of_checks_that_proxies_began_together_add_up() {
    let mut penalties = Penalties::new(100, 100);
    let elsewhere = Attempt {
        password: None,
        ..attempt(BEN, 0)
    };
    // These began before anybody knew.
    (0..5).for_each(|_| penalties.refused_elsewhere(&elsewhere, at(0), at(2), false));
    assert_eq!(
        [1, 2].map(|now| checks(&penalties, attempt(ANN, 1), now)),
        [0, 1]
    );
    penalties.refused_elsewhere(&elsewhere, at(2), at(15), true);
    assert_eq!(
        penalties.refused(&attempt(ANN, 1), at(2), true),
        Some(at(15))
    );
    penalties.refused_elsewhere(&elsewhere, at(2), at(9999), true);
    assert_eq!(
        [46, 47].map(|now| checks(&penalties, attempt(ANN, 2), now)),
        [0, 1]
    );
}

#[test]
fn the_tables_are_bounded() {
    let mut penalties = Penalties::new(100, 50);
    for number in 0..10_000_u64 {
        let guess = Attempt {
            network: Ipv4Addr::from_bits(number as u32 % 700).into(),
            ..attempt(ANN, number)
        };
        penalties.wrong(&guess, at(0));
        penalties.wrong(&guess, at(0));
        penalties.wrong(&attempt(ANN, 10_000 + number), at(0));
        penalties.accepted(&attempt(number + 9, u64::MAX), at(0));
        let Generations { young, old, .. } = penalties.failures.generations();
        let kept: usize = young.values().chain(old.values()).map(Vec::len).sum();
        assert!(kept <= 2 * (100 + MAX_PER_ADDRESS), "{kept}");
        let count = |table: &HashShard<LocalCount>| {
            table.generations().young.len() + table.generations().old.len()
        };
        assert!(count(&penalties.known) <= 100);
        assert!(count(&penalties.refused) <= 200 && count(&penalties.repeated) <= 200);
    }
}
