//! Users and passwords from a file.

use std::path::Path;
use std::sync::Arc;

use serde::{Serialize, Serializer, ser::SerializeStruct};

use crate::error::Error;
use crate::share::Share;
use crate::text_file;

/// A file of accounts larger than this is the wrong file: some ten million users.
const FILE_MAX: u64 = 1 << 30;
const RIGHT: &str = "lines of NAME:PASSWORD or NAME, a tab, PASSWORD, without control characters";

/// Names and passwords of real users. Passwords are never written anywhere but to the target.
#[derive(Clone)]
pub struct Accounts {
    list: Arc<Vec<(Box<str>, Box<str>)>>,
}

impl Accounts {
    /// Reads a file: one user a line, name and password with a tab or else a colon between them.
    /// Empty lines and those that begin with `#` are skipped, and so are blanks at the end of a line.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let wrong = |problem: String| Error::Plan {
            setting: "--accounts",
            problem: format!("{}: {problem}", path.display()),
            right: RIGHT,
        };
        let text = text_file::read(path, FILE_MAX).map_err(wrong)?;
        Self::parse(&text).map_err(wrong)
    }

    /// Reads the text of such a file. The error says which line is wrong, not what is in it.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut list = Vec::new();
        for (at, line) in text.lines().enumerate() {
            let line = line.trim_end_matches([' ', '\t']);
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let pair = line.split_once('\t').or_else(|| line.split_once(':'));
            match pair {
                Some((name, password))
                    if !name.is_empty()
                        && !name.contains(|it: char| it.is_control() || it.is_whitespace())
                        && !password.contains(char::is_control) =>
                {
                    list.push((name.into(), password.into()));
                }
                _ => return Err(format!("line {} is not a valid account", at + 1)),
            }
        }
        if list.is_empty() {
            return Err("no account in it".to_owned());
        }
        let list = Arc::new(list);
        Ok(Self { list })
    }

    /// The accounts of one of several generators.
    pub fn share(&self, share: Share) -> Result<Self, Error> {
        let list = Arc::new(Vec::from_iter(share.of(self.list.iter()).cloned()));
        if list.is_empty() {
            return Err(Error::Plan {
                setting: "--share",
                problem: "no account is left for this generator".to_owned(),
                right: "at least one account for each",
            });
        }
        Ok(Self { list })
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Always false: a file without accounts is refused.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The plan was checked: it has no users beyond the list.
    pub(crate) fn name(&self, user: u32) -> &[u8] {
        self.list[user as usize].0.as_bytes()
    }

    pub(crate) fn password(&self, user: u32) -> &[u8] {
        self.list[user as usize].1.as_bytes()
    }
}

impl std::fmt::Debug for Accounts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} accounts", self.len())
    }
}

impl Serialize for Accounts {
    /// How many, and a checksum of the names to tell two files apart.
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut sum = 0xcbf2_9ce4_8422_2325u64; // FNV-1a
        for (name, _) in self.list.iter() {
            for byte in name.bytes().chain(*b"\n") {
                sum = (sum ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
            }
        }
        let mut fields = to.serialize_struct("Accounts", 2)?;
        fields.serialize_field("users", &self.len())?;
        fields.serialize_field("names", &format!("{sum:016x}"))?;
        fields.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_are_read_and_passwords_not_told() {
        let accounts = Accounts::parse("# x\na:b:c\n\nd:e\tf g\n").unwrap();
        assert_eq!(
            (accounts.name(0), accounts.password(0)),
            (&b"a"[..], &b"b:c"[..])
        );
        assert_eq!(
            (accounts.name(1), accounts.password(1)),
            (&b"d:e"[..], &b"f g"[..])
        );
        assert!(!format!("{accounts:?}").contains("b:c"));
        let json = serde_json::to_string(&accounts).unwrap();
        assert!(
            json.contains("\"users\":2") && !json.contains("b:c"),
            "{json}"
        );
        for wrong in ["", "a", ":b", "a b:c", "ok:x\nsecret\u{1}:y"] {
            let error = Accounts::parse(wrong).unwrap_err();
            assert!(!error.contains("secret"), "{error}");
        }
        assert_eq!(
            Accounts::parse("jürgen:grün").unwrap().password(0),
            "grün".as_bytes()
        );
        let directory = tempfile::tempdir().unwrap();
        let saved = directory.path().join("accounts.txt");
        let text = "\u{feff}a:b c \t\r\n \r\nd:e";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            std::fs::write(&saved, bytes).unwrap();
            let accounts = Accounts::read(&saved).unwrap();
            assert_eq!((accounts.len(), accounts.name(0)), (2, &b"a"[..]));
            assert_eq!(accounts.password(0), b"b c");
        }
        let missing = Accounts::read(Path::new("/nonexistent")).unwrap_err();
        assert!(missing.to_string().contains("/nonexistent"), "{missing}");
    }
}
