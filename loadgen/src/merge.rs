//! Results of several generators that drove one service at the same time, as one result.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::fmt;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::delivery::ledger::Arrivals;
use crate::error::Error;
use crate::interval::Interval;
use crate::latency::{Percentiles, add, decoded, encoded, histogram};
use crate::report::export::{all_groups, interval_log, points};
use crate::report::table::{PERCENTILES, grouped, micros, write_percentiles, write_same_backend};
use crate::report::{InService, Pauses, Recovery};
use crate::saved::{Saved, unit_of};

/// What is counted, and adds up.
const COUNTS: [&str; 17] = [
    "/arrivals",
    "/begun",
    "/lookups",
    "/per_second",
    "/users",
    "/users_seen_twice",
    "/users_moved",
    "/refused_as_planned",
    "/generator/held_back",
    "/errors",
    "/retries",
    "/sessions/most",
    "/sessions/lost",
    "/sessions/handshakes",
    "/sessions/refused_commands",
    "/sessions/fetches",
    "/sessions/fetched_bytes",
];

fn wrong(problem: String, right: &'static str) -> Error {
    Error::Plan {
        setting: "merge",
        problem,
        right,
    }
}

/// A merged result as a table.
pub struct Merged<'a>(pub &'a Value);

impl Merged<'_> {
    /// The interval log of all generators, in the format of [`Report::hlog`](crate::Report::hlog).
    pub fn hlog(&self) -> Result<Vec<u8>, Error> {
        if self.0["intervals"].as_array().is_none_or(Vec::is_empty) {
            let problem =
                "--hlog: the intervals of the results differ in length, or have no histograms"
                    .to_owned();
            return Err(wrong(
                problem,
                "results of this version, with the same --interval",
            ));
        }
        let partial =
            (self.0["complete"] != true).then(|| "PARTIAL RESULT: a run was cut short".to_owned());
        interval_log(self.0, partial)
    }
}

impl fmt::Display for Merged<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = |path: &str| self.0.pointer(path).and_then(Value::as_f64).unwrap_or(0.0);
        let count = |path: &str| grouped(number(path).round() as u64);
        let units = format!("{}s", unit_of(self.0));
        writeln!(f, "generators      {}", count("/plan/generators"))?;
        writeln!(
            f,
            "{units:<15} {} in {:.2} s",
            count("/lookups"),
            number("/seconds")
        )?;
        writeln!(f, "{:<15} {}", units + "/s", count("/per_second"))?;
        for (name, field) in PERCENTILES {
            let value = micros(number(&format!("/latency/{field}")));
            writeln!(f, "latency {name:<7} {value}")?;
        }
        if self.0["deliveries"].is_object() {
            let (mails, rate) = (
                count("/deliveries/lookups"),
                number("/deliveries/per_second"),
            );
            writeln!(f, "mails           {mails}, {rate:.1} a second")?;
        }
        for (_, group) in all_groups(self.0) {
            let indent = match group["by"].as_str() {
                Some("phase") => "  ",
                Some("command") => "",
                _ => continue,
            };
            if let (Some(name), Ok(latency)) = (
                group["name"].as_str(),
                Percentiles::deserialize(&group["latency"]),
            ) {
                write_percentiles(f, &format!("{indent}{name}"), &latency)?;
            }
        }
        if self.0["sessions"].is_object() {
            let (most, lost) = (count("/sessions/most"), count("/sessions/lost"));
            writeln!(f, "sessions        {most} at a time, {lost} lost")?;
        }
        if number("/sessions/longest_pause") > 0.0 {
            let pause = micros(number("/sessions/longest_pause"));
            writeln!(f, "longest pause   {pause}")?;
        }
        if let Ok(recovery) = Recovery::deserialize(&self.0["recovery"]) {
            write!(f, "{recovery}")?;
        }
        match self.0["users_seen_twice"].as_u64() {
            _ if self.0["recovery"].is_object() => {}
            Some(seen_twice) if number("/users") > 0.0 => {
                write_same_backend(f, seen_twice, number("/users_moved") as u64)?;
            }
            _ => writeln!(f, "whether each user has one backend is NOT CHECKED")?,
        }
        if let Ok(arrivals) = Arrivals::deserialize(&self.0["arrivals"]) {
            write!(f, "{arrivals}")?;
        }
        for (part, run) in [("", self.0), ("deliveries: ", &self.0["deliveries"])] {
            for (kind, found) in run["errors"].as_object().into_iter().flatten() {
                if found.as_u64() > Some(0) {
                    writeln!(f, "ERROR {part}{}: {found}", kind.replace('_', " "))?;
                }
            }
        }
        for note in self.0["notes"].as_array().into_iter().flatten() {
            writeln!(f, "NOTE {}", note.as_str().unwrap_or_default())?;
        }
        Ok(())
    }
}

