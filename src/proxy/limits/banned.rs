//! The ring's bans, as the mail threads read them.

use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ipnet::IpNet;

use homing_core::bans::Bans;
use homing_core::records::{RecordKind, Records};
use homing_os::clock;
use homing_settings::SharedConfig;

/// The bans that all mail threads read without a lock.
#[derive(Debug, Default)]
pub struct Banned {
    /// The bans, with the version of their records.
    bans: ArcSwap<(u64, Bans)>,
    config: SharedConfig,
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
}
