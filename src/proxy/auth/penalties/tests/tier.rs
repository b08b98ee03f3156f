//! Brute force at several proxies, on a clock of the test.

use homing_settings::{BruteForce, Config};

use super::*;

/// As often as a waiting login asks again.
const STEP: Duration = Duration::from_millis(100);
const MINUTE: Duration = Duration::from_secs(60);
const HOME: &str = "198.51.100.1";

struct Bot {
    proxy: usize,
    client: String,
    user: String,
    turn: Option<PasswordTurn>,
    /// Since when its password is at the backend.
    checked: Option<Duration>,
}

struct Tier {
    proxies: Vec<Arc<SharedPenalties>>,
    bots: Vec<Bot>,
    /// How long a backend takes for a wrong password.
    backend_delay: Duration,
    /// When each guess has reached a backend.
    guesses: Vec<Duration>,
    now: Duration,
}

impl Tier {
    fn new(proxies: usize, brute_force: BruteForce, backend_delay: u64) -> Tier {
        let proxy = |_| {
            let shared = SharedPenalties::default();
            shared.outbox.set(Arc::default()).unwrap();
            shared.config.store(Config {
                brute_force,
                ..Config::default()
            });
            Arc::new(shared)
        };
        Tier {
            proxies: (0..proxies).map(proxy).collect(),
            bots: Vec::new(),
            backend_delay: Duration::from_secs(backend_delay),
            guesses: Vec::new(),
            now: MINUTE,
        }
    }

    /// Each bot guesses as fast as it may. `who`: its proxy, address and user.
    fn attack(&mut self, bots: usize, who: impl Fn(usize) -> (usize, String, String)) {
        self.bots
            .extend((0..bots).map(who).map(|(proxy, client, user)| Bot {
                proxy,
                client,
                user,
                turn: None,
                checked: None,
            }));
    }

    fn attack_ann(&mut self, proxies: usize) {
        self.attack(40, |n| {
            (n % proxies, format!("10.0.0.{n}"), format!("Ann+{n}"))
        });
        self.pass(MINUTE / 2);
    }

    fn step(&mut self) {
        self.now += STEP;
        for bot in &mut self.bots {
            let password = format!("{} {:?}", bot.user, self.now);
            let new = || turn(&self.proxies[bot.proxy], &bot.client, &bot.user, &password);
            let turn = bot.turn.get_or_insert_with(new);
            if bot.checked.is_none()
                && turn.ask(self.now, || Box::new(|| ())) == TurnAnswer::Granted
            {
                bot.checked = Some(self.now);
                self.guesses.push(self.now);
            }
            if let Some(asked) = bot
                .checked
                .take_if(|it| *it + self.backend_delay <= self.now)
            {
                bot.turn.take().unwrap().refused(asked, self.now);
            }
        }
        // A question, and its answer.
        (0..2).for_each(|_| self.spread());
    }

