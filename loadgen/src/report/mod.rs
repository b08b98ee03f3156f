//! What a run found.

mod day;
pub(crate) mod export;
mod notes;
mod recovery;
mod sessions;
pub(crate) mod table;

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::check::{Backend, Errors};
use crate::clock;
use crate::delivery::ledger::Arrivals;
use crate::ended::Ended;
use crate::ending::Group;
use crate::error::Error;
use crate::interval::Interval;
use crate::latency::{Percentiles, encoded};
use crate::machine::Machine;
use crate::outcome::{Measured, Outcome};
use crate::plan::{Load, Plan, Users};
use crate::process::ProcessUse;
use crate::record::Recorder;
use crate::requests::Request;
use crate::tally::Retries;
use crate::workload::Phase;
pub use recovery::{InService, Recovery};
pub use sessions::{Exec, Handshakes, Held, Pauses, SessionFigures};

/// From this share of one CPU on, a thread has nothing left to give.
const BUSY: f64 = 0.95;
/// An open loop whose own lateness, at the 99th percentile, is more than this share of the latency's
/// did not keep up: less changes no result.
const LATE_SHARE: f64 = 0.1;
/// Lateness below this is the price of a turn of the event loop, however fast the target is.
const LATE_MICROS: f64 = 20.0;
/// The lateness that is tolerated where the generator sleeps between logins: timers have whole milliseconds.
const RELAXED_MICROS: f64 = 2000.0;
/// If the longest silence explains at least this part of the logins that waited, it was the target's: each
/// limit is reached behind a target that stands still.
const STILL_SHARE: f64 = 0.5;
/// The version of the results that are written as JSON. Those of version 1 do not say so; they count late
/// answers of the warm-up, and not what was unanswered at the end.
pub(crate) const FORMAT: u32 = 2;
/// From this share on, logins that waited for a free connection or slot are in the 99th percentile.
const HELD_SHARE: f64 = 0.01;

/// How far a run is.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The part that is running.
    pub phase: Phase,
    /// What the run counts: `login` or `mail`.
    pub unit: &'static str,
    /// The share of the running phase that is done, 0 to 1, where that is known.
    pub done: f64,
    /// Replies so far, unmeasured ones included.
    pub replies: u64,
    /// Errors so far.
    pub errors: u64,
    /// The last interval of the measured part that has ended.
    pub interval: Option<Lap>,
}

/// An interval of the measured part.
#[derive(Clone, Copy, Debug)]
pub struct Lap {
    /// Seconds since the measured part began.
    pub at: f64,
    /// How long the interval was, in seconds.
    pub seconds: f64,
    /// Microseconds from (intended) start to the end, of logins that ended in it.
    pub latency: Percentiles,
}

impl From<&Interval> for Lap {
    fn from(interval: &Interval) -> Self {
        Self {
            at: interval.at,
            seconds: interval.seconds,
            latency: interval.latency,
        }
    }
}

/// Who set the pace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Bottleneck {
    /// The target was busy, or the load was below what either could do.
    No,
    /// The generator: the target could have done more.
    Generator,
    /// The generator was busy; whether the target was, is not known without its process.
    Perhaps,
    /// Other programs: the generator was ready to go on and had no CPU.
    Machine,
    /// The plan: logins were due while as many as it allows at a time were on their way.
    Plan,
    /// The target stood still or was gone, and logins piled up behind that.
    Target,
}

/// What the generator itself used.
#[derive(Clone, Debug, Serialize)]
pub struct GeneratorUse {
    /// CPU time of its threads per lookup, with the stub auth server's if that runs in it.
    pub cpu_us_per_lookup: f64,
    /// The generator's CPU time by wall time; more than 1 with several threads.
    pub cpu_share: f64,
    /// The time in which it was ready and others had the CPU, by wall time; the mean of its threads.
    pub starved_share: f64,
    /// How much later than intended an open loop sent its requests though it could have.
    pub late: Option<Percentiles>,
    /// Requests of an open loop that waited since everything allowed was in flight.
    pub held_back: u64,
    /// Whether the generator held the target back.
    pub bottleneck: Bottleneck,
}

