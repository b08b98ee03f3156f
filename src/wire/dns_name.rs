//! The DNS name by which a proxy or a backend is known wherever it runs.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;
use std::sync::Arc;

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

/// The longest name and label of RFC 1035, without the final dot.
const MAX_NAME: usize = 253;
const MAX_LABEL: usize = 63;
/// The ids of names are in 100::/64, which RFC 6666 reserves for traffic that is discarded. No server has such an address.
const ID_PREFIX: [u8; 8] = [1, 0, 0, 0, 0, 0, 0, 0];

/// A host name in lower case. A final dot makes it absolute, and is no part of its identity: names compare, hash and
/// display without it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DnsName {
    text: Arc<str>,
    is_absolute: bool,
}

/// Why a text is no host name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    /// The name is empty, or has two dots in a row.
    #[error("the name or one of its labels is empty")]
    Empty,
    /// The name or a label is longer than DNS allows.
    #[error("a name has at most {MAX_NAME} characters, and a label {MAX_LABEL}")]
    TooLong,
    /// The first character that no host name has.
    #[error("{0:?} is not allowed in a name: use letters, digits, '-' and '_'")]
    Character(char),
    /// The resolver would take it for an IPv4 address.
    #[error("the last label is a number, as in an address")]
    Numeric,
}

impl DnsName {
    /// The name as text, without a final dot.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether no search domain may be appended to the name.
    pub fn is_absolute(&self) -> bool {
        self.is_absolute
    }

    /// Returns this name with a final dot, so that no search domain applies to it.
    pub fn to_absolute(&self) -> DnsName {
        DnsName {
            text: Arc::clone(&self.text),
            is_absolute: true,
        }
    }

    /// Returns this name without a final dot, as `/etc/hosts` lists it.
    pub fn to_relative(&self) -> DnsName {
        DnsName {
            text: Arc::clone(&self.text),
            is_absolute: false,
        }
    }

    /// The text that parses as this name again: with a final dot if the name is absolute.
    pub fn written(&self) -> String {
        let dot = if self.is_absolute { "." } else { "" };
        format!("{self}{dot}")
    }

    /// The address-shaped id that stands for the name in ring lines, hash points and stored data. It must never change
    /// between releases: it places the users of a named backend.
    pub(crate) fn id(&self) -> IpAddr {
        let mut hash = [0; 8];
        hash.copy_from_slice(&Md5::digest(self.text.as_bytes())[..8]);
        id_of_hash(u64::from_be_bytes(hash))
    }
}

/// The id whose lower half is this hash of a name.
pub(crate) fn id_of_hash(hash: u64) -> IpAddr {
    let prefix = u128::from(u64::from_be_bytes(ID_PREFIX));
    Ipv6Addr::from_bits(prefix << 64 | u128::from(hash)).into()
}

/// Whether an address-shaped id stands for a name.
pub(crate) fn is_id_of_name(id: IpAddr) -> bool {
    matches!(id, IpAddr::V6(id) if id.octets().starts_with(&ID_PREFIX))
}

impl FromStr for DnsName {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<DnsName, InvalidName> {
        let name = text.strip_suffix('.').unwrap_or(text);
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if let Some(character) = name.chars().find(|&c| !is_allowed(c)) {
            return Err(InvalidName::Character(character));
        }
        if name.split('.').any(str::is_empty) {
            return Err(InvalidName::Empty);
        }
        if name.len() > MAX_NAME || name.split('.').any(|label| label.len() > MAX_LABEL) {
            return Err(InvalidName::TooLong);
        }
        let last_label = name.rsplit('.').next().unwrap_or(name);
        if last_label.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(InvalidName::Numeric);
        }
        Ok(DnsName {
            text: name.to_ascii_lowercase().into(),
            is_absolute: text.ends_with('.'),
        })
    }
}

impl PartialEq for DnsName {
    fn eq(&self, other: &DnsName) -> bool {
        self.text == other.text
    }
}

impl Eq for DnsName {}

impl Ord for DnsName {
    fn cmp(&self, other: &DnsName) -> Ordering {
        self.text.cmp(&other.text)
    }
}

impl PartialOrd for DnsName {
    fn partial_cmp(&self, other: &DnsName) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for DnsName {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl TryFrom<String> for DnsName {
    type Error = InvalidName;

    fn try_from(text: String) -> Result<DnsName, InvalidName> {
        text.parse()
    }
}

impl From<DnsName> for String {
    fn from(name: DnsName) -> String {
        name.as_str().to_owned()
    }
}

impl fmt::Display for DnsName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_of_a_name_has_the_same_fixed_id() {
        for spelling in ["imap-0.example.org", "IMAP-0.Example.ORG."] {
            let id = spelling.parse::<DnsName>().unwrap().id();
            assert_eq!(id.to_string(), "100::9014:2144:928e:7362");
            assert!(is_id_of_name(id));
        }
        assert!(!is_id_of_name("100:0:0:1::1".parse().unwrap()));
    }

    #[test]
    fn a_final_dot_is_kept_apart_from_the_identity() {
        let relative: DnsName = "imap-0.example.org".parse().unwrap();
        let absolute: DnsName = "imap-0.example.org.".parse().unwrap();
        assert_eq!(relative, absolute);
        assert_eq!(absolute.to_string(), "imap-0.example.org");
        assert_eq!(relative.written(), "imap-0.example.org");
        assert_eq!(absolute.written(), "imap-0.example.org.");
    }

    #[test]
    fn a_text_that_is_no_host_name_is_rejected_with_the_cause() {
        for (text, cause) in [
            ("", InvalidName::Empty),
            ("a..b", InvalidName::Empty),
            ("a b", InvalidName::Character(' ')),
            ("a\tb", InvalidName::Character('\t')),
            ("::1", InvalidName::Character(':')),
            ("10.0.0.1", InvalidName::Numeric),
            (&"a".repeat(64), InvalidName::TooLong),
            (&"a.".repeat(128), InvalidName::TooLong),
        ] {
            assert_eq!(text.parse::<DnsName>(), Err(cause), "{text}");
        }
    }
}
