//! What a run prints: a bar or a line for each user, the summary, and its exit status.

use std::io::IsTerminal;

use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use super::report::Report;
use crate::operator::Done;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::{Code, Failure, Outcome};
use homing_core::Mono;
use homing_net::clock;
use homing_wire::words::{counted, rough_duration};

/// Without a terminal the throughput and the time left are printed this often.
const PACE_INTERVAL: u64 = 60 * Mono::SECOND;

/// What has become of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    /// At the new tag, and resumed.
    Migrated,
    /// Nothing was to be done.
    Skipped,
    /// Nothing was tried.
    Refused,
    /// Not migrated, and not suspended.
    Failed,
    /// Left suspended.
    Suspended,
    /// The run has ended before.
    NotStarted,
}

const VERDICTS: [(Verdict, &str); 6] = [
    (Verdict::Migrated, "migrated"),
    (Verdict::Skipped, "skipped"),
    (Verdict::Refused, "refused"),
    (Verdict::Failed, "failed"),
    (Verdict::Suspended, "left suspended"),
    (Verdict::NotStarted, "not started"),
];

#[derive(Clone, Debug, Serialize)]
pub(super) struct Ending {
    #[serde(rename = "result")]
    pub(super) verdict: Verdict,
    detail: String,
    /// Those of a mailbox that dsync has copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) messages: Option<u64>,
    /// For how long this run has had the user suspended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) suspended_ms: Option<u64>,
}

impl Ending {
    pub(super) fn new(verdict: Verdict, detail: impl Into<String>) -> Ending {
        Ending {
            verdict,
            detail: detail.into(),
            messages: None,
            suspended_ms: None,
        }
    }

    /// Its words, or these if it has none.
    pub(super) fn or<'a>(&'a self, other: &'a str) -> &'a str {
        match self.detail.is_empty() {
            true => other,
            false => &self.detail,
        }
    }
}

/// One user in JSON.
#[derive(Serialize)]
struct Row {
    user: String,
    tag: String,
    #[serde(flatten)]
    ending: Ending,
}

pub(super) struct Progress<'a> {
    common: &'a AdminOptions,
    /// Only for many users, and where standard error is a terminal.
    bar: Option<ProgressBar>,
    total: usize,
    counts: [usize; VERDICTS.len()],
    /// Only for JSON.
    rows: Vec<Row>,
    report: Option<Report>,
    outcome: Outcome,
    messages: u64,
    began: Mono,
    pace_told: Mono,
}

impl<'a> Progress<'a> {
    pub(super) fn new(
        common: &'a AdminOptions,
        total: usize,
        report: Option<Report>,
    ) -> Progress<'a> {
        let bar = (total > 1 && std::io::stderr().is_terminal()).then(|| {
            let bar = ProgressBar::new(total as u64);
            let template = "[{bar:30}] {pos} of {len} users, {eta} left  {wide_msg}";
            if let Ok(style) = ProgressStyle::with_template(template) {
                bar.set_style(style.progress_chars("=> "));
            }
            bar
        });
        Progress {
            common,
            bar,
            total,
            counts: [0; VERDICTS.len()],
            rows: Vec::new(),
            report,
            outcome: Outcome::default(),
            messages: 0,
            began: clock::mono(),
            pace_told: clock::mono(),
        }
    }

    /// A line on standard error.
    pub(super) fn remark(&self, text: &str) {
        let print = || eprintln!("homing: {}", safe(text));
        self.bar.as_ref().map_or_else(print, |it| it.suspend(print));
    }

    /// Keeps the bar's estimate fresh while commands run.
    pub(super) fn tick(&mut self) {
        self.bar.iter().for_each(ProgressBar::tick);
        let now = clock::mono();
        let done: usize = self.counts.iter().sum();
        if self.bar.is_some() || done == 0 || now.since(self.pace_told) < PACE_INTERVAL {
            return;
        }
        self.pace_told = now;
        let left = now.since(self.began) / Mono::SECOND * (self.total - done) as u64 / done as u64;
        let (total, left) = (self.total, rough_duration(left));
        self.remark(&format!(
            "{done} of {total} users, {}, {left} left",
            self.throughput()
        ));
    }

    /// Something has failed that concerns no single user.
    pub(super) fn fail(&mut self, failure: &Failure) {
        self.remark(&failure.text);
        self.outcome.failed(failure.code);
    }

    /// As [`Progress::note`], for a user who was not counted at the start.
    pub(super) fn note_another(&mut self, user: String, tag: String, ending: Ending) {
        self.total += 1;
        self.remark(&format!("{user}: {}", ending.detail));
        self.note(user, tag, ending);
    }

    fn throughput(&self) -> String {
        let seconds = clock::mono().since(self.began).max(1) as f64 / Mono::SECOND as f64;
        let users = self.counts[Verdict::Migrated as usize] as f64 * 60.0 / seconds;
        match self.messages {
            0 => format!("{users:.1} users/min"),
            messages => format!(
                "{users:.1} users/min, {:.0} messages/s",
                messages as f64 / seconds
            ),
        }
    }

    pub(super) fn note(&mut self, user: String, tag: String, ending: Ending) {
        let at = ending.verdict as usize;
        self.counts[at] += 1;
        self.messages += ending.messages.unwrap_or(0);
        let done: usize = self.counts.iter().sum();
        let line = format!("{user}: {}: {}", VERDICTS[at].1, ending.detail);
        match ending.verdict {
            Verdict::NotStarted => {}
            Verdict::Refused | Verdict::Failed | Verdict::Suspended => self.remark(&line),
            _ if self.common.json || self.bar.is_some() => {}
            _ => {
                let place = format!(" [{done} of {}]", self.total);
                let place = if self.total > 1 { &place } else { "" };
                // A full disk must not stop a run between two steps. The summary reports it.
                let _ = output::print(&format!("{}{place}\n", safe(&line)));
            }
        }
        if let Some(bar) = &self.bar {
            bar.set_position(done as u64);
            bar.set_message(format!("{}; {}", self.throughput(), self.summary()));
        }
        let row = Row { user, tag, ending };
        if let Some(Err(failure)) = self.report.as_mut().map(|report| report.write(&row)) {
            self.report = None;
            self.fail(&failure);
        }
        if self.common.json {
            self.rows.push(row);
        }
    }

    fn summary(&self) -> String {
        let all = VERDICTS.iter().zip(self.counts).filter(|it| it.1 > 0);
        let parts: Vec<_> = all.map(|(it, count)| format!("{count} {}", it.1)).collect();
        parts.join(", ")
    }

    pub(super) fn finish(self) -> Done {
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
        if let Some(report) = &self.report {
            let (users, path) = (counted(self.total, "user"), report.path.display());
            self.remark(&format!(
                "{}; the report on {users} is in {path}",
                self.throughput()
            ));
        }
        if self.common.json {
            output::json(&self.rows)?;
        } else if self.total == 0 {
            output::print("0 users: the old backends list nobody who is still to be migrated\n")?;
        } else if self.total > 1 {
            output::print(&format!("{} users: {}\n", self.total, self.summary()))?;
        }
        let count = |verdict: Verdict| self.counts[verdict as usize];
        let mut outcome = self.outcome;
        if count(Verdict::Migrated) + count(Verdict::Skipped) < self.total {
            outcome.failed(Code::Temporary);
        }
        if count(Verdict::Suspended) > 0 {
            eprintln!("homing: users are left suspended: `homing user suspend` lists them");
            outcome.failed(Code::Astray);
        }
        Ok(outcome)
    }
}
