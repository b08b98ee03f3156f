//! Log events about the addresses of named backends.

use std::fmt;
use std::net::IpAddr;

use super::event::Level;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// What the log says of a locator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocatorEvent {
    /// The ring has given a backend another address, or none.
    Changed {
        /// The backend.
        backend: BackendId,
        /// The backend's address before.
        from: Option<IpAddr>,
        /// The backend's address now.
        to: Option<IpAddr>,
    },
    /// The change is over at this proxy.
    Confirmed {
        /// The backend.
        backend: BackendId,
        /// The backend's new address.
        address: IpAddr,
    },
    /// DNS here has long given an address that the ring does not accept.
    Rejected {
        /// The backend.
        backend: BackendId,
        /// The address.
        address: IpAddr,
        /// The other backend that has the address.
        owner: Option<BackendId>,
    },
    /// DNS here does not give the address from before the start.
    Unverified {
        /// The backend.
        backend: BackendId,
        /// The backend's address from before the start.
        address: IpAddr,
    },
    /// This neighbour is Dovecot's director, which cannot dial named backends.
    Dovecot(MemberId),
}

impl LocatorEvent {
    pub(super) fn level(self) -> Level {
        match self {
            LocatorEvent::Changed { to: Some(_), .. }
            | LocatorEvent::Confirmed { .. }
            | LocatorEvent::Unverified { .. } => Level::Info,
            LocatorEvent::Changed { to: None, .. } | LocatorEvent::Rejected { .. } => {
                Level::Warning
            }
            LocatorEvent::Dovecot(_) => Level::Error,
        }
    }
}

impl fmt::Display for LocatorEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            LocatorEvent::Changed { backend, from, to } => {
                match to {
                    Some(to) => write!(f, "backend {backend} has the address {to}")?,
                    None => write!(f, "backend {backend} has no address")?,
                }
                from.map_or(Ok(()), |from| write!(f, " now: its sessions at {from} end"))
            }
            LocatorEvent::Confirmed { backend, address } => {
                write!(f, "backend {backend} accepts logins at {address}")
            }
            LocatorEvent::Rejected {
                backend,
                address,
                owner,
            } => {
                write!(
                    f,
                    "backend {backend} does not get the address {address}, which DNS gives here: "
                )?;
                match owner {
                    Some(owner) => write!(f, "backend {owner} has it. Give each backend an address of its own"),
                    None => f.write_str("the response may be stale. Check that the name servers of all proxies agree"),
                }
            }
            LocatorEvent::Unverified { backend, address } => write!(
                f,
                "backend {backend} is not dialled at its stored address {address} until DNS gives that at some proxy"
            ),
            LocatorEvent::Dovecot(proxy) => write!(
                f,
                "proxy {proxy} cannot dial named backends, because it is Dovecot's director: logins fail there. \
                 Replace it by Homing, or list the backends by address"
            ),
        }
    }
}
