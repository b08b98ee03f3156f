//! Results as they were saved: read again for pictures and comparisons.

use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Value, json};

#[cfg(feature = "pictures")]
use crate::delivery::ledger::Arrivals;
use crate::error::Error;
use crate::latency::decoded;
use crate::report::export::points;
use crate::report::{Held, Recovery, Report};
use crate::requests::Request;
use crate::text_file;

/// A result larger than this is no result: a day of intervals has up to 500 MB.
const FILE_MAX: u64 = 1 << 30;

/// One saved result.
#[derive(Clone, Debug)]
pub struct Saved {
    /// What the result is called: the file's name without its ending.
    pub name: String,
    /// The whole result, as JSON.
    pub json: Value,
    /// Latencies in the measured part.
    pub(crate) count: u64,
    pub(crate) distribution: Vec<Point>,
    pub(crate) intervals: Vec<Slice>,
}

/// A point of the distribution.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct Point {
    pub(crate) quantile: f64,
    pub(crate) micros: f64,
}

/// What the picture shows of an interval.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct Slice {
    pub(crate) at: f64,
    pub(crate) seconds: f64,
    pub(crate) latency: Latency,
}

#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct Latency {
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    pub(crate) max: f64,
    pub(crate) count: u64,
}

#[derive(Deserialize)]
struct Known {
    latency: Latency,
    distribution: Vec<Point>,
    #[serde(default)]
    intervals: Vec<Slice>,
}

/// What the rate and the latencies of a result in JSON are of, as [`Plan::unit`](crate::Plan::unit) says.
pub(crate) fn unit_of(result: &Value) -> &'static str {
    let mut targets = result["plan"]["targets"].as_array().into_iter().flatten();
    let takes_mail = |kind: &str| kind.starts_with("lmtp") || kind.starts_with("submission");
    match targets.all(|target| target["kind"].as_str().is_some_and(takes_mail)) {
        true => "mail",
        false => "login",
    }
}

