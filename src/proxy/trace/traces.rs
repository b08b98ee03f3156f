//! The traces in progress at this proxy.

use std::mem::take;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use homing_core::Mono;
use homing_core::log_limit::AUDIT;
use homing_mail::log::shown;
use homing_os::clock::nanos;
use homing_wire::audit::AdminClient;
use homing_wire::identity::{BackendId, MemberId};
use homing_wire::trace::{TraceLine, TraceStep};
use parking_lot::Mutex;

/// A trace ends after this time, also if it is still being read.
pub const MAX_DURATION: Duration = Duration::from_secs(15 * 60);
/// A trace ends if nobody has read it for this long. One read may wait 3 s for a proxy that does not answer.
const LEASE: u64 = 8 * Mono::SECOND;
/// Each trace sends three queries a second round the ring, which carries fifty.
const MAX_TRACES: usize = 4;
/// Lines that wait for the next read. Further ones are only counted.
const MAX_LINES: usize = 500;

/// What an operator has asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceCommand {
    /// Random, and the same at all proxies.
    pub id: u64,
    /// The user name as it was typed.
    pub user: String,
    /// Whether lines have the arguments of commands.
    pub has_arguments: bool,
    /// Whether other proxies are left out.
    pub is_local: bool,
    /// Who has asked, for the log.
    pub client: AdminClient,
    /// The proxy whose query has brought the command. `None`: the client has sent it to this proxy.
    pub asker: Option<MemberId>,
}

impl TraceCommand {
    fn operator(&self) -> String {
        match self.asker {
            Some(proxy) => self.client.operator_at(proxy),
            None => self.client.to_string(),
        }
    }
}

/// What has happened since the last read.
#[derive(Debug, Default)]
pub struct TraceBatch {
    /// The trace's lines, oldest first.
    pub lines: Vec<TraceLine>,
    /// Lines that found no room.
    pub lost: u64,
}

/// A proxy has as many traces as it may.
#[derive(Debug, thiserror::Error)]
#[error("{MAX_TRACES} traces are running already: end one, and try again in 10 s")]
pub struct TooManyTraces;

/// What all lines of one connection have in common.
#[derive(Debug)]
pub(crate) struct TracedConnection {
    pub mailbox: Vec<u8>,
    pub session: String,
    pub protocol: &'static str,
    pub client: IpAddr,
    pub backend: Option<BackendId>,
}

#[derive(Debug)]
struct Trace {
    command: TraceCommand,
    mailbox: Vec<u8>,
    began: Mono,
    ends: Mono,
    batch: TraceBatch,
}

/// The traces in progress.
#[derive(Debug, Default)]
pub struct Traces {
    /// When the last of them ends, in monotonic nanoseconds. 0: there is none.
    until: AtomicU64,
    all: Mutex<Vec<Trace>>,
}

impl Traces {
    /// Whether any user may be traced. It takes no lock.
    pub(crate) fn is_any_active(&self, now: Mono) -> bool {
        now.0 < self.until.load(Ordering::Relaxed)
    }

    pub(crate) fn is_traced(&self, mailbox: &[u8], now: Mono) -> bool {
        self.all
            .lock()
            .iter()
            .any(|trace| trace.is_about(mailbox, now))
    }

    /// The order of a trace that has not ended.
    pub fn command(&self, id: u64, now: Mono) -> Option<TraceCommand> {
        let all = self.all.lock();
        all.iter()
            .find(|trace| trace.command.id == id && now < trace.ends)
            .map(|trace| trace.command.clone())
    }

    /// Adds steps, each with its time in microseconds since 1970. Returns whether the mailbox is still traced.
    pub(crate) fn append(
        &self,
        connection: &TracedConnection,
        steps: &[(u64, TraceStep)],
        now: Mono,
    ) -> bool {
        let mut is_traced = false;
        for trace in self
            .all
            .lock()
            .iter_mut()
            .filter(|trace| trace.is_about(&connection.mailbox, now))
        {
            is_traced = true;
            for (at_us, step) in steps {
                trace.append(connection, *at_us, step);
            }
        }
        is_traced
    }

