//! What backends offer after a login. Many clients never ask again, so what they read before it must be true at every
//! backend.

use std::collections::BTreeMap;

use crate::Protocol;

/// What a server calls itself. Clients know some bugs by it.
pub(crate) const IMPLEMENTATION: &str = "IMPLEMENTATION";
pub(crate) const HOMING: &str = "Homing";
/// How long messages may be.
const SIZE: &str = "SIZE";

/// Names, each with the words behind it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features(BTreeMap<String, Vec<String>>);

impl Features {
    /// What clients are told before a backend has answered.
    pub fn usual(protocol: Protocol) -> Features {
        let mut usual = Features::default();
        for (name, value) in protocol.descriptor().usual_features {
            usual.note(protocol, name.as_bytes(), value.as_bytes());
        }
        usual
    }

    /// A backend offers this. What clients are not told is left out.
    pub fn note(&mut self, protocol: Protocol, name: &[u8], value: &[u8]) {
        let advertised = protocol.descriptor().advertised.iter();
        let Some(name) = advertised
            .copied()
            .find(|it| it.as_bytes().eq_ignore_ascii_case(name))
        else {
            return;
        };
        let plain = |byte: &u8| char::from(if byte.is_ascii_graphic() { *byte } else { b' ' });
        let value: String = value.iter().map(plain).collect();
        let words = match name {
            IMPLEMENTATION => vec![value],
            _ => value.split_ascii_whitespace().map(str::to_owned).collect(),
        };
        self.0.insert(name.to_owned(), words);
    }

    /// What stands behind a name; `None`: it is not offered.
    pub fn get(&self, name: &str) -> Option<String> {
        self.0.get(name).map(|words| words.join(" "))
    }

    /// As lines, each with its name.
    pub fn lines(&self) -> Vec<String> {
        let line = |(name, words): (&String, &Vec<String>)| match words.is_empty() {
            true => name.clone(),
            false => format!("{name} {}", words.join(" ")),
        };
        self.0.iter().map(line).collect()
    }

    /// What all of them offer.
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
            let mut words: Vec<String> = words.iter().filter(is_common).cloned().collect();
            if name == IMPLEMENTATION && words.is_empty() {
                words.push(HOMING.to_owned());
            }
            Some((name.clone(), words))
        };
        Features(first.0.iter().filter_map(in_all).collect())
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
