//! The report of a run: a line of JSON for each user, written as soon as the user's job has ended.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use serde::Serialize;

use super::MigrateArgs;
use crate::operator::failure::Failure;
use homing_wire::name_text::Named;

pub(super) struct Report {
    pub path: PathBuf,
    file: File,
}

impl Report {
    /// `is_default`: there is one also without `--report`.
    pub(super) fn open(args: &MigrateArgs, is_default: bool) -> Result<Option<Report>, Failure> {
        let by_time = || {
            jiff::ZonedDateTime::now()
                .strftime("migration-%Y%m%d-%H%M%S.jsonl")
                .to_string()
                .into()
        };
        let Some(path) = args.report.clone().or_else(|| is_default.then(by_time)) else {
            return Ok(None);
        };
        match OpenOptions::new()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path)
        {
            Ok(file) => Ok(Some(Report { path, file })),
            Err(error) => Err(Failure::usage(format!(
                "{}: the report cannot be written: {error}. Name another file with --report",
                path.display()
            ))),
        }
    }

    pub(super) fn write(&mut self, row: &impl Serialize) -> Result<(), Failure> {
        let line = format!("{}\n", serde_json::json!(Named(row)));
        homing_daemon::console::write(&line, &mut self.file).map_err(|error| {
            Failure::temporary(format!(
                "{}: the report is incomplete: {error}",
                self.path.display()
            ))
        })
    }
}