/// A point of a distribution: this share of all was no slower.
#[derive(Clone, Copy, Debug, serde::Deserialize, Serialize)]
pub struct Point {
    /// The share, 0 to 1.
    pub quantile: f64,
    /// The latency in microseconds.
    pub micros: f64,
}

/// One rate that a search has tried.
#[derive(Clone, Debug, serde::Deserialize, Serialize)]
pub struct Tried {
    /// Logins or mails per second that were offered.
    pub rate: f64,
    /// Those that were answered.
    pub per_second: f64,
    /// Their latencies.
    pub latency: Percentiles,
    /// The times from a delivery to its notice in IDLE, in a mixed day.
    pub notice: Option<Percentiles>,
    /// The target's CPU time for each login or mail, in microseconds.
    pub cpu_us: Option<f64>,
    /// Why the rate did not hold; empty if it did.
    pub failures: Vec<String>,
}

/// The result of one run. With deliveries alone, what it says of logins is about mails.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The version of this format.
    pub format: u32,
    /// Units of what has none in its name.
    pub units: Units,
    /// What was to be done.
    pub plan: Plan,
    /// Whether every check held.
    pub passed: bool,
    /// When the measured part began, in seconds since 1970.
    pub began: f64,
    /// Where the generator ran.
    pub machine: Machine,
    /// Whether the run ended as planned. If not, the result is a part.
    pub complete: bool,
    /// Why the run ended.
    pub ended: Ended,
    /// Logins that began in the measured part. In an open loop those belong to it that should have begun.
    pub begun: u64,
    /// Logins that began in the measured part and were answered.
    pub lookups: u64,
    /// How long the measured part was: its time in the plan, or else until its last login had ended.
    pub seconds: f64,
    /// Answers per second within that time.
    pub per_second: f64,
    /// Microseconds from (intended) start to the end of all logins that began in the measured part. What was
    /// not answered counts with the time that it waited.
    pub latency: Percentiles,
    /// The latencies by outcome, and where there are several, by target and by tag.
    pub groups: Vec<Group>,
    /// The longest time without an answer while some were due.
    pub silence_seconds: f64,
    /// The whole distribution, closer and closer towards the slowest.
    pub distribution: Vec<Point>,
    /// The latencies by interval.
    pub intervals: Vec<Interval>,
    /// Users that were given a backend.
    pub users: u64,
    /// Those among them that were given one more than once. Only they can show a change.
    pub users_seen_twice: u64,
    /// Users that were given more than one backend.
    pub users_moved: u64,
    /// Users and lookups by backend.
    pub backends: Vec<Backend>,
    /// What was wrong.
    pub errors: Errors,
    /// One of each kind of reply by which a mail server has refused a right password, a command or a mail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refusals: Vec<String>,
    /// Logins that were tried again.
    pub retries: Retries,
    /// Logins that auth refused because the plan wanted it so.
    pub refused_as_planned: u64,
    /// Mail sessions after their login.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sessions: Option<SessionFigures>,
    /// Who was without service, if the plan asks for that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// The deliveries of a mixed day, as a result of their own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deliveries: Option<Box<Report>>,
    /// What has become of their mails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub arrivals: Option<Arrivals>,
    /// Why the mailboxes could not all be read, or their mails not deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_failure: Option<String>,
    /// All rates that were tried, in ascending order, if this is the result of a search.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub search: Vec<Tried>,
    /// What the target's process used.
    pub target: Option<ProcessUse>,
    /// What the generator used.
    pub generator: GeneratorUse,
    /// What a reader of the result should know as well.
    pub notes: Vec<String>,
    /// All latencies of the measured part, in nanoseconds.
    #[serde(serialize_with = "as_text")]
    pub histogram: Histogram<u64>,
}

