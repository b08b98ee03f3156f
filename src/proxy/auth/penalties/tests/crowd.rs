//! Thousands of users at one address, on a clock of the test.

use homing_wire::upgrade_state::{SectionWriter, Stage, Transfer, sections};

use super::*;

const USERS: usize = 10_000;
const PHONES: usize = 300;
/// The longest delay, in seconds.
const DELAY: u64 = 15;

/// A login from [`OFFICE`] with a wrong password, which must not have to wait.
fn fail(shared: &Arc<SharedPenalties>, user: &str, password: &str, now: u64) {
    let mut login = turn(shared, OFFICE, user, password);
    assert_eq!(
        ask(&mut login, now),
        TurnAnswer::Granted,
        "{user} at {now} s"
    );
    login.refused(Duration::from_secs(now), Duration::from_secs(now));
}

/// A login from [`OFFICE`] with the right password, which must not have to wait.
fn log_in(shared: &Arc<SharedPenalties>, user: &str, now: u64) {
    let mut login = turn(shared, OFFICE, user, "secret");
    assert_eq!(
        ask(&mut login, now),
        TurnAnswer::Granted,
        "{user} at {now} s"
    );
    login.accepted(Duration::from_secs(now));
}

fn retry_phones(shared: &Arc<SharedPenalties>, now: u64) {
    (0..PHONES).for_each(|phone| fail(shared, &format!("phone{phone}"), "old", now));
}

/// Each old password has had its turn as a guess. Returns the second at which the last delay ends.
fn see_phones(shared: &Arc<SharedPenalties>) -> u64 {
    let mut now = 0;
    for phone in 0..PHONES {
        fail(shared, &format!("phone{phone}"), "old", now);
        now += DELAY;
    }
    now
}

fn payloads(shared: &SharedPenalties) -> impl Iterator<Item = Secret> {
    let mut all = Vec::new();
    SectionWriter::run(shared, Stage::Serving, |payload| all.push(payload));
    all.into_iter()
}

/// The next process, from these payloads.
fn upgraded(payloads: impl Iterator<Item = Secret>) -> Arc<SharedPenalties> {
    let mut restored = RestoredPenalties::default();
    for payload in payloads {
        assert!(sections(&payload).all(|section| SharedPenalties::restore(&mut restored, section)));
    }
    Arc::new(SharedPenalties::default().restoring(restored))
}

#[test]
fn all_users_of_an_address_stay_known() {
    let shared = Arc::default();
    (0..USERS).for_each(|user| log_in(&shared, &format!("user{user}"), 0));
    fail(&shared, "ann", "guess", 1);
    assert_eq!(ask(&mut turn(&shared, OFFICE, "ben", "secret"), 1), HELD);
    (0..USERS).for_each(|user| log_in(&shared, &format!("user{user}"), 1));
}

#[test]
fn each_known_user_of_a_crowd_has_only_four_guesses_of_its_own() {
    let shared = Arc::default();
    let users = Vec::from_iter((0..2000).map(|user| format!("user{user}")));
    users.iter().for_each(|user| log_in(&shared, user, 0));
    for round in 0..4 {
        for user in &users {
            fail(&shared, user, &format!("guess{round}"), round * DELAY);
        }
    }
    for user in &users {
        let mut fifth = turn(&shared, OFFICE, user, "guess4");
        assert_eq!(ask(&mut fifth, 3 * DELAY), HELD, "{user}");
    }
}

#[test]
fn old_passwords_delay_nobody_after_a_minute_an_hour_or_a_weekend() {
    let shared = Arc::default();
    let mut now = see_phones(&shared);
    for pause in [0, 60, 3600, 3 * 86_400] {
        now += pause;
        shared.expire(Duration::from_secs(now));
        retry_phones(&shared, now);
        log_in(&shared, &format!("newcomer{pause}"), now);
    }
    fail(&shared, "phone0", "guess", now);
    assert_eq!(ask(&mut turn(&shared, OFFICE, "ben", "secret"), now), HELD);
}

/// The seconds at which guesses are checked in two minutes, while the phones go on. `meanwhile` runs after the first.
fn times_of_guesses(meanwhile: impl Fn(&Arc<SharedPenalties>, u64)) -> Vec<u64> {
    let shared = Arc::default();
    let begin = see_phones(&shared);
    let mut times = Vec::new();
    for second in 0..120 {
        let now = begin + second;
        for victim in 0..3 {
            let mut guess = turn(&shared, OFFICE, &format!("user{second}-{victim}"), "guess");
            if ask(&mut guess, now) == TurnAnswer::Granted {
                guess.refused(Duration::from_secs(now), Duration::from_secs(now));
                times.push(second);
            }
        }
        if second == 0 {
            meanwhile(&shared, now);
        }
        if second % 60 == 1 {
            retry_phones(&shared, now);
        }
    }
    times
}

#[test]
fn old_passwords_do_not_shorten_the_delays_of_guesses() {
    let times = times_of_guesses(|_, _| ());
    assert_eq!(times, [0, 15, 30, 45, 60, 75, 90, 105]);
}

#[test]
fn the_logins_of_the_phones_owners_forgive_no_guess() {
    let times = times_of_guesses(|shared, now| {
        for phone in 0..PHONES {
            let owner = turn(shared, OFFICE, &format!("phone{phone}"), "secret");
            owner.accepted(Duration::from_secs(now));
        }
    });
    // The first guess keeps its delay. The next ones are the second and the third failure that count.
    assert_eq!(times, [0, 15, 19, 27, 42, 57, 72, 87, 102, 117]);
}

#[test]
fn an_old_password_stays_remembered_while_its_phone_gives_up_waiting() {
    let shared = Arc::default();
    fail(&shared, "phone", "old", 0);
    for hour in 0..6 {
        shared.expire(Duration::from_hours(hour));
        ask(&mut turn(&shared, OFFICE, "phone", "old"), hour * 3600);
    }
    fail(&shared, "phone", "old", 5 * 3600);
    log_in(&shared, "ben", 5 * 3600);
}

#[test]
fn an_upgrade_keeps_all_old_passwords() {
    let before = Arc::default();
    let now = see_phones(&before);
    // So both tables have some.
    (0..PHONES / 2).for_each(|phone| fail(&before, &format!("phone{phone}"), "old", now));
    let after = upgraded(payloads(&before));
    retry_phones(&after, now);
    log_in(&after, "ben", now);
}
