//! Notices brute force attacks on accounts, from any number of addresses and at any proxy.
//!
//! An account is a name that a client has typed, in the form of a mailbox's name. Whether it exists plays no part.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

pub use homing_wire::upgrade_state::Attack;
use homing_wire::upgrade_state::Generations;

use crate::generations::{age, renew};
use crate::penalty::{MAX_DELAY, add_delay};

/// An account with this number of different wrong passwords within [`WINDOW`] is under attack.
pub const THRESHOLD: usize = 10;
/// An attack also ends after this long without a new wrong password.
pub const WINDOW: Duration = Duration::from_mins(10);
/// Wrong passwords that are kept for one account.
const MAX_PER_ACCOUNT: usize = 32;

/// Where a wrong password was checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checked {
    /// The password was checked at this proxy. It has a keyed hash of the password, unless the mechanism hides it.
    Here(Option<u32>),
    /// The password was checked at the proxy of this number. True: that proxy has seen the password before.
    Elsewhere(u32, bool),
}

/// A wrong password.
#[derive(Clone, Copy, Debug)]
pub struct Guess<'a> {
    /// The account's name.
    pub account: &'a [u8],
    /// The client's network: see [`crate::penalty::network`].
    pub client: IpAddr,
    /// Which proxy has had it.
    pub checked: Checked,
    /// A few bits of a hash that all proxies share. A client can choose them.
    pub fingerprint: Option<u8>,
    /// When the password's check began.
    pub asked: Duration,
    /// The guess has used a turn of the account, so it delays the next one.
    pub had_turn: bool,
}

/// What a wrong password has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Noted {
    /// The proxy that checked the password has seen it before.
    pub is_repeated: bool,
    /// The account is under attack from now on.
    pub begins_attack: bool,
}

#[derive(Clone, Copy, Debug)]
struct SeenPassword {
    /// The proxy that checked the password. `None`: this one.
    proxy: Option<u32>,
    password: Option<u32>,
    fingerprint: Option<u8>,
    /// Whether this proxy counts the password. False: another proxy had it first.
    counts: bool,
    /// When the password was first seen, in seconds.
    first: u32,
}

/// Recent wrong passwords by a keyed hash of their account, and the accounts under attack.
#[derive(Debug)]
pub struct Accounts {
    seen: Generations<BTreeMap<u64, Vec<SeenPassword>>>,
    /// Apart from `seen`, so that a flood of other names does not end an attack.
    attacks: BTreeMap<u64, Attack>,
    max_seen: usize,
    max_attacks: usize,
}

impl Accounts {
    /// Keeps at most twice `max_seen` wrong passwords.
    pub fn new(max_seen: usize, max_attacks: usize) -> Accounts {
        Accounts {
            seen: Generations::default(),
            attacks: BTreeMap::new(),
            max_seen,
            max_attacks,
        }
    }

    /// The attack on an account.
    pub fn attack(&self, key: u64) -> Option<&Attack> {
        self.attacks.get(&key)
    }

    /// All attacks.
    pub fn attacks(&self) -> impl ExactSizeIterator<Item = &Attack> {
        self.attacks.values()
    }

    /// Adds an attack. The one that has been silent longest makes room.
    pub fn insert(&mut self, key: u64, attack: Attack) {
        if self.attacks.len() >= self.max_attacks {
            let silent = self.attacks.iter().min_by_key(|(_, it)| it.last);
            if let Some(silent) = silent.map(|(key, _)| *key) {
                self.attacks.remove(&silent);
            }
        }
        self.attacks.insert(key, attack);
    }

    /// Notes a wrong password of the account with this key.
    pub fn refused(&mut self, key: u64, guess: &Guess<'_>) -> Noted {
        let counts = self.note(key, guess);
        let recent = self.count(key, guess.asked);
        // A turn shows that another proxy knows of an attack. This one may have started since.
        let is_attacked = guess.had_turn || (counts == Some(true) && recent >= THRESHOLD);
        let begins_attack = is_attacked && !self.attacks.contains_key(&key);
        if begins_attack {
            let attack = Attack {
                account: guess.account.to_vec(),
                since: guess.asked,
                guesses: recent as u64,
                last: guess.asked,
                client: guess.client,
                next_turn: Duration::ZERO,
            };
            self.insert(key, attack);
        }
        if let Some(attack) = self.attacks.get_mut(&key) {
            if counts == Some(true) && !begins_attack {
                attack.guesses += 1;
                (attack.last, attack.client) = (attack.last.max(guess.asked), guess.client);
            }
            if guess.had_turn {
                attack.next_turn = add_delay(attack.next_turn, guess.asked, MAX_DELAY);
            }
        }
        Noted {
            is_repeated: counts.is_none(),
            begins_attack,
        }
    }

