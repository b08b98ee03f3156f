//! The users who have failed in earlier runs. They come last, so that a repeated run reaches the others.
//!
//! The file has a line for each failure: the new tag, a TAB, and the mailbox. Runs only append to it, so several may share
//! it. It decides nothing about mail, so a run goes on without it.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use homing_mail::name::home_key;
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
        let result = open(&path, OpenOptions::new().read(true))
            .and_then(|mut file| file.read_to_end(&mut text));
        let lines = text.split_inclusive(|byte| *byte == b'\n');
        let mut log = FailureLog {
            path: Some(path),
            earlier: lines.map(Vec::from).zip(0..).collect(),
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
        if let Err(error) = file.and_then(|mut file| file.write_all(&line(mailbox, tag))) {
            self.abandon(&error);
        }
    }

    fn abandon(&mut self, error: &io::Error) {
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
    [tag.as_bytes(), b"\t", &home_key(mailbox.as_bytes()), b"\n"].concat()
}
