//! Sends bytes. A first try takes place while it is handed over: the kernel reports only what is left of it, so that it
//! does not end the wait for other events.

use std::mem::take;
use std::os::fd::AsRawFd;

use io_uring::opcode;
use io_uring::squeue::Flags;
use io_uring::types::Fd;

use super::super::slot::Slot;
use super::super::{Event, MOST_SENT, Sock};
use super::{Operation, Sending, UringDriver, outcome};

impl UringDriver {
    /// Has the kernel send what is the first now. `is_try`: as far as the other side takes it at once.
    pub(super) fn send_on(&mut self, sock: Sock, is_try: bool) {
        let slot = &mut self.slots[sock.at()];
        let bytes: &[u8] = match (&slot.sending, &slot.out) {
            (Sending::Piece(piece), _) => self.buffers.bytes(piece),
            (Sending::Own, Some(out)) => out.first(),
            _ => return,
        };
        let (length, most) = (bytes.len(), MOST_SENT);
        slot.tried = is_try && length <= most;
        let patience = if slot.tried { libc::MSG_DONTWAIT } else { 0 };
        let fd = Fd(slot.fd.as_raw_fd());
        let entry = opcode::Send::new(fd, bytes.as_ptr(), length.min(most) as u32)
            .flags(patience | libc::MSG_NOSIGNAL | libc::MSG_WAITALL)
            .build();
        if slot.tried {
            self.tries.push(sock);
            self.push(entry.flags(Flags::SKIP_SUCCESS), Operation::Send.on(sock.0));
        } else {
            self.push(entry, Operation::Send.on(sock.0));
        }
    }

    /// The next call of the kernel does not wait if this socket's send is a try.
    pub(super) fn await_try(&self, sock: Sock) {
        if self.slots[sock.at()].tried {
            self.is_awaited.set(true);
        }
    }

    /// Tries that the kernel has made and not reported have succeeded.
    pub(super) fn end_tries(&mut self) {
        let is_handed_over = self.later.is_empty() && self.ring.submission().is_empty();
        if self.tries.is_empty() || !is_handed_over {
            return;
        }
        for entry in &self.done {
            if Operation::of(entry.user_data()) == Operation::Send {
                self.slots[entry.user_data() as u32 as usize].tried = false;
            }
        }
        let is_awaited = self.is_awaited.take();
        let mut tries = take(&mut self.tries);
        for sock in tries.drain(..) {
            let slot = self.slots.get(sock.at()).filter(|slot| slot.tried);
            let Some(length) = slot.map(Slot::being_sent) else {
                continue;
            };
            let is_sent = self.went(sock, length as i32).is_some();
            self.sent.extend((is_sent && is_awaited).then_some(sock));
            self.forget_closed(sock);
        }
        self.tries = tries;
    }

    /// The kernel has taken this number of bytes, or an error has come.
    pub(super) fn went(&mut self, sock: Sock, result: i32) -> Option<Event> {
        let sent = outcome(result);
        let slot = &mut self.slots[sock.at()];
        slot.tried = false;
        match take(&mut slot.sending) {
            Sending::Piece(piece) => {
                let (count, length) = (sent.unwrap_or(0), u32::from(piece.length));
                if count < length && !slot.closing && is_patient(result) {
                    let rest = &self.buffers.bytes(&piece)[count as usize..];
                    slot.out.get_or_insert_default().begin_with(rest);
                } else if count < length {
                    slot.write_closed = true;
                }
                self.buffers.release(piece);
            }
            Sending::Own => match (sent, &mut slot.out) {
                (Ok(count), Some(out)) if count > 0 => out.took(count as usize),
                _ => slot.write_closed |= result == 0 || !is_patient(result),
            },
            Sending::Nothing => {}
        }
        self.go_on(sock)
    }

    /// Sends what is left, or tells that nothing is.
    pub(super) fn go_on(&mut self, sock: Sock) -> Option<Event> {
        let slot = &mut self.slots[sock.at()];
        if slot.closing {
            return None;
        }
        if slot.write_closed {
            slot.out = None;
            let owner = slot.owner;
            // A read that is under way reports the end by itself.
            if !slot.asked {
                self.dying.push_back(sock);
            }
            return Some(Event::Sent(owner));
        }
        if let Some(out) = &mut slot.out {
            if out.advance() {
                if !self.is_paused && !slot.detaching {
                    slot.sending = Sending::Own;
                    self.send_on(sock, false);
                }
                return None;
            }
            slot.out = None;
        }
        Some(Event::Sent(slot.owner))
    }
}

/// Whether the rest can be sent later.
fn is_patient(result: i32) -> bool {
    let passing = [libc::EAGAIN, libc::EINTR, libc::ECANCELED];
    result >= 0 || passing.contains(&-result)
}
