//! Networks whose clients are turned away for a while.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use homing_wire::carry_over::StoredBan;
use ipnet::IpNet;

/// Most bans at a time; of more the one that ends first goes.
const MAX: usize = 10_000;

/// Why a network is turned away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ban {
    /// Since when, seconds since 1970.
    pub since: u64,
    /// Until when, on the clock of the caller.
    pub until: Duration,
    /// In the words of who ordered it.
    pub why: String,
    /// Who ordered it.
    pub by: String,
}

impl Ban {
    /// The form that is valid in another process. `now` and `wall` are the same moment: on the clock of the caller, and in
    /// seconds since 1970.
    pub fn to_stored(&self, network: IpNet, now: Duration, wall: u64) -> StoredBan {
        let left = self.until.saturating_sub(now) + Duration::from_millis(500);
        StoredBan {
            address: network.network(),
            prefix: network.prefix_len(),
            since: self.since,
            expires: wall + left.as_secs(),
            why: self.why.clone(),
            by: self.by.clone(),
        }
    }

    /// The reverse of [`Ban::to_stored`]. `None`: it has expired, or names no network.
    pub fn from_stored(stored: StoredBan, now: Duration, wall: u64) -> Option<(IpNet, Ban)> {
        let left = stored.expires.checked_sub(wall).filter(|it| *it > 0)?;
        let ban = Ban {
            since: stored.since,
            until: now.checked_add(Duration::from_secs(left))?,
            why: stored.why,
            by: stored.by,
        };
        Some((IpNet::new(stored.address, stored.prefix).ok()?, ban))
    }
}

/// The banned networks. A search takes one step for each length of prefix among them.
#[derive(Clone, Debug, Default)]
pub struct Bans {
    networks: BTreeMap<IpNet, Ban>,
    /// Lengths of the prefixes that there are, or were: a client is looked for with each.
    lengths: BTreeSet<u8>,
}

impl Bans {
    /// Turns a network away, from now on or for another time than before.
    pub fn add(&mut self, network: IpNet, ban: Ban, now: Duration) {
        if self.networks.len() >= MAX {
            self.networks.retain(|_, ban| ban.until > now);
        }
        if self.networks.len() >= MAX {
            let first = self.networks.iter().min_by_key(|(_, ban)| ban.until);
            if let Some(first) = first.map(|(&network, _)| network) {
                self.networks.remove(&first);
            }
        }
        self.lengths.insert(network.prefix_len());
        self.networks.insert(network.trunc(), ban);
    }

    /// Turns it away no longer. `false`: it was not turned away.
    pub fn end(&mut self, network: IpNet) -> bool {
        let was_there = self.networks.remove(&network.trunc()).is_some();
        if self.networks.is_empty() {
            self.lengths.clear();
        }
        was_there
    }

    /// Whether this client is turned away.
    pub fn has(&self, client: IpAddr, now: Duration) -> bool {
        let client = client.to_canonical();
        let mut networks = self.lengths.iter().filter_map(|&length| {
            let network = IpNet::new(client, length).ok()?;
            self.networks.get(&network.trunc())
        });
        networks.any(|ban| ban.until > now)
    }

    /// Those that have not ended.
    pub fn iter(&self, now: Duration) -> impl Iterator<Item = (IpNet, &Ban)> {
        let live = self.networks.iter().filter(move |(_, ban)| ban.until > now);
        live.map(|(&network, ban)| (network, ban))
    }
}

/// Whether two networks have an address in common.
pub fn overlap(one: IpNet, other: IpNet) -> bool {
    one.contains(&other) || other.contains(&one)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ban(until: u64) -> Ban {
        Ban {
            since: 0,
            until: Duration::from_secs(until),
            why: String::new(),
            by: "ann".to_owned(),
        }
    }

    fn net(text: &str) -> IpNet {
        text.parse().unwrap()
    }

    #[test]
    fn clients_are_turned_away_until_their_ban_ends() {
        let mut bans = Bans::default();
        let now = Duration::from_secs(1);
        let is_banned = |bans: &Bans, client: &str, at: u64| {
            bans.has(client.parse().unwrap(), Duration::from_secs(at))
        };
        bans.add(net("192.0.2.7/32"), ban(10), now);
        bans.add(net("2001:db8:0:1::/64"), ban(20), now);
        assert!(is_banned(&bans, "::ffff:192.0.2.7", 9));
        assert!(!is_banned(&bans, "192.0.2.7", 10));
        assert!(!is_banned(&bans, "192.0.2.8", 1));
        assert!(is_banned(&bans, "2001:db8:0:1::99", 10));
        assert!(!is_banned(&bans, "2001:db8:0:2::99", 10));
        // The last order counts.
        bans.add(net("192.0.2.7/32"), ban(30), now);
        assert!(is_banned(&bans, "192.0.2.7", 29));
        assert_eq!(bans.iter(Duration::from_secs(25)).count(), 1);
        assert!(bans.end(net("192.0.2.7/32")));
        assert!(!bans.end(net("192.0.2.7/32")));
        assert!(!is_banned(&bans, "192.0.2.7", 2));
    }

    #[test]
    fn there_are_never_too_many() {
        let mut bans = Bans::default();
        for number in 0..=MAX as u32 {
            let ip = std::net::Ipv4Addr::from(0x0a00_0000 + number);
            bans.add(
                IpAddr::V4(ip).into(),
                ban(100 + u64::from(number)),
                Duration::ZERO,
            );
        }
        assert_eq!(bans.iter(Duration::ZERO).count(), MAX);
        assert!(!bans.has([10, 0, 0, 0].into(), Duration::ZERO));
    }

    #[test]
    fn networks_overlap_in_either_way() {
        assert!(overlap(net("10.0.0.0/8"), net("10.3.0.0/24")));
        assert!(overlap(net("10.3.0.0/24"), net("10.0.0.0/8")));
        assert!(!overlap(net("10.3.0.0/24"), net("10.3.1.0/24")));
        assert!(!overlap(net("0.0.0.0/0"), net("::/0")));
    }
}
