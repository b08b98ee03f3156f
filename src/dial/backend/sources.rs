//! This host's addresses towards the backends. Each has its own source ports, so several allow more connections.

use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Addresses that take turns, over all threads. The default has none, and leaves the choice to the kernel.
#[derive(Debug, Default)]
pub struct SourceAddresses {
    all: Vec<IpAddr>,
    /// How often an address was chosen.
    chosen: AtomicUsize,
}

impl SourceAddresses {
    /// Takes the addresses of `login_source_ips`.
    pub fn new(all: Vec<IpAddr>) -> SourceAddresses {
        SourceAddresses {
            all,
            chosen: AtomicUsize::new(0),
        }
    }

    /// The next source address of the same family as `peer`.
    pub(super) fn next_for(&self, peer: IpAddr) -> Option<IpAddr> {
        let usable = self
            .all
            .iter()
            .filter(|own| own.is_ipv4() == peer.is_ipv4());
        let count = usable.clone().count();
        if count == 0 {
            return None;
        }
        let turn = self.chosen.fetch_add(1, Ordering::Relaxed);
        usable.copied().nth(turn % count)
    }
}
