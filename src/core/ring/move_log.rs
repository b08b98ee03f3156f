//! The last move of each user, for directors that have missed it (docs/protocol/ring.md, missed moves).
//!
//! A user's entry says where it lives and when it was seen, but not why it lives there. Without this log two parts of a
//! ring could not tell which of two backends the later command has chosen.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::{ConnId, Kick, Output, Ring, Table};
use crate::backends::Backend;
use crate::ip_text::ip_order;
use crate::users::{Entry, StaleSide, shard_of};
use crate::{BackendSlot, TagId, UserHash, UserKey, Wall};
use homing_wire::ring::{Command, HOMING_ROLL, Hash, MemberId, Moved};

/// Most moves that are kept, the newest: some 20 MB. Older ones are mostly of flushes, and a backend that is out of
/// service loses a conflict anyway.
const MAX_MOVES: usize = 1 << 18;
/// Moves are kept for this many seconds, and for as long as a neighbour is missing.
const KEPT_SECS: u64 = 3600;

/// A user, ordered so that those of one shard are together.
type LogKey = (UserHash, TagId);

/// Where a user was moved, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LoggedMove {
    pub host: IpAddr,
    pub stamp: u64,
}

impl LoggedMove {
    /// Whether the backend's users were forgotten since. Sender and receiver of MOVED must agree on this, or the sender
    /// insists for ever.
    fn is_void_at(self, backend: &Backend) -> bool {
        backend.emptied > Wall::of_stamp(self.stamp)
    }

    /// `Greater`: this one counts. Of two with one stamp the lower address does.
    fn against(self, other: LoggedMove) -> Ordering {
        let by_stamp = self.stamp.cmp(&other.stamp);
        by_stamp.then_with(|| ip_order(other.host, self.host))
    }
}

#[derive(Debug, Default)]
pub(super) struct MoveLog {
    by_user: BTreeMap<LogKey, LoggedMove>,
    by_age: BTreeSet<(u64, LogKey)>,
    /// The highest stamp that was given or seen.
    clock: u64,
}

impl MoveLog {
    /// A stamp above all that were seen here, whatever the clocks say.
    pub fn next_stamp(&mut self, now: Wall) -> u64 {
        self.clock = now.stamp_after(self.clock).min(i64::MAX.cast_unsigned());
        self.clock
    }

    fn get(&self, key: UserKey) -> Option<LoggedMove> {
        self.by_user.get(&(key.hash, key.tag)).copied()
    }

    pub fn put(&mut self, key: UserKey, logged: LoggedMove) {
        self.remove(key);
        self.clock = self.clock.max(logged.stamp.min(i64::MAX.cast_unsigned()));
        self.by_user.insert((key.hash, key.tag), logged);
        self.by_age.insert((logged.stamp, (key.hash, key.tag)));
        if self.by_age.len() > MAX_MOVES {
            self.remove_oldest();
        }
    }

    pub fn remove(&mut self, key: UserKey) {
        if let Some(logged) = self.by_user.remove(&(key.hash, key.tag)) {
            self.by_age.remove(&(logged.stamp, (key.hash, key.tag)));
        }
    }

    fn remove_oldest(&mut self) {
        if let Some((_, key)) = self.by_age.pop_first() {
            self.by_user.remove(&key);
        }
    }

    fn clear(&mut self) {
        self.by_user.clear();
        self.by_age.clear();
    }

    pub fn expire(&mut self, now: Wall) {
        let is_old = |(stamp, _): &(u64, LogKey)| Wall::of_stamp(*stamp).0 + KEPT_SECS < now.0;
        while self.by_age.first().is_some_and(is_old) {
            self.remove_oldest();
        }
    }

    fn users_of(&self, shard: usize) -> Vec<UserKey> {
        let first = (crate::users::first_hash_of(shard), TagId(0));
        let from_there = self
            .by_user
            .range(first..)
            .map(|(&(hash, tag), _)| UserKey { tag, hash });
        from_there
            .take_while(|key| shard_of(key.hash) == shard)
            .collect()
    }
}

