//! What backends offer after a login. Many clients never ask again, so what they read before it must be true at every
//! backend.

use std::collections::BTreeMap;

use crate::Protocol;

/// What a server calls itself. Clients know some bugs by it.
pub(crate) const IMPLEMENTATION: &str = "IMPLEMENTATION";
pub(crate) const HOMING: &str = "Homing";
/// How long messages may be.
const SIZE: &str = "SIZE";
/// The capabilities whose words are sets. Other values are limits or versions, which count only if all backends agree.
const SETS: [&str; 4] = ["BURL", "EXTLISTS", "NOTIFY", "SIEVE"];
/// A backend with the first has the second too (RFC 7888).
const LITERALS: [&str; 2] = ["LITERAL+", "LITERAL-"];

/// Names, each with the words behind it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features(BTreeMap<String, Vec<String>>);

impl Features {
    /// What clients are told before a backend has answered.
    pub fn usual(protocol: Protocol) -> Features {
        Features::of(protocol, protocol.descriptor().usual_features)
    }

    /// The features of a backend with these names and values.
    pub(crate) fn of(protocol: Protocol, offered: &[(&str, &str)]) -> Features {
        let mut features = Features::default();
        for (name, value) in offered {
            features.note(protocol, name.as_bytes(), value.as_bytes());
        }
        features
    }

    /// A backend offers this. What clients are not told is left out.
    pub fn note(&mut self, protocol: Protocol, name: &[u8], value: &[u8]) {
        if !(protocol.descriptor().advertised)(name) {
            return;
        }
        // Some clients know the version only in the RFC's spelling.
        let name = String::from_utf8_lossy(name).to_ascii_uppercase();
        let name = name.replace("IMAP4REV", "IMAP4rev");
        let plain = |byte: &u8| char::from(if byte.is_ascii_graphic() { *byte } else { b' ' });
        let value: String = value.iter().map(plain).collect();
        let words = match name.as_str() {
            IMPLEMENTATION => vec![value],
            _ => value.split_ascii_whitespace().map(str::to_owned).collect(),
        };
        self.0.insert(name, words);
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// What stands behind a name; `None`: it is not offered.
    pub fn get(&self, name: &str) -> Option<String> {
        self.0.get(name).map(|words| words.join(" "))
    }

    /// The features as lines, each with its name.
    pub fn lines(&self) -> Vec<String> {
        let line = |(name, words): (&String, &Vec<String>)| match words.is_empty() {
            true => name.clone(),
            false => format!("{name} {}", words.join(" ")),
        };
        self.0.iter().map(line).collect()
    }

    /// The features that all of the given lists offer.
    pub fn common(all: &[&Features]) -> Features {
        let Some((first, others)) = all.split_first() else {
            return Features::default();
        };
        let in_all = |(name, words): (&String, &Vec<String>)| {
            let others: Option<Vec<_>> = others.iter().map(|it| it.0.get(name)).collect();
            let others = others?;
            let is_common = |word: &&String| others.iter().all(|it| it.contains(word));
            if name == SIZE {
                return Some((name.clone(), least(words, &others)));
            }
            let words = match name.as_str() {
                _ if others.iter().all(|it| *it == words) => words.clone(),
                IMPLEMENTATION => vec![HOMING.to_owned()],
                name if SETS.contains(&name) => words.iter().filter(is_common).cloned().collect(),
                _ => return None,
            };
            Some((name.clone(), words))
        };
        let mut common = Features(first.0.iter().filter_map(in_all).collect());
        let has_literals = |it: &&Features| LITERALS.iter().any(|name| it.has(name));
        if !common.has(LITERALS[0]) && all.iter().all(has_literals) {
            common.0.insert(LITERALS[1].to_owned(), Vec::new());
        }
        common
    }
}

/// The least of the sizes that messages may have: bytes, or no limit (RFC 1870).
fn least(first: &[String], others: &[&Vec<String>]) -> Vec<String> {
    let sizes = first.iter().chain(others.iter().copied().flatten());
    let sizes = sizes.filter_map(|size| size.parse::<u64>().ok());
    let least = sizes.filter(|size| *size > 0).min();
    least.iter().map(u64::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sieve(implementation: &str, extensions: &str) -> Features {
        let mut features = Features::default();
        features.note(
            Protocol::ManageSieve,
            b"implementation",
            implementation.as_bytes(),
        );
        features.note(Protocol::ManageSieve, b"SIEVE", extensions.as_bytes());
        features.note(Protocol::ManageSieve, b"OWNER", b"ann");
        features
    }

    #[test]
    fn only_what_all_have_is_common() {
        let one = sieve("Dovecot Pigeonhole", "fileinto vacation regex");
        let mut other = sieve("Dovecot Pigeonhole", "regex fileinto");
        other.note(Protocol::ManageSieve, b"NOTIFY", b"mailto");
        let common = Features::common(&[&one, &other]);
        assert_eq!(common.get("SIEVE").unwrap(), "fileinto regex");
        assert_eq!(common.get("IMPLEMENTATION").unwrap(), "Dovecot Pigeonhole");
        assert_eq!((common.get("NOTIFY"), common.get("OWNER")), (None, None));
        assert_eq!(Features::common(&[&one]), one);
        let third = sieve("Dovecot", "fileinto");
        let common = Features::common(&[&one, &third]);
        assert_eq!(common.get("IMPLEMENTATION").unwrap(), "Homing");
    }

    #[test]
    fn imap_passes_on_all_but_what_is_homings_own() {
        let imap = |list: &str| {
            let offered: Vec<_> = list.split(' ').map(|name| (name, "")).collect();
            Features::of(Protocol::Imap, &offered)
        };
        let own = "STARTTLS LOGINDISABLED SASL-IR AUTH=NTLM COMPRESS=DEFLATE UNAUTHENTICATE A]B";
        let one = imap(&format!("IMAP4REV1 Sort ID LITERAL+ APPENDLIMIT=5 {own}"));
        let other = imap(&format!("IMAP4rev1 SORT LITERAL- APPENDLIMIT=7 {own}"));
        let common = Features::common(&[&one, &other]);
        assert_eq!(common.lines(), ["IMAP4rev1", "LITERAL-", "SORT"]);
    }

    #[test]
    fn a_limit_counts_only_if_all_agree() {
        let pop3 = |days| Features::of(Protocol::Pop3, &[("EXPIRE", days), ("LOGIN-DELAY", "60")]);
        let common = Features::common(&[&pop3("30"), &pop3("NEVER")]);
        assert_eq!(common.lines(), ["LOGIN-DELAY 60"]);
    }

    #[test]
    fn the_smallest_limit_counts_for_all_messages() {
        let smtp = |size: &str| {
            let mut features = Features::default();
            features.note(Protocol::Submission, b"SIZE", size.as_bytes());
            features.note(Protocol::Submission, b"XCLIENT", b"ADDR");
            features
        };
        let common = |sizes: [&str; 3]| {
            let all = sizes.map(smtp);
            Features::common(&all.each_ref()).lines()
        };
        assert_eq!(common(["500", "", "40"]), ["SIZE 40"]);
        assert_eq!(common(["0", "", ""]), ["SIZE"]);
    }
}
