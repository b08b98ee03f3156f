use std::sync::mpsc::{Sender, channel};

use homing_mail::Secret;
use homing_mail::name::Rules;
use homing_mail::sasl::{Credentials, Mechanism, Proof};

use super::turn::CHALLENGE_TIMEOUT;
use super::*;
use crate::limits::Waker;

mod crowd;
mod tier;

const HELD: TurnAnswer = TurnAnswer::Waits { is_penalty: true };
const OFFICE: &str = "192.0.2.7";

fn turn(shared: &Arc<SharedPenalties>, client: &str, user: &str, password: &str) -> PasswordTurn {
    let credentials = Credentials {
        user: user.into(),
        mailbox: Vec::new(),
        proof: Proof::Password(Secret::new(password.into())),
        mechanism: Mechanism::Plain,
    };
    let names = Rules {
        master_separator: Some('*'),
        detail_delimiters: "+".into(),
        ..Rules::default()
    };
    shared.check(client.parse().unwrap(), &credentials, &names)
}

fn ask(turn: &mut PasswordTurn, seconds: u64) -> TurnAnswer {
    turn.ask(Duration::from_secs(seconds), || Box::new(|| ()))
}

/// With one wrong password from [`OFFICE`] at second 0.
fn penalised() -> Arc<SharedPenalties> {
    let shared = Arc::default();
    turn(&shared, OFFICE, "ann", "first").refused(Duration::ZERO, Duration::ZERO);
    shared
}

/// As many granted logins as [`OFFICE`] may have at a time.
fn all_that_may_be_open(shared: &Arc<SharedPenalties>) -> Vec<PasswordTurn> {
    let begin = |n: usize| {
        let mut turn = turn(shared, OFFICE, &format!("user{n}"), "secret");
        assert_eq!(ask(&mut turn, 0), TurnAnswer::Granted);
        turn
    };
    (0..MAX_OPEN).map(begin).collect()
}

fn is_idle(shared: &SharedPenalties) -> bool {
    let mut shards = shared.shards.iter().map(|it| it.lock());
    shards.all(|it| it.queues.is_empty() && it.open_known.is_empty())
        && shared.accounts.iter().all(|it| it.lock().is_idle())
}

#[test]
fn held_logins_go_one_by_one_in_their_order() {
    let shared = penalised();
    let mut turns = ["a", "b", "c"].map(|guess| turn(&shared, OFFICE, "ann", guess));
    assert_eq!(turns.each_mut().map(|it| ask(it, 1)), [HELD; 3]);
    let ([mut a, mut b, mut c], minute) = (turns, Duration::from_secs(60));
    assert_eq!(
        [ask(&mut b, 2), ask(&mut a, 2)],
        [HELD, TurnAnswer::Granted]
    );
    assert_eq!(ask(&mut b, 60), HELD, "the first is still being checked");
    assert_eq!(a.refused(minute, minute).as_secs(), 4);
    assert_eq!(a.refused(minute, minute).as_secs(), 4, "it counts once");
    assert_eq!(ask(&mut b, 63), HELD);
    drop(b);
    assert_eq!(ask(&mut c, 64), TurnAnswer::Granted);
    drop(c);
    assert!(is_idle(&shared));
}

#[test]
fn one_address_has_a_limit_of_open_logins_and_the_next_is_woken() {
    let shared = Arc::default();
    let mut open = all_that_may_be_open(&shared);
    open[0].challenged(Duration::ZERO);
    let (sender, woken) = channel();
    let waker = |sender: Sender<()>| Box::new(move || _ = sender.send(())) as Waker;
    let mut next = turn(&shared, OFFICE, "ben", "secret");
    let answer = next.ask(Duration::ZERO, || waker(sender.clone()));
    assert_eq!(answer, TurnAnswer::Waits { is_penalty: false });
    assert_eq!(
        ask(&mut turn(&shared, "192.0.2.8", "ben", "x"), 0),
        TurnAnswer::Granted
    );
    assert!(woken.try_recv().is_err());
    assert_eq!(
        ask(&mut open[0], 0),
        TurnAnswer::Granted,
        "an answer passes new logins"
    );
    open.pop();
    assert!(woken.try_recv().is_ok());
    assert_eq!(ask(&mut next, 0), TurnAnswer::Granted);
    drop((open, next));
    assert!(is_idle(&shared));
}

