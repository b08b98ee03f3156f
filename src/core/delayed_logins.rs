//! Addresses at which many right passwords have waited, as at a webmail that does not name its clients.
//!
//! Such logins succeed, and the limits of an address are intended, so no other rule notices them. Only logins that the
//! backend has accepted count. Guesses never do.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::Mono;

/// A shorter wait is an ordinary queue. The first wrong password delays an address this long.
pub const LEAST_WAIT: Duration = Duration::from_secs(2);
/// A wait counts for as long as a wrong password does.
pub const WINDOW: Duration = Duration::from_mins(10);
/// A household has fewer users.
const MANY_USERS: usize = 5;
/// Most remembered users of one address. The count stops there.
const MAX_USERS: usize = 100;
/// Most remembered addresses. The one with the fewest users makes room.
const MAX_ADDRESSES: usize = 64;

#[derive(Clone, Copy, Debug)]
struct Wait {
    ended: Mono,
    length: Duration,
}

/// The last wait of each user, by address.
#[derive(Debug, Default)]
pub struct DelayedLogins(BTreeMap<IpAddr, BTreeMap<u32, Wait>>);

/// An address at which many users have waited within [`WINDOW`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DelayedAddress {
    /// An IPv4 address, or the start of an IPv6 /64.
    pub address: IpAddr,
    /// How many users have waited, at least.
    pub users: usize,
    /// The longest of their last waits.
    pub longest: Duration,
}

impl DelayedLogins {
    /// Records a successful login that has waited for [`LEAST_WAIT`] or longer behind other logins of its address.
    /// `user` is a hash of the mailbox.
    pub fn record(&mut self, address: IpAddr, user: u32, length: Duration, now: Mono) {
        self.expire(now);
        if self.0.len() >= MAX_ADDRESSES && !self.0.contains_key(&address) {
            let smallest = self.0.iter().min_by_key(|(_, users)| users.len());
            if let Some((&smallest, _)) = smallest {
                self.0.remove(&smallest);
            }
        }
        let users = self.0.entry(address).or_default();
        users.insert(user, Wait { ended: now, length });
        if users.len() > MAX_USERS {
            let oldest = users.iter().min_by_key(|(_, wait)| wait.ended);
            if let Some((&oldest, _)) = oldest {
                users.remove(&oldest);
            }
        }
    }

    /// The address at which the most users have waited, if they are many.
    pub fn worst(&mut self, now: Mono) -> Option<DelayedAddress> {
        self.expire(now);
        let (&address, users) = self.0.iter().max_by_key(|(_, users)| users.len())?;
        let longest = users.values().map(|wait| wait.length).max()?;
        (users.len() >= MANY_USERS).then_some(DelayedAddress {
            address,
            users: users.len(),
            longest,
        })
    }

    fn expire(&mut self, now: Mono) {
        self.0.retain(|_, users| {
            users.retain(|_, wait| now.duration_since(wait.ended) < WINDOW);
            !users.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEBMAIL: [u8; 4] = [10, 6, 0, 2];

    #[test]
    fn five_users_of_one_address_count_for_ten_minutes() {
        let mut logins = DelayedLogins::default();
        for user in [1, 2, 3, 4, 4, 4] {
            logins.record(WEBMAIL.into(), user, LEAST_WAIT, Mono(0));
        }
        logins.record([192, 0, 2, 1].into(), 5, LEAST_WAIT, Mono(0));
        assert_eq!(logins.worst(Mono(0)), None);

        let longest = Duration::from_secs(15);
        logins.record(WEBMAIL.into(), 5, longest, Mono(1));
        let expected = DelayedAddress {
            address: WEBMAIL.into(),
            users: 5,
            longest,
        };
        assert_eq!(logins.worst(Mono(1)), Some(expected));
        assert_eq!(logins.worst(Mono(0) + WINDOW), None);
    }

    #[test]
    fn a_flood_of_addresses_or_users_is_bounded_and_hides_no_webmail() {
        let mut logins = DelayedLogins::default();
        for user in 0..=255 {
            logins.record(WEBMAIL.into(), user, LEAST_WAIT, Mono(0));
        }
        for host in 0..=255 {
            logins.record([192, 0, 2, host].into(), 1, LEAST_WAIT, Mono(0));
        }
        assert_eq!(logins.0.len(), MAX_ADDRESSES);
        let worst = logins.worst(Mono(0)).expect("an address");
        assert_eq!((worst.address, worst.users), (WEBMAIL.into(), MAX_USERS));
    }
}
