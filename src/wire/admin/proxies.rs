//! The rows of DIRECTOR-LIST, which have four forms (docs/protocol/admin.md, rows).

use std::fmt;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Unexpected;
use super::field::{address, ip_json, number, text};
use crate::ip_text::ip_text;
use crate::line::fields;
use crate::ring::MemberId;

/// A connection of the ring, or a proxy without one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Director")]
pub struct Peer {
    /// The proxy's address; null: it has not said who it is.
    #[serde(serialize_with = "ip_json")]
    pub address: Option<IpAddr>,
    /// The proxy's port.
    pub port: Option<u16>,
    /// `self`, `left`, `right`, `in`, `out`, `removed`, or empty: no connection.
    #[serde(rename = "type")]
    pub kind: String,
    /// The later of its last failures.
    #[serde(serialize_with = "time_json")]
    pub last_failed: Option<u64>,
    /// How far the connection or the ring is.
    pub status: String,
    /// Last PING to its PONG, or the last round of synchronisation, in milliseconds.
    pub ping_ms: Option<u64>,
    /// Bytes read.
    pub bytes_in: Option<u64>,
    /// Bytes written.
    pub bytes_out: Option<u64>,
    /// Bytes that wait to be written.
    pub buffered: Option<u64>,
    /// Most bytes that ever waited.
    #[serde(rename = "buffered_peak")]
    pub peak: Option<u64>,
    /// When something was last read.
    #[serde(serialize_with = "time_json")]
    pub last_read: Option<u64>,
    /// When something was last written.
    #[serde(serialize_with = "time_json")]
    pub last_write: Option<u64>,
    /// Whether the connection is encrypted; null: there is none, or a Dovecot was asked.
    pub tls: Option<bool>,
    /// Only in this proxy's row: when the others will reject its certificate.
    pub certificate_ends: Option<u64>,
    /// The proxy rejects mail clients after `homing proxy drain`.
    // The released row has no room for it.
    #[serde(default)]
    pub has_left: bool,
}

/// A row has 0 for never, and JSON has null.
fn time_json<S: Serializer>(time: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    time.filter(|it| *it > 0).serialize(serializer)
}

/// What a connection to a proxy is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnKind {
    /// The connection to the left neighbour.
    Left,
    /// The connection to the right neighbour.
    Right,
    /// An incoming connection that is neither left nor right.
    In,
    /// An outgoing connection that is neither left nor right.
    Out,
}

impl fmt::Display for ConnKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ConnKind::Left => "left",
            ConnKind::Right => "right",
            ConnKind::In => "in",
            ConnKind::Out => "out",
        })
    }
}

/// How far a connection is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnStatus {
    /// The other one dialled, and has sent this many users.
    Receiving(u64),
    /// We dialled, and have sent this many users.
    Sending(u64),
    /// The connection's handshake is complete, and so is the ring.
    Synced,
    /// The connection's handshake is complete.
    Syncing,
}

impl fmt::Display for ConnStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnStatus::Receiving(users) => write!(f, "handshaking - {users} USERs received"),
            ConnStatus::Sending(users) => write!(f, "handshaking - {users} USERs sent"),
            ConnStatus::Synced => f.write_str("synced"),
            ConnStatus::Syncing => f.write_str("syncing"),
        }
    }
}

/// How the ring is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RingStatus {
    /// The ring was never complete.
    Handshaking,
    /// All proxies agree.
    Synced,
    /// The proxies have not agreed for this many seconds.
    Syncing(u64),
    /// This proxy serves alone, though its list has others.
    Alone,
}

impl fmt::Display for RingStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RingStatus::Handshaking => f.write_str("ring handshaking"),
            RingStatus::Synced => f.write_str("ring synced"),
            RingStatus::Alone => f.write_str("ring split - serving alone"),
            RingStatus::Syncing(seconds) => {
                write!(f, "ring syncing - last sync {seconds} secs ago")
            }
        }
    }
}

/// What a connection has seen. Times in seconds since 1970; 0: never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Traffic {
    /// The connection's state.
    pub status: ConnStatus,
    /// Last PING to its PONG, milliseconds.
    pub ping_ms: u64,
    /// Bytes read.
    pub bytes_in: u64,
    /// Bytes written.
    pub bytes_out: u64,
    /// Bytes that wait to be written.
    pub buffered: u64,
    /// Most bytes that ever waited.
    pub peak: u64,
    /// When something was last read.
    pub last_read: u64,
    /// When something was last written.
    pub last_write: u64,
    /// The connection is encrypted. [`DirectorRow::write`] does not say so.
    pub tls: bool,
}

/// A row of DIRECTOR-LIST. Strangers come first, the others in the order of proxies; a proxy has
/// a row for each of its connections, or one.
///
/// `last_failed` is the later of its last failures of both kinds, seconds since 1970; 0: never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectorRow {
    /// A connection to a proxy.
    Connection {
        /// The proxy's id.
        proxy: MemberId,
        /// What the connection is to us.
        kind: ConnKind,
        /// The proxy's last failure, seconds since 1970; 0: never.
        last_failed: u64,
        /// What the connection has seen.
        traffic: Traffic,
    },
    /// This proxy.
    Ourselves {
        /// The proxy's name in the ring.
        proxy: MemberId,
        /// The proxy's last failure, seconds since 1970; 0: never.
        last_failed: u64,
        /// How the ring is.
        ring: RingStatus,
        /// How long the last round of synchronisation took, milliseconds.
        sync_ms: u64,
    },
    /// A proxy without a connection.
    Unconnected {
        /// The proxy's id.
        proxy: MemberId,
        /// The proxy was removed.
        removed: bool,
        /// The proxy's last failure, seconds since 1970; 0: never.
        last_failed: u64,
    },
    /// Somebody who has not said who it is.
    Stranger(Traffic),
}