/// Units of a result's figures.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Units {
    latency: &'static str,
    memory: &'static str,
    histogram: &'static str,
}

const UNITS: Units = Units {
    latency: "microseconds",
    memory: "bytes",
    histogram: "nanoseconds, HdrHistogram V2 compressed, base64",
};

fn as_text<S: serde::Serializer>(histogram: &Histogram<u64>, to: S) -> Result<S::Ok, S::Error> {
    let text = encoded(histogram).map_err(serde::ser::Error::custom)?;
    to.serialize_str(&text)
}

impl Report {
    pub(crate) fn new(plan: &Plan, outcome: Outcome) -> Result<Self, Error> {
        let (recorder, checker) = (&outcome.tally.recorder, &outcome.tally.checker);
        let measured = outcome.measured.as_ref();
        let latency = Percentiles::of(&recorder.latency);
        let target = measured.and_then(|marks| target_use(plan, &outcome, marks));
        let nanos = measured.map_or(0, |marks| marks.until.time.saturating_sub(marks.begin.time));
        let seconds = nanos as f64 / 1e9;
        let in_time = measured.map_or(0, |marks| marks.in_time) as f64;
        let silence_seconds = recorder.silence as f64 / 1e9;
        let mut generator = generator_use(plan, recorder, measured);
        let one_thread = GeneratorUse {
            cpu_share: generator.cpu_share / f64::from(plan.threads),
            ..generator.clone()
        };
        generator.bottleneck = bottleneck(&one_thread, target.as_ref(), &latency, plan.relaxed);
        let stood_still = silence_seconds * latency.count as f64
            > STILL_SHARE * seconds * generator.held_back as f64;
        if generator.bottleneck == Bottleneck::Plan && stood_still {
            generator.bottleneck = Bottleneck::Target;
        }
        let (users, users_moved) = checker.users();
        let complete = outcome.ended == Ended::AsPlanned;
        let mut groups = Vec::new();
        for found in &recorder.groups {
            groups.extend(found.found()?);
        }
        let sessions = sessions(&outcome, &mut groups)?;
        groups.extend(outcome.tally.requests.found()?);
        let recovery = match (&outcome.tally.outages, measured) {
            (Some(outages), Some(marks)) => outages.figures(marks.begin.time)?,
            _ => None,
        };
        let good = checker.errors.total() == 0
            && recovery
                .as_ref()
                .is_none_or(|recovery| recovery.never_back == 0);
        let good = good && sessions.as_ref().is_none_or(SessionFigures::is_good);
        Ok(Self {
            format: FORMAT,
            units: UNITS,
            plan: plan.clone(),
            passed: complete && recorder.measured > 0 && good,
            began: measured.map_or(0.0, |marks| clock::wall_time_of(marks.begin.time)),
            machine: Machine::here(),
            complete,
            begun: latency.count,
            lookups: recorder.measured,
            seconds,
            per_second: if nanos == 0 { 0.0 } else { in_time / seconds },
            latency,
            groups,
            silence_seconds,
            distribution: export::points(&recorder.latency),
            intervals: recorder.intervals(),
            users,
            users_seen_twice: checker.users_seen_twice(),
            users_moved,
            backends: checker.backends(),
            errors: checker.errors,
            refusals: outcome.tally.refusals.samples(),
            retries: outcome.tally.retries,
            refused_as_planned: checker.refused_as_planned,
            notes: notes::of(plan, &outcome, seconds, target.is_some(), sessions.as_ref()),
            sessions,
            recovery,
            deliveries: None,
            arrivals: None,
            check_failure: None,
            search: Vec::new(),
            target,
            generator,
            histogram: recorder.latency.clone(),
            ended: outcome.ended,
        })
    }

    /// Whether every check held.
    pub fn passed(&self) -> bool {
        self.passed
    }

