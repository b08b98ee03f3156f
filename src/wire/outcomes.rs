//! Which users a proxy has lately served or failed, in a form that can be added up over the tier.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::identity::BackendId;

/// Where users are served, an outcome counts for this many seconds at most. So a repair shows within a minute.
pub const WINDOW: u64 = 50;
/// Where nobody has been served since, a failure counts for this many seconds.
pub const SILENT_WINDOW: u64 = 600;
/// A failure counts for this many seconds whatever follows, so that users who retry do not make the verdict flap.
pub const HOLD: u64 = 10;
/// A backend or listener serves nobody if it has had no success for this many seconds.
pub const QUIET: u64 = 2 * HOLD;
/// The number of users from which a sample of [`HOLD`] seconds is large enough for a verdict.
pub const MANY_USERS: u64 = 40;
/// The periods in seconds that are judged in place of [`WINDOW`], each if it has this many users.
const SHORT_PERIODS: [(u64, u64); 2] = [(HOLD, MANY_USERS), (2 * HOLD, 10)];

/// Why the tier has not served a user. Upgrades carry a fault by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// The backend's certificate is invalid, or it offers no TLS.
    BackendTls,
    /// The backend accepts no connection, hangs up, or does not respond.
    BackendUnreachable,
    /// The backend responds to a login with a temporary failure.
    BackendError,
    /// The backend defers a delivery, and not for the user's quota.
    Deferred,
    /// The login has succeeded after a long time.
    Slow,
    /// The auth service fails.
    Auth,
    /// The user's home cannot be determined.
    UserMap,
    /// No backend takes the user.
    NoBackend,
    /// The ring has not decided the user's backend.
    Ring,
    /// The proxy has no lease.
    Fenced,
    /// The proxy has reached a limit.
    Limit,
    /// The proxy's spool cannot hold a message.
    Spool,
    /// A fault that a later release has added. Its users count, although this release cannot name it.
    #[serde(other)]
    Unknown,
}

impl Fault {
    /// Whether a client can cause the fault in its own login, by odd input or by a flood.
    pub fn is_provokable(self) -> bool {
        matches!(
            self,
            Fault::BackendUnreachable
                | Fault::BackendError
                | Fault::Slow
                | Fault::Auth
                | Fault::UserMap
                | Fault::Limit
        )
    }
}

/// What has become of a login, a delivery or a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UserOutcome {
    /// The user has got what it asked for.
    Served,
    /// The tier has failed a user who is known to exist, and no stranger has caused that.
    Failed(Fault),
    /// A real name has failed from a network that is new for its user, so a stranger may have caused the fault.
    FailedNewClient(Fault),
    /// The tier has failed a name that anybody may have invented.
    FailedUnproven(Fault),
}

impl UserOutcome {
    /// The fault behind a failure. `None`: the user was served.
    pub fn fault(self) -> Option<Fault> {
        match self {
            UserOutcome::Served => None,
            UserOutcome::Failed(fault)
            | UserOutcome::FailedNewClient(fault)
            | UserOutcome::FailedUnproven(fault) => Some(fault),
        }
    }
}

/// The users with one outcome in one protocol at one backend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeRow {
    /// `None`: no backend was involved.
    pub backend: Option<BackendId>,
    /// `imap`, `lmtp` and so on, or `lookup` for Dovecot's processes.
    pub protocol: String,
    /// What has become of the users.
    pub outcome: UserOutcome,
    /// For how many seconds users have been failing so, which may be far longer than [`WINDOW`].
    pub duration: u64,
    /// The distinct users.
    pub users: UserSample,
}

/// A login that a backend has rejected, from a network where its user has logged in before.
///
/// A rejection is no [`Fault`]: most are wrong passwords, or the sessions of one user who has too many.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectedLogin {
    /// The backend at which the login was rejected.
    pub backend: BackendId,
    /// The hash by which the user is sampled.
    pub user: u32,
    /// The client's IPv4 address, or its IPv6 /64.
    pub network: IpAddr,
    /// The seconds since the rejection.
    pub age: u64,
    /// The milliseconds since the first rejection after the user's last login. Zero from 1.2.0.
    #[serde(default)]
    pub rejected_for_ms: u64,
    /// The user had too many sessions. Otherwise the name or the password was rejected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_at_limit: bool,
}

