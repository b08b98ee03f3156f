//! The ring's bans, as the mail threads read them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ipnet::IpNet;
use parking_lot::{Mutex, MutexGuard};

use homing_core::Mono;
use homing_core::bans::Bans;
use homing_core::records::{RecordKind, Records};
use homing_mail::penalty::network;
use homing_os::clock;
use homing_settings::SharedConfig;

/// An address gets one log line in this time, so that a busy one hides no other.
const LOG_PERIOD: Duration = Duration::from_mins(1);
/// Most lines in that time.
const MAX_LOGGED: usize = 100;

/// The banned clients that the log has named lately. An IPv6 client counts with its /64.
#[derive(Debug, Default)]
struct Logged {
    since: Mono,
    clients: BTreeSet<IpAddr>,
}

impl Logged {
    fn allows(&mut self, client: IpAddr, now: Mono) -> bool {
        if self.clients.is_empty() || now.duration_since(self.since) >= LOG_PERIOD {
            self.since = now;
            self.clients.clear();
        }
        self.clients.len() < MAX_LOGGED && self.clients.insert(network(client))
    }
}

/// The bans that all mail threads read without a lock.
#[derive(Debug, Default)]
pub struct Banned {
    /// The bans, with the version of their records.
    bans: ArcSwap<(u64, Bans)>,
    config: SharedConfig,
    logged: Mutex<Logged>,
}

impl Banned {
    pub(crate) fn new(config: SharedConfig) -> Banned {
        Banned {
            config,
            ..Banned::default()
        }
    }

    /// Whether a network has addresses that are never banned. A ban there would hit all clients behind one address.
    pub fn is_trusted(&self, network: IpNet) -> bool {
        let config = self.config.load();
        let lists = [
            &config.mail_unlimited_networks,
            &config.haproxy_trusted_networks,
            &config.login_trusted_networks,
        ];
        let mut trusted = lists.into_iter().flatten();
        trusted.any(|it| it.contains(&network) || network.contains(it))
    }

    /// Puts the bans of these records in force. Only the ring's thread calls it.
    pub fn follow(&self, records: &Records) {
        let version = records.version_of(RecordKind::Ban);
        if version != self.version() {
            self.bans.store(Arc::new((version, records.bans().clone())));
        }
    }

    /// A number that changes with the bans. Clients that are connected may be banned then.
    pub(crate) fn version(&self) -> u64 {
        self.bans.load().0
    }

    /// Whether this client is refused. Another proxy may have banned a network that this one trusts.
    pub(crate) fn has(&self, client: IpAddr) -> bool {
        self.bans.load().1.has(client, clock::real)
            && !self.is_trusted(client.to_canonical().into())
    }

    /// Logs that a banned client was rejected, as far as the limits allow. A flood makes no thread wait.
    pub(crate) fn log_rejection(&self, client: IpAddr) {
        let allows = |mut logged: MutexGuard<'_, Logged>| logged.allows(client, clock::mono());
        if self.logged.try_lock().is_some_and(allows) {
            let client = client.to_canonical();
            tracing::info!("a mail client was rejected: its address is banned: rip={client}");
        }
    }
}

#[test]
fn a_busy_address_hides_no_other_and_the_lines_are_limited() {
    let mut logged = Logged::default();
    let mut lines = |clients: std::ops::Range<u8>, second| {
        let now = Mono(second * Mono::SECOND);
        clients
            .filter(|&last| logged.allows([192, 0, 2, last].into(), now))
            .count()
    };
    assert_eq!(
        [lines(0..1, 100), lines(0..1, 101), lines(0..2, 102)],
        [1, 0, 1]
    );
    assert_eq!([lines(0..255, 159), lines(0..1, 160)], [MAX_LOGGED - 2, 1]);
}
