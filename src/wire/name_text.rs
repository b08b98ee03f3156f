//! Names in what operators write and read: the prefix `name:`, and the name in the place of an id.
//!
//! An id displays as its name, so a message needs no further step. It serialises as the id, which lines and files need,
//! except inside [`Named`]. Only [`decode_text`] searches text for ids.

use std::cell::Cell;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::OnceLock;

use serde::{Serialize, Serializer};

use crate::dns_name::{DnsName, InvalidName};
use crate::ip_text::ip_text;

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

static LOOKUP: OnceLock<fn(IpAddr) -> Option<DnsName>> = OnceLock::new();

/// Where ids appear as names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Names {
    Nowhere,
    InText,
    InTextAndData,
}

thread_local! {
    /// Neither `Display` nor serde hands a context down to fields.
    static NAMES: Cell<Names> = const { Cell::new(Names::InText) };
}

fn showing<T>(names: Names, work: impl FnOnce() -> T) -> T {
    let outer = NAMES.replace(names);
    let result = work();
    NAMES.set(outer);
    result
}

/// Displays ids in their wire form during `work`, for text that proxies of different releases compare.
pub fn with_released_ids<T>(work: impl FnOnce() -> T) -> T {
    showing(Names::Nowhere, work)
}

/// Connects the process's table of names, which a pure crate cannot hold. Without one, as in the simulator, each id
/// displays as lines have it. Only the first call counts.
pub fn set_lookup(lookup: fn(IpAddr) -> Option<DnsName>) {
    LOOKUP.get_or_init(|| lookup);
}

pub(crate) fn name_of(id: IpAddr) -> Option<DnsName> {
    LOOKUP.get()?(id).filter(|_| NAMES.get() != Names::Nowhere)
}

/// The name or else the address of a host, for an id that a line gives as a plain address.
pub fn host_text(id: IpAddr) -> String {
    name_of(id).map_or_else(|| ip_text(id), |name| name.to_string())
}

/// A document for an operator: each id in it serialises as its name. A `serde_json::Value` has lost the types of its
/// ids, so wrap a value before it goes into `json!`.
pub struct Named<T>(pub T);

impl<T: Serialize> Serialize for Named<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        showing(Names::InTextAndData, || self.0.serialize(serializer))
    }
}

/// Whether an id that is serialised now is part of a [`Named`].
pub(crate) fn is_in_named() -> bool {
    NAMES.get() == Names::InTextAndData
}

/// Whether a text may contain the id of a name.
pub fn may_have_id(text: &[u8]) -> bool {
    memchr::memmem::find(text, ID_START.as_bytes()).is_some()
}

/// Reads text that a released line carries: each known id becomes its name, and `[ID]:PORT` becomes `NAME:PORT`.
///
/// Only for the code that reads such a line: a sentence of another process, which may be 1.0.0, an audited command, a
/// failover's record, a setting's value, or the list of unconfirmed proxies. Code that has the id displays it.
pub fn decode_text(text: &str) -> String {
    let mut replaced = String::new();
    let mut copied = 0;
    for start in memchr::memmem::find_iter(text.as_bytes(), ID_START) {
        if start < copied {
            continue;
        }
        let Some((length, name)) = leading_id(&text[start..]) else {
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
    replaced + &text[copied..]
}

/// The length and the name of the known id at the start of a text. A colon or a port may follow it.
fn leading_id(text: &str) -> Option<(usize, DnsName)> {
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
    use crate::identity::{BackendId, MemberId};
    use proptest::prelude::*;

    const ID: &str = "100::9014:2144:928e:7362";

    fn name_of(id: IpAddr) -> Option<DnsName> {
        let name: DnsName = "imap-0.example.org".parse().unwrap();
        (id == name.id()).then_some(name)
    }

    fn replaced(text: &str) -> String {
        set_lookup(name_of);
        decode_text(text)
    }

    #[test]
    fn a_value_and_its_text_on_the_wire_are_shown_alike() {
        for text in [ID, "100::1", "10.0.0.1", "2001:db8::1"] {
            let id: IpAddr = text.parse().unwrap();
            assert_eq!(replaced(text), BackendId::new(id).to_string());
            let proxy = MemberId::new(id, 9090);
            let on_the_wire = proxy.wire_form().to_string();
            assert_eq!(proxy.to_string(), replaced(&on_the_wire));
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
