//! What a result must hold: `p99>5ms` fails a run whose 99th percentile is above five milliseconds.

use std::str::FromStr;

use crate::report::Report;
use crate::report::table::{grouped, micros};
use crate::requests::Request;

const RIGHT: &str = "expected MEASURE>VALUE or MEASURE<VALUE: p50, p90, p99, p99.9, max, mean, cpu or pause with a \
                     time (us, ms, s), rate with logins per second, lost with sessions, hit or never-back with users, \
                     or outage-p50 to outage-max with a time, \
                     and so after delivery- and notice-; such as 'p99>5ms' or 'rate<2000'";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Measure {
    P50,
    P90,
    P99,
    P999,
    Max,
    Mean,
    /// The target's CPU time for one login.
    Cpu,
    Rate,
    /// The longest of a mail session.
    Pause,
    /// Lost mail sessions.
    Lost,
    /// Users who were without service.
    Hit,
    NeverBack,
}

impl Measure {
    fn is_count(self) -> bool {
        matches!(self, Self::Lost | Self::Hit | Self::NeverBack)
    }

    fn is_of_histogram(self) -> bool {
        matches!(
            self,
            Self::P50 | Self::P90 | Self::P99 | Self::P999 | Self::Max | Self::Mean
        )
    }
}

const MEASURES: [(&str, Measure); 12] = [
    ("p50", Measure::P50),
    ("p90", Measure::P90),
    ("p99", Measure::P99),
    ("p99.9", Measure::P999),
    ("max", Measure::Max),
    ("mean", Measure::Mean),
    ("cpu", Measure::Cpu),
    ("rate", Measure::Rate),
    ("pause", Measure::Pause),
    ("lost", Measure::Lost),
    ("hit", Measure::Hit),
    ("never-back", Measure::NeverBack),
];

/// Whose times a percentile is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    /// The run's logins, or its mails if it has deliveries alone.
    Run,
    Outage,
    Delivery,
    Notice,
}

const PREFIXES: [(&str, Subject); 3] = [
    ("outage-", Subject::Outage),
    ("delivery-", Subject::Delivery),
    ("notice-", Subject::Notice),
];

/// A condition under which a run has failed.
#[derive(Clone, Debug, PartialEq)]
pub struct FailIf {
    measure: Measure,
    subject: Subject,
    above: bool,
    /// Microseconds, logins per second, sessions or users.
    limit: f64,
    text: String,
}

impl FailIf {
    /// Whether only a run that measures recovery has this figure.
    pub fn needs_recovery(&self) -> bool {
        self.subject == Subject::Outage || matches!(self.measure, Measure::Hit | Measure::NeverBack)
    }

    /// Why a result fails, if it does. What was not measured holds nothing.
    pub fn failure(&self, report: &Report) -> Option<String> {
        let recovery = report.recovery.as_ref();
        if recovery.is_none() && self.needs_recovery() {
            return Some(format!(
                "{}: no recovery was measured (--recovery)",
                self.text
            ));
        }
        let latency = match self.subject {
            Subject::Run => Some(&report.latency),
            Subject::Outage => recovery.map(|recovery| &recovery.latency),
            Subject::Delivery if report.plan.unit() == "mail" => Some(&report.latency),
            Subject::Delivery => report
                .deliveries
                .as_ref()
                .map(|deliveries| &deliveries.latency),
            Subject::Notice => report
                .request(Request::Notice)
                .map(|notices| &notices.latency),
        };
        let Some(latency) = latency else {
            return Some(format!("{}: there was none to measure", self.text));
        };
        let found = match self.measure {
            Measure::P50 => latency.p50,
            Measure::P90 => latency.p90,
            Measure::P99 => latency.p99,
            Measure::P999 => latency.p999,
            Measure::Max => latency.max,
            Measure::Mean => latency.mean,
            Measure::Cpu => match &report.target {
                Some(target) => target.cpu_us_per_lookup,
                None => return Some(format!("{}: no --pid was measured", self.text)),
            },
            Measure::Rate => report.per_second,
            Measure::Hit => recovery?.hit as f64,
            Measure::NeverBack => recovery?.never_back as f64,
            Measure::Pause => match report.sessions.as_ref().filter(|it| it.pauses.is_some()) {
                Some(sessions) => sessions.longest_pause,
                None => return Some(format!("{}: no session sent a command", self.text)),
            },
            Measure::Lost => match &report.sessions {
                Some(sessions) => sessions.lost as f64,
                None => return Some(format!("{}: there was no mail session", self.text)),
            },
        };
        if report.latency.count == 0 {
            return Some(format!("{}: nothing was measured", self.text));
        }
        let fails = if self.above {
            found > self.limit
        } else {
            found < self.limit
        };
        let shown = match self.measure {
            Measure::Rate => format!(
                "{} {}s/s",
                grouped(found.round() as u64),
                report.plan.unit()
            ),
            measure if measure.is_count() => grouped(found as u64),
            _ => micros(found),
        };
        fails.then(|| format!("{}: it is {shown}", self.text))
    }
}

impl FromStr for FailIf {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let at = text.find(['<', '>']).ok_or(RIGHT)?;
        let (name, limit) = (text[..at].trim(), text[at + 1..].trim());
        let prefixed = |(prefix, subject): (&str, _)| Some((name.strip_prefix(prefix)?, subject));
        let (bare, subject) = PREFIXES
            .into_iter()
            .find_map(prefixed)
            .unwrap_or((name, Subject::Run));
        let known = MEASURES.iter().find(|(known, measure)| {
            *known == bare && (subject == Subject::Run || measure.is_of_histogram())
        });
        let (_, measure) = known.ok_or_else(|| format!("there is no {name:?}; {RIGHT}"))?;
        let number_ends = limit.find(|letter: char| !letter.is_ascii_digit() && letter != '.');
        let (number, unit) = limit.split_at(number_ends.unwrap_or(limit.len()));
        let is_time = *measure != Measure::Rate && !measure.is_count();
        let factor = match (unit.trim(), measure) {
            ("" | "/s", Measure::Rate) => 1.0,
            ("", _) if measure.is_count() => 1.0,
            ("us" | "µs", _) if is_time => 1.0,
            ("ms", _) if is_time => 1e3,
            ("s", _) if is_time => 1e6,
            _ => {
                return Err(format!(
                    "{limit:?} is not a valid value for {name}; {RIGHT}"
                ));
            }
        };
        let number = number.parse::<f64>().map_err(|_| RIGHT)?;
        Ok(Self {
            measure: *measure,
            subject,
            above: text.as_bytes()[at] == b'>',
            limit: number * factor,
            text: text.trim().to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_have_their_units() {
        let read = |text: &str| {
            text.parse::<FailIf>()
                .map(|it| (it.measure, it.above, it.limit))
        };
        assert_eq!(read("p99>5ms"), Ok((Measure::P99, true, 5000.0)));
        assert_eq!(read(" p99.9 > 1.5 s"), Ok((Measure::P999, true, 1.5e6)));
        assert_eq!(read("cpu>12µs"), Ok((Measure::Cpu, true, 12.0)));
        assert_eq!(read("rate<2000"), Ok((Measure::Rate, false, 2000.0)));
        for wrong in [
            "", "p99", "p98>5ms", "p99>5", "p99>ms", "rate<5ms", "p99=5ms", "p99>-5ms",
        ] {
            let error = read(wrong).unwrap_err();
            assert!(error.contains("expected MEASURE>VALUE"), "{wrong}: {error}");
        }
    }
}
