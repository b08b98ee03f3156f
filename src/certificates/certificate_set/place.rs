//! Identifies a certificate by its file, and orders the files.

use std::cmp::Ordering;
use std::iter::zip;
use std::path::Path;
use std::sync::Arc;

/// Where a certificate comes from. Of two that fit a client, the one that sorts first is served.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Place {
    /// The index of the pair in the settings.
    pub source: usize,
    pub file: Arc<Path>,
}

impl Ord for Place {
    fn cmp(&self, other: &Place) -> Ordering {
        self.source
            .cmp(&other.source)
            .then_with(|| compare(&self.file, &other.file))
    }
}

impl PartialOrd for Place {
    fn partial_cmp(&self, other: &Place) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// As [`Path::cmp`], but quick for a long common prefix. A start with many certificates compares millions of paths.
fn compare(left: &Path, right: &Path) -> Ordering {
    const WORD: usize = 8;
    let [one, other] = [left, right].map(|path| path.as_os_str().as_encoded_bytes());
    let words = zip(one.as_chunks::<WORD>().0, other.as_chunks::<WORD>().0);
    let common = WORD * words.take_while(|(one, other)| one == other).count();
    match zip(&one[common..], &other[common..]).find(|(one, other)| one != other) {
        Some((one, other)) if one.is_ascii_alphanumeric() && other.is_ascii_alphanumeric() => {
            one.cmp(other)
        }
        _ => left.cmp(right),
    }
}

#[test]
fn files_sort_as_paths_do() {
    let endings = [
        "a/x", "a.org/x", "a-1/x", "ab/x", "b/x", "a//x", "./a/x", "../b", ".b", "a", "B", "é",
    ];
    let paths = endings.map(|ending| Path::new("/etc/letsencrypt/live").join(ending));
    for left in &paths {
        for right in &paths {
            assert_eq!(compare(left, right), left.cmp(right), "{left:?} {right:?}");
        }
    }
}
