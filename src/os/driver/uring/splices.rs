//! Waits until bytes can be spliced, and splices them.

use std::os::fd::{AsFd, AsRawFd};

use io_uring::opcode;
use io_uring::types::Fd;

use super::{Driver, Event, Operation, Sock, UringDriver};

impl UringDriver {
    /// Implements [`Driver::await_splice`]. If `from` had more than was taken, it waits for room at `to`: bytes that
    /// find none would have to be copied.
    pub(super) fn poll_for_splice(&mut self, from: Sock, to: Sock) {
        let slot = &self.slots[from.at()];
        let is_busy = slot.asked || slot.reading || self.has_early(from);
        if is_busy || slot.ended || slot.detaching || self.is_paused {
            return self.read(from);
        }
        let (fd, events) = match slot.nonempty {
            true => (&self.slots[to.at()].fd, libc::POLLOUT),
            false => (&slot.fd, libc::POLLIN),
        };
        let entry = opcode::PollAdd::new(Fd(fd.as_raw_fd()), events as u32).build();
        if events == libc::POLLOUT && !self.watch_output(to) {
            return self.read(from);
        }
        let slot = &mut self.slots[from.at()];
        (slot.asked, slot.reading, slot.is_polled) = (true, true, true);
        self.push(entry, Operation::Receive.on(from.0));
    }

    /// The poll has ended, for whatever reason.
    pub(super) fn polled(&mut self, sock: Sock) -> Option<Event> {
        let slot = &mut self.slots[sock.at()];
        (slot.reading, slot.is_polled) = (false, false);
        std::mem::take(&mut slot.asked).then_some(Event::Readable(slot.owner))
    }

    /// Implements [`Driver::splice`].
    pub(super) fn splice_now(&mut self, from: Sock, to: Sock, most: usize) -> usize {
        let (source, target) = (&self.slots[from.at()], &self.slots[to.at()]);
        let is_behind = target.waiting() > 0 || source.reading || self.has_early(from);
        if is_behind || target.write_closed || self.is_paused {
            return 0;
        }
        let spliced = self.pipe.pass(source.fd.as_fd(), target.fd.as_fd(), most);
        self.slots[from.at()].nonempty = spliced.count == most || !spliced.rest.is_empty();
        self.send(to, spliced.rest);
        spliced.count
    }
}
