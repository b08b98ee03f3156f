//! The log on its way out. Anyone who logs never waits: a thread of its own writes, and lines that find no room are
//! counted and told about.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, Thread};
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, bounded};
use crossbeam::queue::ArrayQueue;
use nix::errno::Errno;
use nix::poll::{PollFlags, PollTimeout};
use nix::sys::signal::{SigSet, SigmaskHow};
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

use homing_core::Mono;
use homing_core::log_limit::AUDIT;
use homing_os::clock;
use homing_os::io::wait;
use homing_os::metrics::Counter;
use homing_os::threads::{self, Cpus};
use homing_wire::log::harmless;
use homing_wire::words::counted;

/// Lines that may wait: those of 4,000 logins, a few megabytes.
const ROOM: usize = 8192;
/// Further room for operators' commands, which logins must not crowd out: one for each backend of a large tier.
const AUDIT_ROOM: usize = 1024;
/// The name of the thread that writes.
pub(crate) const THREAD: &str = "log";
/// While the thread rests, nobody who logs has to wake it, and it writes what has come as one.
const PAUSE: Duration = Duration::from_millis(5);
/// A rest costs a wake-up of its own. It pays from this many lines within [`PAUSE`] on.
const BUSY_LINES: usize = 3;
/// This many bytes go into a pipe in one piece, no matter who else writes there (PIPE_BUF).
pub const PIPE_ROOM: usize = 4096;
/// Bytes that a line usually has at most.
const USUAL_LINE: usize = 320;
/// Written lines whose memory is kept for the next ones. An allocator is slow with what another thread has freed.
const SPARE_LINES: usize = 512;

/// Every line that was made and not written.
pub(crate) static DROPPED: Counter = Counter::new(
    "homing_log_lines_dropped",
    "Log lines dropped because the output was blocked or has failed.",
);

/// What has found the queue full, or could not be written.
#[derive(Debug)]
struct Overflow {
    audit_lines: ArrayQueue<Vec<u8>>,
    /// Dropped lines that the log has not reported yet.
    lost: AtomicU64,
}

impl Overflow {
    fn count_lost(&self, lines: u64) {
        self.lost.fetch_add(lines, Ordering::Relaxed);
        DROPPED.add(lines);
    }
}

enum Item {
    Line(Vec<u8>),
    /// To be answered when everything before it is written.
    Flush(Sender<()>),
}

/// Where lines are put. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LogQueue {
    sender: Sender<Item>,
    /// Parks while the queue is empty. A blocking `recv` would spin first, at each line of a quiet proxy.
    writer: Thread,
    overflow: Arc<Overflow>,
    spares: Arc<ArrayQueue<String>>,
}

impl LogQueue {
    /// Starts the thread that gives lines to `write`, which may take as long as it likes: each by itself, or several
    /// at once as far as `at_once` bytes have room for them. An error: they are lost.
    ///
    /// # Errors
    /// There is no thread to be had.
    pub fn start(
        at_once: usize,
        write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
    ) -> io::Result<LogQueue> {
        let (sender, receiver) = bounded(ROOM);
        DROPPED.publish();
        let overflow = Arc::new(Overflow {
            audit_lines: ArrayQueue::new(AUDIT_ROOM),
            lost: AtomicU64::new(0),
        });
        let spares = Arc::new(ArrayQueue::new(SPARE_LINES));
        let output = Output {
            waiting: Vec::new(),
            count: 0,
            at_once,
            is_failing: false,
            overflow: Arc::clone(&overflow),
            spares: Arc::clone(&spares),
            write,
        };
        // Signals are for the threads that expect them. The new one has the mask of this one.
        let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let started = threads::spawn(THREAD, Cpus::All, move || output.run(&receiver));
        before.thread_set_mask()?;
        Ok(LogQueue {
            sender,
            writer: started?.thread().clone(),
            overflow,
            spares,
        })
    }

