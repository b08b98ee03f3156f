//! Gives logins their turn at the password check, over all threads. [`homing_mail::penalty`] has the rules.

mod carry_over;
mod queue;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::utils::CachePadded;
use homing_core::UserHash;
use homing_mail::penalty::{
    Attempt, Lane, MAX_DELAY, MAX_OPEN, MAX_OPEN_KNOWN, Penalties, network,
};
use homing_mail::sasl::{Credentials, Proof};
use homing_mail::unnamed_proxy::ProxyDetector;
use homing_settings::SharedConfig;
use parking_lot::{Mutex, MutexGuard};
use siphasher::sip::SipHasher13;

pub(super) use carry_over::InheritedPenalties;
pub(super) use queue::Waker;
use queue::{Position, Queue};

/// Locks, so that threads seldom wait for each other.
const SHARDS: usize = 32;
/// Failures of one generation, over all shards: some 5 MB.
const MAX_FAILURES: usize = 50_000;
/// Users with their address that are remembered in any case.
const MIN_KNOWN: usize = 32_768;
/// A client that leaves a challenge unanswered for this long gives way, if its address has no room for more logins.
const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Shard {
    penalties: Penalties,
    queues: BTreeMap<(IpAddr, Lane), Queue>,
    /// The open logins in all lanes of known users, by address.
    open_known: BTreeMap<IpAddr, usize>,
}

impl Shard {
    /// Whether one more login may be open in a lane.
    fn has_room(&self, key: (IpAddr, Lane)) -> bool {
        match key {
            (network, Lane::User(_)) => self.open_known.get(&network) < Some(&MAX_OPEN_KNOWN),
            _ => self.queues.get(&key).map_or(0, Queue::open) < MAX_OPEN,
        }
    }

    /// Every change of a queue goes through here, so that the counts are right and no empty queue stays.
    fn change<T>(&mut self, key: (IpAddr, Lane), change: impl FnOnce(&mut Queue) -> T) -> T {
        let queue = self.queues.entry(key).or_default();
        let (before, result) = (queue.open(), change(queue));
        if let (network, Lane::User(_)) = key {
            let open = self.open_known.remove(&network).unwrap_or(0) + queue.open() - before;
            self.open_known
                .extend((open > 0).then_some((network, open)));
        }
        if queue.is_empty() {
            self.queues.remove(&key);
        }
        result
    }
}

/// The penalties and queues of all addresses.
#[derive(Debug)]
pub(super) struct SharedPenalties {
    shards: Box<[CachePadded<Mutex<Shard>>]>,
    /// Random. An upgrade carries it over with the hashes.
    key: [u64; 2],
    config: SharedConfig,
    hidden: Mutex<ProxyDetector>,
}

impl Default for SharedPenalties {
    fn default() -> SharedPenalties {
        SharedPenalties::new(SharedConfig::default(), 0)
    }
}

impl SharedPenalties {
    /// `mail_unlimited_networks` are exempt. It remembers the logins of as many users as the proxy may have `sessions`.
    pub fn new(config: SharedConfig, sessions: usize) -> SharedPenalties {
        let shard = |_| {
            CachePadded::new(Mutex::new(Shard {
                penalties: Penalties::new(MAX_FAILURES / SHARDS, sessions.max(MIN_KNOWN) / SHARDS),
                queues: BTreeMap::new(),
                open_known: BTreeMap::new(),
            }))
        };
        SharedPenalties {
            shards: (0..SHARDS).map(shard).collect(),
            key: [0, 1].map(|half| RandomState::new().hash_one(half)),
            config,
            hidden: Mutex::default(),
        }
    }

    /// Whether limits for single addresses do not hold there.
    pub fn is_unlimited(&self, client: IpAddr) -> bool {
        crate::origin::is_in(&self.config.load().mail_unlimited_networks, client)
    }

    /// Forgets old failures and logins.
    pub fn expire(&self, now: Duration) {
        let shards = self.shards.iter();
        shards.for_each(|it| it.lock().penalties.expire(now));
    }

    /// The check of one login, which has no turn yet.
    pub fn check(self: &Arc<Self>, client: IpAddr, credentials: &Credentials) -> PasswordTurn {
        let network = network(client);
        let user = self.user(network, &credentials.user, &credentials.mailbox);
        let password = match &credentials.proof {
            Proof::Password(secret) | Proof::Token(_, secret) => Some(&secret[..]),
            Proof::First(..) | Proof::Message(_) => None,
        };
        PasswordTurn {
            shard: (self.hash(&[&octets(network)]) % SHARDS as u64) as usize,
            attempt: Attempt {
                network,
                user,
                password: password
                    .map(|it| self.hash(&[&user.unwrap_or(0).to_le_bytes(), it]) as u32),
            },
            shared: Arc::clone(self),
            client,
            place: None,
            since: Duration::ZERO,
            delay: None,
        }
    }

    /// The name counts as it was typed, with the mailbox of a master login. Otherwise a login to one's own mailbox would
    /// forgive the guesses at a master's password for it.
    fn user(&self, network: IpAddr, name: &[u8], mailbox: &[u8]) -> Option<u64> {
        let hash = || self.hash(&[&octets(network), &name.to_ascii_lowercase(), mailbox]);
        (!name.is_empty()).then(hash)
    }

