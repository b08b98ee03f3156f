//! A result as files: JSON, and the formats of HdrHistogram's own tools.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, SystemTime};

use hdrhistogram::Histogram;
use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};
use homing_wire::hgrm::{NANOS_PER_MICRO, percentile_distribution};
use homing_wire::ranks::{Step, distribution};
use serde::Deserialize;
use serde_json::Value;

use super::{Point, Report};
use crate::error::Error;
use crate::interval::Interval;
use crate::latency::{decoded, from_bytes};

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
    /// the maximum of each line milliseconds. Each kind of request but the login has its name as a tag.
    pub fn hlog(&self) -> Result<Vec<u8>, Error> {
        let json = serde_json::to_value(self);
        let json =
            json.map_err(|error| Error::kernel("cannot write JSON")(io::Error::other(error)))?;
        interval_log(&json, self.partial())
    }
}

/// The groups of a result in JSON, with those of its deliveries. Each has the result that it is of.
pub(crate) fn all_groups(result: &Value) -> impl Iterator<Item = (&Value, &Value)> {
    [result, &result["deliveries"]].into_iter().flat_map(|run| {
        let groups = run["groups"].as_array().into_iter().flatten();
        groups.map(move |group| (run, group))
    })
}

/// The phases, the commands and the time without service of a result in JSON, each as `.hgrm`, by the name of its file.
pub fn named_distributions(result: &Value) -> BTreeMap<String, String> {
    let groups = all_groups(result).map(|(_, group)| group);
    let groups = groups.filter(|group| group["by"] == "phase" || group["by"] == "command");
    let named = groups.filter_map(|group| Some((group["name"].as_str()?, group)));
    named
        .chain([("outage", &result["recovery"])])
        // The result may be a file from elsewhere, and must not choose a directory.
        .filter(|(name, _)| name.bytes().all(|byte| byte.is_ascii_alphabetic()))
        .filter_map(|(name, figures)| {
            let histogram = decoded(figures["histogram"].as_str()?)?;
            Some((
                format!("{}.hgrm", name.to_lowercase()),
                percentile_distribution(&histogram),
            ))
        })
        .collect()
}

/// The intervals of a result in JSON and of its requests, by their time from its beginning on.
fn tagged_intervals(result: &Value) -> Vec<(Option<Tag<'_>>, Interval)> {
    let began = |run: &Value| run["began"].as_f64().unwrap_or(0.0);
    let tagged = all_groups(result).filter_map(|(run, group)| {
        Some((
            Some(Tag::new(group["name"].as_str()?)?),
            began(run) - began(result),
            group,
        ))
    });
    let mut all = Vec::new();
    for (tag, delay, figures) in std::iter::once((None, 0.0, result)).chain(tagged) {
        for mut interval in Vec::<Interval>::deserialize(&figures["intervals"]).unwrap_or_default()
        {
            interval.at += delay;
            all.push((tag, interval));
        }
    }
    all.sort_by(|(_, one), (_, other)| one.at.total_cmp(&other.at));
    all
}

/// The interval log of a result in JSON.
pub(crate) fn interval_log(result: &Value, partial: Option<String>) -> Result<Vec<u8>, Error> {
    let failed =
        |error: String| Error::kernel("cannot write an interval log")(io::Error::other(error));
    let duration = |seconds: f64| Duration::from_secs_f64(seconds.clamp(0.0, u32::MAX.into()));
    let begin = SystemTime::UNIX_EPOCH + duration(result["began"].as_f64().unwrap_or(0.0));
    let (mut text, mut serializer) = (Vec::new(), V2DeflateSerializer::new());
    let mut head = IntervalLogWriterBuilder::new();
    head.add_comment("[Histogram log format version 1.3]")
        .add_comment("loadgen: latencies in nanoseconds; maxima of the lines in milliseconds");
    if let Some(partial) = partial {
        head.add_comment(&partial);
    }
    let mut log = head
        .with_start_time(begin)
        .with_base_time(begin)
        .with_max_value_divisor(NANOS_PER_MILLI)
        .begin_log_with(&mut text, &mut serializer)
        .map_err(|error| failed(error.to_string()))?;
    for (tag, interval) in tagged_intervals(result) {
        let histogram = from_bytes(&interval.encoded)?;
        log.write_histogram(
            &histogram,
            duration(interval.at),
            duration(interval.seconds),
            tag,
        )
        .map_err(|error| failed(format!("{error:?}")))?;
    }
    Ok(text)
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
