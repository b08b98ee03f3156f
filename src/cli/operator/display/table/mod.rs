//! Tables: titles, then rows, columns two blanks apart.
//!
//! Programs read the columns and titles of the first release, whole and in the proxy's order, so that `awk` and
//! `grep` go on working. People read a table that fits their terminal, problems first.

use unicode_width::UnicodeWidthStr;

use homing_wire::escape::escape_controls;

/// Blanks between columns.
const GAP: usize = 2;
/// A text is not cut below this: of less nobody has anything.
const NARROWEST: usize = 20;
/// Widest first column: any address fits. A longer name has a line of its own before its row.
const FIRST_MOST: usize = 40;
/// Rows of a terminal as it is usually opened: of more the top is out of sight.
const IN_SIGHT: usize = 20;

/// What people read instead of a title of the first release: one word for one thing.
const WORDS: [(&str, &str); 3] = [
    ("director", "proxy"),
    ("vhosts", "weight"),
    ("vhosts before", "weight before"),
];

/// What a column has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// May be cut where there is no room.
    Text,
    /// A text with a server's response. What precedes its SMTP code is cut first.
    Response,
    /// A value of no use when cut: an address, a time.
    Whole,
    /// A number: never cut, and aligned to the right.
    Number,
}

struct Column {
    title: &'static str,
    kind: Kind,
    /// Programs do not get the column.
    is_for_people: bool,
}

impl Column {
    fn of(title: &'static str) -> Column {
        let (is_for_people, title) = match title.strip_prefix('+') {
            Some(title) => (true, title),
            None => (false, title),
        };
        let (title, kind) = match (title.strip_suffix('#'), title.strip_suffix('@')) {
            (Some(title), _) => (title, Kind::Number),
            (_, Some(title)) => (title, Kind::Whole),
            _ if title.ends_with('!') => (title.trim_end_matches('!'), Kind::Response),
            _ => (title, Kind::Text),
        };
        Column {
            title,
            kind,
            is_for_people,
        }
    }

    fn word(&self, is_for_people: bool) -> &'static str {
        let other = WORDS.iter().find(|(title, _)| *title == self.title);
        match other {
            Some((_, word)) if is_for_people => word,
            _ => self.title,
        }
    }
}

struct Row {
    cells: Vec<String>,
    is_problem: bool,
}

/// Rows under titles.
pub(crate) struct Table {
    columns: Vec<Column>,
    rows: Vec<Row>,
    /// Columns that go where there is no room, the least important first.
    leaving: &'static [&'static str],
    is_wide: bool,
    has_notes: bool,
}

/// Makes a [`Table`] column by column, so that each title stands beside its cells.
pub(crate) struct TableBuilder<'a, T> {
    items: &'a [T],
    table: Table,
}

impl<'a, T> TableBuilder<'a, T> {
    /// Adds a column. The title has the marks of [`Table::new`].
    pub(crate) fn column<C: ToString>(
        mut self,
        title: &'static str,
        cell: impl Fn(&'a T) -> C,
    ) -> Self {
        self.table.columns.push(Column::of(title));
        for (row, item) in self.table.rows.iter_mut().zip(self.items) {
            row.cells.push(shown(cell(item).to_string()));
        }
        self
    }

    /// Marks the rows that need attention.
    pub(crate) fn problems(mut self, is_problem: impl Fn(&T) -> bool) -> Self {
        for (row, item) in self.table.rows.iter_mut().zip(self.items) {
            row.is_problem = is_problem(item);
        }
        self
    }

    pub(crate) fn build(self) -> Table {
        self.table
    }
}

impl Table {
    /// Begins a table with a row for each item.
    pub(crate) fn of<T>(items: &[T]) -> TableBuilder<'_, T> {
        let mut table = Table::new(&[]);
        items.iter().for_each(|_| table.row([]));
        TableBuilder { items, table }
    }