    /// Why the run has not passed, in a few words for each reason.
    pub(crate) fn failures(&self) -> Vec<String> {
        let refused = self
            .sessions
            .iter()
            .map(|it| ("refused commands", it.refused_commands));
        let arrivals = self.arrivals.iter().flat_map(Arrivals::faults);
        let counts = self
            .errors
            .by_kind()
            .into_iter()
            .chain(refused)
            .chain(arrivals);
        let counts = counts.filter(|(_, count)| *count > 0);
        let mut failures: Vec<_> = counts
            .map(|(kind, count)| format!("{} {kind}", table::grouped(count)))
            .collect();
        failures.extend((!self.complete).then(|| self.ended.explained(&self.plan)));
        failures.extend(
            self.deliveries
                .iter()
                .flat_map(|deliveries| deliveries.failures()),
        );
        failures.extend(self.check_failure.clone());
        if failures.is_empty() && !self.passed {
            failures.push("a check has failed".to_owned());
        }
        failures
    }

    /// The latencies of each kind of request but the login.
    pub(crate) fn requests(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().filter(|group| group.by == "command")
    }

    pub(crate) fn request(&self, request: Request) -> Option<&Group> {
        self.requests().find(|group| group.name == request.name())
    }
}

/// The figures of mail sessions. Their latencies are added to `groups`.
fn sessions(outcome: &Outcome, groups: &mut Vec<Group>) -> Result<Option<SessionFigures>, Error> {
    let Some(log) = &outcome.sessions else {
        return Ok(None);
    };
    let (mut figures, more) = log.found()?;
    groups.extend(more);
    let marks = outcome.measured.as_ref().zip(outcome.watch_end);
    figures.target_cpu_share = marks.and_then(|(Measured { end: from, .. }, until)| {
        let used = until.process?.cpu.saturating_sub(from.process?.cpu);
        Some(used as f64 / until.time.saturating_sub(from.time).max(1) as f64)
    });
    Ok(Some(figures))
}

fn target_use(plan: &Plan, outcome: &Outcome, marks: &Measured) -> Option<ProcessUse> {
    let (processes, start) = outcome.process.as_ref()?;
    let new_users = match plan.users {
        Users::New { .. } => outcome.new_users,
        Users::Known { .. } => 0, // who knows whether the target had seen them
    };
    let Measured {
        begin, until, end, ..
    } = marks;
    let readings = [*start, begin.process?, until.process?, end.process?];
    let nanos = until.time.saturating_sub(begin.time);
    Some(processes.used(readings, outcome.tally.recorder.measured, nanos, new_users))
}

fn generator_use(plan: &Plan, recorder: &Recorder, marks: Option<&Measured>) -> GeneratorUse {
    let (mut all, mut own, mut waits, mut nanos) = (0, 0, 0, 1);
    if let Some(Measured {
        begin, until, end, ..
    }) = marks
    {
        all = end.own_cpu.saturating_sub(begin.own_cpu);
        own = until.own_cpu.saturating_sub(begin.own_cpu);
        waits = until.own_waits.saturating_sub(begin.own_waits);
        nanos = until.time.saturating_sub(begin.time).max(1);
    }
    let late = !matches!(plan.load, Load::Closed);
    GeneratorUse {
        cpu_us_per_lookup: all as f64 / 1000.0 / recorder.measured.max(1) as f64,
        cpu_share: own as f64 / nanos as f64,
        starved_share: waits as f64 / nanos as f64 / f64::from(plan.threads),
        late: late.then(|| Percentiles::of(&recorder.late)),
        held_back: recorder.held_back,
        bottleneck: Bottleneck::No,
    }
}

