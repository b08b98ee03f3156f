//! MOVED: moves that a proxy has missed, and lines that contradict a move
//! (docs/protocol/ring-extensions.md, missed moves).

use std::cmp::Ordering;

use super::log::LoggedMove;
use super::{MoveLine, UserMoves, end_conflict, serving};
use crate::ring::driver::{ConnId, Kick, Output, Table};
use crate::ring::mesh::PeerConnection;
use crate::ring::tier::TierState;
use crate::users::{Entry, StaleSide};
use crate::{BackendSlot, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Command, Hash, MemberId, Moved};

/// A move that counts from now on, without USER-MOVE.
#[derive(Clone, Copy, Debug)]
struct AdoptedMove {
    key: UserKey,
    slot: BackendSlot,
    logged: LoggedMove,
    /// The move's old sessions may still exist, so it must wait for a roll call.
    is_held: bool,
    /// The proxy that has reported the move. `None`: this proxy has decided it.
    sender: Option<MemberId>,
}

impl UserMoves {
    /// Forgets old moves, unless a missing neighbour may still need them.
    pub fn expire_log(&mut self, tier: &TierState) {
        if tier.mesh.skipped().is_empty() {
            self.log.expire(tier.now().wall);
        }
    }

    /// The last move of a user who still lives there. Near its expiry others may have placed the user again.
    fn move_in_force<T: Table>(
        &self,
        key: UserKey,
        tier: &mut TierState,
        table: &mut T,
    ) -> Option<LoggedMove> {
        let logged = self.log.get(key)?;
        let entry = tier.entry_of(key, table)?;
        let is_fresh = entry.is_killing() || !is_near_expiry(&entry, tier) && !entry.is_weak();
        let is_there = tier.address_of(entry.backend()) == Some(logged.backend);
        let is_void = logged.is_void_at(tier.backends().find(logged.backend)?);
        (is_fresh && is_there && (!is_void || self.held.contains_key(&key))).then_some(logged)
    }

