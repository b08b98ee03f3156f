//! A gap in the ring, for those who are not next to it (docs/protocol/ring.md, between Homing directors).

use super::{ConnId, Ring};
use homing_wire::ring::{Command, Order, Origin};

impl Ring {
    /// The end of every input. A director that has lost a neighbour, and has no other one yet, tells the rest of the
    /// ring.
    pub(super) fn tell_open(&mut self) {
        let lost = std::mem::take(&mut self.lost_neighbour);
        if lost && self.left.is_some() != self.right.is_some() {
            let own = self.own_origin();
            let round = self.round.seq;
            self.broadcast(&Command::Order(own, Order::RingOpen(round)), None);
        }
    }

    /// RING-OPEN, for the first time. The ring is whole again when a SYNC of ours that was sent later is home. A line
    /// that has come the long way round may be about a gap that is closed: a later SYNC of its director was faster.
    pub(super) fn open_received(&mut self, id: ConnId, origin: Option<Origin>, round: u32) {
        let issuer = origin.and_then(|origin| self.members.get(origin.director));
        if issuer.is_some_and(|issuer| issuer.is_closed_since(round)) {
            return;
        }
        let origin = self.or_own(origin);
        let sender = self.conns.director(id);
        self.broadcast(&Command::Order(origin, Order::RingOpen(round)), sender);
        if self.standing.synced && self.right.is_some() {
            self.standing.open = true;
            self.stale = true;
            // One that is under way may have passed the gap before it was there.
            self.round.closed_from = self.round.seq.wrapping_add(1);
            self.round_again();
        }
    }

    /// Our SYNC is home, or did not come in time.
    pub(super) fn ask_whether_open(&mut self) {
        if self.standing.open && self.standing.synced {
            self.raise_sync_number();
            self.round_again();
        }
    }

    fn round_again(&mut self) {
        self.end_patience();
        self.begin_further_rounds();
    }
}
