//! The operator's map from users to their homes, which are tags (docs/guides/local-disks.md).
//!
//! | module | what it is about |
//! |---|---|
//! | `parser`, `line` | a map file, piece by piece; the forms of one line |
//! | `table` | the entries in memory, and their digest |
//! | `changes` | what a new map would change |
//! | [`socketmap`] | the requests and replies of Postfix's socketmap protocol |

mod changes;
mod line;
mod parser;
pub mod socketmap;
mod table;
#[cfg(test)]
mod tests;

pub use changes::{MapChanges, MovedUser};
pub use line::map_line;
pub use parser::MapParser;
pub use table::MapTable;

use crate::export::NameFault;
use crate::text::shown;

/// The line by which a map declares that it is wrong without the home records. It has three words, so older versions
/// reject it.
pub const REQUIRE_RECORDS: &str = "require home records";
/// The key for all users that have no line of their own or of their domain.
const EVERYBODY: &[u8] = b"*";
/// How a map names the backends without a tag. An empty column is too often a mistake.
const NO_TAG: &[u8] = b"-";
/// Longest name. An address in SMTP has 254 bytes at most.
const MAX_NAME: usize = 255;

/// Why a file is no map.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MapFault {
    /// The map is empty, as after a failed export.
    #[error("it has no entry: write lines such as \"ann@example.org TAG\" or \"* TAG\"")]
    Empty,
    /// The number of a line, from 1, and what is wrong with it.
    #[error("line {0}: {1}")]
    Line(u32, LineFault),
}

/// What is wrong with one line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each message says it")]
pub enum LineFault {
    #[error("expected two columns, a name and a tag, but found '{0}'")]
    NoPair(String),
    #[error("it is not UTF-8: save the file as UTF-8")]
    NoText,
    #[error("it is too long for a name and a tag")]
    TooLong,
    #[error(transparent)]
    Name(#[from] NameFault),
    #[error("{name} has the tag '{tag}', but '{earlier_tag}' in line {earlier}: remove one line")]
    Conflict {
        name: String,
        tag: String,
        earlier: u32,
        earlier_tag: String,
    },
    #[error("the file has too many different tags: the tag must be the second column")]
    TooManyTags,
    #[error("the names have more than 4 GB: use a socketmap")]
    TooManyNames,
    #[error("it has no line end, and '{0}' may be the tag '{1}' cut off: end the line")]
    MayBeCut(String, String),
    #[error(transparent)]
    Tag(#[from] TagFault),
}

/// Why a word of the map is no tag.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TagFault {
    /// The word, and the tags that there are.
    #[error("no backend has the tag '{0}'; the tags are: {1}")]
    Unknown(String, String),
    /// A map cannot tell such tags apart.
    #[error("several tags differ from '{0}' only in letter case: rename one")]
    Ambiguous(String),
}

/// The tags that backends have. The empty one stands for backends without a tag.
#[derive(Clone, Debug, Default)]
pub struct KnownTags(std::collections::BTreeSet<Box<[u8]>>);

impl<'t> FromIterator<&'t [u8]> for KnownTags {
    fn from_iter<I: IntoIterator<Item = &'t [u8]>>(tags: I) -> KnownTags {
        KnownTags(tags.into_iter().map(Box::from).collect())
    }
}

impl KnownTags {
    /// The tag that a map means by this word, in any letter case.
    ///
    /// # Errors
    /// There is none, or more than one.
    pub fn find(&self, word: &[u8]) -> Result<&[u8], TagFault> {
        let mut found = self
            .iter()
            .filter(|it| written(it).eq_ignore_ascii_case(word));
        match (found.next(), found.next()) {
            (Some(tag), None) => Ok(tag),
            (Some(_), Some(_)) => Err(TagFault::Ambiguous(shown(word))),
            (None, _) => {
                let all: Vec<&[u8]> = self.iter().map(written).collect();
                Err(TagFault::Unknown(shown(word), shown(&all.join(&b' '))))
            }
        }
    }

    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|tag| &**tag)
    }
}

/// A tag as a map has it.
fn written(tag: &[u8]) -> &[u8] {
    if tag.is_empty() { NO_TAG } else { tag }
}

/// `@DOMAIN` of a name.
fn domain(name: &[u8]) -> Option<&[u8]> {
    name.iter()
        .rposition(|&it| it == b'@')
        .map(|at| &name[at..])
}