impl Saved {
    /// Reads a result that `loadgen run --json` wrote.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let wrong = |problem: String| Error::Plan {
            setting: "result",
            problem: format!("{}: {problem}", path.display()),
            right: "a file written by this loadgen run --json",
        };
        let text = text_file::read(path, FILE_MAX).map_err(wrong)?;
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        Self::parse(name.into_owned(), &text).map_err(wrong)
    }

    /// Reads several results. Where files in different directories have one name, the path tells them apart.
    pub fn read_all(paths: &[PathBuf]) -> Result<Vec<Self>, Error> {
        let mut runs = paths
            .iter()
            .map(|path| Self::read(path))
            .collect::<Result<Vec<_>, _>>()?;
        let names: Vec<_> = runs.iter().map(|run| run.name.clone()).collect();
        for (at, path) in paths.iter().enumerate() {
            if names.iter().filter(|name| **name == names[at]).count() > 1 {
                runs[at].name = path.with_extension("").display().to_string();
            }
        }
        Ok(runs)
    }

    /// Reads what to compare: files in the order A, B, A, B; or two directories with the results
    /// of A and of B, each in the order in which they were made.
    pub fn pairs(paths: &[PathBuf]) -> Result<Vec<Self>, Error> {
        let [a, b] = paths else {
            return Self::read_all(paths);
        };
        if !a.is_dir() || !b.is_dir() {
            return Self::read_all(paths);
        }
        let (one, other) = (Self::all_in(a)?, Self::all_in(b)?);
        if one.len() != other.len() {
            return Err(Error::Plan {
                setting: "compare",
                problem: format!(
                    "{} results in {} and {} in {}",
                    one.len(),
                    a.display(),
                    other.len(),
                    b.display()
                ),
                right: "as many of one as of the other, made alternately",
            });
        }
        let pairs = one.into_iter().zip(other);
        Ok(pairs.flat_map(|(a, b)| [a, b]).collect())
    }

    fn all_in(directory: &Path) -> Result<Vec<Self>, Error> {
        let wrong = |error: std::io::Error| Error::Plan {
            setting: "compare",
            problem: format!("{}: {error}", directory.display()),
            right: "a directory that can be read",
        };
        let mut found = Vec::new();
        for entry in std::fs::read_dir(directory).map_err(wrong)? {
            let path = entry.map_err(wrong)?.path();
            if path.extension().is_some_and(|ending| ending == "json") {
                let mut run = Self::read(&path)?;
                run.name = path.with_extension("").display().to_string();
                found.push(run);
            }
        }
        found.sort_by(|a, b| a.began().total_cmp(&b.began()));
        Ok(found)
    }

    /// The result of a run just made, as if it had been saved.
    pub fn of(name: &str, report: &Report) -> Result<Self, Error> {
        let parsed = Self::parse(name.to_owned(), &report.json()?);
        parsed.map_err(|error| Error::kernel("cannot read JSON")(std::io::Error::other(error)))
    }

    /// The result for a legend. A server that refuses all logins has the lowest latencies.
    #[cfg(feature = "pictures")]
    pub(crate) fn with_failures_in_name(&self) -> Self {
        let mut marked = self.clone();
        if self.json["passed"] == false {
            let counts = [&self.json["errors"], &self.json["deliveries"]["errors"]];
            let counts = counts.into_iter().filter_map(Value::as_object).flatten();
            let counts =
                counts.map(|(kind, count)| (kind.replace('_', " "), count.as_u64().unwrap_or(0)));
            let faults = Arrivals::deserialize(&self.json["arrivals"])
                .unwrap_or_default()
                .faults();
            let errors = counts.chain(faults.map(|(kind, count)| (kind.to_owned(), count)));
            let errors = errors
                .filter(|(_, count)| *count > 0)
                .map(|(kind, count)| format!(", {count} {kind}"));
            marked.name = format!("{} (FAILED{})", self.name, String::from_iter(errors));
        }
        marked
    }

    /// The pauses of its sessions, in the place of the latencies of logins.
    pub(crate) fn pauses(&self) -> Option<Self> {
        let pauses = self.json.pointer("/sessions/pauses")?;
        Self::parse(self.name.clone(), &pauses.to_string()).ok()
    }

    /// The times without service, in the place of the latencies of logins. `None`: nobody was hit.
    pub(crate) fn outages(&self) -> Option<Self> {
        let outages = Self::parse(self.name.clone(), &self.json["recovery"].to_string());
        outages.ok().filter(|outages| outages.count > 0)
    }

    /// The deliveries of a mixed day.
    pub(crate) fn deliveries(&self) -> Option<Self> {
        Self::parse(self.name.clone(), &self.json["deliveries"].to_string()).ok()
    }

    /// The times of a kind of request, in the place of the latencies of logins.
    pub(crate) fn requests(&self, kind: Request) -> Option<Self> {
        let mut groups = self.json["groups"].as_array()?.iter();
        let mut group = groups
            .find(|group| group["by"] == "command" && group["name"] == kind.name())?
            .clone();
        group["distribution"] = json!(points(&decoded(group["histogram"].as_str()?)?));
        Self::parse(self.name.clone(), &group.to_string()).ok()
    }

    pub(crate) fn recovery(&self) -> Option<Recovery> {
        Recovery::deserialize(&self.json["recovery"]).ok()
    }

    /// When the measured part began, in seconds since 1970.
    pub(crate) fn began(&self) -> f64 {
        self.json["began"].as_f64().unwrap_or(0.0)
    }

    /// The number of its sessions over time.
    pub(crate) fn held(&self) -> Vec<Held> {
        Vec::deserialize(&self.json["sessions"]["held"]).unwrap_or_default()
    }

    pub(crate) fn parse(name: String, text: &str) -> Result<Self, String> {
        let json: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let known = Known::deserialize(&json).map_err(|error| error.to_string())?;
        let finite = |point: &Point| point.micros.is_finite() && point.quantile.is_finite();
        if !known.distribution.iter().all(finite) {
            return Err("a latency that is not a number".to_owned());
        }
        Ok(Self {
            name,
            json,
            count: known.latency.count,
            distribution: known.distribution,
            intervals: known.intervals,
        })
    }
}