    /// Puts a line into the queue, or counts it as lost. `target` is that of its event.
    pub fn put(&self, line: Vec<u8>, target: &str) {
        if let Err(full) = self.sender.try_send(Item::Line(line))
            && let Item::Line(line) = full.into_inner()
            && (target != AUDIT || self.overflow.audit_lines.push(line).is_err())
        {
            self.overflow.count_lost(1);
        }
        self.writer.unpark();
    }

    /// Room for a line of [`LogQueue::put_text`].
    pub fn blank_line(&self) -> String {
        let spare = self.spares.pop();
        spare.unwrap_or_else(|| String::with_capacity(USUAL_LINE))
    }

    /// As [`LogQueue::put`], with control characters escaped. `line` ends with LF.
    pub fn put_text(&self, line: String, target: &str) {
        let is_other = |any, byte: u8| any | !matches!(byte, b' '..=b'~');
        let text = line.strip_suffix('\n').unwrap_or(&line);
        let is_printable = !text.bytes().fold(false, is_other);
        if is_printable {
            self.put(line.into_bytes(), target);
        } else {
            self.put(harmless(line.as_bytes()), target);
        }
    }

    /// Waits until everything is written. `false`: it was not, within `limit`.
    pub fn flush(&self, limit: Duration) -> bool {
        let (sender, receiver) = bounded(1);
        let sent = self.sender.send_timeout(Item::Flush(sender), limit);
        self.writer.unpark();
        sent.is_ok() && receiver.recv_timeout(limit).is_ok()
    }
}

/// Counts the lines of the last [`PAUSE`] at most.
#[derive(Default)]
struct RecentLines {
    since: Mono,
    count: usize,
}

impl RecentLines {
    /// Returns the count with these lines.
    fn add(&mut self, lines: usize, now: Mono) -> usize {
        if now.duration_since(self.since) >= PAUSE {
            self.since = now;
            self.count = 0;
        }
        self.count += lines;
        self.count
    }
}

/// The thread's side.
struct Output<W> {
    waiting: Vec<u8>,
    /// Lines that wait.
    count: u64,
    at_once: usize,
    /// The last write has failed.
    is_failing: bool,
    overflow: Arc<Overflow>,
    spares: Arc<ArrayQueue<String>>,
    write: W,
}

impl<W: FnMut(&[u8]) -> io::Result<()>> Output<W> {
    /// Runs until the process ends.
    fn run(mut self, items: &Receiver<Item>) {
        // On a shared CPU a client gets its response first, and its log line then.
        threads::stop_preempting();
        let mut recent = RecentLines::default();
        loop {
            if items.is_empty() {
                thread::park();
            }
            // Bounded, since the queue never empties while the output is too slow.
            let batch = items.try_iter().take(ROOM);
            let count = batch.map(|item| self.take(item)).count();
            self.finish_batch();
            if recent.add(count, clock::mono()) >= BUSY_LINES && items.len() < ROOM / 2 {
                thread::sleep(PAUSE);
            }
        }
    }

    fn finish_batch(&mut self) {
        for _ in 0..self.overflow.audit_lines.len() {
            if let Some(line) = self.overflow.audit_lines.pop() {
                self.take(Item::Line(line));
            }
        }
        self.write();
        // The report would be lost too, and its number with it.
        if self.is_failing {
            return;
        }
        let lost = self.overflow.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            let lost = counted(lost, "log line");
            tracing::error!(target: AUDIT, "dropped {lost}: the output is blocked");
        }
    }

    fn take(&mut self, item: Item) {
        match item {
            Item::Flush(sender) => {
                self.finish_batch();
                // Nobody waits any more.
                let _ = sender.try_send(());
            }
            Item::Line(mut line) => {
                if self.waiting.len() + line.len() > self.at_once {
                    self.write();
                }
                self.waiting.extend_from_slice(&line);
                self.count += 1;
                if line.capacity() == USUAL_LINE {
                    line.clear();
                    // Empty bytes are text. A spare that finds no room is freed.
                    let _ = self
                        .spares
                        .push(String::from_utf8(line).unwrap_or_default());
                }
                if self.waiting.len() >= self.at_once {
                    self.write();
                }
            }
        }
    }

    fn write(&mut self) {
        if self.count == 0 {
            return;
        }
        self.is_failing = (self.write)(&self.waiting).is_err();
        if self.is_failing {
            self.overflow.count_lost(self.count);
        }
        self.waiting.clear();
        self.count = 0;
    }
}

