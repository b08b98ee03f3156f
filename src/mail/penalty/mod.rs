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
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use homing_wire::upgrade_state::{Failure, Generations, PenaltyShardWithPasswords};

pub use crate::generations::{AdditionCount, LocalCount};
use crate::generations::{HashShard, TableShard, hashes_from_bytes, renew};

/// Seconds after the first failure, the second and so on; the last one stays. The first is that of Dovecot's auth.
const DELAYS: [u64; 4] = [2, 4, 8, 15];
/// A failure counts for this long after its delay.
const FORGET: Duration = Duration::from_mins(10);
/// A successful login is remembered for one to two times this: an office is empty for a long weekend. So is a wrong
/// password that has come twice, since the phone that has it returns with its owner.
const REMEMBER: Duration = Duration::from_hours(4 * 24);
/// A wrong password that has come once is remembered for one to two times this: some phones poll only once an hour.
const REMEMBER_REFUSED: Duration = Duration::from_hours(1);
/// Delays add up to this at most: the turns of 20 proxies.
const MAX_SUM: Duration = Duration::from_mins(5);
/// Failures whose delays are kept for one address. Each login that waits reads them all, and four give the longest delay.
const MAX_PER_ADDRESS: usize = 32;
/// Logins of one lane that are under way at a time: half of the 100 login processes that Dovecot has by default.
pub const MAX_OPEN: usize = 50;
/// Logins under way at a time for all known users of an address together. With the other two lanes an address stays
/// below the 100.
pub const MAX_OPEN_KNOWN: usize = 30;
/// A check that has no answer after this long delays the next one no more than a wrong password would have.
pub const MAX_DELAY: Duration = Duration::from_secs(DELAYS[DELAYS.len() - 1]);
/// Checks of repeated wrong passwords at a time. Each may occupy a login process for the backend's own delay. With
/// Dovecot's 2 to 2.5 s they serve 360 phones a minute.
const MAX_REPEATED: usize = 15;

/// One login, without its secrets. The hashes are keyed, so no client can make two of them equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The client's network: see [`network`].
    pub network: IpAddr,
    /// A hash of the name and the network. `None`: only the auth service can read the name.
    pub user: Option<u64>,
    /// A hash of the name and the password. `None`: the mechanism hides the password.
    pub password: Option<u64>,
}

impl Attempt {
    /// The hash of the password as a [`Failure`] has it.
    fn short_password(&self) -> Option<u32> {
        self.password.map(|hash| hash as u32)
    }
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

/// A copy of one shard of [`Penalties`] for the next process, as [`PenaltyShardWithPasswords`] describes it.
#[derive(Debug)]
pub struct StoredPenalties {
    /// Failures by address.
    pub failures: Generations<Vec<(IpAddr, Vec<Failure>)>>,
    /// Users with their address.
    pub known: Generations<Vec<u8>>,
    /// Wrong passwords that have come once.
    pub refused: Generations<Vec<u8>>,
    /// Wrong passwords that have come more than once.
    pub repeated: Generations<Vec<u8>>,
}

/// The tables of one shard of the process before, ready for [`Penalties::restore`].
#[derive(Debug)]
pub struct RestoredShard {
    failures: Generations<BTreeMap<IpAddr, Vec<Failure>>>,
    known: Generations<BTreeSet<u64>>,
    refused: Generations<BTreeSet<u64>>,
    repeated: Generations<BTreeSet<u64>>,
}

impl From<&PenaltyShardWithPasswords<'_>> for RestoredShard {
    fn from(stored: &PenaltyShardWithPasswords<'_>) -> RestoredShard {
        let failures = &stored.shard.failures;
        RestoredShard {
            failures: failures.map(|lists| lists.iter().cloned().collect()),
            known: hashes_from_bytes(&stored.shard.known),
            refused: hashes_from_bytes(&stored.refused),
            repeated: hashes_from_bytes(&stored.repeated),
        }
    }
}

/// Recent failures and recent logins of some addresses: one shard of the tables of all addresses.
#[derive(Debug)]
pub struct Penalties<C = LocalCount> {
    failures: TableShard<BTreeMap<IpAddr, Vec<Failure>>, C>,
    known: HashShard<C>,
    /// One for each failure of a known user since its last login. Failures of others cannot push them out.
    strikes: TableShard<BTreeMap<u64, Vec<()>>, C>,
    /// Wrong passwords that have come once.
    refused: HashShard<C>,
    /// Wrong passwords that have come again. They stand apart, so that a flood of guesses does not push them out.
    repeated: HashShard<C>,
}

