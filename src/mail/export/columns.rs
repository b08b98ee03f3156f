//! The columns of one line.

use super::Title;

/// A line that is not empty, cut at its first separator.
pub struct Columns<'l> {
    /// The line without its comment.
    pub text: &'l str,
    /// The first column, without quotes.
    pub name: &'l str,
    /// All that follows the name; empty: there is nothing.
    pub tag: &'l str,
}

pub(crate) fn is_separator(c: char) -> bool {
    matches!(c, ',' | ';' | '|')
}

/// Whether a character is white space, or one that editors do not show. Files of Windows that were joined have a byte
/// order mark in the middle.
pub(crate) fn is_blank(c: char) -> bool {
    match c {
        '!'..='~' => false,
        '\u{feff}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{1a}' => true,
        _ => c.is_whitespace(),
    }
}

/// A `#` inside a word belongs to it: names may have one.
pub(crate) fn without_comment(line: &[u8]) -> &[u8] {
    let line = homing_wire::text::without_mark(line);
    let begins_word = |&at: &usize| at == 0 || b" \t,;|".contains(&line[at - 1]);
    let start = memchr::memchr_iter(b'#', line).find(begins_word);
    &line[..start.unwrap_or(line.len())]
}

/// A column without the blanks and the quotes around it.
pub(crate) fn unquoted(column: &str) -> &str {
    let column = column.trim_matches(is_blank);
    match column.as_bytes() {
        [b'"', .., b'"'] | [b'\'', .., b'\''] | [b'<', .., b'>'] => {
            column[1..column.len() - 1].trim_matches(is_blank)
        }
        _ => column,
    }
}

impl<'l> Columns<'l> {
    /// Splits a line that has no comment. `None`: it says nothing.
    pub(crate) fn of_text(text: &'l str) -> Option<Columns<'l>> {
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
        (!is_empty).then_some(Columns { text, name, tag })
    }

    /// Whether the first column is a title such as "User name". Any other word may be a user whose tag is mistyped.
    pub fn has_title(&self) -> bool {
        !self.text.contains('@') && Columns::is_title(self.name)
    }

    /// Whether a text could head the column of user names.
    pub fn is_title(text: &str) -> bool {
        Title::of(text).is_some()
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
}