/// Adds up results. Percentiles are those of all logins together, not means of percentiles.
///
/// The answer is a result as `loadgen run --json` writes it; its histogram is there as well.
pub fn merge(runs: &[Saved]) -> Result<(Value, Histogram<u64>), Error> {
    let [first, .., last] = runs else {
        return Err(wrong(format!("{} result", runs.len()), "two or more"));
    };
    refuse_copies(runs)?;
    let mut merged = first.json.clone();
    let deliveries: Vec<_> = runs.iter().filter_map(Saved::deliveries).collect();
    let is_alike = |run: &Saved| unit_of(&run.json) == unit_of(&first.json);
    if !runs.iter().all(is_alike) || ![0, runs.len()].contains(&deliveries.len()) {
        return Err(wrong(
            "only some of the runs have deliveries".to_owned(),
            "runs of one kind",
        ));
    }
    if !deliveries.is_empty() {
        merged["deliveries"] = merge(&deliveries)?.0;
    }
    let (mut all, mut groups) = (histogram()?, Vec::new());
    for run in runs {
        let Some(histogram) = run.json["histogram"].as_str().and_then(decoded) else {
            let problem = format!("{} has no histogram: an older loadgen wrote it", run.name);
            return Err(wrong(problem, "results of this version"));
        };
        add(&mut all, &histogram)?;
        for group in run.json["groups"].as_array().into_iter().flatten() {
            add_group(&mut groups, group)?;
        }
    }
    for run in &runs[1..] {
        for path in COUNTS {
            if let (Some(sum), Some(more)) = (merged.pointer_mut(path), run.json.pointer(path)) {
                add_up(sum, more);
            }
        }
        add_backends(&mut merged["backends"], &run.json["backends"]);
        for part in ["passed", "complete"] {
            merged[part] = json!(merged[part] == json!(true) && run.json[part] == json!(true));
        }
        if merged["target"].is_null() {
            merged["target"] = run.json["target"].clone();
        }
        if merged["generator"]["bottleneck"] == "no" {
            merged["generator"]["bottleneck"] = run.json["generator"]["bottleneck"].clone();
        }
    }
    merge_pauses(&mut merged, runs)?;
    let time = |run: &Saved, name: &str| run.json[name].as_f64().unwrap_or(0.0);
    let began = runs.iter().map(|run| time(run, "began"));
    let first_ended = runs
        .iter()
        .map(|run| time(run, "began") + time(run, "seconds"));
    let (from, until) = (
        began.clone().fold(f64::MIN, f64::max),
        first_ended.fold(f64::MAX, f64::min),
    );
    let seconds = runs
        .iter()
        .map(|run| time(run, "seconds"))
        .fold(0.0, f64::max);
    let origin = began.fold(f64::MAX, f64::min);
    merged["began"] = json!(origin);
    merged["seconds"] = json!(seconds);
    merged["latency"] = json!(Percentiles::of(&all));
    merged["distribution"] = json!(points(&all));
    merged["histogram"] = json!(encoded(&all)?);
    merged["intervals"] = json!(merge_intervals(runs, origin, |run| Some(run)).unwrap_or_default());
    if let Some(recovery) = merge_recovery(runs, origin)? {
        merged["recovery"] = json!(recovery);
    }
    // Part of the plan: a comparison must see it.
    merged["plan"]["generators"] = json!(runs.len());
    let mut groups = finish(groups)?;
    for group in groups.iter_mut().filter(|group| group["by"] == "command") {
        let intervals = merge_intervals(runs, origin, |run| {
            let mut groups = run["groups"].as_array()?.iter();
            groups.find(|own| own["by"] == "command" && own["name"] == group["name"])
        });
        group["intervals"] = json!(intervals.unwrap_or_default());
    }
    merged["groups"] = Value::Array(groups);
    let (count, first, last) = (runs.len(), &first.name, &last.name);
    let mut notes = vec![format!("{count} results, {first} to {last}")];
    if until - from < seconds * 0.9 {
        notes.push(
            "the runs were not at the same time: the sum of their rates was never reached"
                .to_owned(),
        );
    }
    let shares = BTreeSet::from_iter(runs.iter().map(|run| run.json["plan"]["share"].to_string()));
    if shares.len() < runs.len() {
        notes.push(
            "several generators had the same users: each counts for each, and their backends were not compared \
             between generators. Give each generator its --share"
                .to_owned(),
        );
    }
    merged["notes"] = json!(notes);
    Ok((merged, all))
}

