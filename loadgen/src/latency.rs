//! Histograms of latencies, and their percentiles.

use std::io;

use base64::prelude::{BASE64_STANDARD, Engine};
use hdrhistogram::Histogram;
use hdrhistogram::serialization::{Deserializer, Serializer, V2DeflateSerializer};
use homing_wire::ranks::per_mille;
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// Latencies up to ten minutes are told apart, to three digits.
const LONGEST: u64 = 600_000_000_000;

/// Percentiles of a latency, in microseconds.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct Percentiles {
    /// Half of all were faster.
    pub p50: f64,
    /// 90 of 100 were faster.
    pub p90: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The 99.9th percentile.
    pub p999: f64,
    /// The longest time.
    pub max: f64,
    /// The average.
    pub mean: f64,
    /// How many there are.
    pub count: u64,
}

impl Percentiles {
    /// The percentiles of a histogram of nanoseconds.
    pub fn of(histogram: &Histogram<u64>) -> Self {
        let ranks = per_mille(histogram, [500, 900, 990, 999]);
        let [p50, p90, p99, p999] = ranks.map(|nanos| nanos as f64 / 1000.0);
        Self {
            p50,
            p90,
            p99,
            p999,
            max: histogram.max() as f64 / 1000.0,
            mean: histogram.mean() / 1000.0,
            count: histogram.len(),
        }
    }
}

/// A histogram of nanoseconds.
pub(crate) fn histogram() -> Result<Histogram<u64>, Error> {
    Histogram::new_with_bounds(1, LONGEST, 3)
        .map_err(|error| Error::kernel("cannot make a histogram")(io::Error::other(error)))
}

/// Adds `more` to `sum`. That fails only for a histogram that the generator has not made.
pub(crate) fn add(sum: &mut Histogram<u64>, more: &Histogram<u64>) -> Result<(), Error> {
    sum.add(more)
        .map_err(|error| Error::kernel("cannot add histograms")(io::Error::other(error)))
}

/// Reads HdrHistogram's binary format, compressed or not.
pub(crate) fn from_bytes(mut bytes: &[u8]) -> Result<Histogram<u64>, Error> {
    let read = Deserializer::new().deserialize(&mut bytes);
    read.map_err(|error| Error::kernel("cannot read a histogram")(io::Error::other(error)))
}

/// A histogram as text: HdrHistogram's compressed format in base64, as in its interval logs.
pub(crate) fn encoded(histogram: &Histogram<u64>) -> Result<String, Error> {
    let mut bytes = Vec::new();
    let written = V2DeflateSerializer::new().serialize(histogram, &mut bytes);
    written.map_err(|error| {
        Error::kernel("cannot write a histogram")(io::Error::other(error.to_string()))
    })?;
    Ok(BASE64_STANDARD.encode(bytes))
}

/// The inverse of [`encoded`].
pub(crate) fn decoded(text: &str) -> Option<Histogram<u64>> {
    from_bytes(&BASE64_STANDARD.decode(text).ok()?).ok()
}
