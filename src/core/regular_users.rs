//! A sample of the users whom each backend has in its busiest hour. It tells closed accounts from an emptied passdb.
//!
//! Behind an auth cache an emptied passdb loses its users one by one. Each is rejected while another still logs in, and so
//! looks like a closed account. But no site closes most of a backend's accounts at once. The measure is the busiest hour,
//! since the phones of closed accounts may be the only clients at night.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_wire::identity::BackendId;
use homing_wire::outcomes::{
    OutcomeRow, Regulars, StoredHour, StoredRegulars, UserOutcome, UserSample,
};

use crate::Mono;
use crate::outcomes::{DELIVERY, MAX_BACKENDS};
use crate::rejected_logins::FailedLogin;

const HOUR: Duration = Duration::from_hours(1);
/// The busiest hour counts for so long, which outlasts a long weekend.
const WEEK: Duration = Duration::from_hours(7 * 24);

/// The users who have logged in within one hour, and not at another backend since.
#[derive(Clone, Debug, Default)]
struct Hour {
    began: Mono,
    users: UserSample,
    /// How many sampled users have gone to other backends.
    departed: u32,
}

impl Hour {
    /// Drops the users who have gone, and all once a quarter has. Closed accounts log in nowhere else, so after a drain
    /// they would be the only ones left.
    fn retain(&mut self, is_kept: impl Fn(u32) -> bool) {
        let sampled = |users: &UserSample| users.ages().count() as u32;
        let before = sampled(&self.users);
        self.users = self.users.filter(|user, _| is_kept(user));
        let left = sampled(&self.users);
        self.departed = self.departed.saturating_add(before - left);
        if self.departed > left / 3 {
            *self = Hour {
                began: self.began,
                ..Hour::default()
            };
        }
    }
}

#[derive(Debug, Default)]
struct OfBackend {
    current: Hour,
    /// The busiest of the hours that have ended.
    earlier: Hour,
    /// The last rejection of each user of the two hours.
    rejections: BTreeMap<u32, FailedLogin>,
}

impl OfBackend {
    fn add(&mut self, users: &UserSample, now: Mono) {
        if self.current.users.is_empty() || now.duration_since(self.current.began) >= HOUR {
            let next = Hour {
                began: now,
                ..Hour::default()
            };
            let ended = std::mem::replace(&mut self.current, next);
            if ended.users.count() >= self.earlier.users.count()
                || now.duration_since(self.earlier.began) >= WEEK
            {
                self.earlier = ended;
            }
        }
        self.current.users = UserSample::union([&self.current.users, users]);
        self.current.users.thin(UserSample::CAPACITY);
    }

    fn retain(&mut self, is_kept: impl Fn(u32) -> bool) {
        self.current.retain(&is_kept);
        self.earlier.retain(&is_kept);
        let mut rejections = std::mem::take(&mut self.rejections);
        rejections.retain(|&user, _| self.has(user));
        self.rejections = rejections;
    }

    fn has(&self, user: u32) -> bool {
        self.current.users.contains(user) || self.earlier.users.contains(user)
    }

    fn busiest(&self) -> &UserSample {
        std::cmp::max_by_key(&self.earlier.users, &self.current.users, |users| {
            users.count()
        })
    }
}

/// The regular users of each backend, as far as they log in through this proxy.
#[derive(Debug, Default)]
pub struct RegularUsers {
    backends: BTreeMap<BackendId, OfBackend>,
    /// When logins were last added. Rows repeat them for a minute, which must not refill a sample that has begun again.
    learnt: Option<Mono>,
}

impl RegularUsers {
    /// Adds the logins among these `rows`. A user leaves all other backends, or a failover would double the measure.
    pub fn learn(&mut self, rows: &[OutcomeRow], now: Mono) {
        let logins = rows
            .iter()
            .filter(|row| row.outcome == UserOutcome::Served && row.protocol != DELIVERY)
            .filter_map(|row| Some((row.backend?, &row.users)));
        let mut latest = BTreeMap::new();
        for (backend, users) in logins.clone() {
            for (user, age) in users.ages() {
                let known = latest.entry(user).or_insert((age, backend));
                *known = (age, backend).min(*known);
            }
        }
        if latest.is_empty() {
            return;
        }
        let is_at = |user, id| latest.get(&user).is_none_or(|(_, at)| *at == id);
        self.backends.retain(|&id, backend| {
            backend.retain(|user| is_at(user, id));
            now.duration_since(backend.current.began) < WEEK
        });
        // Ages are whole seconds.
        let since = |learnt| now.duration_since(learnt).as_secs() + 2;
        let new = self.learnt.replace(now).map_or(u64::MAX, since);
        for (id, users) in logins {
            if self.backends.len() < MAX_BACKENDS || self.backends.contains_key(&id) {
                let users = users.filter(|user, age| age < new && is_at(user, id));
                self.backends.entry(id).or_default().add(&users, now);
            }
        }
    }

