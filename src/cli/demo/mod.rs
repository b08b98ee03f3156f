//! `homing demo`: a tour of a tier on loopback, with nothing installed and not as root.
//!
//! The proxies are real processes of `homing run`. Backends and clients are threads of this process.
//!
//! | module | what |
//! |---|---|
//! | `tour` | what happens, what is checked, and what is printed |
//! | `serve`, `dashboard` | `--serve`: the tier goes on under light load; its HTTP listener and token |
//! | `tier` | the three proxies and their backends, running |
//! | `proxy` | one proxy: its configuration file, and questions to its admin socket |
//! | `command` | an operator's command, run as a process |
//! | `backends` | the built-in IMAP and LMTP servers |
//! | `client`, `sessions` | a mail client and an MTA; the sessions that stay open through the tour |
//! | `load` | plans for the load generator |
//! | `supervisor` | the process that starts the proxies, and cleans up however the demo ends |
//! | `directory`, `port` | the demo's files and ports, which no other program has |
//! | `check`, `error` | checks and their deadline; why the demo fails |

mod backends;
mod check;
mod client;
mod command;
mod dashboard;
mod directory;
mod error;
mod load;
mod port;
mod proxy;
mod serve;
mod sessions;
mod supervisor;
mod tier;
mod tour;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};

use clap::Args;
use nix::sys::signal::{SigSet, Signal};

use error::{DemoError, cannot};
use homing_os::privileges;
use homing_os::threads::{self, Cpus};
use supervisor::Supervisor;
use tier::Tier;

pub(crate) use supervisor::process::supervise;

/// A shell reports the end by a signal as this plus the signal's number.
const SIGNALLED: u8 = 128;

#[derive(Args, Clone, Copy)]
pub struct DemoArgs {
    /// How many lookups to make, as Dovecot's login processes do; and an IMAP login for each hundred, up to 4,000.
    #[arg(long, default_value_t = 400_000, value_parser = clap::value_parser!(u64).range(1..))]
    logins: u64,
    /// How many users make them.
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..))]
    users: u32,
    /// Make no lookups, and then keep the tier running under light load, with its dashboard and admin sockets, until interrupted.
    #[arg(long)]
    serve: bool,
}

/// What the main thread waits for.
enum Event {
    /// The tour has passed, and `--serve` goes on. A signal is the regular end from now on.
    Serving,
    /// The tour's thread has ended.
    Finished(Result<(), DemoError>),
    /// SIGINT or SIGTERM.
    Interrupted(Signal),
}

/// Runs the demo. Its processes and files are gone when this returns.
pub fn demo(args: DemoArgs) -> ExitCode {
    let supervisor = match start_supervisor() {
        Ok(supervisor) => Arc::new(supervisor),
        Err(error) => return error.report(),
    };
    let status = run(args, &supervisor).unwrap_or_else(|error| {
        let status = error.report();
        for line in supervisor.directory().last_log_lines() {
            eprintln!("{line}");
        }
        status
    });
    supervisor.stop();
    status
}

/// Call it while the process has one thread: threads inherit the blocked signals and the user.
fn start_supervisor() -> Result<Supervisor, DemoError> {
    ending_signals()
        .thread_block()
        .map_err(cannot("block signals"))?;
    let supervisor = Supervisor::start()?;
    leave_root()?;
    Ok(supervisor)
}

fn ending_signals() -> SigSet {
    SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM])
}

/// Makes a process of root's one of `nobody`. The user `homing` would have access to the files of a real Homing.
fn leave_root() -> Result<(), DemoError> {
    if privileges::is_root() {
        privileges::drop("nobody", None)?;
    }
    Ok(())
}

/// Waits for the end of the tour or for a signal. The tour has a thread of its own, so that none of its waits delays
/// the end.
fn run(args: DemoArgs, supervisor: &Arc<Supervisor>) -> Result<ExitCode, DemoError> {
    let (events, inbox) = mpsc::channel();
    watch_signals(events.clone())?;
    let supervisor = Arc::clone(supervisor);
    let guide = move || {
        let work = AssertUnwindSafe(|| tour_and_serve(args, &supervisor, &events));
        let result = catch_unwind(work).unwrap_or(Err(DemoError::Panicked));
        // The main thread may have had a signal.
        let _ = events.send(Event::Finished(result));
    };
    threads::spawn("demo-tour", Cpus::All, guide).map_err(cannot("start a thread"))?;
    let mut is_serving = false;
    for event in inbox {
        match event {
            Event::Serving => is_serving = true,
            Event::Finished(result) => return result.map(|()| ExitCode::SUCCESS),
            Event::Interrupted(_) if is_serving => return Ok(ExitCode::SUCCESS),
            Event::Interrupted(signal) => return Ok(ExitCode::from(SIGNALLED + signal as u8)),
        }
    }
    Err(DemoError::Panicked)
}

fn watch_signals(events: Sender<Event>) -> Result<(), DemoError> {
    let watch = move || {
        if let Ok(signal) = ending_signals().wait() {
            // The tour may have ended.
            let _ = events.send(Event::Interrupted(signal));
        }
    };
    threads::spawn("demo-signals", Cpus::All, watch).map_err(cannot("start a thread"))?;
    Ok(())
}

fn tour_and_serve(
    args: DemoArgs,
    supervisor: &Supervisor,
    events: &Sender<Event>,
) -> Result<(), DemoError> {
    let tier = Tier::start(supervisor, args.serve)?;
    tour::run(&tier, args)?;
    let Some(dashboard) = tier.dashboard() else {
        println!(
            "\nAll checks passed. `homing demo --serve` keeps this tier running, with its dashboard."
        );
        return Ok(());
    };
    // The main thread may have had a signal.
    let _ = events.send(Event::Serving);
    serve::run(&tier, dashboard)
}