    /// The next process must get the same hashes. So this takes bytes: `Hash` may differ between compilers.
    fn hash(&self, parts: &[&[u8]]) -> u64 {
        let mut hasher = SipHasher13::new_with_keys(self.key[0], self.key[1]);
        for part in parts {
            hasher.write(&(part.len() as u64).to_le_bytes());
            hasher.write(part);
        }
        hasher.finish()
    }

    /// Somebody has logged in from there: warns if one address hides all clients.
    pub fn note_login(&self, client: IpAddr, user: UserHash) {
        let client = client.to_canonical();
        if !self.is_unlimited(client) && self.hidden.lock().is_found(client, user.0) {
            tracing::warn!(
                "practically all logins come from {client}: one brute force attack from there delays everybody. A load \
                 balancer must name its clients (haproxy = true at the listener, and haproxy_trusted_networks), and so \
                 must a mail proxy (login_trusted_networks). Add webmail to mail_unlimited_networks"
            );
        }
    }
}

fn octets(network: IpAddr) -> [u8; 16] {
    match network {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

/// Whether a login may have its password checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TurnAnswer {
    Granted,
    /// It waits for other logins of its address; `is_penalty`: because of a wrong password.
    Waits {
        is_penalty: bool,
    },
}

/// One login's place in the queue of its address. Dropping it lets the next login go.
#[derive(Debug)]
pub(super) struct PasswordTurn {
    shared: Arc<SharedPenalties>,
    shard: usize,
    client: IpAddr,
    attempt: Attempt,
    place: Option<(Lane, Position)>,
    /// Since when it runs, or is challenged.
    since: Duration,
    /// The password was wrong, and has this delay.
    delay: Option<Duration>,
}

impl PasswordTurn {
    /// Asks for the turn. A login that must wait is woken by what `waker` makes when its turn may have come. The end of a
    /// delay wakes nobody: it asks again from time to time.
    pub fn ask(&mut self, now: Duration, waker: impl FnOnce() -> Waker) -> TurnAnswer {
        if matches!(self.place, Some((_, Position::Running))) {
            return TurnAnswer::Granted;
        }
        if self.shared.is_unlimited(self.client) {
            self.leave();
            return TurnAnswer::Granted;
        }
        let (shared, network) = (&self.shared, self.attempt.network);
        let shard = &mut *shared.shards[self.shard].lock();
        let first = || (shard.penalties.lane(&self.attempt), Position::New);
        let (lane, position) = self.place.unwrap_or_else(first);
        let limit = shard.penalties.limit(network, lane, now);
        let room = (limit.checks, shard.has_room((network, lane)));
        let position = shard.change((network, lane), |it| it.ask(position, room, waker));
        (self.place, self.since) = (Some((lane, position)), now);
        match position {
            Position::Running => TurnAnswer::Granted,
            _ => TurnAnswer::Waits {
                is_penalty: limit.is_penalty,
            },
        }
    }

    /// Whether it has asked, and has no turn yet.
    pub fn is_waiting(&self) -> bool {
        matches!(self.place, Some((_, Position::Waiting(_))))
    }

    /// The client must answer a challenge. Others have their turn meanwhile, and the answer needs a new one.
    pub fn challenged(&mut self, now: Duration) {
        if let Some((lane, Position::Running)) = self.place {
            let key = (self.attempt.network, lane);
            let position = self.lock().change(key, Queue::challenged);
            (self.place, self.since) = (Some((lane, position)), now);
        }
    }

    /// Lets others have their turn if this check is overdue, as at a backend that hangs.
    pub fn yield_if_overdue(&mut self, now: Duration) {
        if now >= self.since + MAX_DELAY {
            self.challenged(now);
        }
    }

    /// Whether its challenge has been open for long, and its address has no room for another login.
    pub fn is_in_the_way(&self, now: Duration) -> bool {
        matches!(self.place, Some((lane, Position::Challenged))
            if now >= self.since + CHALLENGE_TIMEOUT && !self.lock().has_room((self.attempt.network, lane)))
    }

    /// The auth service has named the user.
    pub fn name(&mut self, user: &[u8]) {
        let named = || self.shared.user(self.attempt.network, user, b"");
        self.attempt.user = self.attempt.user.or_else(named);
    }

    /// The password, which came at `asked`, was wrong. Returns how long after that its answer is due. It counts once.
    pub fn refused(&mut self, asked: Duration) -> Duration {
        if self.delay.is_none() && !self.shared.is_unlimited(self.client) {
            let delay = self.lock().penalties.refused(&self.attempt, asked);
            self.delay = Some(delay);
        }
        self.leave();
        self.delay.unwrap_or(Penalties::least())
    }

    /// The user is logged in.
    pub fn accepted(self, now: Duration) {
        if !self.shared.is_unlimited(self.client) {
            self.lock().penalties.accepted(&self.attempt, now);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Shard> {
        self.shared.shards[self.shard].lock()
    }

    /// Gives the turn up. It must ask again before its password goes out.
    pub fn leave(&mut self) {
        if let Some((lane, position)) = self.place.take() {
            let key = (self.attempt.network, lane);
            self.lock().change(key, |queue| queue.leave(position));
        }
    }
}

impl Drop for PasswordTurn {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests;
