//! What a serving core counts, and its latency histograms. A core writes its own without any lock. Anyone who asks gets
//! a copy, and adds up those of all cores.

use hdrhistogram::Histogram;

use crate::failures::Reason;
use crate::lookup::Socket;
use crate::{DelayReason, Refusal};
use homing_wire::metrics::{Exposition, Kind};

/// Bounds of the buckets of latencies, in seconds.
const LATENCY_BOUNDS: [f64; 13] = [
    0.000_02, 0.000_05, 0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.2, 1.0, 5.0,
];
/// Bounds of the buckets of delays, in seconds: up to what login processes wait for.
const DELAY_BOUNDS: [f64; 10] = [0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];
/// Longest latency recorded, in nanoseconds; longer ones count as this. A minute is more than any
/// lookup's deadline.
pub const LONGEST_NANOS: u64 = 60_000_000_000;
/// Significant digits of a recorded time.
const DIGITS: u8 = 2;

/// Counters and histograms of one core, or the sum of several.
#[derive(Clone, Debug)]
pub struct Stats {
    /// Lookups answered with a backend, by [`Socket`].
    pub answered: [u64; 3],
    /// Lookups answered with a temporary failure at their deadline, by [`DelayReason`].
    pub timed_out: [u64; DelayReason::ALL.len()],
    /// Lookups refused, by [`Refusal`].
    pub refused: [u64; Refusal::ALL.len()],
    /// Lookups that failed because of the passdb's answer.
    pub misconfigured: u64,
    /// Users created.
    pub created: u64,
    /// Keep-alive lines read.
    pub keep_alives: u64,
    /// Keep-alive lines that were over-long and skipped.
    pub keep_alives_skipped: u64,
    /// Connections accepted.
    pub accepted: u64,
    /// Connections given to another core because that had fewer.
    pub handed_over: u64,
    /// Connections to auth that could not be made.
    pub dial_failures: u64,
    /// Connections to auth that auth ended.
    pub auth_lost: u64,
    /// Open connections.
    pub connections: u64,
    /// Lookups waiting.
    pub parked: u64,
    /// From reading auth's reply to having written the answer, for lookups that did not wait, by
    /// [`Socket`], in nanoseconds.
    pub latency: [Histogram<u64>; 3],
    /// How long waiting lookups waited, by [`DelayReason`], in nanoseconds.
    pub delay: [Histogram<u64>; DelayReason::ALL.len()],
}

/// What several cores have counted, each as of when it answered.
#[derive(Clone, Debug, Default)]
pub struct Counted {
    /// Each core's counters, in the order of cores. One that did not answer in time is missing.
    pub by_core: Vec<(usize, Stats)>,
    /// The sum over the cores that have answered.
    pub sum: Stats,
}

impl Counted {
    /// From the answers of different cores, in any order.
    pub fn new(mut by_core: Vec<(usize, Stats)>) -> Counted {
        by_core.sort_by_key(|&(core, _)| core);
        let mut sum = Stats::default();
        by_core.iter().for_each(|(_, stats)| sum.merge(stats));
        Counted { by_core, sum }
    }

    /// Writes the metrics of each core, and those of all lookups.
    pub fn write_metrics(&self, out: &mut Exposition) {
        let each = |value: fn(&Stats) -> u64| {
            self.by_core
                .iter()
                .map(move |(core, stats)| (core, value(stats)))
        };
        let help = "Open connections of a serving core.";
        out.family("homing_core_connections", Kind::Gauge, help);
        out.samples("core", each(|it| it.connections));
        let help = "Connections that a core has accepted.";
        out.family("homing_core_connections_accepted", Kind::Counter, help);
        out.samples("core", each(|it| it.accepted));
        let help = "Connections that a core has given to another one.";
        out.family("homing_core_connections_handed_over", Kind::Counter, help);
        out.samples("core", each(|it| it.handed_over));
        let help = "Lookups for which a core has returned a backend.";
        out.family("homing_core_lookups", Kind::Counter, help);
        out.samples("core", each(|it| it.answered.iter().sum()));
        self.sum.write_metrics(out);
    }
}

