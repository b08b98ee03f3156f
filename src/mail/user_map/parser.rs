//! Reads a map file in pieces of any size, so that the file is never in memory.
//!
//! Parsing takes four bytes for each line, in addition to the table.

use std::collections::BTreeMap;
use std::mem::take;

use super::table::{MapTable, MapTag, key};
use super::{KnownTags, LineFault, MapFault};
use crate::export::{BareNames, Columns, Title};
use crate::growth::{grown_size, reserve_sparingly};
use crate::name::{Rules, home_key};

/// Longest line, with its comment. A file that is no text has longer ones.
const MAX_LINE: usize = 16 * 1024;
/// Most tags: as many as a ring has room for.
const MAX_TAGS: usize = 4096;

/// Makes a [`MapTable`] of UTF-8 text. Lines end with LF, and a CR before it counts as a blank.
pub struct MapParser {
    table: MapTable,
    known: KnownTags,
    /// The number of each tag, by the tag in lower case.
    tag_numbers: BTreeMap<Vec<u8>, u16>,
    /// The line of each entry, for the message about a conflict.
    entry_lines: Vec<u32>,
    /// The number of the line that is being read, and what has come of it.
    number: u32,
    line: Vec<u8>,
    /// Exports that were joined repeat it.
    header: String,
    /// The title of the first column.
    title: Title,
}

impl MapParser {
    /// `rules` make one name of all ways to type it. `known` only tells a header row from an entry: see
    /// [`MapTable::bind_tags`]. `seed` scatters the names in memory, and should be random.
    pub fn new(rules: Rules, known: KnownTags, seed: u64) -> MapParser {
        MapParser {
            table: MapTable::new(rules, seed),
            known,
            tag_numbers: BTreeMap::new(),
            entry_lines: Vec::new(),
            number: 1,
            line: Vec::new(),
            header: String::new(),
            title: Title::default(),
        }
    }

    /// Takes the next piece of the file.
    ///
    /// # Errors
    /// A line is wrong.
    pub fn push(&mut self, mut piece: &[u8]) -> Result<(), MapFault> {
        while !piece.is_empty() {
            let end = memchr::memchr(b'\n', piece).unwrap_or(piece.len());
            if self.line.len() + end > MAX_LINE {
                return Err(MapFault::Line(self.number, LineFault::TooLong));
            }
            self.line.extend_from_slice(&piece[..end]);
            let [_, rest @ ..] = &piece[end..] else {
                break;
            };
            piece = rest;
            self.end_line()?;
        }
        Ok(())
    }

    /// The most bytes that the lines so far take until [`MapParser::finish`] returns.
    pub fn memory(&self) -> usize {
        let of_bare_names = BareNames::memory_for(self.table.bare_names.len());
        self.table.memory(self.entry_lines.len()) + grown_size(&self.entry_lines) + of_bare_names
    }

    /// The file has ended.
    ///
    /// # Errors
    /// It has no entry, its last line is wrong, or a name has two tags.
    pub fn finish(mut self) -> Result<MapTable, MapFault> {
        let number = self.number;
        self.table.unended = self.end_line()?.map(|tag| (number, tag));
        if self.entry_lines.is_empty() {
            return Err(MapFault::Empty);
        }
        self.table.bare_names.sort();
        match self.table.index(&self.entry_lines) {
            Ok(()) => Ok(self.table),
            // Swapped columns look like a conflict.
            Err(conflict) => self.table.bind_tags(&self.known).and(Err(conflict)),
        }
    }

    /// Returns the number of the line's tag, if it is an entry.
    fn end_line(&mut self) -> Result<Option<u16>, MapFault> {
        let mut line = take(&mut self.line);
        let tag = self
            .add(&line)
            .map_err(|it| MapFault::Line(self.number, it));
        line.clear();
        (self.line, self.number) = (line, self.number.saturating_add(1));
        tag
    }

    fn add(&mut self, line: &[u8]) -> Result<Option<u16>, LineFault> {
        let Some(columns) = Columns::of(line)?.filter(|it| it.text != self.header) else {
            return Ok(None);
        };
        if columns.is_requirement() {
            self.table.requires_records = true;
            return Ok(None);
        }
        let tag = columns.tag.as_bytes();
        if self.entry_lines.is_empty()
            && !tag.is_empty()
            && columns.has_title()
            && self.known.find(tag).is_err()
        {
            self.header = columns.text.to_owned();
            self.title = Title::of(columns.name).unwrap_or_default();
            return Ok(None);
        }
        columns.check()?;
        let tag = self.tag_number(tag)?;
        let name = self.title.name(columns.name);
        self.table.bare_names.push(&name, self.number as usize);
        let name = name.as_bytes();
        let key = key(self.table.rules(), name);
        // Some names of a domain may be exempt from its alias.
        let own_domain = name.starts_with(b"@").then(|| home_key(name).into_owned());
        for key in own_domain.iter().filter(|it| **it != key).chain([&key]) {
            self.table.append(key, tag)?;
            reserve_sparingly(&mut self.entry_lines, 1);
            self.entry_lines.push(self.number);
        }
        Ok(Some(tag))
    }

    fn tag_number(&mut self, tag: &[u8]) -> Result<u16, LineFault> {
        let lower = tag.to_ascii_lowercase();
        if let Some(&number) = self.tag_numbers.get(&lower) {
            return Ok(number);
        }
        if self.tag_numbers.len() == MAX_TAGS {
            return Err(LineFault::TooManyTags);
        }
        let number = self.tag_numbers.len() as u16;
        self.table.tags.push(MapTag::new(&lower, self.number));
        self.tag_numbers.insert(lower, number);
        Ok(number)
    }
}
