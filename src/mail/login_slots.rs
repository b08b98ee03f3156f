//! Connections before their login, and which of them makes room for a new client.
//!
//! Logins that a penalty holds go first, then connections that wait for their client. In each class the oldest connection
//! of the busiest network goes, so a client that opens many takes room from itself. A login that waits for a backend, for
//! an auth service or for the ring never goes: its client would come back at once, and the work would be done twice.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::penalty::network;

/// A client that has kept its connection waiting this long in all is slow. A phone needs some round trips of half a second.
const SLOW: Duration = Duration::from_secs(5);
/// The total wait that makes a client slow if its network has more than [`CROWD`] such connections.
const SLOW_IN_CROWD: Duration = Duration::from_secs(2);
const CROWD: usize = 32;
/// This many logins in the queues of backends leave their slots to others, so that a backend that hangs keeps nobody else
/// out. It is three times a thread's slots. Beyond it new clients wait: memory is needed, and few of them would be in time.
const MAX_SET_ASIDE: usize = 12_288;

/// What a connection before its login waits for, in the order of eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitsFor {
    /// The end of a delay after a wrong password, or the checks of its penalised address.
    Penalty,
    /// The connection waits for its client.
    Client,
    /// A backend, an auth service, the ring, or its turn at the CPU.
    Server,
}

/// Whether a new client can wait for room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// The new client can wait: of the connections that wait for their client, only slow ones go.
    CanWait,
    /// The new client arrived at this time, and would be refused. Any connection that arrived earlier and waits for its
    /// client may go.
    Arrived(Duration),
}

#[derive(Debug)]
struct Slot {
    network: IpAddr,
    arrived: Duration,
    waits_for: WaitsFor,
    since: Duration,
    /// How long the connection had waited for its client until `since`.
    silence: Duration,
}

/// The connections of one thread, by numbers that the caller chooses.
#[derive(Debug, Default)]
pub struct LoginSlots {
    slots: BTreeMap<usize, Slot>,
    evictable: usize,
    set_aside: BTreeSet<usize>,
}

impl LoginSlots {
    /// A client that has `arrived` is greeted `now`.
    pub fn enter(&mut self, connection: usize, from: IpAddr, arrived: Duration, now: Duration) {
        self.leave(connection);
        let slot = Slot {
            network: network(from),
            arrived,
            waits_for: WaitsFor::Client,
            since: now,
            silence: Duration::ZERO,
        };
        self.slots.insert(connection, slot);
        self.evictable += 1;
    }

    /// Says what a connection waits for from now on. One without a slot is ignored.
    pub fn update(&mut self, connection: usize, waits_for: WaitsFor, now: Duration) {
        let Some(slot) = self.slots.get_mut(&connection) else {
            return;
        };
        self.evictable -= usize::from(slot.waits_for != WaitsFor::Server);
        self.evictable += usize::from(waits_for != WaitsFor::Server);
        (slot.silence, slot.since, slot.waits_for) = (slot.silence(now), now, waits_for);
    }

    /// Says whether a login waits for its turn at a backend. One without a slot is ignored.
    pub fn set_aside(&mut self, connection: usize, is_queued: bool) {
        if !is_queued {
            self.set_aside.remove(&connection);
        } else if self.slots.contains_key(&connection) {
            self.set_aside.insert(connection);
        }
    }

    /// A connection has logged in, or is gone. One without a slot is ignored.
    pub fn leave(&mut self, connection: usize) {
        self.set_aside.remove(&connection);
        if let Some(slot) = self.slots.remove(&connection) {
            self.evictable -= usize::from(slot.waits_for != WaitsFor::Server);
        }
    }

    /// The connections that have a slot.
    pub fn connections(&self) -> impl Iterator<Item = usize> {
        self.slots.keys().copied()
    }

    /// Whether no connection has a slot.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// How many slots are taken.
    #[inline]
    pub fn taken(&self) -> usize {
        self.slots.len() - self.set_aside.len().min(MAX_SET_ASIDE)
    }

    /// How many connections could make room.
    pub fn evictable(&self) -> usize {
        self.evictable
    }

