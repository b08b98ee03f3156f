//! Where backends are now.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use homing_wire::identity::BackendId;

/// The locators of all backends, by id. It holds only those that differ from the default, so a tier without any pays
/// nothing for a login.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Locators(Arc<BTreeMap<BackendId, IpAddr>>);

impl Locators {
    /// Where a backend is dialled. One that is not in the list, as a passdb may name it, has its default locator.
    pub fn of(&self, backend: BackendId) -> IpAddr {
        let relocated = self.0.get(&backend).copied();
        relocated.unwrap_or(backend.default_locator())
    }

    /// Which backend another program means by the address that it has connected to.
    pub fn backend_at(&self, address: IpAddr) -> BackendId {
        let mut relocated = self.0.iter();
        let found = relocated.find(|(_, locator)| **locator == address);
        found.map_or(BackendId::new(address), |(backend, _)| *backend)
    }
}

impl FromIterator<(BackendId, IpAddr)> for Locators {
    fn from_iter<I: IntoIterator<Item = (BackendId, IpAddr)>>(all: I) -> Locators {
        let mut relocated = BTreeMap::from_iter(all);
        relocated.retain(|backend, locator| *locator != backend.default_locator());
        Locators(Arc::new(relocated))
    }
}
