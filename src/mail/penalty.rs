//! Limits the guessing of passwords from one address.
//!
//! An address with a recent wrong password gets one check at a time, and each further wrong password delays the next
//! check longer. Two kinds of login have a lane of their own, so that honest users behind that address do not wait:
//!
//! * a user who has lately logged in from there. Only that user's own failures delay this lane, and four of them close
//!   it. Else an address would get the guesses of all its users;
//! * a wrong password that comes again, as from a phone that has the old one. Its check tells nobody anything new.
//!
//! The lane never depends on whether a password is right: a guess that skipped the queue would be known to be right.
//!
//! Wrong passwords at other proxies count too. All proxies may begin a check when a delay ends, so the delays of such
//! checks add up. The rate of the whole tier is then that of one proxy.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use homing_wire::carry_over::{Bytes, Failure, Generations};

/// Seconds after the first failure, the second and so on; the last one stays. The first is that of Dovecot's auth.
const DELAYS: [u64; 4] = [2, 4, 8, 15];
/// A failure counts for this long after its delay.
const FORGET: Duration = Duration::from_mins(10);
/// A successful login is remembered for one to two times this: an office is empty for a long weekend.
const REMEMBER: Duration = Duration::from_hours(4 * 24);
/// Delays add up to this at most: the turns of 20 proxies.
const MAX_SUM: Duration = Duration::from_mins(5);
/// Failures kept for one address: enough for the phones with an old password behind one router.
const MAX_PER_ADDRESS: usize = 32;
/// Logins of one lane that are under way at a time: half of the 100 login processes that Dovecot has by default.
pub const MAX_OPEN: usize = 50;
/// The same for all known users of an address together. With the other two lanes an address stays below the 100.
pub const MAX_OPEN_KNOWN: usize = 30;
/// A check that has no answer after this long delays the next one no more than a wrong password would have.
pub const MAX_DELAY: Duration = Duration::from_secs(DELAYS[DELAYS.len() - 1]);
/// Checks of repeated wrong passwords at a time. Each may occupy a login process for the backend's own delay.
const MAX_REPEATED: usize = 10;

/// One login, without its secrets. The hashes are keyed, so no client can make two of them equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// See [`network`].
    pub network: IpAddr,
    /// A hash of the name and the network. `None`: only the auth service can read the name.
    pub user: Option<u64>,
    /// A hash of the name and the password. `None`: the mechanism hides the password.
    pub password: Option<u32>,
}

/// The queue of an address that a login waits in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// All logins that have no other lane.
    Address,
    /// A user who has lately logged in from there.
    User(u64),
    /// Wrong passwords that came before.
    Repeated,
}

/// How many checks of a lane may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckLimit {
    /// This many at a time; 0 during a delay.
    pub checks: usize,
    /// A wrong password is the cause.
    pub is_penalty: bool,
}

/// The end of a delay for a check that began at `asked`, behind an earlier delay that ends at `earlier`.
pub(crate) fn add_delay(earlier: Duration, asked: Duration, delay: Duration) -> Duration {
    earlier.clamp(asked, asked + MAX_SUM) + delay
}

/// Makes the young generation the old one when it is full, or its time is over.
pub(crate) fn age<T: Default>(
    table: &mut Generations<T>,
    lifetime: Duration,
    capacity: usize,
    now: Duration,
) {
    if now < table.next && table.added < capacity {
        return;
    }
    table.old = take(&mut table.young);
    if now >= table.next + lifetime {
        table.old = T::default();
    }
    (table.added, table.next) = (0, now + lifetime);
}

/// The list of a key, moved to the young generation, and the count of that generation's additions.
pub(crate) fn renew<K: Ord + Copy, T>(
    table: &mut Generations<BTreeMap<K, Vec<T>>>,
    key: K,
) -> (&mut Vec<T>, &mut usize) {
    let list = table.young.entry(key).or_insert_with(|| {
        let kept = table.old.remove(&key).unwrap_or_default();
        table.added += kept.len();
        kept
    });
    (list, &mut table.added)
}

/// The list of a key, in whichever generation it is.
fn listed<'a, K: Ord, T>(table: &'a Generations<BTreeMap<K, Vec<T>>>, key: &K) -> &'a [T] {
    let found = table.young.get(key).or_else(|| table.old.get(key));
    found.map_or(&[], Vec::as_slice)
}

fn convert<T, U>(table: &Generations<T>, convert: impl Fn(&T) -> U) -> Generations<U> {
    Generations {
        young: convert(&table.young),
        old: convert(&table.old),
        added: table.added,
        next: table.next,
    }
}

/// Failures by address, as an upgrade carries them over.
pub type FailureLists = Generations<Vec<(IpAddr, Vec<Failure>)>>;

/// Recent failures and recent logins, by address.
#[derive(Debug)]
pub struct Penalties {
    failures: Generations<BTreeMap<IpAddr, Vec<Failure>>>,
    known: Generations<BTreeSet<u64>>,
    /// One for each failure of a known user since its last login. Failures of others cannot push them out.
    strikes: Generations<BTreeMap<u64, Vec<()>>>,
    max_failures: usize,
    max_known: usize,
}

