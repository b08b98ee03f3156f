//! Rows of lists.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use super::read::{Host, Peer};
use crate::ip_text::ip_text;
use crate::line::{escape_into, push_number};
use crate::ring::DirectorId;

/// Ends every list, also one without rows.
pub fn write_end_of_list(out: &mut Vec<u8>) {
    out.push(b'\n');
}

/// A row of HOST-LIST-REMOVED.
pub fn write_removed_host(ip: IpAddr, out: &mut Vec<u8>) {
    add(out, format_args!("{}\n", ip_text(ip)));
}

impl Host {
    /// Appends the row.
    pub fn write(&self, out: &mut Vec<u8>) {
        let ip = ip_text(self.ip);
        add(out, format_args!("{ip}\t{}\t{}\t", self.vhosts, self.users));
        escape_into(&self.tag, out);
        let state = if self.down { 'D' } else { 'U' };
        add(
            out,
            format_args!("\t{state}\t{}\n", self.last_updown_change),
        );
    }
}

/// What a connection to a director is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnKind {
    /// It is the left.
    Left,
    /// It is the right.
    Right,
    /// Neither; the other one dialled.
    In,
    /// Neither; we dialled.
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
    /// Its handshake is complete, and so is the ring.
    Synced,
    /// Its handshake is complete.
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
    /// It was never complete.
    Handshaking,
    /// All directors agree.
    Synced,
    /// They have not for this many seconds.
    Syncing(u64),
}

impl fmt::Display for RingStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RingStatus::Handshaking => f.write_str("ring handshaking"),
            RingStatus::Synced => f.write_str("ring synced"),
            RingStatus::Syncing(seconds) => {
                write!(f, "ring syncing - last sync {seconds} secs ago")
            }
        }
    }
}

/// What a connection has seen. Times in seconds since 1970; 0: never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Traffic {
    /// How far it is.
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
    /// It is encrypted. [`DirectorRow::write`] does not say so.
    pub tls: bool,
}

/// A row of DIRECTOR-LIST. Strangers come first, the others in the order of directors; a director has
/// a row for each of its connections, or one.
///
/// `last_failed` is the later of its last failures of both kinds, seconds since 1970; 0: never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectorRow {
    /// A connection to a director.
    Connection {
        /// Which.
        director: DirectorId,
        /// What it is to us.
        kind: ConnKind,
        /// See above.
        last_failed: u64,
        /// What the connection has seen.
        traffic: Traffic,
    },
    /// This director.
    Ourselves {
        /// Its name in the ring.
        director: DirectorId,
        /// See above.
        last_failed: u64,
        /// How the ring is.
        ring: RingStatus,
        /// How long the last round of synchronisation took, milliseconds.
        sync_ms: u64,
    },
    /// A director without a connection.
    Unconnected {
        /// Which.
        director: DirectorId,
        /// It was removed.
        removed: bool,
        /// See above.
        last_failed: u64,
    },
    /// Somebody who has not said who it is.
    Stranger(Traffic),
}

impl DirectorRow {
    /// The row as a client of plain DIRECTOR-LIST reads it.
    pub fn peer(&self) -> Peer {
        let known = |director, kind: &str, last_failed, peer| Peer {
            director: Some(director),
            kind: kind.to_owned(),
            last_failed: Some(last_failed),
            ..peer
        };
        match *self {
            DirectorRow::Connection {
                director,
                kind,
                last_failed,
                traffic,
            } => known(director, &kind.to_string(), last_failed, traffic.peer()),
            DirectorRow::Ourselves {
                director,
                last_failed,
                ring,
                sync_ms,
            } => Peer {
                status: ring.to_string(),
                ping_ms: Some(sync_ms),
                ..known(director, "self", last_failed, Peer::default())
            },
            DirectorRow::Unconnected {
                director,
                removed,
                last_failed,
            } => {
                let kind = if removed { "removed" } else { "" };
                known(director, kind, last_failed, Peer::default())
            }
            DirectorRow::Stranger(traffic) => traffic.peer(),
        }
    }

    /// The row for [`super::Command::DirectorListTls`]. It also says whether a connection is encrypted, and when this
    /// director's certificate ends, in seconds since 1970.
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
    /// Appends the row. Fields that are `None` are left out.
    pub fn write(&self, out: &mut Vec<u8>) {
        if let Some(DirectorId { ip, port }) = self.director {
            let (ip, kind, failed) = (ip_text(ip), &self.kind, self.last_failed.unwrap_or(0));
            add(out, format_args!("{ip}\t{port}\t{kind}\t{failed}\t"));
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
            add(out, format_args!("\t{number}"));
        }
        if let Some(tls) = self.tls {
            out.extend_from_slice(if tls { b"\ttls" } else { b"\tplain" });
        }
        out.push(b'\n');
    }
}

