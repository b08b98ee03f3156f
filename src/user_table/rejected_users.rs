//! Since when each user has been rejected without logging in. This tells a closed account from a new failure.
//!
//! The table is a set-associative cache. Every successful login looks into it, so that takes no lock.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use homing_core::Mono;
use homing_wire::outcomes::StoredRejectedUser;
use parking_lot::Mutex;

/// With [`WAYS`], room for 32,768 users in 700 KB. A site with more rejected devices is never without logins.
const BUCKETS: usize = 4096;
/// The users in one bucket. The one who has not tried for longest gives way to a further one.
const WAYS: usize = 8;
/// Marks a free place. A user with this hash is never remembered.
const FREE: u32 = 0;

/// The first and the latest rejection of a user.
#[derive(Clone, Copy, Default)]
struct RejectionTimes {
    first: Mono,
    last: Mono,
}

#[derive(Default)]
struct Bucket {
    /// A place is taken only under the lock of `times`, and is freed without it.
    users: [AtomicU32; WAYS],
    times: Mutex<[RejectionTimes; WAYS]>,
}

impl Bucket {
    fn way_of(&self, user: u32) -> Option<usize> {
        self.users
            .iter()
            .position(|known| known.load(Relaxed) == user)
    }
}

/// The users whose last login at this proxy was rejected, by their hashes. The first rejection allocates the table.
#[derive(Default)]
pub(crate) struct RejectedUsers(OnceLock<Box<[Bucket]>>);

impl RejectedUsers {
    /// Notes a rejection. Returns the time of the first one since the user's last login.
    pub fn record(&self, user: u32, now: Mono) -> Mono {
        self.0
            .get_or_init(|| (0..BUCKETS).map(|_| Bucket::default()).collect());
        let Some(bucket) = self.bucket(user) else {
            return now;
        };
        let mut times = bucket.times.lock();
        if let Some(way) = bucket.way_of(user) {
            times[way].last = now;
            return times[way].first;
        }
        let stalest = (0..WAYS).min_by_key(|&way| times[way].last);
        let way = bucket.way_of(FREE).or(stalest).unwrap_or(0);
        times[way] = RejectionTimes {
            first: now,
            last: now,
        };
        bucket.users[way].store(user, Relaxed);
        now
    }

    /// The time of the first rejection since the user's last login.
    pub fn first_rejection(&self, user: u32) -> Option<Mono> {
        let bucket = self.bucket(user)?;
        let times = bucket.times.lock();
        Some(times[bucket.way_of(user)?].first)
    }

    /// Forgets a user who has logged in. Takes no lock, and allocates nothing.
    #[inline]
    pub fn forget(&self, user: u32) {
        if let Some(bucket) = self.bucket(user)
            && let Some(way) = bucket.way_of(user)
        {
            // Another user may have taken the place meanwhile, and keeps it.
            let _ = bucket.users[way].compare_exchange(user, FREE, Relaxed, Relaxed);
        }
    }

    /// A copy for the next process.
    pub fn stored(&self) -> Vec<StoredRejectedUser> {
        let places = self
            .0
            .get()
            .into_iter()
            .flatten()
            .flat_map(|bucket| &bucket.users);
        let stored = places.filter_map(|place| {
            let user = place.load(Relaxed);
            let first = self.first_rejection(user)?.0;
            Some(StoredRejectedUser { user, first })
        });
        stored.collect()
    }

    #[inline]
    fn bucket(&self, user: u32) -> Option<&Bucket> {
        let buckets = self.0.get().filter(|_| user != FREE)?;
        buckets.get(user as usize % BUCKETS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_that_keeps_trying_outlasts_any_number_of_users_who_do_not() {
        let users = RejectedUsers::default();
        for turn in 1..100 {
            assert_eq!(users.record(1, Mono(turn.into())), Mono(1));
            users.record(1 + turn * BUCKETS as u32, Mono(turn.into()));
        }
        assert_eq!(users.stored().len(), WAYS);
    }
}
