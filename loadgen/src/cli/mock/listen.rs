//! The addresses of mock backends, as the command line names them.

use std::net::IpAddr;
use std::str::FromStr;

use ipnet::{IpAddrRange, Ipv4AddrRange, Ipv6AddrRange};

/// A longer range is a typing error, since no tier is that large.
const MAX_ADDRESSES: usize = 4096;

/// What is offered at a port.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Service {
    Imap,
    Imaps,
    ImapStartTls,
    /// A login is answered without capabilities. A proxy cannot rule out UNAUTHENTICATE there.
    ImapTerse,
    NginxAuth,
}

/// One address, or those of `FIRST-LAST`. None is a wildcard.
#[derive(Clone)]
pub(super) struct Addresses(pub(super) Vec<IpAddr>);

impl FromStr for Addresses {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |address: &str| {
            let parsed = address.trim_matches(['[', ']']).parse::<IpAddr>();
            parsed.map_err(|_| format!("{address:?} is not an IP address"))
        };
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let range: IpAddrRange = match (parse(first)?, parse(last)?) {
            (IpAddr::V4(first), IpAddr::V4(last)) => Ipv4AddrRange::new(first, last).into(),
            (IpAddr::V6(first), IpAddr::V6(last)) => Ipv6AddrRange::new(first, last).into(),
            _ => return Err("a range cannot mix IPv4 and IPv6".to_owned()),
        };
        let addresses: Vec<_> = range.take(MAX_ADDRESSES + 1).collect();
        if !(1..=MAX_ADDRESSES).contains(&addresses.len()) {
            return Err(format!(
                "a range has 1 to {MAX_ADDRESSES} addresses, the lowest first"
            ));
        }
        if addresses
            .iter()
            .any(|address| address.to_canonical().is_unspecified())
        {
            return Err(
                "mock backends accept any password, so they take no wildcard: name each address"
                    .to_owned(),
            );
        }
        Ok(Self(addresses))
    }
}

/// The value of `--listen`.
#[derive(Clone)]
pub(super) struct Listen {
    pub(super) service: Service,
    pub(super) addresses: Addresses,
    pub(super) port: u16,
}

impl FromStr for Listen {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const RIGHT: &str =
            "expected imap:ADDRESS:PORT (imaps, imap-starttls, imap-terse, nginx-auth)";
        let (kind, rest) = text.split_once(':').ok_or(RIGHT)?;
        let (addresses, port) = rest.rsplit_once(':').ok_or(RIGHT)?;
        let service = match kind {
            "imap" => Service::Imap,
            "imaps" => Service::Imaps,
            "imap-starttls" => Service::ImapStartTls,
            "imap-terse" => Service::ImapTerse,
            "nginx-auth" => Service::NginxAuth,
            _ => return Err(RIGHT.to_owned()),
        };
        let number = port.parse().ok().filter(|number| *number > 0);
        Ok(Self {
            service,
            addresses: addresses.parse()?,
            port: number.ok_or_else(|| format!("{port:?} is no TCP port"))?,
        })
    }
}