/// The users whom a backend has had in its busiest hour, through one proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Regulars {
    /// The backend at which the users have last logged in.
    pub backend: BackendId,
    /// The users. Their ages mean nothing.
    pub users: UserSample,
    /// The last rejection of each sampled user since the backend's last login.
    pub rejected: Vec<RejectedLogin>,
}

/// The users from which [`Regulars`] are chosen. An upgrade transfers them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRegulars {
    /// The backend at which the users have last logged in.
    pub backend: BackendId,
    /// The hour of the backend's last login.
    pub current: StoredHour,
    /// The busiest hour before that.
    pub earlier: StoredHour,
}

/// The users who have logged in at a backend within one hour.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredHour {
    /// The beginning of the hour, in nanoseconds of the monotonic clock.
    pub began: u64,
    /// The users. Their ages mean nothing.
    pub users: UserSample,
    /// How many further sampled users have gone to other backends since.
    pub departed: u32,
}

/// A user who was rejected, and has not logged in since. An upgrade transfers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRejectedUser {
    /// The hash by which the user is sampled.
    pub user: u32,
    /// The first rejection, in nanoseconds of the monotonic clock.
    pub first: u64,
}

/// The last successful login at a backend. An upgrade transfers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredLastLogin {
    /// The backend that has accepted the login.
    pub backend: BackendId,
    /// The time, in nanoseconds of the monotonic clock.
    pub at: u64,
}

/// When a fault that still lasts began. An upgrade transfers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredOnset {
    /// `None`: no backend is involved.
    pub backend: Option<BackendId>,
    /// The protocol, as in [`OutcomeRow`].
    pub protocol: String,
    /// Why users fail.
    pub fault: Fault,
    /// The first failure, in nanoseconds of the monotonic clock.
    pub first: u64,
    /// The latest failure, by the same clock.
    pub last: u64,
}

/// The names and services that are known to exist. An upgrade transfers them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredProven {
    /// The hashes by which the users are sampled.
    pub names: Vec<u32>,
    /// The backends and protocols that have served somebody.
    pub services: Vec<(BackendId, String)>,
}

/// One shard of the fingerprints of users and their networks. An upgrade transfers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredClients {
    /// The key of the hash, which all shards share.
    pub key: u64,
    /// The top byte of the hashes in this shard.
    pub shard: u8,
    /// The sorted fingerprints of the latest logins.
    pub current: Vec<u32>,
    /// The sorted fingerprints of the generation before.
    pub previous: Vec<u32>,
}

/// A set of distinct users in bounded space: those with the smallest hashes, as in a k-minimum-values sketch.
///
/// A small set is exact. All proxies sample the same users, so a union counts nobody twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserSample {
    /// Users with a greater hash are left out.
    limit: u32,
    /// The hash of each user, and the seconds since its last outcome. Sorted by hash.
    ages: Vec<(u32, u64)>,
}

impl Default for UserSample {
    fn default() -> UserSample {
        UserSample {
            limit: u32::MAX,
            ages: Vec::new(),
        }
    }
}

impl UserSample {
    /// Users in a proxy's sample. The standard error of a larger count is 12 %.
    pub const CAPACITY: usize = 64;

    /// A sample of `ages`, which must have every user with a hash up to `limit`. A user keeps its lowest age.
    pub fn new(limit: u32, mut ages: Vec<(u32, u64)>) -> UserSample {
        ages.retain(|(user, _)| *user <= limit);
        ages.sort_unstable();
        ages.dedup_by_key(|(user, _)| *user);
        UserSample { limit, ages }
    }

