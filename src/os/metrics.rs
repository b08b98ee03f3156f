//! Counters that one source file declares, counts and exports.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use homing_wire::metrics::Exposition;

/// The head of the list of published counters.
static FIRST: OnceLock<&'static Counter> = OnceLock::new();

/// A counter of the whole process, to be kept in a `static`. All threads write the same cache line, so a hot path
/// keeps counters for each thread instead.
#[derive(Debug)]
pub struct Counter {
    name: &'static str,
    help: &'static str,
    value: AtomicU64,
    next: OnceLock<&'static Counter>,
}

impl Counter {
    /// `name` is without `_total`.
    pub const fn new(name: &'static str, help: &'static str) -> Counter {
        Counter {
            name,
            help,
            value: AtomicU64::new(0),
            next: OnceLock::new(),
        }
    }

    /// Makes scrapes show the counter. Call it at the start: Prometheus misses the event with which a series begins.
    /// Later calls do nothing.
    pub fn publish(&'static self) {
        let mut link = &FIRST;
        while !std::ptr::eq(*link.get_or_init(|| self), self) {
            link = link.get().map_or(link, |other| &other.next);
        }
    }

    /// Counts events, and publishes the counter if nobody has.
    pub fn add(&'static self, events: u64) {
        if self.value.fetch_add(events, Ordering::Relaxed) == 0 {
            self.publish();
        }
    }

    /// The events since the start of the process.
    pub fn get(&self) -> u64 {
        self.value.load(Ordering::Relaxed)
    }
}

/// Writes every published counter.
pub fn write_metrics(out: &mut Exposition) {
    for counter in std::iter::successors(FIRST.get(), |counter| counter.next.get()) {
        out.counter(counter.name, counter.help, counter.get());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_wire::metrics::Format;

    #[test]
    fn a_counter_is_written_once_from_its_publication_or_first_event() {
        static PUBLISHED: Counter = Counter::new("a", "A.");
        static COUNTED: Counter = Counter::new("b", "B.");
        PUBLISHED.publish();
        COUNTED.add(2);
        COUNTED.add(3);
        PUBLISHED.publish();
        COUNTED.publish();
        let mut out = Exposition::new(Format::Prometheus);
        write_metrics(&mut out);
        let text = out.finish();
        let samples: Vec<_> = text.lines().filter(|it| !it.starts_with('#')).collect();
        assert_eq!(samples, ["a_total 0.0", "b_total 5.0"]);
    }
}
