//! The lines of an alias file, as Postfix, sendmail or an export has them.

use crate::export::{Columns, NameFault, Title, is_blank, is_separator, unquoted, without_comment};

/// Most aliases in a chain, from one to the next. Longer ones are taken for a circle.
pub(super) const LONGEST: usize = 16;

/// What is wrong with a line of the file, or why it has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {kind}")]
pub struct AliasLineFault {
    pub(super) line: usize,
    pub(super) kind: FaultKind,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FaultKind {
    #[error("expected an alias and one mailbox")]
    NoPair,
    /// Behind a pointer, since a file may have millions of lines without effect.
    #[error("{0}")]
    Name(Box<NameFault>),
    #[error("the titles say that the mailbox comes first: swap the columns")]
    Swapped,
    #[error(
        "expected two names, or two domains that both begin with @ or stand below a title with domain"
    )]
    Mixed,
    #[error("this alias has led to another mailbox before")]
    Conflict,
    #[error("this alias forms a loop, or a chain of more than {LONGEST} others")]
    Circle,
    #[error("no effect: a command, a file, an include or an error is not a mailbox")]
    NoMailbox,
    #[error("no effect: patterns are not supported; write @DOMAIN @DOMAIN for a whole domain")]
    Pattern,
    #[error("no effect: a detail or a master user is removed before aliases are looked up")]
    Detail,
    #[error("no effect: it repeats an earlier line")]
    Repeated,
    #[error("no effect: both names are the same mailbox already")]
    Same,
}

impl FaultKind {
    pub fn at(self, line: usize) -> AliasLineFault {
        AliasLineFault { line, kind: self }
    }
}

/// Two names as the file has them. A domain has its `@`.
pub(super) struct Entry {
    pub alias: String,
    pub target: String,
}

/// The entries of a file, with the numbers of their lines. An indented line continues one that has no mailbox yet.
pub(super) fn entries(text: &str) -> impl Iterator<Item = (usize, Result<Entry, FaultKind>)> {
    let mut lines = filled_lines(text).peekable();
    let first = lines.peek().map(|(_, line)| *line);
    let mut titles = [Title::default(); 2];
    std::iter::from_fn(move || {
        loop {
            let (number, line) = lines.next()?;
            // `mail user` may be an alias. But exports that were joined repeat their header, or go on with domains.
            let is_header = |found: &[Title; 2]| Some(line) == first || found[0].holds_domains();
            match header(line).filter(is_header) {
                Some(found) if is_swapped(found) => return Some((number, Err(FaultKind::Swapped))),
                Some(found) => titles = found,
                None => {
                    let mut joined = line.trim_start().to_owned();
                    while let Some((_, rest)) = lines.next_if(|(_, next)| {
                        next.starts_with([' ', '\t']) && pair(&joined) == Err(FaultKind::NoPair)
                    }) {
                        joined.push_str(rest);
                    }
                    let entry = pair(&joined).map(|(alias, target)| Entry {
                        alias: titles[0].name(alias).into(),
                        target: titles[1].name(target).into(),
                    });
                    return Some((number, entry));
                }
            }
        }
    })
}

/// The lines that say something, without comments, and with their numbers.
pub(super) fn filled_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines().enumerate().filter_map(|(index, line)| {
        let line = str::from_utf8(without_comment(line.as_bytes())).ok()?;
        Columns::of_text(line).map(|_| (index + 1, line.trim_end_matches(is_blank)))
    })
}

/// The titles of a line that may be a header row.
fn header(line: &str) -> Option<[Title; 2]> {
    let columns = Columns::of_text(line).filter(|_| !line.contains(['@', ':', '.']))?;
    Some([Title::of(columns.name)?, Title::of(columns.tag)?])
}

fn is_swapped([first, second]: [Title; 2]) -> bool {
    !first.holds_aliases && (first.holds_targets || second.holds_aliases && !second.holds_targets)
}

/// The alias and the mailbox of a line.
fn pair(line: &str) -> Result<(&str, &str), FaultKind> {
    let (alias, target) = export_columns(line).map_or_else(|| alias_columns(line), Ok)?;
    let (alias, target) = (unquoted(alias), unquoted(target));
    // sendmail's backslash stops no chain here: a mailbox has one backend by any name. `\N` is a database's NULL.
    let target = match target {
        "\\N" => target,
        _ => target.trim_start_matches('\\'),
    };
    let begins_with = |start: &&str| target.trim_start_matches('"').starts_with(start);
    if ["|", "/", ":include:", "error:"].iter().any(begins_with) {
        return Err(FaultKind::NoMailbox);
    }
    let is_no_name =
        |name: &&str| name.is_empty() || name.contains(|c| is_blank(c) || is_separator(c));
    if [alias, target].iter().any(is_no_name) {
        return Err(FaultKind::NoPair);
    }
    Ok((alias, target))
}

/// The columns of a line in which a comma, a semicolon or `|` follows the first name. `list |program` is none.
fn export_columns(line: &str) -> Option<(&str, &str)> {
    let columns = Columns::of_text(line).filter(|columns| columns.text.contains(is_separator))?;
    let is_command =
        (line.split(is_blank).nth(1)).is_some_and(|word| word.len() > 1 && word.starts_with('|'));
    let before = columns.text.split(is_separator).next()?;
    let is_one_name = !unquoted(before).contains(|c| c == ':' || is_blank(c));
    (is_one_name && !is_command).then_some((columns.name, columns.tag))
}

/// The columns of a line of Postfix or sendmail. A name may have a colon if a blank separates the two.
fn alias_columns(line: &str) -> Result<(&str, &str), FaultKind> {
    Ok(match line.split_once(char::is_whitespace) {
        Some((alias, rest)) if !alias.contains(':') => {
            let rest = rest.trim_start();
            (
                alias,
                rest.strip_prefix(':')
                    .filter(|_| !rest.starts_with(":include:"))
                    .unwrap_or(rest),
            )
        }
        Some((alias, rest)) if !alias.contains(['|', '/', ',']) => {
            (alias.strip_suffix(':').unwrap_or(alias), rest)
        }
        _ => line.split_once(':').ok_or(FaultKind::NoPair)?,
    })
}
