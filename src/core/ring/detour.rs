//! Roll calls in a ring with a director that is too old for them (docs/protocol/ring.md, older directors and fencing).
//!
//! Such a director cannot pass a roll call on. Its left sends the line back along the ring to its right, where it goes on
//! as usual. The older director counts as present, so the others keep their leases. It serves unfenced itself.

use super::roll_call::fingerprint;
use super::{ConnId, Ring, Table};
use crate::Mono;
use homing_wire::ring::{Attendance, HOMING_ROLL, MAX_ROLL_DIRECTORS, RollCall, RollEntry};

/// A detour would go round for ever if the older director left the ring meanwhile.
const MAX_HOPS: u8 = MAX_ROLL_DIRECTORS as u8;

impl Ring {
    /// Sends a roll call round our right, which is too old for it.
    pub(super) fn begin_detour(&mut self, mut call: RollCall) {
        self.list_if_older(self.right, &mut call);
        call.detour = Some(MAX_HOPS);
        let me = self.members.me();
        if let Some(call) = self.follow_detour(call).filter(|call| call.caller == me) {
            self.rolls.returned = Some(call);
        }
    }

    /// Passes a roll call on to the left if it is on a detour. Returns it if it has none, or if that ends here.
    pub(super) fn follow_detour(&mut self, mut call: RollCall) -> Option<RollCall> {
        let Some(hops) = call.detour.take() else {
            return Some(call);
        };
        let Some(left) = self.left.filter(|&left| self.knows_remarks(left)) else {
            self.list_if_older(self.left, &mut call);
            return Some(call);
        };
        call.detour = Some(hops.checked_sub(1)?);
        self.send_roll_call(left, call);
        None
    }

    fn list_if_older(&self, neighbour: Option<ConnId>, call: &mut RollCall) {
        let conn = neighbour.and_then(|id| self.conns.get(id));
        let older = conn.filter(|conn| conn.homing < HOMING_ROLL);
        let Some(director) = older.and_then(|conn| conn.director).map(fingerprint) else {
            return;
        };
        call.flags.unfenced = true;
        call.directors.retain(|entry| entry.director != director);
        if call.directors.len() < MAX_ROLL_DIRECTORS {
            call.directors.push(RollEntry {
                director,
                attendance: Attendance::Older,
                remark: None,
            });
        }
    }

    /// When [`Ring::take_returned_roll_call`] has something to do.
    pub(super) fn returned_deadline(&self) -> Option<Mono> {
        self.rolls.returned.as_ref().map(|_| self.now.mono)
    }

    /// Between older directors a roll call of ours goes nowhere. It counts at a tick, as if it had come over a
    /// connection: what follows from it is then settled like any input.
    pub(super) fn take_returned_roll_call<T: Table>(&mut self, table: &mut T) {
        if let Some(call) = self.rolls.returned.take() {
            self.roll_call_is_home(call, table);
        }
    }
}
