//! How logins end, and their latencies by that, by target and by tag.

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::error::Error;
use crate::interval::Interval;
use crate::latency::{Percentiles, add, encoded, histogram};

/// How a login ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// The login got a backend, or a mail session.
    Succeeded,
    Refused,
    TemporaryFailure,
    /// The connection broke first.
    Disconnected,
    /// There was no connection to be had.
    NotConnected,
    /// The client waited no longer.
    TimedOut,
    /// The run ended first.
    Unanswered,
}

impl Ending {
    const ALL: [(Self, &'static str); 7] = [
        (Self::Succeeded, "succeeded"),
        (Self::Refused, "refused"),
        (Self::TemporaryFailure, "temporary failure"),
        (Self::Disconnected, "disconnected"),
        (Self::NotConnected, "not connected"),
        (Self::TimedOut, "timed out"),
        (Self::Unanswered, "unanswered"),
    ];

    /// Whether the target said something to the login.
    pub(crate) fn is_answer(self) -> bool {
        self <= Self::TemporaryFailure
    }
}

/// Logins of the measured part that have something in common.
#[derive(Clone, Debug, Serialize)]
pub struct Group {
    /// What the group's logins have in common: `outcome`, `target`, `tag` or `handshake`. By `command` they are not
    /// logins, but other requests and notices, and by `phase` the parts of each attempt to log in.
    pub by: &'static str,
    /// The group's value of the property `by`.
    pub name: String,
    /// Microseconds from the (intended) start to the end.
    pub latency: Percentiles,
    /// The whole histogram, in nanoseconds, as HdrHistogram's interval logs have it.
    pub histogram: String,
    /// The latencies by interval, of a group by `command`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub intervals: Vec<Interval>,
}

/// Histograms of nanoseconds by one property.
pub(crate) struct Groups {
    by: &'static str,
    names: Vec<String>,
    histograms: Vec<Option<Histogram<u64>>>,
}

impl Groups {
    pub(crate) fn by_ending() -> Self {
        let names = Ending::ALL.map(|(_, name)| name.to_owned());
        Self::new("outcome", names.into())
    }

    /// Makes one group for each of several names. A single one would only repeat the whole.
    pub(crate) fn new(by: &'static str, names: Vec<String>) -> Self {
        let names = if names.len() > 1 { names } else { Vec::new() };
        Self {
            by,
            histograms: vec![None; names.len()],
            names,
        }
    }

    pub(crate) fn record(&mut self, index: usize, nanos: u64) {
        if let Some(place) = self.histograms.get_mut(index) {
            if place.is_none() {
                *place = histogram().ok();
            }
            if let Some(histogram) = place {
                histogram.saturating_record(nanos);
            }
        }
    }

    /// Adds the same groups of another thread.
    pub(crate) fn add(&mut self, other: Self) -> Result<(), Error> {
        for (own, more) in self.histograms.iter_mut().zip(other.histograms) {
            match (own.as_mut(), more) {
                (Some(sum), Some(more)) => add(sum, &more)?,
                (None, more) => *own = more,
                (Some(_), None) => {}
            }
        }
        Ok(())
    }

    /// The groups that have a login.
    pub(crate) fn found(&self) -> Result<Vec<Group>, Error> {
        let all = self.names.iter().zip(&self.histograms);
        let some = all.filter_map(|(name, histogram)| Some((name, histogram.as_ref()?)));
        some.map(|(name, histogram)| {
            Ok(Group {
                by: self.by,
                name: name.clone(),
                latency: Percentiles::of(histogram),
                histogram: encoded(histogram)?,
                intervals: Vec::new(),
            })
        })
        .collect()
    }
}