/// How long successful logins at Homing's own proxy took, by the name of their protocol: nanoseconds from the password
/// to the backend's OK. Empty where no mail is served.
pub type LoginTimes = Vec<(&'static str, Histogram<u64>)>;

/// An empty histogram of nanoseconds, up to [`LONGEST_NANOS`], with the precision of those in [`Stats`].
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LONGEST_NANOS, DIGITS).expect("constant bounds are valid")
}

/// A histogram that grows with its values, from 2 KB to 30 KB. The dashboard keeps copying those of each core, and most
/// stay empty. At full size the copies would end a proxy that is near its memory cap.
fn growing_histogram() -> Histogram<u64> {
    Histogram::new(DIGITS).expect("a constant precision is valid")
}

fn record(histogram: &mut Histogram<u64>, nanos: u64, count: u64) {
    histogram
        .record_n(nanos.min(LONGEST_NANOS), count)
        .expect("it grows to any such value");
}

impl Default for Stats {
    fn default() -> Self {
        Stats {
            answered: [0; 3],
            timed_out: [0; DelayReason::ALL.len()],
            refused: [0; Refusal::ALL.len()],
            misconfigured: 0,
            created: 0,
            keep_alives: 0,
            keep_alives_skipped: 0,
            accepted: 0,
            handed_over: 0,
            dial_failures: 0,
            auth_lost: 0,
            connections: 0,
            parked: 0,
            latency: std::array::from_fn(|_| growing_histogram()),
            delay: std::array::from_fn(|_| growing_histogram()),
        }
    }
}

impl Stats {
    /// `count` lookups were answered `nanos` after auth's reply was read.
    pub fn answered_at_once(&mut self, socket: Socket, nanos: u64, count: u64) {
        if count > 0 {
            record(&mut self.latency[socket.index()], nanos, count);
        }
    }

    /// A lookup waited `nanos` for `reason`.
    pub fn waited(&mut self, reason: DelayReason, nanos: u64) {
        record(&mut self.delay[reason.index()], nanos, 1);
    }

    fn write_metrics(&self, out: &mut Exposition) {
        let sockets = Socket::ALL.map(Socket::name);
        let delays = DelayReason::ALL.map(|it| Reason::TimedOut(it).word());
        let refusals = Refusal::ALL.map(|it| Reason::Refused(it).word());
        let help = "Lookups that got a backend.";
        out.family("homing_lookups_answered", Kind::Counter, help);
        out.samples("socket", sockets.iter().zip(self.answered));
        let help = "Lookups that failed temporarily at their deadline, by what they waited for. Leaves out auth's own time, and the \
                    logins of mail clients at Homing's own listeners.";
        out.family("homing_lookups_timed_out", Kind::Counter, help);
        out.samples("reason", delays.iter().zip(self.timed_out));
        let help = "Lookups that failed temporarily at once.";
        out.family("homing_lookups_refused", Kind::Counter, help);
        out.samples("reason", refusals.iter().zip(self.refused));
        let help = "Lookups that failed because of the passdb's response.";
        out.counter("homing_lookups_misconfigured", help, self.misconfigured);
        let help = "Users that a lookup has placed.";
        out.counter("homing_users_created", help, self.created);
        let help = "Keep-alive lines of login processes.";
        out.counter("homing_keep_alives", help, self.keep_alives);
        let help = "Keep-alive lines that were too long.";
        out.counter("homing_keep_alives_skipped", help, self.keep_alives_skipped);
        let help = "Failed connection attempts to Dovecot's auth.";
        out.counter("homing_auth_dial_failures", help, self.dial_failures);
        let help = "Connections that Dovecot's auth has closed.";
        out.counter("homing_auth_connections_lost", help, self.auth_lost);
        let help = "Lookups that are waiting.";
        out.gauge("homing_lookups_waiting", help, self.parked);
        let help = "From reading auth's reply to having written the response, of lookups that did not wait. \
                    Leaves out auth's own time, and the time before its reply was read.";
        out.family("homing_lookup_latency_seconds", Kind::Histogram, help);
        for (socket, nanos) in sockets.iter().zip(&self.latency) {
            out.durations(&[("socket", socket)], nanos, &LATENCY_BOUNDS);
        }
        let help = "How long the other lookups waited, by what they waited for.";
        out.family("homing_lookup_delay_seconds", Kind::Histogram, help);
        for (reason, nanos) in delays.iter().zip(&self.delay) {
            out.durations(&[("reason", reason)], nanos, &DELAY_BOUNDS);
        }
    }