    fn moved_line(
        &self,
        key: UserKey,
        logged: LoggedMove,
        tier: &TierState,
    ) -> Option<Command<'static>> {
        // Without fencing a running move has no hold. The receiver must not take it for finished.
        let is_running = !tier.has_fencing() && self.running.state(key).is_some();
        Some(Command::Moved(Moved {
            hash: Hash::new(key.hash.0)?,
            backend: logged.backend,
            stamp: logged.stamp,
            is_held: self.held.contains_key(&key) || is_running,
        }))
    }

    /// Sends the last move of a user to one connection. Returns false if none is in force.
    fn send_move<T: Table>(
        &self,
        id: ConnId,
        key: UserKey,
        tier: &mut TierState,
        table: &mut T,
    ) -> bool {
        let logged = self.move_in_force(key, tier, table);
        let Some(line) = logged.and_then(|logged| self.moved_line(key, logged, tier)) else {
            return false;
        };
        tier.mesh.send(id, &line);
        true
    }

    /// Sends the moves of a shard in a handshake, before its users. What a joining proxy remembers is of no use to a
    /// complete ring.
    pub fn offer<T: Table>(&self, id: ConnId, shard: usize, tier: &mut TierState, table: &mut T) {
        let knows_a_ring = tier.is_handshaked() || tier.mesh.informant().is_some();
        let wants = |peer: &PeerConnection| peer.is_homing() && (knows_a_ring || peer.is_joining());
        if tier.mesh.connection(id).is_some_and(wants) {
            for key in self.log.users_of(shard) {
                self.send_move(id, key, tier, table);
            }
        }
    }

    /// A complete ring hands over its backends, and its moves follow. With fencing held moves stay for
    /// [`UserMoves::repeat_held`].
    pub fn forget_finished(&mut self, tier: &TierState) {
        let held = self.fenced_moves(tier);
        self.log.clear();
        for (key, logged) in held {
            self.log.put(key, logged);
        }
    }

    /// A proxy with a lease has handed over its backends. It may not know the moves that are held here, and its
    /// users do not count against them. So everybody is told, and the holds wait for a roll call behind that.
    pub fn repeat_held<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        for (key, logged) in self.fenced_moves(tier) {
            let Some(backend) =
                serving(logged.backend, tier, table).filter(|backend| backend.tag == key.tag)
            else {
                self.log.remove(key);
                continue;
            };
            let repeated = AdoptedMove {
                key,
                slot: backend.slot,
                logged,
                is_held: true,
                sender: None,
            };
            self.adopt(repeated, tier, table);
        }
    }

    /// The moves that fencing holds.
    fn fenced_moves(&self, tier: &TierState) -> Vec<(UserKey, LoggedMove)> {
        let held = self.held.keys().filter(|_| tier.has_fencing());
        held.filter_map(|&key| Some((key, self.log.get(key)?)))
            .collect()
    }

    /// Logs a USER-MOVE, and returns where the user goes. Of two moves that cross the later one counts, in whichever
    /// order they come. Without fencing a finished move yields to any other: its issuer may not have seen our stamp.
    pub(super) fn log_move<T: Table>(
        &mut self,
        key: UserKey,
        line: MoveLine,
        tier: &mut TierState,
        table: &mut T,
    ) -> BackendId {
        // With fencing a proxy that is added must learn of the moves that are held.
        let has_readers = tier.has_fencing() || tier.mesh.members().iter().len() > 1;
        let Some(stamp) = line.stamp.filter(|_| has_readers) else {
            self.log.remove(key);
            return line.to;
        };
        let new = LoggedMove {
            backend: line.to,
            stamp,
        };
        // The lines of a joining proxy's two sides overtake each other.
        let may_cross = self.running.state(key).is_some() || tier.mesh.informant().is_some();
        if (tier.has_fencing() || may_cross)
            && let Some(known) = self.move_in_force(key, tier, table)
            && known.against(new).is_gt()
        {
            return known.backend;
        }
        self.log.put(key, new);
        line.to
    }

    /// Handles a received MOVED line.
    pub fn moved_received<T: Table>(
        &mut self,
        id: ConnId,
        line: Moved,
        tier: &mut TierState,
        table: &mut T,
    ) {
        let Some(backend) = serving(line.backend, tier, table) else {
            return;
        };
        let slot = backend.slot;
        let key = UserKey {
            tag: backend.tag,
            hash: UserHash(line.hash.get()),
        };
        let new = LoggedMove {
            backend: line.backend,
            stamp: line.stamp,
        };
        if new.is_void_at(&backend) && !line.is_held {
            return self.outbid(key, slot, tier, table);
        }
        let is_binding = line.is_held && tier.has_fencing();
        let is_news = match self.log.get(key).map(|known| known.against(new)) {
            Some(Ordering::Greater) if self.send_move(id, key, tier, table) => false,
            // The sender will let the user in there, unless it learns of a later move.
            Some(Ordering::Greater) if is_binding => true,
            Some(Ordering::Greater) => return self.outbid(key, slot, tier, table),
            Some(Ordering::Equal) => {
                // A joining proxy may have received it as finished, from one that knew no better.
                let must_hold =
                    is_binding && !tier.is_handshaked() && !self.held.contains_key(&key);
                must_hold
                    || tier
                        .entry_of(key, table)
                        .is_some_and(|entry| entry.backend() != slot)
            }
            Some(Ordering::Less) | None => true,
        };
        if is_news {
            let missed = AdoptedMove {
                key,
                slot,
                logged: new,
                is_held: line.is_held,
                sender: tier.mesh.member_at(id),
            };
            self.adopt(missed, tier, table);
        }
    }

    /// Another proxy holds a move to `theirs` for in force, and here it is outdated. That proxy drops all lines
    /// against it. So the backend that is known here is logged as a later move. With fencing [`UserMoves::overrules`] does
    /// that.
    fn outbid<T: Table>(
        &mut self,
        key: UserKey,
        theirs: BackendSlot,
        tier: &mut TierState,
        table: &mut T,
    ) {
        if let Some(entry) = tier.entry_of(key, table)
            && is_certain(&entry, tier)
            && !entry.is_killing()
            && entry.backend() != theirs
            && !tier.has_fencing()
        {
            // Between distant clocks each side may take the other's move for void. They would answer each other for ever.
            let emptied = tier
                .backends()
                .by_slot(theirs)
                .map(|backend| backend.emptied);
            if let Some(emptied) = emptied.filter(|emptied| *emptied > tier.now().wall) {
                self.log.skip_to(emptied);
            }
            self.decide(key, entry.backend(), false, tier, table);
        }
    }

    /// Logs a backend as the latest move of a user, and tells all. Returns false if the slot has no backend.
    fn decide<T: Table>(
        &mut self,
        key: UserKey,
        slot: BackendSlot,
        is_held: bool,
        tier: &mut TierState,
        table: &mut T,
    ) -> bool {
        let Some(backend) = tier.address_of(slot) else {
            return false;
        };
        let stamp = self.log.next_stamp(tier.now().wall);
        let decided = AdoptedMove {
            key,
            slot,
            logged: LoggedMove { backend, stamp },
            is_held,
            sender: None,
        };
        self.adopt(decided, tier, table);
        true
    }

    /// From now on the user lives at the move's backend, and its sessions elsewhere end.
    fn adopt<T: Table>(&mut self, adopted: AdoptedMove, tier: &mut TierState, table: &mut T) {
        let AdoptedMove {
            key,
            slot,
            logged,
            is_held,
            sender,
        } = adopted;
        self.log.put(key, logged);
        let before = tier.entry_of(key, table).map(|entry| entry.backend());
        let left = before.filter(|&before| before != slot);
        let holds = match tier.has_fencing() {
            true => is_held || left.is_some(),
            false => is_held && left.is_some() && sender.is_some(),
        };
        if holds {
            self.hold(key, tier);
        }
        if let Some(line) = self.moved_line(key, logged, tier) {
            // A sender that takes the move for finished must hold it too.
            tier.mesh
                .broadcast(&line, sender.filter(|_| is_held || !holds));
        }
        if left.is_none() && !holds {
            return;
        }
        let from = tier.decider_number(sender);
        let is_under_way = self.held.contains_key(&key) || self.running.state(key).is_some();
        let room = table.room();
        tier.refresh(table);
        let entry = tier.change_user(key, table, |shard, now, snapshot| {
            shard
                .start_move(key, slot, now, snapshot, from, || room)
                .ok()?;
            if !is_under_way {
                shard.end_move(key, now, snapshot);
            }
            shard.peek(key, now, snapshot).copied()
        });
        match left {
            Some(left) => end_conflict(key.hash, left, slot, tier),
            None => tier.begin_kick(Kick::Hash(key.hash, logged.backend)),
        }
        // Dovecot knows no MOVED.
        if let Some(entry) = entry.filter(|entry| left.is_some() && !entry.is_weak()) {
            tier.announce_user(&entry, None);
        }
        tier.mesh.emit(Output::Wake(key));
    }

    /// Whether a command has decided against the backend that a line names for a user. The line is dropped then, and its
    /// sender told. A move decides, and so does taking one of the two backends out of service.
    ///
    /// With fencing every conflict ends here, since only a held move keeps the promise. The backend that is known here
    /// stays: the line may come from a fenced proxy.
    pub fn overrules<T: Table>(
        &mut self,
        id: ConnId,
        key: UserKey,
        theirs: BackendSlot,
        past: StaleSide,
        tier: &mut TierState,
        table: &mut T,
    ) -> bool {
        let has_fencing = tier.has_fencing();
        // A line that has crossed a move. Our entry is the newer one even while this proxy joins.
        if has_fencing
            && self.held.contains_key(&key)
            && let Some(entry) = tier.entry_of(key, table)
            && entry.is_killing()
            && !entry.is_remembered()
            && entry.backend() != theirs
        {
            return true;
        }
        // Nearly always there is no move and no such backend, and the table need not be asked.
        let may_decide = has_fencing || tier.has_idle_backend() || self.log.get(key).is_some();
        if !may_decide || !tier.mesh.is_homing_at(id) {
            return false;
        }
        if matches!(past, StaleSide::Ours | StaleSide::Outdated) {
            // With an informant the log has only the ring's moves. One may have overtaken this line by the right.
            let is_elsewhere = |logged: LoggedMove| tier.address_of(theirs) != Some(logged.backend);
            return self.log.get(key).is_some_and(is_elsewhere)
                && tier.mesh.informant().is_some()
                && self.send_move(id, key, tier, table);
        }
        let entry = tier.entry_of(key, table);
        let Some(entry) = entry.filter(|entry| entry.backend() != theirs && !entry.is_killing())
        else {
            return false;
        };
        if self.send_move(id, key, tier, table) {
            return true;
        }
        if !is_certain(&entry, tier) {
            return false;
        }
        // What a proxy with a lease has told counts more than what another joining proxy remembers.
        if has_fencing && past == StaleSide::Both && tier.mesh.informant().is_some() {
            return true;
        }
        if past != StaleSide::Neither {
            return false;
        }
        let in_service = |slot| {
            let shown = &tier.snapshot().backend(slot)?.shown;
            (!shown.down && shown.weight > 0).then_some(slot)
        };
        let winner = in_service(entry.backend()).xor(in_service(theirs));
        // The user may have sessions at the loser, whichever side wins, so the move is held.
        let winner = winner.or(has_fencing.then_some(entry.backend()));
        winner.is_some_and(|slot| self.decide(key, slot, true, tier, table))
    }

    /// A line has changed a user's entry. If it took the user away from its last move, that move is void. Dovecot
    /// would insist on its backend for ever, so its line is logged as the later move.
    pub fn note_relocation(&mut self, id: ConnId, entry: &Entry, tier: &mut TierState) {
        let key = entry.key();
        let Some((logged, backend)) = self.log.get(key).zip(tier.address_of(entry.backend()))
        else {
            return;
        };
        if logged.backend == backend {
            return;
        }
        if tier.mesh.is_homing_at(id) {
            return self.log.remove(key);
        }
        let later = LoggedMove {
            backend,
            stamp: self.log.next_stamp(tier.now().wall),
        };
        self.log.put(key, later);
        if let Some(line) = self.moved_line(key, later, tier) {
            tier.mesh.broadcast(&line, None);
        }
    }
}

fn is_near_expiry(entry: &Entry, tier: &TierState) -> bool {
    tier.snapshot()
        .expiry
        .is_near(entry.stamp(), tier.now().wall)
}

/// Whether an entry is not near its expiry, not being confirmed, and not from a state file.
fn is_certain(entry: &Entry, tier: &TierState) -> bool {
    !is_near_expiry(entry, tier) && !entry.is_weak() && !entry.is_remembered()
}
