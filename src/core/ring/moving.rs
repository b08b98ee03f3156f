//! Moves, as far as lines and entries have to do with them (docs/protocol/ring.md, moves). What
//! becomes of one is decided by [`crate::moves`].

use std::net::IpAddr;

use super::{Conn, ConnId, Event, Flush, FlushResult, Kick, Output, Ring, Table};
use crate::backends::Backend;
use crate::moves::{Begin, Context, Effect, Old};
use crate::users::{Entry, Started, shard_of};
use crate::{BackendSlot, Mono, UserHash, UserKey};
use homing_wire::ring::{Command, Hash, MemberId, Order, Origin};

/// Which director has begun a move, and which neighbour has told us.
struct MoveOrigin {
    origin: Option<Origin>,
    sender: Option<MemberId>,
}

/// What became of one user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MoveStart {
    /// It is on its way.
    Moves,
    /// It is not there any more, or its move is under way.
    Passed,
    /// No backend can take it.
    Nowhere,
    /// All directors are asked whether its sessions are quiet, or its tasks have ended.
    Asked,
    /// Too many others are asked for.
    Full,
}

impl Ring {
    fn move_context(&self) -> Context {
        Context {
            now: self.now.mono,
            has_right: self.right.is_some(),
            kick_delay: self.limits.kick_delay,
            limit: self.limits.move_limit,
            flush_script: self.limits.flush_script,
            all_homing: self.members.are_all_homing(),
        }
    }

    /// The backend with this address, if it may have users. A move to any other has crossed a switch, and is void.
    pub(super) fn serving<T: Table>(&mut self, host: IpAddr, table: &mut T) -> Option<Backend> {
        self.refresh(table);
        let backend = self.director.backends().find(host);
        backend.filter(|it| self.snapshot.serves(it.slot)).cloned()
    }

    /// USER-MOVE.
    pub(super) fn move_received<T: Table>(
        &mut self,
        id: ConnId,
        origin: Option<Origin>,
        (hash, host, stamp): (Hash, IpAddr, Option<u64>),
        table: &mut T,
    ) {
        let Some(tag) = self.serving(host, table).map(|it| it.tag) else {
            return;
        };
        let key = UserKey {
            tag,
            hash: UserHash(hash.get()),
        };
        let origin = self.or_own(origin);
        let sender = self.conns.director(id);
        self.follow_user_move(key, (host, stamp), origin, sender, table);
    }

    /// Begins a move of our own.
    pub(super) fn start_move<T: Table>(&mut self, key: UserKey, host: IpAddr, table: &mut T) {
        let (own, stamp) = (self.own_origin(), self.move_log.next_stamp(self.now.wall));
        self.follow_user_move(key, (host, Some(stamp)), own, None, table);
    }

    /// Points a user at another backend, tells the others, and has its sessions ended: in this order.
    fn follow_user_move<T: Table>(
        &mut self,
        key: UserKey,
        (host, stamp): (IpAddr, Option<u64>),
        origin: Origin,
        sender: Option<MemberId>,
        table: &mut T,
    ) {
        let snapshot = self.fresh(table);
        let new = self.log_move(key, (host, stamp), table);
        let (Some(backend), Some(hash)) =
            (self.director.backends().find(new), Hash::new(key.hash.0))
        else {
            return;
        };
        let slot = backend.slot;
        let from = sender.map_or(0, |sender| self.number_of(sender));
        let now = self.now.wall;
        let room = table.room();
        self.recent_lines.forget();
        let started = table.with(shard_of(key.hash), |shard| {
            shard.start_move(key, slot, now, &snapshot, from, || room)
        });
        table.allow_new_tasks(key.hash);
        let order = Order::UserMove { hash, host, stamp };
        self.broadcast(&Command::Order(origin, order), sender);
        if self.has_serving_joiner() {
            self.joiner_moves.entry(hash).or_insert(false);
        }
        // Without room for the user there is nothing to end here, but the others count on us.
        let started = started.unwrap_or(Started {
            kick: false,
            old: None,
            created: false,
            removed: 0,
        });
        let old = started.old.and_then(|slot| {
            let backend = self.director.backends().by_slot(slot)?;
            Some(Old {
                ip: backend.ip,
                down: backend.down,
                vhosts: backend.vhosts,
            })
        });
        let begin = Begin {
            key,
            // Ours only if nobody told us: a move whose issuer is unknown is passed on in our name,
            // but its sender leads it.
            ours: sender.is_none(),
            old,
            new,
            kick: started.kick,
            alone: false,
        };
        // Sessions may be elsewhere than the table says, and a move that joins another one ends none.
        let ends_none = !started.kick || self.moves.state(key).is_some();
        if self.lease.is_some() {
            self.hold_move(key);
            if ends_none {
                self.begin_kick(Kick::Hash(key.hash, new));
            }
        } else if ends_none {
            table.displaced(Some(key.hash));
        }
        self.begin_move(begin, table);
    }

