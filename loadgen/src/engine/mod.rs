//! The generator's event loop: a thread drives its share of the connections. The first thread drives the stub auth
//! server too, if the plan has one.

pub(crate) mod threads;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mio::event::Event;
use mio::{Events, Poll};

use crate::client::Words;
use crate::clock::{self, CpuClock};
use crate::delivery::senders::Senders;
use crate::ended::Ended;
use crate::error::Error;
use crate::fleet::{Fleet, QUEUE_RETRY, Shared};
use crate::interval::Interval;
use crate::lines::READ_SIZE;
use crate::lookups::Lookups;
use crate::mail::Sessions;
use crate::outcome::{Mark, Measured, Outcome};
use crate::plan::{Amount, Connections, Load, Plan, Users};
use crate::process::{self, Processes};
use crate::record::Recorder;
use crate::report::{Lap, Progress};
use crate::stub_auth::Stub;
use crate::tally::Tally;
use crate::team::{BARRIER_POLL, Share, Team, ThreadProgress};
use crate::workload::{Phase, Workload, nanos};

/// How often progress, deadlines and stalls are looked at.
const TICK: u64 = 20_000_000;
/// How often the end of the warm-up's logins is looked for.
const WARM_UP_ENDS: u64 = 1_000_000;
/// How often the caller hears about progress.
const PROGRESS_EVERY: u64 = 100_000_000;
/// A target that has never answered gets this long for a handshake.
const HANDSHAKE: u64 = 10_000_000_000;
/// Between two arrivals closer than this the loop spins: a sleep would end too late.
const SPIN: u64 = 2_000_000;

pub(crate) struct Engine<'a> {
    shared: Shared<'a>,
    fleet: Box<dyn Fleet>,
    team: Arc<Team>,
    share: Share,
    /// The phase for which this thread is ready, while it waits for the others.
    next_phase: Option<Phase>,
    /// The target's resident bytes just before the measured part.
    rss_before: u64,
    /// The last interval of all threads together.
    lap: Option<Lap>,
    own_cpu: CpuClock,
    process: Option<(Processes, process::Reading)>,
    began: u64,
    phase_end: u64,
    begin: Option<Mark>,
    until: Option<(Mark, u64)>,
    end: Option<Mark>,
    watch_end: Option<Mark>,
    /// The last interval that ended, and how many had.
    interval: (usize, Option<Interval>),
    next_tick: u64,
    next_progress: u64,
}

impl<'a> Engine<'a> {
    pub(crate) fn new(plan: &'a Plan, team: &Arc<Team>, share: Share) -> Result<Self, Error> {
        let process = match Processes::new(&plan.pids)?.filter(|_| share.is_first()) {
            None => None,
            Some(processes) => {
                let reading = processes.at_begin()?;
                Some((processes, reading))
            }
        };
        let poll = Poll::new().map_err(Error::kernel("cannot make a poll"))?;
        let stub = match plan
            .stub_auth
            .as_ref()
            .filter(|stub| stub.listens() && share.is_first())
        {
            None => None,
            Some(config) => Some(Stub::listen(config, poll.registry())?),
        };
        let now = clock::now();
        let fleet: Box<dyn Fleet> = if plan.has_sessions() {
            Box::new(Sessions::new(plan, team, share)?)
        } else if plan.has_deliveries() {
            Box::new(Senders::new(plan, team, share)?)
        } else {
            Box::new(Lookups::new(plan, share))
        };
        Ok(Self {
            shared: Shared {
                plan,
                poll,
                stub,
                workload: Workload::new(plan).only(share),
                tally: Tally::new(plan, team, Recorder::new(plan)?, now),
                words: Words::new(plan),
                scratch: vec![0; READ_SIZE],
                held: false,
            },
            fleet,
            team: Arc::clone(team),
            share,
            next_phase: None,
            rss_before: 0,
            lap: None,
            own_cpu: CpuClock::of_this_thread(),
            process,
            began: now,
            phase_end: u64::MAX,
            begin: None,
            until: None,
            end: None,
            watch_end: None,
            interval: (0, None),
            next_tick: 0,
            next_progress: 0,
        })
    }

