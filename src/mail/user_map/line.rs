//! One line of a map file, as people and their programs write it.

use super::{LineFault, REQUIRE_RECORDS};
use crate::text::shown;

/// Words by which a header row names its first column.
const TITLES: [&str; 16] = [
    "account",
    "address",
    "domain",
    "email",
    "emailaddress",
    "key",
    "login",
    "mail",
    "mailbox",
    "name",
    "recipient",
    "uid",
    "user",
    "userid",
    "username",
    "users",
];

/// A line that is not empty, cut at its first separator.
pub struct Columns<'l> {
    /// The line without its comment.
    pub text: &'l str,
    /// The first column, without quotes.
    pub name: &'l str,
    /// All that follows the name; empty: there is nothing.
    pub tag: &'l str,
}

fn is_separator(c: char) -> bool {
    matches!(c, ',' | ';' | '|')
}

/// Whether a character is white space, or one that editors do not show. Files of Windows that were joined have a byte
/// order mark in the middle.
fn is_blank(c: char) -> bool {
    match c {
        '!'..='~' => false,
        '\u{feff}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{1a}' => true,
        _ => c.is_whitespace(),
    }
}

/// A `#` inside a word belongs to it: names may have one.
fn without_comment(line: &[u8]) -> &[u8] {
    let line = homing_wire::text::without_mark(line);
    let begins_word = |&at: &usize| at == 0 || b" \t,;|".contains(&line[at - 1]);
    let start = memchr::memchr_iter(b'#', line).find(begins_word);
    &line[..start.unwrap_or(line.len())]
}

fn unquoted(column: &str) -> &str {
    let column = column.trim_matches(is_blank);
    match column.as_bytes() {
        [b'"', .., b'"'] | [b'\'', .., b'\''] | [b'<', .., b'>'] => {
            column[1..column.len() - 1].trim_matches(is_blank)
        }
        _ => column,
    }
}

impl<'l> Columns<'l> {
    /// Splits a line into its columns. `None`: the line says nothing.
    ///
    /// # Errors
    /// It is not UTF-8.
    pub fn of(line: &'l [u8]) -> Result<Option<Columns<'l>>, LineFault> {
        let text = str::from_utf8(without_comment(line)).map_err(|_| LineFault::NoText)?;
        // Spreadsheets add empty columns, and may name their separator in a line of its own.
        let text = text.trim_matches(|c| is_blank(c) || is_separator(c));
        let parts = text.split_once(is_separator);
        let (name, tag) = parts
            .or_else(|| text.split_once(is_blank))
            .unwrap_or((text, ""));
        let (name, tag) = (
            unquoted(name.strip_suffix(':').unwrap_or(name)),
            unquoted(tag),
        );
        let is_empty = tag.is_empty() && matches!(name, "" | "sep=");
        Ok((!is_empty).then_some(Columns { text, name, tag }))
    }

    /// Whether the first column is a title such as "User name". Any other word may be a user whose tag is mistyped.
    pub fn has_title(&self) -> bool {
        !self.text.contains('@') && Columns::is_title(self.name)
    }

    /// Whether a text could head the column of user names.
    pub fn is_title(text: &str) -> bool {
        let mut words = text.split([' ', '_', '-', '"']);
        words.any(|word| TITLES.iter().any(|title| title.eq_ignore_ascii_case(word)))
    }

    /// All columns without their quotes, as a spreadsheet has saved them. There is at least one.
    pub fn cells(&self) -> Vec<&'l str> {
        let outside_quotes = |is_wanted: &dyn Fn(char) -> bool| {
            let mut is_quoted = false;
            let cells = self.text.split(|character| {
                is_quoted ^= character == '"';
                !is_quoted && is_wanted(character)
            });
            Vec::from_iter(cells.map(|cell| unquoted(cell.strip_suffix(':').unwrap_or(cell))))
        };
        // A comma may be part of a name or a number where the file has another separator.
        for separator in [';', '|', '\t', ','] {
            let mut cells = outside_quotes(&|character| character == separator);
            let is_alignment =
                separator == '\t' && cells.iter().filter(|cell| !cell.is_empty()).count() == 2;
            cells.retain(|cell| !is_alignment || !cell.is_empty());
            if cells.len() > 1 && !cells[0].ends_with(is_separator) {
                return cells;
            }
        }
        let further = self.tag.split(is_blank).filter(|cell| !cell.is_empty());
        [self.name].into_iter().chain(further).collect()
    }

    /// Whether the line is [`REQUIRE_RECORDS`], in any letter case and with any separators.
    pub(super) fn is_requirement(&self) -> bool {
        let is_gap = |c: char| is_blank(c) || is_separator(c) || matches!(c, '"' | '\'');
        let mut words = self.text.split(is_gap).filter(|word| !word.is_empty());
        let mut expected = REQUIRE_RECORDS.split(' ');
        // Most lines end this at their length or their first byte.
        self.text.len() >= REQUIRE_RECORDS.len()
            && matches!(self.text.as_bytes()[0], b'r' | b'R' | b'"' | b'\'')
            && expected.all(|word| {
                words
                    .next()
                    .is_some_and(|found| found.eq_ignore_ascii_case(word))
            })
            && words.next().is_none()
    }

    /// Refuses what no login would ever match: its user would silently get the home of the domain.
    pub(super) fn check(&self) -> Result<(), LineFault> {
        let (name, tag) = (self.name, self.tag);
        if name.is_empty() || tag.is_empty() || tag.contains(|c| is_blank(c) || is_separator(c)) {
            return Err(LineFault::NoPair(shown(self.text.as_bytes())));
        }
        let is_accent = |c| matches!(c, '\u{300}'..='\u{36f}' | '\u{3099}' | '\u{309a}');
        if !name.is_ascii() && name.contains(is_accent) {
            return Err(LineFault::Decomposed(shown(name.as_bytes())));
        }
        let is_foreign = |c: char| match c {
            '"' | '<' | '>' | ':' | '*' | '\u{2018}'..='\u{201f}' | '\u{fffd}' => true,
            '!'..='~' => false,
            _ => is_blank(c) || c.is_control(),
        };
        let has_odd_ends = matches!(
            name.as_bytes(),
            [b'\'' | b'=' | b'/' | b'.', ..] | [.., b'@']
        );
        match name != "*" && (has_odd_ends || name.contains(is_foreign)) {
            true => Err(LineFault::NoName(shown(name.as_bytes()))),
            false => Ok(()),
        }
    }
}

/// The line that gives a user a tag. `None`: a map would read it in another way.
pub fn map_line(name: &str, tag: &str) -> Option<String> {
    let line = format!("{name} {tag}");
    let columns = Columns::of(line.as_bytes()).ok()??;
    let is_same = columns.name == name && columns.tag == tag && columns.check().is_ok();
    is_same.then(|| format!("{line}\n"))
}