/// The answer to USER-LOOKUP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LookupRow {
    /// Where the user is, and when it will be forgotten; `None`: it is unknown.
    pub current: Option<(IpAddr, u64)>,
    /// Where the hash ring would send it.
    pub hashed: Option<IpAddr>,
    /// Where the hash ring of the settings would.
    pub initial: Option<IpAddr>,
}

/// What only Homing says about a user: a name, and a value.
pub type Fact = (String, String);

impl LookupRow {
    /// Appends the row.
    pub fn write(&self, out: &mut Vec<u8>) {
        self.write_with(&[], out);
    }

    /// Appends the row, with facts in fields of their own, each `name=value`.
    pub fn write_with(&self, facts: &[Fact], out: &mut Vec<u8>) {
        let text = |ip: Option<IpAddr>| ip.map(ip_text).unwrap_or_default();
        let (current, expires) = self.current.unzip();
        let (current, hashed, initial) = (text(current), text(self.hashed), text(self.initial));
        let expires = expires.unwrap_or(0);
        add(
            out,
            format_args!("{current}\t{expires}\t{hashed}\t{initial}"),
        );
        for (name, value) in facts {
            out.push(b'\t');
            escape_into(format!("{name}={value}").as_bytes(), out);
        }
        out.push(b'\n');
    }
}

/// Appends the reply to [`super::Command::Sessions`] and [`super::Command::SessionsLeft`].
pub fn write_count(count: u64, out: &mut Vec<u8>) {
    out.extend_from_slice(b"OK\t");
    push_number(count, out);
    out.push(b'\n');
}

/// Appends the reply to [`super::Command::Confirmations`]: the directors that have not confirmed.
pub fn write_unconfirmed(directors: &[String], out: &mut Vec<u8>) {
    out.extend_from_slice(b"OK");
    for director in directors {
        add(out, format_args!("\t{director}"));
    }
    out.push(b'\n');
}

/// Sessions that should have ended and have not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Astray {
    /// How many; `None`: nobody can list them, and nobody can end any.
    pub count: Option<u64>,
    /// Why, as far as it is known; else empty.
    pub why: String,
}

/// Appends the reply to [`super::Command::SessionsAstray`].
pub fn write_astray(astray: &Astray, out: &mut Vec<u8>) {
    out.extend_from_slice(b"OK\t");
    if let Some(count) = astray.count {
        push_number(count, out);
    }
    out.push(b'\t');
    escape_into(astray.why.as_bytes(), out);
    out.push(b'\n');
}

/// A row of HOMING-DRAIN-LIST.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrainRow {
    /// The backend.
    pub ip: IpAddr,
    /// Users a second.
    pub rate: u32,
    /// How it is, a word of docs/protocol/admin.md, drains.
    pub state: String,
    /// Users that have left, or are leaving.
    pub moved: u64,
    /// The backend's weight before; `None`: it had none.
    pub vhosts: Option<u32>,
    /// When it began, seconds since 1970.
    pub begun: u64,
    /// The director that does it; `None`: the one that was asked, of the first release.
    pub director: Option<SocketAddr>,
    /// Users leave when their sessions are quiet, and then in any case, seconds since 1970; `None`: they do not wait.
    pub until: Option<u64>,
}

impl DrainRow {
    /// Appends the row.
    pub fn write(&self, out: &mut Vec<u8>) {
        let vhosts = self.vhosts.map(|it| it.to_string()).unwrap_or_default();
        let ip = ip_text(self.ip);
        add(out, format_args!("{ip}\t{}\t", self.rate));
        escape_into(self.state.as_bytes(), out);
        let (moved, begun) = (self.moved, self.begun);
        add(out, format_args!("\t{moved}\t{vhosts}\t{begun}"));
        if let Some(director) = self.director {
            add(out, format_args!("\t{director}"));
        } else if self.until.is_some() {
            out.push(b'\t');
        }
        if let Some(until) = self.until {
            add(out, format_args!("\t{until}"));
        }
        out.push(b'\n');
    }
}

