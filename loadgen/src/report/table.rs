//! A result as a table for people.

use std::fmt;

use super::{Bottleneck, GeneratorUse, Report};
use crate::check::Backend;
use crate::latency::Percentiles;
use crate::plan::{Connections, Load, Plan, Popularity, Users};
use crate::process::ProcessUse;
use homing_wire::words::counted;

/// Names of percentiles in tables, and in JSON.
pub(crate) const PERCENTILES: [(&str, &str); 5] = [
    ("p50", "p50"),
    ("p90", "p90"),
    ("p99", "p99"),
    ("p99.9", "p999"),
    ("max", "max"),
];
/// A shorter time without an answer is in the latencies for all to see.
const SILENCE_SHOWN: f64 = 1.0;
/// A list of more backends, targets or tags shows only its extremes, so that the table fits a screen. JSON has all.
const MAX_ROWS: usize = 6;

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(partial) = self.partial() {
            writeln!(f, "{partial}\n")?;
        }
        self.write_load(f)?;
        self.write_latency(f)?;
        self.write_sessions(f)?;
        self.write_deliveries(f)?;
        if let Some(recovery) = &self.recovery {
            write!(f, "{recovery}")?;
        }
        self.write_groups(f)?;
        self.write_use(f)?;
        self.write_checks(f)
    }
}

impl Report {
    fn write_load(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Plan {
            connections,
            in_flight,
            ..
        } = self.plan;
        let shape = match self.plan.lifetime {
            Connections::Kept => format!(
                "{connections} x {in_flight} in flight",
                connections = counted(connections, "connection")
            ),
            _ if self.plan.unit() == "mail" => format!("{connections} deliveries at a time"),
            Connections::PerLogin => format!("one connection per login, {connections} at a time"),
        };
        let units = format!("{}s", self.plan.unit());
        let pace = match self.plan.load {
            Load::Closed => "closed loop".to_owned(),
            Load::Open { rate } => format!("open loop, {rate} {units}/s"),
            Load::Ramp { from, to } => format!("open loop, {from} to {to} {units}/s"),
            Load::Storm { within } => format!("storm, all users within {within:?}"),
        };
        let targets = &self.plan.targets;
        let mut kinds: Vec<_> = targets.iter().map(|target| target.kind()).collect();
        kinds.sort_unstable();
        kinds.dedup();
        writeln!(
            f,
            "targets         {} ({})",
            targets.len(),
            kinds.join(", ")
        )?;
        writeln!(f, "load            {shape}, {pace}")?;
        self.write_users(f)?;
        let (lookups, seconds) = (grouped(self.lookups), self.seconds);
        write!(f, "{units:<15} {lookups} in {seconds:.2} s")?;
        if self.lookups < self.begun {
            let share = self.lookups as f64 / self.begun as f64 * 100.0;
            write!(f, ", {share:.1} % of {} were answered", grouped(self.begun))?;
        }
        let rate = self.per_second.round() as u64;
        writeln!(f, "\n{:<15} {}", units + "/s", grouped(rate))
    }

    fn write_users(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plan = &self.plan;
        let who = match plan.users {
            Users::Known { count, .. } => format!("{} known", grouped(count.into())),
            Users::New { first } => format!("new only, from number {first}"),
        };
        write!(f, "users           {who}")?;
        if let Popularity::Zipf { exponent } = plan.popularity {
            write!(f, ", Zipf {exponent}")?;
        }
        if plan.new_share > 0.0 {
            write!(f, ", {} % new ones", plan.new_share * 100.0)?;
        }
        if plan.devices > 1 {
            write!(f, ", {} devices each", plan.devices)?;
        }
        if plan.is_mail() && !plan.session.hold.is_zero() {
            write!(f, ", sessions held {:?}", plan.session.hold)?;
        }
        writeln!(f)
    }

    fn write_latency(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Percentiles {
            p50,
            p90,
            p99,
            p999,
            max,
            ..
        } = self.latency;
        for ((name, _), value) in PERCENTILES.iter().zip([p50, p90, p99, p999, max]) {
            writeln!(f, "latency {name:<7} {}", micros(value))?;
        }
        for phase in self.groups.iter().filter(|group| group.by == "phase") {
            write_percentiles(f, &format!("  {}", phase.name), &phase.latency)?;
        }
        for kind in self.requests().filter(|_| self.sessions.is_none()) {
            write_percentiles(f, &format!("  {}", kind.name), &kind.latency)?;
        }
        if self.silence_seconds >= SILENCE_SHOWN {
            let silence = micros(self.silence_seconds * 1e6);
            writeln!(f, "no answer for   {silence}, at the longest")?;
        }
        Ok(())
    }

