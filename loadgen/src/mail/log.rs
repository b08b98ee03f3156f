//! What is noted about mail sessions beyond their logins.

use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::dialogue::Activity;
use super::held::PendingCommand;
use super::phases::LoginPhase;
use crate::ending::{Group, Groups};
use crate::error::Error;
use crate::latency::{Percentiles, encoded};
use crate::plan::Plan;
use crate::record::Recorder;
use crate::report::export::points;
use crate::report::{Exec, Handshakes, Held, Pauses, SessionFigures};
use crate::requests::{Request, Requests};
use crate::team::Team;
use crate::workload::nanos;

/// The number of sessions is noted this often in an interval, so that a picture shows a drop as a step.
const SAMPLES: u64 = 4;

pub(crate) struct SessionLog {
    figures: SessionFigures,
    team: Arc<Team>,
    command_every: u64,
    /// The longest pauses before the start of `--exec`, and since, in nanoseconds.
    longest_before_exec: u64,
    longest_since_exec: u64,
    /// The beginning of the measured part, and of the time in which commands count.
    began: Option<u64>,
    commands_from: Option<u64>,
    is_over: bool,
    sample_every: u64,
    next_sample: u64,
    /// The longest pause of each command.
    pauses: Recorder,
    by_handshake: Groups,
    by_phase: Groups,
}

impl SessionLog {
    pub(super) fn new(plan: &Plan, team: &Arc<Team>) -> Result<Self, Error> {
        Ok(Self {
            figures: SessionFigures::default(),
            team: Arc::clone(team),
            command_every: nanos(plan.session.command_every),
            longest_before_exec: 0,
            longest_since_exec: 0,
            began: None,
            commands_from: None,
            is_over: false,
            sample_every: nanos(plan.interval) / SAMPLES,
            // Sessions that are not held have no number to speak of.
            next_sample: if plan.session.holds() { 0 } else { u64::MAX },
            pauses: Recorder::new(plan)?,
            by_handshake: Groups::new("handshake", ["full", "resumed"].map(str::to_owned).into()),
            by_phase: Groups::new("phase", LoginPhase::NAMES.map(str::to_owned).into()),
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
            let (at, sessions) = (self.seconds_at(now), self.team.sessions.load(Relaxed));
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

    pub(super) fn phase(&mut self, phase: LoginPhase, took: u64) {
        self.by_phase.record(phase as usize, took.max(1));
    }

    pub(super) fn entered(&mut self) {
        let held = self.team.sessions.fetch_add(1, Relaxed) + 1;
        self.figures.most = self.figures.most.max(held);
    }

    pub(super) fn left(&mut self) {
        self.team.sessions.fetch_sub(1, Relaxed);
    }

    pub(super) fn lost(&mut self) {
        self.figures.lost += 1;
    }

    /// Whether a command counts that was sent then.
    fn counts(&self, sent: u64) -> bool {
        self.commands_from.is_some_and(|from| sent >= from) && !self.is_over
    }

    /// A command has its whole answer.
    pub(super) fn answered(
        &mut self,
        activity: Activity,
        command: &PendingCommand,
        requests: &mut Requests,
    ) {
        if self.counts(command.sent) {
            self.record_command(activity, command, requests);
            if activity == Activity::Fetching {
                self.figures.fetches += 1;
                self.figures.fetched_bytes += command.bytes;
            }
        }
    }

    /// A command will get no answer that counts. If it is stalled, it is recorded with the time that it has waited.
    pub(super) fn unanswered(
        &mut self,
        activity: Activity,
        command: &PendingCommand,
        requests: &mut Requests,
    ) {
        if self.counts(command.sent) && command.longest_pause >= self.command_every {
            self.record_command(activity, command, requests);
        }
    }

    /// A session sends one command at a time. So the commands that fell due while this one was stalled are recorded too,
    /// each with the time that it would have waited (coordinated omission).
    fn record_command(
        &self,
        activity: Activity,
        command: &PendingCommand,
        requests: &mut Requests,
    ) {
        let request = if activity == Activity::Fetching {
            Request::Fetch
        } else {
            Request::Noop
        };
        let took = command.heard.saturating_sub(command.sent);
        for later in 0..=command.longest_pause / self.command_every {
            requests.record(
                request,
                took.saturating_sub(later * self.command_every),
                command.heard,
            );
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
        let longest = if self.team.has_exec_begun.load(Relaxed) {
            &mut self.longest_since_exec
        } else {
            &mut self.longest_before_exec
        };
        *longest = pause.max(*longest);
    }

    pub(super) fn exec_began(&mut self, now: u64) {
        self.team.has_exec_begun.store(true, Relaxed);
        self.figures.exec = Some(Exec {
            at: self.seconds_at(now),
            seconds: None,
            status: None,
            longest_pause_before: 0.0,
            longest_pause: 0.0,
        });
    }

    pub(super) fn exec_ended(&mut self, status: ExitStatus, now: u64) {
        let ended = self.seconds_at(now);
        if let Some(exec) = &mut self.figures.exec {
            (exec.seconds, exec.status) = (Some(ended - exec.at), status.code());
        }
    }

    /// Adds the log of another thread. The first thread's has `--exec`, and the sessions of all threads over time.
    pub(crate) fn add(&mut self, other: Self) -> Result<(), Error> {
        self.figures.most = self.figures.most.max(other.figures.most);
        self.figures.lost += other.figures.lost;
        self.figures.handshakes.full += other.figures.handshakes.full;
        self.figures.handshakes.resumed += other.figures.handshakes.resumed;
        self.figures.refused_commands += other.figures.refused_commands;
        self.figures.fetches += other.figures.fetches;
        self.figures.fetched_bytes += other.figures.fetched_bytes;
        self.longest_before_exec = self.longest_before_exec.max(other.longest_before_exec);
        self.longest_since_exec = self.longest_since_exec.max(other.longest_since_exec);
        self.pauses.add(other.pauses)?;
        self.by_handshake.add(other.by_handshake)?;
        self.by_phase.add(other.by_phase)
    }

    /// The figures, and latencies by handshake and by phase.
    pub(crate) fn found(&self) -> Result<(SessionFigures, Vec<Group>), Error> {
        let mut figures = self.figures.clone();
        let before = self.longest_before_exec as f64 / 1000.0;
        let since = self.longest_since_exec as f64 / 1000.0;
        figures.longest_pause = before.max(since);
        if let Some(exec) = &mut figures.exec {
            exec.longest_pause_before = before;
            exec.longest_pause = since;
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
        let groups = [self.by_handshake.found()?, self.by_phase.found()?];
        Ok((figures, groups.concat()))
    }
}
