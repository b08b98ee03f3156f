//! The recipes of the manual. Tests run a page's own text, so the page cannot drift from its proof (docs/testing.md).

use std::fs;
use std::path::PathBuf;

use crate::e2e::Version;

/// The root directory of the repository.
pub fn repository() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// The paths of all pages for operators, relative to the repository.
pub fn pages() -> Vec<String> {
    let mut pages = ["README.md", "SECURITY.md", "tuning.md"]
        .map(str::to_owned)
        .to_vec();
    let mut directories = vec!["docs".to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(repository().join(&directory)).expect("a directory of pages") {
            let entry = entry.expect("an entry");
            let path = format!("{directory}/{}", entry.file_name().to_string_lossy());
            if entry.path().is_dir() {
                directories.push(path);
            } else if path.ends_with(".md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    pages
}

/// The text of a page.
pub fn read(page: &str) -> String {
    fs::read_to_string(repository().join(page)).expect(page)
}

/// The blocks of a page: what stands behind the opening fence, and the text.
pub fn blocks(page: &str) -> Vec<(&str, &str)> {
    let parts = page.split("```");
    parts
        .skip(1)
        .step_by(2)
        .map(|part| part.split_once('\n').unwrap_or((part, "")))
        .collect()
}

/// What stands behind the opening fence of a block for this Dovecot.
pub fn fence(version: Version) -> &'static str {
    match version {
        Version::V23 => "dovecot-2.3",
        Version::V24 => "dovecot-2.4",
    }
}

/// The block of a page that has `kind` behind its opening fence, and contains `keyword`. There must be exactly one.
///
/// Callers give literals: `tests/interop/cli/pages/blocks.rs` searches the tests for these calls.
#[track_caller]
pub fn block(page: &str, kind: &str, keyword: &str) -> String {
    let text = read(page);
    let mut found = blocks(&text);
    found.retain(|(its_kind, block)| *its_kind == kind && block.contains(keyword));
    match found[..] {
        [(_, block)] => block.to_owned(),
        _ => panic!(
            "{page} must have one block of {kind} with {keyword:?}, and has {}",
            found.len()
        ),
    }
}

/// As [`block`], for a recipe that the page has for each version of Dovecot. The test must run both.
#[track_caller]
pub fn dovecot_block(page: &str, version: Version, keyword: &str) -> String {
    block(page, fence(version), keyword)
}
