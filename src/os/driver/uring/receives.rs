//! Receives bytes: one piece for each question, or ahead of the questions.
//!
//! A receive that goes on by itself spares the kernel a new wait for each piece. It ends with the piece that completes
//! [`AHEAD`] bytes, so what comes for an owner that does not ask is bounded. Linux before 6.17 knows no such end: there
//! each piece is asked for.

use std::io;
use std::iter::repeat_n;
use std::mem::take;
use std::os::fd::AsRawFd;

use homing_wire::wiping::{Secret, append};
use io_uring::squeue::Flags;
use io_uring::types::{CancelBuilder, Fd};
use io_uring::{cqueue, opcode};

use super::super::buffers::GROUP;
use super::super::{Event, Sock};
use super::{Operation, UringDriver, outcome};

/// A receive ahead of the questions ends after this number of bytes. A piece is no longer than that.
const AHEAD: u32 = 16 * 1024;
/// The kernel looks whether there is something before it tries to read (`IORING_RECVSEND_POLL_FIRST`).
const POLL_FIRST: u16 = 1;

/// What has come before it was asked for.
pub enum Early {
    Bytes(Secret),
    End(Option<io::Error>),
}

impl UringDriver {
    /// Notes that the socket's owner wants the next piece.
    pub(super) fn ask(&mut self, sock: Sock) {
        let slot = &mut self.slots[sock.at()];
        if slot.asked || slot.ended || slot.dialling || slot.detaching {
            return;
        }
        slot.asked = true;
        if self.has_early(sock) {
            self.ready.push_back(sock);
        } else if !self.slots[sock.at()].reading {
            self.asking.push(sock);
        }
    }

    /// Has the kernel wait for all that want to read. Those that found no buffer come first, and only as many as there
    /// are buffers now: the others would fail again in each turn.
    pub(super) fn receive_all(&mut self) {
        let served = match self.starved.len() {
            0 => 0,
            starved => starved.min(self.buffers.unfilled()),
        };
        for _ in 0..served {
            if let Some(sock) = self
                .starved
                .pop_front()
                .filter(|&it| self.wants_receive(it))
            {
                self.slots[sock.at()].nonempty = true;
                self.receive(sock);
            }
        }
        let mut asking = take(&mut self.asking);
        for sock in asking.drain(..) {
            if self.wants_receive(sock) {
                self.receive(sock);
            }
        }
        self.asking = asking;
    }

    fn wants_receive(&self, sock: Sock) -> bool {
        let slot = self.slots.get(sock.at());
        slot.is_some_and(|slot| slot.asked && !slot.reading)
    }

    /// How many bytes have come before they were asked for, over all sockets.
    #[cfg(test)]
    pub fn early_bytes(&self) -> usize {
        self.early.keys().map(|&it| self.early_bytes_of(it)).sum()
    }

    /// How many bytes of one socket have come before they were asked for.
    pub(super) fn early_bytes_of(&self, sock: Sock) -> usize {
        let length = |early: &Early| match early {
            Early::Bytes(bytes) => bytes.len(),
            Early::End(_) => 0,
        };
        self.early
            .get(&sock)
            .into_iter()
            .flatten()
            .map(length)
            .sum()
    }

    pub(super) fn has_early(&self, sock: Sock) -> bool {
        !self.early.is_empty() && self.early.contains_key(&sock)
    }

    /// Has the kernel wait for bytes, unless all sockets are paused.
    pub(super) fn receive(&mut self, sock: Sock) {
        if self.is_paused {
            return;
        }
        let slot = &mut self.slots[sock.at()];
        slot.reading = true;
        slot.receive_stamp = self.receives.stamp();
        let fd = Fd(slot.fd.as_raw_fd());
        let entry = if slot.watched {
            opcode::PollAdd::new(fd, libc::POLLIN as u32).build()
        } else if slot.reads_ahead && !slot.nonempty {
            let ahead = opcode::RecvMulti::new(fd, GROUP);
            ahead.len(AHEAD).total_len(AHEAD).build()
        } else {
            let first = if slot.nonempty { 0 } else { POLL_FIRST };
            opcode::Recv::new(fd, std::ptr::null_mut(), 0)
                .buf_group(GROUP)
                .ioprio(first)
                .build()
                .flags(Flags::BUFFER_SELECT)
        };
        self.push(entry, Operation::Receive.on(sock.0));
    }