    pub(super) fn read(
        &self,
        command: &TraceCommand,
        mailbox: Vec<u8>,
        now: Mono,
    ) -> Result<TraceBatch, TooManyTraces> {
        self.remove_ended(now);
        let mut all = self.all.lock();
        let index = match all.iter().position(|trace| trace.command.id == command.id) {
            Some(index) => index,
            None if all.len() >= MAX_TRACES => return Err(TooManyTraces),
            None => {
                let arguments = if command.has_arguments {
                    ", with arguments"
                } else {
                    ""
                };
                tracing::info!(
                    target: AUDIT,
                    "trace of <{}> begins for {}{arguments}",
                    shown(&mailbox),
                    shown(command.operator().as_bytes())
                );
                all.push(Trace {
                    command: command.clone(),
                    mailbox,
                    began: now,
                    ends: now,
                    batch: TraceBatch::default(),
                });
                all.len() - 1
            }
        };
        let trace = &mut all[index];
        trace.ends = now.after(LEASE).min(trace.began.after(nanos(MAX_DURATION)));
        self.until.fetch_max(trace.ends.0, Ordering::Relaxed);
        Ok(take(&mut trace.batch))
    }

    /// Frees the lines of traces that have ended, and logs their end.
    pub(crate) fn remove_ended(&self, now: Mono) {
        let mut all = self.all.lock();
        for ended in all.extract_if(.., |trace| now >= trace.ends) {
            tracing::info!(
                target: AUDIT,
                "trace of <{}> has ended for {}",
                shown(&ended.mailbox),
                shown(ended.command.operator().as_bytes())
            );
        }
    }
}

impl Trace {
    fn is_about(&self, mailbox: &[u8], now: Mono) -> bool {
        now < self.ends && self.mailbox == mailbox
    }

    fn append(&mut self, connection: &TracedConnection, at_us: u64, step: &TraceStep) {
        if self.batch.lines.len() >= MAX_LINES {
            self.batch.lost += 1;
            return;
        }
        let mut step = step.clone();
        step.arguments.take_if(|_| !self.command.has_arguments);
        self.batch.lines.push(TraceLine {
            at_us,
            session: connection.session.clone(),
            protocol: connection.protocol.to_owned(),
            client: connection.client.to_canonical(),
            backend: connection.backend,
            step,
        });
    }
}

#[cfg(test)]
mod tests {
    use homing_wire::trace::TraceSource;

    use super::*;

    fn command(id: u64) -> TraceCommand {
        TraceCommand {
            id,
            user: "ann".to_owned(),
            has_arguments: false,
            is_local: false,
            client: AdminClient::decode("pid 7 uid 0 (root)"),
            asker: None,
        }
    }

    fn at(seconds: u64) -> Mono {
        Mono(seconds * Mono::SECOND)
    }

    #[test]
    fn a_full_buffer_counts_what_it_loses_and_keeps_no_unwanted_arguments() {
        let traces = Traces::default();
        traces.read(&command(1), b"ann".to_vec(), at(1)).unwrap();
        let connection = TracedConnection {
            mailbox: b"ann".to_vec(),
            session: "x".to_owned(),
            protocol: "imap",
            client: [192, 0, 2, 1].into(),
            backend: None,
        };
        let mut step = TraceStep::new(TraceSource::Client, "SELECT");
        step.arguments = Some("INBOX".to_owned());
        assert!(traces.append(&connection, &vec![(0, step); MAX_LINES + 7], at(2)));
        let batch = traces.read(&command(1), b"ann".to_vec(), at(3)).unwrap();
        assert_eq!((batch.lines.len(), batch.lost), (MAX_LINES, 7));
        assert!(batch.lines.iter().all(|line| line.step.arguments.is_none()));
    }

    #[test]
    fn a_trace_ends_without_a_reader_and_after_fifteen_minutes() {
        let traces = Traces::default();
        traces.read(&command(1), b"ann".to_vec(), at(0)).unwrap();
        assert!(traces.is_any_active(at(7)) && !traces.is_any_active(at(8)));
        for seconds in 100..1000 {
            traces
                .read(&command(2), b"ann".to_vec(), at(seconds))
                .unwrap();
        }
        assert!(traces.command(2, at(999)).is_some());
        assert!(traces.command(2, at(1000)).is_none() && !traces.is_traced(b"ann", at(1000)));
    }

    #[test]
    fn the_fifth_trace_is_rejected() {
        let traces = Traces::default();
        let begun = (0..5).map(|id| traces.read(&command(id), b"ann".to_vec(), at(1)).is_ok());
        assert_eq!(Vec::from_iter(begun), [true, true, true, true, false]);
    }
}
