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
                users: UserSample::default(),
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
        for hour in [&mut self.current, &mut self.earlier] {
            hour.users = hour.users.filter(|user, _| is_kept(user));
        }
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
pub struct RegularUsers(BTreeMap<BackendId, OfBackend>);

impl RegularUsers {
    /// Adds the logins among these `rows`. A user leaves all other backends, or a failover would double the measure.
    pub fn learn(&mut self, rows: &[OutcomeRow], now: Mono) {
        let logins = rows
            .iter()
            .filter(|row| row.outcome == UserOutcome::Served && row.protocol != DELIVERY)
            .filter_map(|row| Some((row.backend?, &row.users)));
        let mut latest = BTreeMap::new();
        for (backend, users) in logins {
            for (user, age) in users.ages() {
                let known = latest.entry(user).or_insert((age, backend));
                *known = (age, backend).min(*known);
            }
            if self.0.len() < MAX_BACKENDS || self.0.contains_key(&backend) {
                self.0.entry(backend).or_default().add(users, now);
            }
        }
        if latest.is_empty() {
            return;
        }
        self.0.retain(|id, backend| {
            backend.retain(|user| latest.get(&user).is_none_or(|(_, at)| at == id));
            now.duration_since(backend.current.began) < WEEK
        });
    }

    /// Notes a rejected login, if its user is a regular one at this backend.
    pub fn record_rejection(&mut self, backend: BackendId, login: FailedLogin) {
        if let Some(backend) = self.0.get_mut(&backend).filter(|it| it.has(login.user)) {
            backend.rejections.insert(login.user, login);
        }
    }

    /// Forgets the rejections at a backend.
    pub fn forget_rejections(&mut self, backend: BackendId) {
        if let Some(backend) = self.0.get_mut(&backend) {
            backend.rejections.clear();
        }
    }

    /// The regular users of a backend, and their rejections after its `last_login`.
    pub fn report(&self, id: BackendId, last_login: Mono, now: Mono) -> Option<Regulars> {
        let backend = self.0.get(&id)?;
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
        };
        let backends = self.0.iter().map(|(&id, backend)| StoredRegulars {
            backend: id,
            current: stored(&backend.current),
            earlier: stored(&backend.earlier),
        });
        backends.collect()
    }

    /// Goes on with a backend's users from the process before.
    pub fn resume(&mut self, stored: StoredRegulars) {
        let hour = |StoredHour { began, users }| Hour {
            began: Mono(began),
            users,
        };
        let backend = OfBackend {
            current: hour(stored.current),
            earlier: hour(stored.earlier),
            rejections: BTreeMap::new(),
        };
        self.0.insert(stored.backend, backend);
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

    impl RegularUsers {
        fn serve(&mut self, protocol: &str, number: u8, users: Range<u32>, hour: u64) {
            let row = OutcomeRow {
                backend: Some(backend(number)),
                protocol: protocol.to_owned(),
                outcome: UserOutcome::Served,
                duration: 0,
                users: UserSample::new(u32::MAX, users.map(|user| (user, 0)).collect()),
            };
            self.learn(&[row], at(hour));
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
    fn the_users_of_a_failover_count_only_until_they_go_back() {
        let mut users = RegularUsers::default();
        users.serve("imap", 1, 0..20, 1);
        users.serve("imap", 2, 10..20, 5);
        assert_eq!([users.count(1), users.count(2)], [10, 10]);
    }
}