#[test]
fn answers_to_challenges_go_one_by_one_too() {
    let shared = penalised();
    let mut turns = ["a", "b"].map(|guess| turn(&shared, OFFICE, "ann", guess));
    for turn in &mut turns {
        assert_eq!(ask(turn, 2), TurnAnswer::Granted);
        turn.challenged(Duration::ZERO);
    }
    assert_eq!(
        turns.each_mut().map(|it| ask(it, 2)),
        [TurnAnswer::Granted, HELD]
    );
    drop(turns);
    assert!(is_idle(&shared));
}

#[test]
fn a_login_to_a_mailbox_does_not_forgive_guesses_at_a_master() {
    let shared = Arc::default();
    let user = |name| turn(&shared, OFFICE, name, "x").attempt.user;
    assert_eq!(user("ann"), user("Ann+lists"));
    assert_eq!(user("ann*admin"), user("ben*admin"));
    assert_ne!(user("ann"), user("ann*admin"));
    assert_ne!(user("admin"), user("ann*admin"));
    let authorized = |mailbox: &[u8]| {
        let credentials = Credentials::of_password(Mechanism::Plain, mailbox, b"ann", b"x");
        let client = OFFICE.parse().unwrap();
        shared
            .check(client, &credentials.unwrap(), &Rules::default())
            .attempt
            .user
    };
    assert_eq!(authorized(b"Ann"), user("ann"));
    assert_eq!(authorized(b"ben"), user("ben*ann"));
}

#[test]
fn unlimited_networks_are_exempt_at_once() {
    let shared = penalised();
    let mut held = turn(&shared, "::ffff:192.0.2.7", "ann", "second");
    assert_eq!(ask(&mut held, 0), HELD);
    shared.config.store(homing_settings::Config {
        mail_unlimited_networks: vec!["192.0.2.0/24".parse().unwrap()],
        ..Default::default()
    });
    assert_eq!(ask(&mut held, 0), TurnAnswer::Granted);
    assert_eq!(
        held.refused(Duration::ZERO, Duration::ZERO),
        Penalties::least()
    );
    assert!(is_idle(&shared));
}

#[test]
fn the_known_users_of_an_address_share_one_limit() {
    let shared = Arc::default();
    let login = |n: usize| turn(&shared, OFFICE, &format!("user{}", n % 5), "secret");
    (0..5).for_each(|n| login(n).accepted(Duration::ZERO));
    let mut turns: Vec<_> = (0..100).map(login).collect();
    let granted = turns.iter_mut().map(|it| ask(it, 0));
    let granted = granted.filter(|it| *it == TurnAnswer::Granted).count();
    assert_eq!(granted, MAX_OPEN_KNOWN);
    drop(turns);
    assert!(is_idle(&shared));
}

#[test]
fn a_check_without_an_answer_delays_the_next_one_as_long_as_a_wrong_password() {
    let shared = penalised();
    let [mut hung, mut next] = ["ben", "cy"].map(|user| turn(&shared, OFFICE, user, "right"));
    assert_eq!(ask(&mut hung, 2), TurnAnswer::Granted);
    let answers = [16, 17].map(|now| {
        hung.yield_if_overdue(Duration::from_secs(now));
        ask(&mut next, now)
    });
    assert_eq!(answers, [HELD, TurnAnswer::Granted]);
    drop((hung, next));
    assert!(is_idle(&shared));
}

#[test]
fn an_unanswered_challenge_gives_way_only_if_its_address_has_no_room() {
    let shared = Arc::default();
    let mut open = all_that_may_be_open(&shared);
    open.iter_mut().for_each(|it| it.challenged(Duration::ZERO));
    assert!(!open[0].is_in_the_way(Duration::from_secs(4)));
    assert!(open[0].is_in_the_way(CHALLENGE_TIMEOUT));
    open.pop();
    assert!(!open[0].is_in_the_way(CHALLENGE_TIMEOUT));
}

/// Other values need another name for the section of an upgrade.
#[test]
fn the_next_version_gets_the_same_hashes() {
    let shared = Arc::new(SharedPenalties {
        key: [1, 2],
        ..SharedPenalties::default()
    });
    let turn = turn(&shared, OFFICE, "Ann", "guess");
    assert_eq!(turn.shard, 10);
    assert_eq!(turn.attempt.user, Some(12_238_682_608_792_402_777));
    let password = turn.attempt.password.unwrap();
    assert_eq!(password, 14_945_812_721_337_933_746);
    // The failures of an address have the lower half.
    assert_eq!(password as u32, 3_604_783_026);
}
