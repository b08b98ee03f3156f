//! Where proxies and backends are that an operator names.

use std::fmt;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

use crate::operator::failure::Failure;
use homing_core::ip_text::parse_lenient;

/// Where a proxy is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// Unix socket.
    Unix(PathBuf),
    /// TCP, as it was named, and its addresses.
    Tcp {
        name: String,
        addresses: Vec<SocketAddr>,
    },
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Unix(path) => path.display().fmt(f),
            Place::Tcp { name, .. } => f.write_str(name),
        }
    }
}

impl Place {
    /// What an operator typed.
    pub(crate) fn parse(text: &str) -> Result<Place, Failure> {
        if text.contains('/') {
            return Ok(Place::Unix(PathBuf::from(text)));
        }
        let wrong = || {
            Failure::usage(format!(
                "-a {text}: neither a path (with a /) nor host:port or [IPv6]:port; a socket in this \
                 directory is ./{text}"
            ))
        };
        let (host, port) = text.rsplit_once(':').ok_or_else(wrong)?;
        let port = port.parse().ok().filter(|port| *port > 0);
        let port: u16 = port.ok_or_else(wrong)?;
        let bare = host
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'));
        // An IPv6 address without brackets: its end was taken for the port.
        if bare.is_none() && host.contains(':') || host.is_empty() {
            return Err(wrong());
        }
        let found = (bare.unwrap_or(host), port).to_socket_addrs();
        let addresses: Vec<_> = found
            .map_err(|error| Failure::temporary(format!("-a {text}: {host}: {error}")))?
            .collect();
        Ok(Place::Tcp {
            name: text.to_owned(),
            addresses,
        })
    }
}

/// All addresses of a backend that an operator named: an address as the proxy would read it, or a
/// name. In the order of the resolver, each once.
pub(super) fn addresses(host: &str) -> Result<Vec<IpAddr>, Failure> {
    if host.bytes().all(|byte| byte.is_ascii_digit()) {
        // A proxy would take it for an address (12 is 0.0.0.12): more likely something is missing.
        return Err(Failure::usage(format!(
            "invalid host '{host}': an address or a host name is needed"
        )));
    }
    if host.contains('@') {
        let what = "a tag is given only to add";
        return Err(Failure::usage(format!("invalid host '{host}': {what}")));
    }
    if let Some(ip) = parse_lenient(host) {
        return Ok(vec![ip]);
    }
    let found = (host, 0u16)
        .to_socket_addrs()
        .map_err(|error| Failure::temporary(format!("{host}: no address: {error}")))?;
    let mut addresses = Vec::new();
    for found in found {
        if !addresses.contains(&found.ip()) {
            addresses.push(found.ip());
        }
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operator::failure::Code;

    #[test]
    fn a_socket_is_a_path_or_an_address_with_a_port() {
        let tcp = |name: &str, address: &str| Place::Tcp {
            name: name.to_owned(),
            addresses: vec![address.parse().expect("an address")],
        };
        for (text, place) in [
            ("./admin", Place::Unix(PathBuf::from("./admin"))),
            ("/run/a:1", Place::Unix(PathBuf::from("/run/a:1"))),
            ("127.0.0.1:9091", tcp("127.0.0.1:9091", "127.0.0.1:9091")),
            ("[::1]:9091", tcp("[::1]:9091", "[::1]:9091")),
        ] {
            assert_eq!(Place::parse(text), Ok(place));
        }
        for wrong in [
            "admin",
            "localhost",
            "127.0.0.1:0",
            "::1:9091",
            ":9091",
            "a:b",
            "[::1]",
        ] {
            let failure = Place::parse(wrong).expect_err(wrong);
            assert_eq!(failure.code, Code::Usage, "{wrong}");
            assert!(failure.text.contains("host:port"), "{failure}");
        }
    }

    #[test]
    fn hosts_are_addresses_or_names_but_no_numbers() {
        let ip = |text: &str| vec![text.parse::<IpAddr>().expect("an address")];
        assert_eq!(addresses("10.0.0.1"), Ok(ip("10.0.0.1")));
        assert_eq!(addresses("[2001:db8::1]"), Ok(ip("2001:db8::1")));
        assert_eq!(addresses("10.1"), Ok(ip("10.0.0.1")));
        for wrong in ["12", "", "10.0.0.1@a"] {
            let failure = addresses(wrong).expect_err(wrong);
            assert_eq!(failure.code, Code::Usage, "{wrong}");
        }
        let failure = addresses("no-such-host.invalid").expect_err("reserved for that");
        assert_eq!(failure.code, Code::Temporary);
    }
}