    pub(super) fn begin_move<T: Table>(&mut self, begin: Begin, table: &mut T) {
        let (context, mut effects) = (self.move_context(), Vec::new());
        self.moves.begin(begin, &context, &mut effects);
        self.carry_out(effects, None, table);
    }

    pub(super) fn kicked<T: Table>(&mut self, key: UserKey, table: &mut T) {
        let (context, mut effects) = (self.move_context(), Vec::new());
        self.moves.kicked(key, &context, &mut effects);
        self.carry_out(effects, None, table);
    }

    pub(super) fn flushed<T: Table>(&mut self, key: UserKey, result: FlushResult, table: &mut T) {
        let (context, mut effects) = (self.move_context(), Vec::new());
        let succeeded = result == FlushResult::Succeeded;
        self.moves.flushed(key, succeeded, &context, &mut effects);
        self.carry_out(effects, None, table);
    }

    /// USER-KILLED. It may come from either side.
    pub(super) fn killed_received<T: Table>(&mut self, hash: UserHash, table: &mut T) {
        let (context, mut effects) = (self.move_context(), Vec::new());
        self.moves.killed(hash, &context, &mut effects);
        self.carry_out(effects, None, table);
    }

    /// USER-KILLED-EVERYWHERE, for the first time.
    pub(super) fn killed_everywhere_received<T: Table>(
        &mut self,
        id: ConnId,
        origin: Option<Origin>,
        hash: Hash,
        table: &mut T,
    ) {
        let (context, mut effects) = (self.move_context(), Vec::new());
        self.moves
            .killed_everywhere(UserHash(hash.get()), &context, &mut effects);
        let heard = MoveOrigin {
            origin,
            sender: self.conns.director(id),
        };
        self.carry_out(effects, Some((hash, heard)), table);
    }

    pub(super) fn moves_tick<T: Table>(&mut self, table: &mut T) {
        let mut effects = Vec::new();
        self.moves.tick(self.now.mono, &mut effects);
        self.carry_out(effects, None, table);
    }

    /// Repeats the USER lines of moves. Users may expire sooner than a move ends. A director that has finished its part
    /// would then forget the user, and place it by itself.
    pub(super) fn renew_moving<T: Table>(&mut self, table: &mut T) {
        let now = self.now;
        let pause = u64::from(self.director.config().expire_secs) * Mono::SECOND / 3;
        if self.moves.moving() == 0 || pause >= self.limits.move_limit {
            self.timers.renewal = None;
            return;
        }
        let next = now.mono.after(pause);
        if *self.timers.renewal.get_or_insert(next) > now.mono {
            return;
        }
        self.timers.renewal = Some(next);
        let snapshot = self.fresh(table);
        self.recent_lines.forget();
        let moving: Vec<UserKey> = self.moves.iter().map(|moving| moving.key).collect();
        for key in moving {
            let renewed = table.with(shard_of(key.hash), |shard| {
                shard.renew_moving(key, now.wall, &snapshot)
            });
            if let Some(entry) = renewed {
                self.tell_user(&entry, None);
            }
        }
    }

    /// Moves of users whose entries are gone, because their backend is.
    pub(super) fn forget_moves<T: Table>(&mut self, table: &mut T) {
        let snapshot = self.fresh(table);
        let now = self.now.wall;
        let moving: Vec<UserKey> = self.moves.iter().map(|moving| moving.key).collect();
        let mut effects = Vec::new();
        for key in moving {
            let known = table.with(shard_of(key.hash), |shard| {
                shard.peek(key, now, &snapshot).is_some()
            });
            if !known {
                self.moves.forget(key, &mut effects);
            }
        }
        self.carry_out(effects, None, table);
    }

    fn carry_out<T: Table>(
        &mut self,
        effects: Vec<Effect>,
        heard: Option<(Hash, MoveOrigin)>,
        table: &mut T,
    ) {
        let mut heard = heard;
        for effect in effects {
            match effect {
                Effect::Kick(key) => self.outputs.push(Output::Kick(Kick::Moved(key))),
                Effect::AbortKick(key) => self.outputs.push(Output::AbortKick(key)),
                Effect::AbortFlush(key) => self.outputs.push(Output::AbortFlush(key)),
                Effect::Killed(hash) => {
                    if let Some(hash) = Hash::new(hash.0) {
                        self.pass_on_killed(hash);
                    }
                }
                Effect::KilledEverywhere(hash) => {
                    if let Some(hash) = Hash::new(hash.0) {
                        let own = self.own_origin();
                        let order = Order::UserKilledEverywhere(hash);
                        self.broadcast(&Command::Order(own, order), None);
                    }
                }
                Effect::ForwardKilledEverywhere => {
                    if let Some((hash, MoveOrigin { origin, sender })) = heard.take() {
                        let origin = self.or_own(origin);
                        let order = Order::UserKilledEverywhere(hash);
                        self.broadcast(&Command::Order(origin, order), sender);
                    }
                }
                Effect::Flush { key, old, new } => {
                    let backend = self.director.backends().find(new);
                    let new_name = backend.and_then(|backend| backend.name.clone());
                    self.outputs.push(Output::Flush(Flush {
                        key,
                        old: old.ip,
                        old_down: old.down,
                        old_vhosts: old.vhosts,
                        new,
                        new_name,
                    }));
                }
                Effect::Ended { key, timed_out } => {
                    if let Some(state) = timed_out {
                        self.say(Event::MoveTimedOut(key.hash, state.to_string()));
                    }
                    if !self.held.contains_key(&key) {
                        self.let_user_in(key, table);
                    }
                }
            }
        }
    }

