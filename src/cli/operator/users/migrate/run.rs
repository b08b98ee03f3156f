//! The loop of a run: which jobs begin, which are asked about, and when it stops.

use std::collections::VecDeque;
use std::time::Duration;

use super::MigrateArgs;
use super::failures::FailureLog;
use super::groups;
use super::interruption::Interruption;
use super::job::{Job, Shared, Step};
use super::link::LinkError;
use super::progress::{Ending, Progress, Verdict};
use homing_api::homes::HomesReport;
use homing_api::operator::homes::{NAME_BYTES, question_bytes};
use homing_api::requests::ApiError;
use homing_core::Mono;
use homing_os::clock;

/// The pause between two turns, in nanoseconds. A turn asks one question, and the whole ring carries 50 a second.
const TURN: u64 = Mono::SECOND / 40;
/// The pause between questions grows to this while no answer changes anything.
const LONGEST_PAUSE: u64 = Mono::SECOND / 2;
/// Users that are checked before there is room for them. So a second run soon passes those that are done.
const LOOKAHEAD: usize = 32;

pub(super) struct Run<'a, 'p> {
    args: &'a MigrateArgs,
    shared: Shared<'a>,
    progress: &'p mut Progress<'a>,
    waiting: VecDeque<Job>,
    jobs: Vec<Job>,
    /// Less than [`NAME_BYTES`] where the proxy makes names longer, as by a default domain.
    name_bytes: usize,
    failures: FailureLog,
    failures_in_a_row: u32,
    /// No further command begins.
    is_stopping: bool,
}

impl<'a, 'p> Run<'a, 'p> {
    pub(super) fn new(
        args: &'a MigrateArgs,
        shared: Shared<'a>,
        progress: &'p mut Progress<'a>,
        jobs: Vec<Job>,
        failures: FailureLog,
    ) -> Run<'a, 'p> {
        Run {
            args,
            shared,
            progress,
            waiting: jobs.into(),
            jobs: Vec::new(),
            name_bytes: NAME_BYTES,
            failures,
            failures_in_a_row: 0,
            is_stopping: false,
        }
    }

    /// Copies end at `--copy-timeout`, and all other steps at `--timeout`.
    pub(super) fn complete(mut self) {
        let end = self.args.until;
        let mut interruption = Interruption::watch();
        let (mut pause, mut asked) = (TURN, Mono(0));
        loop {
            if interruption.has_come() {
                self.stop("interrupted; a second signal leaves their users suspended");
            }
            if end.is_some_and(|end| clock::mono() >= end) {
                self.stop("the time of --until has come");
            }
            self.take_users();
            if self.jobs.is_empty() {
                return;
            }
            let ended = self.poll_copies();
            groups::coordinate(
                &mut self.jobs,
                &mut self.waiting,
                &mut self.shared.link,
                self.args.parallel as usize,
            );
            if ended > 0 || clock::mono().since(asked) >= pause {
                asked = clock::mono();
                pause = match self.ask() || ended > 0 {
                    true => TURN,
                    false => (pause * 2).min(LONGEST_PAUSE),
                };
            }
            let busy = self.jobs.iter().filter(|job| job.is_busy());
            self.progress
                .tick(busy.map(|job| (&*job.user, job.count())));
            std::thread::sleep(Duration::from_nanos(TURN));
        }
    }

    /// Returns how many copies have ended.
    fn poll_copies(&mut self) -> usize {
        let (mut count, mut endings) = (0, Vec::new());
        for (at, job) in self.jobs.iter_mut().enumerate() {
            let step = job.poll(&mut self.shared);
            count += usize::from(step.is_some());
            if let Some(Step::Over(ending)) = step {
                endings.push((at, *ending));
            }
        }
        self.end_jobs(endings);
        count
    }

    fn stop(&mut self, why: &str) {
        if !std::mem::replace(&mut self.is_stopping, true) {
            let text = format!("stopping when the running commands have ended: {why}");
            self.progress.remark(&text);
        }
    }

    fn take_users(&mut self) {
        if !self.is_stopping {
            let room = (self.args.parallel as usize + LOOKAHEAD).saturating_sub(self.jobs.len());
            let next = self.waiting.drain(..room.min(self.waiting.len()));
            return self.jobs.extend(next);
        }
        let not_started = || Ending::new(Verdict::NotStarted, "");
        let mut endings = Vec::new();
        for (at, job) in self.jobs.iter_mut().enumerate() {
            if job.is_untouched() {
                endings.push((at, not_started()));
            } else if let Some(Step::Over(ending)) = job.cancel() {
                endings.push((at, *ending));
            }
        }
        self.end_jobs(endings);
        for it in self.waiting.drain(..) {
            self.progress.note(it.user, it.tag, not_started());
        }
    }

