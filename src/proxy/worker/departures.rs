//! The sessions of a thread that go to the next process in an upgrade.

use std::mem::replace;
use std::ops::Range;

use slab::Slab;

use super::connection::Connection;
use crate::messages::upgrade::{Outgoing, Successor};
use crate::relay::{Departing, Relay};
use crate::thread::context::SessionContext;
use crate::upgrade::{PORTION, crash_point};

/// A portion is complete when the driver holds this many bytes for it.
const PORTION_BYTES: usize = 4 << 20;
/// Keys that are visited in one turn.
const KEYS_A_TURN: usize = 10_000;

/// The sessions of a thread on their way out, one portion at a time.
pub(super) struct Departures {
    /// The keys from before the upgrade that are still to be visited.
    pass: Range<usize>,
    /// Connections behind the pass that can move by now.
    late: Vec<usize>,
    /// The portion whose sockets the driver is giving up.
    detaching: Vec<Departing>,
    /// The thread's turn has not come yet, or the new process has not adopted the last portion.
    is_waiting: bool,
    /// [`Outgoing::Emptied`] was sent.
    is_emptied: bool,
}

impl Departures {
    /// The departures for a table with this many keys.
    pub fn new(keys: usize) -> Departures {
        Departures {
            pass: 0..keys,
            late: Vec::new(),
            detaching: Vec::new(),
            is_waiting: true,
            is_emptied: false,
        }
    }

    /// This connection can move.
    pub fn note(&mut self, key: usize) {
        if !self.pass.contains(&key) && self.late.last() != Some(&key) {
            self.late.push(key);
        }
    }

    pub fn has_work(&self) -> bool {
        !self.is_waiting && self.is_under_way()
    }

    pub fn is_under_way(&self) -> bool {
        self.is_waiting || !self.is_emptied || !self.late.is_empty() || !self.detaching.is_empty()
    }

    /// The new process is ready for the next portion.
    pub fn resume(&mut self) {
        self.is_waiting = false;
    }

    /// Takes the next portion out of `connections`, and sends it once the driver has given up its sockets.
    pub fn advance(
        &mut self,
        connections: &mut Slab<Connection>,
        successor: &Successor,
        context: &mut SessionContext<'_>,
    ) {
        if self.detaching.is_empty() {
            self.take_portion(connections, context);
        }
        let mut is_detached = true;
        for session in &mut self.detaching {
            is_detached &= session.detach(context.io);
        }
        if !is_detached {
            return;
        }
        let detached = self.detaching.drain(..);
        let parcels = Vec::from_iter(detached.filter_map(|session| session.pack(context)));
        if !parcels.is_empty() {
            crash_point("packed");
            self.is_waiting = true;
            successor.send(Outgoing::Portion(context.link.thread, parcels));
        }
        if self.pass.is_empty() && !replace(&mut self.is_emptied, true) {
            successor.send(Outgoing::Emptied);
        }
    }

    fn take_portion(
        &mut self,
        connections: &mut Slab<Connection>,
        context: &mut SessionContext<'_>,
    ) {
        let late = std::iter::from_fn(|| self.late.pop());
        let mut bytes = 0;
        for key in late.chain(&mut self.pass).take(KEYS_A_TURN) {
            if connections
                .get(key)
                .and_then(Connection::as_relay)
                .is_some_and(Relay::can_move)
                && let Connection::Relay(relay) = connections.remove(key)
            {
                bytes += relay.buffered(context.io);
                self.detaching.push(relay.depart(context));
            }
            if self.detaching.len() == PORTION || bytes >= PORTION_BYTES {
                break;
            }
        }
    }
}
