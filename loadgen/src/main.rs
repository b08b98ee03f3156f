//! The command line.

#[path = "cli/mock/mod.rs"]
mod mock;

#[path = "cli/options.rs"]
mod options;

#[path = "cli/outputs.rs"]
mod outputs;

use std::fmt::Display;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::{Args, CommandFactory, Parser, Subcommand};
#[cfg(feature = "pictures")]
use loadgen::picture;
use loadgen::{Bar, Error, Phase, Report, Saved, StubAuth, compare};
use options::{Run, Stub};
use outputs::{Distributions, Output};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

/// A check did not hold.
const FAILED: u8 = 1;
/// The run could not be made.
const UNUSABLE: u8 = 2;

#[derive(Parser)]
#[command(
    version,
    about = "Drives mail proxies with sessions and deliveries, and directors with lookups. Checks every reply, and measures"
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Drive a mail proxy or a director.
    Run(Box<Run>),
    /// Look for the highest rate at which no --fail-if holds and no check fails. The first run has --rate, or 1,000
    /// a second, and each lasts --seconds; in a mixed day the search varies --mail-rate. Files get the run with the
    /// highest rate, and --json and --picture all rates that were tried.
    Search(Box<Run>),
    /// Add up results of several generators that drove one service at the same time.
    Merge(MergeArgs),
    /// Draw results that --json wrote on one sheet. Those of searches show latency against rate.
    #[cfg(feature = "pictures")]
    Plot {
        /// The sheet: .svg or .png.
        #[arg(long, short, value_name = "FILE")]
        output: PathBuf,
        /// The results.
        #[arg(required = true, value_name = "RESULT.json")]
        results: Vec<PathBuf>,
    },
    /// Compare two targets by pairs of runs, made alternately with the same settings.
    Compare {
        /// Exit with 1 if B is worse than A by more than this: fewer logins a second, or a higher mean, p50, p90, p99 or
        /// CPU time a login. With several pairs the whole confidence interval must be beyond it.
        #[arg(long, value_name = "PERCENT")]
        fail_if_worse: Option<f64>,
        /// The results: A.json B.json, and more pairs of them; or two directories, one with the results
        /// of A, one with those of B.
        #[arg(required = true, num_args = 2.., value_name = "RESULT")]
        results: Vec<PathBuf>,
    },
    /// Serve as auth server behind a director: any user, any password, always proxied.
    StubAuth {
        #[command(flatten)]
        stub: Stub,
        /// End after this many seconds.
        #[arg(long, default_value_t = 3600)]
        seconds: u64,
    },
    /// Serve as IMAP backends that accept any password but `wrong-…`, and do no work. For test networks only.
    MockBackends(mock::MockArgs),
    /// Kill, freeze or resume running mock backends, or ask whether a user was on two of them at once.
    MockControl(mock::ControlArgs),
    /// Write the manual pages into a directory.
    #[command(hide = true)]
    Man { directory: PathBuf },
}

#[derive(Args)]
struct MergeArgs {
    /// The result, as `run --json` writes it; for `compare` and `plot`.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// All latencies as a percentile distribution of HdrHistogram.
    #[arg(long, value_name = "FILE")]
    hgrm: Option<PathBuf>,
    /// All latencies as an interval log of HdrHistogram. The clocks of the generators must agree.
    #[arg(long, value_name = "FILE")]
    hlog: Option<PathBuf>,
    /// Each phase of a login, each command and the time without service, in the format of --hgrm.
    #[arg(long, value_name = "DIRECTORY")]
    hgrm_dir: Option<PathBuf>,
    /// The results.
    #[arg(required = true, num_args = 2.., value_name = "RESULT.json")]
    results: Vec<PathBuf>,
}

/// Whether the parent wants a signal to be ignored, as `nohup` does.
fn is_ignored(signal: i32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.unwrap_or(0) >> (signal - 1) & 1 == 1
}