    fn room(&self) -> usize {
        let busy = self.jobs.iter().filter(|it| it.is_busy()).count();
        (self.args.parallel as usize).saturating_sub(busy)
    }

    /// The jobs of the next question, in the order of the list: those that have waited longest for one, of one tag.
    fn batch(&self) -> Vec<usize> {
        let all = || self.jobs.iter().enumerate();
        let queued = all().filter(|it| it.1.is_queued()).take(self.room());
        let others = all().filter(|it| !it.1.is_queued() && it.1.needs_report());
        let mut due: Vec<(usize, &Job)> = others.chain(queued).collect();
        // Suspended users come first.
        due.sort_by_key(|it| (it.1.is_untouched(), it.1.asked));
        let tag = due.iter().min_by_key(|it| it.1.asked).map(|it| &it.1.tag);
        let mut bytes = 0;
        let fits = |it: &&(usize, &Job)| {
            let is_first = bytes == 0;
            bytes += question_bytes(&it.1.user);
            is_first || bytes <= self.name_bytes
        };
        let of_tag = due.iter().filter(|it| Some(&it.1.tag) == tag);
        let mut batch: Vec<usize> = of_tag.take_while(fits).map(|it| it.0).collect();
        batch.sort_unstable();
        batch
    }

    /// Asks the ring about some jobs, and lets each take a step. False: all of them wait.
    fn ask(&mut self) -> bool {
        let batch = self.batch();
        let Some(&first) = batch.first() else {
            return true;
        };
        let users = batch.iter().map(|&at| self.jobs[at].user.clone()).collect();
        let report = self.shared.link.report(users, &self.jobs[first].tag);
        if matches!(report, Err(LinkError::Refused(ApiError::Invalid(_)))) && batch.len() > 1 {
            self.name_bytes /= 2;
            return true;
        }
        let (now, limit) = (
            clock::mono(),
            u64::from(self.args.timeout.get()) * Mono::SECOND,
        );
        let (mut endings, mut has_advanced) = (Vec::new(), false);
        for (index, &at) in batch.iter().enumerate() {
            self.shared.has_room = self.room() > 0 && !self.is_stopping;
            let job = &mut self.jobs[at];
            job.asked = now;
            let mut step = match &report {
                Ok(report) => job.step(report, index, &mut self.shared),
                Err(error) => Step::Waits(error.to_string()),
            };
            if let Step::Waits(why) = &step
                && now.since(*job.waits_since.get_or_insert(now)) >= limit
            {
                let (why, is_fit) = (why.clone(), |it: &_| {
                    HomesReport::unfit_for_migration(it).is_none()
                });
                step = job.give_up(&why);
                if !report.as_ref().is_ok_and(is_fit) {
                    self.stop(&why);
                }
            }
            has_advanced |= !matches!(step, Step::Waits(_));
            if let Step::Over(ending) = step {
                endings.push((at, *ending));
            } else if let Some(pid) = self.jobs[at].orphan() {
                let user = &self.jobs[at].user;
                let text =
                    format!("{user}: waiting for the command of an earlier run, process {pid}");
                self.progress.remark(&text);
            }
        }
        self.end_jobs(endings);
        has_advanced
    }

    /// `endings`: by position, ascending.
    fn end_jobs(&mut self, endings: Vec<(usize, Ending)>) {
        for (removed, (at, ending)) in endings.into_iter().enumerate() {
            let job = self.jobs.remove(at - removed);
            match ending.verdict {
                Verdict::Migrated => self.failures_in_a_row = 0,
                Verdict::Failed => {
                    let is_new = self.failures.rank(&job.given, &job.tag).is_none();
                    self.failures_in_a_row += u32::from(is_new);
                    self.failures.add(&job.given, &job.tag);
                }
                Verdict::Suspended => self.failures_in_a_row += 1,
                _ => {}
            }
            if !matches!(ending.verdict, Verdict::Migrated | Verdict::Skipped)
                && groups::hold_back(&job, &mut self.jobs)
            {
                self.progress.remark(&format!("{}: those who share folders with this user may have migrated: repeat the run soon", job.user));
            }
            let ending = job.findings.added_to(ending);
            self.progress.note(job.user, job.tag, ending);
            let has_more = !self.jobs.is_empty() || !self.waiting.is_empty();
            if self.failures_in_a_row >= self.args.max_failures && has_more {
                self.stop("too many failures in a row (--max-failures)");
            }
        }
    }
}
