//! What tests need of the record layer. Only builds with debug assertions have this.
//!
//! `HOMING_NONCE_LEDGER` names a file in which each pair of key and nonce that seals a record is noted. It must exist, and
//! every process of the test must be able to write it. `homing_kit::nonce_ledger` makes and reads it.
//!
//! `HOMING_RECORDS_PER_KEY` lowers the limit of TLS 1.3, so that real peers see a KeyUpdate that Homing begins.

use std::fs::File;
use std::io::Write as _;
use std::sync::LazyLock;

use aws_lc_rs::digest::{Context, SHA256};

static LEDGER: LazyLock<Option<File>> = LazyLock::new(|| {
    let path = std::env::var_os("HOMING_NONCE_LEDGER")?;
    // A test must not pass because nothing was noted.
    let file = File::options().append(true).open(path);
    Some(file.expect("HOMING_NONCE_LEDGER names a file that can be written"))
});

pub(super) static RECORDS_PER_KEY: LazyLock<u64> = LazyLock::new(|| {
    let given = std::env::var("HOMING_RECORDS_PER_KEY");
    given.map_or(u64::MAX, |it| it.parse::<u64>().expect("a number").max(2))
});

/// Opens the ledger, which a confined thread cannot do.
pub(crate) fn open_ledger() {
    LazyLock::force(&LEDGER);
}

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
