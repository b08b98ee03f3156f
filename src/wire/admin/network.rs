//! A network that an operator names.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A network, in lines and in JSON. An address alone is a network of its own. Bits behind the prefix are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network(pub IpNet);

/// The text is no [`Network`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an address or a network is needed, as 192.0.2.0/24")]
pub struct InvalidNetwork;

impl FromStr for Network {
    type Err = InvalidNetwork;

    fn from_str(text: &str) -> Result<Network, InvalidNetwork> {
        let address = |_| text.parse().map(|ip: IpAddr| ip.to_canonical().into());
        let network: IpNet = text.parse().or_else(address).map_err(|_| InvalidNetwork)?;
        // Clients have their IPv4 addresses, also at an IPv6 socket.
        let mapped = (
            network.addr().to_canonical(),
            network.prefix_len().checked_sub(96),
        );
        let network = match (network, mapped) {
            (IpNet::V6(_), (ip @ IpAddr::V4(_), Some(prefix))) => IpNet::new_assert(ip, prefix),
            _ => network,
        };
        Ok(Network(network.trunc()))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for Network {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Network {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Network, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(de::Error::custom)
    }
}

#[test]
fn an_address_is_a_network_and_a_name_is_none() {
    let read = |text: &str| text.parse().map(|it: Network| it.to_string());
    assert_eq!(read("::ffff:192.0.2.7").as_deref(), Ok("192.0.2.7/32"));
    assert_eq!(read("::ffff:192.0.2.7/120").as_deref(), Ok("192.0.2.0/24"));
    assert_eq!(read("mail.example"), Err(InvalidNetwork));
}