    /// Whether the password counts. `None`: its proxy has had it before.
    ///
    /// A fingerprint counts as often as the proxy that has the most passwords with it. So a phone with an old password
    /// counts once, and passwords that are chosen for one fingerprint still count.
    fn note(&mut self, key: u64, guess: &Guess<'_>) -> Option<bool> {
        age(&mut self.seen, WINDOW, self.max_seen, guess.asked);
        let (proxy, password) = match guess.checked {
            Checked::Here(password) => (None, password),
            Checked::Elsewhere(proxy, false) => (Some(proxy), None),
            Checked::Elsewhere(_, true) => return None,
        };
        let (seen, added) = renew(&mut self.seen, key);
        if password.is_some() && seen.iter().any(|it| it.password == password) {
            return None;
        }
        let fingerprint = guess.fingerprint;
        let alike = || {
            let all = seen.iter();
            all.filter(|it| fingerprint.is_some() && it.fingerprint == fingerprint)
        };
        let own = alike().filter(|it| it.proxy == proxy).count();
        let counts = own >= alike().filter(|it| it.counts).count();
        // Copies go first. Else each guess, sent to all proxies, would push out those that count.
        let copy = seen.iter().position(|it| !it.counts);
        match seen.len() {
            MAX_PER_ACCOUNT => _ = seen.remove(copy.unwrap_or(0)),
            _ => *added += 1,
        }
        seen.reserve_exact(1);
        seen.push(SeenPassword {
            proxy,
            password,
            fingerprint,
            counts,
            first: guess.asked.as_secs() as u32,
        });
        Some(counts)
    }

    /// Different wrong passwords within [`WINDOW`].
    fn count(&self, key: u64, now: Duration) -> usize {
        let seen = self.seen.young.get(&key).into_iter().flatten();
        let is_recent = |it: &SeenPassword| now < Duration::from_secs(it.first.into()) + WINDOW;
        seen.filter(|it| it.counts && is_recent(it)).count()
    }

    /// Forgets what is too old. Returns the attacks that have ended.
    pub fn expire(&mut self, now: Duration) -> Vec<Attack> {
        age(&mut self.seen, WINDOW, self.max_seen, now);
        let ended = self.attacks.extract_if(.., |_, it| it.last + WINDOW <= now);
        ended.map(|it| it.1).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: u64 = 1;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Proxy 0 is this one.
    fn guess(proxy: u32, password: u32, now: u64) -> Guess<'static> {
        Guess {
            account: b"ann",
            client: [192, 0, 2, 7].into(),
            checked: match proxy {
                0 => Checked::Here(Some(password)),
                _ => Checked::Elsewhere(proxy, false),
            },
            fingerprint: Some(password as u8),
            asked: at(now),
            had_turn: false,
        }
    }

    /// The place of the guess that begins an attack, from 1.
    fn noticed(guesses: impl Iterator<Item = Guess<'static>>) -> Option<usize> {
        let mut accounts = Accounts::new(1000, 10);
        let mut all = guesses.map(|it| accounts.refused(ANN, &it));
        all.position(|it| it.begins_attack).map(|at| at + 1)
    }

    #[test]
    fn ten_wrong_passwords_in_ten_minutes_at_any_proxies_are_an_attack() {
        let every = |seconds| (0..100).map(move |n| guess(n % 3, n, u64::from(n) * seconds));
        assert_eq!(noticed(every(66)), Some(10));
        assert_eq!(noticed(every(67)), None);
    }

    #[test]
    fn the_same_wrong_password_counts_once_at_any_number_of_proxies() {
        assert_eq!(noticed((0..100).map(|_| guess(0, 7, 0))), None);
        assert_eq!(noticed((0..100).map(|proxy| guess(proxy, 7, 0))), None);
        // Each guess goes to twelve proxies.
        assert_eq!(
            noticed((0..999).map(|n| guess(n % 12, n / 12, 0))),
            Some(109)
        );
    }

    #[test]
    fn passwords_that_are_chosen_for_one_fingerprint_count() {
        assert_eq!(noticed((0..99).map(|n| guess(0, n << 8, 0))), Some(10));
        assert_eq!(noticed((0..99).map(|n| guess(n % 3, n << 8, 0))), Some(28));
        let hidden = |n| Guess {
            checked: Checked::Here(None),
            fingerprint: None,
            ..guess(0, n, 0)
        };
        assert_eq!(noticed((0..99).map(hidden)), Some(10));
    }

    #[test]
    fn turns_add_up_and_an_old_password_keeps_no_attack_alive() {
        let mut accounts = Accounts::new(1000, 10);
        for proxy in 0..3 {
            let turn = Guess {
                had_turn: true,
                ..guess(proxy, proxy, 100)
            };
            assert_eq!(accounts.refused(ANN, &turn).begins_attack, proxy == 0);
        }
        // A guess from a known address takes no turn from new ones.
        accounts.refused(ANN, &guess(0, 9, 140));
        let attack = accounts.attack(ANN).unwrap();
        assert_eq!((attack.guesses, attack.next_turn), (4, at(145)));
        assert!(accounts.refused(ANN, &guess(0, 9, 700)).is_repeated);
        assert_eq!([739, 740].map(|now| accounts.expire(at(now)).len()), [0, 1]);
    }

    #[test]
    fn the_tables_are_bounded_and_other_names_end_no_attack() {
        let mut accounts = Accounts::new(100, 5);
        (0..10).for_each(|n| _ = accounts.refused(ANN, &guess(0, n, 0)));
        (2..10_000).for_each(|key| _ = accounts.refused(key, &guess(0, 0, 1)));
        assert!(accounts.attack(ANN).is_some());
        (0..10_000).for_each(|n| _ = accounts.refused(u64::from(n / 50), &guess(0, n, 2)));
        let Generations { young, old, .. } = &accounts.seen;
        let kept: usize = young.values().chain(old.values()).map(Vec::len).sum();
        assert!(kept <= 2 * (100 + MAX_PER_ACCOUNT), "{kept}");
        assert_eq!(accounts.attacks().len(), 5);
    }
}