/// A result that is given twice would double the rate.
fn refuse_copies(runs: &[Saved]) -> Result<(), Error> {
    for (at, run) in runs.iter().enumerate() {
        if let Some(same) = runs[..at].iter().find(|other| other.json == run.json) {
            let problem = format!("{} and {} are the same run", same.name, run.name);
            return Err(wrong(problem, "each generator's result once"));
        }
    }
    Ok(())
}

/// The pauses of all generators' sessions. What has a time of one generator is left out.
fn merge_pauses(merged: &mut Value, runs: &[Saved]) -> Result<(), Error> {
    let Some(sessions) = merged.get_mut("sessions").filter(|it| it.is_object()) else {
        return Ok(());
    };
    let (mut all, mut longest) = (histogram()?, 0.0_f64);
    for own in runs.iter().map(|run| &run.json["sessions"]) {
        longest = longest.max(own["longest_pause"].as_f64().unwrap_or(0.0));
        if let Some(pauses) = own["pauses"]["histogram"].as_str().and_then(decoded) {
            add(&mut all, &pauses)?;
        }
    }
    sessions["longest_pause"] = json!(longest);
    sessions["held"] = json!([]);
    sessions["exec"] = Value::Null;
    if !all.is_empty() {
        sessions["pauses"] = json!(Pauses {
            latency: Percentiles::of(&all),
            distribution: points(&all),
            intervals: Vec::new(),
            histogram: encoded(&all)?,
        });
    }
    Ok(())
}

/// Adds each interval to the nearest one of a grid that begins at `origin`, by the clocks of the generators.
///
/// `part` chooses what has the intervals, if a result has that. `None`: the lengths differ, or a result has no
/// histograms of its intervals.
fn merge_intervals(
    runs: &[Saved],
    origin: f64,
    part: impl Fn(&Value) -> Option<&Value>,
) -> Option<Vec<Interval>> {
    let length_of = |run: &Saved| Duration::deserialize(&run.json["plan"]["interval"]).ok();
    let length = length_of(runs.first()?)?;
    let seconds = length.as_secs_f64();
    let mut grid = BTreeMap::<u64, Interval>::new();
    for run in runs {
        let Some(part) = part(&run.json) else {
            continue;
        };
        let intervals = Vec::<Interval>::deserialize(&part["intervals"]).ok()?;
        if length_of(run)? != length || intervals.is_empty() {
            return None;
        }
        for interval in intervals {
            let number = ((run.began() - origin + interval.at) / seconds).round();
            match grid.entry(number as u64) {
                Entry::Occupied(sum) => sum.into_mut().add(&interval).ok()?,
                Entry::Vacant(place) => {
                    place.insert(Interval {
                        at: number * seconds,
                        ..interval
                    });
                }
            }
        }
    }
    Some(grid.into_values().collect())
}

