//! Networks whose clients operators have had turned away, for all threads.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use homing_mail::bans::{Ban, Bans, overlap};
use ipnet::IpNet;

use homing_core::Mono;
use homing_net::clock;
use homing_settings::SharedConfig;
use homing_wire::admin::{BanRow, Network, Reply};
use homing_wire::carry_over::StoredBan;

/// The bans that all mail threads read without a lock.
#[derive(Debug, Default)]
pub struct Banned {
    bans: ArcSwap<Bans>,
    /// How many bans were added.
    added: AtomicU64,
    config: SharedConfig,
}

impl Banned {
    pub(super) fn new(config: SharedConfig) -> Banned {
        Banned {
            config,
            ..Banned::default()
        }
    }

    /// Whether a network that is never banned passes `test`. A ban there would hit all clients behind one address.
    fn is_trusted(&self, test: impl Fn(&IpNet) -> bool) -> bool {
        let config = self.config.load();
        let lists = [
            &config.mail_unlimited_networks,
            &config.haproxy_trusted_networks,
            &config.login_trusted_networks,
        ];
        lists.into_iter().flatten().any(test)
    }

    /// Bans a network on behalf of the operator `by`. [`Reply::Trusted`]: it overlaps one that is never banned.
    pub fn add(&self, network: IpNet, seconds: u32, why: &str, by: &str) -> Reply {
        if self.is_trusted(|it| overlap(*it, network)) {
            return Reply::Trusted;
        }
        let now = now();
        let ban = Ban {
            since: clock::wall().0,
            until: now + Duration::from_secs(seconds.into()),
            why: why.to_owned(),
            by: by.to_owned(),
        };
        self.bans.rcu(|bans| {
            let mut bans = Bans::clone(bans);
            bans.add(network, ban.clone(), now);
            bans
        });
        self.added.fetch_add(1, Ordering::Release);
        Reply::Ok
    }

    /// Ends a ban. [`Reply::NotFound`]: there is none of exactly this network.
    pub fn end(&self, network: IpNet) -> Reply {
        let mut was_there = false;
        self.bans.rcu(|bans| {
            let mut bans = Bans::clone(bans);
            was_there = bans.end(network);
            bans
        });
        match was_there {
            true => Reply::Ok,
            false => Reply::NotFound,
        }
    }

    /// The bans that have not ended, for another process.
    pub fn stored(&self) -> Vec<StoredBan> {
        let (now, wall) = (now(), clock::wall().0);
        let stored = |(network, ban): (IpNet, &Ban)| ban.to_stored(network, now, wall);
        self.bans.load().iter(now).map(stored).collect()
    }

    /// Adds the bans of another process, unless they have expired.
    pub fn restore(&self, stored: Vec<StoredBan>) {
        let (now, wall) = (now(), clock::wall().0);
        let restore = |it| Ban::from_stored(it, now, wall);
        let restored: Vec<_> = stored.into_iter().filter_map(restore).collect();
        self.bans.rcu(|bans| {
            let mut bans = Bans::clone(bans);
            for (network, ban) in &restored {
                bans.add(*network, ban.clone(), now);
            }
            bans
        });
        self.added.fetch_add(1, Ordering::Release);
    }

    /// The number of the last ban: with a new one, clients may be turned away who are connected.
    pub(super) fn last(&self) -> u64 {
        self.added.load(Ordering::Acquire)
    }

    /// Whether this client is turned away.
    pub(super) fn has(&self, client: IpAddr, now: Mono) -> bool {
        let bans = self.bans.load();
        bans.has(client, Duration::from_nanos(now.0))
            && !self.is_trusted(|it| it.contains(&client.to_canonical()))
    }

    /// The bans that have not ended, in the order of their networks.
    pub fn rows(&self) -> Vec<BanRow> {
        let now = now();
        let row = |(network, ban): (IpNet, &Ban)| BanRow {
            network: Network(network),
            since: ban.since,
            seconds_left: (ban.until - now).as_secs() + 1,
            why: ban.why.clone(),
            by: ban.by.clone(),
        };
        self.bans.load().iter(now).map(row).collect()
    }
}

fn now() -> Duration {
    Duration::from_nanos(clock::mono().0)
}
