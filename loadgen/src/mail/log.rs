//! What is noted about mail sessions beyond their logins.

use std::process::ExitStatus;

use super::dialogue::Activity;
use crate::ending::{Group, Groups};
use crate::error::Error;
use crate::latency::{Percentiles, encoded};
use crate::plan::Plan;
use crate::record::Recorder;
use crate::report::export::points;
use crate::report::{Exec, Handshakes, Held, Pauses, SessionFigures};
use crate::workload::nanos;

/// The number of sessions is noted this often in an interval, so that a picture shows a drop as a step.
const SAMPLES: u64 = 4;

pub(crate) struct SessionLog {
    figures: SessionFigures,
    held: u64,
    /// The beginning of the measured part, and of the time in which commands count.
    began: Option<u64>,
    commands_from: Option<u64>,
    is_over: bool,
    sample_every: u64,
    next_sample: u64,
    /// The longest pause of each command.
    pauses: Recorder,
    by_handshake: Groups,
    by_command: Groups,
}

impl SessionLog {
    pub(super) fn new(plan: &Plan) -> Result<Self, Error> {
        let groups = |by, names: [&str; 2]| Groups::new(by, names.map(str::to_owned).into());
        Ok(Self {
            figures: SessionFigures::default(),
            held: 0,
            began: None,
            commands_from: None,
            is_over: false,
            sample_every: nanos(plan.interval) / SAMPLES,
            // Sessions that are not held have no number to speak of.
            next_sample: if plan.session.holds() { 0 } else { u64::MAX },
            pauses: Recorder::new(plan)?,
            by_handshake: groups("handshake", ["full", "resumed"]),
            by_command: groups("command", ["NOOP", "fetch"]),
        })
    }

    /// The measured part begins.
    pub(super) fn begin(&mut self, now: u64) {
        self.began = Some(now);
    }

    /// Commands count from now on.
    pub(super) fn watch(&mut self, now: u64) {
        self.commands_from = Some(now);
        self.pauses.begin(now);
    }

    /// Only lost sessions count from now on.
    pub(super) fn end(&mut self, now: u64) {
        if std::mem::replace(&mut self.is_over, true) {
            return;
        }
        self.pauses.end(now);
        let watched = self.commands_from.map(|from| now.saturating_sub(from));
        self.figures.seconds = watched.unwrap_or(0) as f64 / 1e9;
    }

    pub(super) fn tick(&mut self, now: u64) {
        if self.began.is_some() && !self.is_over && now >= self.next_sample {
            self.next_sample = now + self.sample_every;
            let (at, sessions) = (self.seconds_at(now), self.held);
            self.figures.held.push(Held { at, sessions });
        }
    }

    fn seconds_at(&self, now: u64) -> f64 {
        now.saturating_sub(self.began.unwrap_or(now)) as f64 / 1e9
    }

    /// A login of the measured part with TLS has succeeded, after `took` nanoseconds.
    pub(super) fn handshake(&mut self, is_resumed: bool, took: u64) {
        let Handshakes { full, resumed } = &mut self.figures.handshakes;
        *if is_resumed { resumed } else { full } += 1;
        self.by_handshake.record(is_resumed.into(), took.max(1));
    }

    pub(super) fn entered(&mut self) {
        self.held += 1;
        self.figures.most = self.figures.most.max(self.held);
    }

    pub(super) fn left(&mut self) {
        self.held -= 1;
    }

    pub(super) fn lost(&mut self) {
        self.figures.lost += 1;
    }

    /// Whether a command counts that was sent then.
    fn counts(&self, sent: u64) -> bool {
        self.commands_from.is_some_and(|from| sent >= from) && !self.is_over
    }

    /// A command has its whole answer, of length `bytes`.
    pub(super) fn answered(&mut self, activity: Activity, sent: u64, bytes: u64, now: u64) {
        if self.counts(sent) {
            let is_fetch = activity == Activity::Fetching;
            let took = now.saturating_sub(sent).max(1);
            self.by_command.record(is_fetch.into(), took);
            self.figures.fetched_bytes += if is_fetch { bytes } else { 0 };
        }
    }

    pub(super) fn refused(&mut self) {
        self.figures.refused_commands += 1;
    }

    /// The longest pause of a command that is answered, or never will be.
    pub(super) fn paused(&mut self, pause: u64, sent: u64, now: u64) {
        if !self.counts(sent) {
            return;
        }
        self.pauses.took(pause.max(1), now);
        let longest = match &mut self.figures.exec {
            Some(exec) => &mut exec.longest_pause,
            None => &mut self.figures.longest_pause,
        };
        *longest = longest.max(pause as f64 / 1000.0);
    }

    pub(super) fn exec_began(&mut self, now: u64) {
        self.figures.exec = Some(Exec {
            at: self.seconds_at(now),
            seconds: None,
            status: None,
            longest_pause_before: self.figures.longest_pause,
            longest_pause: 0.0,
        });
    }

    pub(super) fn exec_ended(&mut self, status: ExitStatus, now: u64) {
        let ended = self.seconds_at(now);
        if let Some(exec) = &mut self.figures.exec {
            (exec.seconds, exec.status) = (Some(ended - exec.at), status.code());
        }
    }

    /// The figures, and latencies by handshake and by command.
    pub(crate) fn found(&self) -> Result<(SessionFigures, Vec<Group>), Error> {
        let mut figures = self.figures.clone();
        if let Some(exec) = &figures.exec {
            figures.longest_pause = figures.longest_pause.max(exec.longest_pause);
        }
        let all = &self.pauses.latency;
        if let Some(from) = self.commands_from.filter(|_| !all.is_empty()) {
            let mut intervals = self.pauses.intervals();
            for interval in &mut intervals {
                interval.at += self.seconds_at(from);
            }
            figures.pauses = Some(Pauses {
                latency: Percentiles::of(all),
                distribution: points(all),
                intervals,
                histogram: encoded(all)?,
            });
        }
        let groups = [self.by_handshake.found()?, self.by_command.found()?];
        Ok((figures, groups.concat()))
    }
}