impl Penalties {
    /// As [`Penalties::first_shard`], for one thread.
    pub fn new(max_failures: usize, max_known: usize) -> Penalties {
        Penalties::first_shard(max_failures, max_known)
    }

    /// The delay of a first failure.
    pub fn least() -> Duration {
        Duration::from_secs(DELAYS[0])
    }
}

impl<C: AdditionCount> Penalties<C> {
    /// The first shard. All shards together keep twice these numbers of failures, and of users with their address.
    pub fn first_shard(max_failures: usize, max_known: usize) -> Self {
        Penalties {
            failures: TableShard::new(FORGET, max_failures),
            known: TableShard::new(REMEMBER, max_known),
            strikes: TableShard::new(FORGET, max_failures),
            refused: TableShard::new(REMEMBER_REFUSED, max_failures),
            repeated: TableShard::new(REMEMBER, max_failures),
        }
    }

    /// One more empty shard, which shares the limits of this one.
    pub fn new_shard(&self) -> Self {
        Penalties {
            failures: self.failures.new_shard(),
            known: self.known.new_shard(),
            strikes: self.strikes.new_shard(),
            refused: self.refused.new_shard(),
            repeated: self.repeated.new_shard(),
        }
    }

    /// A copy of all that an upgrade carries over.
    pub fn stored(&self) -> StoredPenalties {
        let failures = self.failures.generations();
        StoredPenalties {
            failures: failures.map(|lists| lists.clone().into_iter().collect()),
            known: self.known.to_bytes(),
            refused: self.refused.to_bytes(),
            repeated: self.repeated.to_bytes(),
        }
    }

    /// Goes on with the tables of the process before, and keeps its own limits.
    pub fn restore(&mut self, shard: RestoredShard) {
        self.failures.restore(shard.failures);
        self.known.restore(shard.known);
        self.refused.restore(shard.refused);
        self.repeated.restore(shard.repeated);
    }

    /// Whether this [`Attempt::user`] has lately logged in.
    pub fn is_known(&self, user: u64) -> bool {
        self.known.contains(user)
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
        if self.is_repetition(attempt) {
            return Lane::Repeated;
        }
        let has_room = |user: &u64| self.strikes.listed(user).len() < DELAYS.len();
        let known = self.known_user(attempt).filter(has_room);
        known.map_or(Lane::Address, Lane::User)
    }

    /// Whether the password of an attempt has been refused before.
    pub fn is_repetition(&self, attempt: &Attempt) -> bool {
        let Some(password) = attempt.password else {
            return false;
        };
        // After an upgrade from an older version only the failures have the password.
        let mut failures = self.failures.listed(&attempt.network).iter();
        self.repeated.contains(password)
            || self.refused.contains(password)
            || failures.any(|failure| failure.password == attempt.short_password())
    }

    /// An attempt has joined [`Lane::Repeated`]. Its password stays remembered, also if its client gives up waiting.
    pub fn note_repetition(&mut self, attempt: &Attempt, now: Duration) {
        if let Some(password) = attempt.password {
            self.repeated.insert(password, now);
        }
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
        self.failures.expire(asked);
        let lane = self.lane(attempt);
        if lane == Lane::Repeated {
            self.note_repetition(attempt, asked);
            return None;
        }
        let before = self.delays(attempt.network, lane, asked).count();
        let delay = Duration::from_secs(DELAYS[before.min(DELAYS.len() - 1)]);
        self.add_failure(attempt, asked, delay, had_turn);
        // Only now: from here on the attempt has another lane.
        if let Some(password) = attempt.password {
            self.refused.insert(password, asked);
        }
        Some(delay)
    }

    /// Notes the result of [`Penalties::refused`] at another proxy.
    pub fn refused_elsewhere(
        &mut self,
        attempt: &Attempt,
        asked: Duration,
        delay: Duration,
        had_turn: bool,
    ) {
        self.failures.expire(asked);
        self.add_failure(attempt, asked, delay.min(MAX_DELAY), had_turn);
    }