    /// Latencies by outcome, target, tag and handshake, where there are several.
    fn write_groups(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for by in ["outcome", "target", "tag", "handshake"] {
            let mut groups: Vec<_> = self.groups.iter().filter(|group| group.by == by).collect();
            if groups.len() < 2 {
                continue;
            }
            let mut title = format!("by {by}");
            if groups.len() > MAX_ROWS {
                title = format!("{title}: slowest of {}", groups.len());
                groups.sort_by(|one, other| other.latency.p99.total_cmp(&one.latency.p99));
                groups.truncate(MAX_ROWS);
            }
            writeln!(
                f,
                "\n{:<28} {:>10} {:>10} {:>10} {:>10}",
                title,
                format!("{}s", self.plan.unit()),
                "p50",
                "p99",
                "max"
            )?;
            for group in groups {
                let Percentiles {
                    count,
                    p50,
                    p99,
                    max,
                    ..
                } = group.latency;
                let (p50, p99, max) = (micros(p50), micros(p99), micros(max));
                let (name, count) = (&group.name, grouped(count));
                writeln!(f, "{name:<28} {count:>10} {p50:>10} {p99:>10} {max:>10}")?;
            }
            writeln!(f)?;
        }
        Ok(())
    }

    fn write_use(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = self.plan.unit();
        if let Some(target) = &self.target {
            let ProcessUse {
                pids,
                name,
                cpu_us_per_lookup,
                cpu_share,
                ..
            } = target;
            writeln!(
                f,
                "target CPU      {cpu_us_per_lookup:.3} µs a {unit}, {:.0} % of a CPU ({name}, {})",
                cpu_share * 100.0,
                match pids.as_slice() {
                    [pid] => format!("process {pid}"),
                    _ => format!("{} processes", pids.len()),
                }
            )?;
            let megabytes = |bytes: u64| bytes as f64 / 1e6;
            let (start, end) = (megabytes(target.rss_start), megabytes(target.rss_end));
            write!(f, "target memory   {start:.1} MB before, {end:.1} MB after")?;
            match target.bytes_per_new_user {
                Some(bytes) => writeln!(f, ", {bytes:.1} bytes a new user")?,
                None => writeln!(f)?,
            }
        }
        let GeneratorUse {
            cpu_us_per_lookup,
            cpu_share,
            ..
        } = self.generator;
        let share = cpu_share * 100.0;
        writeln!(
            f,
            "generator CPU   {cpu_us_per_lookup:.3} µs a {unit}, {share:.0} % of a CPU, {}",
            counted(self.plan.threads, "thread")
        )?;
        self.write_bottleneck(f)
    }

    pub(super) fn write_bottleneck(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = self.plan.unit();
        if let Some(late) = &self.generator.late {
            writeln!(
                f,
                "sent late       p50 {}, p99 {}, max {}",
                micros(late.p50),
                micros(late.p99),
                micros(late.max)
            )?;
        }
        if self.generator.held_back > 0 {
            let count = grouped(self.generator.held_back);
            let what = match self.plan.lifetime {
                Connections::Kept => "connection or slot (--connections, --in-flight)",
                _ if unit == "mail" => "connection (--connections; in a mixed day --senders)",
                Connections::PerLogin => "connection (--connections)",
            };
            writeln!(
                f,
                "held back       {count} {unit}s waited for a free {what}"
            )?;
        }
        match self.generator.bottleneck {
            Bottleneck::No => Ok(()),
            Bottleneck::Target => writeln!(
                f,
                "                the TARGET stood still or was gone, and {unit}s piled up behind that"
            ),
            Bottleneck::Plan => {
                let most = u64::from(self.plan.connections) * u64::from(self.plan.in_flight);
                writeln!(
                    f,
                    "                the PLAN's limit was reached: the target never had more than {} {unit}s at a time",
                    grouped(most)
                )
            }
            Bottleneck::Generator => {
                writeln!(
                    f,
                    "                the GENERATOR was the bottleneck, not the target, for these {unit}s"
                )
            }
            Bottleneck::Machine => writeln!(
                f,
                "                OTHER PROGRAMS had the CPU for {:.0} % of the time while the generator \
                 was ready: rate and latency are the machine's, not the target's",
                self.generator.starved_share * 100.0
            ),
            Bottleneck::Perhaps => writeln!(
                f,
                "                the generator was busy all the time: give --pid to see if it was the bottleneck"
            ),
        }
    }

