//! Where the log goes: standard error, systemd's journal, or Dovecot's log process. None of them can hold up who logs.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write};
use std::panic::{self, PanicHookInfo};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Layered, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt};

use super::log_filter::LogFilter;
use crate::log_queue::{self, LogQueue};
use crate::text_log::{TextLayer, Utc};
use crate::{dovecot_log, journal};
use homing_core::log_limit::AUDIT;
use homing_os::{executor, release};
use homing_settings::{LogFormat, log_level};

/// How long the last lines may take at the end of the process.
const LAST_LINES: Duration = Duration::from_secs(1);

static QUEUE: OnceLock<LogQueue> = OnceLock::new();

/// Changes what is logged while the program runs.
pub struct Level(LogFilter);

impl Level {
    /// Logs what `filter` says from now on.
    pub fn set(&self, filter: &str) {
        self.0.set(parse(filter));
    }
}

/// A filter, or `info` for one that is not understood; the settings are checked before.
fn parse(filter: &str) -> Targets {
    let filter = log_level::filter(filter).directives;
    let info = || Targets::new().with_default(LevelFilter::INFO);
    let targets = filter.parse().unwrap_or_else(|_| info());
    targets
        .with_target(executor::LOG_TARGET, LevelFilter::OFF)
        .with_target(AUDIT, LevelFilter::INFO)
}

/// Waits for the last lines, a moment at most. `false`: nobody takes them, nor whatever else is written there.
pub fn flush() -> bool {
    // The first flush may log that lines were dropped.
    QUEUE
        .get()
        .is_none_or(|queue| (0..2).all(|_| queue.flush(LAST_LINES)))
}

/// Lines go to `write` from now on, on a thread of its own. So does the report of a panic.
fn queue(
    at_once: usize,
    write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
) -> io::Result<LogQueue> {
    let queue = LogQueue::start(at_once, write)?;
    panic::set_hook(Box::new(log_panic));
    Ok(QUEUE.get_or_init(|| queue).clone())
}

/// Logs a panic as one error, and waits until it is written: a release build aborts next.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let thread = thread::current();
    let thread = thread.name().unwrap_or("unnamed");
    let place = panic
        .location()
        .map_or_else(String::new, ToString::to_string);
    let mut line = format!(
        "homing {}: thread {thread} panicked at {place}: {}",
        release::name(),
        panic.payload_as_str().unwrap_or("no message")
    );
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        line += &format!("\n{backtrace}");
    }
    if thread == log_queue::THREAD {
        // Nothing is left to report this failure to.
        let _ = writeln!(io::stderr(), "{line}");
    } else {
        // This target passes each `log_level`, and has room in a full queue.
        tracing::error!(target: AUDIT, "{line}");
        flush();
    }
}

/// Whether standard error is the stream to systemd's journal that the variable reports. A program that a service has
/// started with another one inherits the variable, and must not log past it.
fn is_journal(stream: Option<&str>) -> bool {
    let is_it = |stream: &str| {
        let (device, inode) = stream.split_once(':')?;
        let stat = nix::sys::stat::fstat(io::stderr()).ok()?;
        Some(device.parse() == Ok(stat.st_dev) && inode.parse() == Ok(stat.st_ino))
    };
    stream.and_then(is_it).unwrap_or(false)
}

/// Logs to standard error or to systemd's journal.
///
/// # Errors
/// There is no thread to be had.
pub fn start(filter: &str, format: LogFormat) -> io::Result<Level> {
    let filter = LogFilter::new(parse(filter));
    let to_journal = is_journal(std::env::var("JOURNAL_STREAM").ok().as_deref());
    let wanted = match format {
        LogFormat::Auto if to_journal => LogFormat::Journal,
        LogFormat::Auto => LogFormat::Plain,
        other => other,
    };
    let (lines, problem) = lines(wanted, to_journal)?;
    tracing_subscriber::registry()
        .with(filter.clone())
        .with(lines)
        .init();
    if let Some(error) = problem {
        tracing::warn!("systemd's journal cannot be reached, the log is text: {error}");
    }
    Ok(Level(filter))
}

type Lines = Box<dyn Layer<Layered<LogFilter, Registry>> + Send + Sync>;

/// What makes the lines, and why it is not what was wanted.
fn lines(format: LogFormat, to_journal: bool) -> io::Result<(Lines, Option<io::Error>)> {
    let problem = match format {
        LogFormat::Journal => match journal::connect() {
            // `HOMING_SESSION=` and so on, beside `MESSAGE=` and `PRIORITY=`.
            Ok(write) => return Ok((journal::JournalLayer(queue(0, write)?).boxed(), None)),
            Err(error) => Some(error),
        },
        LogFormat::Auto | LogFormat::Plain | LogFormat::Json => None,
    };
    let write = |lines: &[u8]| log_queue::write_to(io::stderr(), lines);
    let queue = queue(log_queue::PIPE_ROOM, write)?;
    let lines = match format {
        LogFormat::Json => fmt::layer()
            .with_writer(queue)
            // The queue does it, and faster.
            .with_ansi_sanitization(false)
            .with_ansi(false)
            .with_timer(Utc)
            .with_target(false)
            .json()
            .flatten_event(true)
            .boxed(),
        _ => {
            // systemd adds time stamps of its own.
            let has_time = !to_journal;
            TextLayer { queue, has_time }.boxed()
        }
    };
    Ok((lines, problem))
}

/// Logs in the form that Dovecot's log process reads.
///
/// # Errors
/// There is no thread to be had.
pub fn to_dovecot(filter: &str) -> io::Result<Level> {
    let filter = LogFilter::new(parse(filter));
    let pipe = dovecot_log::LogPipe::stderr();
    let queue = queue(0, move |line| {
        pipe.take(line);
        Ok(())
    })?;
    tracing_subscriber::registry()
        .with(filter.clone())
        .with(dovecot_log::layer(queue))
        .init();
    Ok(Level(filter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_of_the_executor_stay_out_of_the_log() {
        let allows = |target: &str| parse("trace").would_enable(target, &tracing::Level::WARN);
        assert!(!allows(&format!("{}::sys::uring", executor::LOG_TARGET)));
        assert!(allows("homing_os::executor"));
    }

    #[test]
    fn no_filter_hides_the_commands_of_operators() {
        for filter in ["off", "warning", "homing=off", "homing_audit=off"] {
            let filter = parse(filter);
            assert!(
                filter.would_enable(AUDIT, &tracing::Level::INFO),
                "{filter}"
            );
            assert!(
                !filter.would_enable("homing_proxy", &tracing::Level::INFO),
                "{filter}"
            );
        }
    }

    #[test]
    fn only_our_own_standard_error_is_the_journal() {
        let stat = nix::sys::stat::fstat(io::stderr()).unwrap();
        let (device, inode) = (stat.st_dev, stat.st_ino);
        assert!(is_journal(Some(&format!("{device}:{inode}"))));
        for other in [
            Some(format!("{device}:{}", inode + 1)),
            Some("x".into()),
            None,
        ] {
            assert!(!is_journal(other.as_deref()), "{other:?}");
        }
    }
}
