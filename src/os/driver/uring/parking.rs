//! Moves waiting receives from io_uring to epoll, before all sockets are detached.
//!
//! To cancel a receive, the kernel searches one of at most 256 lists, from the newest receive on. So cancelling all of
//! them in any other order takes quadratic time. Here they are cancelled from the newest to the oldest. Each socket
//! then waits in epoll, where it needs no cancelling, and receives as usual once it is readable.

use std::os::fd::AsRawFd;

use io_uring::opcode;
use io_uring::types::{CancelBuilder, Fd};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};

use super::{Operation, Sock, UringDriver};

/// Receives that are cancelled in one turn. Newer kernels complete only 20 operations in a call
/// (`IO_LOCAL_TW_DEFAULT_MAX`), so with more the bytes of busy sockets would queue behind the cancellations.
const CANCELS: usize = 16;
/// Sockets that are woken in one turn.
const WAKES: usize = 256;

pub(super) struct Parking {
    /// This epoll instance reports each socket once. So an entry may outlive its socket, and is never removed.
    epoll: Epoll,
    /// The ring waits for an event of `epoll`.
    is_watched: bool,
    /// Sockets whose receives are still to be cancelled, the newest last.
    left: Vec<Sock>,
}

impl UringDriver {
    /// Implements [`Driver::prepare_upgrade`](super::Driver::prepare_upgrade).
    pub(super) fn park_some(&mut self) -> bool {
        if self.parking.is_none() {
            self.parking = self.begin_parking();
        }
        for _ in 0..CANCELS {
            let Some(sock) = self.parking.as_mut().and_then(|it| it.left.pop()) else {
                return true;
            };
            let slot = self.slots.get(sock.at());
            if slot.is_some_and(|slot| slot.reading && !slot.is_polled) {
                self.cancel(CancelBuilder::user_data(Operation::Receive.on(sock.0)));
            }
        }
        false
    }

    /// Begins to park receives. `None`: no descriptor is left, and the receives stay where they are.
    fn begin_parking(&mut self) -> Option<Parking> {
        Some(Parking {
            epoll: Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC).ok()?,
            is_watched: false,
            left: self.receives_by_age(),
        })
    }

    /// The sockets with a waiting receive, the newest last.
    pub(super) fn receives_by_age(&self) -> Vec<Sock> {
        let reading = self.slots.iter().filter(|(_, slot)| slot.reading);
        let mut all =
            Vec::from_iter(reading.map(|(at, slot)| (self.receives.age(slot), Sock(at as u32))));
        all.sort_unstable_by_key(|&(age, _)| std::cmp::Reverse(age));
        all.into_iter().map(|(_, sock)| sock).collect()
    }

    /// Lets a socket whose receive was cancelled wait in epoll. False: it needs a new receive.
    pub(super) fn park(&self, sock: Sock) -> bool {
        let event = EpollEvent::new(
            EpollFlags::EPOLLIN | EpollFlags::EPOLLONESHOT,
            sock.0.into(),
        );
        let fd = &self.slots[sock.at()].fd;
        self.parking
            .as_ref()
            .is_some_and(|parking| parking.epoll.add(fd, event).is_ok())
    }

    /// Makes the ring report when a parked socket is readable.
    pub(super) fn watch_parked(&mut self) {
        let Some(parking) = self.parking.as_mut().filter(|it| !it.is_watched) else {
            return;
        };
        parking.is_watched = true;
        let entry = opcode::PollAdd::new(Fd(parking.epoll.0.as_raw_fd()), libc::POLLIN as u32);
        self.push(entry.build(), Operation::Parked.on(0));
    }

    /// Parked sockets that are readable receive from the next turn on.
    pub(super) fn wake_parked(&mut self) {
        let Some(parking) = &mut self.parking else {
            return;
        };
        parking.is_watched = false;
        let mut events = [EpollEvent::empty(); WAKES];
        // After a failure the ring reports the same events again.
        let count = parking.epoll.wait(&mut events, EpollTimeout::ZERO);
        let readable = &events[..count.unwrap_or(0)];
        self.asking
            .extend(readable.iter().map(|event| Sock(event.data() as u32)));
    }
}
