//! Paths in commands that are printed for an operator to run.

use std::path::Path;

/// The path as one word in quotes.
pub(crate) fn quoted(path: &Path) -> String {
    format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"))
}

/// As [`quoted`], but without quotes where a shell needs none.
pub(crate) fn word(path: &Path) -> String {
    let is_plain = |character: char| character.is_alphanumeric() || "/._-+@:".contains(character);
    let text = path.to_string_lossy();
    match text.chars().all(is_plain) {
        true => text.into_owned(),
        false => quoted(path),
    }
}

#[test]
fn paths_are_quoted_where_a_shell_needs_it() {
    let word = |path| word(Path::new(path));
    assert_eq!(word("/tmp/demo-1/proxy1.toml"), "/tmp/demo-1/proxy1.toml");
    assert_eq!(word("/tmp/ann's files"), r"'/tmp/ann'\''s files'");
}