    /// Runs to the end. What has been measured is there however that comes; an error means that nothing was.
    pub(crate) fn run(
        mut self,
        stop: &AtomicBool,
        progress: &mut dyn FnMut(&Progress),
    ) -> Result<Outcome, Error> {
        let driven = self.drive(stop, progress);
        match &driven {
            Ok(Ended::AsPlanned) => {}
            Ok(ended) => self.team.cut_short(ended.clone()),
            Err(error) => self.team.cut_short(Ended::Failed(error.to_string())),
        }
        self.finish(driven)
    }

    fn finish(mut self, driven: Result<Ended, Error>) -> Result<Outcome, Error> {
        let ended = match driven {
            Ok(ended) => ended,
            Err(error) if self.begin.is_some() && self.shared.tally.recorder.replies > 0 => {
                Ended::Failed(error.to_string())
            }
            Err(error) => return Err(error),
        };
        let now = clock::now();
        if ended != Ended::AsPlanned {
            self.cut_off(&ended, now);
        }
        let end = self.end;
        let until = self.until.or_else(|| {
            let all = self.shared.tally.recorder.measured;
            end.map(|end| (end, all))
        });
        let marks = self.begin.zip(until).zip(end);
        let sessions = self.fleet.into_session_log(&mut self.shared.tally, now);
        self.shared.tally.requests.end(now);
        Ok(Outcome {
            new_users: self.shared.workload.users_begun(),
            measured: marks.map(|((begin, (until, in_time)), end)| Measured {
                begin,
                until,
                in_time,
                end,
            }),
            watch_end: self.watch_end,
            sessions,
            tally: self.shared.tally,
            process: self.process,
            ended,
        })
    }

