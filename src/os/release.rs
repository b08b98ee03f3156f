//! Which release this program is.

use std::sync::OnceLock;

/// This release's version.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Only the top crate knows it at compile time, so that a new commit does not compile all others again.
static COMMIT: OnceLock<&str> = OnceLock::new();

/// Sets the commit, at the start of the program. The first call wins.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The first digits of its commit; `debug` in a debug build, and `unknown` if the source had no git.
pub fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}

/// Version and commit, for people: `1.0.0 (a57cde42)`.
pub fn name() -> String {
    format!("{VERSION} ({})", commit())
}
