//! A result as files: JSON, and the formats of HdrHistogram's own tools.

use std::io;
use std::time::{Duration, SystemTime};

use hdrhistogram::Histogram;
use hdrhistogram::serialization::interval_log::IntervalLogWriterBuilder;
use hdrhistogram::serialization::{Deserializer, V2DeflateSerializer};
use homing_wire::hgrm::{NANOS_PER_MICRO, percentile_distribution};
use homing_wire::ranks::{Step, distribution};

use super::{Point, Report};
use crate::error::Error;

/// Latencies are nanoseconds; the log has its maxima in milliseconds.
const NANOS_PER_MILLI: f64 = 1e6;

impl Report {
    /// Everything, the plan and the machine included, as JSON; the histogram as percentiles.
    pub fn json(&self) -> Result<String, Error> {
        serde_json::to_string_pretty(self)
            .map_err(|error| Error::kernel("cannot write JSON")(io::Error::other(error)))
    }

    /// The distribution of latencies in microseconds, as HdrHistogram's
    /// `outputPercentileDistribution` writes it and its plotter reads it.
    pub fn hgrm(&self) -> String {
        let mut text = percentile_distribution(&self.histogram);
        if let Some(partial) = self.partial() {
            text.push_str(&format!("#[{partial}]\n"));
        }
        text
    }

    /// What to say first of a run that did not end as planned.
    pub(super) fn partial(&self) -> Option<String> {
        let why = self.ended.explained(&self.plan);
        (!self.complete).then(|| format!("PARTIAL RESULT: {}", why.replace('\n', " ")))
    }

    /// The interval log, as HdrHistogram's `HistogramLogReader` reads it. Values are nanoseconds,
    /// the maximum of each line milliseconds.
    pub fn hlog(&self) -> Result<Vec<u8>, Error> {
        let failed =
            |error: String| Error::kernel("cannot write an interval log")(io::Error::other(error));
        let begin = SystemTime::UNIX_EPOCH + Duration::from_secs_f64(self.began.max(0.0));
        let (mut text, mut serializer) = (Vec::new(), V2DeflateSerializer::new());
        let mut head = IntervalLogWriterBuilder::new();
        head.add_comment("[Histogram log format version 1.3]")
            .add_comment(
                "loadgen: login latencies in nanoseconds; maxima of the lines in milliseconds",
            );
        if let Some(partial) = self.partial() {
            head.add_comment(&partial);
        }
        let mut log = head
            .with_start_time(begin)
            .with_base_time(begin)
            .with_max_value_divisor(NANOS_PER_MILLI)
            .begin_log_with(&mut text, &mut serializer)
            .map_err(|error| failed(error.to_string()))?;
        for interval in &self.intervals {
            let histogram: Histogram<u64> = Deserializer::new()
                .deserialize(&mut interval.encoded.as_slice())
                .map_err(|error| failed(error.to_string()))?;
            let at = Duration::from_secs_f64(interval.at);
            let length = Duration::from_secs_f64(interval.seconds);
            log.write_histogram(&histogram, at, length, None)
                .map_err(|error| failed(format!("{error:?}")))?;
        }
        Ok(text)
    }
}

/// The steps of a histogram's distribution, for JSON and pictures.
pub(crate) fn points(histogram: &Histogram<u64>) -> Vec<Point> {
    let steps = distribution(histogram).into_iter();
    let point = |step: Step| Point {
        quantile: step.quantile,
        micros: step.value as f64 / NANOS_PER_MICRO,
    };
    steps.map(point).collect()
}
