//! Where backends are now, as a snapshot shows it. `ring::locators` decides that.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// What is known of the address of a named backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocatorState {
    /// Clients are sent there.
    Confirmed(IpAddr),
    /// This proxy has started or rejoined, and does not know yet whether the address still holds. Logins wait.
    Unchecked(IpAddr),
    /// Sessions at the address before are being ended at all proxies. Logins wait. `None`: there is no new address.
    Changing(Option<IpAddr>),
}

impl LocatorState {
    fn address(self) -> Option<IpAddr> {
        match self {
            LocatorState::Confirmed(address) | LocatorState::Unchecked(address) => Some(address),
            LocatorState::Changing(address) => address,
        }
    }
}

/// The locators of all backends, by id. It holds only those of named backends, so a tier without any pays nothing for a
/// login. No two backends have the same.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Locators {
    named: Arc<BTreeMap<BackendId, LocatorState>>,
    dovecot: Option<MemberId>,
}

impl Locators {
    /// Where a backend is. `None`: it is a named one without a locator. The id of a name is never returned.
    pub fn of(&self, backend: BackendId) -> Option<IpAddr> {
        match backend.is_named() {
            true => self.named.get(&backend)?.address(),
            false => Some(backend.default_locator()),
        }
    }

    /// Whether the logins of a backend must wait for the ring, because its locator is not confirmed.
    pub fn is_unconfirmed(&self, backend: BackendId) -> bool {
        matches!(
            self.named.get(&backend),
            Some(LocatorState::Unchecked(_) | LocatorState::Changing(_))
        )
    }

    /// Whether the sessions at a backend's former address are being ended.
    pub fn is_changing(&self, backend: BackendId) -> bool {
        matches!(self.named.get(&backend), Some(LocatorState::Changing(_)))
    }

    /// Which backend another program means by the address that it has connected to.
    pub fn backend_at(&self, address: IpAddr) -> BackendId {
        let mut named = self.named.iter();
        let found = named.find(|(_, state)| state.address() == Some(address));
        found.map_or(BackendId::new(address), |(backend, _)| *backend)
    }

    /// A neighbour that is Dovecot's director, and so cannot dial the named backends of the list.
    pub fn dovecot(&self) -> Option<MemberId> {
        self.dovecot
    }

    /// Returns the locators, with this [`Locators::dovecot`].
    #[must_use]
    pub fn beside(self, dovecot: Option<MemberId>) -> Locators {
        Locators { dovecot, ..self }
    }
}

impl FromIterator<(BackendId, LocatorState)> for Locators {
    fn from_iter<I: IntoIterator<Item = (BackendId, LocatorState)>>(named: I) -> Locators {
        Locators {
            named: Arc::new(BTreeMap::from_iter(named)),
            dovecot: None,
        }
    }
}
