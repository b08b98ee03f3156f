//! Names without `@` that may be domains. `john.doe` has the same shape, so only a login's domain can show it.

use siphasher::sip::SipHasher13;

use crate::name::home_key;

/// Most names that are kept: 4 MB. A file with more is a list of users.
const MOST: usize = 250_000;

/// The lines of a file whose name has a dot and no `@`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BareNames(Vec<(u64, usize)>);

/// Of `@DOMAIN`, in any spelling.
fn digest(domain: &[u8]) -> u64 {
    SipHasher13::new().hash(&home_key(domain))
}

impl BareNames {
    /// The most bytes that the names of this many lines take.
    pub(crate) fn memory_for(lines: usize) -> usize {
        lines.min(MOST).next_power_of_two() * size_of::<(u64, usize)>()
    }

    pub(crate) fn push(&mut self, name: &str, line: usize) {
        if self.0.len() < MOST && !name.contains('@') && name.contains('.') {
            self.0.push((digest(format!("@{name}").as_bytes()), line));
        }
    }

    /// Call it behind the last line.
    pub(crate) fn sort(&mut self) {
        self.0.sort_unstable();
        self.0.shrink_to_fit();
    }

    /// How many names are kept.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no name is kept.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The line whose name is the domain of `mailbox`.
    pub fn line_of_domain(&self, mailbox: &[u8]) -> Option<usize> {
        let wanted = digest(&mailbox[memchr::memrchr(b'@', mailbox)?..]);
        let first = self.0.partition_point(|(digest, _)| *digest < wanted);
        let (found, line) = *self.0.get(first)?;
        (found == wanted).then_some(line)
    }
}