impl Penalties {
    /// Keeps at most twice these numbers of failures, and of users with their address.
    pub fn new(max_failures: usize, max_known: usize) -> Penalties {
        Penalties {
            failures: Generations::default(),
            known: Generations::default(),
            strikes: Generations::default(),
            max_failures,
            max_known,
        }
    }

    /// A copy of the failures and the known users, for the next process.
    pub fn tables(&self) -> (FailureLists, Generations<Vec<u8>>) {
        let known = |users: &BTreeSet<u64>| {
            let hashes: Vec<[u8; 8]> = users.iter().map(|it| it.to_le_bytes()).collect();
            hashes.into_flattened()
        };
        let failures = convert(&self.failures, |it| it.clone().into_iter().collect());
        (failures, convert(&self.known, known))
    }

    /// From the [`Penalties::tables`] of the process before, for [`Penalties::take_tables`].
    pub fn from_tables(failures: &FailureLists, known: &Generations<Bytes<'_>>) -> Penalties {
        let users = |bytes: &Bytes<'_>| {
            let hashes = bytes.0.as_chunks().0.iter();
            hashes.map(|it| u64::from_le_bytes(*it)).collect()
        };
        Penalties {
            failures: convert(failures, |it| it.iter().cloned().collect()),
            known: convert(known, users),
            ..Penalties::new(0, 0)
        }
    }

    /// Goes on with the tables of `other`, and keeps its own limits.
    pub fn take_tables(&mut self, other: Penalties) {
        (self.failures, self.known) = (other.failures, other.known);
    }

    /// The delay of a first failure.
    pub fn least() -> Duration {
        Duration::from_secs(DELAYS[0])
    }

    /// Whether this [`Attempt::user`] has lately logged in.
    pub fn is_known(&self, user: u64) -> bool {
        self.known.young.contains(&user) || self.known.old.contains(&user)
    }

    /// The user of an attempt, if that [`Penalties::is_known`].
    pub fn known_user(&self, attempt: &Attempt) -> Option<u64> {
        attempt.user.filter(|it| self.is_known(*it))
    }

    /// Whether an address has a wrong password that still counts.
    pub fn is_penalised(&self, network: IpAddr, now: Duration) -> bool {
        self.delays(network, Lane::Address, now).next().is_some()
    }

    /// Where this login waits for its check.
    pub fn lane(&self, attempt: &Attempt) -> Lane {
        let mut failures = listed(&self.failures, &attempt.network).iter();
        if attempt.password.is_some() && failures.any(|it| it.password == attempt.password) {
            return Lane::Repeated;
        }
        let has_room = |user: &u64| listed(&self.strikes, user).len() < DELAYS.len();
        let known = self.known_user(attempt).filter(has_room);
        known.map_or(Lane::Address, Lane::User)
    }

    /// What applies to a lane now.
    pub fn limit(&self, network: IpAddr, lane: Lane, now: Duration) -> CheckLimit {
        let is_penalty = self.is_penalised(network, now);
        let checks = match lane {
            Lane::Repeated => MAX_REPEATED,
            _ if self.delays(network, lane, now).any(|until| now < until) => 0,
            _ if is_penalty => 1,
            _ => MAX_OPEN,
        };
        CheckLimit {
            checks,
            is_penalty: is_penalty || lane == Lane::Repeated,
        }
    }

    /// Notes a wrong password whose check began at `asked`. `had_turn`: its address was penalised then. Returns how long
    /// after `asked` its answer is due. `None`: it has come before, and adds no penalty.
    pub fn refused(
        &mut self,
        attempt: &Attempt,
        asked: Duration,
        had_turn: bool,
    ) -> Option<Duration> {
        age(&mut self.failures, FORGET, self.max_failures, asked);
        let lane = self.lane(attempt);
        if lane == Lane::Repeated {
            renew(&mut self.failures, attempt.network);
            return None;
        }
        let before = self.delays(attempt.network, lane, asked).count();
        let delay = Duration::from_secs(DELAYS[before.min(DELAYS.len() - 1)]);
        self.add_failure(attempt, (asked, delay), had_turn);
        Some(delay)
    }

    /// Notes the result of [`Penalties::refused`] at another proxy.
    pub fn refused_elsewhere(
        &mut self,
        attempt: &Attempt,
        (asked, delay): (Duration, Duration),
        had_turn: bool,
    ) {
        age(&mut self.failures, FORGET, self.max_failures, asked);
        self.add_failure(attempt, (asked, delay.min(MAX_DELAY)), had_turn);
    }

    fn add_failure(
        &mut self,
        attempt: &Attempt,
        (asked, delay): (Duration, Duration),
        had_turn: bool,
    ) {
        let earlier = self
            .delays(attempt.network, self.lane(attempt), asked)
            .max();
        let until = add_delay(earlier.filter(|_| had_turn).unwrap_or(asked), asked, delay);
        if let Some(user) = self.known_user(attempt) {
            age(&mut self.strikes, FORGET, self.max_failures, asked);
            let (strikes, added) = renew(&mut self.strikes, user);
            strikes.push(());
            *added += 1;
        }
        let (failures, added) = renew(&mut self.failures, attempt.network);
        // A forgiven failure goes first. Else typing errors at one's own account would push out the guesses at another.
        let forgiven = failures.iter().position(|it| it.until.is_none());
        match failures.len() {
            MAX_PER_ADDRESS => _ = failures.remove(forgiven.unwrap_or(0)),
            _ => *added += 1,
        }
        failures.reserve_exact(1);
        failures.push(Failure {
            user: attempt.user,
            password: attempt.password,
            until: Some(until),
        });
    }

    /// Another proxy knows this [`Attempt::user`]. That is no login, so it prolongs nothing.
    pub fn learn(&mut self, user: u64, now: Duration) {
        if !self.is_known(user) {
            self.remember(user, now);
        }
    }

    fn remember(&mut self, user: u64, now: Duration) {
        age(&mut self.known, REMEMBER, self.max_known, now);
        self.known.added += usize::from(self.known.young.insert(user));
    }

    /// A user has logged in. That forgives the failures of this user, and of no other. True: there were some.
    pub fn accepted(&mut self, attempt: &Attempt, now: Duration) -> bool {
        let Some(user) = attempt.user else {
            return false;
        };
        self.remember(user, now);
        let had_strikes =
            [&mut self.strikes.young, &mut self.strikes.old].map(|it| it.remove(&user).is_some());
        let Generations { young, old, .. } = &mut self.failures;
        let failures = young.get_mut(&attempt.network);
        let Some(failures) = failures.or_else(|| old.get_mut(&attempt.network)) else {
            return had_strikes.contains(&true);
        };
        let own = failures.iter_mut().filter(|it| it.user == attempt.user);
        let forgiven = own.filter_map(|it| it.until.take()).count();
        // The password was wrong before it was set.
        failures.retain(|it| it.password.is_none() || it.password != attempt.password);
        forgiven > 0 || had_strikes.contains(&true)
    }

    /// Forgets what is too old. Without this call the hashes would stay until the next login.
    pub fn expire(&mut self, now: Duration) {
        age(&mut self.failures, FORGET, self.max_failures, now);
        age(&mut self.strikes, FORGET, self.max_failures, now);
        age(&mut self.known, REMEMBER, self.max_known, now);
    }

    /// The ends of the delays of those failures that count for a lane.
    fn delays(&self, network: IpAddr, lane: Lane, now: Duration) -> impl Iterator<Item = Duration> {
        let counts =
            move |it: &&Failure| lane == Lane::Address || it.user.map(Lane::User) == Some(lane);
        let ends = listed(&self.failures, &network)
            .iter()
            .filter(counts)
            .filter_map(|it| it.until);
        ends.filter(move |until| now < *until + FORGET)
    }
}

