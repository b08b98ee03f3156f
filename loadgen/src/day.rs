//! A mixed day: sessions and deliveries as two runs side by side, and then a third that checks the mailboxes.
//!
//! The deliveries have a thread of their own, so that a large message does not delay the time of a notice.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use crate::clock;
use crate::delivery::ledger::Ledger;
use crate::engine::threads;
use crate::error::Error;
use crate::plan::Plan;
use crate::report::{Progress, Report};
use crate::workload::nanos;

/// How often the thread of the deliveries looks at the sessions while it waits for them.
const POLL: Duration = Duration::from_millis(20);

pub(crate) fn run(
    plan: &Plan,
    stop: &AtomicBool,
    progress: &mut dyn FnMut(&Progress),
) -> Result<Report, Error> {
    let ledger = Arc::new(Ledger::new(
        plan.users.known().unwrap_or(0),
        plan.mail.recipients,
    ));
    let run_part = |part: &Plan, stop: &AtomicBool, progress: &mut dyn FnMut(&Progress)| {
        Report::new(part, threads::run(part, Some(&ledger), stop, progress)?)
    };
    let have_sessions_ended = AtomicBool::new(false);
    let deliver = || {
        let is_ready = || ledger.ready_threads() == plan.threads;
        wait(plan.time_limit, &have_sessions_ended, is_ready);
        let deliveries = is_ready()
            .then(|| run_part(&plan.deliveries_part(), &have_sessions_ended, &mut |_| {}));
        wait(plan.mail.timeout, &have_sessions_ended, || {
            !ledger.awaits_mail()
        });
        ledger.close();
        deliveries.transpose()
    };
    let (sessions, deliveries) = thread::scope(|scope| {
        let sender = thread::Builder::new().spawn_scoped(scope, deliver);
        let sender = sender.map_err(Error::kernel("cannot start a thread"))?;
        let sessions = run_part(&plan.sessions_part(), stop, progress);
        have_sessions_ended.store(true, Relaxed);
        let deliveries = sender
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok((sessions?, deliveries?))
    })?;
    let mut report = sessions.with_deliveries(plan, deliveries);
    if let Some(part) = plan.check_part() {
        let check = (!stop.load(Relaxed)).then(|| run_part(&part, stop, &mut |_| {}));
        report.add_check(ledger.arrivals(), check);
    }
    Ok(report)
}

fn wait(limit: Duration, stop: &AtomicBool, is_done: impl Fn() -> bool) {
    let deadline = clock::now() + nanos(limit);
    while clock::now() < deadline && !stop.load(Relaxed) && !is_done() {
        thread::sleep(POLL);
    }
}