    /// Adds another core's counters.
    fn merge(&mut self, other: &Stats) {
        add(&mut self.answered, &other.answered);
        add(&mut self.timed_out, &other.timed_out);
        add(&mut self.refused, &other.refused);
        self.misconfigured += other.misconfigured;
        self.created += other.created;
        self.keep_alives += other.keep_alives;
        self.keep_alives_skipped += other.keep_alives_skipped;
        self.accepted += other.accepted;
        self.handed_over += other.handed_over;
        self.dial_failures += other.dial_failures;
        self.auth_lost += other.auth_lost;
        self.connections += other.connections;
        self.parked += other.parked;
        for (mine, theirs) in self.latency.iter_mut().zip(&other.latency) {
            *mine += theirs;
        }
        for (mine, theirs) in self.delay.iter_mut().zip(&other.delay) {
            *mine += theirs;
        }
    }

    /// One line for the log.
    pub fn summary(&self) -> String {
        let answered: u64 = self.answered.iter().sum();
        let timed_out: u64 = self.timed_out.iter().sum();
        let refused: u64 = self.refused.iter().sum();
        let mut all = self.latency[0].clone();
        for socket in &Socket::ALL[1..] {
            all += &self.latency[socket.index()];
        }
        let [p50, p99] = [0.5, 0.99].map(|at| all.value_at_quantile(at) / 1000);
        format!(
            "lookups={answered} timed_out={timed_out} refused={refused} misconfigured={} \
             parked={} connections={} accepted={} handed_over={} keep_alives={} \
             keep_alives_skipped={} dial_failures={} auth_lost={} p50_us={p50} p99_us={p99}",
            self.misconfigured,
            self.parked,
            self.connections,
            self.accepted,
            self.handed_over,
            self.keep_alives,
            self.keep_alives_skipped,
            self.dial_failures,
            self.auth_lost,
        )
    }

    /// What tells whether the cores share the work evenly, for the log.
    pub fn of_core(&self) -> String {
        format!(
            "connections={} accepted={} handed_over={} lookups={} parked={}",
            self.connections,
            self.accepted,
            self.handed_over,
            self.answered.iter().sum::<u64>(),
            self.parked,
        )
    }
}

fn add(mine: &mut [u64], theirs: &[u64]) {
    for (mine, theirs) in mine.iter_mut().zip(theirs) {
        *mine += theirs;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_has_the_times_of_histograms_of_any_size() {
        let (mut quick, mut slow) = (Stats::default(), Stats::default());
        quick.answered_at_once(Socket::Login, 30_000, 2);
        slow.answered_at_once(Socket::Login, u64::MAX, 1);
        let counted = Counted::new(vec![(0, quick), (1, slow), (2, Stats::default())]);
        let sum = &counted.sum.latency[Socket::Login.index()];
        assert_eq!((sum.count_at(30_000), sum.len()), (2, 3));
        assert!(sum.equivalent(sum.max(), LONGEST_NANOS));
    }

    #[test]
    fn every_reason_has_a_sample_from_the_start() {
        let mut out = Exposition::new(homing_wire::metrics::Format::Prometheus);
        Counted::default().write_metrics(&mut out);
        let text = out.finish();
        for reason in DelayReason::ALL.map(|it| Reason::TimedOut(it).word()) {
            let line = format!("homing_lookups_timed_out_total{{reason=\"{reason}\"}} 0.0");
            assert!(text.contains(&line), "{text}");
        }
        assert!(text.contains("homing_lookups_answered_total{socket=\"login\"} 0.0\n"));
        assert!(text.contains("homing_lookup_latency_seconds_count{socket=\"userdb\"} 0.0\n"));
    }
}
