//! The highest rate at which a target holds what it must.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::ended::Ended;
use crate::error::Error;
use crate::objective::FailIf;
use crate::plan::{Amount, Load, Plan, Users};
use crate::report::table::{grouped, micros};
use crate::report::{Bottleneck, Progress, Report, Tried};
use crate::requests::Request;

/// The search ends when the highest rate that held and the lowest that did not are as close as this.
const CLOSE: f64 = 1.05;
/// Runs of one search: from one login a second to the highest rate of a plan it needs 27 to double, and 5.
const MAX_RUNS: usize = 40;
const RATES: std::ops::RangeInclusive<f64> = 1.0..=1e8;

/// One run of a search.
#[derive(Clone, Debug)]
pub struct Step {
    /// Logins per second, or mails if the plan has deliveries.
    pub rate: f64,
    /// Why the rate did not hold; empty if it did.
    pub failures: Vec<String>,
    /// The run.
    pub report: Report,
}

impl Step {
    /// The part of the run whose rate is searched.
    fn paced(&self) -> &Report {
        self.report.deliveries.as_deref().unwrap_or(&self.report)
    }

    /// What the rate is of: `login` or `mail`.
    pub fn unit(&self) -> &'static str {
        self.paced().plan.unit()
    }

    fn tried(&self) -> Tried {
        let paced = self.paced();
        Tried {
            rate: self.rate,
            per_second: paced.per_second,
            latency: paced.latency,
            notice: self
                .report
                .request(Request::Notice)
                .map(|notices| notices.latency),
            cpu_us: paced.target.as_ref().map(|target| target.cpu_us_per_lookup),
            failures: self.failures.clone(),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let latency = &self.paced().latency;
        let rate = grouped(self.rate.round() as u64);
        write!(
            f,
            "{rate:>12} {}s/s  p50 {:>9}",
            self.unit(),
            micros(latency.p50)
        )?;
        write!(
            f,
            "  p99 {:>9}  max {:>9}  ",
            micros(latency.p99),
            micros(latency.max)
        )?;
        if self.failures.is_empty() {
            return write!(f, "holds");
        }
        write!(f, "fails: {}", self.failures.join("; "))
    }
}

/// Rates that held and did not.
#[derive(Clone, Copy, Debug, Default)]
struct Bounds {
    held: Option<f64>,
    failed: Option<f64>,
}

impl Bounds {
    fn note(&mut self, rate: f64, held: bool) {
        *(if held {
            &mut self.held
        } else {
            &mut self.failed
        }) = Some(rate);
    }

    /// What to try next: twice or half as much until the limit is between two rates, then their middle.
    fn next(self) -> Option<f64> {
        let next = match (self.held, self.failed) {
            (Some(held), Some(failed)) if failed / held <= CLOSE => return None,
            (Some(held), Some(failed)) => (held * failed).sqrt(),
            (Some(held), None) => held * 2.0,
            (None, Some(failed)) => failed / 2.0,
            (None, None) => return None,
        };
        // For people. Below a hundred a whole number could be a rate that was tried.
        let next = if next < 100.0 {
            (next * 100.0).round() / 100.0
        } else {
            next.round()
        };
        RATES.contains(&next).then_some(next)
    }
}

/// Runs a plan at one rate after the other, beginning with the plan's own. In a mixed day that is the rate of mails.
/// `each` gets every run.
///
/// The answer is the run with the highest rate that held, or else the last one. Its report has all rates that were
/// tried, and is partial if the search was stopped. `None`: the search was stopped in its first run.
pub fn search(
    plan: &Plan,
    conditions: &[FailIf],
    stop: &AtomicBool,
    mut progress: impl FnMut(&Progress),
    mut each: impl FnMut(&Step),
) -> Result<Option<Step>, Error> {
    let rate = match (plan.mail.rate, plan.load, plan.amount) {
        (Some(rate), ..) | (None, Load::Open { rate }, Amount::Time(_)) => rate,
        _ => {
            return Err(Error::Plan {
                setting: "search",
                problem: "the search chooses the rate".to_owned(),
                right: "--rate for the first run and --seconds for each, without --ramp-to, --storm and --lookups; or a \
                        mixed day with its first --mail-rate",
            });
        }
    };
    let (mut plan, mut bounds, mut best) = (plan.clone(), Bounds::default(), None::<Step>);
    let (mut next, mut tried) = (Some(rate), Vec::new());
    for _ in 0..MAX_RUNS {
        let Some(rate) = next else { break };
        match &mut plan.mail.rate {
            Some(mail_rate) => *mail_rate = rate,
            None => plan.load = Load::Open { rate },
        }
        let report = crate::run_until(&plan, stop, &mut progress)?;
        if stop.load(Ordering::Relaxed) {
            break;
        }
        follow(&mut plan.users, report.begun);
        let step = Step {
            rate,
            failures: failures(&report, conditions),
            report,
        };
        each(&step);
        let held = step.failures.is_empty();
        bounds.note(rate, held);
        tried.push(step.tried());
        if held || bounds.held.is_none() {
            best = Some(step);
        }
        next = bounds.next();
    }
    tried.sort_by(|one, other| one.rate.total_cmp(&other.rate));
    if let Some(best) = &mut best {
        if stop.load(Ordering::Relaxed) {
            (best.report.complete, best.report.ended) = (false, Ended::Interrupted);
        }
        best.report.passed &= best.failures.is_empty() && best.report.complete;
        best.report.search = tried;
    }
    Ok(best)
}

/// The next run's users: known ones are known by now, and new ones must be others.
fn follow(users: &mut Users, begun: u64) {
    match users {
        Users::Known { preload, .. } => *preload = false,
        // Those of the warm-up as well: it is no longer than the run.
        Users::New { first } => {
            let used = begun.saturating_mul(2).saturating_add(1);
            *first = first.saturating_add(u32::try_from(used).unwrap_or(u32::MAX));
        }
    }
}

fn failures(report: &Report, conditions: &[FailIf]) -> Vec<String> {
    let mut failures: Vec<_> = conditions
        .iter()
        .filter_map(|condition| condition.failure(report))
        .collect();
    failures.extend(report.failures());
    let paced = report.deliveries.as_deref().unwrap_or(report);
    if !failures.is_empty() && paced.generator.bottleneck == Bottleneck::Generator {
        failures.push("the GENERATOR was the bottleneck: the target may do more".to_owned());
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_found_from_below_and_from_above() {
        for (first, limit) in [(1000.0, 37_000.0), (1e6, 37_000.0), (36_999.0, 37_000.0)] {
            let (mut bounds, mut next, mut runs) = (Bounds::default(), Some(first), 0);
            while let Some(rate) = next {
                bounds.note(rate, rate <= limit);
                next = bounds.next();
                runs += 1;
            }
            let found = bounds.held.unwrap();
            assert!(found <= limit && found * CLOSE >= limit, "{found}");
            assert!(runs <= 13, "{runs}");
        }
        let mut never = Bounds::default();
        never.note(1.5, false);
        assert_eq!(never.next(), None, "less than one login a second");
    }
}
