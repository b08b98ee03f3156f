//! The DNS names behind the ids of named proxies and backends, for what operators read.
//!
//! An id is a hash of its name, so an entry is true for ever, and one table serves the whole process. Only the words of
//! a message may depend on whether a name is in it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;

use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::ip_text::{AddressShaped, ip_text};
use homing_wire::name_text;
use homing_wire::script::ScriptBackend;
use parking_lot::RwLock;

/// Several times the most backends and proxies. Further names are shown as their ids.
const MAX_NAMES: usize = 65_536;

static NAMES: RwLock<BTreeMap<IpAddr, DnsName>> = RwLock::new(BTreeMap::new());

thread_local! {
    static SEEN: RefCell<BTreeMap<IpAddr, DnsName>> = const { RefCell::new(BTreeMap::new()) };
}

/// From now on the id of this name displays as the name.
pub fn learn(name: &DnsName) {
    let mut names = NAMES.write();
    if names.len() < MAX_NAMES {
        let id = BackendId::of_name(name).shape();
        names.entry(id).or_insert_with(|| name.clone());
    }
    name_text::set_lookup(name_of);
}

/// The name that an id stands for. An address takes no lock, and a known name only once in each thread.
pub fn name_of(id: impl AddressShaped) -> Option<DnsName> {
    let id = id.shape();
    if !BackendId::new(id).is_named() {
        return None;
    }
    let look_up = || NAMES.read().get(&id).cloned();
    let seen = SEEN.try_with(|seen| match seen.borrow_mut().entry(id) {
        Entry::Occupied(known) => Some(known.get().clone()),
        Entry::Vacant(place) => Some(place.insert(look_up()?).clone()),
    });
    // A thread that ends may still log.
    seen.unwrap_or_else(|_| look_up())
}

/// Whether a host name is the identity of a proxy or a backend.
pub fn is_identity(name: &str) -> bool {
    let name = name.parse::<DnsName>();
    name.is_ok_and(|name| name_of(BackendId::of_name(&name)).is_some())
}

/// All names that [`name_of`] knows.
pub fn all() -> Vec<DnsName> {
    NAMES.read().values().cloned().collect()
}

/// Knows a name only during `work`, and only in this thread: a caller that may only read must not fill the table.
pub fn assuming<T>(name: &DnsName, work: impl FnOnce() -> T) -> T {
    let id = BackendId::of_name(name).shape();
    name_text::set_lookup(name_of);
    SEEN.with_borrow_mut(|seen| seen.insert(id, name.clone()));
    let result = work();
    SEEN.with_borrow_mut(|seen| seen.remove(&id));
    result
}

/// What an operator's script is told about a backend that has this locator.
pub fn for_script(backend: BackendId, locator: Option<IpAddr>) -> ScriptBackend {
    let name = name_of(backend);
    let address = locator.map_or_else(|| backend.to_string(), ip_text);
    ScriptBackend { address, name }
}