/// Set by the first Ctrl-C, SIGTERM or end of the terminal. The second ends the process at once.
fn stop_by_signal() -> Result<Arc<AtomicBool>, Error> {
    let stop = Arc::new(AtomicBool::new(false));
    let signals = [SIGINT, SIGTERM, SIGHUP].into_iter();
    for signal in signals.filter(|signal| !is_ignored(*signal)) {
        signal_hook::flag::register_conditional_default(signal, Arc::clone(&stop))
            .and_then(|_| signal_hook::flag::register(signal, Arc::clone(&stop)))
            .map_err(|source| Error::Kernel {
                what: "cannot install signal handlers",
                source,
            })?;
    }
    Ok(stop)
}

/// Prints a result. It is no error that nobody reads it any more. What cannot be written there goes to the other
/// stream.
fn print(text: &impl Display) {
    let mut out = io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            eprintln!("{text}\nloadgen: cannot write to standard output: {error}");
        }
        _ => {}
    }
}

/// The files that are asked for.
struct Files {
    json: Option<Output>,
    hgrm: Option<Output>,
    hlog: Option<Output>,
    pause_hgrm: Option<Output>,
    hgrm_dir: Option<Distributions>,
    #[cfg(feature = "pictures")]
    picture: Option<(Output, picture::Format)>,
}

impl Files {
    fn open(run: &Run) -> Result<Self, Error> {
        let open = |setting, path: &Option<PathBuf>| {
            let path = path.as_deref();
            path.map(|path| Output::open(setting, path)).transpose()
        };
        #[cfg(feature = "pictures")]
        let format = run
            .picture
            .as_deref()
            .map(picture::Format::of)
            .transpose()?;
        Ok(Self {
            json: open("--json", &run.json)?,
            hgrm: open("--hgrm", &run.hgrm)?,
            hlog: open("--hlog", &run.hlog)?,
            pause_hgrm: open("--pause-hgrm", &run.pause_hgrm)?,
            hgrm_dir: run
                .hgrm_dir
                .as_deref()
                .map(Distributions::open)
                .transpose()?,
            #[cfg(feature = "pictures")]
            picture: open("--picture", &run.picture)?.zip(format),
        })
    }

    /// Writes all that can be written. The error is the first.
    fn write(self, report: &Report) -> Result<(), Error> {
        let write = |output: Option<Output>, content: Result<Vec<u8>, Error>| {
            output.map_or(Ok(()), |output| output.write(&content?))
        };
        let written = [
            write(self.json, report.json().map(String::into_bytes)),
            write(self.hgrm, Ok(report.hgrm().into_bytes())),
            write(self.hlog, report.hlog()),
            write(self.pause_hgrm, Ok(report.pause_hgrm().into_bytes())),
            self.hgrm_dir.map_or(Ok(()), |directory| {
                directory.write(&Saved::of("this run", report)?.json)
            }),
        ];
        #[cfg(feature = "pictures")]
        if let Some((output, format)) = self.picture
            && report.latency.count > 0
        {
            let drawn = Saved::of("this run", report);
            let drawn = drawn.and_then(|run| picture::draw(&[run], format));
            write(Some(output), drawn)?;
        }
        written.into_iter().collect()
    }
}

fn drive(arguments: &Run) -> Result<u8, Error> {
    let plan = arguments.plan()?;
    let files = Files::open(arguments)?;
    arguments.wait_for_start()?;
    let stop = stop_by_signal()?;
    let bar = Bar::with_lines();
    let mut watch = plan.session.watch;
    let report = loadgen::run_until(&plan, &stop, |progress| {
        // An operator waits for this line before an upgrade by hand.
        if let Some(time) = watch.take_if(|_| progress.phase == Phase::Watch) {
            bar.suspend(|| eprintln!("all logins have ended: watching the sessions for {time:?}"));
        }
        bar.show(progress);
    });
    bar.clear();
    let report = report?;
    print(&report);
    let failures = arguments.fail_if.iter();
    let failures: Vec<_> = failures
        .filter_map(|limit| limit.failure(&report))
        .collect();
    for failure in &failures {
        print(&format_args!("FAILED {failure}"));
    }
    files.write(&report)?;
    let good = report.passed() && failures.is_empty();
    Ok(if good { 0 } else { FAILED })
}

