//! Lines of the log about the ring, with a limit for each cause.

use std::collections::BTreeMap;
use std::io;

use homing_core::log_limit::{AUDIT, LogLimit, left_out};
use homing_core::ring::{Event, Level};
use homing_core::{Mono, say};
use homing_wire::ring::MemberId;

/// The limits by cause.
#[derive(Debug, Default)]
pub(super) struct Log {
    limits: BTreeMap<&'static str, LogLimit>,
    /// Proxies that could not be reached. They are tried every few seconds, for days perhaps.
    unreachable: BTreeMap<MemberId, Unreachable>,
}

/// The line about a proxy that cannot be reached.
#[derive(Debug)]
struct Unreachable {
    limit: LogLimit,
    /// Why the last try has failed, behind a colon.
    reason: String,
}

impl Default for Unreachable {
    fn default() -> Self {
        Unreachable {
            limit: LogLimit::hourly(),
            reason: String::new(),
        }
    }
}

impl Log {
    /// Something that the machine tells.
    pub fn event(&mut self, event: &Event, now: Mono) {
        if let Some(more) = self.allow(event, now) {
            let reason = match event {
                Event::Unreachable(id) => self.unreachable.get(id).map(|it| it.reason.as_str()),
                _ => None,
            };
            let text = format!("{event}{}", reason.unwrap_or_default());
            match event {
                Event::Audit(..) => tracing::info!(target: AUDIT, "{text}{}", left_out(more)),
                _ => say!(event.level(), text, more),
            }
        }
    }

    fn allow(&mut self, event: &Event, now: Mono) -> Option<u64> {
        match event {
            Event::Unreachable(id) => {
                return self.unreachable.entry(*id).or_default().limit.allow(now);
            }
            Event::Left(id) | Event::Right(id) | Event::Member(id, false) => {
                self.unreachable.remove(id);
            }
            _ => {}
        }
        self.limit(event.cause(), now)
    }

    /// Why a proxy cannot be reached. The machine says that it cannot.
    pub fn not_reached(&mut self, id: MemberId, error: &io::Error) {
        self.unreachable.entry(id).or_default().reason = format!(": {error}");
    }

    fn limit(&mut self, cause: &'static str, now: Mono) -> Option<u64> {
        self.limits.entry(cause).or_default().allow(now)
    }

    /// A line of a cause that is named in the program, so that there are few.
    pub fn line(
        &mut self,
        level: Level,
        cause: &'static str,
        now: Mono,
        text: impl FnOnce() -> String,
    ) {
        if let Some(more) = self.limit(cause, now) {
            let text = text();
            say!(level, text, more);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxy_that_is_down_costs_a_line_an_hour() {
        let proxy = |last: u8| MemberId::new([10, 1, 0, last].into(), 9090);
        let at = |seconds: u64| Mono(seconds * Mono::SECOND);
        let mut log = Log::default();
        let down = Event::Unreachable(proxy(2));
        let said: Vec<_> = (0..7200)
            .step_by(5)
            .filter_map(|second| log.allow(&down, at(second)))
            .collect();
        assert_eq!(said, [0, 719]);
        // Another one, and the same after it was there, are news.
        let other = Event::Unreachable(proxy(3));
        assert_eq!(log.allow(&other, at(7201)), Some(0));
        assert_eq!(log.allow(&Event::Right(proxy(2)), at(7202)), Some(0));
        assert_eq!(log.allow(&down, at(7203)), Some(0));
    }
}
