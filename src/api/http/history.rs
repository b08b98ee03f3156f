//! Logins and latencies of the last minutes: what the dashboard draws. Lookups for Dovecot's login processes and logins
//! at Homing's own proxy count alike.

use std::collections::VecDeque;

use hdrhistogram::Histogram;
use schemars::JsonSchema;
use serde::Serialize;

use homing_core::stats::{LoginTimes, Stats};
use homing_core::{Mono, Wall};

/// Seconds from one sample to the next.
pub const STEP: u64 = 2;
/// Samples that are kept: five minutes.
pub const SAMPLES_MAX: usize = 150;

/// Upper ends of the bands of latency in microseconds; one band more has all that is above.
pub type Bands = [u64; 12];
/// The bands for lookups, which a director answers in microseconds.
const LOOKUP_BANDS: Bands = [
    20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 50_000, 200_000, 1_000_000,
];
/// The bands for logins at the mail proxy: from a backend's cache to `login_proxy_timeout`.
const LOGIN_BANDS: Bands = [
    1_000, 2_000, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000, 2_500_000,
    10_000_000, 30_000_000,
];

/// The bands that fit what a process serves.
pub fn bands(serves_mail: bool) -> &'static Bands {
    if serves_mail {
        &LOGIN_BANDS
    } else {
        &LOOKUP_BANDS
    }
}

/// Counters at one time, since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Lookups that got a backend, and successful logins at the proxy.
    pub answered: u64,
    /// Lookups that got none, and logins that a backend or the placement has failed.
    pub failed: u64,
    /// Successful lookups and logins by the band of their latency.
    pub bands: [u64; LOGIN_BANDS.len() + 1],
}

impl Totals {
    /// The totals from what all serving cores have counted, and the successful and failed logins at the proxy.
    pub fn of(sum: &Stats, logins: &LoginTimes, failed_logins: u64, ends: &Bands) -> Totals {
        let failed = sum.timed_out.iter().chain(&sum.refused).sum::<u64>() + sum.misconfigured;
        let logins = logins.iter().map(|(_, times)| times);
        let succeeded: u64 = logins.clone().map(Histogram::len).sum();
        let mut totals = Totals {
            answered: sum.answered.iter().sum::<u64>() + succeeded,
            failed: failed + failed_logins,
            ..Totals::default()
        };
        let latencies = sum.latency.iter().chain(logins);
        latencies.for_each(|it| banded(it, ends, &mut totals.bands));
        totals
    }
}

fn banded(histogram: &Histogram<u64>, ends: &Bands, bands: &mut [u64]) {
    for step in histogram.iter_recorded() {
        let micros = step.value_iterated_to() / 1000;
        let band = ends.partition_point(|&end| end < micros);
        bands[band] += step.count_since_last_iteration();
    }
}

/// What happened in one step.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Sample {
    /// When the step ended, seconds since 1970.
    pub at: u64,
    /// Lookups that got a backend and successful logins at Homing's own proxy, per second.
    pub logins: f64,
    /// Lookups and logins that have failed, per second. Wrong passwords do not count.
    pub failures: f64,
    /// Successful lookups and logins by the band of their latency.
    pub bands: Vec<u64>,
}

/// The last samples.
#[derive(Debug, Default)]
pub struct History {
    samples: VecDeque<Sample>,
    last: Option<(Mono, Totals)>,
}

impl History {
    /// Takes a sample from the current counters.
    pub fn add(&mut self, date: Wall, now: Mono, totals: Totals) {
        if let Some((then, before)) = &self.last {
            let seconds = now.duration_since(*then).as_secs_f64().round().max(1.0);
            let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
            let bands = totals.bands.iter().zip(before.bands);
            // The clock may have been set back.
            self.samples.retain(|sample| sample.at <= date.0);
            if self.samples.len() == SAMPLES_MAX {
                self.samples.pop_front();
            }
            self.samples.push_back(Sample {
                at: date.0,
                logins: rate(totals.answered, before.answered),
                failures: rate(totals.failed, before.failed),
                bands: bands.map(|(now, then)| now.saturating_sub(then)).collect(),
            });
        }
        self.last = Some((now, totals));
    }

    /// The samples that ended after `at`, the oldest first. If the clock was set back since `at`, the last sample.
    pub fn after(&self, at: u64) -> Vec<Sample> {
        if let Some(last) = self.samples.back().filter(|last| last.at < at) {
            return vec![last.clone()];
        }
        let after = self.samples.iter().filter(|sample| sample.at > at);
        after.cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_core::lookup::Socket;

    fn totals(answered: u64) -> Totals {
        let mut totals = Totals {
            answered,
            ..Totals::default()
        };
        totals.bands[0] = answered;
        totals
    }

    #[test]
    fn every_latency_has_its_band() {
        let mut stats = Stats::default();
        for nanos in [1_000, 15_000, 30_000, 900_000_000, 2_000_000_000] {
            stats.answered_at_once(Socket::Login, nanos, 1);
        }
        stats.misconfigured = 2;
        let mut imap = homing_core::stats::histogram();
        imap.saturating_record_n(3_000_000, 7);
        let totals = Totals::of(&stats, &vec![("imap", imap)], 3, bands(false));
        assert_eq!((totals.answered, totals.bands[7]), (7, 7));
        assert_eq!((totals.bands[0], totals.bands[1]), (2, 1));
        assert_eq!((totals.bands[11], totals.bands[12]), (1, 1));
        assert_eq!(totals.failed, 5);
    }

    #[test]
    fn samples_are_differences() {
        let mut history = History::default();
        history.add(Wall(10), Mono(10 * Mono::SECOND), totals(100));
        assert!(history.after(0).is_empty());
        history.add(Wall(12), Mono(12 * Mono::SECOND), totals(150));
        history.add(Wall(12), Mono(12 * Mono::SECOND), totals(150));
        let samples = history.after(0);
        assert_eq!(
            (samples[0].at, samples[0].logins, samples[0].bands[0]),
            (12, 25.0, 50)
        );
        assert_eq!((samples[1].logins, samples[1].bands[0]), (0.0, 0));
        // A step of the clock changes no rate.
        history.add(Wall(5), Mono(14 * Mono::SECOND), totals(170));
        assert_eq!(history.after(12), history.after(0));
        assert_eq!(history.after(0)[0].logins, 10.0);
        for at in 0..1000 {
            history.add(Wall(100 + at), Mono((100 + at) * Mono::SECOND), totals(at));
        }
        assert_eq!(history.after(0).len(), SAMPLES_MAX);
        assert_eq!(history.after(1098).len(), 1);
    }
}
