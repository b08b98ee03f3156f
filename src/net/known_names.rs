//! The DNS names behind the ids of named proxies and backends, for what operators read.
//!
//! An id is a hash of its name, so an entry is true for ever, and one table serves the whole process. Nothing may be
//! decided by whether a name is in it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::ip_text::AddressShaped;
use parking_lot::RwLock;

/// Several times the most backends and directors. Further names are shown as their ids.
const MAX_NAMES: usize = 65_536;

static NAMES: RwLock<BTreeMap<IpAddr, DnsName>> = RwLock::new(BTreeMap::new());

/// From now on [`name_of`] knows this name.
pub fn learn(name: &DnsName) {
    let mut names = NAMES.write();
    if names.len() < MAX_NAMES {
        let id = BackendId::of_name(name).shape();
        names.entry(id).or_insert_with(|| name.clone());
    }
}

/// The name that an id stands for. An address takes no lock.
pub fn name_of(id: impl AddressShaped) -> Option<DnsName> {
    let id = id.shape();
    if !BackendId::new(id).is_named() {
        return None;
    }
    NAMES.read().get(&id).cloned()
}
