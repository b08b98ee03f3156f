//! The users who have failed in earlier runs. They come last, so that a repeated run reaches the others.
//!
//! The file has a line for each failure: the new tag, a TAB, and the name as it was given. Runs only append to it, so
//! several may share it. It decides nothing about mail, so a run goes on without it. `--from` reads it too, perhaps
//! after an editor has saved it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::mem::take;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use homing_mail::user_map::KnownTags;
use homing_wire::text;
use nix::fcntl::OFlag;

use super::MigrateArgs;
use crate::operator::display::output::safe;

/// The file lies beside the report, or else in the working directory.
const FILE_NAME: &str = "migration-failures.txt";

#[derive(Default)]
pub(super) struct FailureLog {
    /// `None`: the run has a single user, or the file cannot be used.
    path: Option<PathBuf>,
    /// The last position of each line at the start of the run.
    earlier: BTreeMap<Vec<u8>, usize>,
    /// An editor has left the last line without its end.
    lacks_line_end: bool,
}

impl FailureLog {
    pub fn of_run(args: &MigrateArgs) -> FailureLog {
        if args.user.is_some() && args.from.is_none() {
            return FailureLog::default();
        }
        let report = args
            .report
            .as_ref()
            .filter(|path| !path.starts_with("/dev"));
        FailureLog::read(
            report.map_or_else(|| FILE_NAME.into(), |path| path.with_file_name(FILE_NAME)),
        )
    }

    fn read(path: PathBuf) -> FailureLog {
        let mut text = Vec::new();
        // Lines that are appended to UTF-16 would make it unreadable, so the file must be plain.
        let result = open(&path, OpenOptions::new().read(true))
            .and_then(|mut file| file.read_to_end(&mut text))
            .and_then(|_| text::plain(&text).map_err(io::Error::other));
        let lines = result
            .as_deref()
            .unwrap_or_default()
            .split(|byte| *byte == b'\n');
        let lines = lines.map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        let mut log = FailureLog {
            path: Some(path),
            earlier: lines.map(Vec::from).zip(0..).collect(),
            lacks_line_end: text.last().is_some_and(|byte| *byte != b'\n'),
        };
        if let Err(error) = result
            && error.kind() != io::ErrorKind::NotFound
        {
            log.abandon(&error);
        }
        log
    }

    /// Sorts the oldest failure first. `None`: no earlier run has failed to bring the mailbox to this tag.
    pub fn rank(&self, mailbox: &str, tag: &str) -> Option<usize> {
        self.earlier.get(&line(mailbox, tag)).copied()
    }

    /// Notes a failure for later runs.
    pub fn add(&mut self, mailbox: &str, tag: &str) {
        let Some(path) = &self.path else {
            return;
        };
        let file = open(path, OpenOptions::new().append(true).create(true));
        let start: &[u8] = if take(&mut self.lacks_line_end) {
            b"\n"
        } else {
            b""
        };
        let line = [start, &line(mailbox, tag), b"\n"].concat();
        if let Err(error) = file.and_then(|mut file| file.write_all(&line)) {
            self.abandon(&error);
        }
    }

    fn abandon(&mut self, error: &dyn Display) {
        if let Some(path) = self.path.take() {
            eprintln!(
                "homing: {}: {error}. Users who have failed before may stop a repeated run: use --report with a file \
                 in another directory",
                safe(&path.to_string_lossy())
            );
        }
    }
}

/// The name is known, and others may write to the directory. So neither a link is followed, nor a FIFO waited for.
fn open(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    options
        .mode(0o600)
        .custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits())
        .open(path)
}

fn line(mailbox: &str, tag: &str) -> Vec<u8> {
    [tag.as_bytes(), b"\t", mailbox.trim().as_bytes()].concat()
}

/// One failure, as `--from` reads it.
pub(super) struct Line<'t> {
    pub number: usize,
    /// `-`: backends without a tag.
    pub tag: &'t str,
    pub mailbox: &'t str,
}

/// The last failure of each user, in the order of the file. `None`: the text is another list.
///
/// A file in which no line has a tag cannot be told from an indented list of names, and counts as one.
pub(super) fn last_of_each_user<'t>(text: &'t str, known: &KnownTags) -> Option<Vec<Line<'t>>> {
    let is_tag = |cell: &str| !cell.is_empty() && known.find(cell.as_bytes()).is_ok();
    let mut last = BTreeMap::new();
    let mut has_tag = false;
    for (line, number) in text.lines().zip(1..) {
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let (tag, mailbox) = line.split_once('\t')?;
        if is_tag(mailbox) || mailbox.contains('\t') {
            return None;
        }
        has_tag |= is_tag(tag);
        let tag = if tag.is_empty() { "-" } else { tag };
        last.insert(
            mailbox,
            Line {
                number,
                tag,
                mailbox,
            },
        );
    }
    let mut lines = Vec::from_iter(last.into_values());
    lines.sort_by_key(|line| line.number);
    has_tag.then_some(lines)
}

#[test]
fn a_file_that_an_editor_has_saved_still_counts() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(FILE_NAME);
    std::fs::write(&path, "\u{feff}new\tann@x\r\nnew\tben@x").unwrap();
    FailureLog::read(path.clone()).add("cem@x", "new");
    let log = FailureLog::read(path);
    let ranks = ["ann@x", "ben@x", "cem@x"].map(|user| log.rank(user, "new"));
    assert_eq!(ranks, [0, 1, 2].map(Some));
}
