//! Whether one address hides all clients: that of a load balancer or proxy that does not name them. Then one person who
//! guesses passwords delays everybody, and no ban can tell them apart.

use std::collections::BTreeSet;
use std::net::IpAddr;

/// The rule looks at this many logins in a row. A busy proxy has them in a minute, one with a hundred users within a day.
const LOGINS: u32 = 1000;
/// This many of the examined logins may come from elsewhere: monitoring, and administrators who go round the load
/// balancer. Where webmail has most of the logins, phones and programs at home have more than one in a hundred.
const STRAYS: u32 = 10;
/// The examined logins must be of at least this many users. Webmail logs in at each click, so that a few users make a
/// thousand logins; and where there are fewer, few people delay each other.
const USERS: usize = 100;

/// Looks at the logins of a proxy, until it has found such an address. Its size has a bound.
#[derive(Debug, Default)]
pub struct ProxyDetector {
    /// Where the first of these logins came from.
    address: Option<IpAddr>,
    logins: u32,
    strays: u32,
    /// The hashes of the users who logged in; no more than [`USERS`].
    users: BTreeSet<u32>,
    is_found: bool,
}

impl ProxyDetector {
    /// A user with this hash has logged in from there. Returns whether that address hides all clients: once.
    pub fn is_found(&mut self, client: IpAddr, user: u32) -> bool {
        if self.is_found {
            return false;
        }
        let is_stray = self.address.is_some_and(|known| known != client);
        self.strays += u32::from(is_stray);
        if self.address.is_none() || self.strays > STRAYS || self.logins >= LOGINS {
            *self = ProxyDetector {
                address: Some(client),
                ..ProxyDetector::default()
            };
        } else if is_stray {
            self.logins += 1;
            return false;
        }
        self.logins += 1;
        if self.users.len() < USERS {
            self.users.insert(user);
        }
        self.is_found = self.logins >= LOGINS && self.users.len() >= USERS;
        self.is_found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether an address is found in 5,000 logins. `client`: the last byte of the address of each, by its number.
    fn found(users: u32, client: impl Fn(u32) -> u8) -> Option<u8> {
        let mut hidden = ProxyDetector::default();
        let mut found = (0..5000).filter(|&number| {
            let client = IpAddr::from([192, 0, 2, client(number)]);
            hidden.is_found(client, number % users)
        });
        let first = found.next().map(&client);
        assert_eq!(found.next(), None, "it is told once");
        first
    }

    #[test]
    fn a_load_balancer_that_names_nobody_is_found() {
        assert_eq!(found(5000, |_| 1), Some(1));
        assert_eq!(found(100, |_| 1), Some(1));
        // Monitoring, at the very beginning too.
        let watched = |number| if number % 200 == 0 { 9 } else { 1 };
        assert_eq!(found(5000, watched), Some(1));
    }

    #[test]
    fn sites_whose_clients_are_seen_are_left_in_peace() {
        // Webmail of a small site.
        assert_eq!(found(99, |_| 1), None);
        // Webmail of a large one, where some have a phone.
        let mixed = |number: u32| match number % 50 {
            0 => (number / 50) as u8,
            _ => 255,
        };
        assert_eq!(found(5000, mixed), None);
        assert_eq!(found(5000, |number| number as u8), None);
    }
}
