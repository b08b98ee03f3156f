//! Names in what operators write and read: the prefix `name:`, and the name in the place of an id.
//!
//! Code that has an id formats it by [`Identity::named`]. Ring and admin lines keep the ids, also inside their
//! sentences and JSON documents. [`replace_ids`] makes such a text fit for an operator.

use std::borrow::Cow;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use crate::dns_name::{DnsName, InvalidName};
use crate::identity::{BackendService, MemberId};
use crate::ip_text::{AddressShaped, ip_text};

/// Before a host name, it asks that the name be the identity.
pub(crate) const PREFIX: &str = "name:";
/// How the text of each id of a name begins.
const ID_START: &str = "100::";
/// The longest text of such an id: four groups follow.
const MAX_ID: usize = ID_START.len() + 4 * 5 - 1;

/// The name in `name:HOST`. `None`: the text lacks the prefix.
pub fn prefixed_name(text: &str) -> Option<Result<DnsName, InvalidName>> {
    text.strip_prefix(PREFIX).map(str::parse)
}

/// The form that [`prefixed_name`] reads.
pub fn with_prefix(name: &DnsName) -> String {
    format!("{PREFIX}{name}")
}

/// Finds the name behind an id. The pure crates hold no table of names, so their callers pass this lookup.
pub type NameOf = fn(IpAddr) -> Option<DnsName>;

/// The id of a backend or a proxy, with or without a port.
pub trait Identity: Copy {
    /// The address-shaped id, and the port.
    fn parts(self) -> (IpAddr, Option<u16>);

    /// The id for an operator: `NAME` or `NAME:PORT`. An address, or an id whose name is unknown, shows as on the wire.
    fn named(self, name_of: NameOf) -> Named {
        let (id, port) = self.parts();
        let name = name_of(id);
        Named { id, name, port }
    }
}

impl<T: AddressShaped> Identity for T {
    fn parts(self) -> (IpAddr, Option<u16>) {
        (self.shape(), None)
    }
}

impl Identity for SocketAddr {
    fn parts(self) -> (IpAddr, Option<u16>) {
        (self.ip(), Some(self.port()))
    }
}

impl Identity for MemberId {
    fn parts(self) -> (IpAddr, Option<u16>) {
        self.released_form().parts()
    }
}

impl Identity for BackendService {
    fn parts(self) -> (IpAddr, Option<u16>) {
        self.released_form().parts()
    }
}

/// Displays an id as [`Identity::named`] describes.
#[derive(Clone, Debug)]
pub struct Named {
    id: IpAddr,
    name: Option<DnsName>,
    port: Option<u16>,
}

impl fmt::Display for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.name, self.port) {
            (Some(name), Some(port)) => write!(f, "{name}:{port}"),
            (Some(name), None) => name.fmt(f),
            (None, Some(port)) => SocketAddr::new(self.id, port).fmt(f),
            (None, None) => ip_text(self.id).fmt(f),
        }
    }
}

/// Whether a text may contain the id of a name.
pub fn may_have_id(text: &[u8]) -> bool {
    memchr::memmem::find(text, ID_START.as_bytes()).is_some()
}

/// Replaces each id that `name_of` knows by its name, and `[ID]:PORT` by `NAME:PORT`. A name needs no escapes, so JSON
/// stays valid.
pub fn replace_ids(text: &str, name_of: impl Fn(IpAddr) -> Option<DnsName>) -> Cow<'_, str> {
    let mut replaced = String::new();
    let mut copied = 0;
    for start in memchr::memmem::find_iter(text.as_bytes(), ID_START) {
        if start < copied {
            continue;
        }
        let Some((length, name)) = leading_id(&text[start..], &name_of) else {
            continue;
        };
        let before = &text[copied..start];
        copied = start + length;
        match before.strip_suffix('[') {
            Some(before) if text[copied..].starts_with("]:") => {
                replaced.push_str(before);
                copied += 1;
            }
            _ => replaced.push_str(before),
        }
        replaced.push_str(name.as_str());
    }
    match copied {
        0 => Cow::Borrowed(text),
        _ => Cow::Owned(replaced + &text[copied..]),
    }
}

/// The length and the name of the known id at the start of a text. A colon or a port may follow it.
fn leading_id(text: &str, name_of: impl Fn(IpAddr) -> Option<DnsName>) -> Option<(usize, DnsName)> {
    let is_part = |byte: &u8| byte.is_ascii_hexdigit() || *byte == b':';
    let longest = text.bytes().take(MAX_ID).take_while(is_part).count();
    let is_end = |end: &usize| !text.as_bytes().get(*end).is_some_and(u8::is_ascii_hexdigit);
    let ends = (ID_START.len()..=longest).rev();
    ends.filter(is_end).find_map(|end| {
        let id: Ipv6Addr = text[..end].parse().ok()?;
        Some((end, name_of(id.into())?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ID: &str = "100::9014:2144:928e:7362";

    fn name_of(id: IpAddr) -> Option<DnsName> {
        let name: DnsName = "imap-0.example.org".parse().unwrap();
        (id == name.id()).then_some(name)
    }

    fn replaced(text: &str) -> String {
        replace_ids(text, name_of).into_owned()
    }

    #[test]
    fn a_value_and_its_text_on_the_wire_are_shown_alike() {
        for text in [ID, "100::1", "10.0.0.1", "2001:db8::1"] {
            let id: IpAddr = text.parse().unwrap();
            assert_eq!(id.named(name_of).to_string(), replaced(text));
            let proxy = MemberId::new(id, 9090);
            let on_the_wire = proxy.released_form().to_string();
            assert_eq!(proxy.named(name_of).to_string(), replaced(&on_the_wire));
        }
    }

    #[test]
    fn a_known_id_becomes_its_name_in_every_form_that_messages_have() {
        for (text, expected) in [
            ("ID", "NAME"),
            ("backend ID: it is down", "backend NAME: it is down"),
            ("[ID]:143 and ID:9090", "NAME:143 and NAME:9090"),
            ("[ID, ID]", "[NAME, NAME]"),
            ("{\"next\":\"ID-0\"} é", "{\"next\":\"NAME-0\"} é"),
            ("100::1 100::é 100::ID", "100::1 100::é 100::NAME"),
        ] {
            let expected = expected.replace("NAME", "imap-0.example.org");
            assert_eq!(replaced(&text.replace("ID", ID)), expected);
        }
    }

    proptest! {
        #[test]
        fn a_text_without_a_known_id_stays(text in "(100::|[0-9a-f:\\[\\]é ]){0,40}") {
            prop_assert_eq!(replaced(&text), text);
        }
    }
}