/// The recovery of all generators that have measured it. Their users are taken to be different ones.
fn merge_recovery(runs: &[Saved], origin: f64) -> Result<Option<Recovery>, Error> {
    let mut times = histogram()?;
    let mut never_back = 0;
    let mut curves = Vec::new();
    for run in runs {
        let Some(mut recovery) = run.recovery() else {
            continue;
        };
        let missing = || {
            wrong(
                format!("{} has no histogram of its outages", run.name),
                "whole results",
            )
        };
        add(
            &mut times,
            &decoded(&recovery.histogram).ok_or_else(missing)?,
        )?;
        never_back += recovery.never_back;
        for point in &mut recovery.in_service {
            point.at += run.began() - origin;
        }
        curves.push(recovery.in_service);
    }
    if curves.is_empty() {
        return Ok(None);
    }
    let sum_at = |at: f64| {
        let latest = curves.iter().filter_map(|curve| {
            curve.get(
                curve
                    .partition_point(|point| point.at <= at)
                    .saturating_sub(1),
            )
        });
        InService {
            at,
            users: latest.map(|point| point.users).sum(),
        }
    };
    let mut sum: Vec<_> = curves
        .iter()
        .flatten()
        .map(|point| sum_at(point.at))
        .collect();
    sum.sort_by(|one, other| one.at.total_cmp(&other.at));
    Recovery::new(&times, never_back, sum).map(Some)
}

/// Numbers add up, and so do those in objects.
fn add_up(sum: &mut Value, more: &Value) {
    match (sum, more) {
        (Value::Object(sum), Value::Object(more)) => {
            for (name, more) in more {
                add_up(sum.entry(name.clone()).or_insert(json!(0)), more);
            }
        }
        (sum, more) => {
            *sum = match (sum.as_u64(), more.as_u64()) {
                (Some(a), Some(b)) => json!(a + b),
                _ => json!(sum.as_f64().unwrap_or(0.0) + more.as_f64().unwrap_or(0.0)),
            }
        }
    }
}

fn add_backends(all: &mut Value, more: &Value) {
    let (Some(all), Some(more)) = (all.as_array_mut(), more.as_array()) else {
        return;
    };
    for backend in more {
        match all
            .iter_mut()
            .find(|known| known["host"] == backend["host"])
        {
            Some(known) => ["users", "lookups"]
                .iter()
                .for_each(|count| add_up(&mut known[count], &backend[count])),
            None => all.push(backend.clone()),
        }
    }
}

/// A group's `by` and name, and its logins.
type Grouped = (Value, Value, Histogram<u64>);

fn add_group(groups: &mut Vec<Grouped>, group: &Value) -> Result<(), Error> {
    let found = group["histogram"].as_str().and_then(decoded);
    let found =
        found.ok_or_else(|| wrong("a group has no histogram".to_owned(), "whole results"))?;
    let (by, name) = (&group["by"], &group["name"]);
    let known = groups
        .iter_mut()
        .find(|known| known.0 == *by && known.1 == *name);
    if let Some((_, _, sum)) = known {
        return add(sum, &found);
    }
    groups.push((by.clone(), name.clone(), found));
    Ok(())
}

fn finish(groups: Vec<Grouped>) -> Result<Vec<Value>, Error> {
    let all = groups.into_iter().map(|(by, name, histogram)| {
        let mut group = Map::new();
        group.insert("by".to_owned(), by);
        group.insert("name".to_owned(), name);
        group.insert("latency".to_owned(), json!(Percentiles::of(&histogram)));
        group.insert("histogram".to_owned(), json!(encoded(&histogram)?));
        Ok(Value::Object(group))
    });
    all.collect()
}
