//! Everything that happens because time passes (docs/protocol/ring.md, connections).

use super::connection::Due;
use super::event::Level;
use super::{ConnId, Ring, Table};
use crate::Mono;
use homing_wire::ring::MemberId;

/// A PONG that took longer is worth a line in the log.
pub(super) const SLOW_PONG: u64 = 5 * Mono::SECOND;
/// A confirmation that has not come back by then is not waited for in haste.
const SOON: u64 = Mono::SECOND;
/// How long a removed director is remembered at most.
const PURGE: u64 = 30 * Mono::SECOND;

/// Deadlines that belong to no connection.
#[derive(Debug, Default)]
pub(super) struct Timers {
    /// Look for a right again.
    pub reconnect: Option<Mono>,
    /// Dial the next one: who was dialled does not answer.
    pub next_dial: Option<Mono>,
    /// Dial the preferred right.
    pub preferred: Option<Mono>,
    /// Dial a better right than ours.
    pub better: Option<(Mono, MemberId)>,
    /// Dial the right directly, which is reached through a tunnel.
    pub direct: Option<Mono>,
    /// Begin another search for a right: nobody was reached, and this director may not serve alone.
    pub search: Option<Mono>,
    /// Answer operators that wait for confirmations.
    pub receipts: Option<Mono>,
    /// Go on with bulk resets.
    pub reset: Option<Mono>,
    /// Go on with drains.
    pub drain: Option<Mono>,
    /// Tell again of users that are being moved.
    pub renewal: Option<Mono>,
    /// Forget removed directors.
    pub purge: Option<Mono>,
    /// Forget expired bans.
    pub bans: Option<Mono>,
}

impl Ring {
    /// When [`super::Input::Tick`] is due; `None`: nothing will happen by itself.
    pub fn next_deadline(&self) -> Option<Mono> {
        let conns = self.conns.map.iter();
        let conns = conns.map(|(&id, _)| self.due(id).map(|(at, _)| at));
        let own = [
            self.timers.reconnect,
            self.timers.next_dial,
            self.timers.preferred,
            self.timers.better.map(|(at, _)| at),
            self.timers.direct,
            self.timers.search,
            self.timers.receipts,
            self.next_roll_call(),
            self.returned_deadline(),
            self.lease_deadline(),
            self.hold_deadline(),
            self.timers.purge,
            self.timers.bans,
            self.timers.reset,
            self.timers.drain,
            self.gentle.next_deadline(),
            self.planned.next_deadline(),
            self.homes.next_deadline(),
            self.suspensions.next_deadline(),
            self.timers.renewal,
            self.failovers.next_deadline(),
            self.switches.next_deadline(),
            self.round.resend_at,
            self.round.further_until(),
            self.confirming.next_deadline(),
            self.moves.next_deadline(),
            self.requests.next_deadline(),
        ];
        conns.chain(own).flatten().min()
    }

    /// Whether lookups may be waiting for what other directors say, here or at one that joins: then lines
    /// should go on without delay.
    pub fn is_awaited(&self) -> bool {
        let joining = !self.standing.handshaked || self.feeding;
        let weak = self.confirming.newest();
        let weak = weak.is_some_and(|at| self.now.mono.since(at) < SOON);
        let is_moving = self.moves.moving() > 0 || self.planned.is_asking();
        let is_asking = self.homes.is_asking() || self.switches.awaits_roll_call();
        joining || !self.standing.synced || weak || is_moving || is_asking
    }

    fn due(&self, id: ConnId) -> Option<(Mono, Due)> {
        let conn = self.conns.get(id)?;
        let neighbour = self.left == Some(id) || self.right == Some(id);
        Some(conn.deadline(neighbour, self.limits.ping_idle, self.limits.ping_max))
    }

    pub(super) fn arm_purge(&mut self) {
        let at = self.now.mono.after(PURGE);
        self.timers.purge.get_or_insert(at);
    }

    pub(super) fn tick<T: Table>(&mut self, table: &mut T) {
        let now = self.now.mono;
        let over = |timer: Option<Mono>| timer.is_some_and(|at| at <= now);
        let ids: Vec<ConnId> = self.conns.map.keys().copied().collect();
        for id in ids {
            match self.due(id) {
                Some((at, due)) if at <= now => self.connection_due(id, due),
                _ => {}
            }
        }
        if over(self.timers.purge) {
            self.timers.purge = None;
            self.members.purge();
        }
        if over(self.timers.search) {
            self.timers.search = None;
            self.members.begin_search();
        }
        self.dial_put_off();
        if over(self.timers.preferred) {
            self.dial_preferred();
        }
        if over(self.timers.reconnect) {
            self.timers.reconnect = None;
            // CONNECT may have brought one meanwhile.
            if self.right.is_none() {
                self.connect();
            }
        }
        if over(self.round.resend_at) {
            self.resend_sync();
        }
        if over(self.round.further_until()) {
            self.end_further_rounds();
            self.ask_whether_open();
        }
        self.take_returned_roll_call(table);
        self.go_on_confirming(table);
        self.moves_tick(table);
        self.give_up_requests();
    }

    fn connection_due(&mut self, id: ConnId, due: Due) {
        match due {
            Due::Ping => self.ping(id),
            Due::Probe => self.probe(id),
            Due::Detour => {
                let conn = self.conns.get_mut(id);
                let to = conn.and_then(|conn| {
                    conn.detoured = true;
                    conn.director
                });
                if let Some(to) = to {
                    self.dial_through_left(to);
                }
            }
            Due::Knock => self.knock(id),
            Due::Displaced => self.displace(id),
            Due::Close(why, unreached) => {
                // A tunnel to a director that is down: the dial before it is in the log.
                let matches_nobody =
                    |conn: &super::Conn| conn.tunnel.is_some() && !conn.introduced();
                let level = if self.conns.get(id).is_some_and(matches_nobody) {
                    Level::Debug
                } else if unreached {
                    Level::Warning
                } else {
                    Level::Info
                };
                let knocks_for = self.conns.get(id).and_then(|conn| conn.knocks_for);
                if unreached && let Some(conn) = self.conns.get(id) {
                    self.lost(conn.director, conn.established);
                }
                self.close(id, why, level);
                self.nobody_there(knocks_for);
            }
        }
    }
}
