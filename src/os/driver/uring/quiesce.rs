//! Stops operations of the kernel: those of one socket, or all while another process may take the sockets, or for good.

use std::mem::take;
use std::net::Shutdown;
use std::time::Duration;

use io_uring::types::CancelBuilder;
use socket2::SockRef;

use super::{Detached, Driver, Operation, Sending, Sock, UringDriver};

/// At the end: how often, and how long each time, the kernel is waited for.
const SHUTDOWN_POLLS: usize = 50;
const SHUTDOWN_POLL_TIMEOUT: Duration = Duration::from_millis(20);
/// From this age on, thousands of receives are newer, and a system call costs less than the search among them.
const OLD_RECEIVE: u16 = 2;

impl UringDriver {
    /// Cancels what the kernel does with one socket.
    pub(super) fn stop(&mut self, sock: Sock) {
        self.await_try(sock);
        let slot = &self.slots[sock.at()];
        let sends = !matches!(slot.sending, Sending::Nothing) && !slot.tried;
        // Each by its number: for those of a descriptor the kernel would look through all that waits.
        for (is_done, operation) in [
            (
                slot.reading && !self.end_old_receive(sock),
                Operation::Receive,
            ),
            (slot.dialling, Operation::Connect),
            (sends, Operation::Send),
        ] {
            if is_done {
                self.cancel(CancelBuilder::user_data(operation.on(sock.0)));
            }
        }
    }

    /// Ends the old receive of a closing socket in constant time, by shutting down its input. The peer notices nothing
    /// of that. False: the receive must be cancelled.
    ///
    /// The sockets of a paused driver may be another process's too, so they stay as they are.
    fn end_old_receive(&self, sock: Sock) -> bool {
        let slot = &self.slots[sock.at()];
        slot.closing
            && !slot.is_polled
            && !self.is_paused
            && self.receives.age(slot) >= OLD_RECEIVE
            && SockRef::from(&slot.fd).shutdown(Shutdown::Read).is_ok()
    }

    /// Implements [`Driver::detach`]. What a cancelled receive still brings is kept, since nobody asks for it.
    pub(super) fn take_out(&mut self, sock: Sock) -> Option<Detached> {
        let slot = &mut self.slots[sock.at()];
        slot.asked = false;
        let has_begun = std::mem::replace(&mut slot.detaching, true);
        if !slot.is_idle() {
            if !has_begun {
                self.stop(sock);
            }
            return None;
        }
        let (slot, (unread, has_failed)) = (self.slots.remove(sock.at()), self.take_early(sock));
        Some(Detached {
            unread,
            unsent: slot.unsent(),
            is_broken: has_failed || slot.write_closed,
            fd: slot.fd,
        })
    }

    /// Operations are cancelled, and their completions say how far they came. Bytes that came by then are reported as
    /// always.
    pub(super) fn stop_all(&mut self) {
        self.is_paused = true;
        self.tell_all_early();
        self.is_awaited.set(!self.tries.is_empty());
        self.cancel(CancelBuilder::any().all());
    }

    pub(super) fn is_all_idle(&self) -> bool {
        let mut listeners = self.listeners.values();
        let mut slots = self.slots.iter();
        !listeners.any(|it| it.watched)
            && slots.all(|(_, slot)| slot.is_idle())
            && self.early.is_empty()
    }

    pub(super) fn resume_all(&mut self) {
        self.is_paused = false;
        // They are among those that are to be read below.
        self.starved.clear();
        self.asking.clear();
        let all: Vec<Sock> = self.slots.iter().map(|(at, _)| Sock(at as u32)).collect();
        for sock in all {
            let slot = &self.slots[sock.at()];
            if slot.asked && !slot.reading {
                self.receive(sock);
            }
            let slot = &self.slots[sock.at()];
            if slot.out.is_some() && slot.may_send() {
                let is_sent = self.go_on(sock).is_some();
                self.sent.extend(is_sent.then_some(sock));
            }
        }
        self.accept_from_all();
    }
}

/// Waits until the kernel reads and writes no memory of ours any more.
impl Drop for UringDriver {
    fn drop(&mut self) {
        if !self.enabled {
            return;
        }
        let all: Vec<Sock> = self.slots.iter().map(|(at, _)| Sock(at as u32)).collect();
        for sock in all {
            if !self.slots[sock.at()].closing {
                self.close(sock);
            }
        }
        for _ in 0..SHUTDOWN_POLLS {
            self.hand_over();
            if self.slots.is_empty() || self.enter(SHUTDOWN_POLL_TIMEOUT).is_err() {
                break;
            }
            while self.next().is_some() {}
        }
        if !self.slots.is_empty() {
            // Rather lose memory than have the kernel write to what is somebody else's.
            std::mem::forget(take(&mut self.slots));
            self.buffers.leave();
        }
    }
}