fn search(arguments: &Run) -> Result<u8, Error> {
    let plan = arguments.plan_of_search()?;
    let files = Files::open(arguments)?;
    arguments.wait_for_start()?;
    let stop = stop_by_signal()?;
    let bar = Bar::new();
    let show = |progress: &_| bar.show(progress);
    let each = |step: &_| {
        bar.suspend(|| print(step));
    };
    let best = loadgen::search(&plan, &arguments.fail_if, &stop, show, each);
    bar.clear();
    let is_stopped = stop.load(Ordering::Relaxed);
    let best = best?;
    let held = best.as_ref().filter(|best| best.failures.is_empty());
    match held {
        Some(best) => print(&format_args!(
            "\nthe highest rate that held: {:.0} {}s/s\n\n{}",
            best.rate,
            best.unit(),
            best.report
        )),
        None if is_stopped => print(&"stopped before a rate held"),
        None => print(&"no rate held"),
    }
    if is_stopped && plan.is_mixed_day() {
        print(&"the test mails of the last run remain in the mailboxes, with the header X-Loadgen");
    }
    if let Some(best) = &best {
        files.write(&best.report)?;
    }
    Ok(if held.is_none() || is_stopped {
        FAILED
    } else {
        0
    })
}

fn merge(arguments: &MergeArgs) -> Result<u8, Error> {
    let (merged, histogram) = loadgen::merge(&Saved::read_all(&arguments.results)?)?;
    print(&loadgen::Merged(&merged));
    if let Some(path) = &arguments.json {
        Output::open("--json", path)?.write(format!("{merged:#}").as_bytes())?;
    }
    if let Some(path) = &arguments.hgrm {
        let text = homing_wire::hgrm::percentile_distribution(&histogram);
        Output::open("--hgrm", path)?.write(text.as_bytes())?;
    }
    if let Some(path) = &arguments.hgrm_dir {
        Distributions::open(path)?.write(&merged)?;
    }
    if let Some(path) = &arguments.hlog {
        Output::open("--hlog", path)?.write(&loadgen::Merged(&merged).hlog()?)?;
    }
    Ok(if merged["passed"] == true { 0 } else { FAILED })
}

/// Writes the pages under the name that the program has in packages.
fn write_manual(directory: &Path) -> Result<(), Error> {
    let command = Arguments::command()
        .name("homing-loadgen")
        .after_long_help("The guide is loadgen/README.md in /usr/share/doc/homing.");
    std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(command, directory))
        .map_err(|source| Error::Kernel {
            what: "cannot write the manual pages",
            source,
        })
}

fn run(command: Command) -> Result<u8, Error> {
    match command {
        Command::Run(arguments) => drive(&arguments),
        Command::Search(arguments) => search(&arguments),
        Command::Merge(arguments) => merge(&arguments),
        Command::MockBackends(arguments) => {
            mock::serve(&arguments, &*stop_by_signal()?).map(|()| 0)
        }
        Command::MockControl(arguments) => {
            let status = mock::control(&arguments)?;
            print(&status);
            Ok(if arguments.has_failed(&status) {
                FAILED
            } else {
                0
            })
        }
        Command::Man { directory } => write_manual(&directory).map(|()| 0),
        #[cfg(feature = "pictures")]
        Command::Plot { output, results } => {
            let format = picture::Format::of(&output)?;
            let sheet = picture::draw(&Saved::read_all(&results)?, format)?;
            Output::open("--output", &output)?.write(&sheet)?;
            Ok(0)
        }
        Command::Compare {
            results,
            fail_if_worse,
        } => {
            let found = compare(&Saved::pairs(&results)?)?;
            print(&found);
            let Some(percent) = fail_if_worse else {
                return Ok(0);
            };
            let worse = found.worse_by(percent);
            if worse.is_empty() {
                return Ok(0);
            }
            print(&format_args!(
                "FAILED B is worse by more than {percent} %: {}",
                worse.join(", ")
            ));
            Ok(FAILED)
        }
        Command::StubAuth { stub, seconds } => {
            let stop = stop_by_signal()?;
            let _serving = StubAuth::spawn(&stub.config())?;
            // Its sockets go with it, also when it is stopped.
            for _ in 0..seconds.min(86_400) * 10 {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                std::thread::sleep(Duration::from_millis(100));
            }
            Ok(0)
        }
    }
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("loadgen: {error}");
            ExitCode::from(UNUSABLE)
        }
    }
}
