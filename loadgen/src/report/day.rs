//! The parts of a mixed day as one result, and their lines in the table.

use std::fmt;

use super::Report;
use super::table::{grouped, write_percentiles};
use crate::delivery::ledger::Arrivals;
use crate::error::Error;
use crate::plan::Plan;
use crate::requests::Request;

impl Report {
    /// The result of a day's sessions, with that of its deliveries. `None`: the run has ended before they began.
    pub(crate) fn with_deliveries(mut self, plan: &Plan, deliveries: Option<Self>) -> Self {
        self.plan = plan.clone();
        self.passed &= deliveries.as_ref().is_some_and(Self::passed);
        self.deliveries = deliveries.map(Box::new);
        if let Some(deliveries) = &mut self.deliveries {
            deliveries.notes.retain(|note| !self.notes.contains(note));
        }
        if self.request(Request::Notice).is_none() {
            let note =
                "no session in IDLE was told of a mail, so the time of a notice is not measured";
            self.notes.push(note.to_owned());
        }
        self
    }

    /// Adds what the mailboxes had. `check` is the run that has read them, unless the day was interrupted.
    pub(crate) fn add_check(&mut self, arrivals: Arrivals, check: Option<Result<Self, Error>>) {
        let problem = match check {
            Some(Ok(check)) if check.passed => None,
            Some(Ok(check)) => Some([check.failures(), check.refusals].concat().join("; ")),
            Some(Err(error)) => Some(error.to_string()),
            None => Some("the run was interrupted".to_owned()),
        };
        self.passed &= problem.is_none() && arrivals.total_faults() == 0;
        self.arrivals = Some(arrivals);
        self.check_failure = problem;
    }

    pub(super) fn write_deliveries(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(deliveries) = &self.deliveries else {
            return Ok(());
        };
        let (count, rate) = (grouped(deliveries.lookups), deliveries.per_second);
        writeln!(
            f,
            "mails           {count} in {:.2} s, {rate:.1} a second",
            deliveries.seconds
        )?;
        write_percentiles(f, "delivery", &deliveries.latency)?;
        for group in deliveries.requests() {
            write_percentiles(f, &format!("  {}", group.name), &group.latency)?;
        }
        if let Some(target) = &deliveries.target {
            writeln!(
                f,
                "target CPU      {:.3} µs a mail, with all else in the watch",
                target.cpu_us_per_lookup
            )?;
        }
        deliveries.write_bottleneck(f)
    }

    pub(super) fn write_arrivals(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.arrivals {
            Some(arrivals) => write!(f, "{arrivals}")?,
            None if self.plan.has_deliveries() => {
                writeln!(
                    f,
                    "whether mails arrive is NOT CHECKED without an IMAP target, and they stay in their mailboxes"
                )?;
            }
            None => {}
        }
        if let Some(problem) = &self.check_failure {
            writeln!(
                f,
                "ERROR checking the mailboxes or deleting has failed: {problem}"
            )?;
        }
        let deliveries = self.deliveries.as_ref();
        deliveries.map_or(Ok(()), |deliveries| {
            deliveries.write_errors("deliveries: ", f)
        })
    }
}

impl fmt::Display for Arrivals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let checked = self.acknowledged.saturating_sub(self.unchecked);
        if checked > 0 {
            let [found, all, deleted] = [self.found, checked, self.deleted].map(grouped);
            writeln!(
                f,
                "in their mailbox exactly once: {found} of {all} acknowledged mails; {deleted} deleted"
            )?;
        }
        if self.has_leftovers() {
            writeln!(
                f,
                "test mails remain in the mailboxes, with the header X-Loadgen. --delete needs a run that ends, and \
                 a server with UIDPLUS"
            )?;
        }
        if self.unacknowledged > 0 {
            let count = grouped(self.unacknowledged);
            writeln!(
                f,
                "delivered without an acknowledgement: {count}; an MTA would send them again"
            )?;
        }
        let mut faults = self.faults().into_iter().filter(|(_, count)| *count > 0);
        faults.try_for_each(|(kind, count)| writeln!(f, "ERROR {kind}: {}", grouped(count)))
    }
}