    /// The users who are in any of the `samples`.
    pub fn union<'a>(samples: impl IntoIterator<Item = &'a UserSample>) -> UserSample {
        let mut all = UserSample::default();
        for sample in samples.into_iter().filter(|sample| !sample.is_empty()) {
            all.limit = all.limit.min(sample.limit);
            all.ages.extend(&sample.ages);
        }
        UserSample::new(all.limit, all.ages)
    }

    /// Whether no user is in the sample.
    pub fn is_empty(&self) -> bool {
        self.ages.is_empty()
    }

    /// Whether this user is among the sampled ones.
    pub fn contains(&self, user: u32) -> bool {
        self.ages
            .binary_search_by_key(&user, |(known, _)| *known)
            .is_ok()
    }

    /// The number of distinct users, estimated if some are left out. One sampled user never stands for several.
    pub fn count(&self) -> u64 {
        match self.ages.len() as u64 {
            1 => 1,
            sampled => (sampled << u32::BITS) / (u64::from(self.limit) + 1),
        }
    }

    /// The users for whose hash and age `is_kept` holds.
    #[must_use]
    pub fn filter(&self, is_kept: impl Fn(u32, u64) -> bool) -> UserSample {
        let ages = self.ages.iter().copied();
        UserSample {
            limit: self.limit,
            ages: ages.filter(|&(user, age)| is_kept(user, age)).collect(),
        }
    }

    /// The users who were seen less than `seconds` ago.
    #[must_use]
    pub fn within(&self, seconds: u64) -> UserSample {
        self.filter(|_, age| age < seconds)
    }

    /// The hash of each sampled user, and the seconds since its last outcome.
    pub fn ages(&self) -> impl Iterator<Item = (u32, u64)> {
        self.ages.iter().copied()
    }

    /// The seconds since the last outcome of a sampled user, or `u64::MAX`.
    pub fn lowest_age(&self) -> u64 {
        self.ages().map(|(_, age)| age).fold(u64::MAX, u64::min)
    }

    /// The seconds that these users are to be judged by: the busier they are, the sooner a change shows.
    pub fn period(&self) -> u64 {
        let is_busy = |&(seconds, users): &(u64, u64)| self.within(seconds).count() >= users;
        let shortest = SHORT_PERIODS.into_iter().find(is_busy);
        shortest.map_or(WINDOW, |(seconds, _)| seconds)
    }

    /// The fewest seconds that have enough of these users for a short period, or else [`WINDOW`].
    ///
    /// The beginning of [`UserSample::period`] moves back when traffic dips. The beginning of this time never does.
    pub fn horizon(&self) -> u64 {
        let has_enough = |&seconds: &u64| {
            let count = self.within(seconds).count();
            SHORT_PERIODS
                .iter()
                .any(|&(shortest, users)| seconds >= shortest && count >= users)
        };
        (HOLD..WINDOW).find(has_enough).unwrap_or(WINDOW)
    }

    /// Keeps at most `capacity` users, which makes the count less exact.
    pub fn thin(&mut self, capacity: usize) {
        if let Some((first_dropped, _)) = self.ages.get(capacity) {
            self.limit = first_dropped.saturating_sub(1);
            self.ages.truncate(capacity);
        }
    }
}

/// The hash by which a mailbox is sampled. Proxies of all versions must agree on it.
///
/// The user hash does not serve, since `director_username_hash` may give a whole domain one value.
pub fn sample_hash(mailbox: &[u8]) -> u32 {
    /// 2^64 divided by the golden ratio, as in Fibonacci hashing.
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    const CASE_BITS: u64 = u64::from_le_bytes([0x20; 8]);
    let mix = |hash: u64| (hash ^ (hash >> 32)).wrapping_mul(MULTIPLIER);
    let (words, rest) = mailbox.as_chunks();
    let last = rest
        .iter()
        .fold(0, |word, byte| word << 8 | u64::from(*byte));
    let words = words
        .iter()
        .map(|word| u64::from_le_bytes(*word))
        .chain([last]);
    let hash = words.fold(0, |hash, word| mix(hash ^ (word | CASE_BITS)));
    (mix(hash) >> 32) as u32
}
