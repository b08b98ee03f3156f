//! What another proxy in front says of its client: by ID in IMAP, by XCLIENT in the other protocols.

use std::net::IpAddr;

use homing_wire::line::{escape_into, fields, unescape};

use crate::Secret;
use crate::origin::{ClientCertificate, Origin};
use crate::outbound::Word;
use crate::sasl::decode;

/// Longest name of a session, as in Dovecot.
const MAX_SESSION: usize = 64;
/// Longest other value: a name in the DNS.
const MAX_VALUE: usize = 255;

/// Most fields of its passdb that a proxy passes on, and most bytes of them all: auth is told them in one line of at most
/// 16,384 bytes, beside a login of up to 8,192.
const MAX_FORWARD: usize = 64;
const MAX_FORWARDED: usize = 4096;
/// The prefix of forwarded passdb fields in IMAP's ID.
const FORWARD: &[u8] = b"x-forward-";

/// What ID calls the fields of XCLIENT.
const NAMES: [(&str, &str); 8] = [
    ("x-originating-ip", "ADDR"),
    ("x-originating-port", "PORT"),
    ("x-connected-ip", "DESTADDR"),
    ("x-connected-port", "DESTPORT"),
    ("x-connected-name", "DESTNAME"),
    ("x-session-id", "SESSION"),
    ("x-proxy-ttl", "TTL"),
    ("x-client-transport", "CLIENT-TRANSPORT"),
];

/// What a proxy has said, all in all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forwarded {
    client: Option<IpAddr>,
    client_port: Option<u16>,
    /// The address that the client has connected to.
    local: Option<IpAddr>,
    local_port: Option<u16>,
    /// The server that it has asked for in TLS.
    name: Option<Word>,
    session: Option<Word>,
    /// How many proxies may come from here on, this one among them.
    ttl: Option<u8>,
    tls: Option<bool>,
    /// How it has introduced itself in SMTP, and whether by EHLO.
    pub hello: Option<Word>,
    pub is_extended: Option<bool>,
    /// Names and values of its passdb.
    forward: Vec<(Vec<u8>, Vec<u8>)>,
}

/// What became of such words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heard {
    /// The forwarded fields are accepted.
    Taken,
    /// The client may not say so: they change nothing.
    Untrusted,
    /// One of the forwarded fields is invalid, so none counts.
    Invalid,
}

impl Forwarded {
    /// Changes where a login comes from. Doing it twice is doing it once.
    pub fn apply(&self, origin: &mut Origin) {
        let addresses = [
            (&mut origin.client, self.client, self.client_port),
            (&mut origin.local, self.local, self.local_port),
        ];
        for (address, ip, port) in addresses {
            address.set_ip(ip.unwrap_or(address.ip()));
            address.set_port(port.unwrap_or(address.port()));
        }
        if let Some(session) = &self.session {
            origin.session.clone_from(session);
        }
        if let Some(ttl) = self.ttl {
            origin.ttl = ttl.saturating_sub(1);
        }
        origin.tls = self.tls.unwrap_or(origin.tls);
        // Ours is that of the proxy.
        origin.suite = None;
        if let ClientCertificate::Verified(_) = origin.certificate {
            origin.certificate = ClientCertificate::Absent;
        }
        if self.name.is_some() {
            origin.name.clone_from(&self.name);
        }
        origin.forward.clone_from(&self.forward);
    }

    /// Notes a field of XCLIENT; others than these are none of ours. `None`: the value cannot be right. Names that the
    /// client has chosen are left out instead: otherwise it could hide its address behind a bad one.
    fn note(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        match name.to_ascii_uppercase().as_slice() {
            b"ADDR" => self.client = Some(address(value)?),
            b"PORT" => self.client_port = Some(number(value)?),
            b"DESTADDR" => self.local = Some(address(value)?),
            b"DESTPORT" => self.local_port = Some(number(value)?),
            b"DESTNAME" => self.name = Word::host(value),
            b"SESSION" => {
                self.session = Some(Word::new(value).filter(|it| it.len() <= MAX_SESSION)?)
            }
            b"TTL" => self.ttl = Some(number::<u32>(value)?.min(255) as u8),
            b"CLIENT-TRANSPORT" => self.tls = Some(text(value, MAX_VALUE)?.starts_with("TLS")),
            b"HELO" => self.hello = Some(Word::host(value).unwrap_or_default()),
            b"FORWARD" => self.forward = apart(&decode(value)?)?,
            b"PROTO" => self.is_extended = Some(text(value, MAX_VALUE)? != "SMTP"),
            _ => {}
        }
        Some(())
    }
}