    fn drive(
        &mut self,
        stop: &AtomicBool,
        progress: &mut dyn FnMut(&Progress),
    ) -> Result<Ended, Error> {
        let mut events = Events::with_capacity(1024);
        self.start(clock::now())?;
        loop {
            let now = clock::now();
            if let Some(ended) = self.turn(now, progress)? {
                return Ok(ended);
            }
            if stop.load(Ordering::Relaxed) {
                return Ok(Ended::Interrupted);
            }
            if let Some(ended) = self.team.early_end() {
                return Ok(ended);
            }
            let timeout = Some(self.timeout(now));
            match self.shared.poll.poll(&mut events, timeout) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                polled => polled.map_err(Error::kernel("cannot poll"))?,
            }
            for event in &events {
                self.ready(event)?;
            }
        }
    }

    /// What is done at a moment, apart from taking what came.
    fn turn(
        &mut self,
        now: u64,
        progress: &mut dyn FnMut(&Progress),
    ) -> Result<Option<Ended>, Error> {
        self.pass_barrier(now)?;
        if now >= self.next_tick || now >= self.phase_end || self.phase_is_over() {
            self.next_tick = now + TICK;
            if let Some(ended) = self.tick(now, progress)? {
                return Ok(Some(ended));
            }
        }
        self.fleet.arrivals(&mut self.shared, now)?;
        Ok(None)
    }

    fn start(&mut self, now: u64) -> Result<(), Error> {
        self.fleet.start(&mut self.shared, now)?;
        match self.shared.plan.lifetime {
            Connections::Kept => Ok(()),
            Connections::PerLogin => self.after_connect(now),
        }
    }

    fn ready(&mut self, event: &Event) -> Result<(), Error> {
        if Stub::owns(event.token()) {
            if let Some(stub) = &mut self.shared.stub {
                stub.ready(self.shared.poll.registry(), event);
            }
            return Ok(());
        }
        // Before a reply is read: it may be to what was refused just now.
        let by_stub = self.shared.stub.as_ref().map_or(0, Stub::refused);
        self.shared.tally.checker.refused_by_auth = by_stub + self.shared.words.auth.refused;
        self.fleet.ready(&mut self.shared, event)
    }

    fn proceed_all(&mut self, now: u64) -> Result<(), Error> {
        self.fleet.proceed_all(&mut self.shared, now)
    }

    fn timeout(&self, now: u64) -> Duration {
        if let Some(phase) = self.next_phase {
            let is_imminent = self.team.start_of(phase).is_some();
            return Duration::from_nanos(if is_imminent { 0 } else { BARRIER_POLL });
        }
        let tick = if self.fleet.due_soon() {
            QUEUE_RETRY
        } else {
            TICK
        };
        let wait = match self.shared.workload.next_arrival() {
            Some(due) if due <= now && self.shared.held => tick, // a reply will end it
            Some(due) if self.shared.plan.relaxed => due.saturating_sub(now).min(tick),
            Some(due) => due.saturating_sub(now).saturating_sub(SPIN).min(tick),
            None => tick,
        };
        Duration::from_nanos(wait.min(self.phase_end.saturating_sub(now)))
    }

    fn all_connected(&self) -> bool {
        self.shared.tally.connected >= self.share.connections(self.shared.plan.connections).len()
    }

    fn phase_is_over(&self) -> bool {
        self.shared.workload.exhausted() && self.shared.tally.outstanding == 0
    }

    /// What is looked at now and then. The answer ends the run.
    fn tick(
        &mut self,
        now: u64,
        progress: &mut dyn FnMut(&Progress),
    ) -> Result<Option<Ended>, Error> {
        self.fleet.tick(&mut self.shared, now)?;
        let over = self.phase_is_over();
        match self.shared.workload.phase {
            _ if self.next_phase.is_some() => {}
            Phase::Connect if self.all_connected() => {
                self.after_connect(now)?;
            }
            Phase::Preload if over => self.after_preload()?,
            Phase::WarmUp if now >= self.phase_end => {
                // Its logins are awaited: what they cost is not for the measured part.
                self.shared.workload.stop();
                if self.shared.tally.outstanding == 0 {
                    self.ready_for(Phase::Measure)?;
                } else {
                    self.phase_end = now + WARM_UP_ENDS;
                }
            }
            Phase::Measure => self.measuring(now)?,
            Phase::Watch if !self.fleet.is_watching() => self.ready_for(Phase::Drain)?,
            Phase::Drain if over && !self.fleet.busy() => {
                progress(&self.progress(now));
                return Ok(Some(Ended::AsPlanned));
            }
            _ => {}
        }
        self.shared.tally.recorder.tick(now);
        if now >= self.next_progress {
            self.next_progress = now + PROGRESS_EVERY;
            progress(&self.progress(now));
        }
        self.stalled(now)
    }

    /// The measured part ends when its time is over and all its logins have ended.
    fn measuring(&mut self, now: u64) -> Result<(), Error> {
        if now >= self.phase_end {
            self.phase_end = u64::MAX;
            if !self.shared.workload.paced() {
                self.shared.workload.stop();
            }
            let answered = self.shared.tally.recorder.measured;
            self.until = Some((self.mark(Processes::cpu_only), answered));
        }
        if self.phase_end == u64::MAX && self.phase_is_over() {
            let next = if self.fleet.is_watching() {
                Phase::Watch
            } else {
                Phase::Drain
            };
            self.ready_for(next)?;
        }
        Ok(())
    }

    /// This thread has ended its phase. The next one begins when all threads have.
    fn ready_for(&mut self, phase: Phase) -> Result<(), Error> {
        // The wall time of the phase must not contain the reading of a large memory map.
        if let (Phase::Measure, Some((processes, _))) = (phase, &self.process) {
            self.rss_before = processes.at_begin()?.rss;
        }
        self.phase_end = u64::MAX;
        self.next_phase = Some(phase);
        let now = clock::now();
        self.team.arrive(phase, now);
        self.pass_barrier(now)
    }

    /// Begins the phase that this thread waits for, if its time has come.
    fn pass_barrier(&mut self, now: u64) -> Result<(), Error> {
        let Some(phase) = self.next_phase else {
            return Ok(());
        };
        let Some(start) = self.team.start_of(phase).filter(|start| *start <= now) else {
            return Ok(());
        };
        self.next_phase = None;
        if let Some(outages) = &mut self.shared.tally.outages {
            outages.enter(phase, start);
        }
        match phase {
            Phase::WarmUp => return self.warm_up(start),
            Phase::Measure => return self.measure(start),
            _ if self.shared.workload.phase == Phase::Watch => {
                self.watch_end = Some(self.mark(Processes::cpu_only))
            }
            _ => {
                self.end = Some(self.mark(Processes::at_end));
                self.shared.tally.recorder.end(start);
            }
        }
        self.shared.workload.enter(phase, start, 0);
        Ok(())
    }

    /// The run ends before its time: what was not answered counts with the time it has waited.
    fn cut_off(&mut self, ended: &Ended, now: u64) {
        if self.begin.is_some() && self.end.is_none() {
            self.end = Some(self.mark(Processes::at_end));
        }
        let tally = &mut self.shared.tally;
        tally.silent_until(now);
        let mut lost = 0;
        self.fleet.abandon(&mut |login, target| {
            lost += 1;
            tally.lost(&login, Some(target), now);
        });
        let held = self.shared.held;
        while let Some(login) = self.shared.workload.left_over(held, now) {
            lost += 1;
            tally.recorder.held_back += u64::from(login.tried == 0);
            tally.lost(&login, None, now);
        }
        if ended.is_the_targets() {
            tally.checker.errors.unanswered += lost;
        }
        tally.recorder.end(now);
    }

    /// Whether to wait no longer, and why.
    fn stalled(&self, now: u64) -> Result<Option<Ended>, Error> {
        let silent = now.saturating_sub(self.shared.tally.alive);
        let limit = nanos(self.shared.plan.reply_timeout);
        let first_limit = HANDSHAKE.min(limit);
        if self.shared.tally.recorder.replies == 0
            && silent > first_limit
            && self.team.total(|thread| thread.replies) == 0
        {
            let waited = Duration::from_nanos(first_limit);
            return Err(self.fleet.handshake_error(
                &self.shared,
                format!("did not answer anything for {waited:?}"),
            ));
        }
        let due = self.shared.tally.outstanding > 0 || !self.all_connected();
        let too_long = now.saturating_sub(self.began) > nanos(self.shared.plan.time_limit);
        // The watch has its own end, and an outage in it is what a run with --recovery measures.
        let may_be_silent = self.next_phase.is_some() || self.shared.workload.phase == Phase::Watch;
        Ok(if due && !may_be_silent && silent > limit {
            Some(Ended::NoAnswer)
        } else {
            too_long.then_some(Ended::TimeLimit)
        })
    }

    fn after_connect(&mut self, now: u64) -> Result<(), Error> {
        match self.shared.plan.users {
            Users::Known {
                count,
                preload: true,
            } => {
                self.shared.workload.enter(
                    Phase::Preload,
                    now,
                    u64::from(count * self.shared.plan.devices),
                );
                self.proceed_all(now)
            }
            _ => self.after_preload(),
        }
    }

    fn after_preload(&mut self) -> Result<(), Error> {
        let storm = matches!(self.shared.plan.load, Load::Storm { .. });
        if self.shared.plan.warm_up.is_zero() || storm {
            return self.ready_for(Phase::Measure);
        }
        self.ready_for(Phase::WarmUp)
    }

    fn warm_up(&mut self, now: u64) -> Result<(), Error> {
        self.phase_end = now + nanos(self.shared.plan.warm_up);
        self.shared.workload.enter(Phase::WarmUp, now, u64::MAX);
        self.proceed_all(now)
    }

    fn measure(&mut self, now: u64) -> Result<(), Error> {
        let mut mark = self.mark(Processes::cpu_only);
        mark.time = now;
        if let Some(reading) = &mut mark.process {
            reading.rss = self.rss_before;
        }
        self.begin = Some(mark);
        let storm = matches!(self.shared.plan.load, Load::Storm { .. });
        let budget = match self.shared.plan.amount {
            Amount::Lookups(count) if !storm => Some(count),
            Amount::Lookups(_) => self.shared.workload.planned(Duration::ZERO),
            Amount::Time(time) => self.shared.workload.planned(time),
        };
        self.phase_end = match self.shared.plan.amount {
            Amount::Time(time) if !storm => now + nanos(time),
            _ => u64::MAX,
        };
        let budget = budget.unwrap_or(u64::MAX);
        self.shared.tally.recorder.begin(now);
        self.shared.tally.requests.begin(now);
        self.shared.workload.enter(Phase::Measure, now, budget);
        self.proceed_all(now)
    }

    fn mark(&self, read: fn(&Processes) -> Result<process::Reading, Error>) -> Mark {
        let time = clock::now();
        // The clock of the own thread cannot fail.
        let own_cpu = self.own_cpu.nanos().unwrap_or(0);
        let processes = self.process.as_ref();
        Mark {
            time,
            own_cpu,
            own_waits: clock::waited_for_cpu().unwrap_or(0),
            process: processes.and_then(|(processes, _)| read(processes).ok()),
        }
    }

    fn publish(&mut self) {
        let recorder = &self.shared.tally.recorder;
        if recorder.intervals_ended() > self.interval.0 {
            self.interval = (recorder.intervals_ended(), recorder.last_interval());
        }
        let own = ThreadProgress {
            replies: recorder.replies,
            measured: recorder.measured,
            errors: self.shared.tally.checker.errors.total(),
            last_interval: self.interval.1.clone(),
        };
        self.team.publish(self.share, own);
    }

    /// The progress of all threads.
    fn progress(&mut self, now: u64) -> Progress {
        self.publish();
        let replies = self.team.total(|thread| thread.replies);
        let since = |mark: &Mark| now.saturating_sub(mark.time);
        let phase = self.shared.workload.phase;
        let share = |done: u64, all: u64| (done as f64 / all.max(1) as f64).min(1.0);
        let done = match (phase, self.shared.plan.users, self.shared.plan.amount) {
            (Phase::Preload, Users::Known { count, .. }, _) => share(replies, u64::from(count)),
            (Phase::Measure, _, amount) => match (self.shared.plan.load, amount) {
                (Load::Storm { within }, _) => {
                    share(self.begin.as_ref().map_or(0, since), nanos(within))
                }
                (_, Amount::Lookups(count)) => {
                    share(self.team.total(|thread| thread.measured), count)
                }
                (_, Amount::Time(time)) => share(self.begin.as_ref().map_or(0, since), nanos(time)),
            },
            (Phase::Watch, ..) => {
                let length = self.shared.plan.session.watch.map_or(0, nanos);
                share(self.end.as_ref().map_or(0, since), length)
            }
            (Phase::Drain, ..) => 1.0,
            _ => 0.0,
        };
        if self.share.is_first()
            && let Some(interval) = self.team.interval_after(self.lap.map(|lap| lap.at))
        {
            self.lap = Some(Lap::from(&interval));
        }
        Progress {
            phase,
            unit: self.shared.plan.unit(),
            done,
            replies,
            errors: self.team.total(|thread| thread.errors),
            interval: self.lap,
        }
    }
}

#[cfg(test)]
mod tests;
