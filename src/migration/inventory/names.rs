//! Folder names under different prefixes and separators: `INBOX.Sent` at one backend may be `Sent` at the other.

use base64::Engine;
use base64::alphabet::IMAP_MUTF7;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::NO_PAD;
use homing_mail::shown;
use unicode_normalization::UnicodeNormalization;

use super::INBOX;

const MODIFIED_BASE64: GeneralPurpose = GeneralPurpose::new(&IMAP_MUTF7, NO_PAD);

/// How a backend spells folders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Naming {
    /// Folder names are in UTF-8. doveadm tells neither prefix nor separator, so both usual separators count, and
    /// `INBOX` may be a prefix.
    #[default]
    Doveadm,
    /// Folder names are in modified UTF-7.
    Imap {
        /// The prefix of the first personal namespace, with its separator.
        prefix: String,
        /// The separator of that namespace.
        separator: char,
    },
}

impl Naming {
    /// A name in UTF-8.
    pub fn decoded(&self, name: &str) -> String {
        match self {
            Naming::Doveadm => name.to_owned(),
            Naming::Imap { .. } => from_utf7(name).unwrap_or_else(|| name.to_owned()),
        }
    }

    /// A name for a message to the operator.
    pub fn shown(&self, name: &str) -> String {
        shown(self.decoded(name).as_bytes())
    }

    /// Whether a name fits one of the patterns, in which `*` stands for any characters.
    pub fn is_excluded(&self, name: &str, patterns: &[String]) -> bool {
        let name = self.decoded(name);
        patterns.iter().any(|pattern| fits(&name, pattern))
    }

    /// The levels of a name. Accents are composed, as Dovecot does from 2.4.3 on.
    pub(super) fn levels(&self, name: &str) -> Vec<String> {
        let name = String::from_iter(self.decoded(name).nfc());
        let is_separator = |character| match self {
            Naming::Doveadm => matches!(character, '.' | '/'),
            Naming::Imap { separator, .. } => character == *separator,
        };
        name.split(is_separator).map(str::to_owned).collect()
    }

    /// The levels of a name below the prefix.
    pub(super) fn relative_levels(&self, name: &str) -> Vec<String> {
        let relative = match self {
            Naming::Doveadm => {
                (name.strip_prefix(INBOX)).and_then(|rest| rest.strip_prefix(['.', '/']))
            }
            Naming::Imap { prefix, .. } => name.strip_prefix(prefix),
        };
        self.levels(relative.unwrap_or(name))
    }

    /// How `other` would spell a name that no folder has there.
    pub fn translate(&self, name: &str, other: &Naming) -> String {
        let (
            Naming::Imap { prefix, separator },
            Naming::Imap {
                prefix: other_prefix,
                separator: other_separator,
            },
        ) = (self, other)
        else {
            return name.to_owned();
        };
        let respell = |name: &str| name.replace(*separator, &other_separator.to_string());
        match name.strip_prefix(prefix) {
            Some(relative) => other_prefix.clone() + &respell(relative),
            None => respell(name),
        }
    }
}

/// Decodes a folder name. `None`: the name is not modified UTF-7 (RFC 3501, 5.1.3).
fn from_utf7(name: &str) -> Option<String> {
    let mut parts = name.split('&');
    let mut decoded = parts.next()?.to_owned();
    for part in parts {
        let (encoded, plain) = part.split_once('-')?;
        let bytes = MODIFIED_BASE64.decode(encoded).ok()?;
        match bytes.as_chunks() {
            ([], []) => decoded.push('&'),
            (pairs, []) => {
                let units = Vec::from_iter(pairs.iter().copied().map(u16::from_be_bytes));
                decoded += &String::from_utf16(&units).ok()?;
            }
            _ => return None,
        }
        decoded += plain;
    }
    Some(decoded)
}

fn fits(name: &str, pattern: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else {
        return name == pattern;
    };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let mut inner = name
        .strip_prefix(start)
        .and_then(|inner| inner.strip_suffix(end));
    for part in middle.split('*') {
        inner = inner.and_then(|inner| Some(inner.split_once(part)?.1));
    }
    inner.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_characters() {
        for pattern in ["abc", "*", "a*", "*c", "a*b*c", "a**c"] {
            assert!(fits("abc", pattern), "{pattern}");
        }
        for pattern in ["ab", "b*", "a*x*c", "abc*c"] {
            assert!(!fits("abc", pattern), "{pattern}");
        }
    }

    #[test]
    fn modified_utf7_is_decoded_or_rejected() {
        assert_eq!(from_utf7("R&-D/Entw&APw-rfe").unwrap(), "R&D/Entwürfe");
        assert_eq!(from_utf7("&2D3c5w-").unwrap(), "📧");
        for name in ["R&D", "&AA-", "&2D0-"] {
            assert_eq!(from_utf7(name), None, "{name}");
        }
    }
}
