//! The users that are to be migrated. Their file has the forms of a map file, but its second column is optional.

use std::path::Path;

use crate::operator::display::output::{lossy, safe};
use crate::operator::failure::Failure;
use homing_mail::user_map::{Columns, KnownTags, LineFault, TagFault};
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
    let (mut users, mut header) = (Vec::new(), None);
    for (line, number) in text.lines().zip(1..) {
        let columns = Columns::of(line.as_bytes()).map_err(|it| (number, it.into()))?;
        let Some(columns) = columns.filter(|it| Some(it.text) != header) else {
            continue;
        };
        let is_first = users.is_empty() && header.is_none();
        if is_first && columns.has_title() && known.find(columns.tag.as_bytes()).is_err() {
            eprintln!(
                "line {number} is taken for a header row: {}",
                safe(columns.text)
            );
            header = Some(columns.text);
            continue;
        }
        let tag = Some(columns.tag).filter(|it| !it.is_empty()).or(tag);
        let wanted = tag
            .ok_or(ListFault::NoTag)
            .and_then(|tag| Wanted::new(columns.name, tag, known));
        users.push(wanted.map_err(|it| (number, it))?);
    }
    Ok(users)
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
        assert!(read("ann,5G\n", Some("new")).starts_with("1: no backend has the tag '5G'"));
        assert!(read("ann\n@x\n", Some("new")).starts_with("2: '@x' is not one user"));
    }
}