    fn add_failure(&mut self, attempt: &Attempt, asked: Duration, delay: Duration, had_turn: bool) {
        let earlier = self
            .delays(attempt.network, self.lane(attempt), asked)
            .max();
        let until = add_delay(earlier.filter(|_| had_turn).unwrap_or(asked), asked, delay);
        if let Some(user) = self.known_user(attempt) {
            self.strikes.add(asked, |table| {
                let (strikes, added) = renew(table, user);
                strikes.push(());
                *added += 1;
            });
        }
        self.failures.add(asked, |table| {
            let (failures, added) = renew(table, attempt.network);
            // A forgiven failure goes first. Else typing errors at one's own account would push out the guesses at another.
            let forgiven = failures.iter().position(|failure| failure.until.is_none());
            match failures.len() {
                MAX_PER_ADDRESS => _ = failures.remove(forgiven.unwrap_or(0)),
                _ => *added += 1,
            }
            failures.reserve_exact(1);
            failures.push(Failure {
                user: attempt.user,
                password: attempt.short_password(),
                until: Some(until),
            });
        });
    }

    /// Another proxy knows this [`Attempt::user`]. That is no login, so it prolongs nothing.
    pub fn learn(&mut self, user: u64, now: Duration) {
        if !self.is_known(user) {
            self.known.insert(user, now);
        }
    }

    /// A user has logged in. That forgives the failures of this user, and of no other. True: there were some.
    pub fn accepted(&mut self, attempt: &Attempt, now: Duration) -> bool {
        let Some(user) = attempt.user else {
            return false;
        };
        self.known.insert(user, now);
        // The password may have been wrong before it was set.
        if let Some(password) = attempt.password {
            self.refused.remove(password);
            self.repeated.remove(password);
        }
        let strikes = self.strikes.generations_mut();
        let had_strikes = strikes.map(|strikes| strikes.remove(&user).is_some());
        let [young, old] = self.failures.generations_mut();
        let failures = young.get_mut(&attempt.network);
        let Some(failures) = failures.or_else(|| old.get_mut(&attempt.network)) else {
            return had_strikes.contains(&true);
        };
        let own = failures.iter_mut().filter(|it| it.user == attempt.user);
        let forgiven = own.filter_map(|it| it.until.take()).count();
        if let Some(password) = attempt.short_password() {
            failures.retain(|failure| failure.password != Some(password));
        }
        forgiven > 0 || had_strikes.contains(&true)
    }

    /// Forgets what is too old. Without this call the hashes would stay until the next login.
    pub fn expire(&mut self, now: Duration) {
        self.failures.expire(now);
        self.strikes.expire(now);
        self.known.expire(now);
        self.refused.expire(now);
        self.repeated.expire(now);
    }

    /// The ends of the delays of those failures that count for a lane.
    fn delays(&self, network: IpAddr, lane: Lane, now: Duration) -> impl Iterator<Item = Duration> {
        let counts =
            move |it: &&Failure| lane == Lane::Address || it.user.map(Lane::User) == Some(lane);
        let ends = self
            .failures
            .listed(&network)
            .iter()
            .filter(counts)
            .filter_map(|it| it.until);
        ends.filter(move |until| now < *until + FORGET)
    }
}

/// What counts as one address: an IPv4 address, or an IPv6 /64, which is what one customer has. An IPv6 address that
/// stands for an IPv4 address counts by itself.
pub fn network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(ip) if !is_translated(ip) => {
            Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into()
        }
        ip => ip,
    }
}

/// A client's [`network`] in the form that a ban takes: an address, or a /64 with its length.
pub fn network_text(client: IpAddr) -> String {
    match network(client) {
        IpAddr::V6(ip) if !is_translated(ip) => format!("{ip}/64"),
        ip => ip.to_string(),
    }
}

/// Whether an address has a prefix that is reserved for NAT64: 64:ff9b::/96 (RFC 6052) or 64:ff9b:1::/48 (RFC 8215).
/// Behind such a translator one /64 may hold all clients of the IPv4 internet.
fn is_translated(ip: Ipv6Addr) -> bool {
    matches!(
        ip.segments(),
        [0x64, 0xff9b, 0, 0, 0, 0, ..] | [0x64, 0xff9b, 1, ..]
    )
}

#[cfg(test)]
mod tests;
