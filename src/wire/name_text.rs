//! Names in what operators write and read: the prefix `name:`, and ids in the text of a message.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv6Addr};

use crate::dns_name::{DnsName, InvalidName};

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

/// Whether a text may contain the id of a name.
pub fn may_have_id(text: &[u8]) -> bool {
    memchr::memmem::find(text, ID_START.as_bytes()).is_some()
}

/// Replaces each id that `name_of` knows by its name, and `[ID]:PORT` by `NAME:PORT`. A name needs no escapes, so JSON and
/// the labels of metrics stay valid.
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

    fn replaced(text: &str) -> String {
        let name: DnsName = "imap-0.example.org".parse().unwrap();
        replace_ids(text, |id| (id == name.id()).then(|| name.clone())).into_owned()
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
