//! The users that are to be migrated. Their file has the forms of a map file, but may have one column, or many.
//! It may also be the file of `failures`, which has the tag first.

use std::path::Path;

use super::failures;
use crate::operator::display::output::{lossy, safe};
use crate::operator::failure::Failure;
use homing_mail::export::Columns;
use homing_mail::user_map::{KnownTags, LineFault, TagFault};
use homing_settings::text_file;

/// Longest file, in bytes: some 6 million users.
const MAX_FILE: u64 = 256 << 20;
/// Longest name. An address in SMTP has 254 bytes at most.
const MAX_NAME: usize = 255;

/// A user, and the new tag as the backends have it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) user: String,
    pub(super) tag: String,
    /// A backend has listed the name, so it has mail of its own there.
    pub(super) is_account: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ListFault {
    #[error("'{0:.80}' is not one user: name each mailbox")]
    NoUser(String),
    #[error("there is no tag: give TAG, or a second column")]
    NoTag,
    #[error(transparent)]
    Tag(#[from] TagFault),
    #[error(transparent)]
    Line(#[from] LineFault),
}

impl ListFault {
    /// `place`: what begins the message.
    pub(super) fn failure(&self, place: &str) -> Failure {
        let text = safe(&format!("{place}{self}"));
        match self {
            ListFault::Tag(_) => Failure::not_found(text),
            _ => Failure::usage(text),
        }
    }
}

impl Wanted {
    pub(super) fn new(user: &str, tag: &str, known: &KnownTags) -> Result<Wanted, ListFault> {
        let is_many = user.starts_with('@') || user == "*";
        if is_many
            || user.trim().is_empty()
            || user.len() > MAX_NAME
            || user.contains(char::is_control)
        {
            return Err(ListFault::NoUser(user.to_owned()));
        }
        let (user, tag) = (user.to_owned(), lossy(known.find(tag.as_bytes())?));
        Ok(Wanted {
            user,
            tag,
            is_account: false,
        })
    }
}

/// `tag`: for lines that have none.
pub(super) fn read(
    path: &Path,
    tag: Option<&str>,
    known: &KnownTags,
) -> Result<Vec<Wanted>, Failure> {
    let name = text_file::name(path).display();
    let text = text_file::read(path, MAX_FILE)
        .map_err(|error| Failure::usage(format!("{name}: {error}")))?;
    match parse(&text, tag, known) {
        Ok(users) if users.is_empty() => Err(Failure::usage(format!("{name}: it names no user"))),
        Ok(users) => Ok(users),
        Err((number, fault)) => Err(fault.failure(&format!("{name}: line {number}: "))),
    }
}

fn parse(
    text: &str,
    tag: Option<&str>,
    known: &KnownTags,
) -> Result<Vec<Wanted>, (usize, ListFault)> {
    if let Some(failures) = failures::last_of_each_user(text, known) {
        let wanted = |failure: &failures::Line<'_>| {
            Wanted::new(failure.mailbox, failure.tag, known)
                .map_err(|fault| (failure.number, fault))
        };
        return failures.iter().map(wanted).collect();
    }
    let mut rows = Vec::new();
    let mut header = None;
    for (line, number) in text.lines().zip(1..) {
        let columns = Columns::of(line.as_bytes()).map_err(|fault| (number, fault.into()))?;
        let Some(columns) = columns else {
            continue;
        };
        let cells = columns.cells();
        let is_first = rows.is_empty() && header.is_none();
        // Among short logins a later cell such as "Test User" is no title.
        let has_title = || {
            columns.has_title()
                || !columns.text.contains('@')
                    && text.contains('@')
                    && cells.iter().any(|cell| Columns::is_title(cell))
        };
        if is_first && has_title() && !has_tag(&cells, 1, known) {
            eprintln!(
                "line {number} is taken for a header row: {}",
                safe(columns.text)
            );
            header = Some(cells);
        } else if header.as_ref() != Some(&cells) {
            rows.push((number, cells));
        }
    }
    let header = header.unwrap_or_default();
    let name_column = name_column(&header);
    let is_tag_title = |title: &&str| {
        title
            .split([' ', '_', '-'])
            .any(|word| word.eq_ignore_ascii_case("tag"))
    };
    // One known tag makes all other values of its column typing errors.
    let has_tags = tag.is_none()
        || rows.iter().any(|(_, cells)| {
            has_tag(cells, name_column + 1, known) || header.is_empty() && is_like_map(cells)
        });
    let tag_column = header
        .iter()
        .rposition(is_tag_title)
        .or(has_tags.then_some(name_column + 1));
    if tag_column.is_none() && rows.iter().any(|(_, cells)| cells.len() > 1) {
        eprintln!(
            "only column {} is read, since no column has tags",
            name_column + 1
        );
    }
    let wanted = |(number, cells): &(usize, Vec<&str>)| {
        let cell = |column: usize| cells.get(column).copied().filter(|cell| !cell.is_empty());
        let tag = tag_column.and_then(cell).or(tag).ok_or(ListFault::NoTag);
        let wanted =
            tag.and_then(|tag| Wanted::new(cell(name_column).unwrap_or_default(), tag, known));
        wanted.map_err(|fault| (*number, fault))
    };
    rows.iter().map(wanted).collect()
}

fn has_tag(cells: &[&str], column: usize, known: &KnownTags) -> bool {
    cells
        .get(column)
        .is_some_and(|cell| !cell.is_empty() && known.find(cell.as_bytes()).is_ok())
}

/// Whether the second of two columns may be a mistyped tag, unlike a name or a quota.
fn is_like_map(cells: &[&str]) -> bool {
    matches!(cells, [_, second] if second.starts_with(char::is_lowercase) && !second.contains(' '))
}

/// The first column, unless that has the names of people, as in `Full name;E-Mail`.
fn name_column(header: &[&str]) -> usize {
    let is_login = |title: &&str| {
        Columns::is_title(
            &title
                .to_lowercase()
                .replace("name", "")
                .replace("domain", ""),
        )
    };
    header
        .iter()
        .position(is_login)
        .filter(|_| header.len() > 1)
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, tag: Option<&str>) -> String {
        let known = [&b"old"[..], b"New", b""].into_iter().collect();
        match parse(text, tag, &known) {
            Ok(users) => users
                .iter()
                .map(|it| format!("{}>{} ", it.user, it.tag))
                .collect(),
            Err((number, fault)) => format!("{number}: {fault}"),
        }
    }

    #[test]
    fn further_columns_of_a_spreadsheet_are_ignored() {
        for (text, expected) in [
            ("Name,Email,Target\nAnn,ann@x,old\n", "ann@x>old "),
            ("Quota,Email\n5G,ann@x\n", "ann@x>New "),
            ("ann@x,5G\n", "ann@x>New "),
            ("E-Mail;Name;Quota\r\nann@x;Lee, Ann;1,5\r\n", "ann@x>New "),
            (
                "Full name,Email,Quota\n\"Lee, Ann; Dr\",ann@x,5G\n",
                "ann@x>New ",
            ),
            ("Login\tE-Mail\tNew tag\nann\tlee@y\told\n", "ann>old "),
            ("ann@x,old,Ann Lee\nben@x,,Ben\n", "ann@x>old ben@x>New "),
            ("ann@x\t\told\nben@x,\told\n", "ann@x>old ben@x>old "),
        ] {
            assert_eq!(read(text, Some("new")), expected, "{text}");
        }
    }

    #[test]
    fn the_file_of_failures_is_a_list() {
        let released = include_str!("../../../../../tests/golden/migration-failures.txt");
        for text in [released.to_owned(), released.replace('\n', "\r\n")] {
            assert_eq!(read(&text, None), "user0@x>New user1@x>New user2@x>New ");
        }
        assert_eq!(read("new\tann\n\tben\nold\tann\n", None), "ben> ann>old ");
        assert!(
            read("new\tann\ngone\tben\n", None).starts_with("2: no backend has the tag 'gone'")
        );
        // A user who is called like a tag, and an indented list.
        assert_eq!(read("old\tnew\n", None), "old>New ");
        assert_eq!(read("\tann\n", Some("new")), "ann>New ");
        assert!(read("\tann\n\tben\n", None).starts_with("1: there is no tag"));
        assert_eq!(read("new\tann\n\tben\n", Some("old")), "ann>New ben> ");
    }

    #[test]
    fn a_list_has_names_and_may_have_tags_and_a_header() {
        assert_eq!(
            read("E-Mail\r\n\"ann@x\"\r\n\r\nuser\n", Some("new")),
            "ann@x>New user>New "
        );
        assert_eq!(
            read("user;tag\nann,OLD,\nben\t- # shared\n", None),
            "ann>old ben> "
        );
        assert_eq!(read("user new\n", None), "user>New ");
        assert!(read("ann new\nben\n", None).starts_with("2: there is no tag"));
        assert!(read("ann,nwe\nben\n", Some("new")).starts_with("1: no backend has the tag 'nwe'"));
        assert!(
            read("user,tag\nann,nwe\n", Some("new")).starts_with("2: no backend has the tag 'nwe'")
        );
        assert!(read("ann\n@x\n", Some("new")).starts_with("2: '@x' is not one user"));
    }
}
