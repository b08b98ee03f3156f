//! The latencies of one interval of a run, as results have them.

use hdrhistogram::Histogram;
use hdrhistogram::serialization::{Serializer, V2Serializer};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::latency::{Percentiles, add, decoded, encoded, from_bytes};

/// The latencies of one interval.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Interval {
    /// Seconds since the measured part began.
    pub at: f64,
    /// How long the interval is, in seconds.
    pub seconds: f64,
    /// Microseconds from (intended) start to the end, by when that came.
    pub latency: Percentiles,
    /// The interval's histogram in the serialisation of HdrHistogram, version 2.
    #[serde(
        rename = "histogram",
        serialize_with = "to_text",
        deserialize_with = "from_text"
    )]
    pub(crate) encoded: Vec<u8>,
}

impl Interval {
    /// Adds the logins that another thread or generator had in the same time.
    pub(crate) fn add(&mut self, other: &Self) -> Result<(), Error> {
        let sum = sum_of(&self.encoded, &other.encoded)?;
        self.seconds = self.seconds.max(other.seconds);
        self.latency = Percentiles::of(&sum);
        self.encoded = to_bytes(&sum);
        Ok(())
    }
}

fn to_text<S: serde::Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    let text = from_bytes(bytes).and_then(|histogram| encoded(&histogram));
    to.serialize_str(&text.map_err(serde::ser::Error::custom)?)
}

fn from_text<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    let histogram = decoded(&String::deserialize(from)?);
    histogram
        .as_ref()
        .map(to_bytes)
        .ok_or_else(|| serde::de::Error::custom("not a histogram"))
}

pub(crate) fn sum_of(one: &[u8], other: &[u8]) -> Result<Histogram<u64>, Error> {
    let mut sum = from_bytes(one)?;
    add(&mut sum, &from_bytes(other)?)?;
    Ok(sum)
}

pub(crate) fn to_bytes(histogram: &Histogram<u64>) -> Vec<u8> {
    let mut encoded = Vec::new();
    // What cannot be encoded is missing from the interval log only; a histogram that was made by
    // `histogram` can be.
    let written = V2Serializer::new().serialize(histogram, &mut encoded);
    if written.is_err() {
        encoded.clear();
    }
    encoded
}
