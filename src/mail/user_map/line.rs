//! One line of a map file.

use super::{LineFault, REQUIRE_RECORDS};
use crate::export::{Columns, NameFault, check_name, is_blank, is_separator, without_comment};
use crate::text::shown;

impl<'l> Columns<'l> {
    /// Splits a line into its columns. `None`: the line says nothing.
    ///
    /// # Errors
    /// It is not UTF-8.
    pub fn of(line: &'l [u8]) -> Result<Option<Columns<'l>>, LineFault> {
        let text = str::from_utf8(without_comment(line)).map_err(|_| LineFault::NoText)?;
        Ok(Columns::of_text(text))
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
        match name {
            "*" => Ok(()),
            _ if name.contains(['"', ':', '*']) => {
                Err(NameFault::Impossible(shown(name.as_bytes())).into())
            }
            _ => Ok(check_name(name)?),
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