impl Ring {
    fn entry_of<T: Table>(&mut self, key: UserKey, table: &mut T) -> Option<Entry> {
        self.refresh(table);
        let (now, snapshot) = (self.now.wall, &*self.snapshot);
        table.with(shard_of(key.hash), |shard| {
            shard.peek(key, now, snapshot).copied()
        })
    }

    /// The last move of a user who still lives there. Near its expiry others may have placed the user again.
    fn move_in_force<T: Table>(&mut self, key: UserKey, table: &mut T) -> Option<LoggedMove> {
        let logged = self.move_log.get(key)?;
        let entry = self.entry_of(key, table)?;
        let is_near = self.snapshot.expiry.is_near(entry.stamp(), self.now.wall);
        let is_fresh = entry.is_killing() || !is_near && !entry.is_weak();
        let is_there = self.address_of(entry.backend()) == Some(logged.host);
        let is_void = logged.is_void_at(self.director.backends().find(logged.host)?);
        (is_fresh && is_there && (!is_void || self.held.contains_key(&key))).then_some(logged)
    }

    fn moved_line(&self, key: UserKey, logged: LoggedMove) -> Option<Command<'static>> {
        Some(Command::Moved(Moved {
            hash: Hash::new(key.hash.0)?,
            host: logged.host,
            stamp: logged.stamp,
            is_held: self.held.contains_key(&key),
        }))
    }

    /// Sends the last move of a user to one connection, if it is in force.
    fn send_move<T: Table>(&mut self, id: ConnId, key: UserKey, table: &mut T) -> bool {
        let logged = self.move_in_force(key, table);
        let line = logged.and_then(|logged| self.moved_line(key, logged));
        line.inspect(|line| self.send(id, line)).is_some()
    }

    /// In a handshake, before the users of a shard. What a joining director remembers is of no use to a complete ring.
    pub(super) fn offer_moves<T: Table>(&mut self, id: ConnId, shard: usize, table: &mut T) {
        let knows_a_ring = self.standing.handshaked || self.informant().is_some();
        let wants =
            |conn: &super::Conn| conn.homing >= HOMING_ROLL && (knows_a_ring || conn.joining);
        if self.conns.get(id).is_some_and(wants) {
            for key in self.move_log.users_of(shard) {
                self.send_move(id, key, table);
            }
        }
    }

    /// A complete ring hands over its backends, and its moves follow. With fencing held moves stay for
    /// [`Ring::repeat_held_moves`].
    pub(super) fn forget_finished_moves(&mut self) {
        let held = self.fenced_moves();
        self.move_log.clear();
        for (key, logged) in held {
            self.move_log.put(key, logged);
        }
    }

    /// A director with a lease has handed over its backends. It may not know the moves that are held here, and its
    /// users do not count against them. So everybody is told, and the holds wait for a roll call behind that.
    pub(super) fn repeat_held_moves<T: Table>(&mut self, table: &mut T) {
        for (key, logged) in self.fenced_moves() {
            let backend = self.serving(logged.host, table);
            match backend.filter(|it| it.tag == key.tag).map(|it| it.slot) {
                Some(slot) => self.follow_move((key, slot), logged, true, None, table),
                None => self.move_log.remove(key),
            }
        }
    }

    /// The moves that fencing holds.
    fn fenced_moves(&self) -> Vec<(UserKey, LoggedMove)> {
        let held = self.held.keys().filter(|_| self.lease.is_some());
        held.filter_map(|&key| Some((key, self.move_log.get(key)?)))
            .collect()
    }

    /// Logs a USER-MOVE, and returns where the user goes. With fencing the later of two moves that cross counts. Without,
    /// they count as they come, since older directors in the ring know no stamps.
    pub(super) fn log_move<T: Table>(
        &mut self,
        key: UserKey,
        (host, stamp): (IpAddr, Option<u64>),
        table: &mut T,
    ) -> IpAddr {
        let Some(stamp) = stamp.filter(|_| self.members.iter().len() > 1) else {
            self.move_log.remove(key);
            return host;
        };
        let new = LoggedMove { host, stamp };
        if self.lease.is_some()
            && let Some(known) = self.move_in_force(key, table)
            && known.against(new).is_gt()
        {
            return known.host;
        }
        self.move_log.put(key, new);
        host
    }

    /// MOVED.
    pub(super) fn moved_received<T: Table>(&mut self, id: ConnId, line: Moved, table: &mut T) {
        let Moved { host, stamp, .. } = line;
        let new = LoggedMove { host, stamp };
        let Some(backend) = self.serving(host, table) else {
            return;
        };
        let (tag, slot) = (backend.tag, backend.slot);
        let hash = UserHash(line.hash.get());
        let key = UserKey { tag, hash };
        if new.is_void_at(&backend) && !line.is_held {
            return self.outbid_move(key, slot, table);
        }
        let is_elsewhere = |entry: Entry| entry.backend() != slot;
        let is_binding = line.is_held && self.lease.is_some();
        let is_news = match self.move_log.get(key).map(|known| known.against(new)) {
            Some(Ordering::Greater) if self.send_move(id, key, table) => false,
            // The sender will let the user in there, unless it learns of a later move.
            Some(Ordering::Greater) if is_binding => true,
            Some(Ordering::Greater) => return self.outbid_move(key, slot, table),
            Some(Ordering::Equal) => {
                // A joining director may have received it as finished, from one that knew no better.
                let must_hold = is_binding && !self.standing.handshaked;
                must_hold && !self.held.contains_key(&key)
                    || self.entry_of(key, table).is_some_and(is_elsewhere)
            }
            Some(Ordering::Less) | None => true,
        };
        if is_news {
            let sender = self.conns.director(id);
            self.follow_move((key, slot), new, line.is_held, sender, table);
        }
    }

    /// Another director holds a move to `theirs` for in force, and here it is outdated. That director drops all lines
    /// against it. So the backend that is known here is logged as a later move. With fencing [`Ring::overrules`] does that.
    fn outbid_move<T: Table>(&mut self, key: UserKey, theirs: BackendSlot, table: &mut T) {
        let entry = self.entry_of(key, table);
        let is_settled = |it: &Entry| self.is_fresh(it) && !it.is_killing();
        let ours = entry.filter(is_settled).map(|it| it.backend());
        if let Some(slot) = ours.filter(|&slot| slot != theirs && self.lease.is_none())
            && let Some(host) = self.address_of(slot)
        {
            let stamp = self.move_log.next_stamp(self.now.wall);
            self.follow_move((key, slot), LoggedMove { host, stamp }, false, None, table);
        }
    }

    /// Whether an entry is certain: not near its expiry, not being confirmed, and not from a state file.
    fn is_fresh(&self, entry: &Entry) -> bool {
        let is_near = self.snapshot.expiry.is_near(entry.stamp(), self.now.wall);
        !is_near && !entry.is_weak() && !entry.is_remembered()
    }

    /// Takes a move that this director has missed: the user lives there, and its sessions elsewhere end.
    fn follow_move<T: Table>(
        &mut self,
        (key, slot): (UserKey, BackendSlot),
        logged: LoggedMove,
        is_held: bool,
        sender: Option<MemberId>,
        table: &mut T,
    ) {
        self.move_log.put(key, logged);
        let before = self.entry_of(key, table).map(|entry| entry.backend());
        let left = before.filter(|&before| before != slot);
        let holds = self.lease.is_some() && (is_held || left.is_some());
        if holds {
            self.hold_move(key);
        }
        if let Some(line) = self.moved_line(key, logged) {
            // A sender that takes the move for finished must hold it too.
            self.broadcast(&line, sender.filter(|_| is_held || !holds));
        }
        if left.is_none() && !holds {
            return;
        }
        let from = sender.map_or(0, |sender| self.number_of(sender));
        let is_under_way = self.held.contains_key(&key) || self.moves.state(key).is_some();
        let (now, room, snapshot) = (self.now.wall, table.room(), self.fresh(table));
        self.recent_lines.forget();
        let entry = table.with(shard_of(key.hash), |shard| {
            shard
                .start_move(key, slot, now, &snapshot, from, || room)
                .ok()?;
            if !is_under_way {
                shard.end_move(key, now, &snapshot);
            }
            shard.peek(key, now, &snapshot).copied()
        });
        match left {
            Some(left) => self.two_backends(key.hash, left, slot),
            None => self.begin_kick(Kick::Hash(key.hash, logged.host)),
        }
        // Older directors know no MOVED.
        if let Some(entry) = entry.filter(|entry| left.is_some() && !entry.is_weak()) {
            self.tell_user(&entry, None);
        }
        self.outputs.push(Output::Wake(key));
    }

    /// Whether a command has decided against the backend that a line names for a user. The line is dropped then, and its
    /// sender told. A move decides, and so does taking one of the two backends out of service.
    ///
    /// With fencing every conflict ends here, since only a held move keeps the promise. The backend that is known here
    /// stays: the line may come from a fenced director.
    pub(super) fn overrules<T: Table>(
        &mut self,
        id: ConnId,
        (key, theirs): (UserKey, BackendSlot),
        past: StaleSide,
        table: &mut T,
    ) -> bool {
        // A line that has crossed a move. Our entry is the newer one even while this director joins.
        if self.lease.is_some() && self.held.contains_key(&key) {
            let is_moving = |it: Entry| it.is_killing() && !it.is_remembered();
            let entry = self.entry_of(key, table);
            if entry.is_some_and(|it| is_moving(it) && it.backend() != theirs) {
                return true;
            }
        }
        // Nearly always there is no move and no such backend, and the table need not be asked.
        let has_fencing = self.lease.is_some();
        let may_decide = has_fencing || self.has_idle_backend || self.move_log.get(key).is_some();
        let knows_moves = self
            .conns
            .get(id)
            .is_some_and(|it| it.homing >= HOMING_ROLL);
        if !may_decide || !knows_moves || matches!(past, StaleSide::Ours | StaleSide::Outdated) {
            return false;
        }
        let entry = self.entry_of(key, table);
        let Some(entry) = entry.filter(|it| it.backend() != theirs && !it.is_killing()) else {
            return false;
        };
        if self.send_move(id, key, table) {
            return true;
        }
        let is_fresh = self.is_fresh(&entry);
        // What a director with a lease has told counts more than what another joining director remembers.
        if has_fencing && is_fresh && past == StaleSide::Both && self.informant().is_some() {
            return true;
        }
        let is_conflict =
            past == StaleSide::Neither && is_fresh && !self.moves.has_settled(key, self.now.mono);
        let in_service = |slot| {
            let backend = self.snapshot.backend(slot)?;
            (!backend.shown.down && backend.shown.vhosts > 0).then_some((slot, backend.ip))
        };
        let ours = self.address_of(entry.backend()).filter(|_| has_fencing);
        let winner = in_service(entry.backend()).xor(in_service(theirs));
        let winner = winner.or(ours.map(|host| (entry.backend(), host)));
        let Some((slot, host)) = winner.filter(|_| is_conflict) else {
            return false;
        };
        let stamp = self.move_log.next_stamp(self.now.wall);
        // The user may have sessions at the loser, whichever side wins.
        self.follow_move((key, slot), LoggedMove { host, stamp }, true, None, table);
        true
    }

    /// A line has changed a user's entry. If it took the user away from its last move, that move is void. An older
    /// director would insist on its backend for ever, so its line is logged as the later move.
    pub(super) fn note_overruled_move(&mut self, id: ConnId, entry: &Entry) {
        let key = entry.key();
        let Some((logged, host)) = self.move_log.get(key).zip(self.address_of(entry.backend()))
        else {
            return;
        };
        if logged.host == host {
            return;
        }
        if self
            .conns
            .get(id)
            .is_some_and(|it| it.homing >= HOMING_ROLL)
        {
            return self.move_log.remove(key);
        }
        let stamp = self.move_log.next_stamp(self.now.wall);
        self.move_log.put(key, LoggedMove { host, stamp });
        if let Some(line) = self.moved_line(key, LoggedMove { host, stamp }) {
            self.broadcast(&line, None);
        }
    }
}