/// A row of HOMING-HEALTH: a check of a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthRow {
    /// The backend.
    pub ip: IpAddr,
    /// Its tag, empty for none.
    pub tag: String,
    /// Name of the check.
    pub check: String,
    /// `up`, `down` or `unknown`: what the check says here.
    pub state: String,
    /// Since when, seconds since 1970.
    pub since: u64,
    /// Directors that say that the backend has failed.
    pub failed: u32,
    /// Directors that say that it is good.
    pub good: u32,
    /// How many must agree.
    pub quorum: u32,
    /// What was decided about the backend, in one word.
    pub decision: String,
    /// The same in a few words.
    pub reason: String,
    /// Who decides about its state: `auto`, `health` or `hand`.
    pub by: String,
    /// Its weight in the ring.
    pub vhosts: u32,
    /// The weight that it is to have; another one during a slow start.
    pub weight: u32,
    /// Why the last probe failed; empty: it did not.
    pub error: String,
    /// How long a probe takes: the last one, and 99 of a hundred; microseconds.
    pub took: Option<[u64; 2]>,
    /// The same of logins at the backend, as far as Homing's own proxy has made them.
    pub logins: Option<[u64; 2]>,
    /// An operator's last change of the backend, as a line of this protocol; empty: none is known.
    pub order: String,
    /// Who gave that order.
    pub ordered_by: String,
    /// When, seconds since 1970.
    pub ordered_at: u64,
}

impl HealthRow {
    /// Appends the row.
    pub fn write(&self, out: &mut Vec<u8>) {
        let texts = |out: &mut Vec<u8>, texts: &[&str]| {
            for text in texts {
                out.push(b'\t');
                escape_into(text.as_bytes(), out);
            }
        };
        out.extend_from_slice(ip_text(self.ip).as_bytes());
        texts(out, &[&self.tag, &self.check, &self.state]);
        let (since, failed, good, quorum) = (self.since, self.failed, self.good, self.quorum);
        add(out, format_args!("\t{since}\t{failed}\t{good}\t{quorum}"));
        texts(out, &[&self.decision, &self.reason, &self.by]);
        add(out, format_args!("\t{}\t{}", self.vhosts, self.weight));
        texts(out, &[&self.error]);
        for times in [self.took, self.logins] {
            let text = |at: usize| times.map_or_else(String::new, |it| it[at].to_string());
            texts(out, &[&text(0), &text(1)]);
        }
        texts(out, &[&self.order, &self.ordered_by]);
        add(out, format_args!("\t{}", self.ordered_at));
        out.push(b'\n');
    }
}

/// A row of HOMING-MAIL-SESSIONS: a session of Homing's own proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MailSessionRow {
    /// The login name, as it was typed.
    pub user: String,
    /// As in settings.
    pub protocol: String,
    /// The mail reader's address.
    pub client: IpAddr,
    /// The backend.
    pub backend: IpAddr,
    /// Since when it lives, seconds since 1970.
    pub since: u64,
    /// Seconds since the last byte.
    pub idle: u64,
    /// Bytes sent to the backend.
    pub to_backend: u64,
    /// Bytes sent to the reader.
    pub to_client: u64,
    /// Whether the reader speaks TLS.
    pub tls: bool,
    /// Its name in the logs.
    pub session: String,
    /// The auth service has named its backend, and moves leave it alone.
    pub is_fixed: bool,
}

impl MailSessionRow {
    /// Appends the row.
    pub fn write(&self, out: &mut Vec<u8>) {
        escape_into(self.user.as_bytes(), out);
        let (client, backend) = (ip_text(self.client), ip_text(self.backend));
        add(
            out,
            format_args!("\t{}\t{client}\t{backend}", self.protocol),
        );
        let (since, idle) = (self.since, self.idle);
        let (to_backend, to_client) = (self.to_backend, self.to_client);
        let tls = if self.tls { "tls" } else { "" };
        add(
            out,
            format_args!("\t{since}\t{idle}\t{to_backend}\t{to_client}\t{tls}\t"),
        );
        escape_into(self.session.as_bytes(), out);
        if self.is_fixed {
            out.extend_from_slice(b"\tfixed");
        }
        out.push(b'\n');
    }
}

/// A row of USER-LIST.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserRow {
    /// User hash.
    pub hash: u32,
    /// When it will be forgotten, seconds since 1970.
    pub expires: u64,
    /// Its backend.
    pub ip: IpAddr,
}

impl UserRow {
    /// Appends the row.
    pub fn write(&self, out: &mut Vec<u8>) {
        let ip = ip_text(self.ip);
        add(out, format_args!("{}\t{}\t{ip}\n", self.hash, self.expires));
    }
}

fn add(out: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    out.extend_from_slice(text.to_string().as_bytes());
}
