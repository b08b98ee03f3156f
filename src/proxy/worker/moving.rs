//! Sessions that go to the next process in an upgrade, and those that come from the last one.

use std::ops::Range;
use std::os::fd::AsFd;

use homing_core::Mono;
use homing_net::wiping_allocator::make_slot;

use super::Worker;
use crate::backend::closing::{ResetReason, reset};
use crate::connection::{Conn, Departing};
use crate::upgrade::{Outgoing, PORTION, Parcel, Portion, crash_point};
use crate::worker::link::{KickCommand, ThreadCommand};

/// A portion is complete when the driver holds this many bytes for it.
const PORTION_BYTES: usize = 4 << 20;
/// Keys that are visited in one turn.
const KEYS_A_TURN: usize = 10_000;

/// The sessions of a thread on their way out, one portion at a time.
pub(super) struct Departures {
    /// The keys from before the takeover that are still to be visited.
    pass: Range<usize>,
    /// Connections behind the pass that can move by now.
    late: Vec<usize>,
    /// The portion whose sockets the driver is giving up.
    detaching: Vec<Departing>,
    /// The new process does not know all sessions yet, or has not adopted the last portion.
    pub is_waiting: bool,
    /// [`Outgoing::Emptied`] was sent.
    is_emptied: bool,
}

impl Departures {
    /// For a table with this many keys.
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
}

impl Worker {
    /// Once a turn: brings the next portion on its way.
    pub(super) fn depart(&mut self, now: Mono) {
        let Some(departures) = self.departures.as_mut().filter(|it| it.has_work()) else {
            return;
        };
        let context = &mut self.thread.context(now);
        let Some(successor) = context.link.successor.get() else {
            return;
        };
        if departures.detaching.is_empty() {
            let late = std::iter::from_fn(|| departures.late.pop());
            let mut bytes = 0;
            for key in late.chain(&mut departures.pass).take(KEYS_A_TURN) {
                if self.conns.get(key).is_some_and(Conn::can_move) {
                    bytes += self.conns[key].buffered(context.io);
                    departures
                        .detaching
                        .push(self.conns.remove(key).depart(context));
                }
                if departures.detaching.len() == PORTION || bytes >= PORTION_BYTES {
                    break;
                }
            }
        }
        let detaching = departures.detaching.iter_mut();
        if detaching.fold(false, |any, it| !it.detach(context.io) | any) {
            return;
        }
        let detached = departures.detaching.drain(..);
        let parcels = Vec::from_iter(detached.filter_map(|session| session.pack(context)));
        if !parcels.is_empty() {
            crash_point("packed");
            departures.is_waiting = true;
            successor.send(Outgoing::Portion(context.link.thread, parcels));
        }
        if departures.pass.is_empty() && !std::mem::replace(&mut departures.is_emptied, true) {
            successor.send(Outgoing::Emptied);
        }
    }

    /// Once a turn: goes on with the sessions of the next portion that has come.
    pub(super) fn adopt(&mut self, now: Mono) {
        let Some(Portion { sessions, sender }) = self.portions.pop_front() else {
            return;
        };
        self.resize_budget();
        for (parcel, service) in sessions {
            self.heed_permit();
            if self.is_fenced {
                let Parcel {
                    sockets: [_, backend],
                    ..
                } = &parcel;
                reset(backend.as_fd(), ResetReason::Lease);
                continue;
            }
            make_slot(&mut self.conns);
            let (key, live) = (self.conns.vacant_key(), parcel.entered.share());
            match Conn::arrive(parcel, key, service, &mut self.thread.context(now)) {
                Ok(conn) => _ = self.conns.insert(conn),
                Err(error) => {
                    let (user, id) = (live.row().user, &live.position.id);
                    tracing::error!(
                        "upgrade: a session is lost: {error}: user=<{user}>, session=<{id}>"
                    );
                    continue;
                }
            }
            self.keys_used = self.keys_used.max(key + 1);
            if let Some(is_graceful) = live.move_to(self.thread.link.thread, key as u64) {
                let (key, number) = (key as u64, live.position.number);
                self.kicks.push_back(KickCommand {
                    key,
                    number,
                    is_graceful,
                });
            }
            match self.thread.knows_homes {
                true => self.with_conn(key, now, Conn::check_for_event),
                false => self.settle(key, now),
            }
        }
        crash_point("adopted");
        let registry = &self.thread.link.registry;
        registry.command(registry.last_thread(), ThreadCommand::Adopted(sender));
    }
}