    /// The connections that may make room, the first to go first. It sorts all slots: ask once for many new clients.
    pub fn victims(&self, urgency: Urgency, now: Duration) -> Vec<usize> {
        let mut networks: BTreeMap<(WaitsFor, IpAddr), Vec<(usize, &Slot)>> = BTreeMap::new();
        for (&connection, slot) in &self.slots {
            if slot.waits_for != WaitsFor::Server {
                let class = (slot.waits_for, slot.network);
                networks.entry(class).or_default().push((connection, slot));
            }
        }
        let mut ranked = Vec::new();
        for mut slots in networks.into_values() {
            slots.sort_by_key(|(_, slot)| Reverse(slot.arrived));
            for (newer, (connection, slot)) in slots.into_iter().enumerate() {
                let slow = if newer >= CROWD { SLOW_IN_CROWD } else { SLOW };
                let may_go = match urgency {
                    _ if slot.waits_for == WaitsFor::Penalty => true,
                    Urgency::CanWait => slot.silence(now) >= slow,
                    Urgency::Arrived(at) => slot.arrived < at,
                };
                ranked.extend(may_go.then_some((
                    slot.waits_for,
                    Reverse(newer),
                    slot.arrived,
                    connection,
                )));
            }
        }
        ranked.sort_unstable();
        ranked
            .into_iter()
            .map(|(.., connection)| connection)
            .collect()
    }
}

impl Slot {
    fn silence(&self, now: Duration) -> Duration {
        match self.waits_for {
            WaitsFor::Client => self.silence + now.saturating_sub(self.since),
            _ => self.silence,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: usize) -> Duration {
        Duration::from_secs(seconds as u64)
    }

    /// Connection n arrives at second n.
    fn slots(from: &[&str]) -> LoginSlots {
        let mut slots = LoginSlots::default();
        for (n, from) in from.iter().enumerate() {
            slots.enter(n, from.parse().unwrap(), at(n), at(n));
        }
        slots
    }

    #[test]
    fn the_oldest_of_the_busiest_network_goes_first() {
        // One customer has all addresses of a /64.
        let mut slots = slots(&["192.0.2.1", "2001:db8::1", "2001:db8::2", "192.0.2.2"]);
        assert_eq!(slots.victims(Urgency::Arrived(at(4)), at(4)), [1, 0, 2, 3]);
        assert_eq!(slots.victims(Urgency::Arrived(at(3)), at(4)), [1, 0, 2]);
        slots.leave(1);
        slots.leave(1);
        assert_eq!((slots.taken(), slots.evictable()), (3, 3));
    }

    #[test]
    fn held_logins_go_first_and_those_at_a_backend_never() {
        let mut slots = slots(&["192.0.2.1"; 4]);
        slots.update(0, WaitsFor::Server, at(4));
        slots.update(3, WaitsFor::Penalty, at(4));
        assert_eq!(slots.evictable(), 3);
        assert_eq!(slots.victims(Urgency::CanWait, at(4)), [3]);
        assert_eq!(slots.victims(Urgency::CanWait, at(100)), [3, 1, 2]);
        assert_eq!(slots.victims(Urgency::Arrived(at(4)), at(4)), [3, 1, 2]);
    }

    #[test]
    fn only_the_time_of_the_client_counts_and_all_of_it() {
        let mut slots = slots(&["192.0.2.1"]);
        slots.update(0, WaitsFor::Server, at(2));
        slots.update(0, WaitsFor::Client, at(50));
        // A byte now and then does not start it again.
        slots.update(0, WaitsFor::Client, at(52));
        assert!(slots.victims(Urgency::CanWait, at(52)).is_empty());
        assert_eq!(slots.victims(Urgency::CanWait, at(53)), [0]);
    }

    #[test]
    fn logins_in_the_queue_of_a_backend_leave_their_slots_to_others_up_to_a_limit() {
        let mut slots = slots(&["192.0.2.1"; MAX_SET_ASIDE + 2]);
        (0..MAX_SET_ASIDE + 9).for_each(|n| slots.set_aside(n, true));
        assert_eq!(slots.taken(), 2);
        (0..3).for_each(|n| slots.set_aside(n, false));
        slots.leave(3);
        assert_eq!(slots.taken(), 3);
    }

    #[test]
    fn a_crowd_has_less_time() {
        let mut slots = LoginSlots::default();
        for n in 0..CROWD + 2 {
            let arrived = Duration::from_millis(n as u64);
            slots.enter(n, [192, 0, 2, 1].into(), arrived, at(1));
        }
        assert!(slots.victims(Urgency::CanWait, at(2)).is_empty());
        assert_eq!(slots.victims(Urgency::CanWait, at(3)), [0, 1]);
    }
}