/// Writes all of a line to a descriptor that may be non-blocking.
///
/// # Errors
/// Nobody will read it.
pub fn write_to(fd: impl AsFd, mut line: &[u8]) -> io::Result<()> {
    while !line.is_empty() {
        match nix::unistd::write(&fd, line) {
            Ok(count) => line = &line[count..],
            Err(Errno::EAGAIN) => {
                // Whatever comes of it, the next write tells.
                let _ = wait(&fd, PollFlags::POLLOUT, PollTimeout::NONE);
            }
            Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    Ok(())
}

/// The writer of one event.
#[derive(Debug)]
pub struct Entry<'a> {
    queue: &'a LogQueue,
    is_audit: bool,
}

impl io::Write for Entry<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // The subscriber formats into a buffer of its own and hands over whole events.
        let target = if self.is_audit { AUDIT } else { "" };
        self.queue.put(harmless(bytes), target);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogQueue {
    type Writer = Entry<'a>;

    fn make_writer(&'a self) -> Entry<'a> {
        Entry {
            queue: self,
            is_audit: false,
        }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Entry<'a> {
        Entry {
            queue: self,
            is_audit: event.target() == AUDIT,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_secs(60);

    #[test]
    fn who_logs_never_waits_for_who_reads() {
        let (go, wait) = bounded::<()>(0);
        let (sender, written) = crossbeam::channel::unbounded();
        let queue = LogQueue::start(0, move |line| {
            // Nobody reads, until `go` is gone.
            let _ = wait.recv();
            sender.send(line.to_vec()).map_err(io::Error::other)
        })
        .unwrap();
        for n in 0..2 * ROOM {
            queue.put(n.to_string().into_bytes(), "");
        }
        let lost = queue.overflow.lost.load(Ordering::Relaxed);
        assert!((ROOM as u64 - 1..=ROOM as u64).contains(&lost), "{lost}");
        assert!(!queue.flush(Duration::from_millis(1)));
        drop(go);
        assert!(queue.flush(SOON));
        assert_eq!(written.iter().take(2).collect::<Vec<_>>(), [b"0", b"1"]);
        assert_eq!(
            queue.overflow.lost.load(Ordering::Relaxed),
            0,
            "it was told about"
        );
    }

    #[test]
    fn only_lines_in_quick_succession_count_together() {
        let mut recent = RecentLines::default();
        let counts = [10, 11, 14, 15, 30].map(|millis| recent.add(1, Mono(millis * 1_000_000)));
        assert_eq!(counts, [1, 2, 3, 1, 1]);
    }

    #[test]
    fn lines_that_come_together_are_written_together() {
        let (go, wait) = bounded::<()>(0);
        let (sender, written) = crossbeam::channel::unbounded();
        let queue = LogQueue::start(8, move |lines| {
            let _ = wait.recv();
            sender.send(lines.to_vec()).map_err(io::Error::other)
        })
        .unwrap();
        for line in ["one\n", "two\n", "three\n", "a long line\n", "end\n"] {
            queue.put(line.into(), "");
        }
        drop(go);
        assert!(queue.flush(SOON));
        let written: Vec<_> = written.try_iter().collect();
        assert!(
            written
                .iter()
                .all(|it| it.len() <= 8 || it == b"a long line\n")
        );
        assert_eq!(written.concat(), b"one\ntwo\nthree\na long line\nend\n");
    }
}