    /// Sends USER-KILLED to the right. A joining director serves the users that it has read, while USER-MOVE may still
    /// be queued behind the others. So the line waits until that director is the right.
    fn pass_on_killed(&mut self, hash: Hash) {
        match (self.joiner_moves.get_mut(&hash), self.right) {
            (Some(waits), _) => *waits = true,
            (None, Some(right)) => self.send(right, &Command::UserKilled(hash)),
            (None, None) => {}
        }
    }

    /// Whether a director may serve by our handshake before its end. With fencing it has no lease yet.
    fn has_serving_joiner(&self) -> bool {
        let joins = |conn: &Conn| conn.joining && conn.offered && conn.established.is_none();
        self.lease.is_none() && self.standing.handshaked && self.conns.map.values().any(joins)
    }

    /// The end of every input.
    pub(super) fn release_joiner_moves(&mut self) {
        if self.joiner_moves.is_empty() || self.has_serving_joiner() {
            return;
        }
        for (hash, waits) in std::mem::take(&mut self.joiner_moves) {
            if waits {
                self.pass_on_killed(hash);
            }
        }
    }

    /// A user's move is over, and nothing holds it.
    pub(super) fn let_user_in<T: Table>(&mut self, key: UserKey, table: &mut T) {
        let (now, snapshot) = (self.now.wall, self.fresh(table));
        self.recent_lines.forget();
        let renewed = table.with(shard_of(key.hash), |shard| {
            shard.end_move(key, now, &snapshot)
        });
        // One that is weak is being told anyhow.
        if let Some(entry) = renewed.filter(|entry| !entry.is_weak()) {
            self.tell_user(&entry, None);
        }
        self.outputs.push(Output::Wake(key));
    }

    /// Moves a user to where the hash ring says, if that is elsewhere.
    pub(super) fn leave_backend<T: Table>(
        &mut self,
        host: IpAddr,
        key: UserKey,
        table: &mut T,
    ) -> MoveStart {
        match self.next_backend(host, key, table) {
            Ok(ip) => {
                self.start_move(key, ip, table);
                MoveStart::Moves
            }
            Err(why_not) => why_not,
        }
    }

    /// Where [`Ring::leave_backend`] would move a user.
    pub(super) fn next_backend<T: Table>(
        &mut self,
        host: IpAddr,
        key: UserKey,
        table: &mut T,
    ) -> Result<IpAddr, MoveStart> {
        if self
            .still_on(host, key, table)
            .is_none_or(|entry| entry.is_killing())
        {
            return Err(MoveStart::Passed);
        }
        let snapshot = self.fresh(table);
        let choice = snapshot.choose(key).and_then(|slot| snapshot.backend(slot));
        let elsewhere = choice.map(|backend| backend.ip).filter(|ip| *ip != host);
        elsewhere.ok_or(MoveStart::Nowhere)
    }

    /// The users of a backend in one shard, those that are wanted.
    pub(super) fn users_of<T: Table>(
        &mut self,
        host: IpAddr,
        shard: usize,
        wanted: impl Fn(&Entry, BackendSlot) -> bool,
        table: &mut T,
    ) -> Vec<UserKey> {
        let snapshot = self.fresh(table);
        let now = self.now.wall;
        let Some(slot) = self.slot_of(host) else {
            return Vec::new();
        };
        table.with(shard, |shard| {
            let living = shard.living(now, &snapshot);
            let found = living.filter(|entry| entry.backend() == slot && wanted(entry, slot));
            found.map(Entry::key).collect()
        })
    }

    /// A user that was found on a backend, if it is there still.
    pub(super) fn still_on<T: Table>(
        &mut self,
        host: IpAddr,
        key: UserKey,
        table: &mut T,
    ) -> Option<Entry> {
        let snapshot = self.fresh(table);
        let now = self.now.wall;
        let slot = self.slot_of(host)?;
        table.with(shard_of(key.hash), |shard| {
            let entry = shard.peek(key, now, &snapshot).copied();
            entry.filter(|entry| entry.backend() == slot)
        })
    }

    fn slot_of(&self, host: IpAddr) -> Option<BackendSlot> {
        Some(self.director.backends().find(host)?.slot)
    }
}
