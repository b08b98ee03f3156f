//! The header in which a load balancer or proxy names its client, before the client's first byte: HAProxy's PROXY
//! protocol, versions 1 and 2.

use std::net::{IpAddr, SocketAddr};

use proxy_header::{Error, ParseConfig, ProxiedAddress, ProxyHeader};

use crate::outbound::Word;

/// Longest header. Real ones have some hundred bytes, with names and certificates.
pub const MAX_HEADER: usize = 4096;
/// What a header of version 2 begins with.
const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
const INVALID: &str = "its PROXY header is invalid";

/// What a load balancer says of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The client, and the address that it has connected to. `None`: the connection is the load balancer's own, mostly
    /// a health check, or its client has no TCP address.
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
    let bytes = &bytes[..bytes.len().min(MAX_HEADER)];
    let header = match bytes.first() {
        None => None,
        Some(b'P') => read_version_1(bytes)?,
        Some(b'\r') => read_version_2(bytes)?,
        // A client that speaks first has no header, and may say less than one is long.
        Some(_) => return Err("it does not begin with a PROXY header"),
    };
    match header {
        None if bytes.len() == MAX_HEADER => Err("its PROXY header is not terminated"),
        header => Ok(header),
    }
}

fn read_version_1(bytes: &[u8]) -> Result<Option<(Header, usize)>, &'static str> {
    let (parsed, length) = match ProxyHeader::parse(bytes, ParseConfig::default()) {
        Ok(parsed) => parsed,
        Err(Error::BufferTooShort) => return Ok(None),
        Err(_) => return Err(INVALID),
    };
    let header = Header {
        addresses: parsed
            .proxied_address()
            .map(|it| (it.source, it.destination)),
        ..Header::default()
    };
    Ok(Some((header, length)))
}

/// The library would refuse what the specification says to skip: the block of LOCAL, and families and fields of no use.
fn read_version_2(bytes: &[u8]) -> Result<Option<(Header, usize)>, &'static str> {
    let Some((start, rest)) = bytes.split_first_chunk::<16>() else {
        return Ok(None);
    };
    let [signature @ .., command, family, high, low] = *start;
    if signature != SIGNATURE || !matches!(command, 0x20 | 0x21) {
        return Err(INVALID);
    }
    let Some(block) = rest.get(..usize::from(u16::from_be_bytes([high, low]))) else {
        return Ok(None);
    };
    let header = match (command, family >> 4, family & 15) {
        // LOCAL.
        (0x20, ..) => Header::default(),
        // TCP over IPv4 and IPv6.
        (_, 1, 1) => with_addresses::<4>(block)?,
        (_, 2, 1) => with_addresses::<16>(block)?,
        // UNSPEC, UDP and Unix sockets. Fields count if they stand behind addresses of the family's size.
        (_, family @ 0..=3, 0..=2) => {
            let fields = block.get([0, 12, 36, 216][usize::from(family)]..);
            fields.and_then(read_fields).unwrap_or_default()
        }
        _ => return Err(INVALID),
    };
    Ok(Some((header, start.len() + block.len())))
}

/// Reads two addresses of `N` bytes, two ports, and the fields behind them.
fn with_addresses<const N: usize>(block: &[u8]) -> Result<Header, &'static str>
where
    IpAddr: From<[u8; N]>,
{
    let (client, rest) = block.split_first_chunk::<N>().ok_or(INVALID)?;
    let (local, rest) = rest.split_first_chunk::<N>().ok_or(INVALID)?;
    let (client_port, rest) = rest.split_first_chunk().ok_or(INVALID)?;
    let (local_port, fields) = rest.split_first_chunk().ok_or(INVALID)?;
    let address =
        |ip: &[u8; N], port: &[u8; 2]| SocketAddr::new((*ip).into(), u16::from_be_bytes(*port));
    Ok(Header {
        addresses: Some((address(client, client_port), address(local, local_port))),
        ..read_fields(fields).ok_or("a field of its PROXY header is malformed")?
    })
}

/// Reads the TLVs for TLS and the server's name, and skips all others. `None`: one is cut short.
fn read_fields(mut fields: &[u8]) -> Option<Header> {
    const AUTHORITY: u8 = 0x02;
    const SSL: u8 = 0x20;
    let mut header = Header::default();
    while !fields.is_empty() {
        let (&[kind, high, low], rest) = fields.split_first_chunk()?;
        let (value, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes([high, low])))?;
        match kind {
            AUTHORITY => header.name = Word::host(value),
            // A byte of flags, whose lowest is for TLS, and four with the result of verification.
            SSL => header.tls = value.first_chunk::<5>()?[0] & 1 == 1,
            _ => {}
        }
        fields = rest;
    }
    Some(header)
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

/// Puts both addresses in one family: a header has room for one.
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
    fn what_names_no_tcp_client_is_skipped() {
        let ssl = [0x20, 0, 5, 1, 0, 0, 0, 0];
        let rows = [
            (0x20, 0, &IPV4[..], &[][..], false),
            (0x20, 0x11, &[], &[], false),
            (0x20, 0xff, b"any", &[], false),
            (0x20, 0x11, &IPV4, &ssl, false),
            (0x21, 0, &IPV4, &[], false),
            (0x21, 0x01, &[], &ssl, true),
            (0x21, 0x12, &IPV4, &[], false),
            (0x21, 0x31, &[], &[], false),
            (0x21, 0x31, &[b'/'; 216], &ssl, true),
        ];
        for (command, family, addresses, fields, tls) in rows {
            let bytes = version_2(command, family, addresses, fields);
            let header = Header {
                tls,
                ..Header::default()
            };
            assert_eq!(read(&bytes), Ok(Some((header, bytes.len()))), "{bytes:?}");
        }
    }

    #[test]
    fn fields_of_no_use_may_have_any_value() {
        // A checksum, a namespace, and an unknown one.
        let fields = [3, 0, 1, 0, 0x30, 0, 1, 0xff, 0xe0, 0, 0];
        let (header, _) = read(&version_2(0x21, 0x11, &IPV4, &fields))
            .unwrap()
            .unwrap();
        assert_eq!(
            header.addresses,
            addresses("192.0.2.9:4711", "192.0.2.1:143")
        );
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
                "its PROXY header is invalid",
            ),
            (
                &version_2(0x21, 0x41, &IPV4, &[]),
                "its PROXY header is invalid",
            ),
            (
                &version_2(0x21, 0x11, &IPV4, &[2, 0, 9, b'x']),
                "a field of its PROXY header is malformed",
            ),
        ];
        for (bytes, why) in rows {
            assert_eq!(read(bytes), Err(why), "{bytes:?}");
        }
        let endless = version_2(0x21, 0x11, &IPV4, &[0; MAX_HEADER]);
        for bytes in [&endless[..MAX_HEADER], &endless] {
            assert_eq!(read(bytes), Err("its PROXY header is not terminated"));
        }
    }

    #[test]
    fn a_server_name_that_is_no_host_name_is_left_out() {
        for name in [
            &b"a\r\nb NOOP"[..],
            b"a\0",
            b"a\"b",
            b"a b",
            b"a\tb",
            b"\xe4",
        ] {
            let field = [&[2, 0, name.len() as u8][..], name].concat();
            let bytes = version_2(0x21, 0x11, &IPV4, &field);
            let (header, _) = read(&bytes).unwrap().unwrap();
            assert!(header.addresses.is_some() && header.name.is_none());
        }
    }
}
