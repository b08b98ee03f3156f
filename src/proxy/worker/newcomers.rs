//! The queues of clients that wait for their greeting. Nothing is read from them, so they have no buffers.

use std::collections::VecDeque;
use std::time::Duration;

use homing_core::Mono;

use crate::listen::proxy_headers::Known;
use crate::timers::since;

pub(super) struct Newcomer {
    pub client: Known,
    pub arrived: Mono,
    /// The client's socket has narrow buffers.
    pub is_narrow: bool,
}

/// Which queue a client waits in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ClientClass {
    /// The client needs a login slot.
    Limited,
    /// The client comes from a network without limits.
    Unlimited,
}

impl ClientClass {
    pub const ALL: [ClientClass; 2] = [ClientClass::Limited, ClientClass::Unlimited];
}

/// Connections that must be closed, since the proxy has accepted clients beyond its limit.
#[derive(Clone, Copy, Default)]
pub(super) struct OwedRoom {
    pub connections: usize,
    /// When the last of those clients arrived. Only older connections make room for it.
    pub last_arrival: Duration,
}

/// One queue for each [`ClientClass`], in order of arrival.
#[derive(Default)]
pub(super) struct Newcomers {
    queues: [VecDeque<Newcomer>; 2],
    owed: OwedRoom,
}

impl Newcomers {
    pub fn len(&self) -> usize {
        self.queues.iter().map(VecDeque::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.queues.iter().all(VecDeque::is_empty)
    }

    pub fn push(&mut self, class: ClientClass, newcomer: Newcomer) {
        self.queues[class as usize].push_back(newcomer);
    }

    /// When the oldest client of `class` arrived.
    pub fn first_arrival(&self, class: ClientClass) -> Option<Mono> {
        Some(self.queues[class as usize].front()?.arrived)
    }

    pub fn pop_oldest(&mut self, class: ClientClass) -> Option<Newcomer> {
        self.queues[class as usize].pop_front()
    }

    pub fn pop_newest(&mut self, class: ClientClass) -> Option<Newcomer> {
        self.queues[class as usize].pop_back()
    }

    /// Empties both queues.
    pub fn drain(&mut self) -> impl Iterator<Item = Newcomer> {
        self.queues.iter_mut().flat_map(|queue| queue.drain(..))
    }

    /// How many connections could still make room: those that wait here, and `greeted` ones.
    pub fn evictable(&self, greeted: usize) -> usize {
        let waiting = self.queues[ClientClass::Limited as usize].len();
        (greeted + waiting).saturating_sub(self.owed.connections)
    }

    pub fn owed(&self) -> OwedRoom {
        self.owed
    }

    /// One more connection must be closed, for a client that has `arrived` then.
    pub fn owe(&mut self, arrived: Mono) {
        self.owed.connections += 1;
        self.owed.last_arrival = since(arrived);
    }

    /// This many of the owed connections are closed.
    pub fn repay(&mut self, connections: usize) {
        self.owed.connections = self.owed.connections.saturating_sub(connections);
    }
}
