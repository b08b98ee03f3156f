//! Paths in commands that are printed for an operator to run.

use std::path::Path;

use homing_wire::words::{shell_quoted, shell_word};

/// The path as one word in quotes.
pub(crate) fn quoted(path: &Path) -> String {
    shell_quoted(&path.to_string_lossy())
}

/// As [`quoted`], but without quotes where a shell needs none.
pub(crate) fn word(path: &Path) -> String {
    shell_word(&path.to_string_lossy())
}

#[test]
fn paths_are_quoted_where_a_shell_needs_it() {
    let word = |path| word(Path::new(path));
    assert_eq!(word("/tmp/demo-1/proxy1.toml"), "/tmp/demo-1/proxy1.toml");
    assert_eq!(word("/tmp/ann's files"), r"'/tmp/ann'\''s files'");
}
