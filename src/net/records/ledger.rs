//! Notes each pair of key and nonce that seals a record, so that a test can see one that is used twice.
//!
//! Only builds with debug assertions have this. `HOMING_NONCE_LEDGER` names a file that exists, and that every process
//! of the test can write. `homing_kit::nonce_ledger` makes and reads it.

use std::fs::File;
use std::io::Write as _;
use std::sync::LazyLock;

use ring::digest::{Context, SHA256};

static LEDGER: LazyLock<Option<File>> = LazyLock::new(|| {
    let path = std::env::var_os("HOMING_NONCE_LEDGER")?;
    // A test must not pass because nothing was noted.
    let file = File::options().append(true).open(path);
    Some(file.expect("HOMING_NONCE_LEDGER names a file that can be written"))
});

/// Appends the SHA-256 of both with one write, so entries of several processes do not mix.
pub(super) fn note(key: &[u8], nonce: &[u8]) {
    if let Some(mut file) = LEDGER.as_ref() {
        let mut hash = Context::new(&SHA256);
        hash.update(key);
        hash.update(nonce);
        let written = file.write_all(hash.finish().as_ref());
        written.expect("the nonce ledger has room");
    }
}