/// Takes the list of ID: names and values in turn. Only a connection's first one counts, as in Dovecot.
pub fn hear_id(said: &mut Option<Box<Forwarded>>, list: &[Secret]) -> Heard {
    if said.is_some() {
        return Heard::Taken;
    }
    let mut fields = list.as_chunks::<2>().0.iter().filter_map(|pair| {
        let name = String::from_utf8_lossy(&pair[0]);
        let known = NAMES.iter().find(|it| it.0.eq_ignore_ascii_case(&name))?;
        let is_nil = pair[1].eq_ignore_ascii_case(b"NIL");
        (!is_nil).then_some((known.1.as_bytes(), &pair[1][..]))
    });
    let forward = list.as_chunks::<2>().0.iter().filter_map(|pair| {
        let (begin, name) = pair[0].split_at_checked(FORWARD.len())?;
        let is_ours = begin.eq_ignore_ascii_case(FORWARD) && !pair[1].eq_ignore_ascii_case(b"NIL");
        is_ours.then(|| (name.to_vec(), pair[1].to_vec()))
    });
    let forward: Vec<_> = forward.collect();
    if !are_right(&forward) {
        return Heard::Invalid;
    }
    hear(said, |forwarded| {
        forwarded.forward = forward;
        fields.try_for_each(|(name, value)| forwarded.note(name, value))
    })
}

/// What the list of ID says of the number of proxies that may follow.
pub fn ttl_of_id(list: &[Secret]) -> Option<u8> {
    let mut said = None;
    hear_id(&mut said, list);
    said?.ttl
}

/// Takes the words behind XCLIENT.
pub fn hear_xclient(
    said: &mut Option<Box<Forwarded>>,
    words: impl Iterator<Item: AsRef<[u8]>>,
) -> Heard {
    hear(said, |forwarded| {
        let mut words = words.filter(|word| !word.as_ref().is_empty());
        words.try_for_each(|word| {
            let word = word.as_ref();
            let at = memchr::memchr(b'=', word)?;
            forwarded.note(&word[..at], &word[at + 1..])
        })
    })
}

/// Keeps what `note` has noted, unless it fails.
fn hear(
    said: &mut Option<Box<Forwarded>>,
    note: impl FnOnce(&mut Forwarded) -> Option<()>,
) -> Heard {
    let mut forwarded = said.clone().unwrap_or_default();
    if note(&mut forwarded).is_none() {
        return Heard::Invalid;
    }
    *said = Some(forwarded);
    Heard::Taken
}

/// `name=value` for each, escaped and joined by TAB.
pub fn joined(fields: &[(Vec<u8>, Vec<u8>)]) -> Vec<u8> {
    let mut all = Vec::new();
    for (name, value) in fields {
        if !all.is_empty() {
            all.push(b'\t');
        }
        escape_into(name, &mut all);
        all.push(b'=');
        escape_into(value, &mut all);
    }
    all
}

/// What [`joined`] has joined. `None`: it cannot be right.
fn apart(text: &[u8]) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
    let parts = fields(text).filter(|part| !part.is_empty());
    let all: Vec<_> = parts
        .take(MAX_FORWARD + 1)
        .map(|part| {
            let end = memchr::memchr(b'=', part).unwrap_or(part.len());
            let value = part.get(end + 1..).unwrap_or_default();
            (
                unescape(&part[..end]).into_owned(),
                unescape(value).into_owned(),
            )
        })
        .collect();
    are_right(&all).then_some(all)
}

fn are_right(forward: &[(Vec<u8>, Vec<u8>)]) -> bool {
    let is_name = |name: &[u8]| {
        let is_plain = |byte: &u8| byte.is_ascii_graphic() && *byte != b'=';
        !name.is_empty() && name.iter().all(is_plain)
    };
    forward.len() <= MAX_FORWARD
        && forward.iter().all(|(name, _)| is_name(name))
        && joined(forward).len() <= MAX_FORWARDED
}

/// Printable ASCII without blanks.
fn text(value: &[u8], most: usize) -> Option<&str> {
    let is_right = (1..=most).contains(&value.len()) && value.iter().all(u8::is_ascii_graphic);
    std::str::from_utf8(value).ok().filter(|_| is_right)
}

fn number<N: std::str::FromStr>(value: &[u8]) -> Option<N> {
    text(value, MAX_VALUE)?.parse().ok()
}

/// SMTP writes `IPV6:` before addresses of IPv6.
fn address(value: &[u8]) -> Option<IpAddr> {
    let text = text(value, MAX_VALUE)?;
    let text = match text.split_at_checked(5) {
        Some((before, rest)) if before.eq_ignore_ascii_case("IPV6:") => rest,
        _ => text,
    };
    text.parse().ok()
}

#[cfg(test)]
mod tests;
