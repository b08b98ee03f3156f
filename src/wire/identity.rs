//! Who a director is, apart from where it is.
//!
//! An id has the shape of an address, since lines, state files and JSON have always shown it so. It converts to one only by
//! name: `released_form` to write or store it, `default_locator` for one that has never been given another locator.

use std::cmp::Ordering;
use std::net::{IpAddr, SocketAddr};

use crate::ip_text::ip_order;

/// The identity of a director, which also gives its place in the ring. Two directors may differ only in the port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct MemberId {
    ip: IpAddr,
    port: u16,
}

impl MemberId {
    /// The director that the settings and the ring's lines call by this address and port.
    pub const fn new(ip: IpAddr, port: u16) -> MemberId {
        MemberId { ip, port }
    }

    /// The id as lines, stored data and the log show it. The director need not listen there.
    pub const fn released_form(self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// Where the director's ring listener is until it is given another locator.
    pub const fn default_locator(self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }
}

impl Ord for MemberId {
    /// IPv4 before IPv6, then address bytes, then the port.
    fn cmp(&self, other: &Self) -> Ordering {
        ip_order(self.ip, other.ip).then(self.port.cmp(&other.port))
    }
}

impl PartialOrd for MemberId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
