//! Accepts connections from listeners.

use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};

use io_uring::opcode;
use io_uring::types::{CancelBuilder, Fd};

use super::super::{ACCEPTS_IN_TURN, Event, REFUSED_PAUSE, refuses};
use super::{Operation, UringDriver, outcome};
use crate::clock;
use crate::io::accept;

impl UringDriver {
    pub(super) fn accept_from(&mut self, number: usize) {
        let Some(listener) = self.listeners.get_mut(&number) else {
            return;
        };
        if listener.watched || listener.leaving || !self.accepts || self.is_paused {
            return;
        }
        (listener.watched, listener.accepted) = (true, 0);
        if let Some(idle_sleep) = &self.idle_sleep {
            idle_sleep.add_listener(number, listener);
        }
        let entry = opcode::AcceptMulti::new(Fd(listener.fd.as_raw_fd()))
            .flags(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC)
            .build();
        self.push(entry, Operation::Accept.on(number as u32));
    }

    pub(super) fn accepted(&mut self, number: usize, result: i32, more: bool) -> Option<Event> {
        let listener = self.listeners.get_mut(&number)?;
        listener.watched = more;
        if !more && let Some(idle_sleep) = &self.idle_sleep {
            idle_sleep.remove_listener(listener);
        }
        listener.accepted = listener.accepted.wrapping_add(1);
        let has_had_its_turn = more && listener.accepted == ACCEPTS_IN_TURN;
        let leaves = listener.leaving && !more;
        let event = match outcome(result) {
            Ok(_) => {
                // SAFETY: the kernel has made it for this connection, and nobody else has it.
                let fd = unsafe { OwnedFd::from_raw_fd(result) };
                Some(Event::Accepted(number, fd))
            }
            Err(error) if refuses(&error) => Some(self.refused(error)),
            // Somebody who has gone again, or the end of the watch.
            Err(_) => None,
        };
        if leaves {
            self.listeners.remove(&number);
            self.pending.push_back(Event::Unlistened(number));
        } else if !more && self.full.is_none() {
            self.accept_from(number);
        } else if has_had_its_turn {
            // The end of the watch begins the next one.
            self.cancel_accept(number);
        }
        event
    }

    /// Accepts the connections that have woken the thread in epoll, of which no ring knows. Those that it leaves go to
    /// the ring's next accept, which begins with a try.
    pub(super) fn accept_waiting(&mut self, number: usize) {
        let Some(listener) = self.listeners.get_mut(&number) else {
            return;
        };
        while listener.accepted < ACCEPTS_IN_TURN {
            match accept(listener.fd.as_fd()) {
                Ok(fd) => self.pending.push_back(Event::Accepted(number, fd)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if refuses(&error) => {
                    let event = self.refused(error);
                    self.pending.push_back(event);
                    break;
                }
                // Somebody who has gone again.
                Err(_) => {}
            }
            listener.accepted += 1;
        }
        self.cancel_accept(number);
    }

    /// Begins the pause in which no accept is renewed.
    fn refused(&mut self, error: io::Error) -> Event {
        self.full = Some(clock::mono().after(REFUSED_PAUSE));
        Event::Refused(error)
    }

    pub(super) fn cancel_accept(&mut self, number: usize) {
        let accept = Operation::Accept.on(number as u32);
        self.cancel(CancelBuilder::user_data(accept));
    }

    pub(super) fn accept_or_not(&mut self, accepts: bool) {
        if std::mem::replace(&mut self.accepts, accepts) == accepts {
            return;
        }
        if accepts {
            return self.accept_from_all();
        }
        let numbers: Vec<usize> = self.listeners.keys().copied().collect();
        numbers.into_iter().for_each(|it| self.cancel_accept(it));
    }

    pub(super) fn accept_from_all(&mut self) {
        let numbers: Vec<usize> = self.listeners.keys().copied().collect();
        numbers.into_iter().for_each(|it| self.accept_from(it));
    }
}
