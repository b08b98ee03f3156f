//! What a run prints: a bar or a line for each user, the summary, and its exit status.

use std::io::IsTerminal;

use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use super::copier::MessageCount;
use super::report::Report;
use crate::operator::Done;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::{Code, Failure, Outcome};
use homing_core::Mono;
use homing_os::clock;
use homing_wire::copy::{AcceptedDifference, CopyStatus, DifferenceKind};
use homing_wire::escape::escape_controls;
use homing_wire::words::{counted, first_few, rough_duration};

/// Without a terminal the progress is printed this often.
const PACE_INTERVAL: u64 = 30 * Mono::SECOND;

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
    /// The name by which the backends know the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) account: Option<String>,
    /// The messages of a mailbox that was compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) messages: Option<u64>,
    /// For how long this run has had the user suspended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) suspended_ms: Option<u64>,
    /// The ways in which the copy differs, by the operator's leave.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    accepted: Box<[DifferenceKind]>,
    /// The accepted differences, with folders and counts.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    accepted_differences: Box<[AcceptedDifference]>,
    /// What may differ unseen, each with its reason.
    pub(super) not_compared: Vec<String>,
}

impl Ending {
    pub(super) fn new(verdict: Verdict, detail: impl Into<String>) -> Ending {
        Ending {
            verdict,
            detail: detail.into(),
            account: None,
            messages: None,
            suspended_ms: None,
            accepted: Box::default(),
            accepted_differences: Box::default(),
            not_compared: Vec::new(),
        }
    }

    /// Adds the result of the last step at the proxy.
    pub(super) fn add_comparison(&mut self, status: &CopyStatus) {
        self.messages = Some(status.messages);
        self.accepted = status.accepted.as_slice().into();
        self.accepted_differences = status.accepted_differences.as_slice().into();
        self.not_compared.clone_from(&status.not_compared);
        if status.method.is_none() {
            let text = "sizes, dates, UIDLs, the text of Sieve scripts, ACLs and METADATA (the proxy is too old)";
            self.not_compared.push(text.to_owned());
        }
        if status.messages == 0 {
            self.detail += "; the mailbox is empty";
        }
        if !self.accepted.is_empty() {
            let kinds = Vec::from_iter(self.accepted.iter().map(|kind| kind.name()));
            self.detail += &format!("; accepted differences: {}", kinds.join(", "));
        }
    }

    /// The ending's text, or `other` if it has none.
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
    /// When the job has ended, as in RFC 3339.
    time: String,
    #[serde(flatten)]
    ending: Ending,
}

pub(super) struct Progress<'a> {
    common: &'a AdminOptions,
    /// The progress bar, only where standard error is a terminal.
    bar: Option<ProgressBar>,
    total: usize,
    counts: [usize; VERDICTS.len()],
    /// The result rows, only for JSON.
    rows: Vec<Row>,
    report: Option<Report>,
    outcome: Outcome,
    /// What was named as not compared.
    not_compared: Vec<String>,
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
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::new(total as u64);
            let template = match total {
                1 => "{wide_msg}",
                _ => "[{bar:30}] {pos} of {len} users, {eta} left  {prefix}\n{wide_msg}",
            };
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
            not_compared: Vec::new(),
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

    /// Shows the users whose jobs run, and how far each is.
    pub(super) fn tick<'j>(&mut self, running: impl Iterator<Item = (&'j str, MessageCount)>) {
        let now = clock::mono();
        if self.bar.is_none() && now.since(self.pace_told) < PACE_INTERVAL {
            return;
        }
        let activity = activity(self.messages, running);
        if let Some(bar) = &self.bar {
            return bar.set_message(escape_controls(&safe(&activity)).into_owned());
        }
        self.pace_told = now;
        let done: usize = self.counts.iter().sum();
        let mut line = format!("{done} of {}", counted(self.total, "user"));
        let seconds = now.since(self.began) / Mono::SECOND;
        if let Some(left) = (seconds * (self.total - done) as u64).checked_div(done as u64) {
            line += &format!(", {}, {} left", self.throughput(), rough_duration(left));
        }
        self.remark(&format!("{line}; {activity}"));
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

    /// Names each gap of the comparison once. The line of a user who has not migrated gets those of the run so far.
    fn name_not_compared(&mut self, ending: &mut Ending) {
        for gap in &ending.not_compared {
            if !self.not_compared.contains(gap) {
                self.not_compared.push(gap.clone());
                if !self.common.json {
                    self.remark(&format!("could not compare {gap}"));
                }
            }
        }
        if ending.verdict != Verdict::Migrated {
            ending.not_compared.clone_from(&self.not_compared);
        }
    }

    pub(super) fn note(&mut self, user: String, tag: String, mut ending: Ending) {
        self.name_not_compared(&mut ending);
        let at = ending.verdict as usize;
        self.counts[at] += 1;
        self.messages += ending.messages.unwrap_or(0);
        let done: usize = self.counts.iter().sum();
        let mut line = format!("{user}: {}: {}", VERDICTS[at].1, ending.detail);
        if let Some(account) = ending.account.as_ref().filter(|account| **account != user) {
            line += &format!("; the account is {account}");
        }
        if let Some(bar) = self.bar.take_if(|_| self.total == 1) {
            bar.finish_and_clear();
        }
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
            bar.set_prefix(format!("{}; {}", self.throughput(), self.summary()));
        }
        let time = jiff::ZonedDateTime::now().strftime("%FT%T%:z").to_string();
        let row = Row {
            user,
            tag,
            time,
            ending,
        };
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
            outcome.failed(Code::Misplaced);
        }
        Ok(outcome)
    }
}

/// `migrated`: the messages of the users who are done.
fn activity<'j>(migrated: u64, running: impl Iterator<Item = (&'j str, MessageCount)>) -> String {
    let mut messages = migrated;
    let mut users = Vec::new();
    for (user, MessageCount { copied, total }) in running {
        messages += copied;
        users.push(match total {
            0 => user.to_owned(),
            _ => format!("{user} ({copied} of {total})"),
        });
    }
    let users = if users.is_empty() {
        "nobody".to_owned()
    } else {
        first_few(&users, ", ")
    };
    match messages {
        0 => format!("running: {users}"),
        _ => format!("{} copied; running: {users}", counted(messages, "message")),
    }
}

#[test]
fn the_progress_counts_messages_and_names_the_running_users() {
    let running = [
        (
            "ann",
            MessageCount {
                copied: 200,
                total: 900,
            },
        ),
        ("ben", MessageCount::default()),
    ];
    assert_eq!(
        activity(50, running.into_iter()),
        "250 messages copied; running: ann (200 of 900), ben"
    );
}
