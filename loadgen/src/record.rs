//! What is measured: latencies, altogether and by interval, and the generator's own share of the
//! work. Only logins count that began in the measured part, and each of them does.

use hdrhistogram::Histogram;

use crate::ending::{Ending, Groups};
use crate::error::Error;
use crate::interval::{Interval, sum_of, to_bytes};
use crate::latency::{Percentiles, add, from_bytes, histogram};
use crate::plan::{MAX_INTERVALS, Plan, Target};
use crate::workload::{Login, nanos};

/// An interval as it is kept while the run goes on: what takes longer is done afterwards.
struct Kept {
    from: u64,
    until: u64,
    encoded: Vec<u8>,
}

/// Counts while the measured phase runs.
pub(crate) struct Recorder {
    /// The latencies of the intervals that have ended.
    pub(crate) latency: Histogram<u64>,
    kept: Vec<Kept>,
    /// The latencies of this interval.
    current: Histogram<u64>,
    current_from: u64,
    current_end: u64,
    interval: u64,
    /// The latencies by outcome, by target and by tag.
    pub(crate) groups: Vec<Groups>,
    /// By how much arrivals were sent later than intended although a slot was free.
    pub(crate) late: Histogram<u64>,
    /// Arrivals that had to wait because everything allowed was in flight.
    pub(crate) held_back: u64,
    /// Answers since the beginning of the run, and to logins that began in the measured phase.
    pub(crate) replies: u64,
    pub(crate) measured: u64,
    /// The longest time in which something was asked and nothing answered.
    pub(crate) silence: u64,
    /// Logins that began before this are not recorded.
    from: u64,
    measuring: bool,
}

impl Recorder {
    pub(crate) fn new(plan: &Plan) -> Result<Self, Error> {
        let name = |target: &Target| format!("{}:{}", target.kind(), target.address());
        let targets = plan.targets.iter().map(name);
        let tags = plan.stub_auth.as_ref().map(|stub| stub.tags.clone());
        Ok(Self {
            groups: vec![
                Groups::by_ending(),
                Groups::new("target", targets.collect()),
                Groups::new("tag", tags.unwrap_or_default()),
            ],
            ..Self::with_interval(nanos(plan.interval))?
        })
    }

    /// A recorder without groups. `interval` is in nanoseconds.
    pub(crate) fn with_interval(interval: u64) -> Result<Self, Error> {
        Ok(Self {
            latency: histogram()?,
            kept: Vec::new(),
            current: histogram()?,
            current_from: 0,
            current_end: u64::MAX,
            interval: interval.max(1),
            groups: Vec::new(),
            late: histogram()?,
            held_back: 0,
            replies: 0,
            measured: 0,
            silence: 0,
            from: u64::MAX,
            measuring: false,
        })
    }

    pub(crate) fn begin(&mut self, now: u64) {
        self.from = now;
        self.measuring = true;
        self.current_from = now;
        self.current_end = now.saturating_add(self.interval);
    }

    /// The measured part is over. A rest that is shorter than half an interval belongs to the one before:
    /// percentiles of a few logins would look like a change.
    pub(crate) fn end(&mut self, now: u64) {
        if !self.measuring {
            return;
        }
        self.tick(now);
        let (mut from, mut rest) = (self.current_from, self.current.clone());
        if now.saturating_sub(from) < self.interval / 2
            && let Some(last) = self.kept.pop()
        {
            let before = from_bytes(&last.encoded);
            // The bounds are the same: adding cannot fail.
            let added = before.is_ok_and(|before: Histogram<u64>| rest.add(&before).is_ok());
            debug_assert!(added);
            from = last.from;
        }
        keep(&mut self.kept, (from, now), &rest);
        self.next_interval(now);
        self.measuring = false;
        self.current_end = u64::MAX;
    }

    /// Ends intervals whose time is over, empty ones too: a target that stood still shows.
    pub(crate) fn tick(&mut self, now: u64) {
        while self.measuring && now >= self.current_end {
            self.close(self.current_end);
        }
    }