    fn write_backends(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut backends: Vec<_> = self.backends.iter().collect();
        let count = backends.len();
        if count == 0 {
            return Ok(());
        }
        writeln!(f, "\nbackend                           users      logins")?;
        if count > MAX_ROWS {
            backends.sort_by_key(|backend| std::cmp::Reverse(backend.users));
            backends.drain(MAX_ROWS / 2..count - MAX_ROWS / 2);
        }
        for (
            row,
            Backend {
                host,
                users,
                lookups,
            },
        ) in backends.into_iter().enumerate()
        {
            if count > MAX_ROWS && row == MAX_ROWS / 2 {
                writeln!(
                    f,
                    "... {} more between these; --json has all",
                    count - MAX_ROWS
                )?;
            }
            writeln!(
                f,
                "{host:<28} {:>10} {:>11}",
                grouped(*users),
                grouped(*lookups)
            )?;
        }
        Ok(())
    }

    fn write_checks(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_backends(f)?;
        if self.plan.unit() == "mail" {
            writeln!(f)?;
        } else if !self.plan.expects_host() {
            writeln!(
                f,
                "\nwhich backend a user is on was not reported and is NOT CHECKED"
            )?;
        } else if self.plan.session.recovery.is_some() {
            writeln!(
                f,
                "\nchanged their backend: {} of {} users",
                grouped(self.users_moved),
                grouped(self.users)
            )?;
        } else {
            writeln!(f)?;
            write_same_backend(f, self.users_seen_twice, self.users_moved)?;
        }
        self.write_arrivals(f)?;
        self.write_errors("", f)
    }

    /// `part` stands before each line's text.
    pub(super) fn write_errors(&self, part: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.retries.total() > 0 {
            let retries = &self.retries;
            writeln!(
                f,
                "{part}tried again: {} ({} temporary failures, {} disconnected, {} not connected, {} timed out)",
                grouped(retries.total()),
                retries.temporary_failure,
                retries.disconnected,
                retries.not_connected,
                retries.timed_out
            )?;
        }
        if self.refused_as_planned > 0 {
            writeln!(
                f,
                "refused as planned: {}",
                grouped(self.refused_as_planned)
            )?;
        }
        for (kind, count) in self.errors.by_kind().iter().filter(|(_, count)| *count > 0) {
            writeln!(f, "ERROR {part}{kind}: {}", grouped(*count))?;
        }
        for reply in &self.refusals {
            writeln!(f, "{part}refused with: {reply}")?;
        }
        self.write_session_errors(f)?;
        if self.ended.is_the_targets() {
            writeln!(f, "ERROR {part}{}", self.ended.explained(&self.plan))?;
        }
        if self.lookups == 0 {
            writeln!(f, "ERROR {part}nothing was measured")?;
        }
        let notes = self.notes.iter();
        notes
            .into_iter()
            .try_for_each(|note| writeln!(f, "NOTE {part}{note}"))
    }
}

/// The check that each user has one backend. A user who was seen once says nothing about it.
pub(crate) fn write_same_backend(
    f: &mut fmt::Formatter<'_>,
    seen_twice: u64,
    moved: u64,
) -> fmt::Result {
    if seen_twice == 0 {
        return writeln!(
            f,
            "no user was seen twice, so whether each has one backend is NOT CHECKED"
        );
    }
    let (stayed, all) = (
        grouped(seen_twice.saturating_sub(moved)),
        grouped(seen_twice),
    );
    writeln!(
        f,
        "same user, same backend: {stayed} of {all} who were seen twice"
    )
}

/// One line of the table for a histogram.
pub(crate) fn write_percentiles(
    f: &mut fmt::Formatter<'_>,
    name: &str,
    latency: &Percentiles,
) -> fmt::Result {
    let [p50, p99, max] = [latency.p50, latency.p99, latency.max].map(micros);
    let count = grouped(latency.count);
    writeln!(f, "{name:<15} p50 {p50}, p99 {p99}, max {max} ({count})")
}

/// 1234567 as 1,234,567.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

pub(crate) fn micros(value: f64) -> String {
    match value {
        0.0..1000.0 => format!("{value:.1} µs"),
        1000.0..1e6 => format!("{:.2} ms", value / 1000.0),
        _ => format!("{:.2} s", value / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_for_people() {
        assert_eq!(grouped(0), "0");
        assert_eq!(grouped(999), "999");
        assert_eq!(grouped(1_234_567), "1,234,567");
        assert_eq!(micros(12.34), "12.3 µs");
        assert_eq!(micros(12_340.0), "12.34 ms");
        assert_eq!(micros(1.5e6), "1.50 s");
    }
}
