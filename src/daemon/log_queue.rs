//! The log on its way out. Anyone who logs never waits: a thread of its own writes, and lines that find no room are
//! counted and told about.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, bounded};
use crossbeam::queue::ArrayQueue;
use nix::errno::Errno;
use nix::poll::{PollFlags, PollTimeout};
use nix::sys::signal::{SigSet, SigmaskHow};
use tracing_subscriber::fmt::MakeWriter;

use homing_os::io::wait;
use homing_os::threads::{self, Cpus};
use homing_wire::log::harmless;
use homing_wire::words::counted;

/// Lines that may wait: some minutes of a busy proxy, a few megabytes.
const ROOM: usize = 8192;
/// While the thread rests, nobody who logs has to wake it, and it writes what has come as one.
const PAUSE: Duration = Duration::from_millis(5);
/// This many bytes go into a pipe in one piece, no matter who else writes there (PIPE_BUF).
pub const PIPE_ROOM: usize = 4096;
/// Bytes that a line usually has at most.
const USUAL_LINE: usize = 320;
/// Written lines whose memory is kept for the next ones. An allocator is slow with what another thread has freed.
const SPARE_LINES: usize = 512;

enum Item {
    Line(Vec<u8>),
    /// To be answered when everything before it is written.
    Flush(Sender<()>),
}

/// Where lines are put. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LogQueue {
    sender: Sender<Item>,
    lost: Arc<AtomicU64>,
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
        let lost = Arc::new(AtomicU64::new(0));
        let spares = Arc::new(ArrayQueue::new(SPARE_LINES));
        let queue = LogQueue {
            sender,
            lost: Arc::clone(&lost),
            spares: Arc::clone(&spares),
        };
        let output = Output {
            waiting: Vec::new(),
            count: 0,
            at_once,
            lost,
            spares,
            write,
        };
        // Signals are for the threads that expect them. The new one has the mask of this one.
        let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let started = threads::spawn("log", Cpus::All, move || output.run(&receiver));
        before.thread_set_mask()?;
        started.map(|_| queue)
    }

    /// Puts a line into the queue, or counts it as lost.
    pub fn put(&self, line: Vec<u8>) {
        if self.sender.try_send(Item::Line(line)).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Room for a line of [`LogQueue::put_text`].
    pub fn blank_line(&self) -> String {
        let spare = self.spares.pop();
        spare.unwrap_or_else(|| String::with_capacity(USUAL_LINE))
    }

    /// As [`LogQueue::put`], with control characters escaped. `line` ends with LF.
    pub fn put_text(&self, line: String) {
        let is_other = |any, byte: u8| any | !matches!(byte, b' '..=b'~');
        let text = line.strip_suffix('\n').unwrap_or(&line);
        let is_printable = !text.bytes().fold(false, is_other);
        match is_printable {
            true => self.put(line.into_bytes()),
            false => self.put(harmless(line.as_bytes())),
        }
    }

    /// Waits until everything is written. `false`: it was not, within `limit`.
    pub fn flush(&self, limit: Duration) -> bool {
        let (sender, receiver) = bounded(1);
        let sent = self.sender.send_timeout(Item::Flush(sender), limit);
        sent.is_ok() && receiver.recv_timeout(limit).is_ok()
    }
}

/// The thread's side.
struct Output<W> {
    waiting: Vec<u8>,
    /// Lines that wait.
    count: u64,
    at_once: usize,
    lost: Arc<AtomicU64>,
    spares: Arc<ArrayQueue<String>>,
    write: W,
}

impl<W: FnMut(&[u8]) -> io::Result<()>> Output<W> {
    fn run(mut self, items: &Receiver<Item>) {
        for item in items {
            self.take(item);
            items.try_iter().for_each(|item| self.take(item));
            self.write();
            if items.len() < ROOM / 2 {
                // There must be room for saying it.
                self.tell_of_losses();
            }
            std::thread::sleep(PAUSE);
        }
    }

    fn tell_of_losses(&self) {
        match self.lost.swap(0, Ordering::Relaxed) {
            0 => {}
            lost => tracing::error!(
                "dropped {lost}: the output is blocked",
                lost = counted(lost, "log line")
            ),
        }
    }

    fn take(&mut self, item: Item) {
        match item {
            Item::Flush(sender) => {
                self.write();
                self.tell_of_losses();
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
        if self.count > 0 && (self.write)(&self.waiting).is_err() {
            self.lost.fetch_add(self.count, Ordering::Relaxed);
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
pub struct Entry<'a>(&'a LogQueue);

impl io::Write for Entry<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // The subscriber formats into a buffer of its own and hands over whole events.
        self.0.put(harmless(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogQueue {
    type Writer = Entry<'a>;

    fn make_writer(&'a self) -> Entry<'a> {
        Entry(self)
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
            queue.put(n.to_string().into_bytes());
        }
        let lost = queue.lost.load(Ordering::Relaxed);
        assert!((ROOM as u64 - 1..=ROOM as u64).contains(&lost), "{lost}");
        assert!(!queue.flush(Duration::from_millis(1)));
        drop(go);
        assert!(queue.flush(SOON));
        assert_eq!(written.iter().take(2).collect::<Vec<_>>(), [b"0", b"1"]);
        assert_eq!(queue.lost.load(Ordering::Relaxed), 0, "it was told about");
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
            queue.put(line.into());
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