    fn close(&mut self, until: u64) {
        keep(&mut self.kept, (self.current_from, until), &self.current);
        self.next_interval(until);
    }

    fn next_interval(&mut self, from: u64) {
        let added = self.latency.add(&self.current);
        debug_assert!(added.is_ok());
        self.current.reset();
        self.current_from = from;
        self.current_end = from.saturating_add(self.interval);
    }

    /// Adds the recorder of another thread, which began at the same time. Both have ended.
    pub(crate) fn add(&mut self, other: Self) -> Result<(), Error> {
        add(&mut self.latency, &other.latency)?;
        add(&mut self.late, &other.late)?;
        for (own, more) in self.groups.iter_mut().zip(other.groups) {
            own.add(more)?;
        }
        let mut intervals = other.kept.into_iter();
        for (own, more) in self.kept.iter_mut().zip(&mut intervals) {
            own.encoded = to_bytes(&sum_of(&own.encoded, &more.encoded)?);
        }
        self.kept.extend(intervals);
        self.held_back += other.held_back;
        self.replies += other.replies;
        self.measured += other.measured;
        self.silence = self.silence.max(other.silence);
        Ok(())
    }

    /// How many intervals have ended.
    pub(crate) fn intervals_ended(&self) -> usize {
        self.kept.len()
    }

    /// The last interval that has ended.
    pub(crate) fn last_interval(&self) -> Option<Interval> {
        interval(self.kept.last()?, self.from)
    }

    /// All intervals of the measured part.
    pub(crate) fn intervals(&self) -> Vec<Interval> {
        let kept = self.kept.iter();
        kept.filter_map(|kept| interval(kept, self.from)).collect()
    }

    /// Whether a login began in the measured part.
    pub(crate) fn counts(&self, login: &Login) -> bool {
        login.start >= self.from && !login.is_reconnect
    }

    /// A login has ended, for good.
    pub(crate) fn ended(&mut self, login: &Login, kind: Kind, now: u64) {
        let answered = u64::from(kind.ending.is_answer());
        self.replies += answered;
        if !self.measuring || !self.counts(login) {
            return;
        }
        self.measured += answered;
        let took = now.saturating_sub(login.start).max(1);
        self.took(took, now);
        let indices = [Some(kind.ending as usize), kind.target, kind.tag];
        for (group, index) in self.groups.iter_mut().zip(indices) {
            if let Some(index) = index {
                group.record(index, took);
            }
        }
    }

    /// Notes a time that has ended now.
    pub(crate) fn took(&mut self, nanos: u64, now: u64) {
        self.tick(now);
        self.current.saturating_record(nanos);
    }

    /// Something was asked since `since`, and nothing answered until now.
    pub(crate) fn silent(&mut self, since: u64, now: u64) {
        if self.measuring {
            let silence = now.saturating_sub(since.max(self.from));
            self.silence = self.silence.max(silence);
        }
    }

    /// An arrival is being sent; `held` if it had to wait for a slot.
    pub(crate) fn sent(&mut self, start: u64, now: u64, held: bool) {
        if self.measuring {
            if held {
                self.held_back += 1;
            } else {
                self.late
                    .saturating_record(now.saturating_sub(start).max(1));
            }
        }
    }
}

fn keep(kept: &mut Vec<Kept>, (from, until): (u64, u64), histogram: &Histogram<u64>) {
    let encoded = to_bytes(histogram);
    if until > from && (kept.len() as u64) < MAX_INTERVALS {
        kept.push(Kept {
            from,
            until,
            encoded,
        });
    }
}

/// How a login ended, at which target, and which tag its user has: by their numbers, where there are several.
#[derive(Clone, Copy)]
pub(crate) struct Kind {
    pub(crate) ending: Ending,
    pub(crate) target: Option<usize>,
    pub(crate) tag: Option<usize>,
}

