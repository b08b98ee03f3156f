//! The header in which a load balancer or proxy names its client, before the client's first byte: HAProxy's PROXY
//! protocol, versions 1 and 2.

use std::net::{IpAddr, SocketAddr};

use proxy_header::{Error, ParseConfig, Protocol, ProxiedAddress, ProxyHeader, Tlv};

use crate::outbound::Word;

/// Longest header. Real ones have some hundred bytes, with names and certificates.
pub const MAX_HEADER: usize = 4096;

/// What a load balancer says of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The client, and the address that it has connected to. `None`: the connection is the load balancer's own, mostly
    /// a health check.
    pub addresses: Option<(SocketAddr, SocketAddr)>,
    /// The client speaks TLS, which ends at the load balancer.
    pub tls: bool,
    /// The server that the client asked for in TLS. The client chooses this text, so what is no host name is left out.
    pub name: Option<Word>,
}

/// The header and its length, or `None`: more must come.
///
/// # Errors
/// The bytes are no header, or one of another kind: what they are.
pub fn read(bytes: &[u8]) -> Result<Option<(Header, usize)>, &'static str> {
    // A client that speaks first has no header, and may say less than one is long.
    if !matches!(bytes.first(), None | Some(b'P' | b'\r')) {
        return Err("it does not begin with a PROXY header");
    }
    let bytes = &bytes[..bytes.len().min(MAX_HEADER)];
    let config = ParseConfig {
        include_tlvs: true,
        ..ParseConfig::default()
    };
    let (header, length) = match ProxyHeader::parse(bytes, config) {
        Ok(parsed) => parsed,
        Err(Error::BufferTooShort) if bytes.len() < MAX_HEADER => return Ok(None),
        Err(Error::BufferTooShort) => return Err("its PROXY header has no end"),
        Err(_) => return Err("its PROXY header is not a valid one"),
    };
    let addresses = match header.proxied_address() {
        Some(address) if address.protocol != Protocol::Stream => {
            return Err("its PROXY header is for UDP");
        }
        Some(address) => Some((address.source, address.destination)),
        None => None,
    };
    let mut read = Header {
        addresses,
        ..Header::default()
    };
    for field in header.tlvs() {
        match field {
            Ok(Tlv::Ssl(ssl)) => read.tls = ssl.client_ssl(),
            Ok(Tlv::Authority(name)) => read.name = Word::host(name.as_bytes()),
            Ok(_) => {}
            Err(_) => return Err("a field of its PROXY header is broken"),
        }
    }
    Ok(Some((read, length)))
}

/// A header of version 2 for a backend: the client, and the address that it has connected to. `None`: the connection is
/// our own. It says nothing of the client's TLS, which does not protect the way to the backend.
pub fn write(addresses: Option<(SocketAddr, SocketAddr)>) -> Vec<u8> {
    let header = match addresses {
        None => ProxyHeader::with_local(),
        Some((client, local)) => {
            let (client, local) = alike(client, local);
            ProxyHeader::with_address(ProxiedAddress::stream(client, local))
        }
    };
    let mut bytes = Vec::new();
    header
        .encode_v2(&mut bytes)
        .unwrap_or_else(|_| unreachable!("two addresses of one family fit"));
    bytes
}

