//! A list of backends by address, range, network or name, each with all its ports or with one.

use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use homing_wire::identity::{BackendId, BackendService};

use super::backend_name::named_backend;
use super::kinds::{self, Kind};
use super::{address, ranges};
use crate::listening::listener::network;
use crate::schema::table::Spec;
use crate::schema::value::{FromText, InvalidValue, SettingType};

/// The value of `mail_backends_without_tls`. It displays as it was written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackendList(Vec<Item>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Item {
    written: String,
    hosts: Hosts,
    /// `None`: all ports.
    port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Hosts {
    Named(BackendId),
    /// Both ends are of one family, and an IPv4 address is never mapped to IPv6.
    Addresses(RangeInclusive<IpAddr>),
}

impl BackendList {
    /// Whether the list has no item.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether an item covers this port of a backend that is dialled at `address`.
    #[inline]
    pub fn covers(&self, service: BackendService, address: Option<IpAddr>) -> bool {
        self.0.iter().any(|item| {
            let has_host = match &item.hosts {
                Hosts::Named(id) => *id == service.id(),
                Hosts::Addresses(range) => {
                    address.is_some_and(|address| range.contains(&address.to_canonical()))
                }
            };
            has_host && item.port.is_none_or(|port| port == service.port())
        })
    }

    /// Whether an item may cover another machine.
    pub fn goes_beyond_loopback(&self) -> bool {
        self.0.iter().any(|item| match &item.hosts {
            Hosts::Named(_) => true,
            Hosts::Addresses(range) => !range.start().is_loopback() || !range.end().is_loopback(),
        })
    }
}

impl fmt::Display for BackendList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let items = Vec::from_iter(self.0.iter().map(|item| item.written.as_str()));
        f.write_str(&items.join(" "))
    }
}

impl SettingType for BackendList {
    const KIND: Kind = Kind::List;

    fn show(&self, _: &Spec) -> String {
        self.to_string()
    }
}

impl FromText for BackendList {
    fn set(&mut self, _: &Spec, text: &str) -> Result<(), InvalidValue> {
        let (hosts, port) = split_port(text).ok_or_else(|| format!("Invalid item '{text}'"))?;
        self.0.push(Item {
            written: text.to_owned(),
            hosts: read_hosts(hosts)?,
            port: port.map(kinds::port).transpose()?,
        });
        Ok(())
    }
}

fn split_port(text: &str) -> Option<(&str, Option<&str>)> {
    let Some(name) = text.strip_prefix("name:") else {
        return address::split_host_port(text);
    };
    Some(match name.split_once(':') {
        Some((_, port)) => (&text[..text.len() - port.len() - 1], Some(port)),
        None => (text, None),
    })
}

fn read_hosts(text: &str) -> Result<Hosts, InvalidValue> {
    if let Some(backend) = named_backend(text) {
        return Ok(Hosts::Named(backend.map_err(|error| error.to_string())?));
    }
    if let Some(range) = ranges::address_range(text)
        && let all = range?
        && let (Some(first), Some(last)) = (all.first(), all.last())
    {
        return Ok(Hosts::Addresses(first.to_canonical()..=last.to_canonical()));
    }
    if !text.contains('/') && text.parse::<IpAddr>().is_err() {
        return Err(format!("'{text}' is not an IP address").into());
    }
    let network = network(text)?;
    Ok(Hosts::Addresses(network.network()..=network.broadcast()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key;

    fn list(item: &str) -> Result<BackendList, InvalidValue> {
        let mut list = BackendList::default();
        list.set(key::mail_backends_without_tls, item)?;
        Ok(list)
    }

    #[test]
    fn an_item_covers_its_addresses_and_its_port_and_no_other() {
        for (item, inside, outside) in [
            ("10.2.0.11", "10.2.0.11:143", "10.2.0.12:143"),
            ("10.2.0.11", "[::ffff:10.2.0.11]:24", "[::a02:b]:24"),
            ("10.2.0.11:24", "10.2.0.11:24", "10.2.0.11:143"),
            ("10.2.0.11-10.2.0.19", "10.2.0.19:143", "10.2.0.20:143"),
            ("10.2.0.11-10.2.0.19:24", "10.2.0.11:24", "10.2.0.10:24"),
            ("10.2.0.0/24", "10.2.0.255:143", "10.2.1.0:143"),
            ("0.0.0.0/0:24", "192.0.2.1:24", "[2001:db8::1]:24"),
            ("2001:db8::/32", "[2001:db8::1]:24", "[2001:db9::1]:24"),
            ("[2001:db8::/32]:24", "[2001:db8::1]:24", "[2001:db8::1]:25"),
        ] {
            let list = list(item).unwrap();
            let covers = |service: &str| {
                let service: BackendService = service.parse().unwrap();
                list.covers(service, Some(service.id().default_locator()))
            };
            assert!(covers(inside) && !covers(outside), "{item}");
            assert_eq!(list.to_string(), item);
        }
    }

    #[test]
    fn a_named_backend_is_covered_by_its_name_or_by_its_present_address() {
        let id = BackendId::of_name(&"a.example".parse().unwrap());
        let covers = |item, address: Option<[u8; 4]>| {
            let service = BackendService::new(id, 24);
            list(item)
                .unwrap()
                .covers(service, address.map(IpAddr::from))
        };
        assert!(covers("name:a.example", None) && covers("name:a.example:24", None));
        assert!(!covers("name:b.example", None) && !covers("name:a.example:143", None));
        assert!(covers("10.2.0.0/24", Some([10, 2, 0, 1])));
        assert!(!covers("10.2.0.0/24", Some([10, 3, 0, 1])) && !covers("::/0", None));
    }

    #[test]
    fn a_wrong_item_is_refused_with_its_cause() {
        for (item, cause) in [
            ("mail1", "not an IP address"),
            (":24", "not an IP address"),
            ("10.2.0.11:0", "port"),
            ("10.2.0.11/24", "host bits"),
            ("10.2.0.19-10.2.0.11", "reversed"),
            ("[2001:db8::1", "Invalid item"),
        ] {
            let error = list(item).unwrap_err().to_string();
            assert!(error.contains(cause), "{item}: {error}");
        }
    }
}
