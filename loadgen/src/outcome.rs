//! What a run leaves behind for its report.

use crate::ended::Ended;
use crate::error::Error;
use crate::mail::SessionLog;
use crate::process::{self, Processes};
use crate::tally::Tally;

/// Readings at the ends of the measured phase.
#[derive(Clone, Copy)]
pub(crate) struct Mark {
    pub(crate) time: u64,
    pub(crate) own_cpu: u64,
    pub(crate) own_waits: u64,
    /// The reading of the measured processes. `None`: none is measured, or one of them is gone.
    pub(crate) process: Option<process::Reading>,
}

/// The measured part.
pub(crate) struct Measured {
    pub(crate) begin: Mark,
    /// The end of the measured part's time: rates and shares of CPU time are counted up to here.
    pub(crate) until: Mark,
    /// Logins answered by then.
    pub(crate) in_time: u64,
    /// The moment when all logins of the measured part have ended.
    pub(crate) end: Mark,
}

/// What a run left behind.
pub(crate) struct Outcome {
    pub(crate) tally: Tally,
    pub(crate) process: Option<(Processes, process::Reading)>,
    pub(crate) measured: Option<Measured>,
    /// The watch has begun at the end of the measured part.
    pub(crate) watch_end: Option<Mark>,
    pub(crate) sessions: Option<SessionLog>,
    pub(crate) new_users: u64,
    pub(crate) ended: Ended,
}

impl Mark {
    fn add(&mut self, other: &Self) {
        self.own_cpu += other.own_cpu;
        self.own_waits += other.own_waits;
    }
}

impl Outcome {
    /// Adds the outcome of another thread to that of the first, whose times and readings of the target stay.
    pub(crate) fn add(&mut self, other: Self) -> Result<(), Error> {
        if let (Some(own), Some(more)) = (&mut self.measured, other.measured) {
            own.begin.add(&more.begin);
            own.until.add(&more.until);
            own.end.add(&more.end);
            own.in_time += more.in_time;
        }
        if let (Some(own), Some(more)) = (&mut self.sessions, other.sessions) {
            own.add(more)?;
        }
        self.new_users += other.new_users;
        self.tally.add(other.tally)
    }
}
