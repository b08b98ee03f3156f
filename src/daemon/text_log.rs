//! The log as text: `2026-02-01T03:04:05.000006Z  INFO ready: 2 serving cores`.
//!
//! `tracing_subscriber` has the same form, at twice the cost. Each login writes two lines.

use std::cell::RefCell;
use std::fmt::{self, Debug, Write as _};

use jiff::Timestamp;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::Context;

use crate::log_queue::LogQueue;
use homing_os::clock;

const MICROS: u64 = 1_000_000;

/// The layer that makes a line of each event.
pub struct TextLayer {
    /// Where the lines go.
    pub queue: LogQueue,
    /// Whether lines begin with their time.
    pub has_time: bool,
}

impl<S: Subscriber> Layer<S> for TextLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = self.queue.blank_line();
        if self.has_time {
            push_time(&mut line, clock::real_micros());
            line.push(' ');
        }
        line.push_str(match *event.metadata().level() {
            Level::ERROR => "ERROR",
            Level::WARN => " WARN",
            Level::INFO => " INFO",
            Level::DEBUG => "DEBUG",
            Level::TRACE => "TRACE",
        });
        event.record(&mut Fields(&mut line));
        line.push('\n');
        self.queue.put_text(line, event.metadata().target());
    }
}

/// Appends the message, and each further field as `name=value`.
struct Fields<'a>(&'a mut String);

impl Visit for Fields<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => {
                self.0.push(' ');
                self.0.push_str(value);
            }
            _ => self.record_debug(field, &value),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        // Only a Debug that fails by itself could.
        let _ = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            // The file and line of a library that logs through the crate `log`.
            name if name.starts_with("log.") => Ok(()),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}

/// The text log's time stamps, for the log in JSON.
pub struct Utc;

impl FormatTime for Utc {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        let mut text = String::with_capacity(32);
        push_time(&mut text, clock::real_micros());
        writer.write_str(&text)
    }
}

/// Up to its second each time stamp is formatted once: a busy proxy logs thousands of lines in that time.
fn push_time(line: &mut String, micros: u64) {
    thread_local! {
        static LAST: RefCell<(u64, String)> = const { RefCell::new((u64::MAX, String::new())) };
    }
    LAST.with_borrow_mut(|(second, text)| {
        if *second != micros / MICROS {
            *second = micros / MICROS;
            let time = Timestamp::from_second(second.cast_signed()).unwrap_or_default();
            *text = time.strftime("%FT%T.").to_string();
        }
        line.push_str(text);
    });
    // The leading 1 keeps the zeros behind it.
    line.push_str(&itoa::Buffer::new().format(MICROS + micros % MICROS)[1..]);
    line.push('Z');
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    /// What a layer writes for events of each kind.
    fn logged<L>(layer: impl FnOnce(LogQueue) -> L) -> String
    where
        L: Layer<tracing_subscriber::Registry> + Send + Sync,
    {
        let (sender, lines) = crossbeam::channel::unbounded();
        let write = move |line: &[u8]| sender.send(line.to_vec()).map_err(std::io::Error::other);
        let queue = LogQueue::start(0, write).unwrap();
        let subscriber = tracing_subscriber::registry().with(layer(queue.clone()));
        tracing::subscriber::with_default(subscriber, || {
            tracing::error!("two\n  lines of {}, and \x1b[31m", "ü");
            tracing::warn!(session = "a \"b\"", core = 3, "slow");
            tracing::info!(message = "ready");
            tracing::debug!(log.file = "a.rs", "of a library");
            tracing::trace!("{}", "x".repeat(1000));
        });
        assert!(queue.flush(Duration::from_secs(60)));
        String::from_utf8(lines.try_iter().flatten().collect()).unwrap()
    }

    #[test]
    fn lines_are_those_of_tracing_subscriber() {
        let ours = logged(|queue| TextLayer {
            queue,
            has_time: false,
        });
        let theirs = logged(|queue| {
            let layer = tracing_subscriber::fmt::layer().with_writer(queue);
            let layer = layer.with_ansi(false).with_ansi_sanitization(false);
            layer.with_target(false).without_time()
        });
        assert_eq!(ours.lines().count(), 5);
        assert_eq!(ours, theirs);
    }

    #[test]
    fn time_stamps_have_six_decimals() {
        let mut line = String::new();
        for micros in [1_769_915_045_000_006, 1_769_915_046_999_999] {
            push_time(&mut line, micros);
        }
        let expected = "2026-02-01T03:04:05.000006Z2026-02-01T03:04:06.999999Z";
        assert_eq!(line, expected);
    }
}
