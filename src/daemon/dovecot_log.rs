//! Dovecot's internal log format, as a formatter and a writer for `tracing_subscriber`.
//!
//! A line on descriptor 2 of a service process: byte 1, a level byte, the process number, a blank,
//! the text, LF. Dovecot's log process adds time and service name and writes it where
//! `log_path`, `info_log_path` and `debug_log_path` say. See docs/protocol/dovecot-service.md.

use std::fmt;
use std::io;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::poll::PollFlags;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::{FmtContext, MakeWriter};
use tracing_subscriber::registry::LookupSpan;

use crate::log_queue::DROPPED;
use homing_os::io::wait;
use homing_wire::log::{DEBUG, ERROR, FATAL, INFO, WARNING, dovecot_line};
use homing_wire::words::counted;

/// How long a line may wait for room in the pipe. A log process that stands still must not stop
/// logins: after this the line is dropped and counted.
const PATIENCE_MS: u16 = 20;

fn level_byte(level: Level) -> u8 {
    match level {
        Level::ERROR => ERROR,
        Level::WARN => WARNING,
        Level::INFO => INFO,
        _ => DEBUG,
    }
}

/// Formats an event as the digit of its level and its text; [`LogPipe`] makes the line of it, since a
/// formatter can only write text and must not cut. The queue between them would escape the level byte itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct DovecotFormat;

impl<S, N> FormatEvent<S, N> for DovecotFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        write!(writer, "{}", level_byte(*event.metadata().level()))?;

        context.field_format().format_fields(writer.by_ref(), event)
    }
}

/// Writes what [`DovecotFormat`] made as whole lines; every event is one `write`.
#[derive(Debug)]
pub struct LogPipe<F> {
    pipe: F,
    pid: u32,
    lost: AtomicU64,
}

impl LogPipe<io::Stderr> {
    /// The log pipe of a service process: descriptor 2.
    pub fn stderr() -> Self {
        Self::new(io::stderr())
    }
}

impl<F: AsFd> LogPipe<F> {
    /// Lines go to `pipe`, which may be non-blocking.
    pub fn new(pipe: F) -> Self {
        Self {
            pipe,
            pid: std::process::id(),
            lost: AtomicU64::new(0),
        }
    }

    /// Lines dropped since the last one that went through.
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    /// Writes one line, or counts it as lost.
    pub fn log(&self, level: u8, text: &str) {
        let lost = self.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            let note = format!(
                "{lost} lost: the log process is blocked",
                lost = counted(lost, "log line")
            );
            if !self.put(&dovecot_line(WARNING, self.pid, &note)) {
                self.lost.fetch_add(lost + 1, Ordering::Relaxed);
                DROPPED.add(1);
                return;
            }
        }
        if !self.put(&dovecot_line(level, self.pid, text)) {
            self.lost.fetch_add(1, Ordering::Relaxed);
            DROPPED.add(1);
        }
    }

    /// Writes what [`DovecotFormat`] made of an event.
    pub fn take(&self, event: &[u8]) {
        if let [digit @ b'0'..=b'9', text @ ..] = event {
            self.log(digit - b'0', &String::from_utf8_lossy(text));
        }
    }

    fn put(&self, line: &[u8]) -> bool {
        for attempt in 0..2 {
            match nix::unistd::write(self.pipe.as_fd(), line) {
                Ok(_) => return true,
                Err(nix::errno::Errno::EAGAIN) if attempt == 0 => {
                    // Whatever comes of it, the next write tells.
                    let _ = wait(&self.pipe, PollFlags::POLLOUT, PATIENCE_MS);
                }
                Err(nix::errno::Errno::EINTR) if attempt == 0 => {}
                Err(_) => return false,
            }
        }
        false
    }
}

/// The layer that logs to Dovecot: what it gives to `writer` is for [`LogPipe::take`].
pub fn layer<S, W>(writer: W) -> impl Layer<S>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    tracing_subscriber::fmt::layer()
        .with_ansi(false)
        // The queue escapes control characters.
        .with_ansi_sanitization(false)
        .event_format(DovecotFormat)
        .with_writer(writer)
}

/// Last words before exit, when no subscriber is set up yet.
pub fn fatal(text: &str) {
    LogPipe::stderr().log(FATAL, text);
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;
    use crate::log_queue::LogQueue;

    #[test]
    fn events_arrive_with_their_level() {
        let (mut reader, writer) = io::pipe().unwrap();
        let pipe = LogPipe::new(writer);
        let write = move |event: &[u8]| {
            pipe.take(event);
            Ok(())
        };
        let queue = LogQueue::start(0, write).unwrap();
        let subscriber = tracing_subscriber::registry().with(layer(queue.clone()));
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(core = 3, "slow");
            tracing::error!("gone\nreally");
        });
        assert!(queue.flush(std::time::Duration::from_secs(60)));
        let mut bytes = [0; 200];
        let count = reader.read(&mut bytes).unwrap();
        let pid = std::process::id();
        assert_eq!(
            String::from_utf8_lossy(&bytes[..count]),
            format!("\x01\x03{pid} slow core=3\n\x01\x04{pid} gone really\n")
        );
    }

    #[test]
    fn a_full_pipe_costs_lines_and_not_time() {
        let (mut reader, writer) = io::pipe().unwrap();
        nix::fcntl::fcntl(
            &writer,
            nix::fcntl::FcntlArg::F_SETFL(nix::fcntl::OFlag::O_NONBLOCK),
        )
        .unwrap();
        let pipe = LogPipe::new(writer);
        let text = "x".repeat(4000);
        let mut sent = 0;
        while pipe.lost() == 0 {
            pipe.log(INFO, &text);
            sent += 1;
            assert!(sent < 1000, "the pipe never filled");
        }
        let mut room = vec![0; 1 << 16];
        let _ = reader.read(&mut room).unwrap();
        pipe.log(INFO, "after");
        assert_eq!(pipe.lost(), 0);
        drop(pipe);
        let mut rest = String::new();
        reader.read_to_string(&mut rest).unwrap();
        assert!(rest.contains("1 log line lost") && rest.ends_with(" after\n"));
    }
}