    /// An empty table. A title may have signs, which are not shown:
    ///
    /// - `#` at the end: numbers, aligned to the right.
    /// - `@` at the end: values that are never cut, such as addresses.
    /// - `!` at the end: responses, which keep their SMTP code.
    /// - `+` in front: for people only.
    pub(crate) fn new(titles: &[&'static str]) -> Table {
        Table {
            columns: titles.iter().map(|title| Column::of(title)).collect(),
            rows: Vec::new(),
            leaving: &[],
            is_wide: false,
            has_notes: true,
        }
    }

    /// Columns that a narrow terminal does not show, the least important first. If that is not enough, others go from
    /// the right. The first column never goes.
    pub(crate) fn leaving(self, leaving: &'static [&'static str]) -> Table {
        Table { leaving, ..self }
    }

    /// Shows all columns whole, whatever the terminal.
    pub(crate) fn wide(self, is_wide: bool) -> Table {
        Table { is_wide, ..self }
    }

    /// Leaves out the lines below the table, for a view that must fit the screen.
    pub(crate) fn without_notes(self) -> Table {
        Table {
            has_notes: false,
            ..self
        }
    }

    /// One more row, with a cell for every column. An empty cell shows as `-`, so that it is seen.
    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let cells = Vec::from_iter(cells.into_iter().map(shown));
        assert_eq!(cells.len(), self.columns.len(), "cells of a row");
        self.rows.push(Row {
            cells,
            is_problem: false,
        });
    }

    /// The last row is one that people should see first.
    pub(crate) fn problem(&mut self, is_problem: bool) {
        if let Some(row) = self.rows.last_mut() {
            row.is_problem = is_problem;
        }
    }

    /// Lines, each with its LF. `room`: columns of the terminal; `None` when it is none.
    pub(crate) fn render(&self, room: Option<usize>) -> String {
        let Some(room) = room else {
            let columns = self.columns.iter().enumerate();
            let released = columns.filter(|(_, column)| !column.is_for_people);
            let laid: Vec<_> = released.map(|(at, _)| (at, self.width(at, None))).collect();
            return self.lines(&laid, false, self.rows.iter());
        };
        let room = if self.is_wide { usize::MAX } else { room };
        let laid = self.fit(room);
        let (first, others): (Vec<_>, Vec<_>) = self.rows.iter().partition(|row| row.is_problem);
        let problems = first.len();
        let mut text = self.lines(&laid, true, first.into_iter().chain(others));
        let mut notes = Vec::new();
        if problems > 0 && self.rows.len() > IN_SIGHT {
            let all = self.rows.len();
            let verb = if problems == 1 { "needs" } else { "need" };
            notes.push(format!(
                "{problems} of {all} {verb} attention: see the first lines"
            ));
        }
        let is_there = |at: usize| laid.iter().any(|it| it.0 == at);
        if (0..self.columns.len()).any(|at| !is_there(at) && !self.is_empty(at)) {
            notes.push("--wide shows more columns".to_owned());
        }
        for note in notes
            .iter()
            .filter(|note| self.has_notes && note.len() <= room)
        {
            text.push_str(note);
            text.push('\n');
        }
        text
    }

    /// Renders the columns in `laid`, each with its width.
    fn lines<'a>(
        &self,
        laid: &[(usize, usize)],
        is_for_people: bool,
        rows: impl Iterator<Item = &'a Row>,
    ) -> String {
        let titles = self.columns.iter().map(|it| it.word(is_for_people));
        let titles: Vec<&str> = titles.collect();
        let rows = rows.map(|row| row.cells.iter().map(String::as_str).collect());
        let mut text = String::new();
        for row in std::iter::once(titles).chain(rows) {
            let mut line = String::new();
            for &(at, width) in laid {
                if at == 0 && row[0].width() > width {
                    text.push_str(row[0]);
                    text.push('\n');
                    line.push_str(&" ".repeat(width));
                } else {
                    add_cell(row[at], width, self.columns[at].kind, &mut line);
                }
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }

    /// The widest cell of a column that is no wider than `most`.
    fn width(&self, at: usize, most: Option<usize>) -> usize {
        let title = self.columns[at].word(most.is_some()).width();
        let cells = self.rows.iter().map(|row| row.cells[at].width());
        let counted = cells.filter(|width| most.is_none_or(|most| *width <= most));
        counted.fold(title, usize::max)
    }

    /// The columns that a line has room for, and how wide they are.
    fn fit(&self, room: usize) -> Vec<(usize, usize)> {
        let most = |at| match at {
            0 if !self.is_wide => FIRST_MOST,
            _ => usize::MAX,
        };
        let all = 0..self.columns.len();
        let widths: Vec<_> = all
            .clone()
            .map(|at| self.width(at, Some(most(at))))
            .collect();
        let least = |at: usize| match self.columns[at].kind {
            Kind::Text | Kind::Response if at > 0 => {
                let title = self.columns[at].word(true).width();
                widths[at].min(NARROWEST.max(title))
            }
            _ => widths[at],
        };
        let mut is_shown = vec![true; self.columns.len()];
        let needs = |is_shown: &[bool]| {
            let shown = all.clone().filter(|&at| is_shown[at]);
            shown.map(|at| least(at) + GAP).sum::<usize>() - GAP
        };
        let mut gone = Vec::new();
        for at in self.order_of_leaving() {
            if needs(&is_shown) <= room {
                break;
            }
            if std::mem::take(&mut is_shown[at]) {
                gone.push(at);
            }
        }
        // Narrow columns may have gone before a wide one.
        for at in gone.into_iter().rev().filter(|&at| !self.is_empty(at)) {
            is_shown[at] = true;
            is_shown[at] = needs(&is_shown) <= room;
        }
        let shown = all.filter(|&at| is_shown[at]);
        let mut laid: Vec<_> = shown.map(|at| (at, widths[at])).collect();
        let gaps = GAP * (laid.len() - 1);
        while laid.iter().map(|it| it.1).sum::<usize>() + gaps > room {
            let may_be_cut = laid.iter_mut().filter(|it| it.1 > least(it.0));
            let Some(widest) = may_be_cut.max_by_key(|it| it.1) else {
                break;
            };
            widest.1 -= 1;
        }
        laid
    }

    fn is_empty(&self, at: usize) -> bool {
        self.rows.iter().all(|row| row.cells[at] == NOTHING)
    }

    /// All but the first column: those without a value, those named, and the others from the right.
    fn order_of_leaving(&self) -> Vec<usize> {
        let others = 1..self.columns.len();
        let named = |title: &&str| self.columns.iter().position(|it| it.title == *title);
        let empty = others.clone().filter(|&at| self.is_empty(at));
        let named = self.leaving.iter().filter_map(named);
        empty.chain(named).chain(others.rev()).collect()
    }
}

/// An empty cell.
const NOTHING: &str = "-";

/// What a cell shows.
fn shown(cell: String) -> String {
    match cell.as_str() {
        "" => NOTHING.to_owned(),
        _ => safe(&cell),
    }
}

/// Text without characters that a terminal would act on.
pub(crate) fn safe(text: &str) -> String {
    let safe = |c: char| if c.is_ascii_control() { '\u{fffd}' } else { c };
    escape_controls(&text.chars().map(safe).collect::<String>()).into_owned()
}

fn add_cell(cell: &str, width: usize, kind: Kind, line: &mut String) {
    if !line.is_empty() {
        line.push_str(&" ".repeat(GAP));
    }
    let cut = match smtp_code_position(cell) {
        Some(code @ 1..) if kind == Kind::Response && cell.width() > width => {
            cut(&format!("…{}", &cell[code..]), width)
        }
        _ => cut(cell, width),
    };
    let blanks = " ".repeat(width.saturating_sub(cut.width()));
    match kind {
        Kind::Text | Kind::Response | Kind::Whole => line.extend([cut.as_str(), &blanks]),
        Kind::Number => line.extend([&blanks, cut.as_str()]),
    }
}

/// The byte offset of the first word that is an SMTP reply code.
pub(crate) fn smtp_code_position(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    (0..bytes.len()).find(|&start| {
        matches!(bytes[..start], [] | [.., b' ' | b'"'])
            && matches!(
                bytes[start..],
                [b'2'..=b'5', b'0'..=b'5', b'0'..=b'9', b' ' | b'-', ..]
            )
    })
}

/// At most `width` columns; an ellipsis says that something is missing.
fn cut(cell: &str, width: usize) -> String {
    if cell.width() <= width {
        return cell.to_owned();
    }
    let mut text = String::new();
    for c in cell.chars() {
        text.push(c);
        // Some characters change the width of the one before.
        if text.width() >= width {
            text.pop();
            break;
        }
    }
    text + "…"
}

#[cfg(test)]
mod tests;