/// What counts as one address: an IPv4 address, or an IPv6 /64, which is what one customer has.
pub fn network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        ip => ip,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const OFFICE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7));
    const ANN: u64 = 1;
    const BEN: u64 = 2;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn attempt(user: u64, password: u32) -> Attempt {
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
        for typo in 0..2 * MAX_PER_ADDRESS as u32 {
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
        let lanes = [599, 600, 1200, 8 * 86_400].map(|now| {
            penalties.expire(at(now));
            [attempt(ANN, 1), attempt(BEN, 2)].map(|it| penalties.lane(&it))
        });
        let (kept, known) = (Lane::Repeated, Lane::User(BEN));
        let expected = [
            [kept, known],
            [kept, known],
            [Lane::Address, known],
            [Lane::Address; 2],
        ];
        assert_eq!(lanes, expected);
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
        (0..5).for_each(|_| penalties.refused_elsewhere(&elsewhere, (at(0), at(2)), false));
        assert_eq!(
            [1, 2].map(|now| checks(&penalties, attempt(ANN, 1), now)),
            [0, 1]
        );
        penalties.refused_elsewhere(&elsewhere, (at(2), at(15)), true);
        assert_eq!(
            penalties.refused(&attempt(ANN, 1), at(2), true),
            Some(at(15))
        );
        penalties.refused_elsewhere(&elsewhere, (at(2), at(9999)), true);
        assert_eq!(
            [46, 47].map(|now| checks(&penalties, attempt(ANN, 2), now)),
            [0, 1]
        );
    }

    #[test]
    fn the_tables_are_bounded() {
        let mut penalties = Penalties::new(100, 50);
        for number in 0..10_000_u32 {
            let network = Ipv4Addr::from_bits(number % 700).into();
            penalties.wrong(
                &Attempt {
                    network,
                    ..attempt(ANN, number)
                },
                at(0),
            );
            penalties.wrong(&attempt(ANN, number), at(0));
            penalties.accepted(&attempt(u64::from(number) + 9, 0), at(0));
            let Generations { young, old, .. } = &penalties.failures;
            let kept: usize = young.values().chain(old.values()).map(Vec::len).sum();
            assert!(kept <= 2 * (100 + MAX_PER_ADDRESS), "{kept}");
            assert!(penalties.known.young.len() + penalties.known.old.len() <= 100);
        }
    }
}
