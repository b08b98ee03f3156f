//! A progress bar for a run.

use std::cell::Cell;
use std::io::{IsTerminal, Write};

use indicatif::{ProgressBar, ProgressStyle};

use crate::report::table::{grouped, micros};
use crate::{Lap, Phase, Progress};

/// A bar for people. When standard error goes to a file, nothing or a line for each interval.
pub struct Bar {
    bar: Option<ProgressBar>,
    lines: bool,
    /// When the last interval that has its line began.
    last: Cell<f64>,
}

impl Bar {
    /// A bar on standard error.
    pub fn new() -> Self {
        Self {
            bar: Self::on_terminal(),
            lines: false,
            last: Cell::new(-1.0),
        }
    }

    /// A bar on standard error; without a terminal, a line for each interval of the measured part.
    pub fn with_lines() -> Self {
        Self {
            lines: true,
            ..Self::new()
        }
    }

    fn on_terminal() -> Option<ProgressBar> {
        if !std::io::stderr().is_terminal() {
            return None;
        }
        let bar = ProgressBar::new(1000);
        if let Ok(style) = ProgressStyle::with_template("{prefix:>10} [{bar:40}] {msg}") {
            bar.set_style(style.progress_chars("=> "));
        }
        Some(bar)
    }

    fn line(&self, interval: &Lap, unit: &str) {
        if !self.lines || interval.at <= self.last.replace(interval.at) {
            return;
        }
        let Lap {
            at,
            seconds,
            latency,
        } = interval;
        let rate = grouped((latency.count as f64 / seconds).round() as u64);
        let [p50, p99, max] = [latency.p50, latency.p99, latency.max].map(micros);
        let found = match latency.count {
            0 => "no answer".to_owned(),
            _ => format!("{rate:>12} {unit}s/s  p50 {p50:>9}  p99 {p99:>9}  max {max:>9}"),
        };
        // Nobody may read it: that is no reason to end the run.
        let _ = writeln!(std::io::stderr(), "{:>8.1} s {found}", at + seconds);
    }

    /// Lets something be printed above the bar.
    pub fn suspend(&self, print: impl FnOnce()) {
        match &self.bar {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    /// Shows how far the run is.
    pub fn show(&self, progress: &Progress) {
        let Some(bar) = &self.bar else {
            if let Some(interval) = &progress.interval {
                self.line(interval, progress.unit);
            }
            return;
        };
        bar.set_prefix(match progress.phase {
            Phase::Connect => "connecting",
            Phase::Preload => "preloading",
            Phase::WarmUp => "warming up",
            Phase::Measure => "measuring",
            Phase::Watch => "watching",
            Phase::Drain => "ending",
        });
        bar.set_position((progress.done * 1000.0) as u64);
        bar.set_message(format!(
            "{} replies, {} errors",
            progress.replies, progress.errors
        ));
    }

    /// Takes the bar away.
    pub fn clear(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

impl Default for Bar {
    fn default() -> Self {
        Self::new()
    }
}