fn bottleneck(
    generator: &GeneratorUse,
    target: Option<&ProcessUse>,
    latency: &Percentiles,
    relaxed: bool,
) -> Bottleneck {
    if let Some(late) = &generator.late {
        // It spins between arrivals, so its CPU share says nothing; lateness does.
        let turn = if relaxed { RELAXED_MICROS } else { LATE_MICROS };
        let limit = turn.max(latency.p99 * LATE_SHARE);
        let all = (late.count + generator.held_back) as f64;
        return if late.count > 0 && late.p99 > limit {
            Bottleneck::Generator
        } else if generator.held_back as f64 > all * HELD_SHARE {
            Bottleneck::Plan
        } else {
            Bottleneck::No
        };
    }
    match target {
        _ if generator.cpu_share + generator.starved_share < BUSY => Bottleneck::No,
        _ if generator.cpu_share < BUSY => Bottleneck::Machine,
        None => Bottleneck::Perhaps,
        Some(target) if target.cpu_share < BUSY => Bottleneck::Generator,
        Some(_) => Bottleneck::No,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generator_at_its_limit_is_said_to_be() {
        let percentiles = |p99| Percentiles {
            p50: 0.0,
            p90: 0.0,
            p99,
            p999: p99,
            max: p99,
            mean: 0.0,
            count: 10,
        };
        let bottleneck = |generator: &GeneratorUse, target: Option<&ProcessUse>, p99, relaxed| {
            bottleneck(generator, target, &percentiles(p99), relaxed)
        };
        let generator = |cpu_share, p99: Option<f64>| GeneratorUse {
            cpu_us_per_lookup: 1.0,
            cpu_share,
            starved_share: 0.0,
            late: p99.map(percentiles),
            held_back: 0,
            bottleneck: Bottleneck::No,
        };
        let target = |cpu_share| ProcessUse {
            pids: vec![1],
            name: String::new(),
            cpu_us_per_lookup: 1.0,
            cpu_share,
            rss_start: 0,
            rss_before: 0,
            rss_end: 0,
            bytes_per_new_user: None,
        };
        // Closed loop: who was busy?
        let idle = generator(0.5, None);
        assert_eq!(bottleneck(&idle, None, 1e4, false), Bottleneck::No);
        let busy = generator(0.99, None);
        assert_eq!(bottleneck(&busy, None, 1e4, false), Bottleneck::Perhaps);
        assert_eq!(
            bottleneck(&busy, Some(&target(0.5)), 1e4, false),
            Bottleneck::Generator
        );
        assert_eq!(
            bottleneck(&busy, Some(&target(1.0)), 1e4, false),
            Bottleneck::No
        );
        // Never idle, and yet not busy: others had the CPU.
        let starved = |cpu_share, starved_share| GeneratorUse {
            starved_share,
            ..generator(cpu_share, None)
        };
        let of = |generator| bottleneck(&generator, Some(&target(0.1)), 1e4, false);
        assert_eq!(of(starved(0.2, 0.5)), Bottleneck::No, "it was idle, too");
        assert_eq!(of(starved(0.1, 0.86)), Bottleneck::Machine);
        assert_eq!(of(starved(0.96, 0.04)), Bottleneck::Generator);
        // Open loop: was it in time?
        let late = |late, latency| bottleneck(&generator(1.0, Some(late)), None, latency, false);
        assert_eq!(late(50.0, 60.0), Bottleneck::Generator);
        assert_eq!(late(5000.0, 6000.0), Bottleneck::Generator);
        assert_eq!(late(50.0, 600.0), Bottleneck::No);
        assert_eq!(late(15.0, 60.0), Bottleneck::No, "no loop is faster");
        // Did logins wait for the plan's limits? Ten did not.
        let held = |held_back, late| {
            let generator = GeneratorUse {
                held_back,
                ..generator(1.0, Some(late))
            };
            bottleneck(&generator, None, 600.0, false)
        };
        assert_eq!(held(1, 50.0), Bottleneck::Plan);
        assert_eq!(held(1, 500.0), Bottleneck::Generator);
    }
}
