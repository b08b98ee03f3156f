//! What a run found out about mail sessions beyond their logins, and its lines in the table.

use std::fmt;

use homing_wire::hgrm::percentile_distribution;
use serde::Serialize;

use super::table::{grouped, micros, write_percentiles};
use super::{Point, Report};
use crate::interval::Interval;
use crate::latency::{Percentiles, decoded};
use crate::plan::Load;

/// Mail sessions after their login.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SessionFigures {
    /// The most that were logged in at a time.
    pub most: u64,
    /// Sessions of the whole run that the target ended, or no longer answered.
    pub lost: u64,
    /// The TLS handshakes of the logins that succeeded in the measured part.
    pub handshakes: Handshakes,
    /// For how long commands were counted: the watch, or else the measured part.
    pub seconds: f64,
    /// Commands of the whole run that the server refused. They fail the run.
    pub refused_commands: u64,
    /// Messages that were fetched whole.
    pub fetches: u64,
    /// Bytes of the answers to fetching sessions.
    pub fetched_bytes: u64,
    /// The longest time in which a command got no byte, in microseconds.
    pub longest_pause: f64,
    /// The longest pause of each command, if there was a command.
    pub pauses: Option<Pauses>,
    /// The number of sessions over time, if they were held.
    pub held: Vec<Held>,
    /// The plan's command, once it has been started.
    pub exec: Option<Exec>,
    /// The target's CPU time by wall time during the watch.
    pub target_cpu_share: Option<f64>,
}

/// TLS handshakes, by what the server made of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Handshakes {
    /// Handshakes with the certificate, whether or not the client offered a ticket.
    pub full: u64,
    /// Handshakes that resumed a session by a ticket.
    pub resumed: u64,
}

/// The longest pause of each command, in the form that a result has for logins.
#[derive(Clone, Debug, Serialize)]
pub struct Pauses {
    /// The percentiles of the pauses, in microseconds.
    pub latency: Percentiles,
    /// The whole distribution.
    pub distribution: Vec<Point>,
    /// The pauses by interval.
    pub intervals: Vec<Interval>,
    /// The histogram of the pauses in nanoseconds, as HdrHistogram's interval logs have it.
    pub histogram: String,
}

/// The sessions at one moment.
#[derive(Clone, Copy, Debug, Serialize, serde::Deserialize)]
pub struct Held {
    /// Seconds since the measured part began.
    pub at: f64,
    /// How many were logged in.
    pub sessions: u64,
}

/// The command that ran during the watch.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Exec {
    /// The command's start, in seconds since the measured part began.
    pub at: f64,
    /// How long the command ran. `None`: longer than the run.
    pub seconds: Option<f64>,
    /// The command's exit status. Anything but 0 fails the run.
    pub status: Option<i32>,
    /// The longest pause of a session before its start, in microseconds: the control.
    pub longest_pause_before: f64,
    /// The longest pause of a session from the command's start on, in microseconds.
    pub longest_pause: f64,
}

impl SessionFigures {
    /// Whether all that was asked for could be done.
    pub(super) fn is_good(&self) -> bool {
        self.refused_commands == 0 && self.exec.is_none_or(|exec| exec.status == Some(0))
    }
}

impl Report {
    /// The pauses of sessions, as [`Report::hgrm`] has the latencies of logins. Empty if no command was sent.
    pub fn pause_hgrm(&self) -> String {
        let pauses = self.sessions.as_ref().and_then(|it| it.pauses.as_ref());
        let histogram = pauses.and_then(|pauses| decoded(&pauses.histogram));
        histogram.map_or_else(String::new, |it| percentile_distribution(&it))
    }

    pub(super) fn write_sessions(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(sessions) = &self.sessions else {
            return Ok(());
        };
        if matches!(self.plan.load, Load::Storm { .. }) {
            self.write_return(f)?;
        }
        let Handshakes { full, resumed } = sessions.handshakes;
        if full + resumed > 0 {
            let (full, resumed) = (grouped(full), grouped(resumed));
            writeln!(f, "TLS handshakes  {full} full, {resumed} resumed")?;
        }
        if self.plan.session.holds() {
            let (most, lost) = (grouped(sessions.most), grouped(sessions.lost));
            writeln!(f, "sessions        {most} at a time, {lost} lost")?;
            self.write_cost(sessions, f)?;
        }
        self.write_commands(sessions, f)?;
        let Some(exec) = sessions.exec else {
            return Ok(());
        };
        write!(f, "--exec          began at {:.2} s", exec.at)?;
        match exec.seconds {
            Some(seconds) => writeln!(f, ", took {seconds:.2} s")?,
            None => writeln!(f, ", still runs")?,
        }
        if sessions.pauses.is_some() {
            let (before, after) = (exec.longest_pause_before, exec.longest_pause);
            let (before, after) = (micros(before), micros(after));
            writeln!(f, "longest pause   {before} before it, {after} since")?;
        }
        Ok(())
    }

    fn write_return(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut groups = self.groups.iter();
        let good = groups.find(|group| group.by == "outcome" && group.name == "succeeded");
        let good = good.map_or(0, |group| group.latency.count);
        write!(
            f,
            "storm           {} clients in after {:.2} s, {} not",
            grouped(good),
            self.seconds,
            grouped(self.begun.saturating_sub(good)),
        )?;
        // With recovery most retries are those of the watch.
        if self.recovery.is_none() {
            write!(f, "; {} retries", grouped(self.retries.total()))?;
        }
        writeln!(f)
    }

    fn write_cost(&self, sessions: &SessionFigures, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Some(target), Some(_)) = (&self.target, self.plan.session.watch) else {
            return Ok(());
        };
        let growth = target.rss_end.saturating_sub(target.rss_start);
        let each = growth as f64 / 1000.0 / sessions.most.max(1) as f64;
        write!(f, "target          grew by {each:.2} KB a session")?;
        match sessions.target_cpu_share {
            Some(share) => writeln!(f, ", {:.1} % of a CPU in the watch", share * 100.0),
            None => writeln!(f),
        }
    }

    fn write_commands(&self, sessions: &SessionFigures, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for group in self.requests() {
            write_percentiles(f, &group.name, &group.latency)?;
        }
        if let Some(pauses) = &sessions.pauses {
            write_percentiles(f, "pause", &pauses.latency)?;
        }
        if sessions.fetched_bytes > 0 {
            let megabytes = sessions.fetched_bytes as f64 / 1e6;
            let rate = megabytes / sessions.seconds;
            writeln!(f, "fetched         {megabytes:.1} MB, {rate:.1} MB/s")?;
        }
        Ok(())
    }

    pub(super) fn write_session_errors(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(sessions) = &self.sessions else {
            return Ok(());
        };
        if sessions.refused_commands > 0 {
            let count = grouped(sessions.refused_commands);
            let remedy = match self.plan.session.fetching {
                0 => "",
                _ => "; with --fetching each account needs a message in its INBOX",
            };
            writeln!(f, "ERROR refused commands: {count}{remedy}")?;
        }
        let ended = sessions.exec.filter(|exec| exec.seconds.is_some());
        match ended.map(|exec| exec.status) {
            None | Some(Some(0)) => Ok(()),
            Some(Some(status)) => writeln!(f, "ERROR the command of --exec exited with {status}"),
            Some(None) => writeln!(f, "ERROR a signal ended the command of --exec"),
        }
    }
}
