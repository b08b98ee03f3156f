//! What is wrong with a configuration file, and where.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::schema::table::TABLE;

/// Problems that are told in full; a file that is something else altogether has thousands.
const MAX_SENTENCES: usize = 100;

/// One fault (or, among the warnings, one oddity) of a configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The configuration file, as it was named to the loader.
    pub file: PathBuf,
    /// Line, counted from 1; 0 when it concerns no line (a missing setting, an unreadable file).
    pub line: usize,
    /// Column in characters, counted from 1; 0 with line 0.
    pub column: usize,
    /// The setting; `listener.mode` for a key inside a `[[listener]]`; empty for syntax.
    pub key: String,
    /// What is wrong.
    pub what: String,
    /// What is accepted instead; may be empty.
    pub accepted: String,
    /// Among the warnings: a fault with which the proxy starts nevertheless. `homing check` refuses it.
    pub is_fault: bool,
    /// Among the errors: DNS or an address of this machine is missing, which may pass by itself.
    pub is_temporary: bool,
    /// No setting has the key, and `accepted` suggests one.
    is_unknown: bool,
}

impl Problem {
    /// A problem that shows only outside of the file, e.g. in a file that it names.
    pub fn of_file(file: &Path, key: String, what: String) -> Problem {
        Problem {
            file: file.to_owned(),
            line: 0,
            column: 0,
            key,
            what,
            accepted: String::new(),
            is_fault: true,
            is_temporary: false,
            is_unknown: false,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.file.display())?;
        if self.line > 0 {
            write!(f, "{}:", self.line)?;
        }
        if !self.key.is_empty() {
            write!(f, " {}:", self.key)?;
        }
        write!(f, " {}", self.what)?;
        if !self.accepted.is_empty() {
            write!(f, "\n    accepted: {}", self.accepted)?;
        }
        Ok(())
    }
}

/// What there is to say of these problems, each in a text of its own.
pub fn describe_problems(problems: &[Problem]) -> Vec<String> {
    let mut sentences: Vec<_> = problems
        .iter()
        .take(MAX_SENTENCES)
        .map(Problem::to_string)
        .collect();
    if let Some(more @ 1..) = problems.len().checked_sub(MAX_SENTENCES) {
        sentences.push(format!("{}: … and {more} more", problems[0].file.display()));
    }
    sentences
}

/// Collects problems while one file is read; knows where its lines begin.
pub(crate) struct Problems<'a> {
    pub(crate) file: &'a Path,
    text: &'a str,
    /// Offsets of the lines.
    lines: Vec<usize>,
    /// Offset of the last place that was counted, and its column less 1.
    last: (usize, usize),
    pub(crate) errors: Vec<Problem>,
    pub(crate) warnings: Vec<Problem>,
}

impl<'a> Problems<'a> {
    pub(crate) fn new(file: &'a Path, text: &'a str) -> Problems<'a> {
        Problems {
            file,
            text,
            lines: [0]
                .into_iter()
                .chain(text.match_indices('\n').map(|(at, _)| at + 1))
                .collect(),
            last: (0, 0),
            errors: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Text of the file, for finding an item inside a string.
    pub(crate) fn text(&self) -> &'a str {
        self.text
    }

    /// Whether advice on one more mistake still helps; it takes time.
    pub(crate) fn advises(&self) -> bool {
        self.errors.len() < MAX_SENTENCES
    }

    /// Calls a renamed setting as the file does. One that the file does not have gets its new name.
    pub(crate) fn use_written_names(&mut self) {
        let is_written = |name: &str| {
            self.text.lines().any(|line| {
                line.trim_start_matches([' ', '\t', '"', '\''])
                    .starts_with(name)
            })
        };
        for spec in TABLE
            .iter()
            .filter(|spec| spec.name != spec.preferred_name && !is_written(spec.name))
        {
            for problem in self.errors.iter_mut().chain(&mut self.warnings) {
                if problem.key == spec.name {
                    spec.preferred_name.clone_into(&mut problem.key);
                }
                problem.what = problem.what.replace(spec.name, spec.preferred_name);
                // A suggestion for a misspelt older name is that name.
                if !problem.is_unknown {
                    problem.accepted = problem.accepted.replace(spec.name, spec.preferred_name);
                }
            }
        }
    }

    /// Adds an error at a byte offset of the file.
    pub(crate) fn error(
        &mut self,
        at: Option<usize>,
        key: &str,
        what: impl Into<String>,
        accepted: impl Into<String>,
    ) {
        let problem = self.problem(at, key, what.into(), accepted.into());
        self.errors.push(problem);
    }

    /// Adds the error for a `name` that no setting has. `key` is the name with its table.
    pub(crate) fn unknown(&mut self, at: usize, key: &str, name: &str, hint: String) {
        let problem = self.problem(Some(at), key, format!("Unknown setting: {name}"), hint);
        self.errors.push(Problem {
            is_unknown: true,
            ..problem
        });
    }

    /// Adds an error that the network has caused. `is_temporary`: it may pass by itself, so a start waits.
    pub(crate) fn network_error(
        &mut self,
        is_temporary: bool,
        at: Option<usize>,
        key: &str,
        what: String,
        accepted: &str,
    ) {
        let problem = self.problem(at, key, what, accepted.to_owned());
        self.errors.push(Problem {
            is_temporary,
            ..problem
        });
    }

    /// Adds an error with which the proxy starts nevertheless.
    pub(crate) fn bearable(&mut self, at: Option<usize>, key: &str, what: String, accepted: &str) {
        let problem = self.problem(at, key, what, accepted.to_owned());
        self.warnings.push(problem);
    }

    /// Adds a warning at a byte offset of the file.
    pub(crate) fn warning(&mut self, at: Option<usize>, key: &str, what: impl Into<String>) {
        let problem = self.problem(at, key, what.into(), String::new());
        self.warnings.push(Problem {
            is_fault: false,
            ..problem
        });
    }

    fn problem(&mut self, at: Option<usize>, key: &str, what: String, accepted: String) -> Problem {
        let (line, column) = at.map_or((0, 0), |at| self.position(at));
        Problem {
            file: self.file.to_owned(),
            line,
            column,
            key: key.to_owned(),
            what,
            accepted,
            is_fault: true,
            is_temporary: false,
            is_unknown: false,
        }
    }

    fn position(&mut self, at: usize) -> (usize, usize) {
        let mut at = at.min(self.text.len());
        while !self.text.is_char_boundary(at) {
            at -= 1;
        }
        let line = self.lines.partition_point(|begin| *begin <= at);
        let begin = self.lines[line - 1];
        // A long list may be one line, and its items come in their order.
        let (from, column) = match self.last {
            (last, column) if (begin..=at).contains(&last) => (last, column),
            _ => (begin, 0),
        };
        let column = column + self.text[from..at].chars().count();
        self.last = (at, column);
        (line, column + 1)
    }

    /// Sorts the problems in the order of the file; what concerns no line comes last.
    pub(crate) fn sort(&mut self) {
        for list in [&mut self.errors, &mut self.warnings] {
            list.sort_by_key(|p| (p.line == 0, p.line, p.column));
        }
    }
}