/// The same addresses in one family: a header has room for one.
fn alike(one: SocketAddr, other: SocketAddr) -> (SocketAddr, SocketAddr) {
    let [one, other] = [one, other].map(|it| SocketAddr::new(it.ip().to_canonical(), it.port()));
    if one.is_ipv4() == other.is_ipv4() {
        return (one, other);
    }
    let wide = |it: SocketAddr| match it.ip() {
        IpAddr::V4(ip) => SocketAddr::new(ip.to_ipv6_mapped().into(), it.port()),
        IpAddr::V6(_) => it,
    };
    (wide(one), wide(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(client: &str, local: &str) -> Option<(SocketAddr, SocketAddr)> {
        Some((client.parse().unwrap(), local.parse().unwrap()))
    }

    /// A header of version 2.
    fn version_2(command: u8, family: u8, addresses: &[u8], fields: &[u8]) -> Vec<u8> {
        let mut bytes = b"\r\n\r\n\0\r\nQUIT\n".to_vec();
        bytes.extend([command, family]);
        bytes.extend(((addresses.len() + fields.len()) as u16).to_be_bytes());
        bytes.extend(addresses);
        bytes.extend(fields);
        bytes
    }

    const IPV4: [u8; 12] = [192, 0, 2, 9, 192, 0, 2, 1, 0x12, 0x67, 0, 143];

    #[test]
    fn both_versions_name_the_client() {
        let ssl = [0x20, 0, 5, 1, 0, 0, 0, 0];
        let name = [&[2, 0, 12][..], b"mail.example"].concat();
        let fields = [&ssl[..], &name].concat();
        let client = addresses("192.0.2.9:4711", "192.0.2.1:143");
        let plain = Header {
            addresses: client,
            ..Header::default()
        };
        let rows = [
            (
                b"PROXY TCP4 192.0.2.9 192.0.2.1 4711 143\r\n".to_vec(),
                plain.clone(),
            ),
            (
                b"PROXY TCP6 2001:db8::9 2001:db8::1 4711 143\r\n".to_vec(),
                Header {
                    addresses: addresses("[2001:db8::9]:4711", "[2001:db8::1]:143"),
                    ..Header::default()
                },
            ),
            (b"PROXY UNKNOWN\r\n".to_vec(), Header::default()),
            (version_2(0x21, 0x11, &IPV4, &[]), plain),
            (
                version_2(0x21, 0x11, &IPV4, &fields),
                Header {
                    addresses: client,
                    tls: true,
                    name: Some("mail.example".into()),
                },
            ),
            // A health check, whose addresses say nothing.
            (version_2(0x20, 0x11, &IPV4, &[]), Header::default()),
            (version_2(0x20, 0, &[], &[]), Header::default()),
        ];
        for (mut bytes, header) in rows {
            let length = bytes.len();
            for end in 1..length {
                assert_eq!(read(&bytes[..end]), Ok(None), "{end} of {bytes:?}");
            }
            bytes.extend(b"a LOGIN");
            assert_eq!(read(&bytes), Ok(Some((header, length))));
        }
    }

    #[test]
    fn what_backends_are_told_can_be_read() {
        for (client, local, read_as) in [
            ("192.0.2.9:4711", "192.0.2.1:143", "192.0.2.1:143"),
            ("[::ffff:192.0.2.9]:4711", "192.0.2.1:143", "192.0.2.1:143"),
            (
                "[2001:db8::9]:4711",
                "[2001:db8::1]:143",
                "[2001:db8::1]:143",
            ),
            (
                "[2001:db8::9]:4711",
                "192.0.2.1:143",
                "[::ffff:192.0.2.1]:143",
            ),
        ] {
            let bytes = write(addresses(client, local));
            let (header, length) = read(&bytes).unwrap().unwrap();
            let client = client.replace("[::ffff:192.0.2.9]", "192.0.2.9");
            assert_eq!(header.addresses, addresses(&client, read_as));
            assert_eq!(length, bytes.len());
        }
        assert_eq!(
            write(addresses("192.0.2.9:4711", "192.0.2.1:143")),
            version_2(0x21, 0x11, &IPV4, &[])
        );
        assert_eq!(write(None), version_2(0x20, 0, &[], &[]));
    }

    #[test]
    fn what_is_no_header_is_refused_at_once() {
        let rows: [(&[u8], &str); 4] = [
            (b"a", "it does not begin with a PROXY header"),
            (
                b"PROXY TCP4 1.2.3 4.5.6.7 1 2\r\n",
                "its PROXY header is not a valid one",
            ),
            (
                &version_2(0x21, 0x12, &IPV4, &[]),
                "its PROXY header is for UDP",
            ),
            (
                &version_2(0x21, 0x11, &IPV4, &[2, 0, 9, b'x']),
                "a field of its PROXY header is broken",
            ),
        ];
        for (bytes, why) in rows {
            assert_eq!(read(bytes), Err(why), "{bytes:?}");
        }
        let endless = version_2(0x21, 0x11, &IPV4, &[0; MAX_HEADER]);
        for bytes in [&endless[..MAX_HEADER], &endless] {
            assert_eq!(read(bytes), Err("its PROXY header has no end"));
        }
    }

    #[test]
    fn a_server_name_that_is_no_host_name_is_left_out() {
        for name in [&b"a\r\nb NOOP"[..], b"a\0", b"a\"b", b"a b", b"a\tb"] {
            let field = [&[2, 0, name.len() as u8][..], name].concat();
            let bytes = version_2(0x21, 0x11, &IPV4, &field);
            let (header, _) = read(&bytes).unwrap().unwrap();
            assert!(header.addresses.is_some() && header.name.is_none());
        }
    }
}