    fn spread(&self) {
        for (origin, proxy) in self.proxies.iter().enumerate() {
            for news in proxy.outbox.get().unwrap().take() {
                let others = self.proxies.iter().filter(|it| !Arc::ptr_eq(it, proxy));
                others.for_each(|it| it.hear(origin as u32, &news, self.now));
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        (0..time.div_duration_f64(STEP).round() as u32).for_each(|_| self.step());
    }

    /// The most guesses in any minute of the next five, and all of them.
    fn rate(&mut self) -> (usize, usize) {
        self.guesses.clear();
        self.pass(5 * MINUTE);
        let all = &self.guesses;
        let in_minute = |from: &Duration| {
            all.iter()
                .filter(|it| (*from..*from + MINUTE).contains(*it))
                .count()
        };
        (all.iter().map(in_minute).max().unwrap_or(0), all.len())
    }

    /// How long a login with the right password waits.
    fn log_in(&mut self, proxy: usize, client: &str, user: &str) -> Duration {
        let (mut login, begin) = (turn(&self.proxies[proxy], client, user, "secret"), self.now);
        while login.ask(self.now, || Box::new(|| ())) != TurnAnswer::Granted {
            assert!(self.now < begin + 3 * MINUTE, "the login has timed out");
            self.step();
        }
        login.accepted(self.now);
        self.now - begin
    }
}

#[test]
fn an_account_gets_four_guesses_a_minute_with_any_number_of_proxies() {
    for (proxies, backend_delay) in [(1, 0), (3, 0), (3, 2), (8, 2)] {
        let mut tier = Tier::new(proxies, BruteForce::Slow, backend_delay);
        tier.attack_ann(proxies);
        let (most, all) = tier.rate();
        assert!(
            most <= 10 && (15..=25).contains(&all),
            "{proxies}: {most}, {all}"
        );
        tier.bots.clear();
        assert!(tier.proxies.iter().all(|it| is_idle(it)));
    }
}

#[test]
fn so_does_an_address_even_without_slowing() {
    for (proxies, backend_delay) in [(3, 0), (3, 2), (8, 2)] {
        let mut tier = Tier::new(proxies, BruteForce::Report, backend_delay);
        tier.attack(24, |n| (n % proxies, OFFICE.into(), format!("user{n}")));
        tier.pass(MINUTE / 2);
        let (most, all) = tier.rate();
        assert!(
            most <= 10 && (15..=25).contains(&all),
            "{proxies}: {most}, {all}"
        );
    }
}

#[test]
fn by_default_an_attack_is_only_shown() {
    let mut tier = Tier::new(3, BruteForce::Report, 0);
    tier.attack_ann(3);
    assert!(
        tier.proxies
            .iter()
            .all(|it| it.attacks()[0].account == b"ann")
    );
    assert_eq!(tier.log_in(0, HOME, "ann"), Duration::ZERO);
    assert!(tier.guesses.len() > 100);
}

#[test]
fn an_address_that_any_proxy_knows_is_not_slowed() {
    let mut tier = Tier::new(3, BruteForce::Slow, 2);
    for (client, user) in [(HOME, "ann"), ("10.0.0.1", "ben")] {
        tier.log_in(0, client, user);
    }
    tier.attack_ann(3);
    let waits = [0, 1, 1, 2].map(|proxy| tier.log_in(proxy, HOME, "ANN"));
    // The answer to one proxy's question reaches all.
    assert_eq!(waits.map(|it| it.as_millis()), [0, 100, 0, 0]);
    assert!(tier.log_in(1, "10.0.0.1", "ben") <= STEP, "beside a bot");
    assert_eq!(tier.log_in(1, OFFICE, "cleo"), Duration::ZERO);
}

#[test]
fn the_owner_at_a_new_address_waits_but_goes_before_the_bots() {
    // The bots are at all proxies, or all at another one.
    for proxies in [3, 1] {
        let mut tier = Tier::new(3, BruteForce::Slow, 2);
        tier.attack_ann(proxies);
        let wait = tier.log_in(2, HOME, "ann");
        assert!(STEP < wait && wait < MINUTE, "{wait:?}");
        assert_eq!(tier.log_in(2, HOME, "ann"), Duration::ZERO);
    }
}

#[test]
fn guesses_that_a_clean_address_has_queued_do_not_all_go_before_the_owner() {
    let mut tier = Tier::new(1, BruteForce::Slow, 2);
    tier.attack_ann(1);
    tier.attack(14, |n| (0, OFFICE.into(), format!("ann+{n}")));
    tier.step();
    let wait = tier.log_in(0, HOME, "ann");
    assert!(wait <= MINUTE / 2, "{wait:?}");
}

#[test]
fn a_lost_question_is_repeated() {
    let mut tier = Tier::new(2, BruteForce::Slow, 2);
    tier.log_in(0, HOME, "ann");
    tier.attack_ann(2);
    let mut login = turn(&tier.proxies[1], HOME, "ann", "secret");
    let answers = [0, 1, 1].map(|seconds| {
        let answer = ask(&mut login, tier.now.as_secs() + seconds);
        match seconds {
            0 => drop(tier.proxies[1].outbox.get().unwrap().take()),
            _ => (0..2).for_each(|_| tier.spread()),
        }
        answer == TurnAnswer::Granted
    });
    assert_eq!(answers, [false, false, true]);
}

#[test]
fn an_address_does_not_get_the_guesses_of_all_users_that_it_knows() {
    let mut tier = Tier::new(3, BruteForce::Report, 2);
    for n in 0..=40 {
        tier.log_in(n % 3, OFFICE, &format!("user{n}"));
    }
    tier.attack(40, |n| (n % 3, OFFICE.into(), format!("user{n}")));
    tier.pass(2 * MINUTE);
    let (most, _) = tier.rate();
    assert!((1..=10).contains(&most), "{most}");
    assert!(tier.log_in(0, OFFICE, "user40") <= STEP);
}

#[test]
fn a_login_forgives_a_typing_error_at_all_proxies() {
    let mut tier = Tier::new(2, BruteForce::Report, 0);
    turn(&tier.proxies[0], OFFICE, "ann", "secrte").refused(tier.now, tier.now);
    tier.step();
    let is_penalised = |tier: &Tier| {
        let (shared, office) = (&tier.proxies[0], OFFICE.parse().unwrap());
        shared
            .lock(shared.shard_of(office))
            .penalties
            .is_penalised(office, tier.now)
    };
    assert!(tier.log_in(1, OFFICE, "ann") > STEP && is_penalised(&tier));
    tier.step();
    assert!(!is_penalised(&tier));
}

#[test]
fn a_flood_of_wrong_passwords_is_bounded_on_the_ring_and_leaves_room_for_questions() {
    let tier = Tier::new(1, BruteForce::Slow, 0);
    let (proxy, now) = (&tier.proxies[0], tier.now);
    for n in 0..2000 {
        turn(
            proxy,
            &format!("10.0.{}.{}", n / 256, n % 256),
            "ann",
            &n.to_string(),
        )
        .refused(now, now);
    }
    let mut logins = [OFFICE, HOME].map(|it| turn(proxy, it, "ann", "secret"));
    logins.iter_mut().for_each(|it| _ = ask(it, now.as_secs()));
    let sent = proxy.outbox.get().unwrap().take();
    assert_eq!(
        (sent.len(), sent[500].kind),
        (501, homing_wire::ring::NewsKind::Ask)
    );
}
