//! What a run found out about recovery, and its lines in the table.

use std::fmt;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use super::Point;
use super::export::points;
use super::table::{grouped, write_percentiles};
use crate::error::Error;
use crate::latency::{Percentiles, encoded};

/// Who was without service, and for how long.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Recovery {
    /// Users who lost a session, whose login failed, or who waited too long for an answer.
    pub hit: u64,
    /// Users who were still without service at the end. They fail the run.
    pub never_back: u64,
    /// Microseconds without service of each user who was hit. One who never got back counts until the end of the run.
    pub latency: Percentiles,
    /// The whole distribution.
    pub distribution: Vec<Point>,
    /// The same times in nanoseconds, as HdrHistogram's interval logs have them.
    pub histogram: String,
    /// The users in service over time.
    pub in_service: Vec<InService>,
}

/// The users in service at one moment.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct InService {
    /// Seconds since the measured part began.
    pub at: f64,
    /// All users of the run, less those without service.
    pub users: u64,
}

impl Recovery {
    /// `times` has one value for each user who was hit.
    pub(crate) fn new(
        times: &Histogram<u64>,
        never_back: u64,
        in_service: Vec<InService>,
    ) -> Result<Self, Error> {
        Ok(Self {
            hit: times.len(),
            never_back,
            latency: Percentiles::of(times),
            distribution: points(times),
            histogram: encoded(times)?,
            in_service,
        })
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let never_back = grouped(self.never_back);
        writeln!(
            f,
            "users hit       {}, of whom {never_back} never got back",
            grouped(self.hit)
        )?;
        if self.hit > 0 {
            write_percentiles(f, "without service", &self.latency)?;
        }
        if self.never_back > 0 {
            writeln!(
                f,
                "ERROR never back: {never_back}; their time without service counts until the end of the run"
            )?;
        }
        Ok(())
    }
}