    pub(super) fn came(&mut self, sock: Sock, result: i32, flags: u32) -> Option<Event> {
        let slot = &mut self.slots[sock.at()];
        slot.reading = cqueue::more(flags);
        if slot.watched && result >= 0 {
            slot.asked = false;
            return Some(Event::Readable(slot.owner));
        }
        slot.nonempty = cqueue::sock_nonempty(flags);
        let length = outcome(result);
        if let Some(buffer) = cqueue::buffer_select(flags) {
            let length = *length.as_ref().unwrap_or(&0);
            let more = cqueue::buffer_more(flags);
            self.piece = Some(self.buffers.take(buffer, length, more));
        }
        if slot.closing {
            // A receive that goes on by itself misses a shutdown that comes together with bytes.
            if slot.reading {
                self.cancel(CancelBuilder::user_data(Operation::Receive.on(sock.0)));
            }
            return None;
        }
        let is_awaited = slot.asked && !self.has_early(sock);
        let news = match length {
            Ok(0) => Early::End(None),
            Ok(_) if is_awaited => {
                let slot = &mut self.slots[sock.at()];
                slot.asked = false;
                return Some(Event::Received(slot.owner));
            }
            Ok(_) => Early::Bytes(self.keep_piece()),
            Err(_) if result == -libc::ECANCELED && is_awaited && self.park(sock) => return None,
            Err(error) if self.is_passing(sock, &error) => {
                self.starved.extend(is_awaited.then_some(sock));
                return None;
            }
            Err(error) => Early::End(Some(error)),
        };
        if is_awaited {
            return self.tell(sock, news);
        }
        self.early.entry(sock).or_default().push_back(news);
        if self.is_paused {
            self.ready.push_back(sock);
        }
        None
    }

    /// A copy of the piece that came, whose buffer is free again.
    fn keep_piece(&mut self) -> Secret {
        let Some(piece) = self.piece.take() else {
            return Secret::default();
        };
        let bytes = Secret::new(self.buffers.bytes(&piece).to_vec());
        self.buffers.wipe(piece);
        bytes
    }

    /// Whether the next receive can succeed.
    fn is_passing(&mut self, sock: Sock, error: &io::Error) -> bool {
        let slot = &mut self.slots[sock.at()];
        match error.raw_os_error() {
            Some(libc::ENOBUFS | libc::EAGAIN | libc::EINTR | libc::ECANCELED) => true,
            // This kernel knows no receive that ends after a number of bytes.
            Some(libc::EINVAL) if slot.reads_ahead => {
                slot.reads_ahead = false;
                self.can_read_ahead = false;
                true
            }
            _ => false,
        }
    }

    fn tell(&mut self, sock: Sock, news: Early) -> Option<Event> {
        let slot = &mut self.slots[sock.at()];
        slot.asked = false;
        match news {
            Early::Bytes(bytes) => {
                self.own = bytes;
                Some(Event::Received(slot.owner))
            }
            Early::End(error) => self.end(sock, error),
        }
    }

    /// What came early and is wanted now.
    pub(super) fn next_early(&mut self) -> Option<Event> {
        while let Some(sock) = self.ready.pop_front() {
            let all = self.early.get_mut(&sock);
            let Some(all) = all.filter(|_| !self.slots[sock.at()].detaching) else {
                continue;
            };
            let news = all.pop_front();
            if all.is_empty() {
                self.early.remove(&sock);
            }
            let event = news.and_then(|news| self.tell(sock, news));
            if event.is_some() {
                return event;
            }
        }
        None
    }

    /// Bytes that came are reported before all is still, whether somebody asks or not.
    pub(super) fn tell_all_early(&mut self) {
        let early = self.early.iter();
        let all = early.flat_map(|(sock, all)| repeat_n(*sock, all.len()));
        self.ready = all.collect();
    }

    /// The bytes that came early, and whether an error followed them. The kernel reports an error only once.
    pub(super) fn take_early(&mut self, sock: Sock) -> (Secret, bool) {
        let (mut all, mut has_failed) = (Secret::default(), false);
        for early in self.early.remove(&sock).into_iter().flatten() {
            match early {
                Early::Bytes(bytes) => append(&mut all, &bytes),
                Early::End(error) => has_failed |= error.is_some(),
            }
        }
        (all, has_failed)
    }

    /// Notes that the socket's owner wants nothing more from it.
    pub(super) fn stop_asking(&mut self, sock: Sock) {
        self.early.remove(&sock);
        self.slots[sock.at()].asked = false;
    }
}