    /// Notes a rejected login, if its user is a regular one at this backend.
    pub fn record_rejection(&mut self, backend: BackendId, login: FailedLogin) {
        if let Some(backend) = self
            .backends
            .get_mut(&backend)
            .filter(|it| it.has(login.user))
        {
            backend.rejections.insert(login.user, login);
        }
    }

    /// Forgets the rejections at a backend.
    pub fn forget_rejections(&mut self, backend: BackendId) {
        if let Some(backend) = self.backends.get_mut(&backend) {
            backend.rejections.clear();
        }
    }

    /// The regular users of a backend, and their rejections after its `last_login`.
    pub fn report(&self, id: BackendId, last_login: Mono, now: Mono) -> Option<Regulars> {
        let backend = self.backends.get(&id)?;
        let rejected = backend.rejections.values();
        let rejected = rejected.filter(|login| login.at >= last_login);
        Some(Regulars {
            backend: id,
            users: backend.busiest().clone(),
            rejected: rejected.map(|login| login.reported(id, now)).collect(),
        })
    }

    /// A copy for the next process. That one sees the rejections when their users try again.
    pub fn stored(&self) -> Vec<StoredRegulars> {
        let stored = |hour: &Hour| StoredHour {
            began: hour.began.0,
            users: hour.users.clone(),
            departed: hour.departed,
        };
        let backends = self.backends.iter().map(|(&id, backend)| StoredRegulars {
            backend: id,
            current: stored(&backend.current),
            earlier: stored(&backend.earlier),
        });
        backends.collect()
    }

    /// Goes on with a backend's users from the process before.
    pub fn resume(&mut self, stored: StoredRegulars) {
        let hour = |stored: StoredHour| Hour {
            began: Mono(stored.began),
            users: stored.users,
            departed: stored.departed,
        };
        let backend = OfBackend {
            current: hour(stored.current),
            earlier: hour(stored.earlier),
            rejections: BTreeMap::new(),
        };
        self.backends.insert(stored.backend, backend);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn backend(number: u8) -> BackendId {
        [192, 0, 2, number].into()
    }

    fn at(hour: u64) -> Mono {
        Mono(hour * 3600 * Mono::SECOND)
    }

    fn served(protocol: &str, number: u8, users: Range<u32>, age: u64) -> OutcomeRow {
        OutcomeRow {
            backend: Some(backend(number)),
            protocol: protocol.to_owned(),
            outcome: UserOutcome::Served,
            duration: 0,
            users: UserSample::new(u32::MAX, users.map(|user| (user, age)).collect()),
        }
    }

    impl RegularUsers {
        fn serve(&mut self, protocol: &str, number: u8, users: Range<u32>, hour: u64) {
            self.learn(&[served(protocol, number, users, 0)], at(hour));
        }

        fn count(&self, number: u8) -> u64 {
            let report = self.report(backend(number), at(0), at(0));
            report.map_or(0, |report| report.users.count())
        }
    }

    #[test]
    fn the_busiest_hour_counts_for_a_week() {
        let mut users = RegularUsers::default();
        users.serve("imap", 1, 0..12, 1);
        users.serve("pop3", 1, 8..20, 1);
        users.serve("lmtp", 1, 0..60, 1);
        for hour in 2..=168 {
            users.serve("imap", 1, 0..3, hour);
            assert_eq!(users.count(1), 20, "hour {hour}");
        }
        users.serve("imap", 1, 0..3, 169);
        assert_eq!(users.count(1), 3);
    }

    #[test]
    fn a_user_counts_only_at_its_last_backend() {
        let mut users = RegularUsers::default();
        users.serve("imap", 1, 0..20, 1);
        users.serve("imap", 2, 15..20, 5);
        assert_eq!([users.count(1), users.count(2)], [15, 5]);
    }

    #[test]
    fn the_closed_accounts_that_a_drain_leaves_behind_are_no_regular_users() {
        let mut users = RegularUsers::default();
        users.serve("imap", 1, 0..35, 1);
        users.serve("imap", 1, 5..7, 2);
        for user in 5..35 {
            users.serve("imap", 2, user..user + 1, 5);
        }
        assert_eq!([users.count(1), users.count(2)], [0, 30]);
    }

    #[test]
    fn logins_of_just_before_a_drain_do_not_refill_the_sample() {
        let mut users = RegularUsers::default();
        users.learn(&[served("imap", 1, 0..35, 5)], at(1));
        let rows = [served("imap", 1, 0..35, 10), served("imap", 2, 5..35, 0)];
        users.learn(&rows, at(1) + Duration::from_secs(5));
        assert_eq!([users.count(1), users.count(2)], [0, 30]);
    }
}
