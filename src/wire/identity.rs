//! Who a proxy or a backend is, apart from where it is.
//!
//! An id has the shape of an address, since lines, state files and JSON have always shown it so. It converts to one only by
//! name: `wire_form` to write or store it, `default_locator` for one that has never been given another locator.
//! `Display` is for operators: it shows the DNS name if the process knows one, so no key, line or file may use it.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::net::{AddrParseError, IpAddr, SocketAddr};
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize, Serializer};

use crate::dns_name::{DnsName, is_id_of_name};
use crate::ip_text::{AddressShaped, ip_order, ip_text};
use crate::name_text::{host_text, is_in_named, name_of};

/// The identity of a proxy, which also gives its place in the ring. Two proxies may differ only in the port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize)]
#[serde(from = "SocketAddr")]
pub struct MemberId {
    ip: IpAddr,
    port: u16,
}

impl MemberId {
    /// The proxy that the settings and the ring's lines call by this address and port.
    pub const fn new(ip: IpAddr, port: u16) -> MemberId {
        MemberId { ip, port }
    }

    /// The proxy that is known by its DNS name. Its default locator leads nowhere.
    pub fn of_name(name: &DnsName, port: u16) -> MemberId {
        MemberId::new(name.id(), port)
    }

    /// Whether the id comes from [`MemberId::of_name`].
    pub fn is_named(self) -> bool {
        is_id_of_name(self.ip)
    }

    /// The id as lines and stored data have it. The proxy need not listen there.
    pub const fn wire_form(self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// Where the proxy's ring listener is until it is given another locator.
    pub const fn default_locator(self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }
}

impl From<SocketAddr> for MemberId {
    fn from(wire_form: SocketAddr) -> MemberId {
        MemberId::new(wire_form.ip(), wire_form.port())
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        display_with_port(self.wire_form(), f)
    }
}

fn display_with_port(id: SocketAddr, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match name_of(id.ip()) {
        Some(name) => write!(f, "{name}:{}", id.port()),
        None => fmt::Display::fmt(&id, f),
    }
}

/// An id serialises in its wire form, and inside [`crate::name_text::Named`] as it displays.
macro_rules! serialize_ids {
    ($($id:ty),*) => {$(
        impl Serialize for $id {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match is_in_named() {
                    true => serializer.collect_str(self),
                    false => self.wire_form().serialize(serializer),
                }
            }
        }
    )*};
}

serialize_ids!(MemberId, BackendId, BackendService);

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

/// The identity of a backend, which also gives its points on the hash ring. It is ordered, hashed, written and stored as
/// the address that it is made of.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(transparent)]
pub struct BackendId(IpAddr);

impl BackendId {
    /// The backend that the settings, commands and the ring's lines call by this address.
    pub const fn new(ip: IpAddr) -> BackendId {
        BackendId(ip)
    }

    /// The backend that is known by its DNS name. Its default locator leads nowhere.
    pub fn of_name(name: &DnsName) -> BackendId {
        BackendId(name.id())
    }

    /// The other id that leads to the same server: `::ffff:ADDRESS` for an IPv4 address, and the reverse.
    pub fn other_spelling(self) -> Option<BackendId> {
        match self.0 {
            IpAddr::V4(ip) => Some(BackendId(ip.to_ipv6_mapped().into())),
            IpAddr::V6(ip) => ip.to_ipv4_mapped().map(|ip| BackendId(ip.into())),
        }
    }

    /// Whether the id comes from [`BackendId::of_name`].
    pub fn is_named(self) -> bool {
        is_id_of_name(self.0)
    }

    /// The name that this id stands for, if `host_name` is that name. `None`: the backend is known by its address.
    pub fn dns_name(self, host_name: Option<&str>) -> Option<DnsName> {
        let name = host_name.filter(|_| self.is_named())?.parse().ok()?;
        (BackendId::of_name(&name) == self).then_some(name)
    }

    /// The id as lines and stored data have it. The backend need not be there.
    pub const fn wire_form(self) -> IpAddr {
        self.0
    }

    /// The text of [`BackendId::wire_form`] in lines and on the hash ring.
    pub fn wire_text(self) -> String {
        ip_text(self.0)
    }

    /// Where the backend is until it is given another locator.
    pub const fn default_locator(self) -> IpAddr {
        self.0
    }
}

impl AddressShaped for BackendId {
    fn shape(self) -> IpAddr {
        self.0
    }
}

/// The API shows the id of a named backend as its name, so the schema has no format of an address.
impl JsonSchema for BackendId {
    fn inline_schema() -> bool {
        String::inline_schema()
    }

    fn schema_name() -> Cow<'static, str> {
        String::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        String::json_schema(generator)
    }
}

impl From<[u8; 4]> for BackendId {
    fn from(octets: [u8; 4]) -> BackendId {
        BackendId(octets.into())
    }
}

impl FromStr for BackendId {
    type Err = AddrParseError;

    fn from_str(text: &str) -> Result<BackendId, AddrParseError> {
        text.parse().map(BackendId)
    }
}

impl fmt::Display for BackendId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&host_text(self.0))
    }
}

impl fmt::Debug for BackendId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// One service of a backend: its id and a port. It is ordered, written and stored as a socket address, and cannot be
/// dialled without the backend's locator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(transparent)]
pub struct BackendService(SocketAddr);

impl BackendService {
    /// The service of `backend` on `port`.
    pub const fn new(backend: BackendId, port: u16) -> BackendService {
        BackendService(SocketAddr::new(backend.0, port))
    }

    /// The service that the settings or stored data call by this address and port.
    pub const fn named(address: SocketAddr) -> BackendService {
        BackendService(address)
    }

    /// The backend whose service it is.
    pub const fn id(&self) -> BackendId {
        BackendId(self.0.ip())
    }

    /// The port, which is the same at every locator.
    pub const fn port(&self) -> u16 {
        self.0.port()
    }

    /// The service as stored data has it. The backend need not be there.
    pub const fn wire_form(self) -> SocketAddr {
        self.0
    }
}

impl From<([u8; 4], u16)> for BackendService {
    fn from(parts: ([u8; 4], u16)) -> BackendService {
        BackendService(parts.into())
    }
}

impl FromStr for BackendService {
    type Err = AddrParseError;

    fn from_str(text: &str) -> Result<BackendService, AddrParseError> {
        text.parse().map(BackendService)
    }
}

impl fmt::Display for BackendService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        display_with_port(self.0, f)
    }
}

impl fmt::Debug for BackendService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

#[cfg(test)]
impl proptest::arbitrary::Arbitrary for BackendId {
    type Parameters = ();
    type Strategy = proptest::arbitrary::Mapped<IpAddr, BackendId>;

    fn arbitrary_with((): ()) -> Self::Strategy {
        use proptest::prelude::{Strategy as _, any};
        any::<IpAddr>().prop_map(BackendId)
    }
}
