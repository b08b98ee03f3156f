//! Runs one event loop in each thread, and adds up what they have measured.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;

use super::Engine;
use crate::delivery::ledger::Ledger;
use crate::ended::Ended;
use crate::error::Error;
use crate::outcome::Outcome;
use crate::pin::{allowed_cpus, pin_this_thread, run_on};
use crate::plan::Plan;
use crate::report::Progress;
use crate::team::{Share, Team};

/// Executes a plan that has either sessions, deliveries or lookups. The calling thread is the first of its threads.
pub(crate) fn run(
    plan: &Plan,
    ledger: Option<&Arc<Ledger>>,
    stop: &AtomicBool,
    progress: &mut dyn FnMut(&Progress),
) -> Result<Outcome, Error> {
    let threads = plan.threads;
    let mut team = Team::new(threads);
    team.ledger = ledger.cloned();
    let team = &Arc::new(team);
    if threads == 1 {
        plan.pin.map(pin_this_thread).transpose()?;
        return Engine::new(plan, team, Share::WHOLE)?.run(stop, progress);
    }
    let allowed = allowed_cpus()?;
    let cpus = choose_cpus(plan, &allowed)?;
    // Before the others: they need its stub auth server, and the shell of --exec must not be pinned.
    let first = Engine::new(plan, team, Share { index: 0, threads })?;
    pin_this_thread(cpus[0])?;
    let give_up = |error: &Error| team.cut_short(Ended::Failed(error.to_string()));
    let work = &|index: u32| {
        pin_this_thread(cpus[index as usize])?;
        Engine::new(plan, team, Share { index, threads })?.run(stop, &mut |_| {})
    };
    let outcome = thread::scope(|scope| {
        let mut others = Vec::new();
        for index in 1..threads {
            let spawned = thread::Builder::new()
                .spawn_scoped(scope, move || work(index).inspect_err(give_up));
            others.push(
                spawned
                    .map_err(Error::kernel("cannot start a thread"))
                    .inspect_err(give_up)?,
            );
        }
        let mut outcome = first.run(stop, progress)?;
        for other in others {
            outcome.add(
                other
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?,
            )?;
        }
        outcome.ended = team.early_end().unwrap_or(Ended::AsPlanned);
        Ok(outcome)
    });
    // The next run of a search chooses among them again.
    run_on(&allowed)?;
    outcome
}

/// The allowed CPUs from `--pin` on. Threads spin before a login is due, so two on one CPU would delay each other.
fn choose_cpus(plan: &Plan, allowed: &[usize]) -> Result<Vec<usize>, Error> {
    let lowest = plan.pin.unwrap_or(0);
    let cpus: Vec<_> = allowed
        .iter()
        .copied()
        .filter(|cpu| *cpu >= lowest)
        .collect();
    if cpus.len() < plan.threads as usize {
        return Err(Error::Plan {
            setting: "--threads",
            problem: format!(
                "{} threads need as many CPUs, and this process may use {} from CPU {lowest} on",
                plan.threads,
                cpus.len()
            ),
            right: "fewer threads, or a lower --pin",
        });
    }
    Ok(cpus)
}