fn interval(kept: &Kept, from: u64) -> Option<Interval> {
    let decoded = from_bytes(&kept.encoded);
    Some(Interval {
        at: kept.from.saturating_sub(from) as f64 / 1e9,
        seconds: (kept.until - kept.from) as f64 / 1e9,
        latency: Percentiles::of(&decoded.ok()?),
        encoded: kept.encoded.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::{decoded, encoded};

    const SECOND: u64 = 1_000_000_000;

    fn recorder() -> Recorder {
        Recorder::new(&Plan::new(Target::Login("/a".into()))).unwrap()
    }

    fn reply(recorder: &mut Recorder, start: u64, now: u64) {
        let login = Login {
            user: 0,
            device: 0,
            start,
            tried: 0,
            is_reconnect: false,
            wrong: false,
        };
        let kind = Kind {
            ending: Ending::Succeeded,
            target: None,
            tag: None,
        };
        recorder.ended(&login, kind, now);
    }

    #[test]
    fn intervals_split_the_measured_part_and_show_a_standstill() {
        let mut recorder = recorder();
        recorder.begin(10 * SECOND);
        reply(&mut recorder, 10 * SECOND, 10 * SECOND + 500);
        // Nothing for two whole seconds.
        reply(&mut recorder, 10 * SECOND + 1000, 13 * SECOND + 1000);
        recorder.tick(13 * SECOND + 2000);
        recorder.end(13 * SECOND + SECOND / 2);
        assert_eq!(recorder.latency.len(), 2);
        let intervals = recorder.intervals();
        let counts: Vec<_> = intervals.iter().map(|i| i.latency.count).collect();
        assert_eq!(counts, [1, 0, 0, 1]);
        let times: Vec<_> = intervals.iter().map(|i| (i.at, i.seconds)).collect();
        assert_eq!(times, [(0.0, 1.0), (1.0, 1.0), (2.0, 1.0), (3.0, 0.5)]);
        assert!((0.49..0.51).contains(&intervals[0].latency.max));
    }

    #[test]
    fn a_sliver_of_time_is_no_interval() {
        let mut recorder = recorder();
        recorder.begin(0);
        for at in [0, SECOND, 2 * SECOND - 100, 2 * SECOND] {
            reply(&mut recorder, at, at + 50);
        }
        recorder.end(2 * SECOND + 1000);
        assert_eq!((recorder.latency.len(), recorder.latency.max()), (4, 50));
        let intervals = recorder.intervals();
        let found: Vec<_> = intervals
            .iter()
            .map(|i| (i.at, i.seconds, i.latency.count))
            .collect();
        assert_eq!(found, [(0.0, 1.0, 1), (1.0, 1.000_001, 3)]);
    }

    #[test]
    fn percentiles_of_known_values() {
        let mut recorder = recorder();
        reply(&mut recorder, 0, 77); // before the measured phase
        recorder.begin(1000);
        reply(&mut recorder, 999, 5000); // begun before it
        for micros in 1..=1000 {
            reply(&mut recorder, 1000, 1000 + micros * 1000);
        }
        recorder.end(2_000_000);
        reply(&mut recorder, 1000, 9_000_000_000);
        let latency = Percentiles::of(&recorder.latency);
        let near = |value: f64, right: f64| (value - right).abs() <= right * 0.001;
        assert!(
            near(latency.p50, 500.0) && near(latency.p90, 900.0),
            "{latency:?}"
        );
        assert!(
            near(latency.p99, 990.0) && near(latency.p999, 999.0),
            "{latency:?}"
        );
        assert!(
            near(latency.max, 1000.0) && near(latency.mean, 500.5),
            "{latency:?}"
        );
        assert_eq!(
            (latency.count, recorder.measured, recorder.replies),
            (1000, 1000, 1003)
        );
        let text = encoded(&recorder.latency).unwrap();
        assert_eq!(decoded(&text).unwrap(), recorder.latency);
        recorder.begin(0);
        reply(&mut recorder, 0, 500_000_000);
        recorder.end(600_000_000);
        assert_eq!(recorder.latency.len(), 1001);
    }
}