impl DirectorRow {
    /// The row as a client of plain DIRECTOR-LIST reads it.
    pub fn peer(&self) -> Peer {
        let known = |proxy: MemberId, kind: &str, last_failed, peer| Peer {
            address: Some(proxy.wire_form().ip()),
            port: Some(proxy.wire_form().port()),
            kind: kind.to_owned(),
            last_failed: Some(last_failed),
            ..peer
        };
        match *self {
            DirectorRow::Connection {
                proxy,
                kind,
                last_failed,
                traffic,
            } => known(proxy, &kind.to_string(), last_failed, traffic.peer()),
            DirectorRow::Ourselves {
                proxy,
                last_failed,
                ring,
                sync_ms,
            } => Peer {
                status: ring.to_string(),
                ping_ms: Some(sync_ms),
                ..known(proxy, "self", last_failed, Peer::default())
            },
            DirectorRow::Unconnected {
                proxy,
                removed,
                last_failed,
            } => {
                let kind = if removed { "removed" } else { "" };
                known(proxy, kind, last_failed, Peer::default())
            }
            DirectorRow::Stranger(traffic) => traffic.peer(),
        }
    }

    /// The row for DIRECTOR-LIST with `tls`. It also says whether a connection is encrypted, and when this
    /// proxy's certificate expires, in seconds since 1970.
    pub fn peer_with_tls(&self, certificate_ends: Option<u64>) -> Peer {
        let mut peer = self.peer();
        match self {
            DirectorRow::Connection { traffic, .. } => peer.tls = Some(traffic.tls),
            DirectorRow::Ourselves { .. } => peer.certificate_ends = certificate_ends,
            DirectorRow::Unconnected { .. } | DirectorRow::Stranger(_) => {}
        }
        peer
    }

    /// Appends the row of plain DIRECTOR-LIST.
    pub fn write(&self, out: &mut Vec<u8>) {
        self.peer().write(out);
    }
}

impl Traffic {
    fn peer(&self) -> Peer {
        Peer {
            status: self.status.to_string(),
            ping_ms: Some(self.ping_ms),
            bytes_in: Some(self.bytes_in),
            bytes_out: Some(self.bytes_out),
            buffered: Some(self.buffered),
            peak: Some(self.peak),
            last_read: Some(self.last_read),
            last_write: Some(self.last_write),
            ..Peer::default()
        }
    }
}

impl Peer {
    /// Reads rows from JSON. A time that is null there becomes 0 again, if the row's form has that time.
    ///
    /// # Errors
    /// The errors of the deserializer.
    pub fn deserialize_rows<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<Peer>, D::Error> {
        let mut peers = Vec::<Peer>::deserialize(json)?;
        for peer in &mut peers {
            peer.last_failed = peer.last_failed.or(peer.address.and(Some(0)));
            peer.last_read = peer.last_read.or(peer.bytes_in.and(Some(0)));
            peer.last_write = peer.last_write.or(peer.bytes_out.and(Some(0)));
        }
        Ok(peers)
    }

    /// Appends the row. Fields that are `None` are left out.
    pub fn write(&self, out: &mut Vec<u8>) {
        if let Some((ip, port)) = self.address.zip(self.port) {
            let (ip, kind, failed) = (ip_text(ip), &self.kind, self.last_failed.unwrap_or(0));
            out.extend(format!("{ip}\t{port}\t{kind}\t{failed}\t").bytes());
        }
        out.extend_from_slice(self.status.as_bytes());
        let traffic = [self.ping_ms, self.bytes_in, self.bytes_out, self.buffered];
        let rest = [
            self.peak,
            self.last_read,
            self.last_write,
            self.certificate_ends,
        ];
        for number in traffic.into_iter().chain(rest).flatten() {
            out.extend(format!("\t{number}").bytes());
        }
        if let Some(tls) = self.tls {
            out.extend_from_slice(if tls { b"\ttls" } else { b"\tplain" });
        }
        out.push(b'\n');
    }

    /// Reads a row of any form.
    ///
    /// # Errors
    /// A field is missing or malformed.
    pub fn read(line: &[u8]) -> Result<Peer, Unexpected> {
        let fields: Vec<_> = fields(line).collect();
        Peer::of(&fields).ok_or_else(|| Unexpected::new("row of DIRECTOR-LIST", line))
    }

    fn of(fields: &[&[u8]]) -> Option<Peer> {
        let mut peer = Peer::default();
        let (status, numbers) = match fields {
            // Somebody who has not said ME: eight fields, of which the first is no address.
            [status, numbers @ ..] if fields.len() == 8 => (status, numbers),
            [ip, port, kind, failed, status, rest @ ..] => {
                (peer.address, peer.port) = (Some(address(ip)?), Some(number(port)?));
                (peer.kind, peer.last_failed) = (text(kind), Some(number(failed)?));
                peer.tls = rest.get(7).map(|tls| *tls == b"tls");
                (status, rest)
            }
            _ => return None,
        };
        peer.status = text(status);
        let places = match peer.kind.as_str() {
            "self" => vec![&mut peer.ping_ms, &mut peer.certificate_ends],
            _ => vec![
                &mut peer.ping_ms,
                &mut peer.bytes_in,
                &mut peer.bytes_out,
                &mut peer.buffered,
                &mut peer.peak,
                &mut peer.last_read,
                &mut peer.last_write,
            ],
        };
        // A row may end before any of them.
        for (place, field) in places.into_iter().zip(numbers) {
            *place = Some(number(field)?);
        }
        Some(peer)
    }
}
