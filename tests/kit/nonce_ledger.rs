//! The file in which test builds of Homing note each pair of key and nonce that seals a TLS record.

use std::collections::HashSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use tempfile::NamedTempFile;

/// The environment variable that names the file. Give it to each process.
pub const VARIABLE: &str = "HOMING_NONCE_LEDGER";
/// An entry is one SHA-256.
const ENTRY: usize = 32;

/// What a ledger holds.
#[derive(Debug, PartialEq, Eq)]
pub struct Tally {
    /// Records that were sealed.
    pub entries: usize,
    /// The records whose key and nonce had sealed before. Each is a security hole.
    pub duplicates: usize,
}

/// An empty ledger that any user can write. It is removed when it is dropped.
pub struct NonceLedger(NamedTempFile);

impl NonceLedger {
    pub fn new() -> NonceLedger {
        let file = NamedTempFile::with_prefix("homing-nonces-").expect("a file");
        fs::set_permissions(&file, Permissions::from_mode(0o666)).expect("our own file");
        NonceLedger(file)
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn tally(&self) -> Tally {
        let bytes = fs::read(self.path()).expect("the ledger");
        let entries = bytes.as_chunks::<ENTRY>().0.iter();
        let distinct: HashSet<_> = entries.clone().collect();
        Tally {
            entries: entries.len(),
            duplicates: entries.len() - distinct.len(),
        }
    }
}
